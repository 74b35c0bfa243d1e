//! A log that state machines can apply without a cluster.

use std::fmt;

use raft_core::{LogIndex, Term};
use raft_runtime::{Applying, SessionId};
use serde::{Deserialize, Serialize};

use super::input::Encoded;
use crate::units;

/// A sequence of steps, with the queries that are evaluated after each of them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Script {
    pub(super) steps: Vec<Step>,
    pub(super) queries: Vec<Encoded>,
    /// Whether the second state machine starts with the old code.
    pub(super) starts_old: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Step {
    Command(Context, Encoded),
    SessionEnded(Context, SessionId),
    /// An entry without a command, at which the state machine's deadline may have passed.
    Time(Context),
    /// The second state machine is replaced by one that restores its snapshot.
    Restore {
        into_old: bool,
    },
}

/// The public fields of [`Applying`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Context {
    pub(super) index: u64,
    term: u64,
    now_ns: u64,
    pub(super) version: u32,
    session: Option<SessionId>,
}

impl Context {
    pub(super) const fn of(at: &Applying) -> Self {
        let Applying { index, term, now_ns, version, session, .. } = *at;
        Self { index: index.0, term: term.0, now_ns, version, session }
    }

    pub(super) fn applying(self) -> Applying {
        let mut at = Applying::at(LogIndex(self.index), self.now_ns);
        (at.term, at.version, at.session) = (Term(self.term), self.version, self.session);
        at
    }
}

impl Step {
    pub(super) const fn context(&self) -> Option<Context> {
        match self {
            Self::Command(at, _) | Self::SessionEnded(at, _) | Self::Time(at) => Some(*at),
            Self::Restore { .. } => None,
        }
    }
}

impl Script {
    /// Returns this script with a restore after every step. `into_old` gets the step's position.
    pub(super) fn with_restores(&self, into_old: impl Fn(usize) -> bool) -> Self {
        let steps = self.steps.iter().enumerate();
        let restore = |at| Step::Restore { into_old: into_old(at) };
        let steps = steps.flat_map(|(at, step)| [step.clone(), restore(at)]).collect();
        Self { steps, ..self.clone() }
    }

    pub(super) fn has_old_code(&self) -> bool {
        self.starts_old
            || self.steps.iter().any(|it| matches!(it, Step::Restore { into_old: true }))
    }

    pub(super) fn without_restores(&self) -> Self {
        let steps = self.steps.iter().filter(|step| step.context().is_some()).cloned().collect();
        Self { steps, queries: self.queries.clone(), starts_old: false }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(at) = self.context() {
            write!(f, "at index {} and time {}, ", at.index, units::time(at.now_ns))?;
            if at.version > 1 {
                write!(f, "in version {}, ", at.version)?;
            }
        }
        match self {
            Self::Command(Context { session: Some(session), .. }, command) => {
                write!(f, "{session} writes {}", command.json)
            }
            Self::Command(_, command) => write!(f, "a client writes {}", command.json),
            Self::SessionEnded(_, session) => write!(f, "{session} ends"),
            Self::Time(_) => f.write_str("`replicated_tick` runs if it is due"),
            Self::Restore { into_old: false } => f.write_str("B restarts from its snapshot"),
            Self::Restore { into_old: true } => {
                f.write_str("B restarts from its snapshot, with the old code")
            }
        }
    }
}
