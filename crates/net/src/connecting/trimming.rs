//! Chooses the connections that an idle node closes. A node that takes part in no job needs only
//! enough members to hear of the next one, and to find others if some of them vanish. Each further
//! connection costs both ends memory and packets.
//!
//! As in the connection manager of go-libp2p, there are two limits. Below the lower one
//! ([`limits::MEMBERS_LOW`]), a node connects to more members. Above the upper one
//! ([`limits::MEMBERS_HIGH`]), it closes connections. Between them, it does neither, so that two
//! nodes do not connect and disconnect for ever.
//!
//! Anybody can connect to a node, stay for ever, and claim that the connections are needed. An
//! attacker could thus become all members of a node, which would then hear of no job (eclipse
//! attack: Heilman et al., 2015). So some members are always those that the node has chosen itself
//! ([`limits::MEMBERS_CHOSEN`]), as in Bitcoin.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::net::IpAddr;
use std::time::Duration;

use crate::limits;
use crate::tuning::CONNECTIONS;

/// Connection to a member of the swarm, named by `P`.
#[derive(Clone, Debug)]
pub struct Link<P> {
    pub peer: P,
    /// True if the connection must stay, because it carries gossip, transfers or other connections.
    pub is_needed: bool,
    /// True if this node has chosen the member itself.
    pub is_chosen: bool,
    /// Public network of the member. `None` in a local network.
    pub network: Option<IpAddr>,
    /// Time since the member has connected.
    pub age: Duration,
}

/// Returns the number of members that a node lacks. It is connected to `members`, and has chosen
/// `chosen` of them itself.
pub fn missing(members: usize, chosen: usize) -> usize {
    let few = limits::MEMBERS_LOW.saturating_sub(members);
    few.max(limits::MEMBERS_CHOSEN.saturating_sub(chosen))
}

