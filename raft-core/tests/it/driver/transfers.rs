//! Tests snapshot transfers between two drivers. A new member must receive a snapshot despite
//! message loss and a restart during the transfer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::{
    BootId, ClusterId, ConfigAction, ConfigChange, Configuration, Envelope, GroupId, HardState,
    Incarnation, Input, Instant, Node, NodeId, Options, Output, Role, SnapshotTaken,
    chunk::{ChunkMessage, ChunkOptions, Partial},
    driver::{FileReport, FileWork, Journal, SnapshotFile, TransferOutput, Transfers},
};

use crate::rig::MS;

const MACHINE: &[u8] = &[7; 5_000];

/// A driver that keeps its files in an in-memory map.
struct Host {
    node: Node,
    journal: Journal,
    disk: Vec<u8>,
    transfers: Transfers,
    files: BTreeMap<SnapshotFile, Vec<u8>>,
    note: Vec<u8>,
    messages: Vec<Envelope>,
    chunks: VecDeque<(NodeId, ChunkMessage)>,
    written: u64,
    /// The number of received snapshots that the host will still reject, as a disabled node would.
    rejections_left: u32,
    /// The data of the next snapshot.
    machine: &'static [u8],
    /// The file operations that wait while the disk is stalled.
    stalled: Option<Vec<FileWork>>,
}

fn options() -> (Options, ChunkOptions) {
    let mut options = Options::default();
    options.snapshot_entries = 4;
    options.snapshot_keep_entries = 0;
    options.snapshot_retry_ns = 100 * MS;
    (options, ChunkOptions { chunk_bytes: 64, resend_ns: 10 * MS, ..ChunkOptions::default() })
}

fn save(disk: &mut Vec<u8>, journal: &mut Journal) -> Vec<Input> {
    let Some(batch) = journal.next_batch() else { return Vec::new() };
    if batch.is_new_file() {
        disk.clear();
    }
    batch.pieces().for_each(|piece| disk.extend(piece));
    journal.synced(batch).unwrap()
}

impl Host {
    fn new(id: u64, members: Configuration) -> Self {
        let cluster = ClusterId(if members.is_blank() { 0 } else { 1 });
        let hard = HardState::new(cluster, GroupId(1), NodeId(id), Incarnation(1));
        Self::start(Journal::new(hard, members, id), BTreeMap::new(), Vec::new(), Instant(0))
    }

    fn start(
        mut journal: Journal,
        files: BTreeMap<SnapshotFile, Vec<u8>>,
        note: Vec<u8>,
        now: Instant,
    ) -> Self {
        let part = Partial::resume(&note, |file| files.get(&file).cloned());
        if let Some(part) = &part {
            journal.keep(part.stage);
        }
        let mut disk = Vec::new();
        save(&mut disk, &mut journal);

        let boot = journal.boot().unwrap();
        let identity: (NodeId, BootId) = (boot.hard_state.node, boot.boot_id);
        let (options, chunks) = options();
        let transfers = Transfers::new(chunks, identity, journal.new_stages().unwrap(), part);
        let node = Node::boot(options, boot, now).unwrap();

        Self {
            node,
            journal,
            disk,
            transfers,
            files,
            note,
            messages: Vec::new(),
            chunks: VecDeque::new(),
            written: 0,
            rejections_left: 0,
            machine: MACHINE,
            stalled: None,
        }
    }

    /// Restarts the host from the data that it has written.
    fn restart(self, now: Instant) -> Self {
        Self::start(Journal::open(&self.disk).unwrap(), self.files, self.note, now)
    }

    fn turn(&mut self, now: Instant) {
        let mut inputs = vec![Input::Tick];
        while !inputs.is_empty() {
            inputs.drain(..).for_each(|input| _ = self.node.step(now, input));
            self.drain_node(now, &mut inputs);
            self.drain_transfers(now, &mut inputs);
            inputs.extend(save(&mut self.disk, &mut self.journal));
        }
    }

