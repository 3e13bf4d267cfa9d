//! Encryption of direct TCP connections. Two machines with instructions for AES use libp2p's TLS with
//! AES-GCM, which takes a quarter of the time of Noise's cipher. All others use Noise.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use futures::future::{BoxFuture, Either};
use futures::io::{BufReader, BufWriter};
use futures::{AsyncRead, AsyncWrite, FutureExt, TryFutureExt};
use futures_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use futures_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use futures_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use futures_rustls::rustls::{
    ClientConfig, DigitallySignedStruct, Error, SignatureScheme, version,
};
use futures_rustls::{TlsConnector, TlsStream};
use libp2p::core::UpgradeInfo;
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade};
use libp2p::identity::Keypair;
use libp2p::{PeerId, noise};
use libp2p_tls::certificate;

const TLS: &str = "/tls/1.0.0";
const NOISE: &str = "/noise";
/// Maximum number of bytes that one system call reads.
const BYTES: usize = 128 << 10;
/// Maximum number of bytes that one system call writes. A piece fits.
const WRITTEN: usize = 320 << 10;
/// Length of a frame that shares a record and a system call with its head, in bytes.
const FRAME_BYTES: usize = 17 << 10;

/// Encrypted connection.
type Encrypted<C> = Either<BufWriter<TlsStream<BufReader<C>>>, noise::Output<C>>;
type Handshake<C> = BoxFuture<'static, io::Result<(PeerId, Encrypted<C>)>>;

/// Choice between TLS and Noise for a new connection.
#[derive(Clone)]
pub struct Encryption {
    /// This side's own settings for dialling, and libp2p's for listening, if this machine has AES.
    tls: Option<(TlsConnector, libp2p_tls::Config)>,
    noise: noise::Config,
}

impl Encryption {
    /// Prepares the handshakes of the node with this key.
    pub fn new(key: &Keypair) -> Result<Encryption, Box<dyn std::error::Error + Send + Sync>> {
        let noise = noise::Config::new(key)?;
        if !essaim_os::machine::has_aes() {
            return Ok(Encryption { tls: None, noise });
        }
        // The dialling side's first cipher is chosen, and libp2p's own settings begin with ChaCha.
        let usual = libp2p_tls::make_client_config(key, None)?;
        let provider = CryptoProvider {
            cipher_suites: vec![aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256],
            // The post-quantum exchange would add 2 KB to a handshake that a listener can replace by Noise.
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
        Ok(Encryption {
            tls: Some((Arc::new(client).into(), libp2p_tls::Config::new(key)?)),
            noise,
        })
    }
}

impl UpgradeInfo for Encryption {
    type Info = &'static str;
    type InfoIter = Vec<&'static str>;

    fn protocol_info(&self) -> Vec<&'static str> {
        if self.tls.is_some() { vec![TLS, NOISE] } else { vec![NOISE] }
    }
}

impl<C: AsyncRead + AsyncWrite + Send + Unpin + 'static> InboundConnectionUpgrade<C>
    for Encryption
{
    type Output = (PeerId, Encrypted<C>);
    type Error = io::Error;
    type Future = Handshake<C>;

    fn upgrade_inbound(self, socket: C, chosen: &'static str) -> Handshake<C> {
        let tls = match self.tls {
            Some((_, tls)) if chosen == TLS => tls,
            _ => return with_noise(self.noise.upgrade_inbound(socket, NOISE)),
        };
        let accepted = tls.upgrade_inbound(BufReader::with_capacity(BYTES, socket), TLS);
        accepted.map_ok(|(peer, stream)| (peer, buffered(stream))).map_err(io::Error::other).boxed()
    }
}

impl<C: AsyncRead + AsyncWrite + Send + Unpin + 'static> OutboundConnectionUpgrade<C>
    for Encryption
{
    type Output = (PeerId, Encrypted<C>);
    type Error = io::Error;
    type Future = Handshake<C>;

    fn upgrade_outbound(self, socket: C, chosen: &'static str) -> Handshake<C> {
        let tls = match self.tls {
            Some((tls, _)) if chosen == TLS => tls,
            _ => return with_noise(self.noise.upgrade_outbound(socket, NOISE)),
        };
        Box::pin(async move {
            let name = Ipv4Addr::UNSPECIFIED;
            let socket = BufReader::with_capacity(BYTES, socket);
            let stream = tls.connect(name.into(), socket).await?;
            let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let shown = certificate::parse(shown.ok_or(io::ErrorKind::InvalidData)?);
            Ok((shown.map_err(io::Error::other)?.peer_id(), buffered(stream.into())))
        })
    }
}

fn with_noise<C: 'static>(
    handshake: impl Future<Output = Result<(PeerId, noise::Output<C>), noise::Error>> + Send + 'static,
) -> Handshake<C> {
    handshake
        .map_ok(|(peer, stream)| (peer, Either::Right(stream)))
        .map_err(io::Error::other)
        .boxed()
}

fn buffered<C: AsyncRead + AsyncWrite + Unpin>(
    mut stream: TlsStream<BufReader<C>>,
) -> Encrypted<C> {
    match &mut stream {
        TlsStream::Client(stream) => stream.get_mut().1.set_buffer_limit(Some(WRITTEN)),
        TlsStream::Server(stream) => stream.get_mut().1.set_buffer_limit(Some(WRITTEN)),
    }
    Either::Left(BufWriter::with_capacity(FRAME_BYTES, stream))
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
    use futures_rustls::TlsAcceptor;
    use futures_rustls::rustls::CipherSuite;
    use futures_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
    use libp2p::tcp::tokio::TcpStream as Socket;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn a_dialler_chooses_aes_and_accepts_a_certificate_only_from_its_owner() {
        if !essaim_os::machine::has_aes() {
            return assert_eq!(
                Encryption::new(&Keypair::generate_ed25519()).unwrap().protocol_info(),
                [NOISE]
            );
        }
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
                Encryption::new(&dialler).unwrap().upgrade_outbound(socket, TLS),
                TlsAcceptor::from(Arc::new(config))
                    .accept(Socket(listener.accept().await.unwrap().0)),
            );
            let cipher = || Some(accepted.ok()?.get_ref().1.negotiated_cipher_suite()?.suite());
            assert_eq!(dialled.ok().map(|(peer, _)| (peer, cipher().unwrap())), expected);
        }
    }
}
