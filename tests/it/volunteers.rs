//! Tests of a person's link, of machines that join by it, and of the names of people. `tests/page` has the browsers.

use std::fs;
use std::process::Command;

use serde_json::Value;

use essaim_test_support::http::Server;
use essaim_test_support::{
    Process, Worker, World, guest, noise, refused, run, spawn, until, wait_for,
};

/// Starts `essaim serve --invite` without cores, and returns it with the event that has its link.
fn serve(world: &World, options: &[&str]) -> (Process, Value) {
    let (node, events) =
        spawn(world.author("serve").args(["--cpus", "0", "--invite"]).args(options));
    let invited = wait_for(&events, "invited");
    std::thread::spawn(move || events.iter().count());
    (node, invited)
}

fn volunteer(world: &World, link: &Value, options: &[&str]) -> Worker {
    let mut join = world.bare("join");
    join.arg("--no-mdns").arg(link.as_str().unwrap()).args(options);
    Worker::start(join)
}

fn stranger() -> World {
    World::new("volunteer").in_swarm("")
}

/// Returns a command of the author that leaves all work to others.
fn job(world: &World, program: &str) -> Command {
    let mut command = world.author("run");
    command.args(["--cpus", "0", "--no-cache"]).arg(guest(program));
    command
}

fn printed(command: &mut Command) -> String {
    String::from_utf8(run(command, b"").stdout).unwrap()
}

#[test]
fn a_volunteer_works_for_a_private_swarm_without_its_key_until_the_link_is_revoked() {
    let world = World::private();
    let other = stranger();
    let (_node, invited) =
        serve(&world, &["--invite-name", "Prof. Ada", "--invite-about", "Bees\x1b[2J <b>"]);
    let worker = volunteer(&other, &invited["short_url"], &["--thank-me-as", "<i>Zoe"]);
    let asked = worker.event("asked");
    assert_eq!(&asked["person"].as_str().unwrap()[8..], "@Prof. Ada");
    assert!(
        asked["about"].as_str().is_some_and(|it| it.starts_with("Bees") && !it.contains('\x1b'))
    );

    // The data file and the outputs are longer than a message.
    let data = noise(700_000);
    let mut cat = job(&world, "cat");
    cat.arg("--data").arg(format!("d={}", world.file("d", &data).display()));
    assert!(run(cat.args([":::", "d", "d"]), b"").well().stdout == data.repeat(2));
    assert_eq!(printed(job(&world, "slow").args([":::", "a", "b", "c"])), "a\nb\nc\n");
    assert_eq!(worker.event("working")["person"], asked["person"]);

    let page = world.dir.path().join("thanks.html");
    run(world.author("invite").arg("--revoke"), b"").well();
    worker.ends();
    run(world.author("invite").arg("--thanks").arg(&page), b"").well();
    // A new link loses no thanks, and they replace no other file.
    run(&mut world.author("invite"), b"").well();
    let invite = || world.at(&world.dir.path().join("author"), "invite");
    refused(invite().arg("--thanks").arg(&page), 1, &["nobody has helped"]);
    refused(invite().arg("--thanks").arg(world.dir.path().join("d")), 2, &["no web page"]);
    let page = fs::read_to_string(page).unwrap();
    let mut kept = fs::read_dir(world.dir.path().join("author/people")).unwrap();
    assert!(
        page.contains("&lt;i&gt;Zoe")
            && kept.any(|it| fs::read_to_string(it.unwrap().path()).unwrap() == page)
    );
    let history = printed(&mut other.bare("status"));
    assert!(
        history.contains(asked["person"].as_str().unwrap()) && history.contains("of  cat"),
        "{history}"
    );
}

#[test]
fn a_link_outlives_a_killed_node_and_gives_only_the_jobs_of_inviting_commands() {
    let world = World::new("lasting");
    let other = stranger();
    let (node, invited) = serve(&world, &[]);
    let worker = volunteer(&other, &invited["url"], &[]);
    assert_eq!(worker.event("link")["state"], "connected");
    drop(node);
    assert_eq!(run(&mut world.author("status"), b"").event("link")["url"], invited["url"]);
    let uninvited = run(job(&world, "echo").args(["--wall", "3s", ":::", "a"]), b"");
    assert!(uninvited.stdout.is_empty(), "{uninvited:?}");
    for value in ["b", "c"] {
        let ran = run(job(&world, "slow").args(["--invite", ":::", value]), b"").well();
        assert_eq!(
            (&ran.event("invited")["url"], ran.stdout.trim_ascii()),
            (&invited["url"], value.as_bytes())
        );
    }
    assert_eq!(worker.event("working")["name"], "slow");

    run(world.author("invite").arg("--revoke"), b"").well();
    assert_ne!(serve(&world, &[]).1["url"], invited["url"]);
}

