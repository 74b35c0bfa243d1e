//! The state machine of the server: [`Kv`] with times to live, a history of changes, idempotency
//! keys, queues for locks and a quota.
//!
//! At application version 1 it behaves exactly as `Kv` does. The commands, queries and results of
//! `Kv` keep their encodings at every version, so a `Handle<Kv>` works with it. From version 3 on, a key
//! never repeats a version, a plain write cannot take over a lock, and changes leave the history by age.

mod expiries;
mod extended;
mod format;
mod history;
mod idempotency;
mod lists;
mod locks;
mod quota;
mod replaced;
pub(crate) mod subscribers;
#[cfg(test)]
mod tests;
mod types;
mod versions;
mod writes;

use std::sync::Arc;

use bytes::Bytes;
use raft_core::rsm::{
    Applying, Encoding, KeyedReplies, Machine, Scope, SessionId,
    machines::{Item, Kv, KvAnswer, KvCommand, KvQuery, KvRefusal, KvReply},
};
pub use raft_core::rsm::{Gap, Position};

pub(crate) use self::quota::DEFAULT_QUOTA_BYTES;
use self::{
    Extended::{Added, Base},
    expiries::Expiries,
    history::History,
    idempotency::Fingerprint,
    locks::{Waiters, wake_key},
    replaced::Replaced,
    subscribers::Subscribers,
    types::prefix_end,
};
pub use self::{
    extended::Extended,
    quota::Quota,
    types::{
        Changes, Entry, Event, Found, Keys, Listing, LockState, Lookup, Operation, Outcome, Page,
        Rejection, Request, Response, Transaction, Usage, usage_query,
    },
    versions::DeletedVersions,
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
/// The size at which a result with several keys or changes is cut short, so that it fits a frame.
const PAGE_BYTES: u64 = 256 << 10;

/// Returns whether `command` changes a limit that protects the cluster from its clients.
pub(crate) const fn changes_limits(command: &Command) -> bool {
    matches!(
        command,
        Base(KvCommand::SetLimits(_)) | Added(Request::SetQuota(_) | Request::FitQuota { .. })
    )
}

/// The replicated state of a cluster.
#[derive(Debug, Default)]
pub struct Keyspace {
    kv: Kv,
    /// `None` until the first command or end of a session at version 2.
    history: Option<History>,
    /// `None` until the first command, tick or end of a session at version 3.
    deleted_versions: Option<DeletedVersions>,
    replaced: Replaced,
    expiries: Expiries,
    /// The encoded outcomes of transactions, by the digests of their idempotency keys.
    outcomes: KeyedReplies<u128>,
    waiters: Waiters,
    quota: Quota,
    /// The replicated time of the latest command, tick or end of a session at version 2.
    now_ns: u64,
    subscribers: Arc<Subscribers>,
}

impl Keyspace {
    /// Returns the registry through which this replica publishes its changes.
    pub(crate) fn subscribers(&self) -> Arc<Subscribers> {
        Arc::clone(&self.subscribers)
    }

    /// Prepares for a change of the state, and returns whether the cluster is at least at version 2.
    fn begin_change(&mut self, at: &Applying) -> bool {
        if at.version >= 2 {
            self.now_ns = at.now_ns;
            if self.history.is_none() {
                let history = History::starting_at(at, self.kv.key_count() == 0);
                self.replaced = Replaced::after(history.revision());
                self.history = Some(history);
            }
        }
        if at.version >= 3 {
            self.deleted_versions.get_or_insert_default();
        }
        self.history.is_some()
    }

    const fn is_at_version_3(&self) -> bool {
        self.deleted_versions.is_some()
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
            Request::SetQuota(bytes) => self.quota.stored_bytes = bytes,
            Request::FitQuota { node, bytes, members } => self.quota.fit(node, bytes, &members),
        }
        Ok(Response::Done)
    }

    fn look_up(&self, lookup: Lookup) -> Found {
        match lookup {
            Lookup::Get(key) => {
                let entries = self.current(&key).into_iter().collect();
                Found::Page(Page { entries, next: None, revision: self.revision() })
            }
            Lookup::List(listing) => Found::Page(self.list(&listing)),
            Lookup::ListAt(listing, revision) => Found::PageAt(self.list_at(&listing, revision)),
            Lookup::Quota => Found::Quota(self.quota.clone()),
            Lookup::Changes(keys, after) => Found::Changes(match &self.history {
                Some(history) => history.changes(&keys, after),
                None => Err(Gap::UnknownPosition),
            }),
            Lookup::Lock(key, session) => Found::Lock(self.lock_state(&key, session)),
            Lookup::Outcome(transaction) => Found::Outcome(
                Fingerprint::of(&transaction)
                    .map_or(Ok(None), |fingerprint| fingerprint.find(&self.outcomes)),
            ),
        }
    }

    fn entry(&self, key: &Bytes, item: &Item) -> Entry {
        self.expiries.entry(key.clone(), item.clone(), self.now_ns)
    }

    fn current(&self, key: &Bytes) -> Option<Entry> {
        self.kv.get(key).map(|item| self.entry(key, item))
    }
}

