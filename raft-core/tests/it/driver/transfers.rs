//! Tests snapshot transfers between two drivers. A new member must receive a snapshot despite
//! message loss and a restart during the transfer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::{
    ClusterId, ConfigAction, ConfigChange, Configuration, Envelope, GroupId, HardState,
    Incarnation, Input, Instant, NodeId, Options, Output, Role,
    chunk::{ChunkMessage, ChunkOptions, Partial},
    driver::{FileReport, FileWork, Journal, SnapshotFile, TransferOutput, Transfers},
};

use crate::{driver::host::Host, rig::MS};

const MACHINE: &[u8] = &[7; 5_000];

/// A host that transfers snapshots in chunks.
struct Member {
    host: Host,
    transfers: Transfers,
    note: Vec<u8>,
    messages: Vec<Envelope>,
    chunks: VecDeque<(NodeId, ChunkMessage)>,
    written: u64,
    /// The number of received snapshots that the host will still reject, as a disabled node would.
    rejections_left: u32,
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

impl Member {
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

        let (options, chunks) = options();
        let mut host =
            Host { snapshots: files, machine: MACHINE, ..Host::start(journal, options, now) };
        let identity = (host.node.id(), host.node.status().boot);
        let transfers = Transfers::new(chunks, identity, host.journal.new_stages().unwrap(), part);

        Self {
            host,
            transfers,
            note,
            messages: Vec::new(),
            chunks: VecDeque::new(),
            written: 0,
            rejections_left: 0,
            stalled: None,
        }
    }

    /// Restarts the host from the data that it has written.
    fn restart(self, now: Instant) -> Self {
        Self::start(Journal::open(&self.host.file).unwrap(), self.host.snapshots, self.note, now)
    }

    fn turn(&mut self, now: Instant) {
        self.host.now = now;
        let mut inputs = vec![Input::Tick];
        while !inputs.is_empty() {
            for input in inputs {
                let _refused = self.host.node.step(now, input);
            }
            self.host.settle();

            for output in self.host.outbox.drain(..) {
                match output {
                    Output::Send(message) => self.messages.push(*message),
                    Output::SendSnapshot(send) => self.transfers.send(now, *send),
                    other => panic!("{other:?} needs no network"),
                }
            }
            inputs = self.drain_transfers(now);
        }
    }

