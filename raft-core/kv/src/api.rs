//! The operations that the command line and the HTTP API share, on a cluster of either version.
//!
//! A cluster that has never raised its version from 1 rejects the commands of version 2, so reads and
//! writes take the form that fits the cluster's version.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use raft_core::rsm::{
    Refusal,
    machines::{KvAnswer, KvQuery, KvReply},
};
use raft_runtime::{Error, EventId, Handle, Never, ReadLevel};

use crate::{
    error::Trouble,
    machine::{
        Answer, Changes, Entry,
        Extended::{Added, Base},
        Found, Gap, Keys, Keyspace, Listing, Lookup, Operation, Outcome, Page, Position, Quota,
        Rejection, Reply, Request, Response, Transaction, Usage, usage_query,
    },
};

/// The size limit of a value, which leaves room in a command for the largest key.
pub(crate) const VALUE_BYTES_MAX: usize = 500 << 10;
pub(crate) const KEY_BYTES_MAX: usize = 4 << 10;
const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;
/// The default limit on the keys in one page at version 1.
const PAGE_KEYS_MAX: u64 = 1_000;
const LOCAL_TIMEOUT: Duration = Duration::from_millis(500);
const TTL_MAX: Duration = Duration::from_hours(3_650 * 24);
/// How often an idle watch advances its position, so that changes of other keys cannot push that
/// position out of the history.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The reason why an operation has failed.
#[derive(Debug)]
pub enum Failure {
    /// The runtime has reported an error.
    Cluster(Error),
    /// The state machine has rejected the request.
    Rejected(Rejection),
    /// The request is malformed, for the given reason.
    Invalid(String),
    /// The named feature needs version 2.
    NeedsUpgrade(&'static str),
    /// A watch cannot continue without missing changes.
    Gap(Gap),
    /// The next page of a list cannot be read at the revision of the first.
    ListExpired,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(error) => error.fmt(f),
            Self::Rejected(reason) => reason.fmt(f),
            Self::Invalid(reason) => f.write_str(reason),
            Self::NeedsUpgrade(feature) => write!(
                f,
                "{feature} needs version 2, and the cluster runs version 1; run `kv raise-version`"
            ),
            Self::Gap(gap) => {
                write!(f, "{gap}; read the keys again, and watch after the revision of that read")
            }
            Self::ListExpired => f.write_str(
                "the server no longer knows the keys as they were at the list's first page; start \
                 the list again, or list fewer keys",
            ),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Cluster(error)
    }
}

/// Keeps an error of the runtime as it is, because it determines the exit code.
impl From<Failure> for Trouble {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Cluster(error) => error.into(),
            failure => failure.to_string().into(),
        }
    }
}

pub(crate) fn unexpected() -> Failure {
    Error::Unknown("the server sent a reply of the wrong kind".into()).into()
}

/// Returns whether a request has failed because a server or the cluster has an older version.
pub(crate) const fn awaits_upgrade(error: &Error) -> bool {
    matches!(
        error,
        Error::Rejected(Never::Version { .. } | Never::Unreadable)
            | Error::Refused(Refusal::NeedsVersion { .. } | Refusal::Malformed)
    )
}

/// Parses a time to live, such as `30` (seconds), `30s` or `5m`, and returns its milliseconds.
pub(crate) fn parse_ttl(text: &str) -> Result<u64, String> {
    match raft_runtime::parse_duration_or_seconds(text).ok() {
        Some(ttl) if (Duration::from_millis(1)..=TTL_MAX).contains(&ttl) => {
            Ok(ttl.as_millis() as u64)
        }
        _ => {
            Err("use a number of seconds, or a time such as 90s or 2h, above zero and up to 3650 \
                  days"
                .into())
        }
    }
}

/// Parses the maximum number of keys in a list.
pub(crate) fn parse_limit(text: &str) -> Result<u64, &'static str> {
    text.parse().ok().filter(|limit| *limit > 0).ok_or("use a whole number above 0")
}

/// The state in which [`Api::stored_outcome`] searches.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OutcomeSource {
    /// The latest state, which needs a leader.
    Leader,
    /// The state of one replica, which may lag but needs no leader.
    Local,
}

/// A connection to a cluster.
#[derive(Clone)]
pub struct Api {
    pub(crate) handle: Handle<Keyspace>,
    /// Whether the cluster is known to be at version 2, which it then never leaves.
    is_upgraded: Arc<AtomicBool>,
}

impl Api {
    /// Wraps a handle of the cluster.
    pub fn new(handle: Handle<Keyspace>) -> Self {
        Self { handle, is_upgraded: Arc::default() }
    }

    /// Returns the size of the store.
    async fn probe(&self) -> Result<Usage, Failure> {
        let Added(Found::Usage(usage)) = self.handle.read(Base(usage_query())).await? else {
            return Err(unexpected());
        };
        self.is_upgraded.fetch_or(usage.revision.is_some(), Relaxed);
        Ok(usage)
    }

    /// Returns whether the cluster has applied a command at version 2.
    async fn has_history(&self) -> Result<bool, Failure> {
        if !self.is_upgraded.load(Relaxed) {
            self.probe().await?;
        }
        Ok(self.is_upgraded.load(Relaxed))
    }

