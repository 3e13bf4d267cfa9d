//! Tests of essaim on machines with restrictions: without a network, with inherited limits, with
//! folders that cannot be written, in a container, and with a copied home folder.
//!
//! Most restrictions exist only in a namespace of the test. A test cannot run if the system does
//! not allow such a namespace.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use essaim_test_support::{Ran, Worker, World, cannot_run, copy_env, essaim, guest, run};

/// User and group of the tests that need a user without special rights, if the tests run as root.
const NOBODY: u32 = 65_534;

/// Returns a command that runs a shell script. The script ends at the first error. It finds the
/// command in `$essaim`, a program in `$program`, and the test's folder in `$dir`.
fn script(world: &World, shell: &[&str], text: &str) -> Command {
    let mut command = Command::new(shell[0]);
    command.args(&shell[1..]).args(["-ec", text]);
    copy_env(&world.bare("run"), &mut command);
    command
        .env("ESSAIM_SWARM", world.swarm())
        .env("TMPDIR", world.dir.path())
        .env("dir", world.dir.path())
        .env("program", guest("brief"))
        .env("essaim", essaim());
    command
}

/// Runs a script in new namespaces, after a trial of what the script needs there. Returns `None` if
/// the trial fails.
fn in_namespaces(world: &World, kinds: &str, trial: &str, text: &str) -> Option<Ran> {
    let shell = ["unshare", kinds, "sh"];
    match script(world, &shell, trial).output() {
        Ok(tried) if tried.status.success() => Some(run(&mut script(world, &shell, text), b"")),
        tried => {
            cannot_run(format!("`unshare {kinds}` does not allow `{trial}`: {tried:?}"));
            None
        }
    }
}

