//! The path of every write at version 2: limits and quota, then `Kv`, then history and locks.

use std::{collections::BTreeMap, slice};

use bytes::Bytes;
use raft_core::rsm::{
    Applying,
    machines::{Change, Changed, KvCommand, KvReply},
};

use super::{
    Keyspace, Operation, Outcome, Rejection, Transaction, format::encode,
    history::SHARED_BYTES_MIN, idempotency::Fingerprint,
};

/// The memory of a key apart from its name and value, which counts towards the quota.
const KEY_OVERHEAD_BYTES: u64 = 200;
/// The further memory of a key with a time to live.
const EXPIRY_BYTES: u64 = 200;

/// Returns how much a key without a time to live counts towards the quota.
pub(super) fn footprint(key: &[u8], value: &[u8], meta: &BTreeMap<String, String>) -> u64 {
    let meta: usize = meta.iter().map(|(name, text)| name.len() + text.len()).sum();
    (key.len() + value.len() + meta) as u64 + KEY_OVERHEAD_BYTES
}

impl Keyspace {
    pub(super) fn transact(
        &mut self,
        at: &Applying,
        transaction: Transaction,
    ) -> Result<Outcome, Rejection> {
        let fingerprint = Fingerprint::of(&transaction);
        if let Some(fingerprint) = fingerprint {
            if let Some(outcome) = fingerprint.find(&self.outcomes)? {
                return Ok(outcome);
            } else if self.outcomes.is_full() {
                return Err(Rejection::TooManyIdempotencyKeys);
            }
        }
        self.check_limits(&transaction)?;

        let Transaction { guards, then, otherwise, .. } = transaction;
        let failed = guards.iter().find(|guard| !self.kv.holds(&guard.key, &guard.expect));
        let current = failed.and_then(|guard| self.kv.get(&guard.key));
        let current = current.map(|item| (item.version, item.modified));

        let branch = if failed.is_none() { then } else { otherwise };
        let ttls_ms: Vec<_> = branch.iter().map(Operation::ttl_ms).collect();
        let then: Vec<_> = branch.into_iter().map(Change::from).collect();
        self.admit(&then, &ttls_ms)?;

        let command = KvCommand::Transact { guards: Vec::new(), then, otherwise: Vec::new() };
        let changed = effects(&mut self.write(at, command, &ttls_ms)).to_vec();
        let succeeded = failed.is_none();
        let revision = self.revision();
        let outcome = Outcome { succeeded, changed, current, revision, is_replayed: false };

        if let Some(Fingerprint { key, request }) = fingerprint {
            let stored = encode(&outcome).into_boxed_slice().into();
            self.outcomes.remember(at.now_ns, key, request, stored);
        }
        Ok(outcome)
    }

    /// Checks everything for which `Kv` would reject the transaction, and names the limit.
    fn check_limits(&self, transaction: &Transaction) -> Result<(), Rejection> {
        let count = (transaction.guards.len() + transaction.operations().count()) as u64;
        let count_max = self.kv.limits().items_max;
        if count > count_max {
            return Err(Rejection::TooManyOperations { count, count_max });
        }

        transaction.operations().try_for_each(|operation| match operation {
            Operation::Put { key, value, .. } => self.check_sizes(key, value.len() as u64),
            Operation::Delete(key) => self.check_sizes(key, 0),
        })
    }

    pub(super) fn check_sizes(&self, key: &[u8], value_bytes: u64) -> Result<(), Rejection> {
        let limits = self.kv.limits();
        let key_bytes = key.len() as u64;
        if key_bytes > limits.key_bytes_max {
            Err(Rejection::KeyTooLarge { bytes: key_bytes, bytes_max: limits.key_bytes_max })
        } else if value_bytes > limits.value_bytes_max {
            Err(Rejection::ValueTooLarge { bytes: value_bytes, bytes_max: limits.value_bytes_max })
        } else {
            Ok(())
        }
    }

    pub(super) const fn used_bytes(&self) -> u64 {
        let overhead =
            self.kv.key_count() * KEY_OVERHEAD_BYTES + self.expiries.by_key.len() * EXPIRY_BYTES;
        self.kv.data_bytes() + overhead
    }

    pub(super) fn quota_exceeded(&self) -> Rejection {
        Rejection::QuotaExceeded { used_bytes: self.used_bytes(), quota_bytes: self.quota.bytes() }
    }

    /// Checks `changes` against the locks and the quota. `ttls_ms` has the time to live of each change,
    /// and may be empty.
    pub(super) fn admit(
        &self,
        changes: &[Change],
        ttls_ms: &[Option<u64>],
    ) -> Result<(), Rejection> {
        let takes_over_lock =
            |(number, change)| self.takes_over_lock(change, expires(ttls_ms, number));
        if self.is_at_version_3() && changes.iter().enumerate().any(takes_over_lock) {
            Err(Rejection::NeedsSession)
        } else if self.exceeds_quota(changes, ttls_ms) {
            Err(self.quota_exceeded())
        } else {
            Ok(())
        }
    }

