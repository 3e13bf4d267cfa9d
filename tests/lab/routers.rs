//! Nodes that ask the routers of their homes to forward ports. The routers are mocks.

use std::net::{Ipv4Addr, UdpSocket};
use std::thread;

use essaim_test_support::router::{MockRouter, OUTER_IP, Quirk};
use essaim_test_support::{Worker, run, until};

use crate::begin;
use crate::namespace::Namespace;

const ROUTER: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 1);

#[test]
fn routers_forward_ports_while_a_node_runs() {
    let Some(_turn) = begin() else { return };
    // Unit tests ask all kinds of routers on loopback.
    let quirks = match crate::is_whole() {
        true => &Quirk::ALL[..],
        false => &[Quirk::LosesSearch, Quirk::OnlyForEver, Quirk::SamePortTaken],
    };
    thread::scope(|scope| {
        for quirk in quirks.iter().chain([&Quirk::NeverCloses]) {
            let named = thread::Builder::new().name(format!("{quirk:?}"));
            named.spawn_scoped(scope, || forward(*quirk)).unwrap();
        }
    });
}

fn forward(quirk: Quirk) {
    let gateway = Namespace::new("router");
    let home = Namespace::new("home");
    gateway.connect("lan", &home, "eth0");
    gateway.ip(&format!("addr add {ROUTER}/24 dev lan"));
    home.ip(&format!("addr add 192.168.1.2/24 dev eth0\nroute add default via {ROUTER}"));
    let router = gateway.run(|| {
        let searches = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 1_900)).unwrap();
        searches.join_multicast_v4(&Ipv4Addr::new(239, 255, 255, 250), &ROUTER).unwrap();
        MockRouter::start(quirk, ROUTER, searches)
    });
    let dir = tempfile::tempdir().unwrap();
    let join = |own: &str, port: &str| {
        let mut join = home.essaim(&dir.path().join(own), "join");
        join.args(["--public", "--listen", port]).env("ESSAIM_TEST_TIMERS", "Nat.forward_after=1s");
        join
    };
    // This node would ask first. Its ports must not be among those that are forwarded.
    let _unasked = Worker::start(join("unasked", "4002"));
    let mut asked = join("asked", "4001");
    asked.args(["--internet", "--internet-bootstrap", &format!("{ROUTER}:6881")]);
    let mut node = Worker::start(asked);

    until("the router forwards two ports", || router.mapped().len() == 2);
    let mapped = router.mapped();
    assert!(mapped.iter().all(|port| port.to.to_string() == "192.168.1.2:4001"), "{mapped:?}");
    until("the node names the port of the router", || {
        let status = run(home.essaim(&dir.path().join("asked"), "status").arg("--json"), b"")
            .well()
            .values();
        let names = [
            format!("{OUTER_IP}:{}", mapped[0].outer),
            format!("/ip4/{OUTER_IP}/udp/{}/", mapped[1].outer),
        ];
        let address = status[0]["address"].as_str().unwrap_or_default();
        names.iter().any(|name| address.starts_with(name))
    });
    node.interrupt();
    assert_eq!(router.mapped(), if quirk == Quirk::NeverCloses { mapped } else { Vec::new() });
}
