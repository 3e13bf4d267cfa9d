//! Encryption of direct TCP connections with libp2p's TLS. Two machines with instructions for AES use AES-GCM, which takes a
//! quarter of the time of ChaCha20. All others use ChaCha20. A choice between TLS and Noise would cost a round trip.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::io::{BufReader, BufWriter};
use futures::{AsyncRead, AsyncWrite};
use futures_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use futures_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use futures_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use futures_rustls::rustls::{
    ClientConfig, DigitallySignedStruct, Error, SignatureScheme, version,
};
use futures_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use libp2p::PeerId;
use libp2p::core::UpgradeInfo;
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade};
use libp2p::identity::Keypair;
use libp2p_tls::certificate;

const TLS: &str = "/tls/1.0.0";
/// Maximum number of bytes that one system call reads.
const BYTES: usize = 128 << 10;
/// Maximum number of bytes that one system call writes. A piece fits.
const WRITTEN: usize = 320 << 10;
/// Length of a frame that shares a record and a system call with its head, in bytes.
const FRAME_BYTES: usize = 17 << 10;

/// Encrypted connection.
type Encrypted<C> = BufWriter<TlsStream<BufReader<C>>>;
type Handshake<C> = BoxFuture<'static, io::Result<(PeerId, Encrypted<C>)>>;

/// Settings of one node for both ends of a connection.
#[derive(Clone)]
pub struct Encryption {
    dialler: TlsConnector,
    listener: TlsAcceptor,
}

