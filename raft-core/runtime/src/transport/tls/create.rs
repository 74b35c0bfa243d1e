//! Creates a certificate authority and identity files.

use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use raft_core::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use tokio_rustls::rustls::pki_types::UnixTime;

use super::{Problem, SERVER_NAME, Tls, name_of, pem};
use crate::{Error, Result};

const DAY: Duration = Duration::from_secs(86_400);
/// The lifetime of an authority, which is also the longest lifetime of an identity.
const AUTHORITY_LIFETIME: Duration = Duration::from_secs(30 * 365 * 86_400);
const AUTHORITY_FILE: &str = "authority.pem";
const CLIENT_FILE: &str = "client.pem";

/// Creates identity files for [`Tls`] in `directory`, and returns the paths of the new files.
///
/// The files are `client.pem`, `n1.pem` for node 1 and so on, and `authority.pem`, which signs the
/// others and must be kept secret. Existing files are kept; to renew an identity, delete its file
/// first. New identities expire after `valid_for`, and a new authority after 30 years. On Unix,
/// only the owner can read the files.
///
/// # Errors
/// Returns an error if `valid_for` is zero or exceeds 30 years, if a node id is 0, if a file cannot
/// be written, or if `directory` contains identities but not their authority.
pub fn create_certificates(
    directory: impl AsRef<Path>,
    nodes: impl IntoIterator<Item = u64>,
    valid_for: Duration,
) -> Result<Vec<PathBuf>> {
    let (directory, nodes) = (directory.as_ref(), Vec::from_iter(nodes));
    if valid_for.is_zero() || valid_for > AUTHORITY_LIFETIME {
        let why = "the lifetime of a certificate must be above zero and at most 30 years";
        return Err(Error::Config(why.into()));
    }
    if nodes.contains(&0) {
        return Err(Error::Config("0 is not a node id: use a number above 0".into()));
    }
    fs::create_dir_all(directory).map_err(|error| failed("create", directory, error))?;
    let (path, mut created) = (directory.join(AUTHORITY_FILE), Vec::new());
    let unusable = |why: Problem| {
        let path = path.display();
        Error::Config(format!(
            "{path} cannot sign certificates: {why}. Restore the file that was created with this \
             cluster's other certificates"
        ))
    };
    if !path.exists() {
        require_no_identities(directory)?;
        write_secret(&path, &new_authority().map_err(unusable)?)?;
        created.push(path.clone());
    }
    let authority = fs::read(&path).map_err(|error| failed("read", &path, error))?;
    let nodes = nodes
        .into_iter()
        .map(|id| (format!("n{id}.pem"), vec![name_of(NodeId(id)), SERVER_NAME.to_owned()]));
    for (file, names) in nodes.chain([(CLIENT_FILE.to_owned(), vec!["client.kv".to_owned()])]) {
        let path = directory.join(file);
        if !path.exists() {
            write_secret(&path, &new_identity(&authority, names, valid_for).map_err(unusable)?)?;
            created.push(path);
        }
    }
    Ok(created)
}

/// Fails if `directory` has an identity file, because a new authority would not match it.
fn require_no_identities(directory: &Path) -> Result<()> {
    let is_identity = |name: &str| {
        let id = name.strip_prefix('n').and_then(|rest| rest.strip_suffix(".pem"));
        name == CLIENT_FILE || id.is_some_and(|id| id.parse::<u64>().is_ok())
    };
    let files = fs::read_dir(directory).map_err(|error| failed("list", directory, error))?;
    if files.flatten().any(|file| file.file_name().to_str().is_some_and(is_identity)) {
        return Err(Error::Config(format!(
            "{} contains identities, but not the {AUTHORITY_FILE} that signed them: put that file \
             back, or use an empty directory for a new cluster",
            directory.display()
        )));
    }
    Ok(())
}

fn parameters(
    common_name: &str,
    names: Vec<String>,
    valid_for: Duration,
) -> Result<CertificateParams, Problem> {
    let mut parameters = CertificateParams::new(names)?;
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(UnixTime::now().as_secs());
    // A host whose clock is slightly behind must accept a new certificate.
    (parameters.not_before, parameters.not_after) = (now - DAY, now + valid_for);
    Ok(parameters)
}

/// The name must not change, because it is the issuer of identities that existing authorities sign.
fn authority_parameters() -> Result<CertificateParams, Problem> {
    let mut authority = parameters("kv cluster", Vec::new(), AUTHORITY_LIFETIME)?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    Ok(authority)
}

fn new_authority() -> Result<String, Problem> {
    let key = KeyPair::generate()?;
    Ok(authority_parameters()?.self_signed(&key)?.pem() + &key.serialize_pem())
}

fn new_identity(
    authority: &[u8],
    names: Vec<String>,
    valid_for: Duration,
) -> Result<String, Problem> {
    let authority = pem::parse(authority)?;
    let issuer = Issuer::new(authority_parameters()?, KeyPair::try_from(&authority.key)?);
    let mut own = parameters(&names[0].clone(), names, valid_for)?;
    own.is_ca = IsCa::ExplicitNoCa;
    own.use_authority_key_identifier_extension = true;
    own.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    own.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate()?;
    let file = own.signed_by(&key, &issuer)?.pem() + &to_pem(&authority.own) + &key.serialize_pem();
    // This fails if the authority was created by another tool and has another name.
    Tls::parse(file.as_bytes())?;
    Ok(file)
}

fn to_pem(certificate: &[u8]) -> String {
    let lines: Vec<_> = certificate.chunks(48).map(|line| BASE64_STANDARD.encode(line)).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

/// Creates a file that only its owner can read, and removes it again if the write fails.
fn write_secret(path: &Path, text: &str) -> Result<()> {
    let mut options = fs::OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.write(true).create_new(true).open(path);
    let mut file = file.map_err(|error| failed("create", path, error))?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(|error| {
        let _ = fs::remove_file(path);
        failed("write", path, error)
    })
}

fn failed(verb: &str, path: &Path, error: io::Error) -> Error {
    Error::io(format!("{verb} {}", path.display()), error)
}
