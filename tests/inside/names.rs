//! Test of the name that a node gives to its machine.

use essaim_net::MachineName;
use essaim_test_support::{World, spawn, wait_for};
use serde_json::{Value, json};

#[test]
fn strangers_do_not_learn_the_name_of_the_host() {
    let name = |world: &World| {
        let (_node, events) = spawn(world.alone("join").arg("--json"));
        wait_for(&events, "joined")["name"].clone()
    };
    assert_eq!(name(&World::new("public")), Value::Null);
    let host = MachineName::of_host().map(|name| name.to_string());
    assert_eq!(name(&World::private()), json!(host));
}
