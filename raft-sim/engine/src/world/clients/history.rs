//! Client requests and responses, and the history of operations for the linearizability check.
//!
//! Each invocation and each completion takes the next value of one counter, so the history is
//! totally ordered and has no ties. An operation is recorded when it is invoked and updated when it
//! completes. An operation with an unknown outcome never completes.

use bytes::Bytes;
use raft_core::LogIndex;

use crate::lin::history::Operation;
use crate::workload::{
    kv::{Call, Reply},
    reads::{ReadHow, Wanted},
    terms::Terms,
};

/// At most one in this many operations should have an unknown outcome.
const UNKNOWN_SHARE: u64 = 5;

/// A client request in flight to a node.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// The index of the client that sent the request.
    pub(crate) client: u32,
    /// The number of the client's attempt.
    pub(crate) attempt: u64,
    /// The operation's number in the history.
    pub(crate) op: u64,
    /// The host index of the receiving node.
    pub(crate) node: u8,
    /// The read or write that is requested.
    pub(crate) body: RequestBody,
    /// The request's options, such as priority and deadline.
    pub(crate) with: Terms,
}

/// The contents of a client request.
#[derive(Clone, Debug)]
pub(crate) enum RequestBody {
    /// A read of the given key, with its read level and freshness requirements.
    Read(u32, ReadHow, Wanted),
    /// A write of the given encoded command.
    Write(Bytes),
}

/// A node's response in flight to a client.
#[derive(Clone, Debug)]
pub(crate) struct Response {
    /// The index of the client that sent the request.
    pub(crate) client: u32,
    /// The number of the client's attempt.
    pub(crate) attempt: u64,
    /// The operation's number in the history.
    pub(crate) op: u64,
    /// The host index of the responding node.
    pub(crate) node: u8,
    /// The result of the request.
    pub(crate) result: ClientResult,
}

/// The result that a node returns to a client.
#[derive(Clone, Debug)]
pub(crate) enum ClientResult {
    /// The request succeeded. Holds the reply and the index of the applied entry, or the applied
    /// index at which the read was served.
    Done(Reply, LogIndex),
    /// A local read succeeded, with no guarantee of freshness. Holds the reply and the applied
    /// index at which the read was served.
    Local(Reply, LogIndex),
    /// The request was rejected and will never take effect. Holds the host index of the leader, if
    /// known.
    Refused(Option<u8>),
    /// The request was appended, but will never take effect, because another entry was committed at
    /// its index or the group skipped it.
    Superseded,
    /// The request may or may not have taken effect.
    Unknown,
}

/// The history of all client operations in a run.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// All operations, indexed by operation number.
    operations: Vec<Operation>,
    /// The operations that are excluded from the linearizability check: those that definitely had
    /// no effect, and local reads.
    excluded: Vec<u64>,
    /// The number of operations that their clients have abandoned with an unknown outcome.
    unknown: u64,
    /// The counter that orders invocations and completions.
    now: u64,
    /// The client history from before the cluster was forcibly recovered from the loss of a
    /// majority, if it was.
    before: Option<Epoch>,
}

/// The client history up to an unsafe recovery from the loss of a majority.
#[derive(Debug)]
struct Epoch {
    operations: Vec<Operation>,
    /// The operations from before the recovery that are excluded from the linearizability check.
    excluded: Vec<u64>,
    /// The value of the history's counter at the recovery.
    ended: u64,
    /// The last log index that the recovery kept. Writes at later indexes are lost.
    kept: u64,
}

/// The operations of a run, split at its unsafe recovery. Each list is in invocation order, omits
/// excluded operations, and must be linearizable on its own.
#[derive(Debug)]
pub(crate) struct Epochs {
    /// The operations up to the recovery, if there was one.
    pub(crate) previous: Option<Vec<Operation>>,
    pub(crate) last: Vec<Operation>,
}

impl History {
    /// Records that `client` invokes `call`, and returns the operation number.
    pub(crate) fn invoke(&mut self, client: u64, call: Call) -> u64 {
        self.now += 1;
        let op = self.operations.len() as u64;
        self.operations.push(Operation {
            op,
            client,
            invoked: self.now,
            returned: None,
            call,
            reply: None,
            index: None,
        });
        op
    }

    /// Records that the client has received the result of `op`.
    pub(crate) fn complete(&mut self, op: u64, reply: Reply, index: LogIndex) {
        self.now += 1;
        if let Some(operation) = self.operations.get_mut(op as usize) {
            operation.returned = Some(self.now);
            operation.reply = Some(reply);
            operation.index = Some(index.0);
        }
    }

    /// Returns the request that `op` makes.
    pub(crate) fn call(&self, op: u64) -> Option<&Call> {
        self.operations.get(op as usize).map(|operation| &operation.call)
    }

    /// Returns whether `op` is a read.
    pub(crate) fn is_read(&self, op: u64) -> bool {
        self.operations.get(op as usize).is_some_and(|operation| operation.call.is_read())
    }

    /// Returns the number of operations invoked so far.
    pub(crate) fn len(&self) -> u64 {
        self.operations.len() as u64
    }

    /// Excludes `op` from the linearizability check, because it definitely had no effect or was a
    /// read without ordering guarantees.
    pub(crate) fn exclude(&mut self, op: u64) {
        self.excluded.push(op);
    }

