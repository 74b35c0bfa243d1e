//! A record of the outputs of one server, for tests to inspect.

use raft_core::{
    Apply, ConfigChanged, DisableReason, Lifecycle, LogIndex, Note, OperationFailure,
    OperationTicket, Outcome, Output, Persist, ReadFailure, ReadLevel, ReadTicket, Role,
    SendSnapshot, SnapshotId, SnapshotMeta, StageId, Term, Ticket,
};

/// The outputs of one server over all its boots, by kind and oldest first.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Every `Persist`.
    pub writes: Vec<Persist>,
    /// Every `Apply`.
    pub applies: Vec<Apply>,
    /// The reads that the node reported as ready to serve (`Output::ReadReady`), each as its
    /// request handle, read index and term.
    pub ready: Vec<(ReadTicket, LogIndex, Term)>,
    /// The consistency mode and the staleness in nanoseconds of each read that the node reported as
    /// ready to serve (`Output::ReadReady`).
    pub freshness: Vec<(ReadLevel, Option<u64>)>,
    /// Every `ReadFailed`.
    pub failed_reads: Vec<(ReadTicket, ReadFailure)>,
    /// The proposals that ended without being applied on this node (`Output::Outcome`). Each item
    /// is a range: the first proposal's handle, the number of proposals, and whether they may still
    /// have taken effect.
    pub ends: Vec<(Ticket, u64, Outcome)>,
    /// The role and term of every `RoleChanged`.
    pub roles: Vec<(Role, u64)>,
    /// Every `Note`.
    pub notes: Vec<Note>,
    /// Every `TakeSnapshot`.
    pub asked_takes: Vec<(SnapshotId, SnapshotMeta)>,
    /// Every `SendSnapshot`.
    pub sends: Vec<SendSnapshot>,
    /// Every `InstallSnapshot`.
    pub installs: Vec<SnapshotMeta>,
    /// Every `DiscardSnapshot`.
    pub discards: Vec<StageId>,
    /// The index of every `CompactTo`.
    pub compactions: Vec<u64>,
    /// Every `ConfigChanged`.
    pub configs: Vec<ConfigChanged>,
    /// Every `OperationEnded`.
    pub operations: Vec<(OperationTicket, Result<LogIndex, OperationFailure>)>,
    /// The queued proposals that were later appended to the log (`Output::Admitted`), each as its
    /// provisional handle, final handle and log index.
    pub admitted: Vec<(Ticket, Ticket, LogIndex)>,
    /// Every `LifecycleChanged`.
    pub lifecycles: Vec<(Lifecycle, Option<DisableReason>)>,
}

impl History {
    pub(crate) fn record(&mut self, output: &Output) {
        match output {
            Output::Persist(write) => self.writes.push(write.clone()),
            Output::Apply(apply) => self.applies.push(apply.clone()),
            Output::TakeSnapshot { id, meta } => self.asked_takes.push((*id, (**meta).clone())),
            Output::InstallSnapshot(meta) => self.installs.push((**meta).clone()),
            Output::SendSnapshot(send) => self.sends.push((**send).clone()),
            Output::DiscardSnapshot(stage) => self.discards.push(*stage),
            Output::CompactTo(upto) => self.compactions.push(upto.0),
            Output::LifecycleChanged { lifecycle, reason } => {
                self.lifecycles.push((*lifecycle, *reason));
            }
            Output::ConfigChanged(changed) => self.configs.push((**changed).clone()),
            Output::OperationEnded { ticket, result } => self.operations.push((*ticket, *result)),
            Output::Admitted { deferred, ticket, index } => {
                self.admitted.push((*deferred, *ticket, *index));
            }
            Output::ReadReady { ticket, index, term, level, staleness_ns } => {
                self.ready.push((*ticket, *index, *term));
                self.freshness.push((*level, *staleness_ns));
            }
            Output::ReadFailed { ticket, reason } => self.failed_reads.push((*ticket, *reason)),
            Output::Outcome { first, count, outcome } => self.ends.push((*first, *count, *outcome)),
            Output::RoleChanged { role, term } => self.roles.push((*role, term.0)),
            Output::Note(note) => self.notes.push(**note),
            // These are visible in the network and in the server's own fields.
            Output::Send(_) | Output::ReadEntries(_) | Output::Halted(_) => {}
        }
    }
}
