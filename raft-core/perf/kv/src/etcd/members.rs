//! The processes of an etcd cluster, and a client for them.

use std::{
    fs::File,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use bytes::BytesMut;
use perf_common::{Process, free_addresses};
use raft_kv::commands::Trouble;

use super::{
    SERVERS, TIMEOUT,
    grpc::{Channel, Field, find_field, put_field},
};

const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// `PutRequest.key` and `RangeRequest.key` in etcd's `rpc.proto`.
const KEY_FIELD: u8 = 1;
/// `PutRequest.value`
const VALUE_FIELD: u8 = 2;
/// `StatusResponse.header`
const HEADER_FIELD: u8 = 1;
/// `StatusResponse.leader`
const LEADER_FIELD: u8 = 4;
/// `ResponseHeader.member_id`
const MEMBER_ID_FIELD: u8 = 2;

/// A running etcd cluster. Dropping it kills the processes.
pub(crate) struct Etcd {
    pub(crate) members: Vec<Member>,
}

pub(crate) struct Member {
    /// The address for clients and for metrics.
    pub(crate) address: String,
    pub(crate) process: Process,
}

impl Etcd {
    pub(crate) fn start(program: &Path, dir: &Path, flags: &[&str]) -> Result<Self, Trouble> {
        let addresses = free_addresses(2 * SERVERS)?;
        let (client_addresses, peer_addresses) = addresses.split_at(SERVERS);
        let peer_url = |index: usize| format!("http://{}", peer_addresses[index]);
        let peers: Vec<String> =
            (0..SERVERS).map(|index| format!("e{index}={}", peer_url(index))).collect();

        let mut etcd = Self { members: Vec::new() };
        for (index, address) in client_addresses.iter().enumerate() {
            let name = format!("e{index}");
            let client = format!("http://{address}");
            let peer = peer_url(index);
            let log = File::create(dir.join(format!("{name}.log")))?;

            // `setpriv` makes the child exit with this process, even if this process is killed.
            let mut command = Command::new("setpriv");
            command
                .args(["--pdeathsig", "KILL"])
                .arg(program)
                .args(["--name", &name, "--data-dir"])
                .arg(dir.join(&name))
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
                .args(["--initial-cluster", &peers.join(","), "--initial-cluster-state", "new"])
                .args(flags)
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log);
            let process = Process::spawn(&mut command)?;
            etcd.members.push(Member { address: address.clone(), process });
        }
        Ok(etcd)
    }

    /// Waits for a leader, and returns its address.
    pub(crate) async fn leader(&self) -> Result<String, Trouble> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            for member in &self.members {
                if let Ok(client) = EtcdClient::connect(&member.address).await
                    && client.is_connected_to_leader().await
                {
                    return Ok(member.address.clone());
                }
            }
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        }
        Err("etcd has no leader".into())
    }

    pub(crate) fn kill(&mut self, address: &str) {
        self.members.retain(|member| member.address != address);
    }
}

/// A client of one member.
#[derive(Clone)]
pub(crate) struct EtcdClient(Channel);

impl EtcdClient {
    pub(crate) async fn connect(address: &str) -> Result<Self, Trouble> {
        Channel::connect(address).await.map(Self)
    }

    pub(crate) async fn put(&self, key: &str, value: &[u8]) -> Result<(), Trouble> {
        let mut request = BytesMut::new();
        put_field(&mut request, KEY_FIELD, key.as_bytes());
        put_field(&mut request, VALUE_FIELD, value);
        self.0.call("KV/Put", &request).await.map(drop)
    }

    /// Reads `key` linearizably, and discards the value.
    pub(crate) async fn read(&self, key: &str) -> Result<(), Trouble> {
        let mut request = BytesMut::new();
        put_field(&mut request, KEY_FIELD, key.as_bytes());
        self.0.call("KV/Range", &request).await.map(drop)
    }

    async fn is_connected_to_leader(&self) -> bool {
        let Ok(status) = self.0.call("Maintenance/Status", &[]).await else { return false };
        let Some(Field::Bytes(header)) = find_field(&status, HEADER_FIELD) else { return false };

        let member_id = find_field(header, MEMBER_ID_FIELD);
        let leader_id = find_field(&status, LEADER_FIELD);
        member_id.is_some() && member_id == leader_id
    }
}
