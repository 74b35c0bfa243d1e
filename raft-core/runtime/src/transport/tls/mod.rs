//! Mutual TLS over TCP.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "this is never simulated")]

mod create;
mod keys;
mod pem;
mod reload;
mod x509;

use std::{
    fmt,
    io::{self, ErrorKind, IoSlice},
    path::{Path, PathBuf},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::SystemTime,
};

pub use create::{Certificates, create_certificates};
use raft_core::NodeId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::{
    TlsAcceptor, TlsConnector, TlsStream,
    rustls::{
        self, AlertDescription, ServerConfig,
        crypto::CryptoProvider,
        pki_types::{CertificateDer, ServerName},
    },
};

use self::{keys::Keys, reload::Current};
use super::{Access, Connecting, Connection, Identity, Listener, Stream, Tcp, Transport};
use crate::{Error, Result};

/// Mutual TLS 1.3 over TCP.
///
/// Each process has an identity in PEM format: its private key, its certificate and the
/// certificates of the authority, in any order and in one file or several. [`Certificates`] creates
/// such files.
///
/// Every certificate that the authority has signed admits a client. The certificate of node 1 must
/// have the DNS names `n1.kv` and `server.kv`; host names are not checked. Further names can limit
/// its [`Access`]. The self-signed certificates of an identity are the trusted authorities. To trust
/// only an intermediate authority, leave its root out. `docs/operate/certificates.md` has the details.
///
/// The cryptography is that of `ring`, unless the application has installed another provider of `rustls`
/// with `CryptoProvider::install_default`, for example for a post-quantum key exchange.
#[derive(Clone)]
pub struct Tls(Arc<Current>);

impl Tls {
    /// Reads an identity file, and reloads it like [`Tls::from_files`]. If no file has the name
    /// `path`, it is taken as a list of files that are separated by commas.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, is incomplete, or has a certificate that its
    /// own authority would reject, for example an expired one, or that of a node which cannot serve.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self> {
        let path = path.as_ref();
        match path.to_str() {
            Some(list) if !path.exists() => Self::from_files(list.split(',')),
            _ => Self::from_files([path]),
        }
    }

    /// Reads an identity from several files, such as a key, a certificate and an authority.
    ///
    /// A thread reloads the files within about a second of a change, and the transport then closes the
    /// connections whose other end is no longer trusted. If the new files cannot be used, the thread
    /// logs the reason and the earlier identity stays. It also logs a warning every hour during the
    /// last 30 days of the certificate. Nothing is reloaded if a path is not a regular file, such as a
    /// pipe.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`Tls::from_file`].
    pub fn from_files(paths: impl IntoIterator<Item = impl Into<PathBuf>>) -> Result<Self> {
        let paths: Vec<PathBuf> = paths.into_iter().map(Into::into).collect();
        let names: Vec<_> = paths.iter().map(|path| path.display().to_string()).collect();
        let name = format!("the identity file {}", names.join(","));

        let text = reload::read(&paths)?;
        let tls = Self::parse(&name, &text)?;
        reload::follow(&tls.0, name, paths, text).map(|()| tls)
    }

    /// Parses the contents of an identity file. Such an identity is never reloaded.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`Tls::from_file`].
    pub fn from_pem(pem: impl AsRef<[u8]>) -> Result<Self> {
        Self::parse("the identity", &pem::decode(pem.as_ref()))
    }

    /// Returns the current configuration of `rustls`, for serving another protocol such as HTTPS.
    /// It requires a client certificate. Call this for each connection, so that reloads take effect.
    ///
    /// [`Transport::handshake`] is simpler if you need no access to `rustls`.
    #[must_use]
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.0.keys().server)
    }

    /// Returns the identity and the access that a peer's certificate states, given its DER encoding.
    /// A handshake must have verified the certificate.
    #[must_use]
    pub fn peer(certificate: &[u8]) -> (Identity, Access) {
        x509::holder(&CertificateDer::from(certificate))
    }

    fn parse(name: &str, text: &str) -> Result<Self> {
        Ok(Self(Current::new(Keys::parse(text).map_err(|problem| unusable(name, &problem))?)))
    }

    /// Returns the keys for a handshake, and the means to check its peer again after a reload.
    fn begin(&self, name: Option<ServerName<'static>>) -> (Arc<Keys>, Trust) {
        let trust = Trust { current: Arc::clone(&self.0), generation: self.0.generation(), name };
        (self.0.keys(), trust)
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("identity", &self.identity()).finish_non_exhaustive()
    }
}

