//! The driver with `TokioIo`: real files, and TCP on the loopback interface.

use std::{collections::BTreeMap, fs, net, path::Path, time::Duration};

use raft_core::{Incarnation, NodeId, Options};
use raft_tokio_driver::{Result, TokioIo, run};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    time,
};

/// The sockets of one node, which outlive its restarts.
struct Ports {
    peers: net::TcpListener,
    clients: net::TcpListener,
}

struct Site<'a> {
    directory: &'a Path,
    ports: BTreeMap<u64, Ports>,
}

fn listen() -> net::TcpListener {
    let listener = net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

impl Site<'_> {
    /// Runs a node. Nodes 1 to 3 are the initial voters.
    async fn serve(&self, id: u64) -> Result {
        let directory = self.directory.join(id.to_string());
        fs::create_dir_all(&directory)?;
        let peers = TcpListener::from_std(self.ports[&id].peers.try_clone()?)?;
        let clients = TcpListener::from_std(self.ports[&id].clients.try_clone()?)?;
        let address =
            |(id, ports): (&u64, &Ports)| (NodeId(*id), ports.peers.local_addr().unwrap());
        let addresses = self.ports.iter().map(address).collect();
        let io = TokioIo::new(NodeId(id), directory, peers, clients, &addresses);

        let mut options = Options::default();
        options.snapshot_entries = 8;
        options.snapshot_keep_entries = 0;
        let voters: &[NodeId] = if id <= 3 { &[NodeId(1), NodeId(2), NodeId(3)] } else { &[] };
        run(&io, NodeId(id), Incarnation(1), voters, options).await
    }

    /// Runs the nodes `ids` until `client` has finished.
    async fn with_nodes(&self, ids: &[u64], client: impl Future<Output = ()>) {
        let nodes =
            futures_util::future::select_all(ids.iter().map(|id| Box::pin(self.serve(*id))));
        tokio::select! {
            (result, at, _) = nodes => panic!("node {} stopped: {result:?}", ids[at]),
            result = time::timeout(Duration::from_secs(60), client) => result.unwrap(),
        }
    }

    async fn ask(&self, id: u64, line: &str) -> String {
        let address = self.ports[&id].clients.local_addr().unwrap();
        let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
        stream.write_all(format!("{line}\n").as_bytes()).await.unwrap();
        stream.lines().next_line().await.unwrap().unwrap()
    }

    /// Tries the nodes `ids` in turn until one succeeds. Returns that node and its result.
    async fn ask_any(&self, ids: &[u64], line: &str) -> (u64, String) {
        let mut reply = String::new();
        for _ in 0..400 {
            for id in ids {
                reply = self.ask(*id, line).await;
                if let Some(result) = reply.strip_prefix("ok ") {
                    return (*id, result.into());
                }
            }
            time::sleep(Duration::from_millis(50)).await;
        }
        panic!("`{line}` never succeeded: {reply}");
    }
}

#[test]
fn data_survives_a_change_of_members_and_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let ports = (1..=4).map(|id| (id, Ports { peers: listen(), clients: listen() })).collect();
    let site = Site { directory: directory.path(), ports };
    // Dropping the runtime waits for its file operations, as the end of a process would.
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();

    let mut members = vec![1, 2, 3, 4];
    runtime().block_on(site.with_nodes(&[1, 2, 3, 4], async {
        for number in 0..30 {
            site.ask_any(&[1, 2, 3], &format!("set k{number}=v{number}")).await;
        }
        assert!(site.ask(1, "put k0").await.starts_with("failed expected"));

        let (leader, _) = site.ask_any(&[1, 2, 3], "add 4").await;
        assert_eq!(site.ask_any(&[4], "get k0").await.1, "v0");
        let removed = leader % 3 + 1;
        members.retain(|id| *id != removed);
        site.ask_any(&members, &format!("remove {removed}")).await;
        site.ask_any(&members, "set last=yes").await;
    }));

    // Node 4 and one other are a majority only if both changes have taken effect.
    let survivors = &members[1..];
    runtime().block_on(site.with_nodes(survivors, async {
        for number in 0..30 {
            assert_eq!(site.ask_any(&[4], &format!("get k{number}")).await.1, format!("v{number}"));
        }
        assert_eq!(site.ask_any(survivors, "get last").await.1, "yes");
    }));

    let files: Vec<_> =
        fs::read_dir(site.directory.join(survivors[0].to_string())).unwrap().collect();
    assert!(files.len() <= 6, "obsolete files were not deleted: {files:?}");
}
