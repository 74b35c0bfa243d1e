//! One replica of a Raft group, as the host sees it.
//!
//! The [`Group`] trait hides the state machine's types, so that the rest of the engine is compiled
//! only once.

mod comparison;
mod conflict;
mod joint;
mod machine_queue;
mod purges;
mod replica;
mod restart;
mod retries;
mod rules;
mod snapshot_builder;
mod snapshot_policy;
mod state_checks;
mod work;

use std::{
    any::Any,
    sync::{Arc, Mutex},
};

use bytes::{Bytes, BytesMut};
use raft_core::{
    Bootstrap, BootstrapError, ChangeError, ConfigChange, Envelope, Input, Instant, Node, NodeId,
    ReadEntries,
    client::protocol::Book,
    driver::{Batch, SnapshotFile, StoredSnapshot},
    rsm::{Adoption, ComparisonId, Syntax},
    server::Figure,
};

use self::comparison::Comparer;
pub(super) use self::{
    conflict::Conflict,
    replica::Replica,
    restart::{Recipe, Restart, capture_initial, reset},
    state_checks::{FinalStateJob, check_loaded},
};
use super::{
    ConnectionId, Level, Observer, Work,
    network::{Failure, comparison::ComparisonMessage},
    settings::Checks,
};
use crate::{Result, engine::Decision, request::command::CommandReply, store::Storage};

/// The sender of a request, to which the response must go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Caller {
    /// This process's handle, through the loopback.
    Handle,
    /// This process's administrative requests, which are encoded like those of a remote client.
    Admin,
    Remote(ConnectionId),
    /// A handle for a named group, by its connection and its number. Without a connection, the handle
    /// is in this process.
    Routed(Option<ConnectionId>, u64),
}

/// A caller, and the form in which it expects the response to one request.
#[derive(Clone, Copy)]
pub(super) struct Requester {
    caller: Caller,
    /// The encoding of the request. It is `None` for an encoded request without a stamp, and for a local
    /// read of this process's handle.
    encoding: Option<Syntax>,
}

/// Something that a group needs from its host.
pub(super) enum GroupOutput {
    Message(Box<Envelope>),
    /// An encoded frame of a snapshot transfer.
    Chunk(NodeId, Vec<u8>),
    /// A message of a comparison, which may be for this replica itself.
    Comparison(NodeId, Box<ComparisonMessage>),
    /// An encoded response.
    Response(Caller, Vec<u8>),
    Save(Box<Batch>),
    Read(ReadEntries),
    Run(Work),
    /// Creates work that needs the host's log.
    RunOnLog(Box<dyn FnOnce(Arc<Mutex<Storage>>) -> Work + Send>),
    Decided(Option<Level>, Box<Decision>),
    /// The digests of the state, which the host stores for a comparison after the next start.
    State(Bytes),
    /// The replicated address book, at the start and after each change.
    Addresses(Arc<Book>),
    /// The node's term, role, configuration or lifecycle has changed, or the group's encoding, or the
    /// findings of comparisons.
    Changed,
    /// The node is now a durable member of a group that it has bootstrapped.
    Bootstrapped,
}

pub(super) trait Group: Any + Send {
    fn node(&self) -> &Node;

    fn incarnation(&self) -> raft_core::Incarnation;

    /// Returns the application version of the state machine's code.
    fn version(&self) -> u32;

    /// Returns the application version of the group, as far as this replica has applied the log.
    fn cluster_version(&mut self) -> u32;

    /// Returns the encoded schema of the state machine, for the replica's peers.
    fn stated_schema(&self) -> Bytes;

    /// Describes how this replica and the peer that has `stated` its schema would misread each other.
    fn peer_conflict(&self, stated: &[u8]) -> Option<String>;

    /// Sets the terms on which a leader makes the group adopt the rules, or `None` unless all members
    /// know them.
    fn offer_rules(&mut self, terms: Option<Adoption>);

    /// Returns whether this replica has applied the entry that adopts the rules.
    fn has_rules(&self) -> bool;

    /// Returns whether this replica leads a group whose state machine uses the calendar.
    fn needs_calendar(&mut self) -> bool;

    /// Sets the time that the clocks of a majority of the voters have reached, if that is known.
    fn set_calendar(&mut self, now: Instant, unix_ms: Option<u64>);

    fn figures(&self) -> Vec<Figure>;

    /// Passes an input to the node, and returns the reason if the node rejects it.
    fn step(&mut self, now: Instant, input: Input) -> Result<(), raft_core::Rejected>;

    /// Handles an encoded frame of a snapshot transfer.
    fn on_peer_frame(&mut self, now: Instant, from: NodeId, frame: BytesMut)
    -> Result<(), Failure>;

    /// Tells a snapshot transfer to `peer` that its chunks may be lost. The group needs no turn for that.
    fn on_connection_lost(&mut self, now: Instant, peer: NodeId);

    /// Handles an encoded request.
    fn on_request(&mut self, now: Instant, from: Caller, frame: BytesMut) -> Result<(), Failure>;

    fn on_saved(&mut self, now: Instant, batch: Box<Batch>);

    /// Handles the result of a [`GroupOutput::Run`].
    fn on_finished(&mut self, now: Instant, result: Box<dyn Any + Send>);

