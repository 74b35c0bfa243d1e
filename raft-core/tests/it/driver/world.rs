//! A test cluster whose servers use only `raft_core::driver`, with files held in memory.
//!
//! The power can fail at any time, and an arbitrary subset of the sectors of the in-flight batch
//! survives. Every write also goes to a simple reference disk, which must agree with the journal
//! after every step.

use std::collections::BTreeMap;

use raft_cluster::{Disk, Image, Machine, Random};
use raft_core::{
    Configuration, Envelope, Incarnation, Input, Instant, Node, NodeId, Options, Output, Role,
    SendSnapshot, SnapshotTaken,
    driver::{
        Batch, Callers, End, Journal, JournalError, Scan, Segment, SnapshotFile, StoredSnapshot,
    },
};

use crate::rig::{MS, hard_state, with};

const SECTOR: usize = 512;

/// The files of one server, which survive a power failure.
#[derive(Clone, Default)]
pub(crate) struct Files {
    /// The newest segment of the journal.
    pub(crate) journal: Vec<u8>,
    pub(crate) snapshots: BTreeMap<SnapshotFile, Vec<u8>>,
    /// The size in bytes at which a new segment is started, or `None` for a single file.
    segment_bytes: Option<u64>,
    /// The older segments that are still needed.
    pub(crate) older: BTreeMap<Segment, Vec<u8>>,
    newest: Segment,
    /// The obsolete segments. A power failure may undo the deletion of any of them.
    deleted: BTreeMap<Segment, Vec<u8>>,
}

impl Files {
    /// Returns the concatenation of all journal segments, oldest first.
    pub(crate) fn whole(&self) -> Vec<u8> {
        self.older.values().flatten().chain(&self.journal).copied().collect()
    }

    /// Recovers the journal, or returns `new` if there is none.
    pub(crate) fn open(&self, new: Journal) -> Result<Journal, JournalError> {
        let snapshots = self.snapshots.keys().map(ToString::to_string);
        let Some(segment_bytes) = self.segment_bytes else {
            let mut journal =
                if self.journal.is_empty() { new } else { Journal::open(&self.journal)? };
            snapshots.for_each(|name| journal.found(&name));
            return Ok(journal);
        };

        let newest = (!self.journal.is_empty()).then_some(&self.newest);
        let segments = self.older.keys().chain(newest).map(ToString::to_string);
        let mut scan = Scan::new(snapshots.chain(segments), segment_bytes);
        while let Some(segment) = scan.wanted() {
            scan = scan.push(self.older.get(&segment).unwrap_or(&self.journal))?;
        }
        scan.finish(new)
    }

    /// Writes `batch` to the newest segment or to a new one, and deletes obsolete segments.
    fn write(&mut self, batch: &Batch) {
        if batch.is_new_file() {
            let previous = std::mem::take(&mut self.journal);
            if batch.segment() != self.newest {
                self.older.insert(self.newest, previous);
                self.newest = batch.segment();
            }
        } else {
            assert_ne!(self.segment_bytes, Some(0), "a database was asked to append");
            assert_eq!(batch.segment(), self.newest);
        }
        self.journal.extend(bytes_of(batch));

        for segment in batch.obsolete() {
            self.deleted.insert(*segment, self.older.remove(segment).unwrap());
        }
    }
}

/// One server of the test cluster.
pub(crate) struct Host {
    pub(crate) files: Files,
    pub(crate) journal: Journal,
    pub(crate) node: Node,
    pub(crate) callers: Callers<u64>,
    /// The state machine, which is the list of all applied commands.
    pub(crate) machine: Vec<u64>,
    /// The reference disk with which the journal is compared.
    reference: Disk,
    /// The batch that is being written, if any.
    batch: Option<Batch>,
    up: bool,
}

/// A message or snapshot in flight.
enum Packet {
    Message(Envelope),
    Snapshot { from: NodeId, send: Box<SendSnapshot>, data: Vec<u8> },
}

