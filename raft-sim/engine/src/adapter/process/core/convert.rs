//! Converts between the inputs, outputs and entries of `raft-core` and those of the simulator.

use raft_core::{
    Bootstrap, Configuration, DeferredRefusal, Entries, EntryKind, FetchFailure, FetchId,
    HaltReason, HardState, Incarnation, Input as CoreInput, Instant, LogPosition, Outcome, Output,
    Priority, Proposal, ReadLevel, ReadRequest, ReceivedSnapshot, SendFailure, SnapshotId,
    SnapshotTaken, StageId, driver::NodeState,
};

use super::{Core, letter::Letter, operate::operation_of};
use crate::{
    process::{Changed, Effect, Ending, Entry, HardRecord, Input, Publish},
    workload::reads::{Level, Wanted},
};

pub(crate) fn entry_of(position: LogPosition, entry: &raft_core::Entry) -> Entry {
    Entry {
        position,
        kind: entry.kind.0,
        stamp: entry.stamp,
        label: entry.label,
        payload: entry.payload.clone(),
    }
}

fn entries_of(entries: &Entries) -> Vec<Entry> {
    let mut out = Vec::with_capacity(usize::try_from(entries.len()).unwrap_or(0));
    for run in entries.runs() {
        out.extend(run.iter().map(|entry| entry_of(entry.position, entry.entry)));
    }
    out
}

pub(crate) const fn record_of(hard: &HardState) -> HardRecord {
    HardRecord {
        term: hard.term,
        vote: hard.vote,
        promise: hard.promise_ns,
        cluster: hard.cluster,
        epoch: hard.epoch,
        disabled: hard.disabled,
        mark: hard.mark,
        joined: hard.joined,
    }
}

pub(super) fn content_of(entry: Entry) -> raft_core::Entry {
    raft_core::Entry {
        kind: EntryKind(entry.kind),
        stamp: entry.stamp,
        label: entry.label,
        payload: entry.payload,
    }
}

fn core_entries_of(entries: Vec<Entry>) -> Entries {
    let core = entries.into_iter().map(|entry| (entry.position, content_of(entry)));
    // If the entries have a gap, pass none, which makes the node halt.
    Entries::collect(core).unwrap_or_default()
}

fn request_of(wanted: Wanted) -> ReadRequest {
    let level = match wanted.level {
        Level::Linearizable => ReadLevel::Linearizable,
        Level::Lease => ReadLevel::Lease,
        Level::ThroughLog => ReadLevel::ThroughLog,
        Level::Local => ReadLevel::Local,
    };
    ReadRequest { level, min_index: wanted.least, deadline: wanted.deadline.map(Instant) }
}

fn ending_of(outcome: Outcome) -> Ending {
    match outcome {
        Outcome::Superseded => Ending::Superseded,
        Outcome::Unknown(_) => Ending::Unknown("leadership-lost"),
        Outcome::Refused(reason) => Ending::Refused(match reason {
            DeferredRefusal::DeadlinePassed => "deadline-passed",
            DeferredRefusal::ElectionLost => "election-lost",
            DeferredRefusal::NotLeader => "not-leader",
            _ => "other",
        }),
        _ => Ending::Unknown("other"),
    }
}

pub(super) fn changed_of(changed: raft_core::Changed) -> Changed {
    use raft_core::Changed as Core;
    let pairs = [
        (Core::TERM, Changed::TERM),
        (Core::VOTE, Changed::VOTE),
        (Core::ROLE, Changed::ROLE.and(Changed::PEERS)),
        (Core::LOG, Changed::LOG),
        (Core::DURABLE, Changed::DURABLE),
        (Core::COMMIT, Changed::COMMIT),
        (Core::APPLIED, Changed::APPLIED),
        (Core::PROGRESS, Changed::PEERS),
        (Core::LIFECYCLE, Changed::LIFECYCLE),
    ];
    pairs
        .iter()
        .filter(|(core, _)| changed.any(*core))
        .fold(Changed::default(), |sum, (_, ours)| sum.and(*ours))
}

