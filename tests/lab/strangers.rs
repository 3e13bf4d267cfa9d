//! Machines that know no address of each other, and meet through a distributed hash table like that
//! of BitTorrent.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::process::Command;
use std::time::Instant;

use essaim_test_support::{Streamed, Worker, guest};

use crate::dht::Dht;
use crate::internet::Internet;
use crate::nat::Nat;
use crate::swarm::Swarm;
use crate::{begin, seconds};

/// Numbers of an attacker's machines, and of the addresses that it announces at each of them.
const FALSE: (u8, u16) = (10, 100);
/// Maximum number of false addresses that the two nodes may dial until they have met.
const MAX_DIALLED: usize = 200;

/// Lets the node of a command find others through the table.
fn searches(command: &mut Command, dht: &Dht) {
    command.arg("--internet");
    for node in &dht.nodes {
        command.args(["--internet-bootstrap", &node.to_string()]);
    }
}

#[test]
fn strangers_meet_through_a_distributed_hash_table() {
    let Some(_turn) = begin() else { return };
    eprintln!(
        "\n| addresses announced by an attacker | dialled | first output |\n| --- | --- | --- |"
    );
    for (machines, ports) in [(0, 0), FALSE] {
        let internet = Internet::new();
        let attacker = internet.server();
        let [first, second, third, _] = attacker.v4().octets();
        let mut false_peers = Vec::new();
        for machine in 0..machines {
            let ip = Ipv4Addr::new(first, second, third, 100 + machine);
            attacker.namespace.ip(&format!("addr add {ip}/24 dev eth0"));
            false_peers.extend((0..ports).map(|port| SocketAddrV4::new(ip, 5_000 + port)));
        }
        let announced = false_peers.len();
        let dht = Dht::start(&internet, false_peers);

        let [author, worker] = [(), ()].map(|()| internet.home(Nat::PortRestricted));
        let swarm = Swarm::new();
        let mut join = swarm.node(&worker, "join");
        searches(&mut join, &dht);
        let _worker = Worker::start(join);
        let mut run = swarm.author(&author);
        searches(&mut run, &dht);
        let begun = Instant::now();
        let mut run = Streamed::start(run.arg(guest("through")).args([":::", "here"]));
        run.prints(|out| out.starts_with(b"here"));
        let first_output = begun.elapsed();
        assert_eq!(run.is_done().0, 0);

        let dialled: usize =
            [&author, &worker].map(|machine| internet.contacts(machine, &attacker)).iter().sum();
        eprintln!("| {announced} | {dialled} | {} |", seconds(first_output));
        assert!(dialled <= MAX_DIALLED, "{dialled} false addresses were dialled");
        assert!(internet.direct_bytes(&author, &worker) > 0, "nobody is there to relay");
    }
}
