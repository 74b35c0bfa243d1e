//! Matching of request results to the callers that wait for them (thesis §6.3).
//!
//! A node ends each ticket exactly once, but through several kinds of output, sometimes for a whole
//! range of tickets or under a replacement ticket. This module reduces all of them to a caller and
//! one result.

use alloc::{collections::BTreeMap, vec::Vec};
use core::fmt;

use crate::{
    base::sorted_queue::SortedQueue,
    error::{OperationFailure, ReadFailure},
    log::EntryRef,
    options::Options,
    output::{Apply, Outcome, Output},
    requests::read::ReadLevel,
    types::{LogIndex, OperationTicket, ReadTicket, Ticket},
};

/// The number of callers that may wait for operations, in addition to the limits in [`Options`].
const OPERATIONS_MAX: u64 = 255;

/// The handle (ticket) that identifies an accepted request of any kind until its result is
/// reported, as returned by `propose`, `read`, `change` and similar methods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum AnyTicket {
    /// The handle of a proposal, whether it is already in the log or still queued.
    Proposal(Ticket),
    /// The handle of an accepted read.
    Read(ReadTicket),
    /// The handle of an administrative operation, such as a configuration change or a leadership
    /// transfer.
    Operation(OperationTicket),
}

impl From<Ticket> for AnyTicket {
    fn from(ticket: Ticket) -> Self {
        Self::Proposal(ticket)
    }
}

impl From<ReadTicket> for AnyTicket {
    fn from(ticket: ReadTicket) -> Self {
        Self::Read(ticket)
    }
}

impl From<OperationTicket> for AnyTicket {
    fn from(ticket: OperationTicket) -> Self {
        Self::Operation(ticket)
    }
}

/// The result of an accepted request, as returned by [`Callers::ended`].
///
/// There is no variant for an applied command, because its result comes from the state machine. Use
/// [`Callers::applied`] for those.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum End {
    /// The read may be served now, from the current or any later state of the state machine.
    Readable {
        /// The lowest applied index at which the read may be served.
        index: LogIndex,
        /// The read's consistency mode, such as linearizable, lease-based or local.
        level: ReadLevel,
        /// For a local read, the staleness of the state machine in nanoseconds, or `None` if
        /// unknown.
        staleness_ns: Option<u64>,
    },
    /// The read failed.
    Unreadable(ReadFailure),
    /// The command was committed, but the group decided to skip it, so it has no effect.
    Skipped,
    /// The command was not applied on this node. The outcome says whether it may still have taken
    /// effect.
    NotApplied(Outcome),
    /// The operation succeeded at this log index.
    Done(LogIndex),
    /// The operation failed, or its outcome is unknown.
    Failed(OperationFailure),
    /// The node stopped without reporting a result. The request may have taken effect, or may still
    /// do so.
    Gone,
}

impl End {
    /// Returns whether the request may have taken effect or may still do so. Never report such a
    /// request as failed, because a client that retries it can have it applied twice.
    ///
    /// That includes a leadership transfer that timed out or was cancelled, because its target may
    /// already have been told to campaign.
    #[must_use]
    pub const fn is_unknown(&self) -> bool {
        matches!(
            self,
            Self::NotApplied(Outcome::Unknown(_))
                | Self::Failed(
                    OperationFailure::Unknown(_)
                        | OperationFailure::TimedOut
                        | OperationFailure::Cancelled
                )
                | Self::Gone
        )
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unknown = "the request may have taken effect, or may take effect later";
        match self {
            Self::Readable { index, .. } => write!(f, "readable at {index}"),
            Self::Unreadable(why) => write!(f, "the read failed: {why}"),
            Self::Skipped => {
                f.write_str("the command was skipped by the cluster and has no effect")
            }
            Self::NotApplied(Outcome::Superseded) => f.write_str(
                "the command was overwritten by a new leader and has no effect; retry it at \
                 the new leader",
            ),
            Self::NotApplied(Outcome::Refused(why)) => {
                write!(f, "the command was rejected ({why:?}) and has no effect")
            }
            Self::NotApplied(Outcome::Unknown(why)) => {
                write!(f, "the outcome is unknown ({why:?}): {unknown}")
            }
            Self::Done(index) => write!(f, "the operation completed at index {index}"),
            Self::Failed(why) => write!(f, "{why}"),
            Self::Gone => write!(f, "the node has stopped: {unknown}"),
        }
    }
}

