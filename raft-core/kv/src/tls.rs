//! Certificates for servers and clients.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, SystemTime},
};

use jiff::Timestamp;
use raft_core::NodeId;
use raft_runtime::transport::{self, Certificates, Tls, Transport};

use crate::{commands::print, error::Trouble};

/// A private key, its certificate and the trusted authority.
#[derive(Clone, Debug)]
pub struct Identity {
    pub(crate) transport: Tls,
}

impl Identity {
    /// Reads an identity file, such as one that `kv certs` has created, or several files that are separated
    /// by commas. The identity follows later changes of the files.
    pub fn read(path: &Path) -> Result<Self, Trouble> {
        Ok(Self { transport: Tls::from_file(path)? })
    }

    /// Returns whether the certificate identifies `node`.
    #[must_use]
    pub fn is_of(&self, node: NodeId) -> bool {
        self.transport.identity() == transport::Identity::Node(node)
    }
}

/// The flags of `kv certs`.
#[derive(clap::Args)]
pub struct Certs {
    /// The directory for the files; existing files are kept
    dir: PathBuf,
    /// The ids of the nodes
    nodes: Vec<u64>,
    /// A host name or IP address of these nodes, for curl and other HTTPS clients; localhost and
    /// the loopback addresses are always included
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<String>,
    /// The lifetime of new certificates, such as 90d or 2y [default: 365d]
    #[arg(long, value_name = "TIME", value_parser = raft_runtime::parse_duration)]
    valid_for: Option<Duration>,
    /// Replace the files of these nodes or, without ids, all identities in the directory
    #[arg(long)]
    renew: bool,
}

impl Certs {
    /// Creates or renews the files, and lists all identities in the directory.
    pub fn run(&self) -> Result<ExitCode, Trouble> {
        let mut certificates = Certificates::new(&self.dir).hosts(&self.hosts);
        if let Some(lifetime) = self.valid_for {
            certificates = certificates.valid_for(lifetime);
        }
        if self.renew {
            certificates = certificates.renew();
        }
        let written = certificates.create(self.nodes.iter().copied())?;

        let mut new_expiry = None;
        for (path, expiry) in certificates.list()? {
            let expiry = describe_expiry(expiry);
            if written.contains(&path) {
                // Scripts read the path of a new file from a line of its own.
                print(path.display().to_string())?;
                new_expiry.get_or_insert(expiry);
            } else {
                print(format!("{} is there already and {expiry}", path.display()))?;
            }
        }
        if let Some(expiry) = new_expiry {
            print(format!("each new certificate {expiry}"))?;
        }

        let is_kept = |id| !written.contains(&self.dir.join(format!("n{id}.pem")));
        if self.nodes.iter().any(is_kept) {
            print("to replace the certificate of a node, add --renew")?;
        }

        let [authority, ca] = ["authority.pem", "ca.pem"].map(|file| self.dir.join(file));
        print(format!("{} verifies the servers, as in curl --cacert", ca.display()))?;
        print(format!(
            "keep {} secret, because it can sign more certificates",
            authority.display()
        ))?;
        Ok(ExitCode::SUCCESS)
    }
}

fn describe_expiry(expiry: Option<SystemTime>) -> String {
    let Some(at) = expiry else { return "cannot be read".into() };
    let verb = if at < SystemTime::now() { "expired" } else { "expires" };
    format!("{verb} at {:.0}", Timestamp::try_from(at).unwrap_or(Timestamp::MAX))
}

/// Creates an authority, the identities of clients and an identity for each of `nodes` in `dir`.
/// Existing files are kept.
pub fn make(dir: &Path, nodes: &[u64]) -> Result<ExitCode, Trouble> {
    Certs { dir: dir.into(), nodes: nodes.into(), hosts: Vec::new(), valid_for: None, renew: false }
        .run()
}
