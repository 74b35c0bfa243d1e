//! The phase that a run is in, and the state that decides when the phase ends.

use raft_core::LogIndex;

use crate::{oracle::Phase, units::Ns, world::node::host::Host};

/// The current phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Faults are injected while clients run their operations.
    Chaos,
    /// The faults have healed, and a probe write must commit.
    Settle,
    /// The pending client operations must complete.
    Drain,
    /// All members of the healed cluster must apply the same entries.
    Quiesce,
    /// Every key is read once.
    FinalReads,
    /// The run has ended.
    Over,
    /// In strict runs, the operator makes maintenance requests. This phase runs between `Quiesce`
    /// and `FinalReads`, but is listed last because digests contain the numbers of the other
    /// variants.
    Upkeep,
}

impl Stage {
    pub(super) const fn phase(self) -> Phase {
        match self {
            Self::Chaos => Phase::Chaos,
            Self::Settle => Phase::Settle,
            Self::Drain => Phase::Drain,
            Self::Quiesce => Phase::Quiesce,
            Self::Upkeep | Self::FinalReads | Self::Over => Phase::FinalReads,
        }
    }
}

/// The entries that were committed before healing. A node that has restarted without a snapshot must apply
/// them all again, which after a long run takes longer than any fixed deadline.
#[derive(Debug, Default)]
struct Backlog {
    /// The highest commit index at the time of healing, or 0 before that.
    end: LogIndex,
    /// When a node last applied some of these entries, but not the last one.
    advanced_at: Option<Ns>,
    /// Since when a node that can take over leadership has had all of them applied.
    successor_since: Option<Ns>,
}

impl Backlog {
    /// Returns how much longer a phase that usually takes `timeout` may last. `needs_all` is set if
    /// it waits for every member. The entries are finite, so the extensions end.
    fn extension(&self, now: Ns, election: Ns, timeout: Ns, needs_all: bool) -> Option<Ns> {
        self.advanced_at.filter(|at| now.saturating_sub(*at) <= election)?;

        match self.successor_since {
            Some(since) if !needs_all => {
                Some(since.saturating_add(timeout).saturating_sub(now)).filter(|left| *left > 0)
            }
            _ => Some(timeout),
        }
    }
}

/// The progress of a run through its phases.
#[derive(Debug)]
pub(crate) struct Phases {
    stage: Stage,
    /// Whether something has happened that requires the goal of the current phase to be checked
    /// again.
    is_goal_check_due: bool,
    withholds_probe: bool,
    backlog: Backlog,
    /// The reason why the cluster was not required to recover, if it did not recover.
    excuse: Option<String>,
}

impl Phases {
    pub(crate) fn new() -> Self {
        Self {
            stage: Stage::Chaos,
            is_goal_check_due: false,
            withholds_probe: false,
            backlog: Backlog::default(),
            excuse: None,
        }
    }

    pub(crate) const fn stage(&self) -> Stage {
        self.stage
    }

    /// Returns whether the run is still in the fault injection phase.
    pub(crate) fn in_chaos(&self) -> bool {
        self.stage == Stage::Chaos
    }

    pub(crate) fn is_over(&self) -> bool {
        self.stage == Stage::Over
    }

    /// Ends the fault phase, in which the entries up to `commit` have been committed.
    pub(super) const fn heal(&mut self, commit: LogIndex) {
        self.stage = Stage::Settle;
        self.backlog.end = commit;
    }

    /// Starts a phase that follows [`Stage::Settle`], or ends the run.
    pub(crate) fn enter(&mut self, stage: Stage) {
        debug_assert!(stage > Stage::Settle, "only healing starts {stage:?}");
        self.stage = stage;
    }

    /// Ends the run although the phase has missed its goal, which is a violation without an `excuse`.
    pub(super) fn give_up(&mut self, excuse: Option<String>) {
        self.excuse = self.excuse.take().or(excuse);
        self.stage = Stage::Over;
    }

    /// Removes and returns the reason why the cluster was not required to recover.
    pub(crate) const fn take_excuse(&mut self) -> Option<String> {
        self.excuse.take()
    }

    /// Records that something has happened on which the goal of the current phase depends.
    pub(crate) const fn request_goal_check(&mut self) {
        self.is_goal_check_due = true;
    }

    /// Returns whether a check of the goal has been requested since the last call.
    pub(crate) const fn take_goal_check(&mut self) -> bool {
        core::mem::replace(&mut self.is_goal_check_due, false)
    }

    /// Returns whether the healed nodes must converge before they get a new write.
    pub(super) const fn withholds_probe(&self) -> bool {
        self.withholds_probe
    }

    pub(super) const fn withhold_probe(&mut self) {
        self.withholds_probe = true;
    }

    pub(super) const fn release_probe(&mut self) {
        self.withholds_probe = false;
    }

    /// Records that the node on `host` has applied the entries up to `upto` at `now`.
    pub(crate) fn on_applied(&mut self, host: &Host, upto: LogIndex, now: Ns) {
        if upto < self.backlog.end {
            self.backlog.advanced_at = Some(now);
        } else if self.backlog.successor_since.is_none() && !self.in_chaos() && host.can_take_over()
        {
            self.backlog.successor_since = Some(now);
        }
    }

    /// Returns how much longer the current phase, which usually takes `timeout`, may last because a
    /// node is still applying old entries.
    pub(super) fn extension(&self, now: Ns, election: Ns, timeout: Ns) -> Option<Ns> {
        let needs_all = self.stage >= Stage::Quiesce || self.withholds_probe;
        self.backlog.extension(now, election, timeout, needs_all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION: Ns = 10;
    const TIMEOUT: Ns = 300;

    #[test]
    fn only_a_replay_that_advances_extends_a_deadline() {
        let backlog = Backlog { advanced_at: Some(995), ..Backlog::default() };

        assert_eq!(backlog.extension(1_000, ELECTION, TIMEOUT, false), Some(TIMEOUT));
        assert_eq!(backlog.extension(1_010, ELECTION, TIMEOUT, true), None);
        assert_eq!(Backlog::default().extension(0, ELECTION, TIMEOUT, true), None);
    }

    #[test]
    fn service_is_due_one_timeout_after_a_successor_has_caught_up() {
        let with_successor = |since| Backlog {
            advanced_at: Some(1_000),
            successor_since: Some(since),
            ..Backlog::default()
        };

        assert_eq!(with_successor(800).extension(1_000, ELECTION, TIMEOUT, false), Some(100));
        assert_eq!(with_successor(700).extension(1_000, ELECTION, TIMEOUT, false), None);
        assert_eq!(with_successor(700).extension(1_000, ELECTION, TIMEOUT, true), Some(TIMEOUT));
    }
}
