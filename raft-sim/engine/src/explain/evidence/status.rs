//! Names the parts of a node's state that the `view` of a trace line leaves out.
//!
//! A part with its usual value, such as an empty queue, is left out. [`topic`] classifies a part by
//! the words in its name, and assumes membership if it knows none of them.

use std::collections::BTreeMap;

use raft_core::{HardState, Lifecycle, LogPosition, NoLease, Options, Role, driver::NodeState};

use super::{Field, NEW_DISK_MARK, Topic, nodes, plain};
use crate::{process::NodeView, units::time};

/// The parts of a node's state, by name.
#[derive(Debug, Default)]
pub(crate) struct Fields(pub(crate) BTreeMap<String, String>);

/// The start of the name of each part of the hard state that a node has asked its disk to store.
pub const STORED: &str = "stored ";
/// The start of the name of each option.
pub const OPTION: &str = "option ";

impl Fields {
    fn put(&mut self, name: impl ToString, value: impl ToString) {
        let value = value.to_string();
        if !value.is_empty() {
            self.0.insert(name.to_string(), value);
        }
    }

    fn put_if(&mut self, is_unusual: bool, name: impl ToString, value: impl ToString) {
        if is_unusual {
            self.put(name, value);
        }
    }

    fn count(&mut self, name: impl ToString, count: u64) {
        self.put_if(count > 0, name, count);
    }
}

/// Returns the topic of the part of the state called `name`.
pub fn topic(name: &str) -> Topic {
    const WORDS: &[(Topic, &[&str])] = &[
        (Topic::Snapshot, &["snapshot", "log base", "retained"]),
        (Topic::Transfer, &["transfer"]),
        (Topic::Read, &["lease", "reads", "promise", "stale"]),
        (Topic::Election, &["vote for", "votes", "election", "timer", "eligibility", "priority"]),
        (Topic::Machine, &["state machine", "appl"]),
        (Topic::Client, &["proposals", "label", "deferred", "request_timeout"]),
        (Topic::Disk, &["writes", "stall"]),
        (Topic::Replication, &["replication", "match", "next", "flight", "append", "known commit"]),
        (Topic::Lifecycle, &["lifecycle", "health", "lagging", "epoch", "mark", "level"]),
    ];

    let found = WORDS.iter().find(|(_, words)| words.iter().any(|word| name.contains(word)));
    found.map_or(Topic::Membership, |(topic, _)| *topic)
}

/// Returns the state that every system exposes. `has_timer` is whether the node has a deadline.
pub(crate) fn of_view(view: &NodeView, has_timer: bool) -> Fields {
    let mut fields = Fields::default();
    fields.put(Field::Voters, nodes(&view.voters));
    fields.put(Field::OutgoingVoters, nodes(&view.outgoing));
    fields.count("configuration index", view.configuration.0);
    fields.count(Field::LogBase, view.base.index.0);
    fields.put_if(!has_timer, Field::Timer, "not set");

    for peer in &view.peers {
        fields.put(Field::MatchIndex(peer.peer.0), peer.matched);
        fields.put(Field::NextIndex(peer.peer.0), peer.next);
        fields.count(Field::AppendsInFlight(peer.peer.0), peer.inflight);
    }
    fields
}

