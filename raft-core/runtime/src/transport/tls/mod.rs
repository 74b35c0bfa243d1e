//! Mutual TLS over TCP.

mod create;
mod pem;

use std::{
    fmt, fs,
    io::{self, ErrorKind, IoSlice},
    path::Path,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

pub use create::create_certificates;
use raft_core::NodeId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::{
    TlsAcceptor, TlsConnector, TlsStream,
    rustls::{
        self, ClientConfig, RootCertStore, ServerConfig,
        crypto::CryptoProvider,
        pki_types::{CertificateDer, ServerName, UnixTime},
        server::WebPkiClientVerifier,
    },
};
use webpki::EndEntityCert;

use super::{Connecting, Connection, Identity, Listener, Stream, Tcp, Transport};
use crate::{Error, Result};

/// The name that all nodes have, for clients that do not know which node they are calling.
const SERVER_NAME: &str = "server.kv";

/// Mutual TLS 1.3 over TCP.
///
/// Each process has an identity file in PEM format, with its private key, its certificate and the
/// certificates of the authority, in any order. [`create_certificates`] creates such files.
///
/// Every certificate that the authority has signed admits a client. The certificate of node 1 must
/// have the DNS names `n1.kv` and `server.kv`; host names are not checked. The file's self-signed
/// certificates are the trusted authorities. To trust only an intermediate authority, leave its
/// root out of the file.
#[derive(Clone)]
pub struct Tls {
    identity: Identity,
    connector: TlsConnector,
    acceptor: TlsAcceptor,
}

impl Tls {
    /// Reads an identity file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, is incomplete, or has a certificate that its
    /// own authority would reject, for example an expired one.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self> {
        let name = format!("the identity file {}", path.as_ref().display());
        let pem = fs::read(path).map_err(|error| Error::io(format!("read {name}"), error))?;
        Self::parse(&pem).map_err(|why| unusable(&name, &why))
    }

    /// Parses the contents of an identity file.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`Tls::from_file`].
    pub fn from_pem(pem: impl AsRef<[u8]>) -> Result<Self> {
        Self::parse(pem.as_ref()).map_err(|why| unusable("the identity", &why))
    }

    /// Returns the configurations of `rustls`, for the blocking sockets of `raft-kv`. This method is
    /// not part of the stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn rustls_configs(&self) -> (Arc<ClientConfig>, Arc<ServerConfig>) {
        (Arc::clone(self.connector.config()), Arc::clone(self.acceptor.config()))
    }

    fn parse(pem: &[u8]) -> Result<Self, Problem> {
        let pem::Contents { key, own, others } = pem::parse(pem)?;
        if others.is_empty() {
            return Err("it has no certificate of an authority besides its own".into());
        }
        let (mut trusted, mut chain): (Vec<_>, Vec<_>) =
            others.into_iter().partition(is_self_issued);
        if trusted.is_empty() {
            trusted = chain.clone();
        }
        let mut roots = RootCertStore::empty();
        trusted.into_iter().try_for_each(|root| roots.add(root))?;
        let (roots, provider) = (Arc::new(roots), Arc::new(provider()));
        let verifier =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;
        verifier.verify_client_cert(&own, &chain, UnixTime::now())?;
        let identity = identity_of(&own);
        chain.insert(0, own);

        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.clone(), key.clone_key())?;
        // Connections are long-lived, so resumption is not worth its state.
        server.send_tls13_tickets = 0;
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)?;
        Ok(Self { identity, connector: Arc::new(client).into(), acceptor: Arc::new(server).into() })
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl Transport for Tls {
    fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        Tcp.listen(address)
    }

    fn connect(&self, address: &str, node: Option<NodeId>) -> Connecting {
        let (connector, connecting) = (self.connector.clone(), Tcp.connect(address, node));
        let name = ServerName::try_from(node.map_or_else(|| SERVER_NAME.into(), name_of));
        Box::pin(async move {
            let (name, plain) = (name.map_err(io::Error::other)?, connecting.await?);
            secured(connector.connect(name, plain.stream).await.map_err(explain)?.into())
        })
    }

    fn handshake(&self, plain: Connection) -> Connecting {
        let accepting = self.acceptor.accept(plain.stream);
        Box::pin(async move { secured(accepting.await.map_err(explain)?.into()) })
    }

    fn identity(&self) -> Identity {
        self.identity
    }

    fn check_address(&self, address: &str) -> io::Result<()> {
        Tcp.check_address(address)
    }
}

/// The reason why a PEM file cannot be used.
type Problem = Box<dyn std::error::Error>;

fn unusable(name: &str, why: &Problem) -> Error {
    Error::Config(format!(
        "{name} cannot be used: {why}. It must contain a private key, a valid certificate for \
         that key, and the certificate of the authority, in PEM format"
    ))
}

#[allow(deprecated, reason = "the post-quantum provider needs a C toolchain and minutes to build")]
fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

fn is_self_issued(certificate: &CertificateDer<'_>) -> bool {
    EndEntityCert::try_from(certificate).is_ok_and(|parsed| parsed.issuer() == parsed.subject())
}

fn name_of(node: NodeId) -> String {
    format!("n{}.kv", node.0)
}

/// Returns the identity that a verified certificate proves.
fn identity_of(certificate: &CertificateDer<'_>) -> Identity {
    let node_of = |name: &str| {
        let node = NodeId(name.get(1..)?.split_once('.')?.0.parse().ok()?);
        name.eq_ignore_ascii_case(&name_of(node)).then_some(node)
    };
    let parsed = EndEntityCert::try_from(certificate).ok();
    let node = parsed.and_then(|parsed| parsed.valid_dns_names().find_map(node_of));
    node.map_or(Identity::Client, Identity::Node)
}

fn secured(stream: TlsStream<Box<dyn Stream>>) -> io::Result<Connection> {
    let Some([certificate, ..]) = stream.get_ref().1.peer_certificates() else {
        return Err(io::Error::new(ErrorKind::PermissionDenied, "the peer has no certificate"));
    };
    let identity = identity_of(certificate);
    Ok(Connection::new(Secured(stream), identity))
}

/// Turns an error of the TLS protocol into `PermissionDenied` with the next step.
fn explain(error: io::Error) -> io::Error {
    let Some(cause) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>())
    else {
        return error;
    };
    let why = format!(
        "TLS failed: {cause}. Check that both ends use certificates of the same authority (--certs)"
    );
    io::Error::new(ErrorKind::PermissionDenied, why)
}

/// A TLS stream that explains its errors. In TLS 1.3, a client learns only from its first read that
/// the server has rejected its certificate.
struct Secured(TlsStream<Box<dyn Stream>>);

impl AsyncRead for Secured {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer).map(|result| match result {
            // Frames carry their length, so an end without a TLS notification truncates nothing
            // unnoticed.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(()),
            result => result.map_err(explain),
        })
    }
}

impl AsyncWrite for Secured {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
