//! Two machines that are paired by a short code, and then share jobs without further options. An
//! eavesdropper at the network switch records all packets between them.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use essaim_test_support::{Worker, guest, run, spawn, wait_for};
use serde_json::{Value, json};

use crate::links::Links;
use crate::{begin_with, links, nodes};

/// The machine that shows the code.
const HERE: usize = 0;
/// The machine on which the code is typed.
const THERE: usize = 1;
/// Digits of the encoding base32.
const BASE32: &str = "abcdefghijklmnopqrstuvwxyz234567";

struct Machines {
    links: Links,
    dir: tempfile::TempDir,
}

impl Machines {
    /// Connects two machines by a network with an eavesdropper.
    fn new() -> Machines {
        Machines { links: Links::new(2, 100), dir: tempfile::tempdir().unwrap() }
    }

    fn essaim(&self, machine: usize, verb: &str) -> Command {
        nodes::machine(&self.links, machine, self.dir.path(), verb)
    }

    /// Returns the path of the key that `essaim pair` stores on a machine.
    fn key(&self, machine: usize) -> PathBuf {
        self.dir.path().join(format!("machine{machine}/data/essaim/default.swarm"))
    }
}

#[test]
#[ignore = "takes minutes; `cargo lab` runs it"]
fn paired_machines_share_a_key_that_nobody_overhears() {
    let Some(_turn) = begin_with(links::missing) else { return };
    let machines = Machines::new();
    let eavesdropper = machines.links.eavesdropper();
    let (mut offer, events) = spawn(machines.essaim(HERE, "pair").arg("--json"));
    let shown = wait_for(&events, "code");
    let code = shown["code"].as_str().unwrap();
    // The machine finds the other one by multicast DNS.
    let taken = run(machines.essaim(THERE, "pair").args(["--json", code]), b"").well();
    assert_eq!(wait_for(&events, "paired"), taken.event("paired"));
    assert!(offer.wait().unwrap().success());
    let key = fs::read_to_string(machines.key(HERE)).unwrap();
    assert_eq!(fs::read_to_string(machines.key(THERE)).unwrap(), key);

    let packets = eavesdropper.packets();
    let heard = |part: &[u8]| {
        packets.iter().any(|packet| packet.windows(part.len()).any(|other| other == part))
    };
    // Packets in both directions, of which those of multicast DNS are not encrypted.
    let [here, there] = [HERE, THERE].map(|machine| machines.links.address(machine).octets());
    assert!(heard(&[here, there].concat()) && heard(&[there, here].concat()), "no packets");
    assert!(heard(format!("/ip4/{}/", machines.links.address(HERE)).as_bytes()), "no addresses");
    for word in code.split('-').skip(1) {
        assert!(!heard(word.as_bytes()), "the word {word} of the code {code}");
    }
    let text = key.trim_end().rsplit('-').next().unwrap();
    assert_eq!(text.len(), 58, "{key}");
    for secret in [text.as_bytes(), &decode(text)[..32]] {
        // Two packets could contain a part each.
        for part in secret.windows(16) {
            assert!(!heard(part), "a part of the key {key}");
        }
    }

    let worker = Worker::start(machines.essaim(THERE, "join"));
    let mut command = machines.essaim(HERE, "run");
    // This machine lends no core, so the other one must run the chunks.
    command.args(["--json", "--cpus", "0"]).arg(guest("moody")).args([":::", "1", "2"]);
    let ran = run(&mut command, b"").well();
    assert_eq!(ran.stdout, b"1\n2\n");
    assert_eq!(ran.event("done")["by"], json!({ &worker.peer: 2 }));
}

#[test]
#[ignore = "takes minutes; `cargo lab` runs it"]
fn a_wrong_code_is_the_only_guess() {
    let Some(_turn) = begin_with(links::missing) else { return };
    let machines = Machines::new();
    let (mut offer, events) = spawn(machines.essaim(HERE, "pair").arg("--json"));
    let shown = wait_for(&events, "code");
    let right = shown["code"].as_str().unwrap();
    let (number, words) = right.split_once('-').unwrap();
    let other = if words == "guitar-sunset" { "sunset-guitar" } else { "guitar-sunset" };

    let guess = |code: &str, peer: &[&str]| {
        let ran = run(machines.essaim(THERE, "pair").arg(code).args(peer), b"");
        assert_eq!(ran.status, 1, "{}", ran.stderr);
        ran.stderr
    };
    let refused = "the codes on the two machines differ";
    let said = guess(&format!("{number}-{other}"), &[]);
    assert!(said.contains(refused) && said.contains("a code allows one attempt"), "{said}");
    assert_eq!(wait_for(&events, "error")["message"], refused);
    assert_eq!(offer.wait().unwrap().code(), Some(1));

    let is_reachable = |address: &&Value| {
        address.as_str().unwrap().contains(&machines.links.address(HERE).to_string())
    };
    let address = shown["addresses"].as_array().unwrap().iter().find(is_reachable).unwrap();
    let said = guess(right, &["--peer", address.as_str().unwrap()]);
    let refused = format!("no machine was found that shows a code with the number {number}");
    assert!(said.contains(&refused) && said.contains("hint:"), "{said}");
    assert!(![HERE, THERE].iter().any(|machine| machines.key(*machine).exists()), "a saved key");
}

/// Decodes base32. Bits that do not fill a byte are dropped.
fn decode(text: &str) -> Vec<u8> {
    let digits = text.chars().map(|digit| BASE32.find(digit).unwrap());
    let bits: Vec<usize> =
        digits.flat_map(|digit| (0..5).rev().map(move |at| (digit >> at) & 1)).collect();
    bits.as_chunks::<8>()
        .0
        .iter()
        .map(|byte| byte.iter().fold(0, |all, bit| (all << 1) | *bit as u8))
        .collect()
}
