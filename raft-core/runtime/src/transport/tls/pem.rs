//! Reads a PEM file with one private key and its certificates.

use tokio_rustls::rustls::{
    pki_types::{
        CertificateDer, PrivateKeyDer,
        pem::{self, PemObject},
    },
    sign::CertifiedKey,
};

use super::{Problem, provider};

pub(super) struct Contents {
    pub(super) key: PrivateKeyDer<'static>,
    /// The certificate that belongs to `key`.
    pub(super) own: CertificateDer<'static>,
    pub(super) others: Vec<CertificateDer<'static>>,
}

/// Parses the sections of a PEM file, which may be in any order.
pub(super) fn parse(file: &[u8]) -> Result<Contents, Problem> {
    // Concatenating files can leave a byte-order mark, or no line break, between two sections.
    let text = String::from_utf8_lossy(file).replace('\u{feff}', "");
    let text = text.replace("-----BEGIN", "\n-----BEGIN");
    let text = text.lines().map(str::trim).collect::<Vec<_>>().join("\n") + "\n";
    let key = match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
        Err(pem::Error::NoItemsFound) => return Err("it has no unencrypted private key".into()),
        key => key?,
    };
    let mut others: Vec<_> =
        CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<_, _>>()?;
    let signer = provider().key_provider.load_private_key(key.clone_key())?;
    let belongs_to_key = |certificate: &CertificateDer<'static>| {
        CertifiedKey::new(vec![certificate.clone()], signer.clone()).keys_match().is_ok()
    };
    let own = others.iter().find(|certificate| belongs_to_key(certificate)).cloned();
    let own = own.ok_or("none of its certificates belongs to its private key")?;
    others.retain(|certificate| !belongs_to_key(certificate));
    Ok(Contents { key, own, others })
}
