//! Collects the parts of a node's state that the `view` of a trace line leaves out.
//!
//! A part with its usual value, such as an empty queue, is left out.

use std::collections::BTreeMap;

use raft_core::{
    HardState, Lifecycle, Membership, NoLease, NodeId, Options, ProgressState, Role, Stall,
    driver::NodeState,
};

use super::{Field, Meaning, Mode};
use crate::process::NodeView;

/// The parts of a node's state.
#[derive(Debug, Default)]
pub(crate) struct Fields(pub(crate) BTreeMap<Field, Meaning>);

impl Fields {
    fn put(&mut self, field: Field, value: Meaning) {
        self.0.insert(field, value);
    }

    fn quote(&mut self, field: Field, value: impl ToString) {
        self.put(field, Meaning::Other(value.to_string()));
    }

    fn flag(&mut self, is_set: bool, field: Field, value: &str) {
        if is_set {
            self.quote(field, value);
        }
    }

    fn count(&mut self, field: Field, count: u64) {
        if count > 0 {
            self.put(field, Meaning::Number(count));
        }
    }

    fn nodes(&mut self, field: Field, nodes: &[NodeId]) {
        if !nodes.is_empty() {
            self.put(field, Meaning::Nodes(nodes.iter().map(|node| node.0).collect()));
        }
    }
}

/// Returns the state that every system exposes. `has_timer` is whether the node has a deadline.
pub(crate) fn of_view(view: &NodeView, has_timer: bool) -> Fields {
    let mut fields = Fields::default();
    fields.nodes(Field::Voters, &view.voters);
    fields.nodes(Field::OutgoingVoters, &view.outgoing);
    fields.count(Field::ConfigurationIndex, view.configuration.0);
    fields.count(Field::LogBase, view.base.index.0);
    fields.flag(!has_timer, Field::Timer, "not set");

    for peer in &view.peers {
        fields.put(Field::MatchIndex(peer.peer.0), Meaning::Number(peer.matched.0));
        fields.put(Field::NextIndex(peer.peer.0), Meaning::Number(peer.next.0));
        fields.count(Field::AppendsInFlight(peer.peer.0), peer.inflight);
    }
    fields
}

/// Adds the state that only a `raft-core` node exposes.
pub(crate) fn add_core(fields: &mut Fields, state: &NodeState) {
    let parts = state.configuration.parts();
    fields.nodes(Field::Learners, &parts.learners);
    fields.nodes(Field::FutureLearners, &parts.learners_next);
    fields.nodes(Field::Witnesses, &parts.witnesses);
    fields.flag(state.configuration_index > state.commit, Field::Configuration, "uncommitted");
    fields.put(Field::Membership, membership(state.membership));
    fields.flag(!state.can_vote, Field::RightToVote, "withheld");
    fields.flag(!state.options.can_lead, Field::Eligibility, "switched off");
    fields.put(Field::Incarnation, Meaning::Id(state.incarnation.0));
    fields.count(Field::RecoveryEpoch, state.origin.epoch.number);

    if state.lifecycle != Lifecycle::Running {
        let halted = state.halted.map(|reason| reason.to_string());
        let why = halted.or(state.disabled.map(|reason| reason.to_string()));
        let is_halted = state.lifecycle == Lifecycle::Halted;
        fields.put(
            Field::Lifecycle,
            Meaning::Lifecycle { name: state.lifecycle.to_string(), is_halted, why },
        );
    }
    if state.role == Role::Candidate {
        fields.nodes(Field::Votes, &state.votes);
    }

    fields.count(Field::SnapshotIndex, state.snapshot.0);
    if state.known_commit > state.commit {
        fields.count(Field::KnownCommit, state.known_commit.0);
    }
    match state.last_label {
        Some(label) => fields.count(Field::LastLabel, label),
        None => fields.quote(Field::LastLabel, "unknown"),
    }
    fields.count(Field::SettingsVersion, state.settings.version);
    fields.put(Field::ElectionTimeout, Meaning::Duration(state.settings.election_min_ns));

    match state.stall {
        Some(Stall::Store) => fields.put(Field::Stall, Meaning::StorageFull),
        Some(stall) => fields.quote(Field::Stall, stall),
        None => {}
    }
    if let Some(failure) = state.apply_halted {
        fields.put(Field::StateMachine, Meaning::FailedAt(failure.index.0));
    }

    fields.count(Field::PendingReads, state.reads);
    fields.count(Field::PendingProposals, state.proposals);
    fields.count(Field::WaitingProposals, state.waiting_proposals);
    fields.count(Field::PendingOperatorRequests, state.operations);
    fields.count(Field::WritesInFlight, state.writes);
    fields.count(Field::EntriesBeingApplied, state.applying);

    add_leadership(fields, state);
}

