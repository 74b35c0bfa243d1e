//! Gives a node the reports of its driver on writes, reads and snapshots, whether true or false.

use raft_core::{
    Input, NodeId, PersistAck, ReadEntries, ReceivedSnapshot, SendFailure, SnapshotMeta,
    SnapshotTaken, Term,
};
use raft_json::Value;

use super::world::World;
use crate::{
    Error, Parcel,
    script::{
        interpreter::select_writes,
        step::{Answer, Shipping},
    },
};

impl World {
    /// Completes and acknowledges a write of `id`, unless an automatic disk has done so together
    /// with a newer write.
    pub(super) fn sync(&mut self, id: u64, ack: PersistAck) -> Result<(), Error> {
        let disk = &mut self.cluster.server_mut(id)?.disk;
        let Some(nth) = disk.in_flight().position(|pending| pending == ack) else { return Ok(()) };

        disk.complete(nth)?;
        self.memo(id).last_ack = Some(ack);
        self.step(id, Input::Persisted(ack))
    }

    pub(super) fn fail_write(&mut self, id: u64, nth: usize) -> Result<(), Error> {
        let writes = select_writes(self, id, Some(nth))?;
        writes.into_iter().try_for_each(|ack| self.step(id, Input::PersistFailed(ack)))
    }

    /// Repeats the last acknowledgement of `id`, with another value in `field` if there is one.
    pub(super) fn wrong_ack(&mut self, id: u64, field: Option<&str>) -> Result<(), Error> {
        let newest = self.memo(id).last_ack;
        let newest =
            newest.ok_or(format!("no write of n{id} was acknowledged yet; `sync` it first"))?;

        let ack = field.map_or(Ok(newest), |field| altered(newest, field))?;
        self.step(id, Input::Persisted(ack))
    }

    /// Returns the `nth` request of node `id` to read entries, counting from 1, or else its newest.
    fn fetch_of_this_boot(&self, id: u64, nth: Option<u64>) -> Result<ReadEntries, String> {
        let fetches = &self.cluster.server(id)?.fetches;
        let count = fetches.len() as u64;

        let at = nth.unwrap_or(count).checked_sub(1).and_then(|at| usize::try_from(at).ok());
        let request = at.and_then(|at| fetches.get(at)).copied();
        request.ok_or_else(|| {
            format!("no such request: n{id} has requested entries {count} times in this boot")
        })
    }

    pub(super) fn answer(&mut self, id: u64, answer: &Answer) -> Result<(), Error> {
        let request = if answer.is_older {
            self.cluster.server(id)?;
            let older = self.memo(id).older_fetch;
            older.ok_or(format!("n{id} requested no entries before this boot"))?
        } else {
            self.fetch_of_this_boot(id, answer.nth)?
        };
        if let Some(failure) = answer.failure {
            return self.step(id, Input::EntriesReadFailed { id: request.id, failure });
        }

        let first = answer.first.unwrap_or(request.first);
        let count = answer.count.unwrap_or(u64::MAX);
        let last = request.last.min(first.plus(count.saturating_sub(1)));
        let entries = match &answer.entries {
            Some(entries) => entries.after(first.prev())?,
            None => self.cluster.server(id)?.disk.read(first, last, request.bytes_max),
        };
        self.step(id, Input::EntriesRead { id: request.id, entries })
    }

    /// Completes the oldest snapshot that `id` is taking, or reports that it `fails`.
    pub(super) fn take(&mut self, id: u64, fails: bool) -> Result<(), Error> {
        let server = self.cluster.server_mut(id)?;
        let report = if fails {
            server.takes.pop_front().map(|(request, _)| Input::SnapshotFailed(request))
        } else {
            server.finish_take()
        };
        self.step(id, report.ok_or(format!("n{id} has no pending request to take a snapshot"))?)
    }

    pub(super) fn repeat_take(&mut self, id: u64, is_older: bool) -> Result<(), Error> {
        let memo = self.memo(id);
        let request = if is_older { memo.older_take } else { memo.last_take };
        let request = request.ok_or(format!("n{id} has no earlier request to take a snapshot"))?;
        self.step(id, Input::SnapshotTaken(SnapshotTaken { id: request, digest: 0, size_bytes: 0 }))
    }

    pub(super) fn repeat_ship(&mut self, id: u64, is_older: bool) -> Result<(), Error> {
        let memo = self.memo(id);
        let request = if is_older { memo.older_ship } else { memo.last_ship };
        let request = request.ok_or(format!("n{id} has no earlier request to send a snapshot"))?;
        self.step(id, Input::SnapshotSent(request))
    }

    /// Ends the newest transfer of a snapshot from `from` to `to`.
    pub(super) fn ship_newest(
        &mut self,
        from: u64,
        to: u64,
        outcome: Shipping,
    ) -> Result<(), Error> {
        let is_on_link = |parcel: &Parcel| parcel.from == from && parcel.send.to.0 == to;
        let at = self.cluster.parcels.iter().rposition(is_on_link);
        self.ship(at.ok_or(format!("no snapshot is in flight from n{from} to n{to}"))?, outcome)
    }

    /// Ends the snapshot transfer at position `at`.
    pub(super) fn ship(&mut self, at: usize, outcome: Shipping) -> Result<(), Error> {
        let parcel = self.cluster.parcels.remove(at);
        let from = parcel.from;
        let id = parcel.send.id;
        let failure = |failure| Input::SnapshotSendFailed { id, failure };

        match outcome {
            Shipping::Delivered => {
                self.deliver_snapshot(parcel)?;
                self.step(from, Input::SnapshotSent(id))
            }
            Shipping::Unreported => self.deliver_snapshot(parcel),
            Shipping::Lost => Ok(()),
            Shipping::Overloaded => self.step(from, failure(SendFailure::Overloaded)),
            Shipping::Failed => self.step(from, failure(SendFailure::Failed)),
        }
    }

    /// Reports a snapshot that is in transit to its receiver as staged, unless the receiver is down.
    fn deliver_snapshot(&mut self, parcel: Parcel) -> Result<(), Error> {
        let to = parcel.send.to.0;
        let stage = self.cluster.next_stage();
        if !self.cluster.server(to)?.up {
            return Ok(());
        }

        let received = parcel.send.received(NodeId(parcel.from), stage);
        self.step(to, Input::SnapshotReceived(Box::new(received)))
    }

    /// Reports a made-up snapshot to `id` as staged.
    pub(super) fn stage(
        &mut self,
        id: u64,
        from: NodeId,
        term: Term,
        meta: &SnapshotMeta,
    ) -> Result<(), Error> {
        let stage = self.cluster.next_stage();
        let origin = self.node(id)?.origin();
        let received =
            ReceivedSnapshot { stage, meta: meta.clone(), from, term, origin, from_disk: None };
        self.step(id, Input::SnapshotReceived(Box::new(received)))
    }
}

/// Returns `ack` with 1,000 added to the field named `key`. The fields of `PersistAck` are private,
/// so the change is made on its serialised form.
fn altered(ack: PersistAck, key: &str) -> Result<PersistAck, String> {
    let mut json = raft_json::to_value(ack).map_err(|error| error.to_string())?;
    let part = json.get_mut(key).ok_or(format!("a serialised PersistAck has no field {key}"))?;
    let number = part.as_u64().ok_or(format!("the field {key} of PersistAck is not a number"))?;
    *part = Value::from(number.wrapping_add(1_000));
    raft_json::from_value(json).map_err(|error| error.to_string())
}
