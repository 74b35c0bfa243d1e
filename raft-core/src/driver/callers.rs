//! Callers: who waits for which ticket, and what each of them is told, once.
//!
//! A node ends every ticket exactly once, but in many ways: applied, skipped, superseded, unknown,
//! under another ticket than the first one, one by one or a thousand in a range. Here they all come
//! down to a caller and how his request ended. Thesis §6.3 (one answer for each request).

use alloc::{collections::BTreeMap, vec::Vec};
use core::fmt;

use crate::{
    error::{OperationFailure, ReadFailure},
    log::EntryRef,
    options::Options,
    output::{Apply, Outcome, Output},
    requests::read::ReadLevel,
    types::{LogIndex, OperationTicket, ReadTicket, Ticket},
};

/// A ticket of any kind: what `propose`, `read`, `change` and the like give for an accepted request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum AnyTicket {
    /// Of a proposal, deferred or not.
    Proposal(Ticket),
    /// Of a read.
    Read(ReadTicket),
    /// Of a change, a transfer, or another operation.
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

/// How a request ended that was accepted. A command that was applied is not among them: its caller
/// gets the machine's answer, from [`Callers::applied`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum End {
    /// The read may be answered now, from the machine as it stands or any later state of it.
    Readable {
        /// The lowest index that may answer it.
        index: LogIndex,
        /// How it was confirmed.
        level: ReadLevel,
        /// Of a local read: the age of the state in nanoseconds, `None` if it is not known.
        staleness_ns: Option<u64>,
    },
    /// The read ends without an answer.
    Unreadable(ReadFailure),
    /// The command was committed, and the group has agreed to pass over it: no machine ran it.
    Skipped,
    /// The command was not applied here.
    NotApplied(Outcome),
    /// The operation succeeded, at this index.
    Done(LogIndex),
    /// The operation did not succeed.
    Failed(OperationFailure),
    /// The node has gone without another word: the request may have taken effect, or may still.
    Gone,
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unknown = "the request may have taken effect, or may take effect later";
        match self {
            Self::Readable { index, .. } => write!(f, "readable at {index}"),
            Self::Unreadable(why) => write!(f, "the read failed ({why:?}); retry it"),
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
            Self::Failed(why) => write!(f, "the operation failed: {why:?}"),
            Self::Gone => write!(f, "the node has stopped: {unknown}"),
        }
    }
}

/// Why somebody cannot wait. The request was accepted all the same: tell the caller that nobody
/// will hear how it ends.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TurnedAway<C> {
    /// Who.
    pub caller: C,
    /// What he wanted to wait for.
    pub ticket: AnyTicket,
    /// Somebody waits for this ticket already, perhaps since an earlier boot: make a new [`Callers`]
    /// for each boot. Otherwise more wait than a node accepts: their commands were applied and
    /// nobody took them out by [`Callers::applied`].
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

/// Who waits for the end of which request at one node, in one boot. `C` is whatever a driver needs
/// to answer: a channel, a socket and a request id.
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
///                 let answer = command.entry.payload.len(); // the machine's
///                 answers.extend(caller.map(|caller| format!("{caller}: {answer}")));
///             }
///             node.step(now, Input::Applied(apply.entries.last().unwrap_or_default().index))?;
///         }
///         # Output::Persist(write) => drop(node.step(now, Input::Persisted(write.ack))?),
///         _ => {}
///     }
/// }
/// # }
/// assert_eq!(answers, ["Bob: readable at 1", "Ann: 5"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Callers<C> {
    waiting: BTreeMap<AnyTicket, C>,
    max: usize,
}

impl<C> Callers<C> {
    /// Nobody waits yet. At most as many can as a node with these options accepts.
    #[must_use]
    pub fn new(options: &Options) -> Self {
        // Operations are few; proposals are handed out before they are applied.
        let limits = [
            options.proposals_max,
            options.apply_inflight_entries_max,
            u64::from(options.deferred_max),
            u64::from(options.reads_max),
            u64::from(u8::MAX),
        ];
        let max = limits.into_iter().fold(0, u64::saturating_add);
        Self { waiting: BTreeMap::new(), max: usize::try_from(max).unwrap_or(usize::MAX) }
    }

    /// How many wait.
    #[must_use]
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether nobody waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// From now on `caller` waits for the end of the request that was given `ticket`. Call it before
    /// the node is polled.
    ///
    /// # Errors
    /// [`TurnedAway`] gives the caller back, and says why.
    pub fn wait(&mut self, ticket: impl Into<AnyTicket>, caller: C) -> Result<(), TurnedAway<C>> {
        let ticket = ticket.into();
        let taken = self.waiting.contains_key(&ticket);
        if taken || self.waiting.len() >= self.max {
            return Err(TurnedAway { caller, ticket, taken });
        }
        self.waiting.insert(ticket, caller);
        Ok(())
    }

    /// Who waits for `ticket`; he does no longer.
    pub fn take(&mut self, ticket: impl Into<AnyTicket>) -> Option<C> {
        self.waiting.remove(&ticket.into())
    }

    /// Everybody whose request ends with this output, and how: call it for each output, before it is
    /// carried out. Callers of commands that are to be applied stay for [`Callers::applied`].
    pub fn ended(&mut self, output: &Output) -> Vec<(C, End)> {
        match *output {
            Output::Admitted { deferred, ticket, .. } => {
                if let Some(caller) = self.take(deferred) {
                    self.waiting.insert(ticket.into(), caller);
                }
                Vec::new()
            }
            Output::Apply(Apply { ref entries, first_ticket: Some(first), skipped: true }) => {
                self.take_range(first, entries.len(), End::Skipped)
            }
            Output::Outcome { first, count, outcome } => {
                self.take_range(first, count, End::NotApplied(outcome))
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

    /// The commands of `apply` that the machine runs, in order, each with who waits for its answer.
    /// He is told by you; here he is gone.
    pub fn applied<'a>(
        &'a mut self,
        apply: &'a Apply,
    ) -> impl Iterator<Item = (EntryRef<'a>, Option<C>)> {
        apply.commands().map(|(ticket, entry)| (entry, ticket.and_then(|ticket| self.take(ticket))))
    }

    /// Everybody who still waits when a node ends without having halted, as after an error of the
    /// driver. A node that halts or is shut down ends all requests itself.
    pub fn end_all(&mut self) -> Vec<(C, End)> {
        core::mem::take(&mut self.waiting).into_values().map(|caller| (caller, End::Gone)).collect()
    }

    fn end_one(&mut self, ticket: impl Into<AnyTicket>, end: End) -> Vec<(C, End)> {
        self.take(ticket).into_iter().map(|caller| (caller, end)).collect()
    }

    fn take_range(&mut self, first: Ticket, count: u64, end: End) -> Vec<(C, End)> {
        let mut out = Vec::new();
        let Some(more) = count.checked_sub(1) else { return out };
        let last = Ticket(first.0.saturating_add(more));
        let range = AnyTicket::Proposal(first)..=AnyTicket::Proposal(last);
        while let Some(ticket) = self.waiting.range(range.clone()).next().map(|(ticket, _)| *ticket)
        {
            out.extend(self.end_one(ticket, end));
        }
        out
    }
}
