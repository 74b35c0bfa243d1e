//! One interface to a cluster of either system.

use std::{collections::BTreeMap, path::Path};

use bytes::Bytes;
use perf_common::free_addresses;
use raft_core::rsm::machines::{Kv, KvCommand, KvQuery, KvReply};
use raft_kv::{children::Children, commands::Trouble};
use raft_runtime::{ClientConfig, Handle};
use tempfile::TempDir;

use super::{
    SERVERS, TIMEOUT,
    http::HttpClient,
    members::{Etcd, EtcdClient},
};

const VALUE_BYTES: usize = 256;
const CALLERS_PER_CONNECTION: usize = 16;

/// A server program under test.
#[derive(Clone, Copy)]
pub(crate) enum System<'a> {
    Kv(&'a Path),
    KvOverHttp(&'a Path),
    Etcd(&'a Path),
}

/// A running cluster.
pub(crate) struct Cluster {
    servers: Servers,
    /// For the address of each server that is used through its HTTP API, the address of that API.
    http: BTreeMap<String, String>,
    /// Declared last, so that the servers stop before their data is removed.
    _dir: TempDir,
}

enum Servers {
    Kv(Children),
    Etcd(Etcd),
}

/// The process of a running server.
pub(crate) struct Process<'a> {
    pub(crate) pid: u32,
    pub(crate) metrics_address: &'a str,
}

impl Cluster {
    pub(crate) fn start(system: System<'_>, etcd_flags: &[&str]) -> Result<Self, Trouble> {
        let dir = tempfile::tempdir()?;
        let mut http = BTreeMap::new();
        let servers = match system {
            System::Kv(program) | System::KvOverHttp(program) => {
                let mut servers = Children::new(program.into(), dir.path(), SERVERS as u64)?;
                if matches!(system, System::KvOverHttp(_)) {
                    http.extend(servers.book.values().cloned().zip(free_addresses(SERVERS)?));
                }
                start_kv(&mut servers, &http)
                    .map_err(|error| format!("cannot start {}: {error}", program.display()))?;
                Servers::Kv(servers)
            }
            System::Etcd(program) => Servers::Etcd(Etcd::start(program, dir.path(), etcd_flags)?),
        };
        Ok(Self { servers, http, _dir: dir })
    }

    /// Waits for a leader, and returns its address.
    pub(crate) async fn leader(&self) -> Result<String, Trouble> {
        match &self.servers {
            Servers::Kv(kv) => {
                let (leader, _) = kv.connect(TIMEOUT)?;
                Ok(kv.book[&leader].clone())
            }
            Servers::Etcd(etcd) => etcd.leader().await,
        }
    }

    pub(crate) async fn connect(&self, address: &str) -> Result<Connection, Trouble> {
        match (&self.servers, self.http.get(address)) {
            (Servers::Kv(_), None) => connect_to_kv(address).await.map(Connection::Kv),
            (Servers::Kv(_), Some(http)) => HttpClient::connect(http).await.map(Connection::Http),
            (Servers::Etcd(_), _) => EtcdClient::connect(address).await.map(Connection::Etcd),
        }
    }

    /// A connection of HTTP/1.1 carries one request at a time.
    pub(crate) fn callers_per_connection(&self) -> usize {
        if self.http.is_empty() { CALLERS_PER_CONNECTION } else { 1 }
    }

    pub(crate) fn kill(&mut self, address: &str) -> Result<(), Trouble> {
        match &mut self.servers {
            Servers::Kv(kv) => {
                let id = kv.book.keys().copied().find(|id| kv.book[id] == address);
                kv.kill(id.ok_or("no server has the leader's address")?)?;
            }
            Servers::Etcd(etcd) => etcd.kill(address),
        }
        Ok(())
    }

    pub(crate) fn processes(&self) -> Vec<Process<'_>> {
        match &self.servers {
            Servers::Kv(kv) => kv
                .running
                .iter()
                .map(|(id, child)| Process { pid: child.id(), metrics_address: &kv.book[id] })
                .collect(),
            Servers::Etcd(etcd) => etcd
                .members
                .iter()
                .map(|member| Process {
                    pid: member.process.id(),
                    metrics_address: &member.address,
                })
                .collect(),
        }
    }

    /// Returns the name of the metric that counts syncs.
    pub(crate) const fn syncs_metric(&self) -> &'static str {
        match &self.servers {
            Servers::Kv(_) => "kv_batches_total",
            Servers::Etcd(_) => "etcd_disk_wal_fsync_duration_seconds_count",
        }
    }
}

fn start_kv(servers: &mut Children, http: &BTreeMap<String, String>) -> std::io::Result<()> {
    let book = servers.book.clone();
    book.iter().try_for_each(|(id, address)| match http.get(address) {
        Some(http) => servers.start(*id, &book, &["--new", "--http", http]),
        None => servers.start(*id, &book, &["--new"]),
    })
}

async fn connect_to_kv(address: &str) -> Result<Handle<Kv>, Trouble> {
    // The client shares this program's thread, as the client of etcd does.
    let executor = tokio::runtime::Handle::current();
    let config = ClientConfig::new([address]).cluster("kv").executor(executor);

    let kv: Handle<Kv> = raft_runtime::connect_with(config)?;
    kv.connected().await?;
    Ok(kv)
}

#[derive(Clone, Copy)]
pub(crate) enum Operation {
    Write,
    Read,
}

/// A connection that several callers share.
#[derive(Clone)]
pub(crate) enum Connection {
    Kv(Handle<Kv>),
    Http(HttpClient),
    Etcd(EtcdClient),
}

impl Connection {
    /// Writes or reads a key, and returns whether the request succeeded.
    pub(crate) async fn request(&self, operation: Operation, key: u64) -> bool {
        let key = format!("{key:08}");
        let value = Bytes::from_static(&[b'x'; VALUE_BYTES]);

        match (self, operation) {
            (Self::Kv(kv), Operation::Write) => {
                matches!(kv.write(KvCommand::put(key, value)).await, Ok(KvReply::Done(_)))
            }
            (Self::Kv(kv), Operation::Read) => kv.read(KvQuery::get(key)).await.is_ok(),
            (Self::Http(kv), Operation::Write) => kv.put(&key, value).await.is_ok(),
            (Self::Http(kv), Operation::Read) => kv.read(&key).await.is_ok(),
            (Self::Etcd(etcd), Operation::Write) => etcd.put(&key, &value).await.is_ok(),
            (Self::Etcd(etcd), Operation::Read) => etcd.read(&key).await.is_ok(),
        }
    }
}
