//! PEM text with a private key and its certificates.

use pem::{EncodeConfig, LineEnding, Pem};
use tokio_rustls::rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::CertifiedKey,
};

use super::{Problem, provider, x509};

pub(super) struct Contents {
    pub(super) key: PrivateKeyDer<'static>,
    /// The certificate that belongs to `key`.
    pub(super) own: CertificateDer<'static>,
    pub(super) others: Vec<CertificateDer<'static>>,
}

/// Decodes a file as UTF-8 or, after a byte-order mark such as Windows PowerShell writes, as UTF-16.
pub(super) fn decode(file: &[u8]) -> String {
    let (text, _encoding, _has_errors) = encoding_rs::UTF_8.decode(file);
    text.into_owned()
}

pub(super) fn encode_certificate(certificate: &[u8]) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    pem::encode_config(&Pem::new("CERTIFICATE", certificate), config)
}

/// Parses the sections of PEM text, which may be in any order.
pub(super) fn parse(text: &str) -> Result<Contents, Problem> {
    let text = normalize(text);
    let keys = PrivateKeyDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    if text.contains("ENCRYPTED") && !keys.as_ref().is_ok_and(|keys| !keys.is_empty()) {
        return Err("its private key is encrypted; decrypt it with `openssl pkey`".into());
    }

    let malformed = |_| "a section is incomplete or malformed";
    let keys = keys.map_err(malformed)?;
    if keys.is_empty() {
        return Err("it has no unencrypted private key".into());
    }

    let certificates = CertificateDer::pem_slice_iter(text.as_bytes());
    let mut others: Vec<_> = certificates.collect::<Result<_, _>>().map_err(malformed)?;
    let mut pairs = Vec::new();
    for key in &keys {
        let signer = provider().key_provider.load_private_key(key.clone_key()).map_err(
            |_| "its private key is not RSA (2048 to 4096 bits), ECDSA (P-256 or P-384) or Ed25519",
        )?;
        let belongs_to_key = |certificate: &&CertificateDer<'static>| {
            CertifiedKey::new(vec![(*certificate).clone()], signer.clone()).keys_match().is_ok()
        };
        pairs.extend(others.iter().filter(belongs_to_key).map(|own| (key, own.clone())));
    }

    // The text may also have the authority's key, or the certificate from before a renewal.
    let is_authority =
        |own: &CertificateDer<'_>| others.iter().any(|other| x509::is_issued_by(other, own));
    let best = pairs.into_iter().max_by_key(|(_, own)| (!is_authority(own), x509::expiry(own)));
    let (key, own) =
        best.ok_or("none of its certificates belongs to its private key and has X.509 version 3")?;

    others.retain(|certificate| *certificate != own);
    Ok(Contents { key: key.clone_key(), own, others })
}

/// Removes comments, indentation and byte-order marks, and puts each section on lines of its own,
/// because concatenated files may have no line break between them.
fn normalize(text: &str) -> String {
    let text = text.replace('\u{feff}', "");
    let lines = text.split(['\r', '\n']).map(str::trim);
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.replace("-----BEGIN", "\n-----BEGIN") + "\n").collect()
}