/// Returns the members from which an idle node disconnects. Those that it has chosen itself stay
/// first, and then those that have been connected for the longest time, because they will probably
/// stay longest from now on, too. The first member of each public network comes before the others,
/// so that no single network can surround the node.
pub fn surplus<P: Copy>(links: &[Link<P>]) -> Vec<P> {
    let (needed, mut others): (Vec<&Link<P>>, Vec<&Link<P>>) =
        links.iter().partition(|link| link.is_needed);
    others.sort_by_key(|link| Reverse(link.age));
    let mut networks: HashSet<IpAddr> = needed.iter().filter_map(|link| link.network).collect();
    let (first, further): (Vec<&Link<P>>, Vec<&Link<P>>) = others
        .into_iter()
        .partition(|link| link.network.is_none_or(|network| networks.insert(network)));
    let kept = limits::MEMBERS_HIGH.saturating_sub(needed.len()).max(limits::MEMBERS_CHOSEN);
    let mut others: Vec<&Link<P>> = first.into_iter().chain(further).collect();
    others.sort_by_key(|link| !link.is_chosen);
    let closed = others.into_iter().skip(kept);
    closed.filter(|link| link.age >= CONNECTIONS.new_link).map(|link| link.peer).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BinaryHeap;

    use super::*;

    const NODES: usize = 10_000;
    /// Fewest, wanted and most members in the mesh of gossipsub, as in `behaviour`.
    const MESH: [usize; 3] = [4, 6, 12];
    /// Number of other members to which gossipsub names new messages at each heartbeat.
    const NAMED_TO: usize = 6;
    /// Interval between the heartbeats of gossipsub, in milliseconds.
    const HEARTBEAT: u64 = 1_000;
    /// Time for a message to the next node and its verification there, in milliseconds.
    const HOP: u64 = 100;

    #[test]
    fn old_members_and_those_of_other_networks_stay() {
        let link = |peer: u64, network: Option<u8>| Link {
            peer,
            is_needed: peer == 0,
            is_chosen: false,
            network: network.map(|last| IpAddr::from([203, 0, 113, last])),
            age: CONNECTIONS.new_link + Duration::from_secs(100 - peer),
        };
        let high = limits::MEMBERS_HIGH as u64;
        let mut links: Vec<_> = (0..high).map(|peer| link(peer, None)).collect();
        assert_eq!(surplus(&links), [0_u64; 0]);
        links.push(link(high, None));
        assert_eq!(surplus(&links), [high], "the youngest");
        links[1].network = Some(IpAddr::from([203, 0, 113, 1]));
        links[2].network = links[1].network;
        assert_eq!(surplus(&links), [2], "its network has another member");
        links[2].is_needed = true;
        assert_eq!(surplus(&links), [1], "likewise");
        links[1].age = CONNECTIONS.new_link / 2;
        assert_eq!(surplus(&links), [0_u64; 0], "it is new");
    }

    #[test]
    fn strangers_cannot_displace_the_members_that_a_node_has_chosen() {
        let chosen = limits::MEMBERS_CHOSEN as u64;
        // The strangers have come first, and each of them from another network.
        let link = |peer: u64, is_needed: bool| Link {
            peer,
            is_needed: is_needed && peer >= chosen,
            is_chosen: peer < chosen,
            network: Some(IpAddr::from([203, 0, 113, peer.max(chosen) as u8])),
            age: CONNECTIONS.new_link + Duration::from_secs(peer),
        };
        let closed = |is_needed| surplus(&(0..99).map(|n| link(n, is_needed)).collect::<Vec<_>>());
        assert_eq!(closed(true), [0_u64; 0], "the strangers claim to need their connections");
        assert_eq!(closed(false).len(), 99 - limits::MEMBERS_HIGH);
        assert!(closed(false).iter().all(|peer| *peer >= chosen));
        assert_eq!(missing(99, 0), limits::MEMBERS_CHOSEN, "the strangers do not count");
        assert_eq!(missing(99, limits::MEMBERS_CHOSEN), 0);
    }

    /// Connection in a simulated swarm, as listed at one of its ends.
    #[derive(Clone, Copy)]
    struct End {
        peer: usize,
        is_in_mesh: bool,
        /// True if the node at this end has dialled the other one.
        is_chosen: bool,
        /// Minute in which the nodes have connected.
        since: u32,
    }

    /// Simulated swarm of idle nodes, with the connections of each node.
    struct Swarm {
        nodes: Vec<Vec<End>>,
        minute: u32,
        random: u64,
    }

    impl Swarm {
        /// Creates a swarm whose nodes have started one after the other.
        fn new() -> Swarm {
            let mut swarm = Swarm { nodes: vec![Vec::new(); NODES], minute: 0, random: 1 };
            for node in 1..NODES {
                swarm.connect(node, node);
            }
            swarm
        }

        /// Returns a random number below `end` (xorshift: Marsaglia, 2003).
        fn random(&mut self, end: usize) -> usize {
            self.random ^= self.random << 13;
            self.random ^= self.random >> 7;
            self.random ^= self.random << 17;
            (self.random % end as u64) as usize
        }

        fn mesh(&self, node: usize) -> usize {
            self.nodes[node].iter().filter(|end| end.is_in_mesh).count()
        }

        /// Returns the number of members that a node lacks.
        fn missing(&self, node: usize) -> usize {
            let ends = &self.nodes[node];
            missing(ends.len(), ends.iter().filter(|end| end.is_chosen).count())
        }

        /// Connects a node to some of the first `among` nodes if it has few members. Returns the
        /// number of new connections.
        fn connect(&mut self, node: usize, among: usize) -> usize {
            let before = self.nodes[node].len();
            while self.missing(node) > 0 && self.nodes[node].len() < among {
                let other = self.random(among);
                if other == node || self.nodes[node].iter().any(|end| end.peer == other) {
                    continue;
                }
                let is_in_mesh = self.mesh(node) < MESH[0] && self.mesh(other) < MESH[2];
                for (from, peer) in [(node, other), (other, node)] {
                    let is_chosen = from == node;
                    let since = self.minute;
                    self.nodes[from].push(End { peer, is_in_mesh, is_chosen, since });
                }
            }
            self.nodes[node].len() - before
        }

        /// Adds members to the mesh of a node, or removes some.
        fn heartbeat(&mut self, node: usize) {
            let mesh = self.mesh(node);
            let ends = self.nodes[node].clone();
            let (inside, outside): (Vec<End>, Vec<End>) =
                ends.into_iter().partition(|end| end.is_in_mesh);
            let changed: Vec<End> = if mesh < MESH[0] {
                let free = outside.into_iter().filter(|end| self.mesh(end.peer) < MESH[2]);
                free.take(MESH[1] - mesh).collect()
            } else if mesh > MESH[2] {
                inside.into_iter().skip(MESH[1]).collect()
            } else {
                Vec::new()
            };
            for (from, to) in changed.iter().flat_map(|end| [(node, end.peer), (end.peer, node)]) {
                let ends = self.nodes[from].iter_mut().filter(|end| end.peer == to);
                ends.for_each(|end| end.is_in_mesh = !end.is_in_mesh);
            }
        }

        /// Lets a minute pass. Returns the numbers of closed and of new connections.
        fn pass_minute(&mut self) -> [usize; 2] {
            self.minute += 1;
            let mut closed = 0;
            for node in 0..NODES {
                self.heartbeat(node);
                let link = |end: &End| Link {
                    peer: end.peer,
                    is_needed: end.is_in_mesh,
                    is_chosen: end.is_chosen,
                    network: None,
                    age: CONNECTIONS.new_link * (self.minute - end.since),
                };
                let links: Vec<_> = self.nodes[node].iter().map(link).collect();
                for peer in surplus(&links) {
                    self.nodes[node].retain(|end| end.peer != peer);
                    self.nodes[peer].retain(|end| end.peer != node);
                    closed += 1;
                }
            }
            [closed, (0..NODES).map(|node| self.connect(node, NODES)).sum()]
        }

        /// Announces a job from a new node, which is connected to a few of the nodes that are
        /// there. Returns the time at which each node hears of it, in milliseconds.
        fn announce(&mut self, is_there: &[bool]) -> Vec<Option<u64>> {
            let mut heard = vec![None; NODES];
            let mut arriving = BinaryHeap::new();
            while arriving.len() < limits::MEMBERS_LOW {
                let first = self.random(NODES);
                arriving.extend(is_there[first].then_some(Reverse((HOP, first))));
            }
            while let Some(Reverse((now, node))) = arriving.pop() {
                if heard[node].is_some() {
                    continue;
                }
                heard[node] = Some(now);
                let (mesh, others): (Vec<End>, Vec<End>) =
                    self.nodes[node].iter().partition(|end| end.is_in_mesh);
                let mesh = mesh.iter().map(|end| (now + HOP, end.peer));
                // The others are told the name of the message, ask for it, and receive it.
                let later = now + HEARTBEAT + 3 * HOP;
                let others = others.iter().take(NAMED_TO).map(|end| (later, end.peer));
                let next = mesh.chain(others).filter(|(_, peer)| is_there[*peer]);
                arriving.extend(next.map(Reverse));
            }
            heard
        }
    }

    #[test]
    fn idle_nodes_have_few_connections_and_hear_of_a_job_within_two_seconds() {
        let mut swarm = Swarm::new();
        let most = |swarm: &Swarm| swarm.nodes.iter().map(Vec::len).max();
        assert!(most(&swarm) > Some(3 * limits::MEMBERS_HIGH), "the first nodes have many");
        let changes: Vec<_> = (0..15).map(|_| swarm.pass_minute()).collect();
        assert_eq!(changes.last(), Some(&[0, 0]), "nodes reconnect for ever: {changes:?}");
        assert!(most(&swarm) <= Some(limits::MEMBERS_HIGH));
        assert!((0..NODES).all(|node| swarm.missing(node) == 0));

        let everybody = vec![true; NODES];
        let heard = swarm.announce(&everybody);
        assert!(heard.iter().all(|at| at.is_some_and(|at| at <= 1_000)));

        // A third of the nodes vanishes at this moment, and nobody has noticed it yet.
        let left: Vec<bool> = (0..NODES).map(|_| swarm.random(3) > 0).collect();
        let heard = swarm.announce(&left);
        for node in (0..NODES).filter(|node| left[*node]) {
            let is_alone = swarm.nodes[node].iter().all(|end| !left[end.peer]);
            assert!(is_alone || heard[node].is_some_and(|at| at <= 2_000), "{:?}", heard[node]);
        }
    }
}
