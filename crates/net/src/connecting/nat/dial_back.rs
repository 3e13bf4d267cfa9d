//! Finds out if peers in other networks can dial this node: asks some of them to try. The request
//! is an address, on a stream of its own. There is no answer, as the new connection is one.
//!
//! libp2p has a protocol for this purpose, AutoNAT. It is not used: with libp2p-autonat 0.16, any
//! peer that ends a stream early keeps a thread of the node busy for five seconds.

use std::io;

use futures::io::{AsyncReadExt, AsyncWriteExt};
use libp2p::{Multiaddr, PeerId, Stream};

use crate::connecting::commands::{Client, Command};
use crate::connecting::framing::with_stall_timeout;
use crate::limits;
use crate::naming::reach::{self, is_relayed};

/// Asks the peer at the other end of `stream` to dial this node at `address`.
pub async fn ask(mut stream: Stream, address: Multiaddr) -> io::Result<()> {
    with_stall_timeout(async {
        stream.write_all(&address.to_vec()).await?;
        stream.close().await
    })
    .await
}

/// Reads the address at which a peer asks to be dialled, and has this node dial it.
pub async fn answer(stream: Stream, peer: PeerId, client: Client) -> io::Result<()> {
    let mut bytes = Vec::new();
    let mut stream = stream.take(limits::ADDRESS_BYTES as u64);
    with_stall_timeout(stream.read_to_end(&mut bytes)).await?;
    let address = Multiaddr::try_from(bytes).map_err(io::Error::other)?;
    client.tell(Command::DialBack(peer, address)).await;
    Ok(())
}

/// True if `address` has the public IP address of a peer whose direct connections end at `ends`. A
/// peer could otherwise make this node dial others.
pub fn is_own<'a>(address: &Multiaddr, mut ends: impl Iterator<Item = &'a Multiaddr>) -> bool {
    let network = reach::public_network(address);
    let is_direct = reach::is_endpoint(address) && !is_relayed(address);
    is_direct && network.is_some() && ends.any(|end| reach::public_network(end) == network)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::naming::addr::tests::addrs;

    #[test]
    fn a_peer_is_dialled_back_at_its_own_address_only() {
        let relay = "p2p/12D3KooW9xk7Zp1gejwfwNpfm6L9zH5NL4Bx5rm94LRYJJHJuARZ/p2p-circuit";
        let relayed = format!("/ip4/203.0.113.9/tcp/1/{relay}");
        let ends = addrs(&["/ip4/203.0.113.9/tcp/5", "/ip4/10.0.0.9/tcp/5"]);
        for (address, expected) in [
            ("/ip4/203.0.113.9/udp/1/quic-v1", true),
            ("/ip4/203.0.113.9/tcp/1", true),
            ("/ip4/203.0.113.8/tcp/1", false),
            ("/ip4/10.0.0.9/tcp/1", false),
            ("/ip4/127.0.0.1/tcp/1", false),
            ("/ip4/203.0.113.9/tcp/0", false),
            (relayed.as_str(), false),
        ] {
            assert_eq!(is_own(&addrs(&[address])[0], ends.iter()), expected, "{address}");
        }
    }
}
