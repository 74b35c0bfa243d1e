//! Runs the driver conformance tests on a correct driver with snapshots, and on variants with
//! injected bugs.

use raft_core::{
    Apply, Input, Instant, Node, NodeId, Options, Output, ReceivedSnapshot, SendFailure,
    SnapshotTaken, StageId,
    driver::{Journal, SnapshotFile, StoredSnapshot},
};
use raft_proptest::conform::{
    Disk, Kit, Promise, Result,
    driver::{Driver, Letter, Step::*, new_disk, play},
};

use super::assert_caught;
use crate::{is_full_size, sized};

#[derive(Clone, Copy, PartialEq)]
enum Bug {
    None,
    ReportsBeforeItSyncs,
    ReportsBeforeItExecutes,
    AppliesOutOfOrder,
    RepeatsAfterARestart,
    LeavesOutACommand,
    DropsAllVotes,
}

struct TestDriver {
    disk: Disk,
    journal: Journal,
    node: Node,
    machine: String,
    /// Commands whose execution a buggy driver has postponed.
    postponed: String,
    sent: Vec<Letter>,
    bug: Bug,
}

fn save(disk: &Disk, journal: &mut Journal, bug: Bug) -> Result<Vec<Input>> {
    let Some(batch) = journal.next_batch() else { return Ok(Vec::new()) };
    if batch.is_new_file() {
        disk.create("new")?;
        batch.pieces().try_for_each(|piece| disk.append("new", &piece))?;
        disk.sync("new")?;
        disk.rename("new", "journal")?;
        disk.sync_names()?;
    } else {
        batch.pieces().try_for_each(|piece| disk.append("journal", &piece))?;
        if bug != Bug::ReportsBeforeItSyncs {
            disk.sync("journal")?;
        }
    }

    Ok(journal.synced(batch)?)
}

fn load(disk: &Disk, snapshot: Option<&StoredSnapshot>) -> Result<String> {
    let Some(snapshot) = snapshot else { return Ok(String::new()) };
    let data = match snapshot.file() {
        Some(file) => disk.read(&file.to_string())?.unwrap_or_default(),
        None => Vec::new(),
    };
    if snapshot.is_whole(&data) { Ok(String::from_utf8(data)?) } else { Err("damaged".into()) }
}

impl TestDriver {
    fn open(id: NodeId, disk: Disk, now: Instant, bug: Bug) -> Result<Self> {
        let (hard, members) = new_disk(id);
        let mut journal = match disk.read("journal")? {
            Some(file) => Journal::open(&file)?,
            None => Journal::new(hard, members, id.0),
        };

        let mut machine = load(&disk, journal.snapshot())?;
        if bug == Bug::RepeatsAfterARestart {
            // The bug: restore the state machine from disk without reporting its applied index to
            // the node.
            machine = disk.read("machine")?.map_or(Ok(machine), String::from_utf8)?;
        }
        save(&disk, &mut journal, Bug::None)?;

        let mut options = Options::default();
        options.snapshot_entries = 5;
        options.snapshot_keep_entries = 0;
        options.retained_entries_max = 5;
        let node = Node::boot(options, journal.boot()?, now)?;
        Ok(Self { disk, journal, node, machine, postponed: String::new(), sent: Vec::new(), bug })
    }

    fn store(&mut self, data: &[u8]) -> Result<StageId> {
        let stage = self.journal.new_stage()?;
        let name = SnapshotFile(stage).to_string();
        self.disk.append(&name, data)?;
        self.disk.sync(&name)?;
        self.disk.sync_names()?;
        Ok(stage)
    }

    fn apply(&mut self, apply: &Apply) -> Result {
        let commands = apply.commands().map(|(_, command)| command.entry.payload.clone());
        let mut commands: Vec<_> = commands.collect();
        match self.bug {
            Bug::AppliesOutOfOrder => commands.reverse(),
            Bug::LeavesOutACommand if commands.len() > 1 => _ = commands.remove(0),
            _ => {}
        }

        let postpones = self.bug == Bug::ReportsBeforeItExecutes;
        let machine = if postpones { &mut self.postponed } else { &mut self.machine };
        for command in commands {
            *machine += std::str::from_utf8(&command)?;
        }

        if self.bug == Bug::RepeatsAfterARestart {
            self.disk.create("machine")?;
            self.disk.append("machine", self.machine.as_bytes())?;
            self.disk.sync("machine")?;
            self.disk.sync_names()?;
        }
        Ok(())
    }

