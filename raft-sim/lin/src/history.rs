//! Histories: the operations that clients invoked and the replies that they received.
//!
//! A history is a set of intervals on one time line (Herlihy and Wing 1990). An operation without a
//! return stays pending forever: it may take effect at any time after its invocation, or never. It
//! is neither ended at a timeout nor dropped, because either would misrepresent what could have
//! happened (see knossos #10 and etcd #14890).

use core::fmt;

use crate::{
    Exhausted,
    models::kv::{Call, Reply},
};

/// One client operation: a call, the interval in which it ran, and its reply.
///
/// Times only define the order of invocations and returns. They can be in any unit, but no two in a
/// history may be equal.
///
/// `C` and `R` are the call and reply types of the [`Model`](super::model::Model). They default to
/// those of the key-value model that the simulator uses.
///
/// # Examples
///
/// ```
/// use raft_lin::history::{Operation, validate};
/// use raft_lin::models::counter::{Call, Reply};
///
/// // This addition timed out, so it may take effect at any time after 0, or never.
/// let add = Operation {
///     op: 0,
///     client: 0,
///     invoked: 0,
///     returned: None,
///     call: Call::Add { key: 0, by: 5 },
///     reply: None,
///     index: None,
/// };
/// let read = Operation {
///     op: 1,
///     client: 1,
///     invoked: 1,
///     returned: Some(2),
///     call: Call::Read { key: 0 },
///     reply: Some(Reply::Sum(5)),
///     index: None,
/// };
/// assert!(validate(&[add, read]).is_ok());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation<C = Call, R = Reply> {
    /// The id of the operation, which must be unique in the history.
    pub op: u64,
    /// The client (a process, in Jepsen's terms) that invoked the operation.
    pub client: u64,
    /// The time at which the client invoked the operation.
    pub invoked: u64,
    /// The time at which the client received the reply, or `None` if the outcome is unknown and the
    /// operation stays pending forever.
    pub returned: Option<u64>,
    /// The request that the client made.
    pub call: C,
    /// The reply that the client received. This must be `None` exactly when `returned` is `None`.
    pub reply: Option<R>,
    /// An optional hint at the linearization order: the log index of a write, or the applied index
    /// of the state that a read observed. The checker verifies hints and never trusts them.
    pub index: Option<u64>,
}

/// The invocation or the return of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Endpoint {
    time: u64,
    pub(crate) is_return: bool,
    /// The position of the operation in its history.
    pub(crate) position: usize,
}

/// Returns the invocations and returns of `history` in time order.
pub(crate) fn sorted_endpoints<'a, C: 'a, R: 'a>(
    history: impl ExactSizeIterator<Item = &'a Operation<C, R>>,
) -> Vec<Endpoint> {
    let mut endpoints = Vec::with_capacity(history.len() * 2);
    for (position, operation) in history.enumerate() {
        endpoints.push(Endpoint { time: operation.invoked, is_return: false, position });
        if let Some(time) = operation.returned {
            endpoints.push(Endpoint { time, is_return: true, position });
        }
    }
    endpoints.sort();
    endpoints
}

