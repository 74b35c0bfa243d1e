//! The state machine of the server: [`Kv`] with times to live, a history of changes, idempotency
//! keys, queues for locks and a quota.
//!
//! At application version 1 it behaves exactly as `Kv` does. The commands, queries and results of
//! `Kv` keep their encodings at every version, so a `Handle<Kv>` works with it.

mod expiries;
mod extended;
mod format;
mod history;
mod idempotency;
mod locks;
pub(crate) mod subscribers;
#[cfg(test)]
mod tests;
mod types;
mod writes;

use std::sync::Arc;

use bytes::Bytes;
use raft_core::rsm::{
    Applying, Encoding, Machine, Scope, SessionId,
    machines::{Item, Kv, KvAnswer, KvCommand, KvQuery, KvRefusal, KvReply},
};

use self::{
    Extended::{Added, Base},
    expiries::Expiries,
    history::History,
    idempotency::{Fingerprint, Outcomes},
    locks::{Waiters, wake_key},
    subscribers::Subscribers,
    types::prefix_end,
};
pub use self::{
    extended::Extended,
    types::{
        Changes, Entry, Event, Found, Gap, Keys, Listing, LockState, Lookup, Operation, Outcome,
        Page, Position, Rejection, Request, Response, Transaction, Usage, usage_query,
    },
};

/// A command of any version.
pub type Command = Extended<KvCommand, Request>;
/// The reply to a [`Command`], of the same version.
pub type Reply = Extended<KvReply, Response>;
/// A query of any version.
pub type Query = Extended<KvQuery, Lookup>;
/// The result of a [`Query`].
pub type Answer = Extended<KvAnswer, Found>;

const SECOND_NS: u64 = 1_000_000_000;
pub(crate) const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;
/// The size at which a result with several keys or changes is cut short, so that it fits a frame.
const PAGE_BYTES: u64 = 256 << 10;

/// Returns whether `command` changes a limit that protects the cluster from its clients.
pub(crate) const fn changes_limits(command: &Command) -> bool {
    matches!(command, Base(KvCommand::SetLimits(_)) | Added(Request::SetQuota(_)))
}

/// The replicated state of a cluster.
#[derive(Debug)]
pub struct Keyspace {
    kv: Kv,
    /// `None` until the first command or end of a session at version 2.
    history: Option<History>,
    expiries: Expiries,
    outcomes: Outcomes,
    waiters: Waiters,
    quota_bytes: u64,
    /// The replicated time of the latest command, tick or end of a session at version 2.
    now_ns: u64,
    subscribers: Arc<Subscribers>,
}

impl Default for Keyspace {
    fn default() -> Self {
        Self {
            kv: Kv::default(),
            history: None,
            expiries: Expiries::default(),
            outcomes: Outcomes::default(),
            waiters: Waiters::default(),
            quota_bytes: DEFAULT_QUOTA_BYTES,
            now_ns: 0,
            subscribers: Arc::default(),
        }
    }
}

impl Keyspace {
    /// Returns the registry through which this replica publishes its changes.
    pub(crate) fn subscribers(&self) -> Arc<Subscribers> {
        Arc::clone(&self.subscribers)
    }

    /// Prepares for a change of the state, and returns whether the cluster is at version 2.
    fn begin_change(&mut self, at: &Applying) -> bool {
        if at.version >= 2 {
            self.now_ns = at.now_ns;
            if self.history.is_none() {
                self.history = Some(History::starting_at(at, self.kv.key_count() == 0));
            }
        }
        self.history.is_some()
    }

    fn revision(&self) -> Option<u64> {
        self.history.as_ref().map(History::revision)
    }

    fn serve(&mut self, at: &Applying, request: Request) -> Result<Response, Rejection> {
        at.unchanged(); // Every change reports its keys.
        match request {
            Request::Activate => {}
            Request::Transact(transaction) => {
                return self.transact(at, transaction).map(Response::Transacted);
            }
            Request::Lock { key, holder } => self.request_lock(at, key, holder)?,
            Request::SetQuota(bytes) => self.quota_bytes = bytes,
        }
        Ok(Response::Done)
    }

    fn look_up(&self, lookup: Lookup) -> Found {
        match lookup {
            Lookup::Get(key) => {
                let entries = self.kv.get(&key).map(|item| self.entry(&key, item.clone()));
                let entries = entries.into_iter().collect();
                Found::Page(Page { entries, next: None, revision: self.revision() })
            }
            Lookup::List(listing) => Found::Page(self.list(&listing)),
            Lookup::Changes(keys, after) => Found::Changes(match &self.history {
                Some(history) => history.changes(&keys, after),
                None => Err(Gap::UnknownPosition),
            }),
            Lookup::Lock(key, session) => Found::Lock(self.lock_state(&key, session)),
            Lookup::Outcome(transaction) => Found::Outcome(
                Fingerprint::of(&transaction)
                    .map_or(Ok(None), |fingerprint| self.outcomes.find(fingerprint)),
            ),
        }
    }