    /// Executes the node's outputs, and adds the resulting reports to `inputs`.
    fn drain_node(&mut self, now: Instant, inputs: &mut Vec<Input>) {
        while let Some(output) = self.node.poll() {
            match output {
                Output::Persist(write) => self.journal.write(&write).unwrap(),
                Output::CompactTo(index) => self.journal.compact_to(index).unwrap(),
                Output::ReadEntries(request) => inputs.push(self.journal.answer(&request)),
                Output::Send(message) => self.messages.push(*message),
                Output::Apply(apply) => inputs.push(Input::Applied(apply.last())),
                Output::TakeSnapshot { id, meta } => {
                    let stage = self.journal.new_stage().unwrap();
                    self.files.insert(SnapshotFile(stage), self.machine.into());
                    let taken = SnapshotTaken::of(id, self.machine);
                    self.journal.snapshot_taken(stage, *meta, taken).unwrap();
                }
                Output::InstallSnapshot(meta) => inputs.push(self.journal.installed(&meta)),
                Output::SendSnapshot(send) => self.transfers.send(now, *send),
                Output::DiscardSnapshot(stage) => self.journal.discard(stage),
                _ => {}
            }
        }
    }

    /// Executes the outputs of the transfers, and adds their reports for the node to `inputs`.
    fn drain_transfers(&mut self, now: Instant, inputs: &mut Vec<Input>) {
        let node_state = |node: &Node| (node.origin(), node.term(), node.snapshot_above());
        while let Some(output) = self.transfers.poll(now, node_state(&self.node), &mut self.journal)
        {
            match output {
                TransferOutput::Send { to, message } => self.chunks.push_back((to, message)),
                TransferOutput::File(work) => self.submit(now, work),
                TransferOutput::Tell(input) => inputs.push(input),
                TransferOutput::Received(snapshot) if self.rejections_left > 0 => {
                    self.rejections_left -= 1;
                    self.journal.discard(snapshot.stage);
                }
                TransferOutput::Received(snapshot) => {
                    inputs.push(Input::SnapshotReceived(snapshot))
                }
            }
        }
    }

    fn submit(&mut self, now: Instant, work: FileWork) {
        if let Some(stalled) = &mut self.stalled {
            stalled.push(work);
        } else if let Some(report) = self.execute_file_work(work) {
            self.transfers.report(now, report);
        }
    }

    fn execute_file_work(&mut self, work: FileWork) -> Option<FileReport> {
        Some(match work {
            FileWork::Read { to, file, offset, len } => {
                let range = offset as usize..offset as usize + len as usize;
                let bytes = self.files.get(&file).and_then(|data| data.get(range));
                FileReport::Read { to, offset, bytes: bytes.map(|bytes| bytes.to_vec().into()) }
            }
            FileWork::Note(note) => {
                self.note = note.to_vec();
                return None;
            }
            FileWork::Write { file, offset, bytes } => {
                let data = self.files.entry(file).or_default();
                data.truncate(offset as usize);
                data.extend_from_slice(&bytes);
                self.written += bytes.len() as u64;
                FileReport::Written(file, data.len() as u64)
            }
            FileWork::Finish(file) => FileReport::Finished(file),
        })
    }
}

/// Returns a leader that has a snapshot and a new member that needs the snapshot.
fn leader_and_newcomer() -> ([Host; 2], Instant) {
    let [one, two] = [1, 2].map(NodeId);
    let mut now = Instant(0);
    let mut hosts =
        [Host::new(1, Configuration::new([one]).unwrap()), Host::new(2, Configuration::default())];
    while hosts[0].node.role() != Role::Leader {
        now = now.plus(50 * MS);
        hosts[0].turn(now);
    }

    for _ in 0..10 {
        hosts[0].node.propose(now, "x".into()).unwrap();
        hosts[0].turn(now);
    }

    let action =
        ConfigAction::AddLearner { node: two, incarnation: Incarnation(1), witness: false };
    hosts[0].node.change(now, ConfigChange { expect: None, action, force: false }).unwrap();
    (hosts, now)
}