/// The reason why input was rejected as a malformed history.
///
/// The checker never repairs its input, because a wrong guess could turn a violation into a pass.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HistoryError {
    /// Two operations have the same id.
    DuplicateOperation {
        /// The duplicated id.
        op: u64,
    },
    /// Two invocations or returns have the same time, so their order is unknown.
    EndpointsTie {
        /// The time that occurs twice.
        at: u64,
        /// The id of one of the operations.
        op: u64,
        /// The id of the other operation. This equals `op` if an operation returns at its own
        /// invocation time.
        other: u64,
    },
    /// An operation returned before it was invoked.
    ReturnsBeforeInvoked {
        /// The id of the operation.
        op: u64,
    },
    /// An operation has a return time but no reply.
    ReturnWithoutReply {
        /// The id of the operation.
        op: u64,
    },
    /// An operation has a reply but no return time.
    ReplyWithoutReturn {
        /// The id of the operation.
        op: u64,
    },
    /// An operation has a kind of reply that its call can never produce.
    ForeignReply {
        /// The id of the operation.
        op: u64,
    },
    /// The history has more operations than the checker supports.
    TooManyOperations {
        /// The maximum number of operations.
        max: usize,
    },
    /// A line of a history file is invalid.
    Line {
        /// The line number, counting from 1.
        line: usize,
        /// A description of the problem.
        reason: String,
    },
    /// Two operations of one client overlap in time. Consistency levels that depend on each
    /// client's own order of operations cannot be checked in that case.
    ClientOverlaps {
        /// The id of the client.
        client: u64,
        /// The id of one of the operations.
        op: u64,
        /// The id of the other overlapping operation.
        other: u64,
    },
    /// The requested consistency level is defined only for reads and for writes of unique values,
    /// and an operation is neither.
    NotARegister {
        /// The id of the operation.
        op: u64,
    },
    /// The history contains no operations.
    Empty,
    /// The file as a whole is unusable, for example because its format was not recognized or does
    /// not match the requested model.
    Format {
        /// A description of the problem and how to fix it.
        reason: String,
    },
    /// A limit was reached before the file had been read to its end, so there is no verdict.
    Limit {
        /// The limit that was reached.
        exhausted: Exhausted,
    },
}

impl fmt::Display for HistoryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DuplicateOperation { op } => {
                write!(f, "operation {op} appears twice; give each operation its own id")
            }
            Self::EndpointsTie { at, op, other } => write!(
                f,
                "operations {op} and {other} are both invoked or return at time {at}; give \
                 every invocation and return a distinct time"
            ),
            Self::ReturnsBeforeInvoked { op } => {
                write!(
                    f,
                    "operation {op} returns before it is invoked; `returned` must be greater \
                     than `invoked`"
                )
            }
            Self::ReturnWithoutReply { op } => write!(
                f,
                "operation {op} has a return time but no reply; set both, or neither if its \
                 outcome is unknown"
            ),
            Self::ReplyWithoutReturn { op } => {
                write!(
                    f,
                    "operation {op} has a reply but no return time; set both, or neither if its \
                     outcome is unknown"
                )
            }
            Self::ForeignReply { op } => {
                write!(
                    f,
                    "the reply of operation {op} is of the wrong kind for its call; record the \
                     reply that the model defines for this call"
                )
            }
            Self::TooManyOperations { max } => {
                write!(f, "the history has more than {max} operations; split it by key")
            }
            Self::ClientOverlaps { client, op, other } => write!(
                f,
                "operations {op} and {other} of client {client} overlap; give each concurrent \
                 caller its own client id"
            ),
            Self::NotARegister { op } => write!(
                f,
                "this consistency model supports only reads and writes of unique values, and \
                 operation {op} is neither; check for linearizability or sequential consistency \
                 instead"
            ),
            Self::Line { line, reason } => write!(f, "line {line}: {reason}"),
            Self::Empty => f.write_str("the history is empty; record at least one operation"),
            Self::Limit { exhausted } => write!(
                f,
                "reading the file reached the --{exhausted} limit; raise it to get a verdict"
            ),
            Self::Format { reason } => f.write_str(reason),
        }
    }
}

impl std::error::Error for HistoryError {}

/// The maximum number of operations in a history. The limit exists because the checker uses 32-bit
/// indexes.
pub const OPERATIONS_MAX: usize = 1 << 30;