impl Encryption {
    /// Prepares the handshakes of the node with this key, on a machine that `has_aes` or not.
    pub fn new(
        key: &Keypair,
        has_aes: bool,
    ) -> Result<Encryption, Box<dyn std::error::Error + Send + Sync>> {
        let mut cipher_suites = vec![aws_lc_rs::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256];
        if has_aes {
            cipher_suites.insert(0, aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256);
        }
        let usual = libp2p_tls::make_client_config(key, None)?;
        let provider = CryptoProvider {
            cipher_suites,
            // The post-quantum exchange would add 2 KB to a handshake, and the connections through relays have none.
            kx_groups: vec![aws_lc_rs::kx_group::X25519],
            ..aws_lc_rs::default_provider()
        };
        let mut client = ClientConfig::builder_with_provider(provider.into())
            .with_protocol_versions(&[&version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(PeerCertificate))
            .with_client_cert_resolver(usual.client_auth_cert_resolver);
        client.alpn_protocols = usual.alpn_protocols;
        // All peers have the same name, and each connection has to prove the key anew.
        client.resumption = futures_rustls::rustls::client::Resumption::disabled();
        let mut server = libp2p_tls::make_server_config(key)?;
        // libp2p's own order begins with ChaCha20.
        server.ignore_client_order = !has_aes;
        Ok(Encryption { dialler: Arc::new(client).into(), listener: Arc::new(server).into() })
    }
}

impl UpgradeInfo for Encryption {
    type Info = &'static str;
    type InfoIter = [&'static str; 1];

    fn protocol_info(&self) -> [&'static str; 1] {
        [TLS]
    }
}

impl<C: AsyncRead + AsyncWrite + Send + Unpin + 'static> InboundConnectionUpgrade<C>
    for Encryption
{
    type Output = (PeerId, Encrypted<C>);
    type Error = io::Error;
    type Future = Handshake<C>;

    fn upgrade_inbound(self, socket: C, _: &'static str) -> Handshake<C> {
        Box::pin(async move {
            let mut stream = self.listener.accept(BufReader::with_capacity(BYTES, socket)).await?;
            stream.get_mut().1.set_buffer_limit(Some(WRITTEN));
            established(stream.into())
        })
    }
}

impl<C: AsyncRead + AsyncWrite + Send + Unpin + 'static> OutboundConnectionUpgrade<C>
    for Encryption
{
    type Output = (PeerId, Encrypted<C>);
    type Error = io::Error;
    type Future = Handshake<C>;

    fn upgrade_outbound(self, socket: C, _: &'static str) -> Handshake<C> {
        Box::pin(async move {
            let socket = BufReader::with_capacity(BYTES, socket);
            let mut stream = self.dialler.connect(Ipv4Addr::UNSPECIFIED.into(), socket).await?;
            stream.get_mut().1.set_buffer_limit(Some(WRITTEN));
            established(stream.into())
        })
    }
}

/// Returns a connection after its handshake, with the identity in the certificate of its other end.
fn established<C: AsyncRead + AsyncWrite + Unpin>(
    stream: TlsStream<BufReader<C>>,
) -> io::Result<(PeerId, Encrypted<C>)> {
    let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let shown = certificate::parse(shown.ok_or(io::ErrorKind::InvalidData)?);
    let peer = shown.map_err(io::Error::other)?.peer_id();
    Ok((peer, BufWriter::with_capacity(FRAME_BYTES, stream)))
}

/// Accepts the certificate of any libp2p identity. The transport compares it with the dialled one.
#[derive(Debug)]
struct PeerCertificate;

impl ServerCertVerifier for PeerCertificate {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        certificate::parse(shown)?;
        let is_alone = chain.is_empty().then(ServerCertVerified::assertion);
        is_alone.ok_or_else(|| Error::General("a peer has one certificate".to_owned()))
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("a peer uses TLS 1.3".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        certificate::parse(shown)?.verify_signature(signed.scheme, message, signed.signature())?;
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

#[cfg(test)]
mod tests {
    use futures_rustls::rustls::CipherSuite;
    use futures_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
    use libp2p::tcp::tokio::TcpStream as Socket;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn aes_is_chosen_only_if_both_ends_have_it() {
        let keys = [(); 2].map(|()| Keypair::generate_ed25519());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for has_aes in [[true, true], [true, false], [false, true], [false, false]] {
            let [one, other] = [0, 1].map(|end| Encryption::new(&keys[end], has_aes[end]).unwrap());
            let socket = Socket(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
            let accepted = Socket(listener.accept().await.unwrap().0);
            let ((listening, stream), (dialling, _)) = tokio::try_join!(
                one.upgrade_outbound(socket, TLS),
                other.upgrade_inbound(accepted, TLS)
            )
            .unwrap();
            assert_eq!([dialling, listening], keys.each_ref().map(|key| key.public().to_peer_id()));
            let cipher = stream.get_ref().get_ref().1.negotiated_cipher_suite().unwrap().suite();
            let expected = match has_aes {
                [true, true] => CipherSuite::TLS13_AES_128_GCM_SHA256,
                _ => CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
            };
            assert_eq!(cipher, expected, "{has_aes:?}");
        }
    }

    #[tokio::test]
    async fn a_dialler_accepts_a_certificate_only_from_its_owner() {
        let [dialler, owner] = [(); 2].map(|()| Keypair::generate_ed25519());
        let [(shown, own), (_, other)] = [(); 2].map(|()| certificate::generate(&owner).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let expected = (owner.public().to_peer_id(), CipherSuite::TLS13_AES_128_GCM_SHA256);
        for (key, expected) in [(own, Some(expected)), (other, None)] {
            let key = aws_lc_rs::sign::any_supported_type(&key).unwrap();
            let mut config = libp2p_tls::make_server_config(&owner).unwrap();
            let certified = CertifiedKey::new(vec![shown.clone()], key);
            config.cert_resolver = Arc::new(SingleCertAndKey::from(certified));
            let socket = Socket(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
            let (dialled, accepted) = tokio::join!(
                Encryption::new(&dialler, true).unwrap().upgrade_outbound(socket, TLS),
                TlsAcceptor::from(Arc::new(config))
                    .accept(Socket(listener.accept().await.unwrap().0)),
            );
            let cipher = || Some(accepted.ok()?.get_ref().1.negotiated_cipher_suite()?.suite());
            assert_eq!(dialled.ok().map(|(peer, _)| (peer, cipher().unwrap())), expected);
        }
    }
}
