//! Jobs on other machines. A script stands in for `ssh`, and each host is a folder.

use std::fs;
use std::os::unix::fs::symlink;

use essaim_test_support::native::{fails, private, worker};
use essaim_test_support::{Process, cannot_run, essaim, process, script, until};

use super::{Desk, EVERYDAY, has_gnu_parallel};

/// Runs the command of `ssh OPTIONS -- HOST COMMAND` in the host's folder. The host `bare` has no FUSE.
const SSH: &str = r#"#!/bin/sh
while [ "$1" != -- ]; do shift; done
home=${0%/bin/*}/$2
[ -d "$home" ] || { echo "ssh: connect to host $2 port 22: No route to host" >&2; exit 255; }
cd "$home" && export HOME="$home" TMPDIR="$home" ESSAIM_SCRATCH="$home" PATH="$home/bin:/usr/bin:/bin"
unset XDG_CONFIG_HOME XDG_DATA_HOME XDG_CACHE_HOME WHO_TOKEN
[ "$2" != bare ] || exec unshare --mount sh -c "mount --bind /dev/null /dev/fuse; $3"
sh -c "$3"
"#;

/// Desk with hosts. The node for its steps is killed with it.
pub(super) struct Lab(pub Desk);

impl Lab {
    pub(super) fn new(hosts: &str) -> Option<Lab> {
        if fs::File::options().write(true).open("/dev/fuse").is_err()
            || fs::read_dir("/root").is_err()
        {
            cannot_run("as root, with /dev/fuse");
            return None;
        }
        let desk = Desk::with_options(private(), "", &format!("-S {hosts}"));
        script(desk.path("bin/ssh"), SSH);
        for host in ["n1", "n2", "bare"] {
            fs::create_dir_all(desk.path(host).join(".config/essaim")).unwrap();
            desk.0.file(
                &format!("{host}/.config/essaim/essaim.toml"),
                "listen = '127.0.0.1:0'\n[join]\nnice = 0",
            );
            fs::create_dir(desk.path(host).join("bin")).unwrap();
            symlink(essaim(), desk.path(host).join("bin/essaim")).unwrap();
        }
        Some(Lab(desk))
    }
}

/// Returns the processes whose command line has all of some texts.
pub(super) fn processes(texts: &[&str]) -> Vec<u32> {
    let has_all = |id: &u32| {
        let words = fs::read(format!("/proc/{id}/cmdline")).unwrap_or_default();
        texts.iter().all(|text| String::from_utf8_lossy(&words).contains(text))
    };
    let ids = fs::read_dir("/proc").unwrap().flatten();
    ids.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(has_all).collect()
}

impl Drop for Lab {
    fn drop(&mut self) {
        for node in processes(&["--node=", self.0.path("author").to_str().unwrap()]) {
            process::signal(node, "KILL");
        }
    }
}

fn compare_on(hosts: &str) {
    let Some(Lab(desk)) = &Lab::new(hosts).filter(|_| has_gnu_parallel()) else { return };
    desk.run("parallel true ::: 1 2 3 4").well();
    for line in EVERYDAY.lines() {
        desk.compare_everyday(line);
    }
}

#[test]
fn everyday_lines_do_on_hosts_what_they_do_here() {
    compare_on("2/n1,1/n2");
}

#[test]
fn everyday_lines_do_on_a_host_with_a_tracer_what_they_do_here() {
    compare_on("2/bare");
}

#[test]
fn everyday_lines_do_here_and_on_a_host_at_once_what_they_do_here() {
    compare_on("1/:,2/n1");
}

#[test]
fn jobs_that_replace_one_file_lose_nothing_and_later_ones_see_earlier_ones() {
    let Some(Lab(desk)) = &Lab::new("n1") else { return };
    let ran = desk
        .run("parallel -j1 'echo $(($(cat count 2>/dev/null) + {})) >count' ::: 1 2 3; cat count");
    assert_eq!(ran.well().stdout, b"6\n");
    let Some(Lab(desk)) = &Lab::new("n1") else { return };
    let ran = desk.run("echo 0 >n; parallel -j2 'flock n.lock sh -c \"sleep 1; echo \\$((\\$(cat n) + {})) >n\"' ::: 1 2 4; cat n");
    assert_eq!(ran.well().stdout, b"7\n");
}

#[test]
fn a_lost_host_loses_no_job_and_ctrl_c_ends_the_jobs_of_hosts() {
    let Some(Lab(desk)) = &Lab::new("1/n1,1/n2") else { return };
    let mark = format!("999.{}", std::process::id());
    let line = format!("exec parallel 'sleep {mark}; echo {{}} >>done' ::: 1 2");
    let sleepers = || processes(&[&format!("sleep\0{mark}\0")]);
    let mut command = Process(desk.shell(line.as_bytes(), false).spawn().unwrap());
    until("both jobs run", || sleepers().len() == 2);
    process::signal(command.0.id(), "INT");
    assert_eq!(command.0.wait().unwrap().code(), Some(130));
    until("both jobs have ended", || sleepers().is_empty());

    let mut command = Process(desk.shell(line.as_bytes(), false).spawn().unwrap());
    until("both jobs run", || sleepers().len() == 2);
    let is_on_n1 = |id: &u32| {
        fs::read_link(format!("/proc/{id}/cwd")).is_ok_and(|folder| folder == desk.path("n1"))
    };
    let first = sleepers();
    processes(&["remote-worker"])
        .into_iter()
        .filter(is_on_n1)
        .for_each(|id| _ = process::signal(id, "KILL"));
    until("one job has ended", || first.iter().any(|id| !process::is_running(*id)));
    until("the command has ended", || {
        sleepers().into_iter().for_each(|id| _ = process::signal(id, "KILL"));
        command.0.try_wait().unwrap().is_some()
    });
    let mut done: Vec<char> = fs::read_to_string(desk.path("work/done")).unwrap().chars().collect();
    done.sort_unstable();
    assert_eq!((command.0.wait().unwrap().code(), String::from_iter(done).trim()), (Some(0), "12"));
}

#[test]
fn a_host_that_is_down_is_named_and_this_machine_does_the_work() {
    let Some(Lab(desk)) = &Lab::new("down") else { return };
    fails(&desk.run("parallel echo ::: 1"), &["down", "No route to host"]);
    let Some(Lab(desk)) = &Lab::new("down,:") else { return };
    assert_eq!(desk.run("parallel -k echo ::: 1 2").well().stdout, b"1\n2\n");
}

#[test]
fn nonall_and_onall_run_in_the_hosts_own_shells() {
    let Some(Lab(desk)) = &Lab::new("n2,n1") else { return };
    assert_eq!(
        desk.run("parallel -k --nonall --tag 'basename $PWD'").well().stdout,
        b"n1\tn1\nn2\tn2\n"
    );
    let ran = desk.run("parallel -k --onall 'echo ${PWD##*/}' ::: \"a'\" '$b'");
    assert_eq!(ran.well().stdout, b"n1 a'\nn1 $b\nn2 a'\nn2 $b\n");
}

