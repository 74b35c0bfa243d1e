//! The progress of the operator's replacement of a lost disk.

use raft_core::{LogIndex, Term};

use crate::units::Ns;

/// The most disks that a run loses or wipes. The oracles track each as a node of its own, and at most 64.
const LOSSES_MAX: u32 = 32;

/// The operator's next step in replacing a lost disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Remove the old incarnation, once the loss has been noticed.
    Remove { noticed_at: Ns },
    /// Add the new incarnation.
    Add {
        /// The term of the leader that last accepted the request.
        requested_in: Term,
        /// The index of the configuration in which the old incarnation was found removed.
        removed_at: LogIndex,
    },
}

/// A replacement that is in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    /// The host index of the node whose disk is being replaced.
    pub(super) n: usize,
    pub(super) step: Step,
}

/// The state of the operator's disk replacements. Only one disk is replaced at a time, because two
/// dead voters could break the quorum.
#[derive(Debug, Default)]
pub(crate) struct DiskReplacement {
    current: Option<Progress>,
    losses: u32,
}

impl DiskReplacement {
    pub(crate) const fn is_in_progress(&self) -> bool {
        self.current.is_some()
    }

    pub(crate) fn is_of(&self, n: usize) -> bool {
        self.current.is_some_and(|current| current.n == n)
    }

    pub(super) fn set_next_step(&mut self, n: usize, step: Step) {
        self.current = Some(Progress { n, step });
    }

    pub(super) fn finish(&mut self) {
        self.current = None;
    }

    pub(super) const fn progress(&self) -> Option<Progress> {
        self.current
    }

    /// Returns whether the run may lose or wipe another disk.
    pub(super) const fn allows_loss(&self) -> bool {
        self.losses < LOSSES_MAX
    }

    pub(super) const fn count_loss(&mut self) {
        self.losses += 1;
    }
}