    fn execute(&mut self, output: Output) -> Result<Option<Input>> {
        match output {
            Output::Persist(write) => self.journal.write(&write)?,
            Output::CompactTo(index) => self.journal.compact_to(index)?,
            Output::ReadEntries(request) => return Ok(Some(self.journal.answer(&request))),
            Output::Send(vote)
                if self.bug == Bug::DropsAllVotes && vote.message.name() == "VoteReply" => {}
            Output::Send(message) => self.sent.push(Letter::Message(message)),
            Output::Apply(apply) => {
                self.apply(&apply)?;
                return Ok(Some(Input::Applied(apply.last())));
            }
            Output::TakeSnapshot { id, meta } => {
                let data = self.machine.clone().into_bytes();
                let taken = SnapshotTaken::of(id, &data);
                let stage = self.store(&data)?;
                self.journal.snapshot_taken(stage, *meta, taken)?;
            }
            Output::DiscardSnapshot(stage) => self.journal.discard(stage),
            Output::SendSnapshot(send) => {
                let Some(found) = self.journal.snapshot_of(&send.meta) else {
                    let failure = SendFailure::Failed;
                    return Ok(Some(Input::SnapshotSendFailed { id: send.id, failure }));
                };

                let data = load(&self.disk, Some(found))?.into_bytes();
                let to = send.to;
                let snapshot = Box::new(send.received(self.node.id(), StageId(0)));
                self.sent.push(Letter::Snapshot { to, snapshot, data });
            }
            Output::InstallSnapshot(meta) => {
                self.machine = load(&self.disk, self.journal.snapshot_of(&meta))?;
                return Ok(Some(self.journal.installed(&meta)));
            }
            Output::Halted(reason) => return Err(reason.to_string().into()),
            _ => {}
        }
        Ok(None)
    }
}

impl Driver for TestDriver {
    fn step(&mut self, now: Instant, input: Input) -> Result {
        self.machine += &std::mem::take(&mut self.postponed);

        let mut inputs = vec![input];
        while !inputs.is_empty() {
            for input in inputs.drain(..) {
                let _rejected = self.node.step(now, input);
            }
            while let Some(output) = self.node.poll() {
                if let Some(report) = self.execute(output)? {
                    inputs.push(report);
                }
            }
            inputs.extend(save(&self.disk, &mut self.journal, self.bug)?);
        }
        Ok(())
    }

    fn node(&self) -> &Node {
        &self.node
    }

    fn machine(&self) -> String {
        self.machine.clone()
    }

    fn sent(&mut self) -> Vec<Letter> {
        std::mem::take(&mut self.sent)
    }

    fn receive_snapshot(
        &mut self,
        now: Instant,
        mut snapshot: ReceivedSnapshot,
        data: Vec<u8>,
    ) -> Result {
        snapshot.stage = self.store(&data)?;
        let stage = snapshot.stage;
        if self.node.step(now, Input::SnapshotReceived(Box::new(snapshot))).is_err() {
            self.journal.discard(stage);
        }
        self.step(now, Input::Tick)
    }
}

#[test]
fn a_correct_driver_passes() {
    let kit = Kit::default().cases(sized(256));
    kit.driver(|id, disk, now| TestDriver::open(id, disk, now, Bug::None)).unwrap();
}

#[test]
fn each_driver_bug_violates_the_expected_guarantee() {
    let batch_then_crash = [Propose, Propose, Run(8), Crash(1, 0, 1)];
    let apply_then_crash = [Propose, Run(12), Crash(1, 0, 1)];

    for (bug, promise, steps, steps_max) in [
        (Bug::ReportsBeforeItSyncs, Promise::ReportedIsDurable, &[Crash(1, 0, 0)][..], 2),
        (Bug::ReportsBeforeItExecutes, Promise::ReportedIsExecuted, &[Propose], 4),
        (Bug::AppliesOutOfOrder, Promise::AppliedInOrder, &batch_then_crash, 4),
        (Bug::RepeatsAfterARestart, Promise::AppliedOnce, &apply_then_crash, 4),
        (Bug::LeavesOutACommand, Promise::SameHistory, &batch_then_crash, 8),
        (Bug::DropsAllVotes, Promise::GoesOn, &[Propose], 1),
    ] {
        let open = |id, disk, now| TestDriver::open(id, disk, now, bug);
        assert_caught(play(open, steps), promise, steps_max);

        // Finding and shrinking those steps takes seconds for each bug.
        if is_full_size() || bug == Bug::ReportsBeforeItExecutes {
            assert_caught(Kit::default().driver(open), promise, steps_max);
        }
    }
}