#[test]
fn a_volunteer_keeps_its_limits_and_ends_with_the_time_of_the_link() {
    let world = World::new("limits");
    let other = stranger();
    let (_node, invited) = serve(&world, &[]);
    let worker = volunteer(&other, &invited["url"], &["--max-chunk-time", "1s"]);
    let (_run, events) = spawn(job(&world, "echo").args(["--timeout", "1h", ":::", "a"]));
    let name = essaim_test_support::submitted(&events);
    until("the author learns the reason", || {
        printed(world.author("explain").arg(&name)).contains("for at most 1 s")
    });
    run(world.author("invite").args(["--for", "1s"]), b"").well();
    worker.ends();
}

#[test]
fn a_lonely_node_names_the_next_step() {
    let world = World::new("lonely");
    let lonely = Worker::start(world.alone("join")).event("lonely");
    assert!(
        lonely["hint"]
            .as_str()
            .is_some_and(|it| it.contains("essaim join LINK") && it.contains("--internet"))
    );
    let lonely = volunteer(&world, &"0".repeat(32).into(), &[]).event("lonely");
    assert!(lonely["hint"].as_str().unwrap().contains("--invite"));
}

#[test]
fn other_words_than_a_link_are_refused() {
    let world = stranger();
    let link = "0".repeat(32);
    for (words, said) in [
        (&["7-guitar-sunset"][..], "essaim pair 7-guitar-sunset"),
        (&[&link[1..]], "copy the whole link"),
        (&[&link, "--native"], "leave out --native"),
    ] {
        refused(world.alone("join").args(words), 2, &[said]);
    }
}

#[test]
#[cfg(linux)]
fn the_unit_of_a_service_names_a_file_instead_of_the_link() {
    let world = stranger();
    let secret = "1234abcd".repeat(4);
    let unit = printed(world.bare("service").args([
        "install",
        "--print",
        &secret,
        "--thank-me-as",
        "Zoe",
    ]));
    assert!(unit.contains("--thank-me-as=Zoe") && unit.contains("service.swarm"), "{unit}");
    assert!(!unit.contains(&secret) && !unit.contains("--swarm"), "{unit}");
}

#[test]
fn a_person_is_blocked_by_the_label_that_is_shown_also_after_a_restart() {
    let world = World::new("people");
    let other = stranger().in_swarm(world.swarm());
    let start = |options: &[&str]| {
        let mut join = other.bare("join");
        let (process, events) =
            spawn(join.args(["--no-mdns", "--json", "--http", "127.0.0.1:0"]).args(options));
        let address = wait_for(&events, "joined")["addresses"][0].as_str().unwrap().to_owned();
        (Server::of(process, events), address)
    };
    let submit = |peer: &str, options: &[&str]| {
        let mut command = job(&world, "echo");
        command.args(["--name", "ada", "--trust", "own", "--peer", peer]);
        printed(command.args(options).args([":::", "a"]))
    };
    let (server, peer) = start(&[]);
    assert_eq!(submit(&peer, &[]), "a\n");
    let label = server.get("/people")["people"][0]["label"].as_str().unwrap().to_owned();
    assert_eq!(&label[8..], "@ada");
    server.post(&format!("/people/{label}/block"));
    drop(server);

    let (server, peer) = start(&[]);
    assert_eq!(submit(&peer, &["--wall", "3s"]), "");
    server.post(&format!("/people/{label}/allow"));
    assert_eq!(submit(&peer, &[]), "a\n");
    drop(server);
    assert_eq!(
        start(&["--never-authors", &label]).0.get("/people")["people"][0]["is_blocked"],
        true
    );
    refused(other.bare("join").args(["--only-authors", "ada"]), 2, &["anybody can choose", &label]);
}
