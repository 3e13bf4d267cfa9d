//! Tests of the jobs that a release has left on several machines (`tests/compatibility/make_machines.py`).

use std::fs;
use std::path::Path;
use std::process::Command;

use essaim_test_support::{Ran, Worker, World, cannot_run, essaim, root, run, until};
use serde_json::Value;

/// Shows the folder `$0` at /mnt, and runs the command in the project of the user `$1`, without any right.
const ENTER: &str = r#"mount --bind "$0" /mnt && home=/mnt/$1 && shift && cd "$home/project" &&
    exec setpriv --inh-caps=-all --ambient-caps=-all env -i HOME="$home" XDG_RUNTIME_DIR="$home/run" \
    ESSAIM_SCRATCH="$home/scratch" PATH=/mnt/bin:/usr/bin:/bin SHELL=/bin/sh essaim "$@""#;

/// Stands in for a worker of the release that still has its folder on the host, while the file `alive` exists. It is a shell, so
/// `status` is a script in the host's home. The first login of each command starts it, as only its own namespace can see it.
const OCCUPANT: &str = r#"#!/bin/sh
if [ -e /mnt/alive ] && mkdir /mnt/started 2>/dev/null; then
    flock --no-fork /mnt/a/tmp/essaim-worker-5403955a72bca387b6ec \
        sh -c 'echo $$ >/mnt/started/process; while [ -e /mnt/alive ]; do sleep 0.1; done' </dev/null >/dev/null 2>&1 &
    until [ -s /mnt/started/process ]; do sleep 0.1; done
fi
exec /mnt/bin/login "$@"
"#;

/// Machines of a release after a power cut, and what it has reported about them.
struct Machines {
    expected: Value,
    world: World,
}

impl Machines {
    /// Unpacks the machines. Returns `None` if this system cannot run their jobs.
    fn of(release: &str) -> Option<Machines> {
        let world = World::new("");
        let top = world.dir.path();
        let archive = root().join("tests/compatibility").join(release).join("machines.tar.gz");
        let mut tar = Command::new("tar");
        run(tar.args(["--no-same-owner", "-xmzf"]).arg(archive).current_dir(top), b"").well();
        for machine in ["ada", "a", "bob", "carol"].map(|name| top.join(name)) {
            for folder in ["run", "scratch"] {
                essaim_base::private_files::folder(&machine.join(folder)).unwrap();
            }
        }
        fs::create_dir(top.join("bin")).unwrap();
        fs::rename(top.join("ssh"), top.join("bin/ssh")).unwrap();
        std::os::unix::fs::symlink(essaim(), top.join("bin/essaim")).unwrap();
        let expected = serde_json::from_slice(&fs::read(top.join("expected.json")).unwrap());
        let machines = Machines { expected: expected.unwrap(), world };
        let has_fuse = fs::File::options().write(true).open("/dev/fuse").is_ok();
        let enters = machines.command("ada", &["--version"]).output();
        if !has_fuse || !enters.is_ok_and(|entered| entered.status.success()) {
            cannot_run("with user namespaces and /dev/fuse, outside /mnt");
            return None;
        }
        Some(machines)
    }

    fn command(&self, user: &str, words: &[&str]) -> Command {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--map-user=1000", "--map-group=1000", "--keep-caps"]);
        command.args(["sh", "-c", ENTER]).arg(self.world.dir.path()).arg(user).args(words);
        command
    }

    fn run(&self, user: &str, words: &[&str]) -> Ran {
        run(&mut self.command(user, words), b"")
    }

    fn jobs(&self, list: &str) -> &[Value] {
        self.expected[list].as_array().unwrap()
    }

    /// Checks that a command has printed the `output` of a job, and that Ada's project has the job's files.
    #[track_caller]
    fn check(&self, job: &Value, ran: Ran, output: &str) {
        let printed = String::from_utf8_lossy(&ran.stdout);
        assert_eq!((ran.status, &*printed), (0, output), "{}: {}", job["kind"], ran.stderr);
        for file in texts(&job["files"]) {
            let content = fs::read(self.world.dir.path().join(Path::new("ada/project").join(file)));
            assert_eq!(content.ok().as_deref(), Some(&b"hello\n"[..]), "{file}");
        }
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        // Without the namespaces, no node has started.
        let _ = self.command("ada", &["stop", "--now"]).output();
    }
}

