//! The verified contents of an identity file.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use jiff::Timestamp;
use tokio_rustls::rustls::{
    self, CertificateError, ClientConfig, ClientConnection, RootCertStore, ServerConfig,
    ServerConnection,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
};

use super::{Problem, pem, provider, x509};
use crate::Identity;

pub(super) struct Keys {
    pub(super) identity: Identity,
    /// When the certificate or one of its issuers expires.
    pub(super) expires_at: SystemTime,
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
    /// The own certificate, followed by those of intermediate authorities.
    pub(super) chain: Vec<CertificateDer<'static>>,
    client_verifier: Arc<dyn ClientCertVerifier>,
    server_verifier: Arc<WebPkiServerVerifier>,
}

impl Keys {
    pub(super) fn parse(text: &str) -> Result<Self, Problem> {
        let pem::Contents { key, own, others } = pem::parse(text)?;
        if others.is_empty() {
            return Err("it has no certificate of an authority besides its own".into());
        }

        let (mut trusted, mut chain): (Vec<_>, Vec<_>) =
            others.iter().cloned().partition(x509::is_self_issued);
        if trusted.is_empty() {
            trusted = chain.clone();
        }
        let mut roots = RootCertStore::empty();
        trusted.into_iter().try_for_each(|root| roots.add(root))?;

        let roots = Arc::new(roots);
        let provider = provider();
        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;
        let server_verifier =
            WebPkiServerVerifier::builder_with_provider(roots, provider.clone()).build()?;

        client_verifier.verify_client_cert(&own, &chain, UnixTime::now()).map_err(explain)?;
        let (identity, _) = x509::holder(&own);
        let expires_at = expiry(&own, &others);
        chain.insert(0, own);

        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(client_verifier.clone())
            .with_single_cert(chain.clone(), key.clone_key())?;
        // Connections are long-lived, so resumption is not worth its state.
        server.send_tls13_tickets = 0;
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_webpki_verifier(server_verifier.clone())
            .with_client_auth_cert(chain.clone(), key)?;

        let keys = Self {
            identity,
            expires_at,
            client: Arc::new(client),
            server: Arc::new(server),
            chain,
            client_verifier,
            server_verifier,
        };
        if let Identity::Node(node) = identity {
            keys.connect_to_self(x509::name_of(node))?;
            keys.connect_to_self(x509::SERVER_NAME.into())?;
        }
        Ok(keys)
    }

    /// Performs a handshake in memory, which fails if peers or clients could not call this node by `name`.
    fn connect_to_self(&self, name: String) -> Result<(), Problem> {
        let client = ClientConnection::new(Arc::clone(&self.client), name.try_into()?)?;
        let server = ServerConnection::new(Arc::clone(&self.server))?;
        let [mut sender, mut receiver] = [rustls::Connection::from(client), server.into()];

        while sender.wants_write() {
            let mut flight = Vec::new();
            while sender.wants_write() {
                sender.write_tls(&mut flight)?;
            }

            let mut unread = &flight[..];
            while !unread.is_empty() && receiver.read_tls(&mut unread)? > 0 {
                receiver.process_new_packets().map_err(explain)?;
            }
            std::mem::swap(&mut sender, &mut receiver);
        }
        Ok(())
    }

    /// Checks the chain of a client or, with its `name`, of a server.
    pub(super) fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        name: Option<&ServerName<'_>>,
    ) -> Result<(), rustls::Error> {
        let (own, issuers) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        let Self { client_verifier, server_verifier, .. } = self;
        let now = UnixTime::now();

        match name {
            Some(name) => {
                server_verifier.verify_server_cert(own, issuers, name, &[], now).map(drop)
            }
            None => client_verifier.verify_client_cert(own, issuers, now).map(drop),
        }
    }
}

/// Returns the earliest end of validity along the chain of `own`. If several certificates have an
/// issuer's name, as during a rotation, the one that lasts longest counts.
fn expiry(own: &CertificateDer<'_>, others: &[CertificateDer<'static>]) -> SystemTime {
    let issuer_of = |certificate: &CertificateDer<'_>| {
        let issuers = others.iter().filter(|issuer| x509::is_issued_by(certificate, issuer));
        issuers.max_by_key(|issuer| x509::expiry(issuer))
    };
    let issuers =
        std::iter::successors(issuer_of(own), |issuer| issuer_of(issuer)).take(others.len());
    let ends = issuers.filter_map(|issuer| x509::expiry(issuer)).chain(x509::expiry(own));
    SystemTime::UNIX_EPOCH + ends.min().unwrap_or_default()
}

/// A certificate that never expires ends a day after the last `Timestamp`.
pub(super) fn date(time: SystemTime) -> String {
    format!("{:.0}", Timestamp::try_from(time).unwrap_or(Timestamp::MAX))
}

/// Describes why a certificate was rejected, because rustls prints many causes as debug text.
pub(super) fn explain(error: rustls::Error) -> String {
    use CertificateError as Cause;

    let date_of = |at: &UnixTime| date(SystemTime::UNIX_EPOCH + Duration::from_secs(at.as_secs()));
    let rustls::Error::InvalidCertificate(cause) = &error else { return error.to_string() };
    match cause {
        Cause::ExpiredContext { not_after, .. } => {
            format!("the certificate expired at {}", date_of(not_after))
        }
        Cause::NotValidYetContext { not_before, .. } => {
            format!("the certificate is not valid before {}; check the clock", date_of(not_before))
        }
        Cause::UnknownIssuer | Cause::BadSignature => {
            "the certificate is not signed by a trusted authority, or an intermediate certificate \
             is missing"
                .into()
        }
        Cause::InvalidPurposeContext { .. } => {
            "the certificate lacks an extended key usage: every certificate needs clientAuth, and \
             that of a node also serverAuth"
                .into()
        }
        Cause::NotValidForNameContext { expected, .. } => {
            format!("the certificate lacks the name {}", expected.to_str())
        }
        Cause::Other(other)
            if other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity) =>
        {
            "the certificate is that of an authority (CA:TRUE), so it cannot be an identity".into()
        }
        Cause::Other(other) => format!("the certificate is invalid ({})", other.0),
        _ => error.to_string(),
    }
}
