//! Tests of workers that are started by ssh. A script stands in for `ssh`, and each host is a folder.
//! `tests/cluster/ssh` has real servers.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, symlink};
use std::process::{Command, Stdio};
use std::thread;

use essaim::swarm::{Config, Swarm};
use essaim_service::remote::Order;
use essaim_test_support::{
    Ran, Worker, World, copy_env, essaim, guest, process, run, script, spawn, tell, until,
};
use serde_json::Value;

use crate::hosts::{Lab, SSH};

fn numbers(count: u32) -> String {
    (0..count).map(|number| format!("{number}\n")).collect()
}

fn failure<'a>(ran: &'a Ran, host: &str) -> &'a str {
    let is_it = |line: &&str| line.contains("host-failed") && line.contains(&format!("\"{host}\""));
    ran.stderr.lines().find(is_it).unwrap_or_else(|| panic!("{host}: {}", ran.stderr))
}

#[test]
fn a_bare_host_gets_a_copy_once_and_bad_hosts_cost_a_message() {
    let lab = Lab::new(&[]);
    for host in ["bare", "other"] {
        lab.add(host);
    }
    script(lab.path("other/bin/uname"), "#!/bin/sh\necho Linux riscv64");
    let ran = run(&mut lab.count("dead,1/bare,other,:", 9), b"").well();
    assert_eq!(String::from_utf8_lossy(&ran.stdout), numbers(9));
    assert!(failure(&ran, "dead").contains("No route to host"));
    assert!(failure(&ran, "other").contains("does not run on Linux riscv64"));
    assert_eq!(ran.event("host-copying")["host"], "bare");
    lab.is_left_clean("bare");
    assert_eq!(fs::read_dir(lab.path("bare/.cache/essaim/nodes")).unwrap().count(), 0);

    let key = fs::read_to_string(lab.path("author/occasion.swarm")).unwrap();
    assert!(
        !fs::read_to_string(lab.path("words"))
            .unwrap()
            .contains(key.trim().rsplit('-').next().unwrap())
    );
    // Another copy would fail.
    script(lab.path("bare/bin/gzip"), "#!/bin/sh\nexit 1");
    let ran = run(&mut lab.count("bare", 12), b"").well();
    assert_eq!(ran.stdout, numbers(12).as_bytes());
    assert!(!ran.stderr.contains("host-copying"), "{}", ran.stderr);
    assert_ne!(fs::read_to_string(lab.path("author/occasion.swarm")).unwrap(), key);
}

#[test]
fn a_host_never_replaces_the_copy_that_another_one_has_put_into_their_shared_home() {
    let lab = Lab::new(&[]);
    lab.add("one");
    run(&mut lab.count("one", 1), b"").well();
    let folder = lab.path("one/.cache/essaim/bin");
    let copy = fs::read_dir(&folder).unwrap().next().unwrap().unwrap().path();
    // The other host's copy appears while this one receives its own.
    fs::rename(&copy, lab.path("theirs")).unwrap();
    let gzip = format!("#!/bin/sh\nln {:?} {copy:?}; exec /bin/gzip -d", lab.path("theirs"));
    script(lab.path("one/bin/gzip"), &gzip);
    let ran = run(&mut lab.count("one", 2), b"").well();
    assert_eq!(ran.event("host-copying")["host"], "one");
    assert_eq!(copy.metadata().unwrap().nlink(), 2);
    assert_eq!(fs::read_dir(folder).unwrap().count(), 1);
}

#[test]
fn a_hosts_own_essaim_of_another_version_takes_no_part() {
    let lab = Lab::new(&[]);
    lab.add("old");
    let started = lab.path("started");
    let own = format!(
        "#!/bin/sh\ncase \"$2\" in --probe|--protocol=2) exit 0 ;; '') touch {} ;; esac\nexit 1",
        started.display()
    );
    script(lab.path("old/bin/essaim"), &own);
    let ran = run(&mut lab.count("old", 3), b"").well();
    assert_eq!(ran.stdout, numbers(3).as_bytes());
    assert_eq!(ran.event("host-copying")["host"], "old");
    assert!(!started.exists());
    let probe = Command::new(essaim()).args(["remote-worker", "--protocol=2"]).output().unwrap();
    assert!(!probe.status.success());
}