fn texts(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(text).collect()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

#[test]
fn ended_jobs_of_each_kind_have_their_outputs() {
    let Some(machines) = Machines::of("d315d5d0") else { return };
    for job in machines.jobs("ended") {
        if let Some(id) = job["job"].as_str() {
            machines.check(job, machines.run("ada", &["results", id]), text(&job["output"]));
        } else if job["kind"] == "parallel" {
            let again = [&["parallel", "--resume"], &texts(&job["command"])[1..]].concat();
            machines.check(job, machines.run("ada", &again), "");
        } else {
            // A step leaves only its files.
            machines.check(job, machines.run("ada", &texts(&job["command"])), text(&job["output"]));
        }
    }
}

#[test]
fn interrupted_jobs_of_each_kind_go_on_where_they_were() {
    let Some(machines) = Machines::of("d315d5d0") else { return };
    let listed = machines.run("ada", &["jobs", "--json", "--no-mdns"]).well().unfinished_jobs();
    for job in machines.jobs("interrupted") {
        let output = text(&job["output"]);
        if let Some(id) = job["job"].as_str() {
            let found = listed.iter().find(|listed| listed["job"] == id).unwrap();
            assert_eq!(found["sealed"], job["sealed"], "{found}");
            machines.check(job, machines.run("ada", &["attach", id]), output);
        } else if job["kind"] == "parallel" {
            let log = fs::read_to_string(machines.world.dir.path().join("ada/project/cut.log"));
            let rest: String =
                output.split_inclusive('\n').skip(log.unwrap().lines().count() - 1).collect();
            let again = [&["parallel", "--resume"], &texts(&job["command"])[1..]].concat();
            machines.check(job, machines.run("ada", &again), &rest);
        } else {
            machines.check(job, machines.run("ada", &texts(&job["command"])), output);
        }
    }
}

#[test]
fn the_same_command_names_its_unfinished_native_job_and_no_hint_promises_saved_results() {
    let Some(machines) = Machines::of("d315d5d0") else { return };
    let native = |list| machines.jobs(list).iter().find(|job| job["kind"] == "native").unwrap();
    let job = native("interrupted");
    let ran = machines.run("ada", &texts(&job["command"]));
    let named = format!("job {} of the same command is not continued", &text(&job["job"])[..8]);
    assert!(ran.stderr.contains(&named) && ran.stderr.contains("essaim attach"), "{}", ran.stderr);
    machines.check(job, ran, text(&job["output"]));

    let explained = machines.run("ada", &["explain", text(&native("ended")["job"])]).well().stdout;
    let explained = String::from_utf8(explained).unwrap();
    assert!(explained.contains("runs all chunks again"), "{explained}");
}

#[test]
fn a_host_gives_the_results_and_continues_the_checkpoint_of_detached_jobs_of_each_kind() {
    let Some(machines) = Machines::of("d315d5d0") else { return };
    for job in machines.jobs("detached") {
        let ran = machines.run("ada", &["attach", "--cpus", "0", text(&job["job"])]);
        assert!(!ran.stderr.contains("must run now"), "{}: {}", job["kind"], ran.stderr);
        machines.check(job, ran, text(&job["output"]));
    }
}

#[test]
fn a_worker_of_the_release_is_replaced_only_when_it_runs_no_chunk() {
    let Some(machines) = Machines::of("d315d5d0") else { return };
    let top = machines.world.dir.path();
    fs::copy(top.join("bin/ssh"), top.join("bin/login")).unwrap();
    fs::write(top.join("bin/ssh"), OCCUPANT).unwrap();
    let job = &machines.jobs("detached")[0];
    let folder = top.join("a/tmp/essaim-worker-5403955a72bca387b6ec");
    let attach = |running: u32| {
        fs::write(top.join("alive"), "").unwrap();
        fs::write(top.join("a/status"), format!(r#"echo '{{"jobs":[{{"running":{running}}}]}}'"#))
            .unwrap();
        let ran = machines.run("ada", &["attach", "--cpus", "0", text(&job["job"])]);
        let process = fs::read_to_string(top.join("started/process")).unwrap().trim().to_owned();
        let is_alive = || fs::read_link(format!("/proc/{process}/exe")).is_ok();
        let has_lived = is_alive();
        fs::remove_file(top.join("alive")).unwrap();
        until("the stand-in has ended", || !is_alive());
        fs::remove_dir_all(top.join("started")).unwrap();
        (ran, process, has_lived)
    };
    let (ran, process, has_lived) = attach(1);
    assert!(
        ran.status == 1 && ran.stderr.contains(&format!("`ssh a kill -9 {process}`")),
        "{ran:?}"
    );
    assert!(!ran.stderr.contains("must run now"), "{ran:?}");
    assert!(has_lived && !folder.join("format").exists());

    let (ran, _, has_lived) = attach(0);
    assert!(!has_lived && !ran.stderr.contains("must run now"), "{ran:?}");
    machines.check(job, ran, text(&job["output"]));
}

#[test]
fn paired_machines_have_their_key_and_meet_for_a_job_that_one_has_kept() {
    let Some(machines) = Machines::of("d315d5d0") else { return };
    let job = &machines.expected["paired"];
    for user in ["bob", "carol"] {
        let shown = machines.run(user, &["swarm", "show", "--json"]).well().values();
        assert_eq!(shown[0]["fingerprint"], job["swarm"]["fingerprint"]);
    }
    let alone = ["--no-mdns", "--listen", "127.0.0.1:0"];
    let carol =
        Worker::start(machines.command("carol", &[&["join", "--nice", "0"], &alone[..]].concat()));
    let attach = ["attach", text(&job["job"]), "--cpus", "0", "--peer", &carol.address];
    let ran = machines.run("bob", &[&attach[..], &alone].concat());
    assert!(!ran.stderr.contains("must run now"), "{}", ran.stderr);
    machines.check(job, ran, text(&job["output"]));
}
