//! Certificates for servers and clients.

use std::{path::Path, process::ExitCode, time::Duration};

use raft_core::NodeId;
use raft_runtime::transport::{self, Tls, Transport, create_certificates};

use crate::commands::{Trouble, print};
#[expect(deprecated, reason = "keeps the old path")]
pub use crate::legacy::tls::Channel;

/// The lifetime of a new certificate: ten years.
const LIFETIME: Duration = Duration::from_secs(3_650 * 86_400);

/// A private key, its certificate and the trusted authority.
#[derive(Clone, Debug)]
pub struct Identity {
    pub(crate) transport: Tls,
}

impl Identity {
    /// Reads an identity file, such as one that `kv certs` has created.
    pub fn read(path: &Path) -> Result<Self, Trouble> {
        Ok(Self { transport: Tls::from_file(path)? })
    }

    /// Returns whether the certificate identifies `node`.
    #[must_use]
    pub fn is_of(&self, node: NodeId) -> bool {
        self.transport.identity() == transport::Identity::Node(node)
    }
}

/// Creates an authority, a client identity and an identity for each of `nodes` in `dir`. Existing
/// files are kept.
pub fn make(dir: &Path, nodes: &[u64]) -> Result<ExitCode, Trouble> {
    let created = create_certificates(dir, nodes.iter().copied(), LIFETIME)?;
    for name in nodes.iter().map(|id| format!("n{id}.pem")).chain(["client.pem".into()]) {
        let path = dir.join(name);
        let remark = if created.contains(&path) { "" } else { " is there already" };
        print(format!("{}{remark}", path.display()))?;
    }
    let authority = dir.join("authority.pem");
    print(format!("keep {} secret, because it can sign more certificates", authority.display()))?;
    Ok(ExitCode::SUCCESS)
}
