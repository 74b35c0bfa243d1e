//! Creates a certificate authority and identity files.

use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use raft_core::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use tokio_rustls::rustls::pki_types::{ServerName, UnixTime};

use super::{
    Problem,
    keys::Keys,
    pem,
    x509::{self, CLIENT_ROLE, DOMAIN, NODE_ROLE, SERVER_NAME},
};
use crate::{Error, Result};

const DAY: Duration = Duration::from_hours(24);
/// The lifetime of an authority, which is also the longest lifetime of an identity.
const AUTHORITY_LIFETIME: Duration = Duration::from_hours(30 * 365 * 24);
const AUTHORITY_FILE: &str = "authority.pem";
/// The authority's certificate without its key.
const CA_FILE: &str = "ca.pem";
const ADMIN_FILE: &str = "admin.pem";
const CLIENT_FILE: &str = "client.pem";
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Creates identity files for [`Tls`](super::Tls) in a directory.
///
/// | file | contents |
/// |---|---|
/// | `n1.pem`, … | The identity of a node, which is revoked when the node is removed. |
/// | `client.pem` | An identity that can read and write, but cannot administer the cluster. |
/// | `admin.pem` | An identity that can also administer the cluster. |
/// | `ca.pem` | The certificate of the authority, which is public. |
/// | `authority.pem` | The authority with its key. It signs the others and must be kept secret. |
///
/// A new authority expires after 30 years. On Unix, only the owner can read a new file, and a renewed
/// file keeps its permissions.
#[derive(Clone, Debug)]
#[must_use]
pub struct Certificates {
    directory: PathBuf,
    valid_for: Duration,
    hosts: Vec<String>,
    renews: bool,
}

impl Certificates {
    /// Prepares to create files in `directory`, which is created if necessary.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self { directory: directory.into(), valid_for: 365 * DAY, hosts: Vec::new(), renews: false }
    }

    /// Sets the lifetime of new identities, up to 30 years. The default is 365 days.
    pub const fn valid_for(mut self, lifetime: Duration) -> Self {
        self.valid_for = lifetime;
        self
    }

    /// Sets the host names and IP addresses of the nodes, which only other programs such as `curl`
    /// check. `localhost`, `127.0.0.1` and `::1` are always included. By default, a renewed identity
    /// keeps its hosts.
    pub fn hosts(mut self, hosts: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.hosts = hosts.into_iter().map(Into::into).collect();
        self
    }

    /// Makes [`create`](Self::create) replace the files of the given nodes, or every identity in
    /// the directory if no node is given. Otherwise existing files are kept.
    pub const fn renew(mut self) -> Self {
        self.renews = true;
        self
    }

    /// Creates the identities of `nodes` and the files that are missing, and returns the paths of
    /// the files that it has written.
    ///
    /// # Errors
    /// Returns an error if the lifetime, a host or a node id is invalid, if a file cannot be
    /// written, or if the directory contains identities but not their authority.
    pub fn create(&self, nodes: impl IntoIterator<Item = u64>) -> Result<Vec<PathBuf>> {
        let mut nodes = Vec::from_iter(nodes);
        self.check(&nodes)?;

        let mut written = Vec::new();
        let authority = self.authority(&mut written)?;
        let renews_all = self.renews && nodes.is_empty();
        if renews_all {
            nodes = self.existing_nodes()?;
        }

        let mut write = |file: &str, replaces: bool, names: Vec<String>| {
            let path = self.directory.join(file);
            if replaces || !path.exists() {
                let text = new_identity(&authority, names, self.valid_for);
                write_secret(&path, &text.map_err(|problem| self.unusable(&problem))?, replaces)?;
                written.push(path);
            }
            Ok::<_, Error>(())
        };

        for node in nodes {
            let file = format!("n{node}.pem");
            write(&file, self.renews, self.names_of(NodeId(node), &file))?;
        }
        write(CLIENT_FILE, renews_all, vec!["client.kv".into(), CLIENT_ROLE.into()])?;
        write(ADMIN_FILE, renews_all, vec!["admin.kv".into()])?;

        let path = self.directory.join(CA_FILE);
        if !path.exists() {
            write_secret(&path, &pem::encode_certificate(&authority.own), false)?;
            written.push(path);
        }
        Ok(written)
    }

    /// Returns the path of each identity in the directory, and when its certificate expires. The
    /// time is `None` if the file cannot be parsed.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be listed.
    pub fn list(&self) -> Result<Vec<(PathBuf, Option<SystemTime>)>> {
        let nodes = self.existing_nodes()?.into_iter().map(|node| format!("n{node}.pem"));
        let files = nodes.chain([CLIENT_FILE.into(), ADMIN_FILE.into()]);
        let paths = files.map(|file| self.directory.join(file)).filter(|path| path.exists());
        let expiry = |path: &Path| Some(SystemTime::UNIX_EPOCH + x509::expiry(&read(path)?.own)?);
        Ok(paths.map(|path| (path.clone(), expiry(&path))).collect())
    }

    fn check(&self, nodes: &[u64]) -> Result<()> {
        let is_valid = |host: &String| {
            let name = host.strip_prefix("*.").unwrap_or(host).to_ascii_lowercase();
            // A name in the runtime's own domain could claim to be another node.
            ServerName::try_from(name.as_str()).is_ok()
                && !format!(".{name}").ends_with(DOMAIN)
                && !name.ends_with('.')
        };

        let reason = if self.valid_for.is_zero() || self.valid_for > AUTHORITY_LIFETIME {
            "the lifetime of a certificate must be above zero and at most 30 years".into()
        } else if nodes.contains(&0) {
            "0 is not a node id: use a number above 0".into()
        } else if let Some(host) = self.hosts.iter().find(|host| !is_valid(host)) {
            format!(
                "`{}` is not a valid host: give an IP address or a DNS name, without a port and \
                 outside the domain {DOMAIN}",
                host.escape_debug()
            )
        } else {
            return Ok(());
        };
        Err(Error::Config(reason))
    }

    /// Reads the authority, after creating it if the directory is new.
    fn authority(&self, written: &mut Vec<PathBuf>) -> Result<pem::Contents> {
        let directory = &self.directory;
        let path = directory.join(AUTHORITY_FILE);
        if !path.exists() {
            if self.renews || directory.exists() && !self.list()?.is_empty() {
                return Err(Error::Config(format!(
                    "{} lacks the {AUTHORITY_FILE} that signed the cluster's identities: put that \
                     file back, or create certificates for a new cluster in an empty directory",
                    directory.display()
                )));
            }

            let mut builder = fs::DirBuilder::new();
            #[cfg(unix)]
            std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
            let created = builder.recursive(true).create(directory);
            created.map_err(|error| failed("create", directory, error))?;

            write_secret(
                &path,
                &new_authority().map_err(|problem| self.unusable(&problem))?,
                false,
            )?;
            written.push(path.clone());
            // This file may be left from an earlier authority.
            let _ = fs::remove_file(directory.join(CA_FILE));
        }

        let file = fs::read(&path).map_err(|error| failed("read", &path, error))?;
        pem::parse(&pem::decode(&file)).map_err(|problem| self.unusable(&problem))
    }

    fn unusable(&self, problem: &Problem) -> Error {
        Error::Config(format!(
            "{} cannot sign certificates: {problem}. Restore the file that was created with this \
             cluster's other certificates",
            self.directory.join(AUTHORITY_FILE).display()
        ))
    }

    fn existing_nodes(&self) -> Result<Vec<u64>> {
        let node_of = |file: fs::DirEntry| {
            file.file_name().to_str()?.strip_prefix('n')?.strip_suffix(".pem")?.parse().ok()
        };
        let files = fs::read_dir(&self.directory);
        let files = files.map_err(|error| failed("list", &self.directory, error))?;
        let mut nodes: Vec<_> = files.flatten().filter_map(node_of).collect();
        nodes.sort_unstable();
        Ok(nodes)
    }

    fn names_of(&self, node: NodeId, file: &str) -> Vec<String> {
        let mut hosts = match read(&self.directory.join(file)) {
            Some(earlier) if self.hosts.is_empty() => x509::hosts(&earlier.own),
            _ => self.hosts.clone(),
        };
        hosts.extend(LOCAL_HOSTS.map(String::from));
        hosts.sort_unstable();
        hosts.dedup();

        let issued_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let own = [x509::name_of(node), SERVER_NAME.into(), format!("{issued_ms}.{NODE_ROLE}")];
        own.into_iter().chain(hosts).collect()
    }
}