#[test]
fn a_host_whose_home_is_read_only_or_full_runs_a_temporary_copy() {
    let lab = Lab::new(&[]);
    // This copy is shorter than the real one. In the home, it fails before it has read everything.
    let gzip = format!(
        "#!/bin/sh\n[ -z \"$(ls \"$HOME/.cache/essaim/bin\" 2>/dev/null)\" ] || exit 1\n\
         cat >/dev/null; echo '#!/bin/sh'; echo 'exec {} \"$@\"'",
        essaim().display()
    );
    for host in ["closed", "full"] {
        lab.add(host);
        script(lab.path(&format!("{host}/bin/gzip")), &gzip);
    }
    // Not even root can create a folder below a file.
    lab.0.file("closed/.cache", "");
    let mut join = lab.verb("join");
    let (mut child, events) = spawn(join.args(["--json", "--cpus", "1", "--ssh", "closed,full"]));
    let is_outcome =
        |event: &Value| event.get("host").is_some() && event["event"] != "host-copying";
    for event in events.iter().filter(is_outcome).take(2) {
        assert_eq!(event["event"], "host-joined", "{event}");
    }
    assert!(process::signal(child.id(), "INT") && child.wait().unwrap().success());
    until("the workers have ended", || {
        ["closed", "full"].iter().all(|it| lab.processes(it).is_empty())
    });
    for folder in ["closed/tmp", "full/tmp", "full/.cache/essaim/bin"] {
        let mut left = fs::read_dir(lab.path(folder)).unwrap().map(|it| it.unwrap().path());
        assert_eq!(left.find(|it| it.is_file()), None);
    }
}

#[test]
fn a_login_takes_over_nothing_that_is_meant_for_the_users_own() {
    let lab = Lab::new(&["one"]);
    run(&mut lab.count("one", 1), b"").well();
    let words = fs::read_to_string(lab.path("words")).unwrap();
    let place = |option: &str| words.find(&format!("-o {option} ")).expect(option);
    for option in ["ControlMaster=no", "ClearAllForwardings=yes", "ForwardAgent=no"] {
        place(option);
    }
    assert!(place("IgnoreUnknown=*") < place("RemoteCommand=none"), "for OpenSSH 7.4");
}

#[test]
fn a_worker_outlives_its_first_peer_if_that_is_not_behind_the_tunnel() {
    let world = World::private();
    let home = world.dir.path().join("first");
    let mut first = Worker::start(world.at(&home, "join"));
    let mut worker = Command::new(essaim());
    copy_env(&world.bare("join"), &mut worker);
    worker.arg("remote-worker").env("TMPDIR", world.dir.path());
    let timers = "Connections.keep_alive=10ms,Connections.handshake=1h,Connections.silence=1h";
    worker.env("ESSAIM_TEST_TIMERS", timers);
    let (mut worker, events) = spawn(worker.stdin(Stdio::piped()).stdout(Stdio::piped()));
    let mut to = worker.stdin.take().unwrap();
    let mut from = BufReader::new(worker.stdout.take().unwrap());
    let options = ["--nice=0", "--listen=127.0.0.1:0", &format!("--peer={}", first.address)];
    let key = fs::read_to_string(world.swarm()).unwrap().trim().to_owned();
    to.write_all(
        Order { key, options: options.map(String::from).to_vec(), host: None, author: None }
            .line()
            .as_bytes(),
    )
    .unwrap();
    assert!(from.by_ref().lines().any(|line| line.unwrap() == "essaim-joined"));
    until("the worker has its first peer", || tell(&world, "status", &home)["connected"] == 1);
    first.kill();

    let entrance = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut job = world.alone("run");
    job.args([
        "--cpus",
        "0",
        "--peer",
        &format!("/ip4/127.0.0.1/tcp/{}", entrance.local_addr().unwrap().port()),
    ]);
    let out = world.file("out", "");
    job.arg(guest("echo")).args([":::", "a"]).stdout(fs::File::create(&out).unwrap());
    let _job = spawn(&mut job);
    let (mut near, _) = entrance.accept().unwrap();
    let mut far = near.try_clone().unwrap();
    // Between plain files, `copy` would wait in the call splice, which keeps the pipe locked.
    thread::spawn(move || io::copy(&mut near as &mut dyn Read, &mut to));
    thread::spawn(move || io::copy(&mut from as &mut dyn Read, &mut far));
    worker.wait().unwrap();
    assert_eq!(
        fs::read_to_string(out).unwrap(),
        "a\n",
        "{:?}",
        events.try_iter().collect::<Vec<_>>()
    );
}