/// Checks that `history` is well formed, as all of the checking algorithms assume.
///
/// Ids must be unique, and so must all invocation and return times. An operation must return after
/// it is invoked, and must have a reply if and only if it has a return time.
///
/// # Errors
/// Returns the first defect found, or an error if there are more than [`OPERATIONS_MAX`]
/// operations.
pub fn validate<C, R>(history: &[Operation<C, R>]) -> Result<(), HistoryError> {
    if history.len() > OPERATIONS_MAX {
        return Err(HistoryError::TooManyOperations { max: OPERATIONS_MAX });
    }

    // Ids are usually ascending, which proves that they are unique without sorting.
    if history.array_windows().any(|[earlier, later]| earlier.op >= later.op) {
        let mut ids: Vec<u64> = history.iter().map(|operation| operation.op).collect();
        ids.sort_unstable();
        if let Some(&[op, _]) = ids.array_windows().find(|[a, b]| a == b) {
            return Err(HistoryError::DuplicateOperation { op });
        }
    }

    let mut endpoints = Vec::with_capacity(history.len() * 2);
    for operation in history {
        let op = operation.op;
        endpoints.push(TimeUse { time: operation.invoked, op });
        match (operation.returned, &operation.reply) {
            (Some(returned), Some(_)) => {
                if returned < operation.invoked {
                    return Err(HistoryError::ReturnsBeforeInvoked { op });
                }
                endpoints.push(TimeUse { time: returned, op });
            }
            (Some(_), None) => return Err(HistoryError::ReturnWithoutReply { op }),
            (None, Some(_)) => return Err(HistoryError::ReplyWithoutReturn { op }),
            (None, None) => {}
        }
    }

    if has_distinct_small_times(&endpoints) {
        return Ok(());
    }

    endpoints.sort_unstable();
    if let Some([first, second]) = endpoints.array_windows().find(|[a, b]| a.time == b.time) {
        return Err(HistoryError::EndpointsTie { at: first.time, op: first.op, other: second.op });
    }
    Ok(())
}

/// A time at which the operation with the id `op` is invoked or returns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TimeUse {
    time: u64,
    op: u64,
}

/// Returns whether the times of `endpoints` are all small and distinct. Times are usually small
/// consecutive numbers, so a bitmap can rule out duplicates without sorting.
fn has_distinct_small_times(endpoints: &[TimeUse]) -> bool {
    // This bound limits the bitmap to one byte per endpoint.
    let bound = endpoints.len() * 8;
    if endpoints.iter().any(|endpoint| endpoint.time >= bound as u64) {
        return false;
    }

    let mut seen = vec![0_u64; bound / 64 + 1];
    for &TimeUse { time, .. } in endpoints {
        let word = &mut seen[time as usize / 64];
        let bit = 1 << (time % 64);
        if *word & bit != 0 {
            return false;
        }
        *word |= bit;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_histories_are_rejected() {
        let op = |op, invoked, returned| Operation {
            op,
            client: 1,
            invoked,
            returned,
            call: Call::Put { key: 0, value: 1 },
            reply: returned.map(|_| Reply::Done),
            index: None,
        };
        assert_eq!(validate(&[op(1, 0, Some(2)), op(0, 1, None)]), Ok(()));

        let duplicate = HistoryError::DuplicateOperation { op: 1 };
        assert_eq!(validate(&[op(1, 0, None), op(1, 1, None)]), Err(duplicate));
        for offset in [0, 1 << 40] {
            let tie = HistoryError::EndpointsTie { at: offset + 2, op: 0, other: 1 };
            let history = [op(0, offset, Some(offset + 2)), op(1, offset + 2, None)];
            assert_eq!(validate(&history), Err(tie));
        }

        let zero_length = HistoryError::EndpointsTie { at: 3, op: 0, other: 0 };
        assert_eq!(validate(&[op(0, 3, Some(3))]), Err(zero_length));
        let reversed = HistoryError::ReturnsBeforeInvoked { op: 0 };
        assert_eq!(validate(&[op(0, 3, Some(2))]), Err(reversed));

        let mut without_reply = op(0, 0, Some(1));
        without_reply.reply = None;
        assert_eq!(validate(&[without_reply]), Err(HistoryError::ReturnWithoutReply { op: 0 }));

        let mut without_return = op(0, 0, None);
        without_return.reply = Some(Reply::Done);
        assert_eq!(validate(&[without_return]), Err(HistoryError::ReplyWithoutReturn { op: 0 }));

        let mut foreign = op(0, 0, Some(1));
        foreign.reply = Some(Reply::Swapped { ok: true });
        let report = crate::check(&[foreign], &crate::Budget::default());
        assert_eq!(report, Err(HistoryError::ForeignReply { op: 0 }));
    }
}
