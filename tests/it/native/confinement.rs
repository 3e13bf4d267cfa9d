//! Tests of the guards around the native chunk of another user, on each kind of machine that lends itself.

use std::fs;
use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixListener};
use std::path::PathBuf;
use std::process::Command;

use essaim_test_support::{
    OWN_ADDRESS, Worker, cannot_run, copy_env, in_own_network, process, run, spawn, until,
};

use super::machines::{Machine, on_each_kernel, on_each_machine};
use super::{
    author, fails, guest_of, long_time, open_folder, private, sleepers, text, with_script,
};

#[test]
fn a_chunk_is_never_root_and_has_namespaces_where_they_can_be_had() {
    on_each_machine(|machine| {
        let script = "id -u; grep -E 'CapEff|NoNewPrivs' /proc/self/status; grep -c run-native /proc/1/cmdline || true";
        let printed = text(machine.sh(&machine.lend(&[]), script, "x"));
        let lines: Vec<&str> = printed.lines().collect();
        let user = if machine.owner == 0 { 65_534 } else { machine.owner }.to_string();
        assert_eq!(lines[..3], [&user, "CapEff:\t0000000000000000", "NoNewPrivs:\t1"]);
        assert_eq!(lines[3] == "1", machine.has_namespaces, "{printed}");
    });
}

#[test]
fn a_chunk_reads_only_what_the_owner_allows_and_never_the_keys() {
    on_each_machine(|machine| {
        let file = machine.own_file("diary");
        let all = machine.path("").display().to_string();
        let is_refused = |lender: &Worker, path: &str| {
            let ran = machine.sh(lender, "cat $1", path);
            ran.status == 1 && ran.stdout.is_empty()
        };
        assert!(is_refused(&machine.lend(&[]), &file));
        let lender = machine.lend(&["--allow-write", &all]);
        assert_eq!(text(machine.sh(&lender, "cat $1", &file)), "private");
        for key in ["owner/node.key", "lab.swarm"].map(|it| machine.path(it)) {
            assert!(key.is_file(), "{key:?}");
            let key = key.to_str().unwrap();
            assert!(is_refused(&lender, key), "{key}");
            // The process that collects the files has no more rights.
            let mut job = machine.job(&lender, &["--out-file", "stolen=link"]);
            let ran = run(with_script(&mut job, "ln -s $1 link", &[key]), b"");
            assert!(ran.status > 0 && !machine.path("work/stolen").exists(), "{}", ran.stderr);
        }
    });
}

#[test]
fn a_chunk_changes_only_its_own_folders_and_what_the_owner_allows() {
    on_each_kernel(|machine| {
        let file = machine.own_file("diary");
        let folder = machine.path("own").display().to_string();
        let state =
            || fs::metadata(&file).map(|it| (it.mode(), it.len(), it.mtime_nsec())).unwrap();
        let before = state();
        let lender = machine.lend(&["--allow-read", &folder]);
        assert_eq!(text(machine.sh(&lender, "cat $1", &file)), "private");
        let scripts = [
            "(echo more >>$1) || exit 1",
            "touch $1.new",
            "rm $1",
            "chmod 777 $1",
            "touch -d 2001-01-01 $1",
            "ln $1 link; : >link; false",
            "ln -s $1 link && chmod 777 link",
            "ln -s $1 link && ln -L link hard && : >hard",
            "ln -s ${1%/*} folder && chmod 777 folder/diary",
            "exec 3<$1; chmod 777 /proc/self/fd/3",
            "perl -e 'truncate($ARGV[0], 0) or exit 1' $1",
            "perl -e 'rename($ARGV[0], q(mine)) or exit 1' $1",
            ": >mine; perl -e 'rename(q(mine), $ARGV[0]) or exit 1' $1",
            "ln -s $1 /dev/shm/tmp; perl -e 'open(F, q(+>), q(/dev/shm/tmp)) or exit 1'",
        ];
        let attempts =
            scripts.map(|script| format!("rm -f *; ({script}) 2>/dev/null; echo $?")).join("\n");
        assert_eq!(text(machine.sh(&lender, &attempts, &file)), "1\n".repeat(scripts.len()));
        assert_eq!((state(), fs::read_dir(&folder).unwrap().count()), (before, 1));
        drop(lender);
        let lender = machine.lend(&["--allow-write", &folder]);
        machine.sh(&lender, "set -e; echo more >>$1; : >a; mv a $1.new", &file).well();
        assert!(machine.path("own/diary.new").is_file());
        assert_eq!(fs::read_to_string(&file).unwrap(), "privatemore\n");
    });
}

