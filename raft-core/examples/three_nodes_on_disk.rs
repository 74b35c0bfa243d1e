//! A three-node cluster in one process that stores its data in real files. The nodes commit
//! commands, take snapshots, lose power in the middle of a write, and recover from their files.
//!
//! `Server` is a complete driver, except that its network is an in-memory list of messages.
use std::fs::{self, File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use raft_core::{
    ClusterId, Configuration, GroupId, HardState, Incarnation, Input, Instant, Node, NodeId,
    Options, Output, Role, SendFailure, SnapshotTaken, StageId,
    driver::{Callers, Journal, SnapshotFile, StoredSnapshot},
};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Creates a file, and makes both its contents and its directory entry durable before returning.
fn create(dir: &Path, name: &str, mut pieces: impl Iterator<Item = Vec<u8>>) -> io::Result<()> {
    let mut file = File::create(dir.join(name))?;
    pieces.try_for_each(|piece| file.write_all(&piece))?;
    file.sync_all()?;
    sync_names(dir)
}

/// Syncs a directory, which makes newly created or renamed files in it durable. Windows does not
/// need this.
fn sync_names(dir: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(dir)?.sync_all() } else { Ok(()) }
}

/// Writes and syncs the journal's pending changes. Returns the acknowledgements for the node, which
/// must not be delivered before the sync.
fn save(dir: &Path, journal: &mut Journal) -> Result<Vec<Input>> {
    let Some(batch) = journal.next_batch() else { return Ok(Vec::new()) };
    if batch.is_new_file() {
        create(dir, "journal.new", batch.pieces())?; // complete before it replaces the old file
        fs::rename(dir.join("journal.new"), dir.join("journal"))?;
        sync_names(dir)?;
    } else {
        let mut file = OpenOptions::new().append(true).open(dir.join("journal"))?;
        batch.pieces().try_for_each(|piece| file.write_all(&piece))?;
        file.sync_data()?; // one sync covers the whole batch
    }
    let reports = journal.synced(batch)?;
    for old in journal.take_garbage() {
        let _found_again_at_the_next_start = fs::remove_file(dir.join(old.to_string()));
    }
    Ok(reports)
}

fn load(dir: &Path, snapshot: &StoredSnapshot) -> Result<String> {
    let read = |file: SnapshotFile| fs::read(dir.join(file.to_string()));
    let data = snapshot.file().map_or(Ok(Vec::new()), read)?;
    if snapshot.is_whole(&data) { Ok(String::from_utf8(data)?) } else { Err("damaged".into()) }
}

pub(crate) struct Server {
    dir: PathBuf,
    journal: Journal,
    pub(crate) node: Node,
    pub(crate) machine: String, // the replicated state: all words written so far
    callers: Callers<&'static str>,
    pub(crate) outbox: Vec<(NodeId, Input, String)>, // recipient, message, snapshot data
}

