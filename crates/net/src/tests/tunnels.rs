//! Tests of tunnels and their tethers.

use std::net::Ipv4Addr;

use libp2p::multiaddr::Protocol;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::{Multiaddr, Node, config};
use crate::connecting::commands::{Command, channel};
use crate::connecting::streams::OpenError;
use crate::connecting::tether;

/// Connects two nodes through a task. Returns the address that `from` has dialled, and the task.
async fn connect(from: &Node, to: &Node) -> (Multiaddr, JoinHandle<()>) {
    let Some(Protocol::Tcp(port)) = to.multiaddr().iter().nth(1) else { panic!("no TCP") };
    let entrance = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let end = Protocol::Tcp(entrance.local_addr().unwrap().port());
    let end = Multiaddr::from(Ipv4Addr::LOCALHOST).with(end);
    let task = tokio::spawn(async move {
        let (mut near, _) = entrance.accept().await.unwrap();
        let mut far = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
        let _ = copy_bidirectional(&mut near, &mut far).await;
    });
    assert_eq!(from.net.dial_tunnel(end.clone()).await, Ok(to.id()));
    (end, task)
}

#[tokio::test]
async fn a_tether_does_not_end_with_a_later_connection_to_the_same_peer() {
    let author = Node::new(config()).await;
    let worker = Node::new(config()).await;
    let (tunnel, _task) = connect(&author, &worker).await;
    let (_, later) = connect(&author, &worker).await;
    let mut stream = None;
    tether::echo(&author.net.client, &tunnel, &mut stream).await.unwrap();
    later.abort();
    assert!(later.await.unwrap_err().is_cancelled());
    tether::echo(&author.net.client, &tunnel, &mut stream).await.unwrap();
}

#[tokio::test]
async fn a_tether_that_a_busy_peer_accepts_too_late_is_opened_again() {
    let (client, mut commands) = channel();
    tokio::spawn(async move { tether::hold(&client, &Multiaddr::empty()).await });
    for _ in 0..2 {
        let Some(Command::Tether(_, reply)) = commands.recv().await else {
            panic!("the tunnel is given up");
        };
        reply.send(Err(OpenError::TimedOut)).unwrap();
    }
}