#[test]
fn a_worker_that_stands_still_keeps_its_tunnel_while_other_peers_are_given_up() {
    let lab = Lab::new(&["one"]);
    let mut join = lab.verb("join");
    join.env("ESSAIM_TEST_TIMERS", "Connections.ping=100ms,Connections.ping_answer=400ms");
    join.args(["-v", "--ssh", "one"]);
    let mut hub = Worker::start(join);
    let other = World::new("other").in_swarm(hub.event("occasion")["file"].as_str().unwrap());
    assert_eq!(hub.event("host-joined")["host"], "one");
    let connected = || tell(&lab.0, "status", &lab.path("author"))["connected"].as_u64().unwrap();
    let signal_all =
        |name| lab.processes("one").into_iter().for_each(|id| _ = process::signal(id, name));
    until("the worker is connected", || connected() == 1);
    signal_all("STOP");
    // Another peer is the clock: it stands still later.
    let mut join = other.alone("join");
    join.args(["--peer", &hub.address]);
    let mut peer = Worker::start(join);
    until("the peer is connected", || connected() == 2);
    assert!(process::signal(peer.process(), "STOP"));
    hub.logs(&["missed pings"]);
    peer.kill();
    signal_all("CONT");
    tell(&lab.0, "pause", &lab.path("author"));
    let mut job = other.alone("run");
    job.args(["--cpus", "0", "--peer", &hub.address]).arg(guest("echo")).args([":::", "a"]);
    assert_eq!(run(&mut job, b"").well().stdout, b"a\n");
    assert_eq!(fs::read_to_string(lab.path("words")).unwrap().lines().count(), 1, "logins");
}

#[test]
fn workers_end_with_a_killed_or_interrupted_command_which_then_continues() {
    for signal in ["KILL", "INT"] {
        let lab = Lab::new(&["one", "two"]);
        let (mut child, events) = spawn(lab.count("1/one,1/two", 80).stdout(Stdio::piped()));
        let mut printed = BufReader::new(child.stdout.take().unwrap());
        printed.read_line(&mut String::new()).unwrap();
        assert!(!lab.processes("one").is_empty() || !lab.processes("two").is_empty());
        assert!(process::signal(child.id(), signal));
        child.wait().unwrap();
        let said: Vec<Value> = events.iter().collect();
        assert!(!format!("{said:?}").contains("host-lost"), "{said:?}");
        lab.is_left_clean("one");
        lab.is_left_clean("two");
        assert_eq!(lab.0.jobs(&lab.path("author"))[0]["state"], "interrupted", "{said:?}");

        let ran = run(&mut lab.count("1/one,1/two", 80), b"").well();
        assert_eq!(String::from_utf8_lossy(&ran.stdout), numbers(80));
        assert_ne!(ran.event("resumed")["sealed"], 0);
    }
}

#[test]
fn a_job_of_the_occasion_can_be_attached_and_cancelled() {
    for verb in ["attach", "cancel"] {
        let lab = Lab::new(&["one"]);
        let (mut child, events) = spawn(lab.count("1/one", 30).stdout(Stdio::null()));
        let job = essaim_test_support::submitted(&events);
        child.kill().unwrap();
        child.wait().unwrap();
        let ran = run(lab.verb(verb).arg(job), b"").well();
        assert_eq!(
            String::from_utf8_lossy(&ran.stdout),
            numbers(if verb == "attach" { 30 } else { 0 })
        );
        assert!(lab.0.jobs(&lab.path("author")).is_empty());
    }
}

