//! A volunteer and the author of a link, each behind a home router.

use std::fs;
use std::time::Instant;

use essaim_test_support::{Worker, guest, run, spawn, wait_for};

use crate::dht::Dht;
use crate::internet::{Internet, Machine};
use crate::nat::Nat;
use crate::{begin, seconds};

#[test]
fn a_volunteer_works_for_one_author_wherever_both_move_until_the_link_is_revoked() {
    let Some(_turn) = begin() else { return };
    let internet = Internet::new();
    let folder = tempfile::tempdir().unwrap();
    let dht = Dht::start(&internet, Vec::new());
    // This setting stands for the well-known computers of the real table.
    let config = folder.path().join("essaim.toml");
    let nodes = dht.nodes.iter().map(ToString::to_string);
    fs::write(&config, format!("internet-bootstrap = {:?}", Vec::from_iter(nodes))).unwrap();
    let essaim = |machine: &Machine, user: &str, verb: &str| {
        let mut command = machine.namespace.essaim(&folder.path().join(user), verb);
        command.env("ESSAIM_CONFIG", &config);
        command
    };
    let [mut author, mut helper] = [(), ()].map(|()| internet.home(Nat::PortRestricted));
    let mut first_link = None;
    for value in ["first", "moved"] {
        let (_node, events) = spawn(essaim(&author, "ada", "serve").args([
            "--json",
            "--cpus",
            "0",
            "--invite",
            "--internet",
        ]));
        let invited = wait_for(&events, "invited");
        assert_eq!(invited["is_on_dht"], true, "the message names the table");
        let mut join = essaim(&helper, "zoe", "join");
        join.arg(first_link.get_or_insert(invited["url"].clone()).as_str().unwrap()).args([
            "--nice",
            "0",
            "--internet",
        ]);
        let begun = Instant::now();
        let worker = Worker::start(join);
        let person = worker.event("asked")["person"].clone();
        eprintln!("{value}: the author is found after {}", seconds(begun.elapsed()));

        let mut other = essaim(&helper, "eve", "run");
        other
            .args(["--public", "--cpus", "0", "--wall", "3s", "--peer", &worker.address])
            .arg(guest("echo"));
        assert_eq!(run(other.args([":::", value]), b"").stdout, b"");
        let mut own = essaim(&author, "ada", "run");
        own.args(["--cpus", "0"]).arg(guest("slow")).args([":::", value]);
        assert_eq!(run(&mut own, b"").well().stdout.trim_ascii(), value.as_bytes());
        let working = worker.event("working");
        assert_eq!((&working["person"], working["name"].as_str()), (&person, Some("slow")));

        if value == "moved" {
            run(essaim(&author, "ada", "invite").arg("--revoke"), b"").well();
            worker.ends();
        }
        internet.moves(&mut author);
        internet.moves(&mut helper);
    }
}