/// Advances both hosts by one millisecond and delivers their messages. Every fifth chunk message is
/// dropped, and `sent` counts the chunk messages.
fn advance(hosts: &mut [Host; 2], now: &mut Instant, sent: &mut u64) {
    *now = now.plus(MS);
    hosts.iter_mut().for_each(|host| host.turn(*now));

    for (from, to) in [(0, 1), (1, 0)] {
        for message in std::mem::take(&mut hosts[from].messages) {
            let _refused = hosts[to].node.step(*now, Input::Receive(message.into()));
        }
        for (_, message) in std::mem::take(&mut hosts[from].chunks) {
            *sent += 1;
            if !sent.is_multiple_of(5) {
                let from = hosts[from].node.id();
                hosts[to].transfers.receive(*now, from, message);
            }
        }
    }
}

fn caught_up(hosts: &[Host; 2]) -> bool {
    hosts[1].node.applied() >= hosts[0].node.commit()
}

#[test]
fn a_newcomer_gets_a_snapshot_through_losses_and_a_restart() {
    let (mut hosts, mut now) = leader_and_newcomer();
    let mut sent = 0;
    let mut written = 0;
    let mut restarted = false;
    for _ in 0..20_000 {
        advance(&mut hosts, &mut now, &mut sent);
        if !restarted && hosts[1].written > MACHINE.len() as u64 / 2 {
            restarted = true;
            written = hosts[1].written;
            let [first, second] = hosts;
            hosts = [first, second.restart(now)];
        }
        // The last confirmation can be lost too, so the sender may finish after the receiver.
        if caught_up(&hosts) && hosts[0].transfers.deadline().is_none() {
            break;
        }
    }

    let newest = hosts[1].journal.snapshot().expect("n2 has received a snapshot");
    assert_eq!(hosts[1].files[&newest.file().unwrap()], MACHINE);
    assert_eq!(written + hosts[1].written, MACHINE.len() as u64, "nothing was written twice");
    assert!(restarted);
    assert_eq!(hosts[0].transfers.deadline(), None, "the sender has finished");
}

#[test]
fn a_discarded_snapshot_is_sent_again() {
    let (mut hosts, mut now) = leader_and_newcomer();
    hosts[1].rejections_left = 2;
    let mut sent = 0;
    let steps = (0..20_000).take_while(|_| {
        advance(&mut hosts, &mut now, &mut sent);
        !caught_up(&hosts)
    });
    assert!(steps.count() < 20_000, "n2 never caught up");
    assert_eq!(hosts[1].written, 3 * MACHINE.len() as u64);
}

#[test]
fn a_late_read_of_an_older_snapshot_does_not_enter_the_next_transfer() {
    let (mut hosts, mut now) = leader_and_newcomer();
    let mut sent = 0;
    let mut advance_until = |hosts: &mut [Host; 2], is_done: &dyn Fn(&[Host; 2]) -> bool| {
        let done = (0..200_000).find(|_| {
            advance(hosts, &mut now, &mut sent);
            is_done(hosts)
        });
        done.map(|_| now).expect("the transfer makes no progress")
    };
    let files_being_read = |host: &Host| {
        let reads = host.stalled.iter().flatten().filter_map(|work| match work {
            FileWork::Read { file, .. } => Some(*file),
            _ => None,
        });
        reads.collect::<BTreeSet<_>>().len()
    };

    hosts[0].stalled = Some(Vec::new());
    let now = advance_until(&mut hosts, &|hosts| files_being_read(&hosts[0]) == 1);

    hosts[0].machine = &[8; MACHINE.len()];
    for _ in 0..10 {
        hosts[0].node.propose(now, "x".into()).unwrap();
        hosts[0].turn(now);
    }
    hosts[0].node.step(now, Input::StepDown).unwrap(); // A new term starts a new transfer.
    let now = advance_until(&mut hosts, &|hosts| files_being_read(&hosts[0]) == 2);

    for work in hosts[0].stalled.take().unwrap() {
        hosts[0].submit(now, work);
    }
    advance_until(&mut hosts, &caught_up);
    assert_eq!(hosts[0].transfers.take_corrupt(), None);
    assert_eq!(hosts[1].written, MACHINE.len() as u64);
}