    /// Handles the timers that have expired.
    fn tick(&mut self, now: Instant);

    /// Handles the requests of the local handle, and requests a snapshot if one is due. Call this
    /// before polling.
    fn begin_turn(&mut self, now: Instant);

    /// Drops the requests of the local handle in place of a turn. The handle repeats them.
    fn discard_local_requests(&mut self);

    /// Returns the next output.
    ///
    /// # Errors
    /// Returns the reason if the group cannot continue.
    fn poll(&mut self, now: Instant) -> Result<Option<GroupOutput>>;

    fn deadline(&self) -> Option<Instant>;

    /// Returns the time up to which ticks may be withheld in order to send fewer heartbeats.
    fn deadline_without_heartbeats(&self) -> Option<Instant>;

    /// Returns when a leader needs a tick to record replicated time, even if it is quiescent.
    fn clock_deadline(&self) -> Option<Instant>;

    /// Returns whether only heartbeats are left to do.
    fn is_quiescent(&self) -> bool;

    /// Returns whether the state machine is taking or installing a snapshot or computing a digest, or has
    /// only just finished that.
    fn is_in_upkeep(&self) -> bool;

    /// Returns whether responses wait for the local handle.
    fn has_local_answers(&self) -> bool;

    /// Returns whether any query waits for its result.
    fn has_reads(&self) -> bool;

    /// Starts to record the steps for [`Group::report_to`].
    fn record_steps(&mut self);

    /// Passes the steps since the last call to `observer`.
    fn report_to(&mut self, now: Instant, observer: &mut dyn Observer);

    fn bootstrap(&mut self, now: Instant, bootstrap: Bootstrap) -> Result<(), BootstrapError>;

    /// Proposes to raise the application version, and returns whether the node has accepted the proposal.
    fn propose_version(&mut self, now: Instant, version: u32) -> bool;

    /// Proposes an encoded command outside any session, and returns whether the node has accepted it.
    fn propose_command(&mut self, now: Instant, command: Bytes) -> bool;

    /// Begins a change of the membership, or returns the reason why that is impossible.
    fn change(&mut self, now: Instant, change: ConfigChange) -> Result<(), ChangeError>;

    /// Keeps a leader's joint configuration from waiting for `member`, which has lost its data.
    fn on_member_lost(&mut self, now: Instant, member: NodeId);

    /// Proposes a new replicated address book. The proposal may be lost.
    fn propose_addresses(&mut self, now: Instant, book: Book);

    /// Proposes an entry without a command, and returns whether the node has accepted it.
    fn propose_empty(&mut self, now: Instant) -> bool;

    fn newest_snapshot(&self) -> Option<&StoredSnapshot>;

    /// Arranges for a new snapshot if the corrupt `file` holds the newest one.
    fn replace_corrupt_snapshot(&mut self, now: Instant, file: SnapshotFile);

    /// Sends the newest snapshot to a member that has corrupt entries.
    fn send_snapshot(&mut self, now: Instant, to: NodeId);

    fn is_receiving_snapshot(&self) -> bool;

    /// Gives up the state machine for a new replica. The group must have ended, and must have no
    /// work in flight.
    fn release(&mut self) -> Option<Restart>;

    /// Proposes to skip an entry, or returns the reason why that is impossible.
    fn skip(&mut self, now: Instant, index: raft_core::LogIndex, digest: u64)
    -> Result<(), String>;

    fn comparer(&self) -> &Comparer;

    /// Sets how this replica checks its state machine without an operator's request.
    fn set_checks(&mut self, checks: Checks);

    /// Resumes with the findings of comparisons that the host has stored before a restart.
    fn restore_findings(&mut self, stored: &Bytes);

    /// Stops the replica before its first output if it has halted at this `conflict` before a restart.
    fn restore_conflict(&mut self, conflict: Option<Conflict>);

    /// Handles an operator's request for a new comparison, or for the result of `awaited`.
    fn compare(&mut self, awaited: Option<ComparisonId>) -> CommandReply;

    fn on_comparison(&mut self, now: Instant, from: NodeId, message: ComparisonMessage);

    /// Sets whether only the commands that free space are accepted.
    fn set_out_of_space(&mut self, is_out_of_space: bool);

    /// Divides the host's budget for its log among this group and `others`.
    fn share_retention_with(&mut self, others: u32);

    /// Evicts the cached entries beyond `bytes_max` that the replica no longer needs.
    fn limit_cache(&mut self, bytes_max: u64);

    /// Starts to transfer leadership before a shutdown.
    fn retire(&mut self, now: Instant);

    fn has_retired(&self, now: Instant) -> bool;

    /// Makes the replica compare its state with the encoded one that it had before its restart.
    fn expect_state(&mut self, final_state: &[u8]);

    /// Returns the job that describes the state for [`Group::expect_state`], if that is possible.
    fn final_state(&self) -> Option<FinalStateJob>;

    /// Shuts the node down, and returns the final response for each caller that still waits.
    fn end(&mut self, now: Instant) -> Vec<(Caller, Vec<u8>)>;
}

impl GroupOutput {
    fn decided(decision: Decision) -> Self {
        Self::Decided(decision.level(), Box::new(decision))
    }
}
