//! Checks that replicated time never decreases, and runs at most 1/16 faster than real time.

use raft_core::{LogIndex, rsm::Applying};

use crate::{
    oracle::{About, Details},
    units::{Ns, time},
};

#[derive(Default)]
pub(super) struct ReplicatedTime {
    latest: Ns,
    /// The command that bounds later replicated times most tightly.
    bound: Option<Bound>,
}

#[derive(Clone, Copy)]
struct Bound {
    index: LogIndex,
    replicated: Ns,
    /// The real time at which the command's call began, which is before its entry was appended.
    began: Ns,
}

impl Bound {
    /// Returns the highest replicated time that is possible at the real time `now`. The manual lets
    /// a clock run fast by a sixteenth.
    const fn at(self, now: Ns) -> Ns {
        let elapsed = now.saturating_sub(self.began);
        self.replicated.saturating_add(elapsed + elapsed / 16)
    }
}

impl ReplicatedTime {
    /// Records a command whose call began at the real time `began`.
    pub(super) fn on_command(&mut self, began: Ns, at: &Applying) {
        let new = Bound { index: at.index, replicated: at.now_ns, began };
        let is_tighter = |old: Bound| new.at(began.max(old.began)) < old.at(began.max(old.began));
        if self.bound.is_none_or(is_tighter) {
            self.bound = Some(new);
        }
    }

    /// Returns the problem with a step that is first applied at the real time `now`, if any.
    pub(super) fn on_step(&mut self, now: Ns, at: &Applying) -> Option<Details> {
        let index = at.index;
        let latest = core::mem::replace(&mut self.latest, at.now_ns);
        if at.now_ns < latest {
            return Some(
                format!("it fell by {} at index {index}", time(latest - at.now_ns))
                    .about(&[&index]),
            );
        }

        let bound = self.bound.filter(|bound| bound.at(now) < at.now_ns)?;
        let advance = time(at.now_ns - bound.replicated);
        let elapsed = time(now - bound.began);
        Some(
            format!("it rose by {advance} within {elapsed}, from index {} to {index}", bound.index)
                .about(&[&bound.index]),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_may_stall_but_may_neither_fall_nor_catch_up() {
        let at = |now_ns| Applying::at(LogIndex(1), now_ns);
        for (replicated, is_right) in [(9, false), (10, true), (180, true), (181, false)] {
            let mut time = ReplicatedTime::default();
            time.on_command(0, &at(0));
            assert_eq!(time.on_step(1_000, &at(10)), None);
            time.on_command(1_000, &at(10));
            assert_eq!(time.on_step(1_160, &at(replicated)).is_none(), is_right, "{replicated}");
        }
    }
}