    /// Returns whether `changes` would make the data grow, and end beyond the quota.
    fn exceeds_quota(&self, changes: &[Change], ttls_ms: &[Option<u64>]) -> bool {
        let sizes = changes.iter().enumerate().map(|(number, change)| match change {
            Change::Put { key, value, meta, .. } => {
                let expiry = if expires(ttls_ms, number) { EXPIRY_BYTES } else { 0 };
                (key, footprint(key, value, meta) + expiry)
            }
            Change::Delete(key) => (key, 0),
        });
        let used = self.used_bytes();
        let quota = self.quota.bytes();
        if used + sizes.clone().map(|(_, size)| size).sum::<u64>() <= quota {
            return false;
        }

        // Only the last change of each key counts.
        let mut last = BTreeMap::new();
        last.extend(sizes);
        let present_size = |key: &&Bytes| {
            let expiry = if self.expiries.by_key.get(key).is_some() { EXPIRY_BYTES } else { 0 };
            self.kv.get(key).map_or(0, |item| footprint(key, &item.value, &item.meta) + expiry)
        };
        let added: u64 = last.values().sum();
        let freed: u64 = last.keys().map(present_size).sum();
        added > freed && used + added - freed > quota
    }

    /// Returns the changes that `command` would apply now.
    pub(super) fn branch<'a>(&self, command: &'a KvCommand) -> &'a [Change] {
        match command {
            KvCommand::Cas { expect, change } if !self.kv.holds(change.key(), expect) => &[],
            KvCommand::Set(change) | KvCommand::Cas { change, .. } => slice::from_ref(change),
            KvCommand::Transact { guards, then, otherwise } => {
                let holds = guards.iter().all(|guard| self.kv.holds(&guard.key, &guard.expect));
                if holds { then } else { otherwise }
            }
            KvCommand::SetLimits(_) => &[],
        }
    }

    /// Applies `command`, records its changes, and passes on the locks that it has freed. `ttls_ms`
    /// has the time to live of each change, and may be empty.
    pub(super) fn write(
        &mut self,
        at: &Applying,
        command: KvCommand,
        ttls_ms: &[Option<u64>],
    ) -> KvReply {
        let copy = |change: &Change| match change {
            Change::Put { key, value, .. } if value.len() >= SHARED_BYTES_MIN => {
                (Bytes::copy_from_slice(key), value.clone())
            }
            Change::Put { key, value, .. } => {
                (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))
            }
            Change::Delete(key) => (key.clone(), Bytes::new()),
        };
        let copies: Vec<_> = self.branch(&command).iter().map(copy).collect();
        let mut reply = self.kv.apply_with(at, command, &mut |key, item| {
            self.replaced.push(at, self.expiries.entry(key, item, self.now_ns));
        });

        let effects = effects(&mut reply);
        if let Some(versions) = &mut self.deleted_versions {
            versions.renumber(&mut self.kv, copies.iter().map(|(key, _)| key).zip(&mut *effects));
        }

        let mut deleted = Vec::new();
        for (number, (changed, (key, value))) in effects.iter().zip(copies).enumerate() {
            let ttl_ns =
                ttls_ms.get(number).copied().flatten().map(|ms| ms.saturating_mul(1_000_000));
            self.expiries.set(&key, ttl_ns.map(|ttl_ns| at.now_ns.saturating_add(ttl_ns)));
            match changed {
                Changed::Put { version, .. } => self.publish(at, key, Some((*version, value))),
                Changed::Deleted { previous: None } => {}
                Changed::Deleted { previous: Some(_) } => {
                    deleted.push(key.clone());
                    self.publish(at, key, None);
                }
            }
        }

        for key in &deleted {
            self.grant(at, key);
        }
        reply
    }

    /// Adds a change to the history, and notifies the watchers in this process.
    pub(super) fn publish(&mut self, at: &Applying, key: Bytes, written: Option<(u64, Bytes)>) {
        if let Some(history) = &mut self.history {
            self.subscribers.publish(&history.record(at, key, written));
        }
    }
}

fn expires(ttls_ms: &[Option<u64>], number: usize) -> bool {
    matches!(ttls_ms.get(number), Some(Some(_)))
}

fn effects(reply: &mut KvReply) -> &mut [Changed] {
    match reply {
        KvReply::Done(changed) => slice::from_mut(changed),
        KvReply::Transacted { changed, .. } => changed,
        _ => &mut [],
    }
}