#[test]
fn join_takes_a_lost_host_back_and_gives_it_the_typed_conditions() {
    let lab = Lab::new(&["one"]);
    let mut join = lab.verb("join");
    join.args(["--memory", "700MiB", "--sshloginfile"]);
    join.arg(lab.0.file("hosts", "\u{feff}# the lab\r\n\r\none # here\r\none\r\n"));
    let mut hub = Worker::start(join);
    let file = hub.event("occasion")["file"].as_str().unwrap().to_owned();
    let first = hub.event("host-joined");
    lab.processes("one").into_iter().for_each(|id| _ = process::signal(id, "KILL"));
    assert_eq!(hub.event("host-lost")["host"], "one");
    let second = hub.event("host-joined");
    assert_eq!(first["peer"], second["peer"], "the worker finds its home again");

    let other = World::new("other").in_swarm(file);
    let peers =
        run(other.alone("peers").args(["--json", "--peer", &hub.address]), b"").well().values();
    let worker = peers.iter().find(|peer| peer["peer"] == second["peer"]).expect("the host lends");
    assert_eq!(
        (&worker["cores"], &worker["memory_bytes"]),
        (&1.into(), &(700 << 20).into()),
        "{worker}"
    );
    hub.interrupt();
    until("the worker has ended", || lab.processes("one").is_empty());
}

#[test]
fn a_command_that_no_host_can_serve_ends() {
    let lab = Lab::new(&[]);
    let ran = run(&mut lab.count("dead", 1), b"");
    assert_eq!(
        (ran.status, &ran.event("error")["message"]),
        (1, &"host dead: ssh: connect to host dead port 22: No route to host".into())
    );
    fs::remove_file(lab.path("words")).unwrap();
    for host in ["a;touch b", "x,-oProxyCommand=true", "$(true)", ","] {
        let ran = run(&mut lab.count(host, 1), b"");
        assert!(ran.status == 2 && ran.stderr.contains("hint:"), "{host}: {}", ran.stderr);
    }
    assert!(!lab.path("words").exists(), "ssh was run");
}

#[test]
fn a_host_that_is_down_gives_one_message_in_each_door() {
    let said = "essaim: host dead: ssh: connect to host dead port 22: No route to host\n  \
                hint: `ssh dead true` must work without a question\n";
    let lines = [
        ("run", "--cpus 0 -S dead primes 0..10"),
        ("run", "--quiet --cpus 0 -S dead primes 0..10"),
        ("run", "--native --cpus 0 -S dead true ::: 1"),
        ("run", "--native --detach -S dead true ::: 1"),
        ("exec", "-n --cpus 0 -S dead -- true"),
        ("exec", "-n --detach -S dead -- true"),
        ("parallel", "-S dead true ::: 1 2 3"),
        ("parallel", "--detach -S dead true ::: 1 2 3"),
    ];
    thread::scope(|scope| {
        for (verb, words) in lines {
            scope.spawn(move || {
                let lab = Lab::new(&[]);
                // The options for all verbs stand before `parallel`.
                let mut command = Command::new(essaim());
                copy_env(&lab.verb("run"), &mut command);
                command.args(["--listen", "127.0.0.1:0", verb]).args(words.split(' '));
                command.current_dir(lab.path("bin"));
                let ran = run(&mut command, b"");
                assert_eq!(ran.stderr, said, "{verb} {words}");
                assert_ne!(ran.status, 0, "{verb} {words}");
            });
        }
    });
}

#[test]
fn the_essaim_in_the_background_tries_a_failed_host_again_for_the_next_command() {
    let lab = Lab::new(&[]);
    let step = || {
        let mut exec = lab.verb("exec");
        exec.args(["-n", "--cpus", "0", "-S", "late", "--", "echo", "there"]);
        run(exec.current_dir(lab.path("bin")), b"")
    };
    assert!(step().stderr.contains("No route to host"));
    lab.add("late");
    symlink(essaim(), lab.path("late/bin/essaim")).unwrap();
    until("a step has run on the host", || step().stdout == b"there\n");
}