    /// Returns whether the cluster is at version 2. The state machine learns its version only from
    /// a command, so this writes one if there has been none.
    pub(crate) async fn try_activate(&self) -> Result<bool, Failure> {
        if !self.has_history().await? {
            match self.handle.write(Added(Request::Activate)).await {
                Ok(_) => self.is_upgraded.store(true, Relaxed),
                Err(error) if awaits_upgrade(&error) => {}
                // The caller's own request has not been sent.
                Err(Error::Unknown(reason)) => return Err(Error::TimedOut(reason).into()),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(self.is_upgraded.load(Relaxed))
    }

    /// Fails unless the cluster is at version 2, which `feature` needs.
    pub(crate) async fn require(&self, feature: &'static str) -> Result<(), Failure> {
        if self.try_activate().await? { Ok(()) } else { Err(Failure::NeedsUpgrade(feature)) }
    }

    pub(crate) async fn usage(&self) -> Result<Usage, Failure> {
        self.require("the quota").await?;
        self.probe().await
    }

    /// Writes a request that changes the quota.
    pub async fn change_quota(&self, request: Request) -> Result<(), Failure> {
        self.require("the quota").await?;
        response(self.handle.write(Added(request)).await?).map(drop)
    }

    /// Returns the values from which the quota follows. Unlike [`Api::usage`], this writes nothing.
    pub(crate) async fn quota(&self) -> Result<Quota, Failure> {
        match self.handle.read(Added(Lookup::Quota)).await? {
            Added(Found::Quota(quota)) => Ok(quota),
            _ => Err(unexpected()),
        }
    }

    /// Returns the position at the end of the store's current revision.
    pub async fn head(&self) -> Result<Position, Failure> {
        self.usage().await?.revision.map(Position::end_of).ok_or_else(unexpected)
    }

    /// Returns `id` as one of this cluster, which must have responded before.
    pub(crate) async fn own_id(&self, id: impl Into<EventId>) -> Result<EventId, Failure> {
        id.into().within(self.handle.cluster_id().await?).map_err(Failure::Gap)
    }

    /// Returns a page with the key's entry, or with none.
    pub(crate) async fn get(&self, key: Bytes) -> Result<Page, Failure> {
        check_key(&key)?;
        let query = if self.has_history().await? {
            Added(Lookup::Get(key))
        } else {
            Base(KvQuery::GetMany(vec![key]))
        };
        page(self.handle.read(query).await?)
    }

    /// Returns the first page of `listing`. To continue a list, pass the `revision` of its first page.
    pub async fn list(&self, listing: Listing, revision: Option<u64>) -> Result<Page, Failure> {
        let Some(revision) = revision else { return self.list_current(listing).await };
        let page = match self.handle.read(Added(Lookup::ListAt(listing.clone(), revision))).await {
            Ok(Added(Found::PageAt(page))) => page,
            Ok(_) => return Err(unexpected()),
            // A server with the code of version 2 knows only the current revision.
            Err(error) if awaits_upgrade(&error) => Some(self.list_current(listing).await?),
            Err(error) => return Err(error.into()),
        };
        page.filter(|page| page.revision == Some(revision)).ok_or(Failure::ListExpired)
    }

    async fn list_current(&self, listing: Listing) -> Result<Page, Failure> {
        if self.has_history().await? {
            return page(self.handle.read(Added(Lookup::List(listing))).await?);
        }

        // Version 1 limits a page by its number of keys, and not by its size.
        let Listing { from, to, mut limit, .. } = listing;
        loop {
            let range = KvQuery::Range { from: from.clone(), to: to.clone(), limit };
            match self.handle.read(Base(range)).await {
                Err(Error::Rejected(_)) if limit > 1 => limit = limit.min(PAGE_KEYS_MAX) / 2,
                result => return page(result?),
            }
        }
    }

    /// Applies `transaction`. A repetition under an idempotency key gets the first outcome even
    /// while the cluster accepts no writes.
    pub async fn transact(&self, transaction: Transaction) -> Result<Outcome, Failure> {
        let repeatable = transaction.idempotency_key.is_some().then(|| transaction.clone());
        match (self.submit(transaction).await, repeatable) {
            (Err(Failure::Cluster(error)), Some(transaction)) => {
                // Only this error shows that there is a leader to ask.
                let has_leader = matches!(error, Error::Rejected(Never::OutOfSpace));
                let source = if has_leader { OutcomeSource::Leader } else { OutcomeSource::Local };
                self.stored_outcome(transaction, source).await?.ok_or_else(|| error.into())
            }
            (result, _) => result,
        }
    }

    /// Returns the outcome of an earlier copy of `transaction`, if it can be found.
    pub(crate) async fn stored_outcome(
        &self,
        transaction: Transaction,
        source: OutcomeSource,
    ) -> Result<Option<Outcome>, Failure> {
        let mut read = self.handle.read(Added(Lookup::Outcome(transaction)));
        if source == OutcomeSource::Local {
            // An outcome never changes, so any replica that has it will do.
            read = read.level(ReadLevel::Local).timeout(LOCAL_TIMEOUT);
        }

        match read.await {
            Ok(Added(Found::Outcome(found))) => found.map_err(Failure::Rejected),
            _ => Ok(None),
        }
    }

    async fn submit(&self, transaction: Transaction) -> Result<Outcome, Failure> {
        check_sizes(&transaction)?;
        if transaction.idempotency_key.is_some() {
            self.require("an idempotency key").await?;
        } else if transaction.operations().any(|operation| operation.ttl_ms().is_some()) {
            self.require("a time to live").await?;
        }

        let command = if self.has_history().await? {
            Added(Request::Transact(transaction))
        } else {
            Base(transaction.into_base())
        };
        outcome(self.handle.write(command).await?)
    }

    /// Reads the first changes of `keys` after a position. The cluster must be at version 2.
    pub(crate) async fn changes(&self, keys: &Keys, after: Position) -> Result<Changes, Failure> {
        changes(self.handle.read(Added(Lookup::Changes(keys.clone(), after))).await?)
    }

    /// Does the same as `changes`, but waits up to `PROGRESS_INTERVAL` for a change if there is none.
    pub async fn await_changes(&self, keys: &Keys, after: Position) -> Result<Changes, Failure> {
        let mut watch = self.handle.watch(Added(Lookup::Changes(keys.clone(), after)));
        let first = match watch.next().timeout(PROGRESS_INTERVAL).await {
            // Unlike a watch, a read reports why the cluster does not respond.
            Err(Error::TimedOut(_)) => return self.changes(keys, after).await,
            result => changes(result?)?,
        };
        if !first.events.is_empty() {
            return Ok(first);
        }

        match watch.next().timeout(PROGRESS_INTERVAL).await {
            // A gap after `after` need not be a gap after `first.until`.
            Ok(result) => Ok(changes(result).unwrap_or(first)),
            Err(Error::TimedOut(_)) => Ok(first),
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns the response of version 2, and turns a rejection into an error.
pub(crate) fn response(reply: Reply) -> Result<Response, Failure> {
    match reply {
        Added(Response::Rejected(reason)) => Err(Failure::Rejected(reason)),
        Added(response) => Ok(response),
        Base(_) => Err(unexpected()),
    }
}

/// Converts the reply to a transaction of either version.
fn outcome(reply: Reply) -> Result<Outcome, Failure> {
    let failed = Outcome::default();
    match reply {
        Base(KvReply::Done(changed)) => {
            Ok(Outcome { succeeded: true, changed: vec![changed], ..failed })
        }
        Base(KvReply::Mismatch { current }) => Ok(Outcome { current, ..failed }),
        Base(KvReply::Transacted { held, changed }) => {
            Ok(Outcome { succeeded: held, changed, ..failed })
        }
        Base(KvReply::Refused(reason)) => Err(Failure::Invalid(reason.to_string())),
        reply => match response(reply)? {
            Response::Transacted(outcome) => Ok(outcome),
            _ => Err(unexpected()),
        },
    }
}

fn page(result: Answer) -> Result<Page, Failure> {
    match result {
        Added(Found::Page(page)) => Ok(page),
        Base(KvAnswer::Items { items, more }) => {
            let next = match items.last() {
                // The smallest key after `key` is `key` followed by a zero byte.
                Some((key, _)) if more => Some([key, &[0][..]].concat().into()),
                _ => None,
            };
            let entries =
                items.into_iter().map(|(key, item)| Entry { key, item, ttl_seconds: None });
            Ok(Page { entries: entries.collect(), next, revision: None })
        }
        _ => Err(unexpected()),
    }
}

fn changes(result: Answer) -> Result<Changes, Failure> {
    let Added(Found::Changes(changes)) = result else { return Err(unexpected()) };
    changes.map_err(Failure::Gap)
}

pub(crate) fn check_key(key: &[u8]) -> Result<(), Failure> {
    let bytes = key.len() as u64;
    let bytes_max = KEY_BYTES_MAX as u64;
    if bytes > bytes_max {
        return Err(Failure::Rejected(Rejection::KeyTooLarge { bytes, bytes_max }));
    }
    Ok(())
}

/// Rejects an oversized request before it is sent, so that the error needs no leader.
fn check_sizes(transaction: &Transaction) -> Result<(), Failure> {
    if let Some(key) = &transaction.idempotency_key
        && !(1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len())
    {
        return Err(Failure::Invalid(format!(
            "the idempotency key has {} bytes; use 1 to {IDEMPOTENCY_KEY_BYTES_MAX}",
            key.len()
        )));
    }

    transaction.guards.iter().try_for_each(|guard| check_key(&guard.key))?;
    transaction.operations().try_for_each(|operation| match operation {
        Operation::Put { value, .. } if value.len() > VALUE_BYTES_MAX => {
            let bytes = value.len() as u64;
            let bytes_max = VALUE_BYTES_MAX as u64;
            Err(Failure::Rejected(Rejection::ValueTooLarge { bytes, bytes_max }))
        }
        _ => check_key(operation.key()),
    })
}
