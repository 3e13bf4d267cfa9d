//! Describes how peers in other networks can connect to a node.

use essaim_node::Reachability;

use crate::format::short;

/// Describes in one line how peers in other networks can connect to a node. `address` is the one
/// for them, if there is one.
pub fn describe(reachability: &Reachability, address: Option<&str>) -> String {
    let how = match reachability {
        Reachability::Unknown => {
            return "no machine in another network has tried to connect".to_owned();
        }
        Reachability::Unreachable => return "machines in other networks cannot connect".to_owned(),
        Reachability::Direct { quic: true, tcp: true } => "by TCP and QUIC".to_owned(),
        Reachability::Direct { quic: true, .. } => "by QUIC, but not by TCP".to_owned(),
        Reachability::Direct { .. } => "by TCP, but not by QUIC".to_owned(),
        Reachability::HolePunching { relays } => {
            format!("by hole punching, after a first contact through {}", names(relays))
        }
        Reachability::Relayed { relays } => format!("mostly through {} only", names(relays)),
    };
    let option = address.map_or_else(String::new, |address| format!(": --peer {address}"));
    format!("machines in other networks can connect {how}{option}")
}

/// Names the relays of a node, such as `the relays 1a2b3c4d and 5e6f7a8b`.
fn names(relays: &[String]) -> String {
    let noun = if relays.len() == 1 { "the relay" } else { "the relays" };
    let names: Vec<&str> = relays.iter().map(|relay| short(relay)).collect();
    format!("{noun} {}", names.join(" and "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_names_the_relays_and_the_address() {
        let relays = vec!["1a".repeat(32), "2b".repeat(32)];
        let punching = Reachability::HolePunching { relays };
        assert_eq!(
            describe(&punching, Some("10.0.0.1:7")),
            "machines in other networks can connect by hole punching, after a first contact through \
             the relays 1a1a1a1a and 2b2b2b2b: --peer 10.0.0.1:7"
        );
        let open = Reachability::Direct { quic: false, tcp: true };
        assert_eq!(
            describe(&open, None),
            "machines in other networks can connect by TCP, but not by QUIC"
        );
    }
}
