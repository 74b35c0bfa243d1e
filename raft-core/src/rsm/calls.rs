//! The numbering of the calls of a state machine.

use super::machine::{Applying, SessionId};
use crate::LogIndex;

/// Gives each call its [`Applying::index`]. One entry can end sessions, run ticks and have a command,
/// so the log index alone is not unique.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Calls {
    /// Whether the group has adopted the rules. Until then, a call has the index of its entry.
    are_numbered: bool,
    latest_index: LogIndex,
    /// The session of the latest call. Not replicated.
    latest_session: Option<SessionId>,
}

impl Calls {
    pub(super) const fn numbered_after(index: LogIndex) -> Self {
        Self { are_numbered: true, latest_index: index, latest_session: None }
    }

    /// Sets the index of the call that is about to get `at`.
    #[inline]
    pub(super) fn begin(&mut self, at: &mut Applying) {
        at.index =
            if self.are_numbered { at.entry.max(self.latest_index.next()) } else { at.entry };
        self.latest_index = at.index;
        self.latest_session = at.session;
    }

    pub(super) const fn latest_index(&self) -> LogIndex {
        self.latest_index
    }

    pub(super) const fn latest_session(&self) -> Option<SessionId> {
        self.latest_session
    }
}
