//! What clients ask and are told, and the record of it.
//!
//! Every invocation and every return gets the next number of one count, so the
//! record is a total order and no two endpoints tie. An operation is recorded when it is invoked
//! and completed in place; an unknown one simply never returns.

use bytes::Bytes;
use raft_core::LogIndex;

use crate::lin::history::Operation;
use crate::workload::{
    kv::{Call, Reply},
    reads::{ReadHow, Wanted},
    terms::Terms,
};

/// A client's request on its way to a node.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// Who asks.
    pub(crate) client: u32,
    /// Number of the client's attempt.
    pub(crate) attempt: u64,
    /// The operation.
    pub(crate) op: u64,
    /// The node asked, by position.
    pub(crate) node: u8,
    /// What is asked.
    pub(crate) ask: RequestBody,
    /// On which terms.
    pub(crate) with: Terms,
}

/// What a request asks for.
#[derive(Clone, Debug)]
pub(crate) enum RequestBody {
    /// A read of this key.
    Read(u32, ReadHow, Wanted),
    /// This command.
    Write(Bytes),
}

/// A node's answer on its way to a client.
#[derive(Clone, Debug)]
pub(crate) struct Response {
    /// Who asked.
    pub(crate) client: u32,
    /// Number of the client's attempt.
    pub(crate) attempt: u64,
    /// The operation.
    pub(crate) op: u64,
    /// The node that answers, by position.
    pub(crate) node: u8,
    /// The answer.
    pub(crate) told: ClientResult,
}

/// What a client is told.
#[derive(Clone, Debug)]
pub(crate) enum ClientResult {
    /// The result, and the index of the entry or of the state read.
    Done(Reply, LogIndex),
    /// What a node had, of no particular freshness, and the index of that state.
    Local(Reply, LogIndex),
    /// Not taken up: no effect, now or later. Perhaps somebody else leads.
    Refused(Option<u8>),
    /// Taken up, and its place was lost to another entry: no effect, ever.
    Superseded,
    /// Perhaps an effect.
    Unknown,
}

/// The record.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// By operation number.
    operations: Vec<Operation>,
    /// Operations that are no part of it: known to have no effect, or owed no order.
    refused: Vec<u64>,
    now: u64,
    /// The epoch before this one.
    before: Option<Epoch>,
}

/// The record of an epoch that an operator ended, with a recovery by plan.
#[derive(Debug)]
struct Epoch {
    operations: Vec<Operation>,
    /// As in the record.
    refused: Vec<u64>,
    ended: u64,
    /// What was done above this index is lost.
    kept: u64,
}

impl History {
    /// A client invokes `call`; its operation number.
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

    /// The client learns the result of `op`.
    pub(crate) fn complete(&mut self, op: u64, reply: Reply, index: LogIndex) {
        self.now += 1;
        if let Some(operation) = self.operations.get_mut(op as usize) {
            operation.returned = Some(self.now);
            operation.reply = Some(reply);
            operation.index = Some(index.0);
        }
    }

    /// Whether `op` only reads.
    pub(crate) fn is_read(&self, op: u64) -> bool {
        self.operations.get(op as usize).is_some_and(|operation| operation.call.is_read())
    }

    /// Operations invoked so far.
    pub(crate) fn len(&self) -> u64 {
        self.operations.len() as u64
    }

    /// `op` is known to have no effect, or was answered at a level that owes no order: it is no
    /// part of what clients can hold the system to.
    pub(crate) fn refuse(&mut self, op: u64) {
        self.refused.push(op);
    }

    /// A new epoch begins with what was done up to `kept`. No answer is under way to anybody.
    pub(crate) fn begin_epoch(&mut self, kept: LogIndex) {
        self.now += 1;
        let told =
            |operation: &&Operation| operation.returned.is_some() || !operation.call.is_read();
        let operations = self.operations.iter().filter(told).cloned().collect();
        let refused = core::mem::take(&mut self.refused);
        self.before = Some(Epoch { operations, refused, ended: self.now, kept: kept.0 });
        for operation in &mut self.operations {
            // What was seen of one without an answer was seen in another log.
            if operation.returned.is_none() && operation.index > Some(kept.0) {
                operation.index = None;
            }
        }
    }