impl Core {
    #[inline]
    pub(super) fn effect_of(&mut self, output: Output) -> Option<Effect<Self>> {
        Some(match output {
            Output::Persist(write) => {
                if let Some(hard) = write.hard_state() {
                    self.words.push((write.ack, hard.encode()));
                }
                Effect::Persist {
                    ack: write.ack,
                    hard: write.hard_state().map(record_of),
                    truncate_from: write.truncate_from(),
                    entries: entries_of(&write.entries),
                    snapshot: write.snapshot().map(|publish| {
                        Box::new(Publish {
                            stage: publish.stage.map(|stage| stage.0),
                            meta: publish.meta.clone(),
                            keep_log: publish.keep_log,
                        })
                    }),
                }
            }
            Output::Send(envelope) => Effect::Send {
                to: envelope.to,
                message: Letter::new(*envelope, self.peers.as_mut()),
            },
            Output::Apply(apply) => Effect::Apply {
                entries: entries_of(&apply.entries),
                first_ticket: apply.first_ticket.map(|ticket| ticket.0),
                skipped: apply.skipped,
            },
            Output::RoleChanged { role, term } => Effect::RoleChanged { role, term },
            Output::ReadReady { ticket, index, staleness_ns, .. } => {
                Effect::ReadReady { ticket: ticket.0, index, staleness: staleness_ns }
            }
            Output::ReadFailed { ticket, .. } => Effect::ReadFailed { ticket: ticket.0 },
            Output::Outcome { first, count, outcome } => {
                Effect::Ended { first_ticket: first.0, count, how: ending_of(outcome) }
            }
            Output::ReadEntries(read) => {
                self.fetches.push(read.id);
                Effect::ReadEntries {
                    id: read.id.number(),
                    first: read.first,
                    last: read.last,
                    bytes_max: read.bytes_max,
                }
            }
            Output::TakeSnapshot { id, meta } => {
                self.snapshots.push(id);
                Effect::TakeSnapshot { id: id.number(), meta }
            }
            Output::SendSnapshot(send) => {
                self.snapshots.push(send.id);
                Effect::SendSnapshot {
                    id: send.id.number(),
                    to: send.to,
                    term: send.term,
                    origin: send.origin,
                    from_disk: send.from_disk,
                    meta: Box::new(send.meta),
                }
            }
            Output::InstallSnapshot(meta) => Effect::InstallSnapshot { meta },
            Output::DiscardSnapshot(stage) => Effect::DiscardSnapshot { stage: stage.0 },
            Output::CompactTo(index) => Effect::CompactTo(index),
            Output::Admitted { deferred, ticket, .. } => {
                Effect::Admitted { deferred: deferred.0, ticket: ticket.0 }
            }
            Output::OperationEnded { ticket, result } => {
                Effect::OperationEnded { ticket: ticket.0, done: result.is_ok() }
            }
            Output::Halted(HaltReason::SkipDecided { .. }) => Effect::Rebuild,
            Output::Halted(reason) => Effect::Halted(reason.to_string()),
            Output::Note(note) => {
                self.notes.push(*note);
                return None;
            }
            Output::ConfigChanged(_) | Output::LifecycleChanged { .. } => return None,
        })
    }

    fn take_fetch(&mut self, id: u64) -> Option<FetchId> {
        let at = self.fetches.iter().position(|fetch| fetch.number() == id)?;
        Some(self.fetches.swap_remove(at))
    }

    fn take_snapshot_id(&mut self, id: u64) -> Option<SnapshotId> {
        let at = self.snapshots.iter().position(|pending| pending.number() == id)?;
        Some(self.snapshots.swap_remove(at))
    }

    #[inline]
    pub(super) fn input_of(&mut self, input: Input<Self>) -> Option<CoreInput> {
        Some(match input {
            Input::Tick => CoreInput::Tick,
            Input::Receive { message, .. } => {
                CoreInput::Receive(Box::new(message.read(self.peers.as_mut())?))
            }
            Input::Propose(payload) => CoreInput::Propose(payload),
            Input::ProposeWith(payload, offered) => CoreInput::ProposeWith(Box::new(Proposal {
                payload,
                priority: if offered.low { Priority::Low } else { Priority::High },
                deadline: offered.deadline.map(Instant),
                label: self.label_for(offered),
            })),
            Input::Read => CoreInput::Read,
            Input::ReadWith(wanted) => CoreInput::ReadWith(request_of(wanted)),
            Input::Persisted(ack) => CoreInput::Persisted(ack),
            Input::PersistFailed(ack) => CoreInput::PersistFailed(ack),
            Input::Applied(upto) => CoreInput::Applied(upto),
            Input::ApplyFailed(index) => CoreInput::ApplyFailed(index),
            Input::EntriesRead { id, entries } => CoreInput::EntriesRead {
                id: self.take_fetch(id)?,
                entries: core_entries_of(entries),
            },
            Input::EntriesReadBusy { id } => CoreInput::EntriesReadFailed {
                id: self.take_fetch(id)?,
                failure: FetchFailure::Busy,
            },
            Input::StepDown => CoreInput::StepDown,
            Input::SnapshotTaken { id, digest, size_bytes } => {
                let id = self.take_snapshot_id(id)?;
                CoreInput::SnapshotTaken(SnapshotTaken { id, digest, size_bytes })
            }
            Input::SnapshotFailed { id } => CoreInput::SnapshotFailed(self.take_snapshot_id(id)?),
            Input::SnapshotSent { id } => CoreInput::SnapshotSent(self.take_snapshot_id(id)?),
            Input::SnapshotSendFailed { id, overloaded } => CoreInput::SnapshotSendFailed {
                id: self.take_snapshot_id(id)?,
                failure: if overloaded { SendFailure::Overloaded } else { SendFailure::Failed },
            },
            Input::SnapshotReceived { stage, meta, from, term, origin, from_disk } => {
                let received = ReceivedSnapshot {
                    stage: StageId(stage),
                    meta: *meta,
                    from,
                    term,
                    origin,
                    from_disk,
                };
                CoreInput::SnapshotReceived(Box::new(received))
            }
            Input::Operate(operation) => {
                operation_of(&operation, &NodeState::of(&self.node), &self.planned)?
            }
            Input::Found { voters, after: position } => {
                let first = voters.into_iter().map(|node| (node, Incarnation(1)));
                let configuration = Configuration::with_lives(first).ok()?;
                CoreInput::Bootstrap(Box::new(Bootstrap {
                    configuration,
                    position,
                    settings: Some(self.planned),
                    stage: None,
                    digest: 0,
                    size_bytes: 0,
                }))
            }
            Input::Recover(plan) if plan.keep == self.node.id() => CoreInput::UnsafeRecover(plan),
            Input::Recover(plan) => CoreInput::AcceptRecovery(plan),
        })
    }
}