/// The responses that callers have received.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    /// The commands that were acknowledged with a result from the state machine.
    pub(crate) written: Vec<u64>,
    /// The number of responses of any kind for each request.
    pub(crate) times: BTreeMap<u64, u32>,
    pub(crate) ends: BTreeMap<&'static str, u32>,
}

pub(crate) struct World {
    pub(crate) hosts: Vec<Host>,
    pub(crate) random: Random,
    pub(crate) now: Instant,
    pub(crate) replies: Replies,
    pub(crate) voters: Configuration,
    options: Options,
    net: Vec<Packet>,
    requests: u64,
    /// For each read, the number of commands that were acknowledged before it started and
    /// that it must therefore see.
    reads: BTreeMap<u64, usize>,
    pub(crate) crashes: u32,
    pub(crate) torn: u32,
    pub(crate) installed: u32,
    /// The number of requests for entries that were answered from an older segment.
    pub(crate) segment_reads: u32,
    /// Each batch that was started, except the first of a boot, with the journal file before it.
    pub(crate) batches: Vec<(Vec<u8>, Batch)>,
}

fn bytes_of(batch: &Batch) -> Vec<u8> {
    batch.pieces().flatten().collect()
}

/// Serialises the state machine as eight bytes per command.
fn encode(machine: &[u64]) -> Vec<u8> {
    machine.iter().flat_map(|command| command.to_le_bytes()).collect()
}

fn decode(data: &[u8]) -> Vec<u64> {
    data.chunks(8).map(|word| u64::from_le_bytes(word.try_into().unwrap())).collect()
}

impl Host {
    /// Starts a server from its files, as a real driver would.
    fn open(
        id: u64,
        mut files: Files,
        voters: &Configuration,
        options: &Options,
        now: Instant,
    ) -> Self {
        let mut journal = files.open(Journal::new(hard_state(id), voters.clone(), id)).unwrap();
        let machine = journal.snapshot().map(|snapshot| load(&files, snapshot));

        let first = journal.next_batch().unwrap();
        assert!(first.is_new_file() && journal.next_batch().is_none());
        files.write(&first);
        assert!(journal.synced(first).unwrap().is_empty());
        for file in journal.take_garbage() {
            files.snapshots.remove(&file).unwrap();
        }
        let node = Node::boot(options.clone(), journal.boot().unwrap(), now).unwrap();

        // A journal in a single piece keeps all its entries in memory.
        let whole = Journal::open(&files.whole()).unwrap();
        let mut log = whole.log().clone();
        log.compact_to(journal.log().first().prev()).unwrap();
        let mut reference = Disk::empty(log.hard_state().clone());
        reference.log =
            log.runs().flat_map(|run| run.iter()).map(|e| (e.position, e.entry.clone())).collect();
        let image = |meta| Image { meta, machine: Machine::default() };
        reference.snapshot = log.snapshot().cloned().map(image);

        Self {
            files,
            journal,
            node,
            callers: Callers::new(options),
            machine: machine.unwrap_or_default(),
            reference,
            batch: None,
            up: true,
        }
    }

    /// Asserts that the journal's log equals that of the reference disk, which received the same
    /// writes.
    fn assert_matches_reference(&self, voters: &Configuration) {
        let log = self.journal.log();
        assert_eq!(*log.hard_state(), self.reference.hard);
        let boot = log.clone().boot(raft_core::BootId(1), 1);
        let mut expected = self.reference.boot(1, voters);
        expected.tamper().omits_disk_id = false;
        assert_eq!(boot, expected);
    }
}

