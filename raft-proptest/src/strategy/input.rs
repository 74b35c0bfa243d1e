//! Strategies for moves, which describe the next valid or invalid event for a single node.
//!
//! Most inputs respond to a request from the node, such as a write, an apply batch or a log read. A
//! move selects a pending request and specifies whether the response is correct. A move that does
//! not apply does nothing, so any list of moves is valid and stays valid when it is shrunk.

use proptest::{prelude::*, sample::Index};

use super::message::{self, Sketch};

/// The change of the clock before a tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pass {
    /// Advances the clock by this many microseconds.
    Micros(u64),
    /// Advances the clock to the node's next deadline.
    ToDeadline,
    /// Sets the clock back by this many microseconds, for one tick only.
    Back(u64),
}

/// A report from the disk about the node's writes.
#[derive(Clone, Copy, Debug)]
pub enum Disk {
    /// Acknowledges the oldest pending write.
    Oldest,
    /// Acknowledges the selected pending write, possibly out of order.
    Any(Index),
    /// Acknowledges all pending writes.
    All,
    /// Repeats an earlier acknowledgement.
    Again(Index),
    /// Acknowledges a write from an earlier boot.
    Foreign,
    /// Acknowledges a write that was never issued. The node must halt.
    NeverIssued,
    /// Reports that the oldest pending write failed. The node must halt.
    Failed,
}

/// A report from the state machine about applied entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Machine {
    /// Reports the oldest pending batch as applied.
    Next,
    /// Reports all emitted entries as applied.
    All,
    /// Reports an index as applied that the node has not emitted for apply.
    TooFar,
    /// Reports the index before the node's applied index, as an outdated report would.
    Again,
}

/// The log store's response to a request to read entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetched {
    /// Returns all requested entries.
    Right,
    /// Returns only the first requested entry.
    First,
    /// Reports that the store is temporarily busy.
    Busy,
    /// Responds with the id of a request that is not pending.
    UnknownId,
    /// Returns no entries. The node must halt.
    Nothing,
    /// Returns entries with the wrong term. The node must halt.
    WrongTerm,
    /// Reports that the store has failed permanently. The node must halt.
    Broken,
}

/// One event in a test of a single node.
#[derive(Clone, Debug)]
pub enum Move {
    /// Changes the clock and ticks the node.
    Tick(Pass),
    /// Delivers a message.
    Receive(Sketch),
    /// Proposes a command with a payload of this many bytes.
    Propose(usize),
    /// Requests a linearizable read.
    Read,
    /// Delivers a report from the disk.
    Disk(Disk),
    /// Delivers a report from the state machine.
    Machine(Machine),
    /// Responds to the selected pending request to read log entries.
    Fetched(Index, Fetched),
    /// Asks the node to step down as leader.
    StepDown,
    /// Polls the node until it has no more outputs.
    Settle,
    /// Polls the node for at most this many outputs.
    Pop(u8),
    /// Expires the election timeout, completes all writes immediately, and makes every other voter
    /// grant its vote.
    Elect,
    /// Crashes and restarts the node. This many of its pending writes survive.
    Restart(u8),
    /// Notifies the node that its process is shutting down.
    Shutdown,
}

fn tick() -> impl Strategy<Value = Pass> {
    prop_oneof![
        4 => (0..60_000_u64).prop_map(Pass::Micros),
        3 => Just(Pass::ToDeadline),
        1 => (0..1_000_000_u64).prop_map(Pass::Back),
    ]
}

fn orderly() -> impl Strategy<Value = Move> {
    prop_oneof![
        3 => tick().prop_map(Move::Tick),
        5 => message::valid().prop_map(Move::Receive),
        1 => message::stale().prop_map(Move::Receive),
        6 => (0..49_usize).prop_map(Move::Propose),
        2 => Just(Move::Read),
        4 => Just(Move::Disk(Disk::Oldest)),
        2 => any::<Index>().prop_map(|which| Move::Disk(Disk::Any(which))),
        2 => Just(Move::Disk(Disk::All)),
        2 => Just(Move::Machine(Machine::Next)),
        1 => Just(Move::Machine(Machine::All)),
        3 => (any::<Index>(), prop_oneof![
            4 => Just(Fetched::Right),
            1 => Just(Fetched::First),
            1 => Just(Fetched::Busy),
        ]).prop_map(|(which, how)| Move::Fetched(which, how)),
        8 => Just(Move::Settle),
        2 => (1..4_u8).prop_map(Move::Pop),
        2 => Just(Move::Elect),
        1 => (0..5_u8).prop_map(Move::Restart),
    ]
}

fn hostile() -> impl Strategy<Value = Move> {
    prop_oneof![
        16 => message::hostile().prop_map(Move::Receive),
        2 => any::<Index>().prop_map(|which| Move::Disk(Disk::Again(which))),
        2 => Just(Move::Disk(Disk::Foreign)),
        2 => Just(Move::Machine(Machine::TooFar)),
        2 => Just(Move::Machine(Machine::Again)),
        2 => any::<Index>().prop_map(|which| Move::Fetched(which, Fetched::UnknownId)),
        1 => (49..200_usize).prop_map(Move::Propose),
        1 => Just(Move::StepDown),
    ]
}

fn fatal() -> impl Strategy<Value = Move> {
    prop_oneof![
        Just(Move::Disk(Disk::NeverIssued)),
        Just(Move::Disk(Disk::Failed)),
        any::<Index>().prop_map(|which| Move::Fetched(which, Fetched::Nothing)),
        any::<Index>().prop_map(|which| Move::Fetched(which, Fetched::WrongTerm)),
        any::<Index>().prop_map(|which| Move::Fetched(which, Fetched::Broken)),
        Just(Move::Shutdown),
    ]
}

/// Generates `count` moves in which the driver and the clients behave correctly, and the peers
/// usually do.
pub fn orderly_moves(count: usize) -> impl Strategy<Value = Vec<Move>> {
    proptest::collection::vec(orderly(), count)
}

/// Generates `count` events for a single-node test, about half of which are misbehaviour of the
/// driver, the peers or the clients. A few of them must halt the node.
pub fn hostile_moves(count: usize) -> impl Strategy<Value = Vec<Move>> {
    let any_move = prop_oneof![30 => orderly(), 30 => hostile(), 1 => fatal()];
    proptest::collection::vec(any_move, count)
}
