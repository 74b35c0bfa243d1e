//! Recognises the repetition of a transaction that has an idempotency key.
//!
//! The keys are part of the commands, so that servers and clients of 0.2.0 can use them too.

use raft_core::rsm::KeyedReplies;
use ring::digest::{SHA256, digest};

use super::{Outcome, Rejection, Transaction, format::encode};

/// The digests of a transaction's idempotency key and of the whole transaction.
#[derive(Clone, Copy)]
pub(super) struct Fingerprint {
    pub(super) key: u128,
    pub(super) request: u128,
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

    /// Returns the outcome of an earlier copy of the transaction, if there was one.
    pub(super) fn find(self, outcomes: &KeyedReplies<u128>) -> Result<Option<Outcome>, Rejection> {
        let reused = Rejection::IdempotencyKeyReused;
        let Some(stored) = outcomes.find(&self.key, self.request).or(Err(reused))? else {
            return Ok(None);
        };
        let outcome = postcard::from_bytes(stored).or(Err(reused))?;
        Ok(Some(Outcome { is_replayed: true, ..outcome }))
    }
}
