//! Tests of the guards around a native chunk. Each runs as root and as a plain user, with and
//! without namespaces. If the test is not root itself, it has only the plain user.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::process::Command;

use essaim_test_support::{
    Ran, World, cannot_run, copy_env, essaim, process, run, spawn, until, wait_for,
};

use super::{fails, long_time, open_folder, private, sleepers, text, with_script};

/// Number of the plain user and group, if the test is root.
const USER: u32 = 4_242;
/// Script that runs its arguments where no further user namespace can be made.
const NO_NAMESPACES: &str = "echo 0 >/proc/sys/user/max_user_namespaces &&
    exec setpriv --inh-caps=-all --ambient-caps=-all \"$@\"";

/// Machine on which essaim runs in one way.
struct Machine {
    world: World,
    /// Words before the command `essaim`.
    prefix: Vec<String>,
    /// User to whom the files of the machine's owner belong.
    owner: u32,
    has_namespaces: bool,
}

/// Calls a test for each kind of machine.
fn on_each_machine(test: impl Fn(&Machine)) {
    let me = fs::metadata("/proc/self").unwrap().uid();
    let words = |text: String| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let user = if me == 0 { USER } else { me };
    let switch = format!("setpriv --reuid={USER} --regid={USER} --clear-groups");
    let plain = if me == 0 { words(switch) } else { Vec::new() };
    let mut bare = plain.clone();
    bare.extend(words(format!("unshare --map-user={user} --map-group={user} --keep-caps sh -c")));
    bare.extend([NO_NAMESPACES, "sh"].map(str::to_owned));
    let mut kinds = vec![(plain, user, true), (bare, user, false)];
    if me == 0 {
        let weak = words("setpriv --bounding-set=-sys_admin --inh-caps=-sys_admin".to_owned());
        kinds.extend([(Vec::new(), 0, true), (weak, 0, false)]);
    } else {
        cannot_run("as root");
    }
    if !Command::new("unshare").args(["-r", "true"]).status().is_ok_and(|it| it.success()) {
        cannot_run("with user namespaces");
        kinds.retain(|(_, owner, _)| *owner == 0);
    }
    for (prefix, owner, has_namespaces) in kinds {
        eprintln!("user {owner}, namespaces: {has_namespaces}");
        let world = private();
        // The plain user may not reach the folder of the command.
        let command = world.dir.path().join("essaim-command");
        if fs::hard_link(essaim(), &command).is_err() {
            run(Command::new("cp").arg(essaim()).arg(&command), b"").well();
        }
        for entry in ["data", "cache", "lab.swarm"].map(|it| world.dir.path().join(it)) {
            let _ = Command::new("chown").args(["-fR", &owner.to_string()]).arg(entry).status();
        }
        test(&Machine { world, prefix, owner, has_namespaces });
    }
}

impl Machine {
    /// Returns the command `essaim VERB --native` with the given options.
    fn command(&self, verb: &str, options: &[&str]) -> Command {
        let inner = self.world.author(verb);
        let mut command = Command::new("env");
        command.args(&self.prefix).arg(self.path("essaim-command")).args(inner.get_args());
        copy_env(&inner, &mut command);
        command.args(["--native", "--cpus", "1"]).args(options).current_dir(self.world.dir.path());
        command
    }

    fn sh(&self, options: &[&str], script: &str, value: &str) -> Ran {
        run(with_script(&mut self.command("run", options), script, &[value]), b"")
    }

    fn path(&self, name: &str) -> PathBuf {
        self.world.dir.path().join(name)
    }

    /// Creates a file of the owner that only the confinement protects.
    fn own_file(&self, name: &str) -> String {
        let file = open_folder(&self.world, "own").join(name);
        fs::write(&file, "private").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).unwrap();
        chown(&file, Some(self.owner), None).unwrap();
        file.display().to_string()
    }
}