/// Adds the state that only a `raft-core` node exposes.
pub(crate) fn add_core(fields: &mut Fields, state: &NodeState) {
    let parts = state.configuration.parts();
    fields.put(Field::Learners, nodes(&parts.learners));
    fields.put("future learners", nodes(&parts.learners_next));
    fields.put("witnesses", nodes(&parts.witnesses));
    fields.put_if(state.configuration_index > state.commit, Field::Configuration, "uncommitted");
    fields.put(Field::Membership, state.membership);
    fields.put_if(!state.can_vote, Field::RightToVote, "withheld");
    fields.put_if(!state.options.can_lead, Field::Eligibility, "switched off");
    fields.put("incarnation", short(state.incarnation.0));
    fields.count("recovery epoch", state.origin.epoch.number);

    let halted = state.halted.map(|reason| reason.to_string());
    let why = halted.or(state.disabled.map(|reason| reason.to_string()));
    let why = why.map(|why| format!(" ({why})")).unwrap_or_default();
    let lifecycle = format!("{}{why}", state.lifecycle);
    fields.put_if(state.lifecycle != Lifecycle::Running, Field::Lifecycle, lifecycle);

    fields.put_if(state.role == Role::Candidate, "votes", nodes(&state.votes));
    fields.count(Field::SnapshotIndex, state.snapshot.0);
    fields.put_if(state.known_commit > state.commit, "known commit index", state.known_commit);
    fields.count("last label", state.last_label.unwrap_or(0));
    fields.put_if(state.last_label.is_none(), "last label", "unknown");
    fields.count("settings version", state.settings.version);
    fields.put("election timeout", time(state.settings.election_min_ns));
    if let Some(stall) = state.stall {
        fields.put(Field::Stall, stall);
    }
    if let Some(failure) = state.apply_halted {
        fields.put(Field::StateMachine, format!("failed at entry {}", failure.index));
    }

    fields.count(Field::PendingReads, state.reads);
    fields.count(Field::PendingProposals, state.proposals);
    fields.count(Field::WaitingProposals, state.waiting_proposals);
    fields.count(Field::PendingOperatorRequests, state.operations);
    fields.count(Field::WritesInFlight, state.writes);
    fields.count(Field::EntriesBeingApplied, state.applying);

    add_leadership(fields, state);
}

fn add_leadership(fields: &mut Fields, state: &NodeState) {
    if let Some(transfer) = state.transfer {
        let step = if transfer.told { "TimeoutNow sent" } else { "TimeoutNow not sent yet" };
        fields.put(Field::Transfer, format!("to {}, {step}", transfer.to));
    }

    match state.no_lease {
        None => fields.put(Field::Lease, "valid"),
        Some(NoLease::NotLeader | NoLease::SwitchedOff) => {}
        Some(NoLease::Expired { .. }) => fields.put(Field::Lease, "expired"),
        Some(why) => fields.put(Field::Lease, format!("none ({why})")),
    }

    for peer in &state.peers {
        let silent = if peer.silent { ", marked as silent" } else { "" };
        let replaced = if peer.is_replaced { NEW_DISK_MARK } else { "" };
        let mode = format!("in {} mode{silent}{replaced}", plain::words(&peer.state));
        fields.put(Field::Replication(peer.peer.0), mode);
        fields.count(format!("applied index for {}", peer.peer), peer.applied.0);
    }
}

/// Returns the options that decide when a node must act.
pub(crate) fn of_options(options: &Options) -> Fields {
    let mut fields = Fields::default();
    macro_rules! put {
        ($($name:ident)+; $($duration:ident)+) => {
            $(fields.put(format!("{OPTION}{}", stringify!($name)), options.$name);)+
            $(fields.put(format!("{OPTION}{}", stringify!($duration)), time(options.$duration));)+
        };
    }

    put!(
        inflight_messages_max inflight_bytes_max append_entries_max append_bytes_max
        snapshot_entries snapshot_keep_entries retained_entries_max snapshot_sends_max
        deferred_max lagging_entries level;
        snapshot_retry_ns transfer_timeout_ns request_timeout_ns
    );
    fields
}

/// Returns the parts of `hard` that an explanation shows in addition to the term and vote.
pub(crate) fn of_hard_state(hard: &HardState) -> Fields {
    let mut fields = Fields::default();
    let mut position = |name: &str, at: LogPosition| {
        fields.count(format!("{STORED}{name}"), at.index.0);
    };
    position("disk watermark", hard.mark);
    position("known commit index", hard.committed);
    position("index of the last configuration or settings entry", hard.marker);

    fields.count("stored index of its removal", hard.removed.0);
    fields.count("stored recovery epoch", hard.epoch.number);
    fields.put_if(hard.promise_ns > 0, Field::StoredVotePromise, time(hard.promise_ns));
    fields.put_if(hard.joined, "stored flag for a node that joined", "set");
    fields.put_if(hard.newcomer, "stored flag for a new member that has not caught up", "set");
    if let Some(reason) = hard.disabled {
        fields.put("stored lifecycle", format!("disabled ({reason})"));
    }
    fields
}

/// Formats a number that may be random, such as an incarnation, with at most four digits.
pub(super) fn short(number: u64) -> String {
    if number < 10_000 { number.to_string() } else { format!("…{:04}", number % 10_000) }
}
