//! Measures how long a write waits while a cluster takes snapshots of a large serde state.
//!
//! The servers run in this process with the default settings, and keep their data in the temporary
//! directory (`TMPDIR`). One client sends a small write every 10 ms, and records the longest wait.

use std::{
    collections::BTreeMap,
    io,
    net::TcpListener,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use perf_common::{Result, find_metric, listen};
use raft_runtime::{Applying, Config, Handle, Machine};
use serde::{Deserialize, Serialize};

const VALUE_BYTES: u64 = 1_000;
const ITEMS_PER_WRITE: usize = 200;
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Default, Serialize, Deserialize)]
struct Items(BTreeMap<u64, String>);

impl Machine for Items {
    type Command = Vec<(u64, String)>;
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, items: Self::Command) {
        self.0.extend(items);
    }

    fn query(&self, (): ()) {}
}

pub(crate) fn run(count: usize, state_bytes: u64) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let servers = start(count, directory.path())?;
    let client = raft_runtime::connect::<Items>(servers.iter().filter_map(Handle::address))?;
    client.write(Vec::new()).wait()?;

    let admin = client.admin();
    measure("load, with snapshots", &client, || load(&servers, state_bytes))?;
    measure("backup", &client, || {
        Ok(admin.backup_to(io::sink()).timeout(TIMEOUT).wait().map(drop)?)
    })?;
    measure("comparison", &client, || Ok(admin.compare().timeout(TIMEOUT).wait().map(drop)?))?;

    for server in servers {
        server.shutdown().timeout(TIMEOUT).wait()?;
    }
    Ok(())
}

fn start(count: usize, directory: &Path) -> Result<Vec<Handle<Items>>> {
    let (listeners, addresses) = listen(count)?;
    let start = |(id, listener): (u64, TcpListener)| {
        let config = Config::new().id(id).peers((1..).zip(&addresses)).listener(listener);
        Ok(raft_runtime::start(config.data(directory.join(id.to_string())), Items::default())?)
    };
    (1..).zip(listeners).map(start).collect()
}

/// Fills the state, and overwrites it until every server has a snapshot of the full size.
fn load(servers: &[Handle<Items>], state_bytes: u64) -> Result<()> {
    let mut keys = (0..state_bytes / VALUE_BYTES).cycle();
    for server in servers {
        while snapshot_bytes(server)? < state_bytes {
            let item = |key| (key, "x".repeat(VALUE_BYTES as usize));
            let items = keys.by_ref().take(ITEMS_PER_WRITE).map(item).collect();
            server.write(items).timeout(TIMEOUT).wait()?;
        }
    }
    Ok(())
}

fn snapshot_bytes(server: &Handle<Items>) -> Result<u64> {
    Ok(find_metric(&server.metrics().wait()?, "raft_snapshot_size_bytes")? as u64)
}

/// Prints the longest wait of a small write while `work` runs.
fn measure(
    name: &str,
    client: &Handle<Items>,
    work: impl FnOnce() -> Result<()> + Send,
) -> Result<()> {
    let began = Instant::now();
    let mut longest = Duration::ZERO;

    thread::scope(|scope| {
        let worker = scope.spawn(work);
        while !worker.is_finished() {
            let sent = Instant::now();
            client.write(Vec::new()).timeout(TIMEOUT).wait()?;
            longest = longest.max(sent.elapsed());
            thread::sleep(PROBE_INTERVAL);
        }
        worker.join().map_err(|_| "the work has panicked")?
    })?;

    println!("{name}: took {:.1?}, the longest write {longest:.2?}", began.elapsed());
    Ok(())
}