    /// The record without what was refused, in order of invocation: of the last epoch, and of the
    /// one before it if there was one. Each is to be explained by itself.
    pub(crate) fn into_epochs(mut self) -> (Vec<Operation>, Option<Vec<Operation>>) {
        let among = |mut refused: Vec<u64>| {
            refused.sort_unstable();
            move |operation: &Operation| refused.binary_search(&operation.op).is_ok()
        };
        let refused = among(self.refused);
        self.operations.retain(|operation| !refused(operation));
        let Some(Epoch { operations: mut before, refused: earlier, ended, kept }) = self.before
        else {
            return (self.operations, None);
        };
        let refused_before = among(earlier);
        before.retain(|operation| !refused(operation) && !refused_before(operation));
        // A survivor's log may hold what those left behind had overwritten, and refused.
        let revived =
            |operation: &Operation| !operation.call.is_read() && operation.index.is_some();
        self.operations.retain(|operation| !refused_before(operation) || revived(operation));
        // Of the epoch before, this one has the writes that were kept. What was read then may have
        // been lost.
        self.operations.retain(|operation| {
            operation.returned.is_none_or(|returned| returned > ended)
                || (!operation.call.is_read() && operation.index <= Some(kept))
        });
        (self.operations, Some(before))
    }

    /// The entry of `op` was seen applied at `index`: a hint for operations that never return.
    pub(crate) fn hint(&mut self, op: u64, index: LogIndex) -> bool {
        match self.operations.get_mut(op as usize) {
            Some(operation) if operation.index.is_none() => {
                operation.index = Some(index.0);
                true
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lin;

    /// A write of 1 and one of 2 are acknowledged at 1 and 2, the second is read; then a new epoch
    /// begins with `kept`, in which `read` is read.
    fn epochs(kept: u64, read: u64) -> [bool; 2] {
        let mut history = History::default();
        let mut done = |call: Call, reply: Reply, index: u64| {
            let op = history.invoke(0, call);
            history.complete(op, reply, LogIndex(index));
        };
        let value = |token: u64| Reply::Value { value: Some(vec![token]) };
        done(Call::Put { key: 0, value: 1 }, Reply::Done, 1);
        done(Call::Put { key: 0, value: 2 }, Reply::Done, 2);
        done(Call::Get { key: 0 }, value(2), 2);
        history.begin_epoch(LogIndex(kept));
        let op = history.invoke(0, Call::Get { key: 0 });
        history.complete(op, value(read), LogIndex(kept));
        let (now, before) = history.into_epochs();
        [before.unwrap(), now].map(|operations| {
            let report = lin::check(&operations, &lin::Budget::default()).unwrap();
            matches!(report.verdict, lin::Verdict::Ok { .. })
        })
    }

    #[test]
    fn a_new_epoch_shows_exactly_what_was_kept() {
        assert_eq!(epochs(2, 2), [true, true]);
        assert_eq!(epochs(1, 1), [true, true], "an acknowledged write may be lost between them");
        assert_eq!(epochs(2, 1), [true, false], "but not one that was kept");
        assert_eq!(epochs(1, 2), [true, false], "and what was lost does not come back");
    }

    #[test]
    fn a_new_epoch_may_bring_back_what_the_old_one_refused() {
        let value = |token: u64| Reply::Value { value: Some(vec![token]) };
        for (applied, explained) in [(true, true), (false, false)] {
            let mut history = History::default();
            let op = history.invoke(0, Call::Put { key: 0, value: 1 });
            history.refuse(op);
            history.begin_epoch(LogIndex(0));
            if applied {
                history.hint(op, LogIndex(1));
            }
            let op = history.invoke(0, Call::Get { key: 0 });
            history.complete(op, value(1), LogIndex(1));
            let (now, before) = history.into_epochs();
            assert_eq!(before.unwrap(), [], "no effect in the old one");
            let report = lin::check(&now, &lin::Budget::default()).unwrap();
            assert_eq!(matches!(report.verdict, lin::Verdict::Ok { .. }), explained);
        }
    }
}