impl Transport for Tls {
    fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        Tcp.listen(address)
    }

    fn connect(&self, address: &str, node: Option<NodeId>) -> Connecting {
        let tls = self.clone();
        let connecting = Tcp.connect(address, node);
        let name = node.map_or_else(|| x509::SERVER_NAME.into(), x509::name_of);

        Box::pin(async move {
            let name = ServerName::try_from(name).map_err(io::Error::other)?;
            let plain = connecting.await?;
            let (keys, trust) = tls.begin(Some(name.clone()));
            let stream = TlsConnector::from(Arc::clone(&keys.client)).connect(name, plain.stream);
            secured(stream.await.map_err(explain)?.into(), trust)
        })
    }

    fn handshake(&self, plain: Connection) -> Connecting {
        let (keys, trust) = self.begin(None);
        let accepting = TlsAcceptor::from(Arc::clone(&keys.server)).accept(plain.stream);
        Box::pin(async move { secured(accepting.await.map_err(explain)?.into(), trust) })
    }

    fn identity(&self) -> Identity {
        self.0.keys().identity
    }

    fn expires_at(&self) -> Option<SystemTime> {
        Some(self.0.keys().expires_at)
    }

    fn check_address(&self, address: &str) -> io::Result<()> {
        Tcp.check_address(address)
    }
}

/// The reason why a PEM file cannot be used.
type Problem = Box<dyn std::error::Error>;

fn unusable(name: &str, problem: &Problem) -> Error {
    Error::Config(format!(
        "{name} cannot be used: {problem}. It must contain a private key, a valid certificate for \
         that key, and the certificate of the authority, in PEM format"
    ))
}

/// Returns the provider that the application has installed, or else that of `ring`.
#[allow(deprecated, reason = "the post-quantum providers build slowly or run on fewer processors")]
fn provider() -> Arc<CryptoProvider> {
    let installed = CryptoProvider::get_default().cloned();
    installed.unwrap_or_else(|| Arc::new(rustls::crypto::ring::default_provider()))
}

fn secured(stream: TlsStream<Box<dyn Stream>>, trust: Trust) -> io::Result<Connection> {
    let Some([certificate, ..]) = stream.get_ref().1.peer_certificates() else {
        return Err(io::Error::new(ErrorKind::PermissionDenied, "the peer has no certificate"));
    };
    let (identity, access) = x509::holder(certificate);
    Ok(Connection { access, ..Connection::new(Secured(stream, trust), identity) })
}

/// Turns an error of the TLS protocol into `PermissionDenied` with the next step.
fn explain(error: io::Error) -> io::Error {
    let cause = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()).cloned();
    cause.map_or(error, denied)
}

fn denied(cause: rustls::Error) -> io::Error {
    let cause = match cause {
        rustls::Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "the other end reports that the certificate of this process has expired".into()
        }
        rustls::Error::AlertReceived(_) => "the other end has rejected the handshake".into(),
        rustls::Error::InvalidMessage(_) => "the other end does not use TLS".into(),
        cause => keys::explain(cause),
    };

    let reason = format!(
        "TLS failed: {cause}. Check that both ends use valid certificates of the same authority \
         (--certs)"
    );
    io::Error::new(ErrorKind::PermissionDenied, reason)
}

/// The generation of the keys under which the peer of a connection was last verified.
struct Trust {
    current: Arc<Current>,
    generation: u64,
    /// The name of the peer, if it is the server.
    name: Option<ServerName<'static>>,
}

/// A TLS stream that explains its errors. In TLS 1.3, a client learns only from its first read that
/// the server has rejected its certificate.
struct Secured(TlsStream<Box<dyn Stream>>, Trust);

impl Secured {
    /// Fails if a reload has withdrawn the trust in the peer.
    fn check_trust(&mut self) -> io::Result<()> {
        let Self(stream, Trust { current, generation, name }) = self;
        let newest = current.generation();
        if *generation != newest {
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
            current.keys().verify(chain, name.as_ref()).map_err(denied)?;
            *generation = newest;
        }
        Ok(())
    }
}

impl AsyncRead for Secured {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_trust()?;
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
        self.check_trust()?;
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_trust()?;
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