    /// Splits the history at an unsafe recovery that keeps the writes up to index `kept`. No
    /// response may be in flight to any client.
    pub(crate) fn begin_epoch(&mut self, kept: LogIndex) {
        self.now += 1;
        let is_observable =
            |operation: &&Operation| operation.returned.is_some() || !operation.call.is_read();
        let operations = self.operations.iter().filter(is_observable).cloned().collect();
        let excluded = core::mem::take(&mut self.excluded);
        self.before = Some(Epoch { operations, excluded, ended: self.now, kept: kept.0 });

        for operation in &mut self.operations {
            // The index recorded for a pending operation refers to the old log, so forget it if
            // that part of the log was lost.
            if operation.returned.is_none() && operation.index.is_some_and(|index| index > kept.0) {
                operation.index = None;
            }
        }
    }

    /// Returns the operations that the linearizability check needs.
    pub(crate) fn into_epochs(mut self) -> Epochs {
        let among = |mut excluded: Vec<u64>| {
            excluded.sort_unstable();
            move |operation: &Operation| excluded.binary_search(&operation.op).is_ok()
        };
        let excluded = among(self.excluded);
        self.operations.retain(|operation| !excluded(operation));

        let Some(Epoch { operations: mut previous, excluded: earlier, ended, kept }) = self.before
        else {
            return Epochs { previous: None, last: self.operations };
        };
        let excluded_before = among(earlier);
        previous.retain(|operation| !excluded(operation) && !excluded_before(operation));

        // A survivor's log may contain a write that the lost nodes had overwritten and reported as
        // failed.
        let revived =
            |operation: &Operation| !operation.call.is_read() && operation.index.is_some();
        self.operations.retain(|operation| !excluded_before(operation) || revived(operation));

        // From before the unsafe recovery, keep only the writes that survived. Reads from that time
        // may have seen writes that were lost.
        self.operations.retain(|operation| {
            operation.returned.is_none_or(|returned| returned > ended)
                || (!operation.call.is_read() && operation.index.is_none_or(|index| index <= kept))
        });
        Epochs { previous: Some(previous), last: self.operations }
    }

    /// Records that the entry of `op` was applied at `index`, which helps the checker to order
    /// operations that never complete. An index that is already known is kept.
    pub(crate) fn hint(&mut self, op: u64, index: LogIndex) {
        if let Some(operation) = self.operations.get_mut(op as usize) {
            operation.index.get_or_insert(index.0);
        }
    }

    /// Counts an operation that its client has abandoned with an unknown outcome.
    pub(crate) const fn count_unknown(&mut self) {
        self.unknown += 1;
    }

    /// Returns the number of operations that have been abandoned with an unknown outcome.
    pub(crate) const fn unknown(&self) -> u64 {
        self.unknown
    }

    /// Returns whether the share of operations with an unknown outcome is too high, in which case
    /// clients keep working after the faults have healed.
    pub(crate) fn has_too_many_unknown(&self) -> bool {
        self.unknown * UNKNOWN_SHARE > self.len()
    }

    /// Returns whether the share of unknown outcomes would still be acceptable with one more.
    pub(crate) fn allows_another_unknown(&self) -> bool {
        (self.unknown + 1) * UNKNOWN_SHARE <= self.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lin;

    fn value(token: u64) -> Reply {
        Reply::Value { value: Some(vec![token]) }
    }

    fn is_linearizable(operations: &[Operation]) -> bool {
        let report = lin::check(operations, &lin::Budget::default()).unwrap();
        matches!(report.verdict, lin::Verdict::Ok { .. })
    }

    /// Builds a history in which 1 and 2 are written at indexes 1 and 2, and 2 is read. A new epoch
    /// then keeps the log up to `kept`, and a read returns `read`. Asserts that the old epoch is
    /// linearizable, and returns whether the new one is.
    fn may_read_after_recovery(kept: LogIndex, read: Reply) -> bool {
        let mut history = History::default();
        let mut done = |call: Call, reply: Reply, index: u64| {
            let op = history.invoke(0, call);
            history.complete(op, reply, LogIndex(index));
        };
        done(Call::Put { key: 0, value: 1 }, Reply::Done, 1);
        done(Call::Put { key: 0, value: 2 }, Reply::Done, 2);
        done(Call::Get { key: 0 }, value(2), 2);

        history.begin_epoch(kept);
        let op = history.invoke(0, Call::Get { key: 0 });
        history.complete(op, read, kept);

        let epochs = history.into_epochs();
        assert!(is_linearizable(&epochs.previous.unwrap()));
        is_linearizable(&epochs.last)
    }

    #[test]
    fn a_write_that_the_recovery_kept_stays_visible() {
        assert!(may_read_after_recovery(LogIndex(2), value(2)));
        assert!(!may_read_after_recovery(LogIndex(2), value(1)));
    }

    #[test]
    fn an_acknowledged_write_that_the_recovery_discarded_is_not_visible() {
        assert!(may_read_after_recovery(LogIndex(1), value(1)));
        assert!(!may_read_after_recovery(LogIndex(1), value(2)));
    }

    #[test]
    fn a_new_epoch_may_apply_a_write_that_the_old_epoch_rejected() {
        for applied in [true, false] {
            let mut history = History::default();
            let op = history.invoke(0, Call::Put { key: 0, value: 1 });
            history.exclude(op);

            history.begin_epoch(LogIndex(0));
            if applied {
                history.hint(op, LogIndex(1));
            }
            let op = history.invoke(0, Call::Get { key: 0 });
            history.complete(op, value(1), LogIndex(1));

            let epochs = history.into_epochs();
            assert_eq!(epochs.previous.unwrap(), [], "the write had no effect in the old epoch");
            assert_eq!(is_linearizable(&epochs.last), applied);
        }
    }
}
