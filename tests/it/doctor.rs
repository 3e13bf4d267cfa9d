//! Tests of `essaim doctor` on a healthy machine and on machines with a fault.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use serde_json::Value;

use essaim_test_support::{Ran, Worker, World, run};

fn doctor(world: &World, home: &Path, options: &[&str]) -> Ran {
    run(
        world.bare("doctor").args(["--json", "--no-mdns"]).args(options).arg("--home").arg(home),
        b"",
    )
}

/// Returns all checks of `essaim doctor`, and the names of those that failed.
fn checks(ran: &Ran) -> (Vec<Value>, Vec<String>) {
    let checks = ran.values();
    for check in &checks {
        // Every failed check has a hint.
        assert_eq!(check["state"] != "ok", check["hint"].is_string(), "{check}");
    }
    let bad = checks.iter().filter(|check| check["state"] == "bad");
    let bad = bad.map(|check| check["check"].as_str().unwrap().to_owned()).collect();
    (checks, bad)
}

#[test]
fn a_healthy_machine_passes_all_checks() {
    let world = World::new("doctor");
    let home = world.dir.path().join("home");
    let mut join = world.bare("join");
    let worker = Worker::start({
        join.arg("--no-mdns").arg("--home").arg(&home);
        join
    });
    // The node in the home is no peer.
    let other = Worker::start(world.alone("join"));
    let ran = doctor(&world, &home, &["--peer", &worker.address, "--peer", &other.address]).well();
    let (checks, _) = checks(&ran);
    let named: Vec<&str> = checks.iter().map(|check| check["check"].as_str().unwrap()).collect();
    let (firewall, named): (Vec<_>, Vec<_>) = named.into_iter().partition(|it| *it == "firewall");
    assert_eq!(firewall.is_empty(), cfg!(linux));
    assert_eq!(
        named,
        [
            "home", "keys", "disk", "memory", "limits", "cores", "sandbox", "ports", "reach",
            "peers", "clock"
        ]
    );
    let words = |name: &str| {
        checks.iter().find(|check| check["check"] == name).unwrap()["words"].as_str().unwrap()
    };
    assert!(words("peers").contains("1 other machine found, 1 of them lend"), "{}", words("peers"));
    assert!(words("cores").contains("lends 1"), "{}", words("cores"));
    #[cfg(linux)]
    assert!(words("home").contains(&format!("process {}", worker.process())), "{}", words("home"));
    // The doctor leaves nothing behind and starts no second node in the home.
    assert!(worker.sandboxes().is_empty());
}

#[test]
#[cfg(unix)]
fn a_readable_key_and_a_taken_port_are_reported() {
    use std::os::unix::fs::PermissionsExt;
    let world = World::new("doctor-bad");
    let home = world.dir.path().join("home");
    fs::create_dir(&home).unwrap();
    fs::write(home.join("author.key"), [1; 32]).unwrap();
    fs::set_permissions(home.join("author.key"), fs::Permissions::from_mode(0o644)).unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = taken.local_addr().unwrap().to_string();
    let ran = doctor(&world, &home, &["--listen", &listen]);
    let (checks, bad) = checks(&ran);
    assert_eq!(
        (ran.status, bad),
        (1, vec!["keys".to_owned(), "ports".to_owned()]),
        "{}",
        ran.stderr
    );
    let says = |words: &str| checks.iter().any(|check| check.to_string().contains(words));
    assert!(
        says("chmod 600")
            && says(&home.join("author.key").display().to_string())
            && says("the port is taken")
    );

    // The same for a person, without --json.
    let words = run(world.bare("doctor").args(["--no-mdns", "--home"]).arg(&home), b"");
    let words = String::from_utf8(words.stdout).unwrap();
    assert!(words.contains("BAD     keys") && words.contains("hint: run `chmod 600"), "{words}");
}

#[test]
#[cfg(linux)]
fn a_full_disk_is_reported() {
    let world = World::new("doctor-full");
    let Some(disk) = essaim_test_support::full::Disk::new(&world) else { return };
    let home = disk.path("home");
    doctor(&world, &home, &[]);
    disk.fill(64);
    let ran = doctor(&world, &home, &[]);
    let (_, bad) = checks(&ran);
    // The sandbox compiles a program on the same disk.
    assert!(ran.status == 1 && bad[0] == "disk", "{bad:?}");
}