/// The error returned when [`Callers::wait`] cannot register a caller. The node has still accepted
/// the request, so tell the caller that its outcome will be unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TurnedAway<C> {
    /// The caller that was not registered.
    pub caller: C,
    /// The handle of the request whose result the caller wanted to wait for.
    pub ticket: AnyTicket,
    /// Whether another caller is already waiting for this ticket, which usually means that a
    /// [`Callers`] was reused across boots.
    ///
    /// If `false`, the map is full, which usually means that the driver is not calling
    /// [`Callers::applied`].
    pub taken: bool,
}

impl<C> fmt::Debug for TurnedAway<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TurnedAway({:?}, taken: {})", self.ticket, self.taken)
    }
}

impl<C> fmt::Display for TurnedAway<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.taken {
            "a caller is already waiting for this ticket; create a new `Callers` for \
             each boot"
        } else {
            "more callers are waiting than the node can accept; remove the callers of \
             applied commands with `Callers::applied`"
        })
    }
}

impl<C> core::error::Error for TurnedAway<C> {}

/// A map from the tickets of pending requests to the callers that wait for them.
///
/// `C` is whatever the driver needs in order to respond, such as a channel, or a connection and a
/// request id. Create a new map for each boot of a node, because tickets restart.
///
/// # Examples
///
/// ```
/// use raft_core::driver::Callers;
/// # use raft_core::{Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation};
/// # use raft_core::{Input, Instant, Node, NodeId, Options, Output, Role};
/// # let me = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
/// # let boot = Boot::new(BootId(1), 1, me, Configuration::new([NodeId(1)])?);
/// # let options = Options::default();
/// # let mut node = Node::boot(options.clone(), boot, Instant(0))?;
/// let mut callers = Callers::new(&options);
/// # let mut answers = Vec::new();
/// # let mut now = Instant(0);
/// # while answers.len() < 2 {
/// #   now = node.deadline().unwrap_or(now);
/// #   node.step(now, Input::Tick)?;
/// if node.role() == Role::Leader && callers.is_empty() {
///     callers.wait(node.propose(now, "x = 1".into())?, "Ann")?;
///     callers.wait(node.read(now)?, "Bob")?;
/// }
/// while let Some(output) = node.poll() {
///     for (caller, end) in callers.ended(&output) {
///         answers.push(format!("{caller}: {end}"));
///     }
///     match output {
///         Output::Apply(apply) => {
///             for (command, caller) in callers.applied(&apply) {
///                 let answer = command.entry.payload.len(); // the state machine's result
///                 answers.extend(caller.map(|caller| format!("{caller}: {answer}")));
///             }
///             node.step(now, Input::Applied(apply.entries.last().unwrap_or_default().index))?;
///         }
///         # Output::Persist(write) => drop(node.step(now, Input::Persisted(write.ack))?),
///         # _ => {}
///         // and so on for the other outputs
///     }
/// }
/// # }
/// assert_eq!(answers, ["Bob: readable at 1", "Ann: 5"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Callers<C> {
    waiting: Waiting<C>,
    max: usize,
}

/// A map from tickets to callers. Proposals are kept apart, because they end in order.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Waiting<C> {
    proposals: SortedQueue<Ticket, C>,
    others: BTreeMap<AnyTicket, C>,
}

impl<C> Waiting<C> {
    const fn new() -> Self {
        Self { proposals: SortedQueue::new(), others: BTreeMap::new() }
    }

    fn len(&self) -> usize {
        self.proposals.len().saturating_add(self.others.len())
    }

    #[inline]
    fn contains(&self, ticket: AnyTicket) -> bool {
        match ticket {
            AnyTicket::Proposal(ticket) => self.proposals.get(&ticket).is_some(),
            _ => self.others.contains_key(&ticket),
        }
    }

    #[inline]
    fn remove(&mut self, ticket: AnyTicket) -> Option<C> {
        match ticket {
            AnyTicket::Proposal(ticket) => self.proposals.remove(&ticket),
            ticket => self.others.remove(&ticket),
        }
    }

    #[inline]
    fn insert(&mut self, ticket: AnyTicket, caller: C) {
        match ticket {
            AnyTicket::Proposal(ticket) => self.proposals.insert(ticket, caller),
            _ => _ = self.others.insert(ticket, caller),
        }
    }
}

#[cfg(feature = "serde")]
impl<C: serde::Serialize> serde::Serialize for Waiting<C> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut all: BTreeMap<_, _> =
            self.others.iter().map(|(ticket, caller)| (*ticket, caller)).collect();
        all.extend(self.proposals.iter().map(|(ticket, caller)| ((*ticket).into(), caller)));
        all.serialize(serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de, C: serde::Deserialize<'de>> serde::Deserialize<'de> for Waiting<C> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut waiting = Self::new();
        for (ticket, caller) in BTreeMap::deserialize(deserializer)? {
            waiting.insert(ticket, caller);
        }
        Ok(waiting)
    }
}

