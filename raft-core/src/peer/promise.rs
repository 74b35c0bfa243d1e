//! The vote promises on which a leader's lease rests (thesis §6.4.1).

use crate::{
    base::{
        digest::digest_fields,
        lazy::{Empty, Lazy},
    },
    types::Instant,
};

/// Returns how long the leader may rely on a vote promise of `promise_ns` nanoseconds:
/// `promise_ns * (1 - e) / (1 + e)`, where `e` is `error_ppm` millionths. This assumes that the
/// voter's clock runs fast and the leader's runs slow.
fn lease_ns(promise_ns: u64, error_ppm: u32) -> u64 {
    const MILLION: u128 = 1_000_000;
    let error = u128::from(error_ppm);
    let scaled = u128::from(promise_ns).saturating_mul(MILLION.saturating_sub(error));
    let lease = scaled.checked_div(MILLION.saturating_add(error)).unwrap_or(0);
    u64::try_from(lease).unwrap_or(0)
}

/// A voter's promise to this leader not to help elect another node for some time. The leader's
/// lease rests on these promises.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Promise {
    /// How long the voter has promised not to elect another leader, in nanoseconds.
    ns: u64,
    /// The time from which the voter's promise not to elect another leader counts, or `None` if
    /// there is no valid promise.
    at: Option<Instant>,
}

impl Empty for Promise {
    const EMPTY: &'static Self = &Self { ns: 0, at: None };
}

impl Lazy<Promise> {
    /// Invalidates the voter's promise not to elect another leader, by forgetting its start time.
    pub(crate) fn forget(&mut self) {
        if let Some(promise) = self.allocated() {
            promise.at = None;
        }
    }
}

impl Promise {
    /// Records a promise of `ns` nanoseconds that counts from `began`.
    #[inline]
    pub(crate) fn renew(&mut self, began: Instant, ns: u64) {
        // The earlier and the new promise are both valid, so keep the one that expires later.
        if self.at.is_none_or(|at| began.plus(ns) >= at.plus(self.ns)) {
            *self = Self { ns, at: Some(began) };
        }
    }

    /// Returns until when the leader may rely on the promise, if clocks err by `error_ppm` millionths.
    pub(crate) fn lease_end(&self, error_ppm: u32) -> Option<Instant> {
        Some(self.at?.plus(lease_ns(self.ns, error_ppm)))
    }
}

digest_fields!(Promise { ns, at });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_the_longest_that_clock_drift_allows() {
        assert_eq!(lease_ns(150_000_000, 0), 150_000_000);
        for promise in [0, 1, 2, 999, 150_000_000, 1 << 62] {
            for ppm in [0, 1, 1_000, 50_000, 499_999] {
                let lease = lease_ns(promise, ppm);
                // The voter's promise expires after at least `promise / (1 + ρ)` of real time, and
                // the leader's clock measures at least `1 - ρ` of that. In integer arithmetic:
                let million = 1_000_000_u128;
                let error = u128::from(ppm);
                let bound = |ns: u64| {
                    u128::from(ns) * (million + error) <= u128::from(promise) * (million - error)
                };
                assert!(bound(lease), "{promise} {ppm}: too long");
                assert!(!bound(lease + 1), "{promise} {ppm}: too short");
            }
        }
    }
}
