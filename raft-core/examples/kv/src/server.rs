//! Starting a server: its folder, its node, its threads.

use std::{
    hash::{BuildHasher, RandomState},
    net::TcpListener,
    path::PathBuf,
    sync::mpsc,
    thread,
    time::{Duration, Instant as WallClock, SystemTime},
};

use raft_core::{
    Bootstrap, ClusterId, Configuration, GroupId, HardState, Incarnation, NodeId, Options,
    SnapshotMeta,
    chunk::SnapshotDigest,
    driver::{Journal, JournalError, Server},
    rsm::machines::Kv,
};
use signal_hook::{consts::TERM_SIGNALS, iterator::Signals};

use crate::{
    backup, children,
    commands::{Group, Trouble},
    connection::{Book, FRAME_BYTES_MAX, Hello},
    driver::{Driver, Fact},
    network::Network,
    recorder::{Record, Recorder},
    store::{self, FOUNDING, Faults, Kind, Opened, StoreError},
    workers,
};

/// Facts that wait for the driving thread. Whoever has more to tell waits too.
const INBOX: usize = 256;

/// What a server is started with.
#[derive(clap::Args)]
pub struct Serve {
    /// The node's id, which no other node ever had
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    id: u64,
    /// Where each node listens, itself among them: 1=127.0.0.1:7001,2=127.0.0.1:7002
    #[arg(long, value_parser = book)]
    peers: Book,
    /// The folder with the node's data
    #[arg(long)]
    data: PathBuf,
    /// In an empty folder, found a group of all peers
    #[arg(long, conflicts_with = "join")]
    new: bool,
    /// In an empty folder, wait until a group takes the node in
    #[arg(long)]
    join: bool,
    /// What to keep the log in, if the folder is empty
    #[arg(long)]
    store: Option<Kind>,
    /// Speak no newer protocol level, for older releases in the group. The data on disk is this release's
    #[arg(long, default_value_t = Options::LEVEL_MAX,
          value_parser = clap::value_parser!(u8).range(..=i64::from(Options::LEVEL_MAX)))]
    level: u8,
    #[command(flatten)]
    record: Record,
    /// For tests: what the disk does wrong
    #[arg(long, hide = true)]
    faults: Option<Faults>,
    /// For tests: end with this process
    #[arg(long, hide = true)]
    parent: Option<u32>,
}

fn book(text: &str) -> Result<Book, String> {
    let mut book = Book::new();
    for peer in text.split(',') {
        let (id, address) =
            peer.split_once('=').ok_or("write ID=ADDRESS, as in 1=127.0.0.1:7001")?;
        let number = id.parse().ok().filter(|id| *id > 0);
        let node = NodeId(number.ok_or(format!("{id} is no id: take a number above 0"))?);
        if book.contains_key(&node) || book.values().any(|other| other == address) {
            return Err(format!("{peer} has the id or the address of another node"));
        }
        book.insert(node, address.to_owned());
    }
    Ok(book)
}