/// Creates the missing identity files in `directory` like [`Certificates::create`], with the
/// lifetime `valid_for`.
///
/// # Errors
/// Returns an error in the same cases as [`Certificates::create`].
pub fn create_certificates(
    directory: impl AsRef<Path>,
    nodes: impl IntoIterator<Item = u64>,
    valid_for: Duration,
) -> Result<Vec<PathBuf>> {
    Certificates::new(directory.as_ref()).valid_for(valid_for).create(nodes)
}

fn read(path: &Path) -> Option<pem::Contents> {
    pem::parse(&pem::decode(&fs::read(path).ok()?)).ok()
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
    parameters.not_before = now - DAY;
    parameters.not_after = now + valid_for;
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
    authority: &pem::Contents,
    names: Vec<String>,
    valid_for: Duration,
) -> Result<String, Problem> {
    let issuer = Issuer::new(authority_parameters()?, KeyPair::try_from(&authority.key)?);
    let mut own = parameters(&names[0].clone(), names, valid_for)?;
    own.is_ca = IsCa::ExplicitNoCa;
    own.use_authority_key_identifier_extension = true;
    own.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    own.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];

    let key = KeyPair::generate()?;
    let file = own.signed_by(&key, &issuer)?.pem()
        + &pem::encode_certificate(&authority.own)
        + &key.serialize_pem();
    // This fails if the authority was created by another tool and has another name.
    Keys::parse(&file)?;
    Ok(file)
}

/// Writes a file that only its owner can read, or with the permissions of the file that it replaces.
/// The file appears in one step, because a running server may be reading it.
fn write_secret(path: &Path, text: &str, replaces: bool) -> Result<()> {
    let write = || {
        let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;

        // A server that runs as another user must still be able to read a renewed file.
        #[cfg(unix)]
        if let Ok(old) = fs::metadata(path) {
            use std::os::unix::fs::{MetadataExt, fchown};
            // Only a privileged process may change the owner.
            let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
            file.as_file().set_permissions(old.permissions())?;
        }

        if replaces { file.persist(path) } else { file.persist_noclobber(path) }?;
        Ok(())
    };
    write().map_err(|error| failed("write", path, error))
}

fn failed(verb: &str, path: &Path, error: io::Error) -> Error {
    Error::io(format!("{verb} {}", path.display()), error)
}