    fn entry(&self, key: &Bytes, item: Item) -> Entry {
        let left_ns = self.expiries.by_key.get(key).map(|end| end.saturating_sub(self.now_ns));
        Entry { key: key.clone(), item, ttl_seconds: left_ns.map(|ns| ns.div_ceil(SECOND_NS)) }
    }

    fn list(&self, listing: &Listing) -> Page {
        let limit = listing.limit.min(self.kv.limits().items_max).max(1);
        let is_inside = |(key, _): &(&Bytes, &Item)| listing.to.as_ref().is_none_or(|to| *key < to);

        let mut page = Page { revision: self.revision(), ..Page::default() };
        let mut bytes = 0;
        for (key, item) in self.kv.iter_from(&listing.from).take_while(is_inside) {
            let item = if listing.keys_only {
                Item { value: Bytes::new(), meta: Default::default(), ..*item }
            } else {
                item.clone()
            };
            bytes += writes::footprint(key, &item.value, &item.meta);

            // The first entry is included whatever its size, so that a listing always advances.
            let is_too_large = bytes > PAGE_BYTES && !page.entries.is_empty();
            if page.entries.len() as u64 == limit || is_too_large {
                page.next = Some(key.clone());
                break;
            }
            page.entries.push(self.entry(key, item));
        }
        page
    }
}

impl Machine for Keyspace {
    type Command = Command;
    type Reply = Reply;
    type Query = Query;
    type Answer = Answer;

    const VERSION: u32 = 2;
    const ENCODING: Encoding = Encoding::Postcard;

    fn apply(&mut self, at: &Applying, command: Command) -> Reply {
        let is_upgraded = self.begin_change(at);
        match command {
            Base(command) if !is_upgraded => Base(self.kv.apply(at, command)),
            Base(command) if self.exceeds_quota(self.branch(&command), &[]) => {
                at.unchanged();
                // A client of version 1 could not decode a more precise reason.
                Base(KvReply::Refused(KvRefusal::TooLarge))
            }
            Base(command) => Base(self.write(at, command, &[])),
            Added(request) => Added(self.serve(at, request).unwrap_or_else(Response::Rejected)),
        }
    }

    fn query(&self, query: Query) -> Answer {
        match query {
            Base(query) if query == usage_query() => Added(Found::Usage(Usage {
                revision: self.revision(),
                keys: self.kv.key_count(),
                used_bytes: self.used_bytes(),
                quota_bytes: self.quota_bytes,
            })),
            Base(query) => Base(self.kv.query(query)),
            Added(lookup) => Added(self.look_up(lookup)),
        }
    }

    fn needs(command: &Command) -> u32 {
        if matches!(command, Base(_)) { 1 } else { 2 }
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        self.begin_change(at);
        self.waiters.cancel(at, session);

        let owned: Vec<Bytes> = self.kv.keys_owned_by(session).cloned().collect();
        self.kv.session_ended(at, session);
        for key in owned {
            self.publish(at, key.clone(), None);
            self.grant(at, &key);
        }
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        // A tick per second keeps the remaining times to live current in an idle cluster.
        let next_second = (self.now_ns / SECOND_NS + 1).saturating_mul(SECOND_NS);
        let of_keys = self.expiries.first_ns().map(|first| first.min(next_second));
        of_keys.into_iter().chain(self.outcomes.first_ns()).min()
    }

    fn replicated_tick(&mut self, at: &Applying) {
        self.begin_change(at);
        at.unchanged();
        self.outcomes.expire(at.now_ns);
        while let Some(key) = self.expiries.pop_due(at.now_ns) {
            self.write(at, KvCommand::delete(key), &[]);
        }
    }

    fn binds_to_session(command: &Command) -> bool {
        match command {
            Base(command) => Kv::binds_to_session(command),
            Added(request) => matches!(request, Request::Lock { .. }),
        }
    }

    fn command_frees_space(command: &Command) -> bool {
        match command {
            Base(command) => Kv::command_frees_space(command),
            Added(Request::Transact(transaction)) => {
                transaction.operations().all(|operation| matches!(operation, Operation::Delete(_)))
            }
            Added(Request::Activate | Request::SetQuota(_)) => true,
            Added(Request::Lock { .. }) => false,
        }
    }

    fn scope(query: &Query) -> Scope {
        match query {
            Base(query) if *query == usage_query() => Scope::Everything,
            Base(query) => Kv::scope(query),
            Added(Lookup::Get(key) | Lookup::Changes(Keys::One(key), _)) => {
                Scope::Keys(vec![key.clone()])
            }
            Added(Lookup::Changes(Keys::Prefix(prefix), _)) => {
                Scope::Range(prefix.clone(), prefix_end(prefix))
            }
            Added(Lookup::List(listing)) => Scope::Range(listing.from.clone(), listing.to.clone()),
            Added(Lookup::Outcome(_)) => Scope::Everything,
            // This reports the end of the wait. A holder watches the lock's key instead.
            Added(Lookup::Lock(_, session)) => Scope::Keys(vec![wake_key(*session)]),
        }
    }
}