/// Runs a server until a signal ends it.
pub fn serve(serve: Serve, group: &Group) -> Result<(), Trouble> {
    let Serve { peers: book, data, .. } = serve;
    let (id, identity) = (NodeId(serve.id), group.identity()?);
    serve.parent.map(children::die_with).transpose()?;
    if identity.as_ref().is_some_and(|identity| !identity.is_of(id)) {
        return Err(format!(
            "the certificate is not that of {id}, and nobody would hear it: name the file that `kv \
             certs` made for {id} with --certs"
        )
        .into());
    }
    let address = book.get(&id);
    let address = address.ok_or_else(|| format!("--peers must also say where {id} listens"))?;
    let cannot = |error| format!("cannot listen at {address}: {error}");
    let listener = TcpListener::bind(address).map_err(cannot)?;
    let at = listener.local_addr()?;
    if identity.is_none() && !at.ip().is_loopback() {
        return Err(format!(
            "{at} can be reached from other hosts, and nobody there is asked who he is: listen at \
             127.0.0.1, or make certificates with `kv certs` and name them with --certs"
        )
        .into());
    }

    let opened = store::open(&data, serve.store, serve.new || serve.join, serve.faults);
    let mut opened = opened.map_err(|error| match error {
        StoreError::Journal(JournalError::Empty | JournalError::Damaged { .. }) => format!(
            "the journal is damaged: put back what the disk held. If that is lost, start with --join \
             in an empty folder, and take the node in anew: kv member remove {0}, kv member add {0}, kv \
             member promote {0}",
            id.0
        ),
        error => error.to_string(),
    })?;
    // Clusters of different names do not hear each other.
    let of = GroupId(SnapshotDigest::of(group.cluster.as_bytes()) >> 2);
    let journal = opened.journal.take().unwrap_or_else(|| {
        // The number of a new disk is higher than that of any before it.
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let disk = Incarnation(now.as_millis().max(1) as u64);
        let me = HardState::new(ClusterId(0), of, id, disk);
        Journal::new(me, Configuration::default(), RandomState::new().hash_one(id))
    });
    let owner = journal.log().hard_state();
    if (owner.node, owner.group) != (id, of) {
        return Err(format!(
            "the folder belongs to {}, or to a cluster of another name: check --id, --cluster and \
             --data",
            owner.node
        )
        .into());
    }
    let journal = journal.in_segments(opened.store.segment_bytes());
    let hello = Hello { cluster: group.cluster.clone(), book, ..Hello::default() };
    let (options, frame) = (options(serve.level), FRAME_BYTES_MAX as u32);
    let started = Server::start(options, frame, hello, journal, Kv::default(), &mut opened);
    let (mut server, machine) = started.map_err(|why| format!("the node does not start: {why}"))?;
    let began = WallClock::now();
    let recorder = Recorder::start(&serve.record, &mut server)?;
    let Opened { disk, store, lock, .. } = opened;
    if serve.new && server.node().configuration_in_force_ref().is_blank() {
        let mut begin = Bootstrap::new(Configuration::default());
        if let Some(backup) = disk.read(FOUNDING)? {
            let (meta, data) = SnapshotMeta::read_backup(backup::MAGIC, backup.into())?;
            let file = server.new_file()?;
            disk.replace(&file.to_string(), [&data])?;
            begin = begin.with_data(file.0, &meta);
        }
        server.found(begin);
    }

    let (inbox, facts) = mpsc::sync_channel(INBOX);
    workers::room(disk.clone(), inbox.clone());
    let driver = Driver {
        network: Network::start(server.hello().clone(), identity, listener, inbox.clone()),
        server,
        journal: workers::start(&inbox, workers::journal(store)),
        machine: workers::start(&inbox, workers::machine(machine, disk.clone())),
        files: workers::start(&inbox, workers::files(disk)),
        inbox: facts,
        recorder,
        began,
    };
    let mut signals = Signals::new(TERM_SIGNALS)?;
    thread::spawn(move || signals.forever().all(|_| inbox.send(Fact::Stop).is_ok()));
    eprintln!("{id} listens at {at}");
    let ended = driver.run();
    thread::sleep(Duration::from_millis(100)); // until the last answers have left
    drop(lock);
    let halted = |why| format!("the node has halted: {why}. Put that right and start it again");
    Ok(ended.map_err(halted)?)
}

/// What differs from the core's defaults, and why.
fn options(level: u8) -> Options {
    const MILLISECOND: u64 = 1_000_000;
    let mut options = Options::default();
    options.level = level;
    // Disks and processors of small machines pause for longer than those of the thesis.
    (options.election_min_ns, options.election_max_ns) = (500 * MILLISECOND, 1_000 * MILLISECOND);
    (options.heartbeat_ns, options.check_quorum_ns) = (100 * MILLISECOND, 1_000 * MILLISECOND);
    options
}