fn membership(membership: Membership) -> Meaning {
    match membership {
        Membership::Blank => Meaning::Blank,
        Membership::Voter => Meaning::Voter,
        Membership::Witness => Meaning::Witness,
        Membership::Removed => Meaning::Removed,
        other => Meaning::Other(other.to_string()),
    }
}

fn add_leadership(fields: &mut Fields, state: &NodeState) {
    if let Some(transfer) = state.transfer {
        let step = if transfer.told { "TimeoutNow sent" } else { "TimeoutNow not sent yet" };
        fields.quote(Field::Transfer, format!("to {}, {step}", transfer.to));
    }

    match state.no_lease {
        None => fields.quote(Field::Lease, "valid"),
        Some(NoLease::NotLeader | NoLease::SwitchedOff) => {}
        Some(NoLease::Expired { .. }) => fields.quote(Field::Lease, "expired"),
        Some(why) => fields.quote(Field::Lease, format!("none ({why})")),
    }

    for peer in &state.peers {
        let mode = match peer.state {
            ProgressState::Replicate => Mode::Replicate,
            ProgressState::Snapshot => Mode::Snapshot,
            ProgressState::Probe => Mode::Probe,
        };
        let replication =
            Meaning::Replication { mode, is_silent: peer.silent, has_new_disk: peer.is_replaced };
        fields.put(Field::Replication(peer.peer.0), replication);
        fields.count(Field::AppliedIndex(peer.peer.0), peer.applied.0);
    }
}

/// Returns the options that decide when a node must act.
pub(crate) fn of_options(options: &Options) -> Fields {
    let mut fields = Fields::default();
    fields.quote(Field::InflightMessagesMax, options.inflight_messages_max);
    fields.quote(Field::InflightBytesMax, options.inflight_bytes_max);
    fields.quote(Field::AppendEntriesMax, options.append_entries_max);
    fields.quote(Field::AppendBytesMax, options.append_bytes_max);
    fields.quote(Field::SnapshotEntries, options.snapshot_entries);
    fields.quote(Field::SnapshotKeepEntries, options.snapshot_keep_entries);
    fields.quote(Field::RetainedEntriesMax, options.retained_entries_max);
    fields.quote(Field::SnapshotSendsMax, options.snapshot_sends_max);
    fields.quote(Field::DeferredMax, options.deferred_max);
    fields.quote(Field::LaggingEntries, options.lagging_entries);
    fields.quote(Field::Level, options.level);

    fields.put(Field::SnapshotRetry, Meaning::Duration(options.snapshot_retry_ns));
    fields.put(Field::TransferTimeout, Meaning::Duration(options.transfer_timeout_ns));
    fields.put(Field::RequestTimeout, Meaning::Duration(options.request_timeout_ns));
    fields
}

/// Returns the parts of `hard` that an explanation shows in addition to the term and vote.
pub(crate) fn of_hard_state(hard: &HardState) -> Fields {
    let mut fields = Fields::default();
    fields.count(Field::StoredWatermark, hard.mark.index.0);
    fields.count(Field::StoredCommit, hard.committed.index.0);
    fields.count(Field::StoredMarker, hard.marker.index.0);
    fields.count(Field::StoredRemoval, hard.removed.0);
    fields.count(Field::StoredEpoch, hard.epoch.number);
    fields.flag(hard.joined, Field::StoredJoined, "set");
    fields.flag(hard.newcomer, Field::StoredNewcomer, "set");

    if hard.promise_ns > 0 {
        fields.put(Field::StoredVotePromise, Meaning::Duration(hard.promise_ns));
    }
    if let Some(reason) = hard.disabled {
        fields.quote(Field::StoredLifecycle, format!("disabled ({reason})"));
    }
    fields
}

/// Formats a number that may be random, such as an incarnation, with at most four digits.
pub(super) fn short(number: u64) -> String {
    if number < 10_000 { number.to_string() } else { format!("…{:04}", number % 10_000) }
}