impl Machine for Keyspace {
    type Command = Command;
    type Reply = Reply;
    type Query = Query;
    type Answer = Answer;

    const VERSION: u32 = 3;
    const ENCODING: Encoding = Encoding::Postcard;

    fn apply(&mut self, at: &Applying, command: Command) -> Reply {
        let is_upgraded = self.begin_change(at);
        match command {
            Base(command) if !is_upgraded => Base(self.kv.apply(at, command)),
            Base(command) => Base(match self.admit(self.branch(&command), &[]) {
                Ok(()) => self.write(at, command, &[]),
                Err(rejection) => {
                    at.unchanged();
                    // The reply to a command of `Kv` can have only the reasons of `Kv`.
                    KvReply::Refused(match rejection {
                        Rejection::NeedsSession => KvRefusal::NeedsSession,
                        _ => KvRefusal::TooLarge,
                    })
                }
            }),
            Added(request) => Added(self.serve(at, request).unwrap_or_else(Response::Rejected)),
        }
    }

    fn query(&self, query: Query) -> Answer {
        match query {
            Base(query) if query == usage_query() => Added(Found::Usage(Usage {
                revision: self.revision(),
                keys: self.kv.key_count(),
                used_bytes: self.used_bytes(),
                quota_bytes: self.quota.bytes(),
            })),
            Base(query) => Base(self.kv.query(query)),
            Added(lookup) => Added(self.look_up(lookup)),
        }
    }

    fn needs(command: &Command) -> u32 {
        match command {
            Base(_) => 1,
            Added(Request::FitQuota { .. }) => 3,
            Added(_) => 2,
        }
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        self.begin_change(at);
        self.waiters.cancel(at, session);

        let owned = self.kv.keys_owned_by(session).filter_map(|key| self.current(key));
        let owned: Vec<Entry> = owned.collect();
        self.kv.session_ended(at, session);
        for entry in owned {
            let key = entry.key.clone();
            if let Some(versions) = &mut self.deleted_versions {
                versions.on_deleted(&key, entry.item.version);
            }
            self.replaced.push(at, entry);
            self.publish(at, key.clone(), None);
            self.grant(at, &key);
        }
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        // A tick per second keeps the remaining times to live current in an idle cluster.
        let next_second = (self.now_ns / SECOND_NS + 1).saturating_mul(SECOND_NS);
        let of_keys = self.expiries.first_ns().map(|first| first.min(next_second));
        let history = self.history.as_ref().filter(|_| self.is_at_version_3());
        let of_history = history.and_then(History::first_expiry_ns);
        [of_keys, self.outcomes.first_expiry_ns(), of_history].into_iter().flatten().min()
    }

    fn replicated_tick(&mut self, at: &Applying) {
        self.begin_change(at);
        at.unchanged();
        self.outcomes.expire(at.now_ns);
        self.replaced.evict(at.now_ns);
        if self.is_at_version_3()
            && let Some(history) = &mut self.history
        {
            history.expire(at.now_ns);
        }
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
            Added(Request::Activate | Request::SetQuota(_) | Request::FitQuota { .. }) => true,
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
            Added(Lookup::List(listing) | Lookup::ListAt(listing, _)) => {
                Scope::Range(listing.from.clone(), listing.to.clone())
            }
            Added(Lookup::Outcome(_) | Lookup::Quota) => Scope::Everything,
            // This reports the end of the wait. A holder watches the lock's key instead.
            Added(Lookup::Lock(_, session)) => Scope::Keys(vec![wake_key(*session)]),
        }
    }
}