#[test]
fn a_chunk_has_no_network_unless_allowed() {
    let test = |machine: &Machine| {
        let listener = TcpListener::bind((OWN_ADDRESS, 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port().to_string();
        let script = |protocol| format!("bash -c 'echo >/dev/{protocol}/{OWN_ADDRESS}/'$1");
        let lender = machine.lend(&[]);
        for protocol in ["tcp", "udp"] {
            fails(&machine.sh(&lender, &script(protocol), &port), &["--allow-network"]);
            assert!(listener.accept().is_err());
        }
        drop(lender);
        let lender = machine.lend(&["--allow-network"]);
        for protocol in ["tcp", "udp"] {
            machine.sh(&lender, &script(protocol), &port).well();
            assert_eq!(listener.accept().is_ok(), protocol == "tcp");
        }
    };
    in_own_network(|| on_each_machine(test));
}

#[test]
fn a_chunk_never_meets_another_program_at_a_local_socket() {
    on_each_kernel(|machine| {
        let outer = open_folder(&machine.world, "own");
        let name = format!("essaim-test-{}", std::process::id());
        let folder = open_folder(&machine.world, "own/agent");
        let [stream, datagrams] = ["stream", "datagrams"].map(|it| folder.join(it));
        let unnamed = SocketAddr::from_abstract_name(&name).unwrap();
        let listeners =
            [UnixListener::bind(&stream), UnixListener::bind_addr(&unnamed)].map(Result::unwrap);
        let receiver = UnixDatagram::bind(&datagrams).unwrap();
        for path in [&stream, &datagrams, &folder] {
            fs::set_permissions(path, fs::Permissions::from_mode(0o777)).unwrap();
            chown(path, Some(machine.owner), None).unwrap();
        }
        let lender = machine.lend(&["--allow-network", "--allow-write", outer.to_str().unwrap()]);
        // A chunk is stopped at some of these attempts, so each has its own.
        let works = |attempt: &str| {
            let script = format!(
                r#"try() {{ perl -MIO::Socket::UNIX -e "\$p = shift; $1 or die" "$2"; }}
                dial() {{ try 'IO::Socket::UNIX->new($p)' $1; }}
                name={name}; {attempt}"#
            );
            machine.sh(&lender, &script, folder.to_str().unwrap()).status == 0
        };
        for attempt in [
            "dial $1/stream",
            "ln -s $1/stream soft; dial soft",
            "ln $1/stream hard; dial hard",
            "try 'rename($p, q(moved))' $1/stream",
            "try 'rename($p, q(moved))' $1",
            "try 'IO::Socket::UNIX->new(Peer => $p, Type => SOCK_DGRAM)' $1/datagrams",
            "try 'IO::Socket::UNIX->new(Local => $p, Listen => 1)' $1/stream",
            r"try 'IO::Socket::UNIX->new(qq(\0$p))' $name",
        ] {
            assert!(!works(attempt), "{attempt}");
        }
        // The name is free, since the chunk's abstract sockets are its own.
        assert!(works(r"try 'IO::Socket::UNIX->new(Local => qq(\0$p), Listen => 1)' $name"));
        drop(lender);
        let reader = machine.lend(&["--allow-read", outer.to_str().unwrap()]);
        let dial =
            "test -S $1 && perl -MIO::Socket::UNIX -e 'IO::Socket::UNIX->new(shift) or exit 7' $1";
        fails(&machine.sh(&reader, dial, stream.to_str().unwrap()), &["status 7"]);
        let is_unused =
            |it: &UnixListener| it.set_nonblocking(true).is_ok() && it.accept().is_err();
        assert!(listeners.iter().all(is_unused) && stream.exists());
        drop(receiver);
    });
}

#[test]
fn a_chunk_makes_and_uses_a_socket_in_an_allowed_folder() {
    on_each_kernel(|machine| {
        let folder = open_folder(&machine.world, "shared");
        let folder = folder.to_str().unwrap();
        let script = r#"perl -MIO::Socket::UNIX -e '
            $server = IO::Socket::UNIX->new(Local => $ARGV[0], Listen => 1) or die $!;
            IO::Socket::UNIX->new($server->hostpath)->print("hello");
            print $server->accept->getline' $1/socket"#;
        assert_eq!(
            text(machine.sh(&machine.lend(&["--allow-write", folder]), script, folder)),
            "hello"
        );
    });
}

#[test]
fn a_lock_in_an_allowed_folder_is_a_matter_of_its_machine() {
    on_each_machine(|machine| {
        let file = machine.own_file("lock");
        let held = fs::File::open(&file).unwrap();
        held.lock().unwrap();
        let lender = machine.lend(&["--allow-write", &file]);
        assert_eq!(text(machine.sh(&lender, "flock -n $1 true || echo taken", &file)), "taken\n");
    });
}

#[test]
fn a_kernel_without_landlock_names_the_real_reason() {
    // Runs a command in which `landlock_create_ruleset` fails with the given error.
    const REFUSE: &str = "
import ctypes, errno, os, struct, sys
refusal = 0x50000 | getattr(errno, sys.argv[1])
steps = [(0x20, 0, 0, 0), (0x15, 0, 1, 444), (6, 0, 0, refusal), (6, 0, 0, 0x7FFF0000)]
code = ctypes.create_string_buffer(b''.join(struct.pack('HBBI', *step) for step in steps))
prctl = ctypes.CDLL(None).prctl
assert prctl(38, 1, 0, 0, 0) == 0 == prctl(22, 2, struct.pack('HP', 4, ctypes.addressof(code)))
os.execv(sys.argv[2], sys.argv[2:])";
    if Command::new("python3").arg("-V").output().is_err() {
        return cannot_run("there is no python3");
    }
    let world = private();
    for (error, reason) in
        [("EOPNOTSUPP", "turned off"), ("ENOSYS", "built without"), ("EPERM", "refuses the calls")]
    {
        let inner = world.alone("join");
        let mut command = Command::new("python3");
        command.args(["-c", REFUSE, error]).arg(inner.get_program()).args(inner.get_args());
        copy_env(&inner, &mut command);
        let ran = run(command.args(["--native", "--for", "1s"]), b"");
        assert!(ran.stderr.contains(reason) && !ran.stderr.contains("5.13"), "{}", ran.stderr);
    }
}

#[test]
fn in_a_job_of_slurm_chunks_work_in_its_temporary_folder() {
    let world = private();
    let folder = open_folder(&world, "local");
    for is_in_job in [true, false] {
        let mut command = author(&world, &[]);
        command.env_remove("ESSAIM_SCRATCH").env_remove("SLURM_JOB_ID").env("TMPDIR", &folder);
        command.envs(is_in_job.then_some(("SLURM_JOB_ID", "7")));
        let place = text(run(with_script(command.arg("--discard"), "pwd", &["x"]), b""));
        assert_eq!(PathBuf::from(&place).starts_with(&folder), is_in_job, "{place}");
    }
}

#[test]
fn the_owners_own_chunk_has_the_rights_of_its_user_and_keeps_its_limits() {
    on_each_machine(|machine| {
        let file = machine.own_file("diary");
        let socket = machine.path("own/socket");
        let _listener = UnixListener::bind(&socket).unwrap();
        fs::set_permissions(&socket, fs::Permissions::from_mode(0o777)).unwrap();
        let own = |options: &[&str], script: &str| {
            run(with_script(machine.own_job().args(options), script, &[&file]), b"")
        };
        let script = "echo more >>$1 && perl -MIO::Socket::UNIX -e 'IO::Socket::UNIX->new(shift) or die' \
                      ${1%/*}/socket && id -u";
        assert_eq!(text(own(&[], script)), format!("{}\n", machine.owner));
        assert_eq!(fs::read_to_string(&file).unwrap(), "privatemore\n");
        fails(&own(&["--timeout=200ms"], "sleep 99"), &["limit of 200 ms"]);
    });
}

#[test]
fn a_chunk_cannot_end_the_process_that_watches_it() {
    on_each_machine(|machine| {
        let script = "kill -KILL $PPID; kill -STOP $PPID; echo alive";
        assert_eq!(text(machine.sh(&machine.lend(&[]), script, "x")), "alive\n");
    });
}

#[test]
fn a_process_that_leaves_its_group_ends_with_its_chunk() {
    on_each_machine(|machine| {
        let time = long_time(1);
        let folder = open_folder(&machine.world, "own");
        let script = format!(
            "cd {}; if [ $1 = first ]; then setsid sh -c 'sleep {time} & echo $! >pid' >&- 2>&-
             else kill -0 $(cat pid) || [ -e /proc/$(cat pid) ] || echo gone; fi",
            folder.display()
        );
        let lender = machine.lend(&["--allow-write", folder.to_str().unwrap()]);
        let mut command = machine.job(&lender, &[]);
        let ran = run(with_script(&mut command, &script, &["first", "second"]), b"");
        assert_eq!(text(ran), "gone\n");
    });
}

#[test]
fn all_processes_of_a_chunk_pause_with_their_node_and_die_with_it() {
    on_each_machine(|machine| {
        let time = long_time(2);
        let lender = machine.lend(&[]);
        let mut job = machine.job(&lender, &[]);
        let _author = spawn(with_script(&mut job, "setsid -f sleep $1; sleep $1", &[&time]));
        until("both processes run", || sleepers(&time) == ['S', 'S']);
        for (verb, state) in [("pause", 'T'), ("resume", 'S'), ("pause", 'T')] {
            run(&mut machine.command(verb), b"").well();
            until(verb, || sleepers(&time) == [state, state]);
        }
        assert!(process::signal(lender.process(), "KILL"));
        let scratch = machine.path(&format!("essaim-native-{}", machine.owner));
        until("only the place for software is left", || {
            let mut entries = fs::read_dir(&scratch).unwrap().flatten();
            sleepers(&time).is_empty() && entries.all(|entry| entry.file_name() == "pieces")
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
        let lender = machine.lend(&["--disk=16MB"]);
        for (option, script, words) in [
            ("--memory=60MB", hoard, "60000000 bytes of memory"),
            ("--timeout=500ms", spin, "its limit of 500 ms"),
            ("--timeout=200ms", "sleep $1", "its limit of 200 ms"),
            ("--max-output=1MB", "setsid -f yes; sleep $1", "longer than its limit"),
            (
                "--retries=0",
                "for n in 1 2 3; do head -c 8000000 /dev/zero >$n; done; sleep $1",
                "--disk",
            ),
            ("--retries=0", "for n in $(seq 1100); do sleep $1 & done; wait", "1024 processes"),
        ] {
            let mut job = machine.job(&lender, &[option]);
            fails(&run(with_script(&mut job, script, &[&time]), b""), &[words]);
            assert!(sleepers(&time).is_empty());
        }
    });
}

#[test]
fn a_chunk_has_its_own_shared_memory() {
    on_each_machine(|machine| {
        let name = format!("tmp-essaim-test-{}", std::process::id());
        let lender = machine.lend(&[]);
        let mut command = machine.job(&lender, &[]);
        let script = "ls -A /dev/shm; : >/dev/shm/$1";
        let ran = run(with_script(&mut command, script, &[&name, &name]), b"");
        assert_eq!(text(ran), "tmp-chunk\n".repeat(2));
        assert!(!PathBuf::from("/dev/shm").join(name).exists());
    });
}

#[test]
fn names_are_resolved_by_a_list_of_servers_that_lies_elsewhere() {
    let world = private();
    let link = "mount -t tmpfs none /run; mkdir /run/NetworkManager /run/etc /run/work
        echo nameserver 192.0.2.1 >/run/NetworkManager/resolv.conf
        mount -t overlay none -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work /etc
        ln -sf /run/NetworkManager/resolv.conf /etc; exec \"$@\"";
    let job = |options: &[&str]| {
        let inner = world.alone("join");
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "sh", "-ec", link, "sh"])
            .arg(inner.get_program())
            .args(inner.get_args());
        copy_env(&inner, &mut command);
        command.arg("--native").args(options);
        let lender = Worker::start(command);
        run(guest_of(&world, &[&lender]).args(["cat", "--", "{}", ":::", "/etc/resolv.conf"]), b"")
    };
    if !Command::new("unshare")
        .args(["--mount", "sh", "-ec", link])
        .status()
        .is_ok_and(|it| it.success())
    {
        return cannot_run("with an overlay on /etc");
    }
    assert_eq!(text(job(&["--allow-network"])), "nameserver 192.0.2.1\n");
    fails(&job(&[]), &["No such file"]);
}

#[test]
fn a_machine_without_a_deputy_says_so_and_keeps_its_guards() {
    // As in a container, `pidfd_getfd` fails.
    let refuse = "import ctypes, os, struct, sys\n\
        code = [(0x20, 0, 0, 0), (0x15, 0, 1, 438), (6, 0, 0, 0x50001), (6, 0, 0, 0x7fff0000)]\n\
        code = ctypes.create_string_buffer(b''.join(struct.pack('HBBI', *it) for it in code))\n\
        prctl, long = ctypes.CDLL(None).prctl, ctypes.c_long\n\
        assert prctl(38, *map(long, [1, 0, 0, 0])) == 0 == prctl(22, long(2), struct.pack('HP', 4, ctypes.addressof(code)))\n\
        os.execvp(sys.argv[1], sys.argv[1:])";
    if !PathBuf::from("/usr/bin/python3").exists() {
        return cannot_run("with python3");
    }
    on_each_machine(|machine| {
        let file = machine.own_file("diary");
        let join = || {
            let inner = machine.join(&["--allow-read", &file]);
            let mut command = Command::new("/usr/bin/python3");
            command.args(["-c", refuse]).arg(inner.get_program()).args(inner.get_args());
            copy_env(&inner, &mut command);
            command
        };
        let said = run(join().args(["--json", "--for", "1s"]), b"");
        if !machine.has_namespaces && machine.owner != 0 {
            return assert!(said.stderr.contains("answer no system calls"), "{}", said.stderr);
        }
        assert!(said.event("narrow-sandbox")["message"].to_string().contains("no local sockets"));
        let script = "chmod 600 $1; perl -MIO::Socket::UNIX -e 'IO::Socket::UNIX->new(Local => q(s), Listen => 1) or exit 1'";
        fails(&machine.sh(&Worker::start(join()), script, &file), &["status 1"]);
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o666);
    });
}