#[test]
fn nonall_and_onall_run_in_the_folder_of_wd() {
    let Some(Lab(desk)) = &Lab::new("n1,n2,n1") else { return };
    desk.0.file("n1/thesis", "mine");
    desk.0.file("n2/thesis", "mine");
    fs::create_dir(desk.path("n1/old runs")).unwrap();
    desk.0.file("n1/old runs/junk", "");
    desk.run("parallel --nonall --wd 'old runs' 'rm -rf *; echo once >>made'").well();
    for host in ["n1", "n2"] {
        assert!(desk.path(host).join("thesis").exists());
        assert_eq!(fs::read(desk.path(host).join("old runs/made")).unwrap(), b"once\n");
    }
    assert!(!desk.path("n1/old runs/junk").exists() && !desk.path("work/old runs").exists());

    let ran =
        desk.run("parallel -k --onall --wd '~/x/{}' 'echo ${PWD#$HOME} $PARALLEL_SEQ #' ::: a b");
    assert_eq!(ran.well().stdout, b"/x/a 1\n/x/b 2\n".repeat(2));
    let ran = desk.run("cd site; HOME=${PWD%/*} parallel --nonall --wd . 'echo ${PWD#$HOME}'");
    assert_eq!(ran.well().stdout, b"/site\n/site\n");
    assert_eq!(desk.run("parallel --nonall --wd thesis 'rm -rf *'").status, 2);
    assert!(desk.path("n1/thesis").exists());
}

#[test]
fn nonall_sends_the_variables_and_functions_of_env_in_no_command_line() {
    let Some(Lab(desk)) = &Lab::new("n1") else { return };
    let line = r#"export WHO_TOKEN=$'it\'s\n$(kept)'; greet() { echo "$1 $WHO_TOKEN"; }; export -f greet
        parallel --nonall --env WHO_TOKEN,greet 'greet hello; ! grep -a "(k[e]pt)" /proc/$PPID/cmdline'"#;
    assert_eq!(desk.run(line).well().stdout, b"hello it's\n$(kept)\n");
}