#[test]
fn a_chunk_is_never_root_and_has_namespaces_where_they_can_be_had() {
    on_each_machine(|machine| {
        let script = "id -u; grep -E 'CapEff|NoNewPrivs' /proc/self/status; echo $PPID";
        let printed = text(machine.sh(&[], script, "x"));
        let lines: Vec<&str> = printed.lines().collect();
        let user = if machine.owner == 0 { 65_534 } else { machine.owner }.to_string();
        assert_eq!(lines[..3], [&user, "CapEff:\t0000000000000000", "NoNewPrivs:\t1"]);
        assert_eq!(lines[3] == "1", machine.has_namespaces, "{printed}");
    });
}

#[test]
fn a_chunk_reads_only_what_the_owner_allows_and_never_the_keys() {
    on_each_machine(|machine| {
        let (file, all) = (machine.own_file("diary"), machine.path("").display().to_string());
        fails(&machine.sh(&[], "cat $1", &file), &[&format!("--allow-read {file}")]);
        assert_eq!(text(machine.sh(&["--allow-read", &all], "cat $1", &file)), "private");
        for key in ["author/author.key", "author/node.key", "lab.swarm"].map(|it| machine.path(it))
        {
            assert!(key.is_file(), "{key:?}");
            let key = key.to_str().unwrap();
            let ran = machine.sh(&["--allow-write", &all], "cat $1", key);
            fails(&ran, &["Permission denied"]);
            // The process that collects the files has no more rights.
            let ran = machine.sh(&["--out-file", "stolen=link"], "ln -s $1 link", key);
            assert!(ran.status > 0 && !machine.path("stolen").exists(), "{}", ran.stderr);
        }
    });
}

#[test]
fn a_chunk_changes_only_its_own_folders_and_what_the_owner_allows() {
    on_each_machine(|machine| {
        let (file, folder) = (machine.own_file("diary"), machine.path("own").display().to_string());
        let state =
            || fs::metadata(&file).map(|it| (it.mode(), it.len(), it.mtime_nsec())).unwrap();
        let (before, readable) = (state(), ["--allow-read", &folder]);
        let hint = format!("--allow-write {folder}");
        fails(&machine.sh(&readable, "echo more >>$1", &file), &[&hint]);
        let scripts = [
            "touch $1.new",
            "rm $1",
            "chmod 777 $1",
            "touch -d 2001-01-01 $1",
            "ln $1 link; : >link; false",
        ];
        for script in scripts {
            fails(&machine.sh(&readable, script, &file), &["exit status 1"]);
        }
        assert_eq!((state(), fs::read_dir(&folder).unwrap().count()), (before, 1));
        machine.sh(&["--allow-write", &folder], "echo more >>$1; : >a; : >$TMPDIR/b", &file).well();
        assert_eq!(fs::read_to_string(&file).unwrap(), "privatemore\n");
    });
}

#[test]
fn a_chunk_has_no_network_unless_allowed_and_never_local_sockets() {
    on_each_machine(|machine| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port().to_string();
        for protocol in ["tcp", "udp"] {
            let script = format!("bash -c 'echo >/dev/{protocol}/127.0.0.1/'$1");
            fails(&machine.sh(&[], &script, &port), &["--allow-network"]);
            assert!(listener.accept().is_err());
            machine.sh(&["--allow-network"], &script, &port).well();
            assert_eq!(listener.accept().is_ok(), protocol == "tcp");
        }
        let socket = open_folder(&machine.world, "own").join("socket");
        let _local = UnixListener::bind(&socket).unwrap();
        fs::set_permissions(&socket, fs::Permissions::from_mode(0o777)).unwrap();
        let script = "perl -MIO::Socket::UNIX -e 'IO::Socket::UNIX->new($ARGV[0]) or die $!' $1";
        let ran = machine.sh(&["--allow-network"], script, socket.to_str().unwrap());
        fails(&ran, &["Operation not permitted"]);
    });
}

#[test]
fn a_chunk_cannot_end_the_process_that_watches_it() {
    on_each_machine(|machine| {
        let script = "kill -KILL $PPID; kill -STOP $PPID; echo alive";
        assert_eq!(text(machine.sh(&[], script, "x")), "alive\n");
    });
}

