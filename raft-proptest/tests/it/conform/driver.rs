//! Runs the driver conformance tests on a correct driver with snapshots, and on variants with
//! injected bugs.

use raft_core::{
    Apply, Boot, HardState, Input, Instant, Node, NodeId, Options, Output, ReceivedSnapshot,
    SendFailure, SnapshotTaken, StageId,
    driver::{Journal, SnapshotFile, StoredSnapshot},
};
use raft_proptest::conform::{
    Disk, Kit, Promise, Result,
    driver::{Driver, Letter, new_disk},
};

use crate::{is_full_size, sized};

/// A wrong state is found either on its node or, after a snapshot, on the node that loads it.
const WRONG_STATE: &[Promise] = &[Promise::SameHistory, Promise::SnapshotIsReplay];

#[derive(Clone, Copy, PartialEq)]
enum Bug {
    None,
    ReportsBeforeItSyncs,
    ReportsBeforeItExecutes,
    AppliesOutOfOrder,
    RepeatsAfterARestart,
    LeavesOutACommand,
    DropsAllVotes,
    SnapshotIsEmpty,
    KeepsOnlyTermAndVote,
    SyncsHardStateSeparately,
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

        let mut boot = journal.boot()?;
        let stored = &boot.hard_state;
        let mut hard = stored.clone();
        if bug == Bug::KeepsOnlyTermAndVote {
            hard = new_disk(id).0;
            (hard.term, hard.vote) = (stored.term, stored.vote);
        } else if let Some(file) = disk.read("hard")? {
            hard = HardState::decode(file.into())?;
        }
        if hard != *stored {
            let (members, snapshot) =
                (boot.configuration.clone(), journal.log().snapshot().cloned());
            let log = journal.log().runs().flat_map(|run| run.iter());
            let log = log.map(|stored| (stored.position, stored.entry));
            boot = Boot::from_log(boot.boot_id, boot.seed, hard, members, snapshot, log);
        }

        let node = Node::boot(Options::default(), boot, now)?;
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
                let is_empty = self.bug == Bug::SnapshotIsEmpty;
                let data = if is_empty { Vec::new() } else { self.machine.clone().into_bytes() };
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

            let has_written = inputs.iter().any(|input| matches!(input, Input::Persisted(_)));
            if self.bug == Bug::SyncsHardStateSeparately && has_written {
                self.disk.create("hard.new")?;
                self.disk.append("hard.new", &self.journal.log().hard_state().encode())?;
                self.disk.sync("hard.new")?;
                self.disk.rename("hard.new", "hard")?;
                self.disk.sync_names()?;
            }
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
    for (bug, promises) in [
        (Bug::ReportsBeforeItSyncs, &[Promise::ReportedIsDurable][..]),
        (Bug::ReportsBeforeItExecutes, WRONG_STATE),
        (Bug::AppliesOutOfOrder, WRONG_STATE),
        (Bug::RepeatsAfterARestart, WRONG_STATE),
        (Bug::LeavesOutACommand, WRONG_STATE),
        (Bug::DropsAllVotes, &[Promise::GoesOn]),
        (Bug::SnapshotIsEmpty, &[Promise::SnapshotIsReplay]),
        (Bug::KeepsOnlyTermAndVote, &[Promise::AsWritten]),
        (Bug::SyncsHardStateSeparately, &[Promise::WritesInOrder, Promise::AsWritten]),
    ] {
        // Shrinking takes seconds for each bug.
        let is_sample = matches!(bug, Bug::KeepsOnlyTermAndVote | Bug::SyncsHardStateSeparately);
        if !is_full_size() && !is_sample {
            continue;
        }

        let open = |id, disk, now| TestDriver::open(id, disk, now, bug);
        let broken = Kit::default().driver(open).expect_err("the kit accepted a faulty driver");
        println!("{broken}");
        assert!(promises.contains(&broken.promise), "{broken}");
    }
}
