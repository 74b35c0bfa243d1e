//! The writes of a node that are not durable yet.

use std::collections::VecDeque;

use tokio::sync::oneshot::Sender;

use crate::{Bytes, LogIndex};

/// The number of a write in this boot, starting at 1.
pub(crate) type WriteId = u64;

/// The id before that of the first write. It is always durable, so no work waits for it.
pub(crate) const NO_WRITE: WriteId = 0;

struct Write {
    id: WriteId,
    /// The first index that the write changes, if it changes the log.
    from: Option<LogIndex>,
    words: Bytes,
    /// The caller, until the write has ended.
    caller: Option<Sender<()>>,
    has_failed: bool,
}

#[derive(Default)]
pub(crate) struct Writes {
    last: WriteId,
    /// The writes after the durable prefix, oldest first. Any but the first may have completed.
    pending: VecDeque<Write>,
    /// The callers of the writes that have completed before an earlier one, in that order.
    completed: Vec<(WriteId, Sender<()>)>,
}

impl Writes {
    pub(crate) fn begin(
        &mut self,
        from: Option<LogIndex>,
        words: Bytes,
        caller: Sender<()>,
    ) -> WriteId {
        self.last += 1;
        let caller = Some(caller);
        self.pending.push_back(Write { id: self.last, from, words, caller, has_failed: false });
        self.last
    }

    /// A write survives a crash only together with all earlier ones, so its caller waits for those.
    pub(crate) fn complete(&mut self, id: WriteId) {
        let Some(write) = self.pending.iter_mut().find(|write| write.id == id) else { return };
        let Some(caller) = write.caller.take() else { return };
        self.completed.push((id, caller));

        while self.pending.front().is_some_and(|write| write.caller.is_none() && !write.has_failed)
        {
            self.pending.pop_front();
        }

        let durable = self.durable();
        for (_, caller) in self.completed.extract_if(.., |(id, _)| *id <= durable) {
            let _may_have_left = caller.send(());
        }
    }

    /// Drops the caller of the write `id`, and those of the completed writes that wait for it.
    pub(crate) fn fail(&mut self, id: WriteId) {
        let Some(write) = self.pending.iter_mut().find(|write| write.id == id) else { return };
        write.caller = None;
        write.has_failed = true;
        self.completed.retain(|(completed, _)| *completed < id);
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.pending.iter().any(|write| write.has_failed)
    }

    /// Returns the newest write that is durable, or [`NO_WRITE`].
    pub(crate) fn durable(&self) -> WriteId {
        self.last - self.pending.len() as u64
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns the lowest index that is not durable.
    pub(crate) fn first_pending_index(&self) -> Option<LogIndex> {
        self.pending.iter().filter_map(|write| write.from).min()
    }

    /// Returns the write that makes the log durable up to `index`, or [`NO_WRITE`] if it is durable.
    pub(crate) fn needed_for(&self, index: LogIndex) -> WriteId {
        let is_needed = |write: &&Write| write.from.is_some_and(|from| from <= index);
        self.pending.iter().rfind(is_needed).map_or(NO_WRITE, |write| write.id)
    }

    pub(crate) fn words(&self, id: WriteId) -> Option<Bytes> {
        self.pending.iter().rfind(|write| write.id == id).map(|write| write.words.clone())
    }
}