#[test]
fn a_process_that_leaves_its_group_ends_with_its_chunk() {
    on_each_machine(|machine| {
        let (time, folder) = (long_time(1), open_folder(&machine.world, "own"));
        let script = format!(
            "cd {}; if [ $1 = first ]; then setsid sh -c 'sleep {time} & echo $! >pid' >&- 2>&-
             else kill -0 $(cat pid) || [ -e /proc/$(cat pid) ] || echo gone; fi",
            folder.display()
        );
        let mut command = machine.command("run", &["--allow-write", folder.to_str().unwrap()]);
        let ran = run(with_script(&mut command, &script, &["first", "second"]), b"");
        assert_eq!(text(ran), "gone\n");
    });
}

#[test]
fn all_processes_of_a_chunk_pause_with_their_node_and_die_with_it() {
    on_each_machine(|machine| {
        let time = long_time(2);
        let (node, events) = spawn(&mut machine.command("join", &[]));
        let address = wait_for(&events, "joined")["addresses"][0].as_str().unwrap().to_owned();
        let mut author = machine.world.alone("run");
        // The author's folder for sockets would belong to another user.
        author.env("XDG_RUNTIME_DIR", open_folder(&machine.world, "other"));
        author.args(["--native", "--cpus", "0", "--peer", &address]);
        let _author = spawn(with_script(&mut author, "setsid -f sleep $1; sleep $1", &[&time]));
        until("both processes run", || sleepers(&time) == ['S', 'S']);
        for (verb, state) in [("pause", 'T'), ("resume", 'S'), ("pause", 'T')] {
            let inner = machine.world.author(verb);
            let mut command = Command::new("env");
            command.args(machine.prefix.iter().take(if machine.owner == USER { 4 } else { 0 }));
            command.arg(machine.path("essaim-command")).args(inner.get_args());
            copy_env(&inner, &mut command);
            run(&mut command, b"").well();
            until(verb, || sleepers(&time) == [state, state]);
        }
        assert!(process::signal(node.id(), "KILL"));
        let scratch = machine.path(&format!("essaim-native-{}", machine.owner));
        until("nothing is left", || {
            sleepers(&time).is_empty() && fs::read_dir(&scratch).unwrap().count() == 0
        });
    });
}

#[test]
fn limits_count_all_processes_of_a_chunk() {
    on_each_machine(|machine| {
        let time = long_time(3);
        // No single process exceeds its limit.
        let hoard = "for n in 1 2 3 4; do
            setsid -f perl -e '$a = q(x) x 2e7; sleep 100'; done; sleep $1";
        let spin = "while :; do sh -c 'n=0; while [ $n -lt 9999 ]; do n=$((n+1)); done'; done";
        for (option, script, words) in [
            ("--memory=60MB", hoard, "60000000 bytes of memory"),
            ("--timeout=500ms", spin, "its limit of 500 ms"),
            ("--timeout=200ms", "sleep $1", "its limit of 200 ms"),
            ("--max-output=1MB", "setsid -f yes; sleep $1", "longer than its limit"),
            (
                "--disk=1MB",
                "for n in 1 2 3; do head -c 500000 /dev/zero >$n; done; sleep $1",
                "--disk",
            ),
            ("--retries=0", "for n in $(seq 1100); do sleep $1 & done; wait", "1024 processes"),
        ] {
            fails(&machine.sh(&[option], script, &time), &[words]);
            assert!(sleepers(&time).is_empty());
        }
    });
}

#[test]
fn a_chunk_has_its_own_tmp_where_there_are_namespaces() {
    on_each_machine(|machine| {
        if machine.has_namespaces {
            let name = format!("essaim-test-{}", std::process::id());
            let mut command = machine.command("run", &[]);
            let script = "ls -A /tmp /dev/shm | wc -l; : >/tmp/$1; : >/dev/shm/$1.2";
            command.env_remove("ESSAIM_SCRATCH");
            // The lines are the two names, and an empty one.
            assert_eq!(
                text(run(with_script(&mut command, script, &[&name, &name]), b"")),
                "3\n3\n"
            );
            assert!(!PathBuf::from("/tmp").join(name).exists());
        } else {
            fails(&machine.sh(&[], "touch /tmp/$1", "essaim-refused"), &["$TMPDIR"]);
        }
    });
}