#[test]
fn a_rust_program_starts_workers_on_hosts() {
    let lab = Lab::new(&["one"]);
    let mut test = Command::new(std::env::current_exe().unwrap());
    copy_env(&lab.verb("run"), &mut test);
    let ran =
        run(test.args(["--ignored", "--exact", "ssh::host_program", "--nocapture"]), b"").well();
    assert!(ran.stderr.contains("outputs: [1, 2, 3]"), "{}", ran.stderr);
    lab.is_left_clean("one");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "the test above runs it, with another PATH"]
async fn host_program() {
    assert!(std::env::var_os("HOSTS").is_some(), "the real ssh must not run");
    let listen = essaim_net::parse_listen("127.0.0.1:0").unwrap();
    let config = Config { listen, mdns: false, cpus: 0, ..Config::default() };
    assert!(Swarm::join_with_hosts(config.clone(), ["-oops"]).await.is_err());
    let swarm = Swarm::join_with_hosts(config, ["dead", "one"]).await.unwrap();
    let program = swarm.program(guest("echo")).await.unwrap();
    let outputs: Vec<u64> = swarm.map(&program, [1, 2, 3]).await.unwrap();
    swarm.shutdown().await;
    eprintln!("outputs: {outputs:?}");
}

#[test]
#[cfg(linux)]
fn hosts_opt_in_to_the_native_job_for_which_they_are_started() {
    let lab = Lab::new(&["one"]);
    let mut command = lab.verb("run");
    command.args(["--native", "--cpus", "0", "-S", "one", "echo", "--", "{}", ":::", "a", "b"]);
    assert_eq!(run(&mut command, b"").well().stdout, b"a\nb\n");
}

#[test]
#[cfg(linux)]
fn a_program_on_a_host_gains_no_privileges() {
    let lab = Lab::new(&["one"]);
    let mut command = lab.verb("run");
    command.args(["--native", "--cpus", "0", "-S", "one"]);
    command.args(["grep", "--", "{}", "/proc/self/status", ":::", "NoNewPrivs"]);
    assert_eq!(run(&mut command, b"").well().stdout, b"NoNewPrivs:\t1\n");
}

#[test]
#[cfg(linux)]
fn each_machine_looks_for_an_allowed_path_itself() {
    let lab = Lab::new(&["one", "bare"]);
    let link = lab.path("reference");
    let folder = essaim_test_support::native::open_folder(&lab.0, "disk");
    fs::set_permissions(lab.path(""), fs::metadata(&folder).unwrap().permissions()).unwrap();
    lab.0.file("disk/chr1", "ACGT\n");
    // The link exists, and leads to the folder, only from the login to `one` on.
    let login = format!("[ \"$2\" != one ] || ln -sfn {folder:?} {link:?}\nprintf 'Welcome'");
    script(lab.path("bin/ssh"), &SSH.replace("printf 'Welcome'", &login));
    let job = |host: &str, cores: &str| {
        let mut command = lab.verb("run");
        command
            .args([
                "--json",
                "--native",
                "--cpus",
                cores,
                "-S",
                host,
                "--no-software",
                "--allow-read",
            ])
            .arg(&link);
        run(command.args(["cat", "--"]).arg(link.join("{}")).args([":::", "chr1"]), b"")
    };
    let missing = format!("--allow-read {}: No such file", link.display());
    let ran = job("bare", "1");
    assert!(ran.status == 1 && failure(&ran, "bare").contains(&missing), "{}", ran.stderr);
    let ran = job("one", "1").well();
    assert!(ran.event("no-native")["message"].as_str().unwrap().contains(&missing));
    assert_eq!(ran.stdout, b"ACGT\n");
    fs::remove_file(&link).unwrap();
    symlink(lab.path("bin"), &link).unwrap();
    assert_eq!(job("one", "0").well().stdout, b"ACGT\n", "the link leads elsewhere here");
}
