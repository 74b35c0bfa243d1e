//! Answering the requests of peers whose entries are corrupt.

use std::collections::VecDeque;

use raft_core::{Entries, LogIndex, LogPosition, NodeId, Origin, wire::encode_entries};

use super::{Done, Outcome, has_entry, send};
use crate::{
    engine::{
        host::{disk::DiskDone, replica::HostedReplica, services::Services},
        network::entries::{EntriesFrame, EntriesMessage, EntriesResponse},
    },
    store::{Storage, StoreError},
};

/// The most requests that wait for the disk. Further ones are dropped, because their senders repeat them.
const WAITING_MAX: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) from: NodeId,
    pub(super) origin: Origin,
    pub(super) first: LogPosition,
    pub(super) last: LogIndex,
    pub(super) bytes_max: u64,
}

impl Request {
    const fn response(self, response: EntriesResponse) -> EntriesFrame {
        let message = EntriesMessage::Response(response);
        EntriesFrame { origin: self.origin, first: self.first, message }
    }

    /// Returns a copy of the entries from the log.
    fn read(self, storage: &mut Storage) -> Result<Option<EntriesFrame>, StoreError> {
        let Self { origin, first, last, bytes_max, .. } = self;
        let copy = storage.read_copy(origin.group, first.index, last, bytes_max)?;
        let Some(copy) = copy.filter(|copy| starts_with_data(copy, first)) else {
            return Ok(None);
        };

        let mut entries = Vec::new();
        encode_entries(&copy, &mut entries);
        Ok(Some(self.response(EntriesResponse::Copy(entries.into()))))
    }
}

/// Reads for one request at a time, so that a slow disk delays no save by more than one read.
#[derive(Default)]
pub(super) struct Supplier {
    /// The first request is being read.
    waiting: VecDeque<Request>,
}

impl Supplier {
    pub(super) fn on_request(
        &mut self,
        request: Request,
        replica: &HostedReplica,
        services: &mut Services<'_>,
    ) {
        let node = replica.node();
        let snapshot = node.snapshot().filter(|snapshot| snapshot.has_data_for(request.from));
        if snapshot.is_some_and(|snapshot| request.first.index <= snapshot.index()) {
            send(request.from, request.response(EntriesResponse::Covered), services);
        }

        if request.first.index <= node.log_base().index {
            return;
        }
        if has_entry(node, request.first) {
            self.enqueue(request, services);
        } else if node.can_vote() && !replica.is_blank() {
            let lacking = EntriesResponse::Lacking {
                incarnation: replica.incarnation(),
                term: node.durable_term(),
            };
            send(request.from, request.response(lacking), services);
        }
    }

    fn enqueue(&mut self, request: Request, services: &mut Services<'_>) {
        if self.waiting.len() >= WAITING_MAX || self.waiting.contains(&request) {
            return;
        }

        self.waiting.push_back(request);
        if self.waiting.len() == 1 {
            self.read_next(services);
        }
    }

    fn read_next(&self, services: &mut Services<'_>) {
        let Some(&request) = self.waiting.front() else { return };
        services.outbox.run(services.disk.on_storage(move |storage| {
            let response = request.read(storage)?.map(|frame| (request.from, frame));
            Ok(DiskDone::Entries(Done(Outcome::Read(response))))
        }));
    }

    pub(super) fn on_read(
        &mut self,
        response: Option<(NodeId, EntriesFrame)>,
        services: &mut Services<'_>,
    ) {
        if let Some((to, frame)) = response {
            send(to, frame, services);
        }
        self.waiting.pop_front();
        self.read_next(services);
    }
}

/// Returns whether `entries` start at `first` with more than the digest that a witness stores.
fn starts_with_data(entries: &Entries, first: LogPosition) -> bool {
    entries
        .iter()
        .next()
        .is_some_and(|stored| stored.position == first && !stored.entry.kind.is_stub())
}