fn load(files: &Files, snapshot: &StoredSnapshot) -> Vec<u64> {
    let data = snapshot.file().map(|file| files.snapshots[&file].clone()).unwrap_or_default();
    assert!(snapshot.is_whole(&data));
    decode(&data)
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        Self::in_segments(seed, None)
    }

    pub(crate) fn in_segments(seed: u64, segment_bytes: Option<u64>) -> Self {
        let options = with(|o| {
            o.snapshot_entries = 3 + seed % 9;
            o.snapshot_keep_entries = seed % 4;
            o.retained_entries_max = 2 + seed % 7;
            o.snapshot_retry_ns = 20 * MS;
            o.pending_after_loss_ns = 200 * MS;
            o.pre_vote = !seed.is_multiple_of(3);
            o.check_quorum = o.pre_vote;
        });

        let incarnations = (1..=3).map(|id| (NodeId(id), Incarnation(id + 100)));
        let voters = Configuration::with_lives(incarnations).unwrap();
        let now = Instant(MS);
        let files = Files { segment_bytes, ..Files::default() };
        let host = |id| Host::open(id, files.clone(), &voters, &options, now);

        Self {
            hosts: (1..=3).map(host).collect(),
            random: Random::new(seed),
            now,
            replies: Replies::default(),
            voters,
            options,
            net: Vec::new(),
            requests: 0,
            reads: BTreeMap::new(),
            crashes: 0,
            torn: 0,
            installed: 0,
            segment_reads: 0,
            batches: Vec::new(),
        }
    }

    /// Passes one input to server `at` and executes all resulting outputs, without making any write
    /// durable.
    fn step(&mut self, at: usize, input: Input) {
        let _refused = self.hosts[at].node.step(self.now, input);
        while let Some(output) = self.hosts[at].node.poll() {
            for (caller, end) in self.hosts[at].callers.ended(&output) {
                self.record_reply(at, caller, end);
            }
            if let Some(report) = self.execute(at, output) {
                let _refused = self.hosts[at].node.step(self.now, report);
            }
            self.hosts[at].assert_matches_reference(&self.voters);
        }
    }

    fn record_reply(&mut self, at: usize, caller: u64, end: End) {
        *self.replies.times.entry(caller).or_default() += 1;
        let name = match end {
            End::Readable { .. } => {
                let seen = self.hosts[at].machine.len();
                let known = self.reads[&caller];
                assert!(seen >= known, "a read sees {seen} commands, expected at least {known}");
                "readable"
            }
            End::Unreadable(_) => "unreadable",
            End::NotApplied(_) => "not applied",
            End::Gone => "gone",
            _ => "other",
        };
        *self.replies.ends.entry(name).or_default() += 1;
    }

    fn execute(&mut self, at: usize, output: Output) -> Option<Input> {
        let host = &mut self.hosts[at];
        match output {
            Output::Persist(write) => {
                host.journal.write(&write).unwrap();
                host.reference.publish(&write).unwrap();
                None
            }
            Output::Send(envelope) => {
                self.net.push(Packet::Message(*envelope));
                None
            }
            Output::ReadEntries(request) => {
                let Some(read) = host.journal.segment_for(&request) else {
                    return Some(host.journal.answer(&request));
                };
                self.segment_reads += 1;
                let answer = read.answer(Some(&host.files.older[&read.segment()]));
                let Input::EntriesRead { entries, .. } = &answer else { panic!("{answer:?}") };
                assert_eq!(entries.first(), Some(request.first));
                for item in entries.iter() {
                    assert!(host.reference.log.contains(&(item.position, item.entry.clone())));
                }
                Some(answer)
            }
            Output::Apply(apply) => {
                for (command, caller) in host.callers.applied(&apply) {
                    let number = decode(&command.entry.payload)[0];
                    host.machine.push(number);
                    if let Some(caller) = caller {
                        assert_eq!(caller, number, "a caller got the result of another command");
                        self.replies.written.push(number);
                        *self.replies.times.entry(caller).or_default() += 1;
                    }
                }
                Some(Input::Applied(apply.last()))
            }
            Output::TakeSnapshot { id, mut meta } => {
                let data = encode(&host.machine);
                let taken = SnapshotTaken::of(id, &data);
                let stage = host.journal.new_stage().unwrap();
                host.files.snapshots.insert(SnapshotFile(stage), data);
                host.journal.snapshot_taken(stage, (*meta).clone(), taken).unwrap();

                meta.digest = taken.digest;
                meta.size_bytes = taken.size_bytes;
                host.reference.keep(Image { meta: *meta, machine: Machine::default() });
                None
            }
            Output::CompactTo(index) => {
                host.journal.compact_to(index).unwrap();
                host.reference.compact_to(index).unwrap();
                None
            }
            Output::SendSnapshot(send) => {
                let snapshot =
                    host.journal.snapshot_of(&send.meta).expect("the snapshot is stored");
                let data = encode(&load(&host.files, snapshot));
                let id = send.id;
                self.net.push(Packet::Snapshot { from: host.node.id(), send, data });
                Some(Input::SnapshotSent(id))
            }
            Output::InstallSnapshot(meta) => {
                self.installed += 1;
                let snapshot = host.journal.snapshot_of(&meta).unwrap();
                host.machine = load(&host.files, snapshot);
                Some(host.journal.installed(&meta))
            }
            Output::DiscardSnapshot(stage) => {
                host.files.snapshots.remove(&SnapshotFile(stage)).unwrap();
                host.reference.stages.remove(&stage.0).unwrap();
                None
            }
            Output::Halted(reason) => panic!("n{} halted: {reason}", at + 1),
            _ => None,
        }
    }

    fn receive(&mut self, packet: Packet) {
        let to = match &packet {
            Packet::Message(envelope) => envelope.to,
            Packet::Snapshot { send, .. } => send.to,
        };
        let at = to.0 as usize - 1;
        let host = &mut self.hosts[at];
        if !host.up {
            return;
        }

        let input = match packet {
            Packet::Message(envelope) => Input::Receive(Box::new(envelope)),
            Packet::Snapshot { from, send, data } => {
                let stage = host.journal.new_stage().unwrap();
                host.files.snapshots.insert(SnapshotFile(stage), data);
                let snapshot = send.received(from, stage);
                let image = Image { meta: snapshot.meta.clone(), machine: Machine::default() };
                host.reference.stages.insert(stage.0, image);
                if host.node.step(self.now, Input::SnapshotReceived(Box::new(snapshot))).is_err() {
                    host.files.snapshots.remove(&SnapshotFile(stage)).unwrap();
                }
                Input::Tick
            }
        };
        self.step(at, input);
    }

    /// Starts writing the next journal batch of server `at`, unless one is already in flight.
    fn begin_batch(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if host.batch.is_none() {
            host.batch = host.journal.next_batch();
            let file = host.files.journal.clone();
            self.batches.extend(host.batch.clone().map(|batch| (file, batch)));
        }
    }

    /// Makes the in-flight batch of server `at` durable and reports its writes to the node.
    fn finish_batch(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let Some(batch) = host.batch.take() else { return };
        host.files.write(&batch);
        let reports = host.journal.synced(batch).unwrap();
        for file in host.journal.take_garbage() {
            // An earlier boot may have deleted the file already.
            host.files.snapshots.remove(&file);
        }
        reports.into_iter().for_each(|report| self.step(at, report));
    }

    /// Cuts the power of server `at`. An in-flight batch that starts a new file is lost. Any other is
    /// torn: it may end early, and any of its sectors may be missing.
    fn crash(&mut self, at: usize) {
        self.crashes += 1;
        let host = &mut self.hosts[at];
        for (caller, end) in host.callers.end_all() {
            self.record_reply(at, caller, end);
        }

        let host = &mut self.hosts[at];
        host.up = false;
        for (segment, bytes) in std::mem::take(&mut host.files.deleted) {
            if self.random.flip() {
                host.files.older.insert(segment, bytes);
            }
        }
        let Some(batch) = host.batch.take().filter(|batch| !batch.is_new_file()) else { return };
        host.files.journal = tear(&mut self.random, &host.files.journal, &bytes_of(&batch));
        self.torn += 1;
    }

    fn restart(&mut self, at: usize) {
        let files = std::mem::take(&mut self.hosts[at].files);
        self.hosts[at] = Host::open(at as u64 + 1, files, &self.voters, &self.options, self.now);
    }

    fn submit_request(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let number = self.requests + 1;
        let ticket = if self.random.below(4) == 0 {
            self.reads.insert(number, self.replies.written.len());
            host.node.read(self.now).map(Into::into).ok()
        } else {
            let payload = number.to_le_bytes().to_vec().into();
            host.node.propose(self.now, payload).map(Into::into).ok()
        };
        let Some(ticket): Option<raft_core::driver::AnyTicket> = ticket else { return };

        self.requests = number;
        host.callers.wait(ticket, number).unwrap();
        self.step(at, Input::Tick);
    }

    pub(crate) fn one_event(&mut self) {
        let at = self.random.below(3) as usize;
        let up = self.hosts[at].up;
        match self.random.below(32) {
            0..10 if !self.net.is_empty() => {
                let nth = self.random.index(self.net.len());
                let packet = self.net.swap_remove(nth);
                if self.random.below(20) > 0 {
                    self.receive(packet);
                }
            }
            10..16 => {
                self.now = self.now.plus(self.random.below(20 * MS));
                for at in 0..3 {
                    if self.hosts[at].up {
                        self.step(at, Input::Tick);
                    }
                }
            }
            16..21 if up && self.hosts[at].node.role() == Role::Leader => self.submit_request(at),
            21..25 if up => self.begin_batch(at),
            25..30 if up => self.finish_batch(at),
            30 if up && self.random.below(6) == 0 => self.crash(at),
            31 if !up => self.restart(at),
            31 if self.hosts[at].node.role() == Role::Leader && self.random.below(4) == 0 => {
                self.step(at, Input::StepDown);
            }
            _ => {}
        }
    }

    /// Restarts the servers that are down, and runs without faults until all have caught up.
    pub(crate) fn settle(&mut self) {
        for at in 0..3 {
            if !self.hosts[at].up {
                self.restart(at);
            }
        }

        for _ in 0..2_000 {
            self.now = self.now.plus(10 * MS);
            for at in 0..3 {
                self.step(at, Input::Tick);
                self.begin_batch(at);
                self.finish_batch(at);
            }
            for packet in std::mem::take(&mut self.net) {
                self.receive(packet);
            }

            let leads = self.hosts.iter().any(|host| host.node.role() == Role::Leader);
            let last = self.hosts.iter().map(|host| host.node.last()).max().unwrap_or_default();
            let has_caught_up = |host: &Host| host.node.applied() == last.index;
            if leads && self.hosts.iter().all(has_caught_up) {
                return;
            }
        }
        panic!("the nodes did not catch up with a leader");
    }

    /// Makes all pending writes of all servers durable.
    pub(crate) fn write_all(&mut self) {
        for at in 0..3 {
            // Repeat, because the completion of one write can trigger another.
            for _ in 0..8 {
                self.begin_batch(at);
                self.finish_batch(at);
            }
        }
    }

    /// Passes `Input::Shutdown` to every node and collects the responses to pending requests.
    pub(crate) fn shut_down(&mut self) {
        for at in 0..3 {
            let host = &mut self.hosts[at];
            host.node.step(self.now, Input::Shutdown).unwrap();
            while let Some(output) = self.hosts[at].node.poll() {
                for (caller, end) in self.hosts[at].callers.ended(&output) {
                    self.record_reply(at, caller, end);
                }
            }
        }
    }

    pub(crate) const fn requests(&self) -> u64 {
        self.requests
    }
}

/// Returns the file that a power failure leaves while `new` is being appended to `old`. The file
/// may end early, and any new sector may read as zeros.
pub(crate) fn tear(random: &mut Random, old: &[u8], new: &[u8]) -> Vec<u8> {
    let mut file = [old, new].concat();
    let first = old.len() / SECTOR;
    let last = file.len().div_ceil(SECTOR);
    let loses_sectors = random.below(2) == 0;
    for sector in first..last {
        let from = (sector * SECTOR).max(old.len());
        let to = ((sector + 1) * SECTOR).min(file.len());
        if loses_sectors && random.flip() {
            file[from..to].fill(0);
        }
    }

    if random.flip() {
        file.truncate(old.len() + random.below(new.len() as u64 + 1) as usize);
    }
    file
}
