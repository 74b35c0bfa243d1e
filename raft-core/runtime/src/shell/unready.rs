//! Decides when to log why a server is not ready.

use raft_core::Instant;

/// The time for which a server may be unready without a warning, which covers a start or an election.
const GRACE_NS: u64 = 5_000_000_000;
/// The longest pause between two warnings. The pause doubles until it has this length.
const PAUSE_MAX_NS: u64 = 300_000_000_000;

#[derive(Default)]
pub(super) struct UnreadyLog(Option<Outage>);

struct Outage {
    since: Instant,
    warn_at: Instant,
}

impl UnreadyLog {
    /// Returns a warning if one is due. `reason` is `None` while the server is ready.
    pub(super) fn update(&mut self, now: Instant, reason: Option<String>) -> Option<String> {
        let Some(reason) = reason else {
            self.0 = None;
            return None;
        };
        let outage = self.0.get_or_insert(Outage { since: now, warn_at: now.plus(GRACE_NS) });
        if now < outage.warn_at {
            return None;
        }

        let elapsed_ns = now.since(outage.since);
        outage.warn_at = now.plus(elapsed_ns.min(PAUSE_MAX_NS));
        Some(format!("not ready for {} s: {reason}", elapsed_ns / 1_000_000_000))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_grow_rarer_and_start_over_after_a_ready_moment() {
        let mut log = UnreadyLog::default();
        let is_logged = |second: &u64| {
            let reason = (*second != 1_000).then(|| "no leader".into());
            log.update(Instant(second * 1_000_000_000), reason).is_some()
        };

        let logged: Vec<u64> = (0..1_010).filter(is_logged).collect();
        assert_eq!(logged, [5, 10, 20, 40, 80, 160, 320, 620, 920, 1_006]);
    }
}