#[test]
fn nonall_copies_base_files_and_cleans_up_only_its_own_copies() {
    let Some(Lab(desk)) = &Lab::new("n1") else { return };
    let ran = desk.run(
        "echo 'cat site/* 1' >go; chmod +x go; parallel --nonall --wd w --bf go --bf site/ --bf logs/./1 ./go",
    );
    assert_eq!(ran.well().stdout, b"one\ntwo\nx\n");
    let ran =
        desk.run("parallel --nonall --cleanup --bf 'b c.html' --bf $PWD/a.html 'cat b*.html'");
    assert_eq!(ran.well().stdout, b"FOO two\n");
    assert!(!desk.path("n1/b c.html").exists() && desk.path("work/a.html").exists());
}

#[test]
fn nonall_and_onall_refuse_what_they_cannot_obey() {
    let Some(Lab(desk)) = &Lab::new("n1") else { return };
    for (words, name) in [
        ("--nonall --return out", "--return"),
        ("--nonall --transfer", "--transfer"),
        ("--nonall --serve site", "--serve"),
        ("--nonall --tagstring x", "--tagstring"),
        ("--nonall -a n", "--nonall with values"),
        ("--nonall --env UNSET", "UNSET"),
        ("--nonall --env _", "--env _"),
        ("--nonall --wd {}", "--wd"),
        ("--nonall --bf missing", "missing"),
        ("--nonall --bf ../work/n", "/./"),
        ("--nonall --bf site --cleanup", "--cleanup"),
        ("--onall -a n --retries 2", "--retries"),
        ("--onall -a n --halt now,fail=1", "--halt"),
    ] {
        fails(&desk.run(&format!("parallel {words} touch made")), &[name, "hint: "]);
        assert!(!desk.path("n1/made").exists(), "{words}");
    }
    assert_eq!(desk.run("parallel --nonall -S down echo up").status, 1);
    assert_eq!(desk.run("parallel --nonall -S down --filter-hosts echo up").well().stdout, b"up\n");
}

#[test]
fn the_private_swarm_helps_a_long_run_and_gets_no_secret() {
    if fs::File::options().write(true).open("/dev/fuse").is_err() {
        return cannot_run("with /dev/fuse");
    }
    let world = private();
    let worker = worker(&world, &[]);
    let global = format!("--swarm {} --peer {}", world.swarm(), worker.address);
    let lab = Lab(Desk::with_options(world, &global, ""));
    // The jobs on this machine go on until one has run on another.
    let job = "if ! env | grep -q ^MY_TOKE; then echo $WORD >helped; else until [ -e helped ]; do sleep 0.1; done; fi #";
    let ran = lab
        .0
        .run(&format!("seq $(($(nproc) + 1)) | MY_TOKEN=t WORD=bee parallel '{job}'; cat helped"))
        .well();
    assert_eq!((&ran.stdout[..], &*ran.stderr), (&b"bee\n"[..], ""));
}

#[test]
fn a_host_gets_only_the_secrets_that_are_named_and_a_failure_names_the_others() {
    let Some(Lab(desk)) = &Lab::new("n1") else { return };
    // The hosts of this test inherit all other variables.
    let ran = |line: &str| {
        let shown = "echo 'echo ${WHO_TOKEN-none} $MAX_TOKENS; exit $1' >show";
        desk.run(&format!("{shown}; export WHO_TOKEN=made-up MAX_TOKENS=512; {line}"))
    };
    let quiet = ran("parallel sh show ::: 0").well();
    assert_eq!((&quiet.stdout[..], &*quiet.stderr), (&b"none 512\n"[..], ""));
    for named in [
        "parallel --env PATH,WHO_TOKEN sh show ::: 0",
        "parallel 'test $WHO_TOKEN; sh show' ::: 0",
        "echo 'test $WHO_TOKEN; sh show 0' | parallel",
        "inner() { test $WHO_TOKEN; }; f() { inner; sh show 0; }; export -f inner f; parallel f ::: 1",
    ] {
        assert_eq!(ran(named).well().stdout, b"made-up 512\n", "{named}");
    }
    let failed = ran("parallel sh show ::: 1 2");
    fails(&failed, &["WHO_TOKEN", "--env"]);
    assert_eq!(failed.stderr.matches("secret variables").count(), 1, "{}", failed.stderr);
}