impl Server {
    /// Starts a node from its data directory, or creates a new node if the directory has no
    /// journal.
    pub(crate) fn open(parent: &Path, id: u64, now: Instant) -> Result<Self> {
        let dir = parent.join(format!("n{id}"));
        fs::create_dir_all(&dir)?;
        sync_names(parent)?;
        let mut journal = match fs::read(dir.join("journal")) {
            Ok(file) => Journal::open(&file)?,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                // A real driver creates a journal only on explicit request, because a node that
                // lost its journal could otherwise vote twice in a term.
                let me = HardState::new(ClusterId(1), GroupId(1), NodeId(id), Incarnation(1));
                #[expect(clippy::disallowed_methods, reason = "nobody must be able to guess it")]
                let secret = RandomState::new().hash_one(id);
                Journal::new(me, Configuration::new((1..=3).map(NodeId))?, secret)
            }
            Err(error) => return Err(error.into()),
        };
        for file in fs::read_dir(&dir)? {
            // collects unfinished snapshots for deletion
            journal.found(&file?.file_name().to_string_lossy());
        }
        let machine = journal.snapshot().map_or(Ok(String::new()), |newest| load(&dir, newest))?;
        println!("n{id} starts from {machine:?} and the log behind it");
        save(&dir, &mut journal)?; // persist the boot id before sending anything
        let mut o = Options::default(); // a tiny log, to force snapshots
        (o.snapshot_entries, o.snapshot_keep_entries, o.retained_entries_max) = (5, 0, 5);
        let (callers, node) = (Callers::new(&o), Node::boot(o, journal.boot()?, now)?);
        Ok(Self { dir, journal, node, machine, callers, outbox: Vec::new() })
    }

    /// Gives an input to the node, and handles all resulting outputs until the node is idle.
    pub(crate) fn step(&mut self, now: Instant, fact: Input) -> Result<()> {
        let mut facts = vec![fact];
        while !facts.is_empty() {
            // An input is rejected if it has become obsolete, which is harmless.
            facts.drain(..).for_each(|fact| _ = self.node.step(now, fact));
            while let Some(output) = self.node.poll() {
                for (caller, end) in self.callers.ended(&output) {
                    println!("{caller}: {end}, {:?}", self.machine);
                }
                facts.extend(self.carry_out(output)?);
            }
            facts.extend(save(&self.dir, &mut self.journal)?);
        }
        Ok(())
    }

    fn carry_out(&mut self, output: Output) -> Result<Option<Input>> {
        match output {
            Output::Persist(write) => self.journal.write(&write)?,
            Output::CompactTo(index) => self.journal.compact_to(index)?,
            Output::ReadEntries(ask) => return Ok(Some(self.journal.answer(&ask))),
            Output::Send(m) => self.outbox.push((m.to, Input::Receive(m), String::new())),
            Output::Apply(apply) => {
                for (command, caller) in self.callers.applied(&apply) {
                    self.machine += std::str::from_utf8(&command.entry.payload)?;
                    caller.inspect(|caller| println!("{caller}: written"));
                }
                return Ok(Some(Input::Applied(apply.last())));
            }
            Output::TakeSnapshot { id, meta } => {
                let taken = SnapshotTaken::of(id, self.machine.as_bytes());
                // durable before the journal refers to it
                let stage = self.store(self.machine.clone())?;
                self.journal.snapshot_taken(stage, *meta, taken)?;
            }
            Output::DiscardSnapshot(stage) => self.journal.discard(stage),
            Output::SendSnapshot(send) => {
                let Some(found) = self.journal.snapshot_of(&send.meta) else {
                    // A newer snapshot has replaced this one, and the node will ask to send that
                    // instead.
                    let (id, failure) = (send.id, SendFailure::Failed);
                    return Ok(Some(Input::SnapshotSendFailed { id, failure }));
                };
                let (to, data) = (send.to, load(&self.dir, found)?);
                let received = Box::new(send.received(self.node.id(), StageId(0)));
                self.outbox.push((to, Input::SnapshotReceived(received), data));
            }
            Output::InstallSnapshot(meta) => {
                self.machine = load(&self.dir, self.journal.snapshot_of(&meta).ok_or("known")?)?;
                println!("{} was sent {:?}", self.node.id(), self.machine);
                return Ok(Some(self.journal.installed(&meta)));
            }
            Output::Halted(reason) => return Err(reason.to_string().into()),
            _ => {}
        }
        Ok(None)
    }

    fn store(&mut self, data: String) -> Result<StageId> {
        let stage = self.journal.new_stage()?;
        create(&self.dir, &SnapshotFile(stage).to_string(), [data.into()].into_iter())?;
        Ok(stage)
    }

    pub(crate) fn receive(&mut self, now: Instant, fact: Input, data: String) -> Result<()> {
        let Input::SnapshotReceived(mut snapshot) = fact else { return self.step(now, fact) };
        snapshot.stage = self.store(data)?; // durable before the node receives it
        if self.node.step(now, Input::SnapshotReceived(snapshot.clone())).is_err() {
            self.journal.discard(snapshot.stage);
        }
        self.step(now, Input::Tick)
    }
}

/// Advances time until there is a leader and every pending request has completed. Returns the
/// leader.
fn settle<'a>(servers: &'a mut [Server], now: &mut Instant) -> Result<&'a mut Server> {
    let leads = |server: &Server| server.node.role() == Role::Leader;
    while !servers.iter().any(leads) || servers.iter().any(|server| !server.callers.is_empty()) {
        *now = servers.iter().filter_map(|server| server.node.deadline()).min().unwrap_or(*now);
        servers.iter_mut().try_for_each(|server| server.step(*now, Input::Tick))?;
        while let Some((to, fact, data)) = servers.iter_mut().find_map(|s| s.outbox.pop()) {
            let Some(server) = servers.get_mut(to.0 as usize - 1) else { continue };
            server.receive(*now, fact, data)?;
        }
    }
    servers.iter_mut().find(|server| leads(server)).ok_or("somebody leads".into())
}

fn run(dir: &Path) -> Result<()> {
    let mut now = Instant(0); // a real driver reads a monotonic clock
    let start = |now| (1..=3).map(|id| Server::open(dir, id, now)).collect::<Result<Vec<_>>>();
    let mut servers = start(now)?;
    for word in ["the ", "quick ", "brown ", "fox ", "jumps ", "over ", "the ", "lazy "] {
        let leader = settle(&mut servers[..2], &mut now)?; // n3 is down and misses these writes
        leader.callers.wait(leader.node.propose(now, word.into())?, word.trim())?;
    }
    // This entry is on only one disk when the power fails, and it was never acknowledged to a
    // client.
    settle(&mut servers[..2], &mut now)?.step(now, Input::Propose("dog ".into()))?;
    println!("power fails");
    servers = start(now)?;
    let leader = settle(&mut servers, &mut now)?;
    leader.callers.wait(leader.node.read(now)?, "a reader")?;
    settle(&mut servers, &mut now).map(drop)
}

fn main() -> Result<()> {
    let dir = std::env::temp_dir().join(format!("three-nodes-{}", std::process::id()));
    run(&dir).and(Ok(fs::remove_dir_all(&dir)?))
}
