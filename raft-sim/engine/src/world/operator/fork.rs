//! Tests forks at the end of a run: a copy of a node's disk must start its own group with the same
//! data.
//!
//! A minimal driver runs the copy in isolation, with instant writes and applies. The fork must
//! elect itself and commit its log, and its state machine must pass through exactly the state of
//! the original node.

use raft_core::{Incarnation, LogIndex, SnapshotMeta};

use crate::{
    oracle::{Fact, Observation, coverage::Point},
    process::{
        Effect, Entry, Input, Snapshot, Start,
        erased::{Erased, ProcessFns, Running},
    },
    units::Ns,
    workload::kv::Machine,
    world::{World, disk::Disk},
};

/// The number of steps after which a fork that has not caught up is considered stalled.
const STEPS_MAX: u64 = 1 << 20;

/// A forked copy of a node that runs in isolation.
struct ForkedNode {
    process: Running,
    disk: Disk<u64>,
    machine: Machine,
    now: Ns,
}

impl World<'_> {
    /// Forks the disk of node `n`, which must have applied all committed entries, and checks that
    /// the fork reaches the same state.
    pub(crate) fn fork(&mut self, n: usize) {
        let host = &self.hosts[n];
        let fork = ForkedNode::of(self.family, &self.start_of(n));
        match fork.and_then(|fork| fork.run_to(host.machine.applied(), host.machine.digest())) {
            Ok(()) => self.watch.see(Observation::Met { mark: Point::DiskForked }),
            Err(why) => self.report(n, Fact::ForkFailed(&why)),
        }
    }
}

impl ForkedNode {
    /// Forks the disk in `start` and boots a node from the copy.
    fn of(family: ProcessFns, start: &Start<'_>) -> Result<Self, String> {
        let (hard, fork_entry) = (family.fork)(start, 1)?;
        let mut disk = Disk::new();
        disk.image = start.image.clone();
        disk.image.hard = hard;
        disk.image.entries.push(fork_entry);

        let incarnation = Incarnation(start.incarnation.0 + 1);
        let start = Start { incarnation, boot: start.boot + 1, image: &disk.image, ..*start };
        let process =
            (family.boot)(&start).map_err(|refused| format!("does not start: {}", refused.0))?;

        let now = start.now;
        disk.begin_boot();
        let machine = disk.image.machine();
        Ok(Self { process, disk, machine, now })
    }

    /// Runs the fork until it has applied index `upto`, and checks that its state digest equals
    /// `state`.
    fn run_to(mut self, upto: LogIndex, state: u64) -> Result<(), String> {
        let mut steps = 0;
        while self.machine.applied() < upto {
            steps += 1;
            if steps > STEPS_MAX {
                return Err(format!("stalls at index {} of {upto}", self.machine.applied()));
            }
            match self.process.poll() {
                Some(effect) => self.execute(effect, upto)?,
                None => {
                    let deadline = self.process.deadline();
                    self.now = deadline.ok_or("has no timer set")?.max(self.now);
                    self.process.step(self.now, Input::Tick);
                }
            }
        }

        if self.machine.applied() != upto || self.machine.digest() != state {
            return Err(format!("has a different state at index {upto}"));
        }
        Ok(())
    }

    fn execute(&mut self, effect: Effect<Erased>, upto: LogIndex) -> Result<(), String> {
        let input = match effect {
            Effect::Persist { ack, hard, truncate_from, entries, snapshot } => {
                if snapshot.is_some() {
                    return Err("publishes a snapshot that it never received".to_owned());
                }
                self.disk.submit(ack, hard, truncate_from, entries, None)?;
                self.disk.complete(self.disk.sequence);
                while let Some(write) = self.disk.next_durable() {
                    self.disk.publish(write);
                }
                Input::Persisted(ack)
            }
            Effect::Apply { entries, skipped, .. } => {
                // Later entries exist only in the fork.
                for entry in entries.iter().filter(|entry| entry.position.index <= upto) {
                    self.apply(entry, skipped);
                }
                let Some(last) = entries.last() else { return Ok(()) };
                Input::Applied(last.position.index)
            }
            Effect::InstallSnapshot { meta } => self.install(&meta)?,
            Effect::ReadEntries { id, first, last, bytes_max } => {
                let entries = self.disk.read(first.0, last.0, bytes_max);
                Input::EntriesRead { id, entries }
            }
            Effect::TakeSnapshot { id, .. } => Input::SnapshotFailed { id },
            Effect::Halted(why) => return Err(format!("halts: {why}")),
            Effect::Rebuild => return Err("asks to rebuild its state machine".to_owned()),
            Effect::CompactTo(index) => return self.disk.compact_to(index),
            _ => return Ok(()),
        };

        self.process.step(self.now, input);
        Ok(())
    }

    fn apply(&mut self, entry: &Entry, skipped: bool) {
        let index = entry.position.index;
        if entry.kind == Entry::COMMAND && !skipped {
            self.machine.apply(index, &entry.payload);
        } else {
            self.machine.skip(index);
        }
    }

    fn install(&mut self, meta: &SnapshotMeta) -> Result<Input<Erased>, String> {
        let snapshot = self.disk.image.snapshot.as_ref();
        let snapshot = snapshot.filter(|snapshot| Snapshot::index(snapshot) == meta.index());
        let snapshot = snapshot.ok_or("installs a snapshot that its disk does not hold")?;
        self.machine = (*snapshot.machine).clone();
        Ok(Input::Applied(meta.index()))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_core::{LogPosition, NodeId, Term};

    use super::*;
    use crate::{
        process::{DiskImage, HardRecord, core::Core},
        schedule::swarm,
    };

    #[test]
    fn a_fork_with_a_shorter_log_or_another_state_is_detected() {
        let entry = |index: u64| Entry {
            position: LogPosition::new(Term(1), LogIndex(index)),
            kind: if index == 1 { Entry::NOOP } else { Entry::COMMAND },
            stamp: 0,
            label: 0,
            payload: if index == 1 { Bytes::new() } else { Bytes::from(vec![index as u8; 20]) },
        };
        let image = DiskImage {
            hard: HardRecord { term: Term(1), ..HardRecord::default() },
            entries: (1..=4).map(entry).collect(),
            ..DiskImage::default()
        };
        let mut machine = Machine::new();
        machine.skip(LogIndex(1));
        for at in 2..=4 {
            machine.apply(LogIndex(at), &entry(at).payload);
        }

        let plan = swarm::plan("calm", 1).unwrap();
        let start = Start {
            node: NodeId(2),
            voters: &[NodeId(1), NodeId(2), NodeId(3)],
            incarnation: Incarnation(1),
            boot: 1,
            seed: 1,
            now: 0,
            plan: &plan,
            command_bytes_max: 64,
            level: None,
            variant: 0,
            image: &image,
        };
        let run_to = |start: &Start<'_>, state| {
            ForkedNode::of(ProcessFns::of::<Core>(), start).unwrap().run_to(LogIndex(4), state)
        };

        assert_eq!(run_to(&start, machine.digest()), Ok(()));

        let other = run_to(&start, machine.digest() ^ 1).unwrap_err();
        assert_eq!(other, "has a different state at index 4");

        let shorter = DiskImage { entries: (1..=3).map(entry).collect(), ..image.clone() };
        let shorter = run_to(&Start { image: &shorter, ..start }, machine.digest());
        assert!(shorter.is_err(), "the fork's own entry is at index 4");
    }
}
