//! The outcomes of recent transactions that have an idempotency key.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_core::{
    rsm::{Codec, Pages, Reader},
    wire::CursorError,
};
use ring::digest::{SHA256, digest};

use super::{EXPIRY_GROUP_NS, Outcome, Rejection, SECOND_NS, Transaction, format::encode};

/// The least time for which an outcome is remembered.
pub(super) const RETENTION_NS: u64 = 600 * SECOND_NS;
/// The size of the table at which it rejects new keys, because evicting a key early would let a
/// retry be applied twice.
pub(super) const BYTES_MAX: u64 = 128 << 20;
/// The memory of a record apart from its outcome.
const RECORD_BYTES: u64 = 200;

#[derive(Clone, Debug)]
pub(super) struct Record {
    expires_ns: u64,
    request: u128,
    /// The encoded [`Outcome`].
    outcome: Bytes,
}

impl Record {
    fn size(&self) -> u64 {
        RECORD_BYTES + self.outcome.len() as u64
    }
}

impl Codec for Record {
    fn write(&self, out: &mut Vec<u8>) {
        self.expires_ns.write(out);
        self.request.write(out);
        self.outcome.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        Ok(Self { expires_ns: from.read()?, request: from.read()?, outcome: from.read()? })
    }
}

/// The digests of a transaction's idempotency key and of the whole transaction.
#[derive(Clone, Copy)]
pub(super) struct Fingerprint {
    key: u128,
    request: u128,
}

impl Fingerprint {
    /// Returns `None` if the transaction has no idempotency key.
    pub(super) fn of(transaction: &Transaction) -> Option<Self> {
        let hash = |bytes: &[u8]| {
            let sum = digest(&SHA256, bytes);
            u128::from_le_bytes(std::array::from_fn(|at| sum.as_ref()[at]))
        };
        let key = hash(transaction.idempotency_key.as_ref()?);
        Some(Self { key, request: hash(&encode(transaction)) })
    }
}

#[derive(Debug, Default)]
pub(super) struct Outcomes {
    pub(super) by_key: Pages<u128, Record>,
    by_time: BTreeSet<(u64, u128)>,
    pub(super) bytes: u64,
}

impl Outcomes {
    pub(super) fn new(by_key: Pages<u128, Record>) -> Self {
        let by_time = by_key.iter().map(|(key, record)| (record.expires_ns, *key)).collect();
        let bytes = by_key.iter().map(|(_, record)| record.size()).sum();
        Self { by_key, by_time, bytes }
    }

    /// Returns the outcome of an earlier copy of the transaction, or `None` if it may be applied.
    pub(super) fn check(&self, fingerprint: Fingerprint) -> Result<Option<Outcome>, Rejection> {
        match self.find(fingerprint)? {
            None if self.bytes >= BYTES_MAX => Err(Rejection::TooManyIdempotencyKeys),
            found => Ok(found),
        }
    }

    pub(super) fn find(&self, fingerprint: Fingerprint) -> Result<Option<Outcome>, Rejection> {
        let Some(record) = self.by_key.get(&fingerprint.key) else { return Ok(None) };
        match postcard::from_bytes(&record.outcome) {
            Ok(outcome) if record.request == fingerprint.request => {
                Ok(Some(Outcome { is_replayed: true, ..outcome }))
            }
            _ => Err(Rejection::IdempotencyKeyReused),
        }
    }

    pub(super) fn remember(&mut self, now_ns: u64, fingerprint: Fingerprint, outcome: &Outcome) {
        let expires_ns = now_ns.saturating_add(RETENTION_NS + EXPIRY_GROUP_NS) / EXPIRY_GROUP_NS
            * EXPIRY_GROUP_NS;
        let outcome = encode(outcome).into_boxed_slice().into();
        let record = Record { expires_ns, request: fingerprint.request, outcome };

        self.bytes += record.size();
        self.by_time.insert((expires_ns, fingerprint.key));
        self.by_key.insert(fingerprint.key, record);
    }

    pub(super) fn first_ns(&self) -> Option<u64> {
        self.by_time.first().map(|(expires_ns, _)| *expires_ns)
    }

    pub(super) fn expire(&mut self, now_ns: u64) {
        while self.first_ns().is_some_and(|first| first <= now_ns)
            && let Some((_, key)) = self.by_time.pop_first()
        {
            if let Some(record) = self.by_key.remove(&key) {
                self.bytes -= record.size();
            }
        }
    }
}