impl<C> Callers<C> {
    /// Creates an empty map with room for as many callers as a node with these `options` can have
    /// pending requests.
    #[must_use]
    pub fn new(options: &Options) -> Self {
        // Include proposals that are emitted but not yet applied, and a fixed allowance for
        // operations.
        let limits = [
            options.proposals_max,
            options.apply_inflight_entries_max,
            u64::from(options.deferred_max),
            u64::from(options.reads_max),
            OPERATIONS_MAX,
        ];
        let max = limits.into_iter().fold(0, u64::saturating_add);
        Self { waiting: Waiting::new(), max: usize::try_from(max).unwrap_or(usize::MAX) }
    }

    /// Returns the number of waiting callers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Returns whether no caller is waiting.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Registers `caller` as waiting for the request with `ticket`. Call this before polling the
    /// node again.
    ///
    /// # Errors
    /// Returns the caller in a [`TurnedAway`] if the ticket is already registered or the map is
    /// full.
    pub fn wait(&mut self, ticket: impl Into<AnyTicket>, caller: C) -> Result<(), TurnedAway<C>> {
        let ticket = ticket.into();
        let taken = self.waiting.contains(ticket);
        if taken || self.waiting.len() >= self.max {
            return Err(TurnedAway { caller, ticket, taken });
        }

        self.waiting.insert(ticket, caller);
        Ok(())
    }

    /// Removes and returns the caller that is waiting for the result of the request identified by
    /// `ticket`, if any.
    pub fn take(&mut self, ticket: impl Into<AnyTicket>) -> Option<C> {
        self.waiting.remove(ticket.into())
    }

    /// Removes and returns the callers whose requests `output` ends, each with its result.
    ///
    /// Call this for every output before executing it. Callers of commands that are about to be
    /// applied remain registered for [`Callers::applied`].
    pub fn ended(&mut self, output: &Output) -> Vec<(C, End)> {
        match *output {
            Output::Admitted { deferred, ticket, .. } => {
                if let Some(caller) = self.take(deferred) {
                    self.waiting.insert(ticket.into(), caller);
                }
                Vec::new()
            }
            Output::Apply(Apply { ref entries, first_ticket: Some(first), skipped: true }) => {
                self.end_range(first, entries.len(), End::Skipped)
            }
            Output::Outcome { first, count, outcome } => {
                self.end_range(first, count, End::NotApplied(outcome))
            }
            Output::ReadReady { ticket, index, level, staleness_ns, .. } => {
                self.end_one(ticket, End::Readable { index, level, staleness_ns })
            }
            Output::ReadFailed { ticket, reason } => self.end_one(ticket, End::Unreadable(reason)),
            Output::OperationEnded { ticket, result } => {
                self.end_one(ticket, result.map_or_else(End::Failed, End::Done))
            }
            Output::Halted(_) => self.end_all(),
            _ => Vec::new(),
        }
    }

    /// Iterates over the commands that the state machine must execute for `apply`, each with its
    /// waiting caller, if any. Each caller is removed from the map, and the driver must send it the
    /// state machine's result.
    pub fn applied<'a>(
        &'a mut self,
        apply: &'a Apply,
    ) -> impl Iterator<Item = (EntryRef<'a>, Option<C>)> {
        apply.commands().map(|(ticket, entry)| (entry, ticket.and_then(|ticket| self.take(ticket))))
    }

    /// Removes and returns all waiting callers with [`End::Gone`]. Use this when dropping a node
    /// that has not halted, for example after a driver error.
    pub fn end_all(&mut self) -> Vec<(C, End)> {
        let others = core::mem::take(&mut self.waiting.others).into_values();
        self.waiting
            .proposals
            .take_values()
            .chain(others)
            .map(|caller| (caller, End::Gone))
            .collect()
    }

    fn end_one(&mut self, ticket: impl Into<AnyTicket>, end: End) -> Vec<(C, End)> {
        match self.take(ticket) {
            Some(caller) => alloc::vec![(caller, end)],
            None => Vec::new(),
        }
    }

    fn end_range(&mut self, first: Ticket, count: u64, end: End) -> Vec<(C, End)> {
        let Some(last_offset) = count.checked_sub(1) else { return Vec::new() };
        let last = Ticket(first.0.saturating_add(last_offset));

        let mut ended = Vec::new();
        while let Some(ticket) = self.waiting.proposals.first_from(&first)
            && ticket <= last
        {
            ended.extend(self.end_one(ticket, end));
        }
        ended
    }
}