    /// Executes the outputs of the transfers, and returns their reports for the node.
    fn drain_transfers(&mut self, now: Instant) -> Vec<Input> {
        let node = &self.host.node;
        let node_state = (node.origin(), node.term(), node.snapshot_above());

        let mut inputs = Vec::new();
        while let Some(output) = self.transfers.poll(now, node_state, &mut self.host.journal) {
            match output {
                TransferOutput::Send { to, message } => self.chunks.push_back((to, message)),
                TransferOutput::File(work) => self.submit(now, work),
                TransferOutput::Tell(input) => inputs.push(input),
                TransferOutput::Received(snapshot) if self.rejections_left > 0 => {
                    self.rejections_left -= 1;
                    self.host.journal.discard(snapshot.stage);
                }
                TransferOutput::Received(snapshot) => {
                    inputs.push(Input::SnapshotReceived(snapshot))
                }
            }
        }
        inputs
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
                let bytes = self.host.snapshots.get(&file).and_then(|data| data.get(range));
                FileReport::Read { to, offset, bytes: bytes.map(|bytes| bytes.to_vec().into()) }
            }
            FileWork::Note(note) => {
                self.note = note.to_vec();
                return None;
            }
            FileWork::Write { file, offset, bytes } => {
                let data = self.host.snapshots.entry(file).or_default();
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
fn leader_and_newcomer() -> ([Member; 2], Instant) {
    let [one, two] = [1, 2].map(NodeId);
    let mut now = Instant(0);
    let mut pair = [
        Member::new(1, Configuration::new([one]).unwrap()),
        Member::new(2, Configuration::default()),
    ];
    while pair[0].host.node.role() != Role::Leader {
        now = now.plus(50 * MS);
        pair[0].turn(now);
    }

    for _ in 0..10 {
        pair[0].host.node.propose(now, "x".into()).unwrap();
        pair[0].turn(now);
    }

    let action =
        ConfigAction::AddLearner { node: two, incarnation: Incarnation(1), witness: false };
    pair[0].host.node.change(now, ConfigChange { expect: None, action, force: false }).unwrap();
    (pair, now)
}

/// Advances both members by one millisecond and delivers their messages. Every fifth chunk message is
/// dropped, and `sent` counts the chunk messages.
fn advance(pair: &mut [Member; 2], now: &mut Instant, sent: &mut u64) {
    *now = now.plus(MS);
    pair.iter_mut().for_each(|member| member.turn(*now));

    for (from, to) in [(0, 1), (1, 0)] {
        for message in std::mem::take(&mut pair[from].messages) {
            let _refused = pair[to].host.node.step(*now, Input::Receive(message.into()));
        }
        for (_, message) in std::mem::take(&mut pair[from].chunks) {
            *sent += 1;
            if !sent.is_multiple_of(5) {
                let from = pair[from].host.node.id();
                pair[to].transfers.receive(*now, from, message);
            }
        }
    }
}

fn caught_up(pair: &[Member; 2]) -> bool {
    pair[1].host.node.applied() >= pair[0].host.node.commit()
}

#[test]
fn a_newcomer_gets_a_snapshot_through_losses_and_a_restart() {
    let (mut pair, mut now) = leader_and_newcomer();
    let mut sent = 0;
    let mut written = 0;
    let mut restarted = false;
    for _ in 0..20_000 {
        advance(&mut pair, &mut now, &mut sent);
        if !restarted && pair[1].written > MACHINE.len() as u64 / 2 {
            restarted = true;
            written = pair[1].written;
            let [first, second] = pair;
            pair = [first, second.restart(now)];
        }
        // The last confirmation can be lost too, so the sender may finish after the receiver.
        if caught_up(&pair) && pair[0].transfers.deadline().is_none() {
            break;
        }
    }

    let newest = pair[1].host.journal.snapshot().expect("n2 has received a snapshot");
    assert_eq!(pair[1].host.snapshots[&newest.file().unwrap()], MACHINE);
    assert_eq!(written + pair[1].written, MACHINE.len() as u64, "nothing was written twice");
    assert!(restarted);
    assert_eq!(pair[0].transfers.deadline(), None, "the sender has finished");
}

#[test]
fn a_discarded_snapshot_is_sent_again() {
    let (mut pair, mut now) = leader_and_newcomer();
    pair[1].rejections_left = 2;
    let mut sent = 0;
    let steps = (0..20_000).take_while(|_| {
        advance(&mut pair, &mut now, &mut sent);
        !caught_up(&pair)
    });
    assert!(steps.count() < 20_000, "n2 never caught up");
    assert_eq!(pair[1].written, 3 * MACHINE.len() as u64);
}

#[test]
fn a_late_read_of_an_older_snapshot_does_not_enter_the_next_transfer() {
    let (mut pair, mut now) = leader_and_newcomer();
    let mut sent = 0;
    let mut advance_until = |pair: &mut [Member; 2], is_done: &dyn Fn(&[Member; 2]) -> bool| {
        let done = (0..200_000).find(|_| {
            advance(pair, &mut now, &mut sent);
            is_done(pair)
        });
        done.map(|_| now).expect("the transfer makes no progress")
    };
    let files_being_read = |member: &Member| {
        let reads = member.stalled.iter().flatten().filter_map(|work| match work {
            FileWork::Read { file, .. } => Some(*file),
            _ => None,
        });
        reads.collect::<BTreeSet<_>>().len()
    };

    pair[0].stalled = Some(Vec::new());
    let now = advance_until(&mut pair, &|pair| files_being_read(&pair[0]) == 1);

    pair[0].host.machine = &[8; MACHINE.len()];
    for _ in 0..10 {
        pair[0].host.node.propose(now, "x".into()).unwrap();
        pair[0].turn(now);
    }
    pair[0].host.node.step(now, Input::StepDown).unwrap(); // A new term starts a new transfer.
    let now = advance_until(&mut pair, &|pair| files_being_read(&pair[0]) == 2);

    for work in pair[0].stalled.take().unwrap() {
        pair[0].submit(now, work);
    }
    advance_until(&mut pair, &caught_up);
    assert_eq!(pair[0].transfers.take_corrupt(), None);
    assert_eq!(pair[1].written, MACHINE.len() as u64);
}