/// Runs a script as a user without special rights. Returns `None` if that user can use
/// neither the files of the test nor copies of them.
fn as_plain_user(world: &World, text: &str) -> Option<Ran> {
    let user = |text, [essaim, program]: &[PathBuf; 2]| {
        let mut command = script(world, &["sh"], text);
        command.env("essaim", essaim).env("program", program).current_dir(world.dir.path());
        if fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0) {
            chown(world.dir.path(), Some(NOBODY), Some(NOBODY)).unwrap();
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    };
    let can_use = |files: &[PathBuf; 2]| {
        user(r#"test -x "$essaim" && test -r "$program""#, files).status().unwrap().success()
    };
    let mut files = [essaim(), guest("brief")];
    if !can_use(&files) {
        // The repository may be in the home folder of root. A process that another test starts
        // meanwhile would keep a file of this process open for writing, so `cp` writes the copies.
        let folder = world.dir.path().join("copies");
        let copy = r#"umask 022; mkdir "$0"; cp "$@" "$0"; chmod a+rx "$0"/*"#;
        run(Command::new("sh").args(["-ec", copy]).arg(&folder).args(&files), b"").well();
        files = files.map(|file| folder.join(file.file_name().unwrap()));
    }
    if !can_use(&files) {
        cannot_run("a plain user cannot run the command");
        return None;
    }
    Some(run(&mut user(text, &files), b""))
}

#[test]
fn a_job_runs_without_a_network() {
    let world = World::new("no-network");
    let run = r#""$essaim" run "$program" ::: 1 2"#;
    let Some(ran) = in_namespaces(&world, "-rn", "true", run) else { return };
    assert_eq!(ran.well().stdout, b"1\n2\n");
}

#[test]
fn nodes_meet_on_a_machine_that_has_only_an_ipv6_loopback_address() {
    let world = World::new("only-ipv6");
    let text = r#"
        ip link set lo up
        ip addr del 127.0.0.1/8 dev lo
        "$essaim" join --cpus 1 --home "$dir/worker" & trap "kill $!; wait" EXIT
        "$essaim" run --cpus 0 --home "$dir/author" "$program" ::: 1 2
    "#;
    let Some(ran) = in_namespaces(&world, "-rn", "ip link set lo up", text) else { return };
    assert_eq!(ran.well().stdout, b"1\n2\n");
}

#[test]
fn nodes_meet_in_a_local_network_that_has_only_ipv6() {
    let world = World::new("ipv6-link");
    // The other machine is a second network namespace, held by a process that sleeps.
    let connect = r#"
        ip link set lo up
        unshare -n sh -c 'echo > "$dir/other"; exec sleep 300' & other=$!
        trap 'kill $other; wait' EXIT
        until [ -s "$dir/other" ]; do sleep 0.02; done
        ip link add one type veth peer name two netns $other
        ip addr add fd77::1/64 dev one nodad
        ip link set one up
        there="nsenter -n -t $other"
        $there ip link set lo up
        $there ip addr add fd77::2/64 dev two nodad
        $there ip link set two up
        until ip -6 route show table all | grep -q '^multicast'; do sleep 0.02; done
        until $there ip -6 route show table all | grep -q '^multicast'; do sleep 0.02; done
    "#;
    let text = format!(
        r#"{connect}
        $there "$essaim" join --cpus 1 --home "$dir/worker" & worker=$!
        trap 'kill $worker $other; wait' EXIT
        "$essaim" run --cpus 0 --home "$dir/author" "$program" ::: 1 2
    "#
    );
    let Some(ran) = in_namespaces(&world, "-rn", "ip link set lo up", &text) else { return };
    assert_eq!(ran.well().stdout, b"1\n2\n");
}

#[test]
fn a_disk_without_executable_files_is_enough() {
    let world = World::new("noexec");
    let text = r#"
        mkdir "$dir/disk"
        mount -t tmpfs -o noexec none "$dir/disk"
        export XDG_CACHE_HOME="$dir/disk/cache"
        "$essaim" run --no-mdns --home "$dir/disk/home" "$program" ::: 1 2
    "#;
    let trial = r#"mount -t tmpfs none "$dir""#;
    let Some(ran) = in_namespaces(&world, "-rm", trial, text) else { return };
    assert_eq!(ran.well().stdout, b"1\n2\n");
}

#[test]
fn a_file_in_memory_that_was_changed_through_a_mapping_is_read_anew() {
    let world = World::new("mapped");
    let text = r#"
        mkdir "$dir/disk"
        mount -t tmpfs none "$dir/disk"
        cd "$dir/disk"
        printf old >large
        truncate -s 65M large
        start() { "$essaim" run --no-mdns --home "$dir/home" --per-file "$program" large | tr -d '\0'; }
        start
        python3 -c 'import mmap; pages = mmap.mmap(0, 0); pages[:3] = pages[:3].upper()' <>large
        start
    "#;
    let trial = r#"python3 -V && mount -t tmpfs none "$dir""#;
    let Some(ran) = in_namespaces(&world, "-rm", trial, text) else { return };
    assert_eq!(ran.well().stdout, b"old\nOLD\n");
}

#[test]
fn a_home_on_another_disk_keeps_its_compiled_programs_there() {
    let world = World::new("other-disk");
    let text = r#"
        mkdir "$dir/disk"
        mount -t tmpfs none "$dir/disk"
        "$essaim" run --no-mdns --home "$dir/disk/home" "$program" ::: 1 2
        find "$dir/disk/home/compiled" -name "*.cwasm" | grep -q .
    "#;
    let trial = r#"mount -t tmpfs none "$dir""#;
    let Some(ran) = in_namespaces(&world, "-rm", trial, text) else { return };
    assert_eq!(ran.well().stdout, b"1\n2\n");
}

#[test]
fn a_run_has_a_temporary_home_if_the_data_folder_cannot_be_written() {
    let world = World::new("read-only");
    let text = r#"
        mkdir "$XDG_DATA_HOME"
        mount -t tmpfs -o ro none "$XDG_DATA_HOME"
        "$essaim" run --json --no-mdns "$program" ::: 1 2
        "$essaim" explain > "$dir/explained"
    "#;
    let trial = r#"mount -t tmpfs none "$dir""#;
    let Some(ran) = in_namespaces(&world, "-rm", trial, text) else { return };
    let ran = ran.well();
    assert_eq!(ran.stdout, b"1\n2\n");
    let told = ran.event("temporary-home");
    let text = |name: &str| told[name].as_str().unwrap().to_owned();
    assert!(text("message").contains("Read-only") && text("hint").contains("--home"), "{told}");
    // Other commands find the temporary home.
    let explained = fs::read_to_string(world.dir.path().join("explained")).unwrap();
    assert!(explained.contains(" brief: "), "{explained}");
}

#[test]
fn a_job_runs_under_inherited_limits() {
    // 500 s of processor time, files of 100 or 200 MB, 1.5 GB of memory, 4 GB of address space.
    for limit in ["-t 500", "-f 200000", "-d 1500000", "-v 4000000"] {
        let world = World::new("limits");
        let text =
            format!(r#"ulimit {limit}; exec "$essaim" run --no-mdns --cpus 1 "$program" ::: 1 2"#);
        let Some(ran) = as_plain_user(&world, &text) else { return };
        assert_eq!(ran.well().stdout, b"1\n2\n", "ulimit {limit}");
    }
}

#[test]
fn a_limit_that_is_too_low_is_named() {
    for (limit, named) in [
        ("ulimit -f 10", "ulimit -f"),
        ("ulimit -n 20", "ulimit -n"),
        // The option has another name in some shells.
        ("ulimit -u 2 || ulimit -p 2", "ulimit -u"),
        ("ulimit -u 12 || ulimit -p 12", "ulimit -u"),
    ] {
        let world = World::new("low-limits");
        let text = format!(r#"{limit}; exec "$essaim" run --no-mdns "$program" ::: 1 2"#);
        let Some(ran) = as_plain_user(&world, &text) else { return };
        // A node that has started names the limit in a warning, because any later step may fail.
        let is_named = ran.stderr.contains(named) && ran.stderr.contains("  hint: ");
        assert!(ran.status == 1 && is_named, "{limit}: {}", ran.stderr);
    }
}

/// Control group (cgroup) below that of the test, with a memory limit. It is removed on drop.
struct Group(PathBuf);

impl Group {
    /// Creates a group, or returns `None` if this machine does not allow it.
    fn new(bytes: u64) -> Option<Group> {
        let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let found = own.lines().find_map(|line| {
            let mut fields = line.splitn(3, ':').skip(1);
            match (fields.next()?, fields.next()?) {
                ("memory", path) => {
                    Some((format!("/sys/fs/cgroup/memory{path}"), "memory.limit_in_bytes"))
                }
                ("", path) => Some((format!("/sys/fs/cgroup{path}"), "memory.max")),
                _ => None,
            }
        });
        let Some((parent, limit)) = found else {
            cannot_run("the test is in no control group");
            return None;
        };
        let group = Group(PathBuf::from(parent).join(format!("essaim-{}", std::process::id())));
        let created = fs::create_dir(&group.0)
            .and_then(|()| fs::write(group.0.join(limit), bytes.to_string()));
        created.inspect_err(|error| cannot_run(format!("no group with a limit: {error}"))).ok()?;
        Some(group)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

#[test]
fn a_node_lends_half_of_the_memory_of_its_control_group() {
    let world = World::new("cgroup");
    let Some(group) = Group::new(1 << 30) else { return };
    let text = r#"echo $$ > "$group/cgroup.procs"; exec "$essaim" join --no-mdns "$@""#;
    let mut join = script(&world, &["sh"], text);
    join.env("group", &group.0).args(["sh", "--listen", "127.0.0.1:0"]);
    let mut worker = Worker::start(join);
    assert_eq!(worker.joined["memory_bytes"], 512 << 20);
    worker.interrupt();
}

#[test]
fn two_nodes_with_a_copied_home_learn_of_each_other() {
    let world = World::new("copied");
    let homes = ["one", "other"].map(|name| world.dir.path().join(name));
    let start = |home: &PathBuf| {
        let mut join = world.bare("join");
        join.arg("--home").arg(home);
        Worker::start(join)
    };
    start(&homes[0]).interrupt();
    assert!(Command::new("cp").arg("-a").args(&homes).status().unwrap().success());
    let workers = [start(&homes[0]), start(&homes[1])];
    assert_eq!(workers[0].peer, workers[1].peer);
    for (at, worker) in workers.iter().enumerate() {
        let told = worker.event("same-key");
        let message = told["message"].as_str().unwrap();
        let address = workers[1 - at].address.split("/p2p/").next().unwrap();
        assert!(message.contains(address), "{message}");
        assert!(message.contains(homes[at].to_str().unwrap()), "{message}");
    }
}
