//! A log that state machines can apply without a cluster.

use std::fmt;

use raft_core::{LogIndex, Term};
use raft_runtime::{Applying, SessionId};
use serde::{Deserialize, Serialize};

use super::value::Encoded;
use crate::units;

/// A calendar time that precedes those of all simulated clusters.
const EARLY_MS: u64 = 1_600_000_000_000;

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
    /// An entry at which the state machine's deadline may have passed.
    Time(Context),
    /// An entry at each of the state machine's deadlines, up to this one.
    Wait(Context),
    /// An entry with the calendar time, in milliseconds since 1970.
    Calendar(Context, u64),
    /// The second state machine is replaced by one that restores its snapshot.
    Restore {
        into_old: bool,
    },
    Disk(DiskStep),
    /// The old and the new code compare their types.
    Connect,
}

/// Something that happens to the database of the second state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum DiskStep {
    Commit,
    Crash,
    Export,
    Import,
    InterruptedImport,
    Upgrade,
}

/// The entry of a call, with the fields of [`Applying`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Context {
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) now_ns: u64,
    pub(super) version: u32,
    pub(super) session: Option<SessionId>,
}

impl Context {
    /// The place before the first entry.
    pub(super) const START: Self = Self { index: 0, term: 1, now_ns: 0, version: 1, session: None };

    pub(super) const fn of(at: &Applying) -> Self {
        let Applying { entry, term, now_ns, version, session, .. } = *at;
        Self { index: entry.0, term: term.0, now_ns, version, session }
    }

    pub(super) fn applying(self) -> Applying {
        let mut at = Applying::at(LogIndex(self.index), self.now_ns);
        at.term = Term(self.term);
        at.version = self.version;
        at.session = self.session;
        at
    }
}

impl Step {
    /// Returns the context of a step that both state machines take.
    pub(super) const fn context(&self) -> Option<Context> {
        match self {
            Self::Command(at, _)
            | Self::SessionEnded(at, _)
            | Self::Time(at)
            | Self::Wait(at)
            | Self::Calendar(at, _) => Some(*at),
            Self::Restore { .. } | Self::Disk(_) | Self::Connect => None,
        }
    }

    pub(super) const fn command(&self) -> Option<&Encoded> {
        match self {
            Self::Command(_, command) => Some(command),
            _ => None,
        }
    }

    pub(super) const fn command_mut(&mut self) -> Option<&mut Encoded> {
        match self {
            Self::Command(_, command) => Some(command),
            _ => None,
        }
    }

    const fn set_version(&mut self, version: u32) {
        if let Self::Command(at, _)
        | Self::SessionEnded(at, _)
        | Self::Time(at)
        | Self::Wait(at)
        | Self::Calendar(at, _) = self
        {
            at.version = version;
        }
    }
}

impl Script {
    pub(super) fn commands(&self) -> impl Iterator<Item = &Encoded> {
        self.steps.iter().filter_map(Step::command)
    }

    /// Returns this script with further steps after each step. `more` gets that step's position.
    pub(super) fn interleaved<I>(&self, more: impl Fn(usize) -> I) -> Self
    where
        I: IntoIterator<Item = Step>,
    {
        let mut steps = Vec::new();
        for (position, step) in self.steps.iter().enumerate() {
            steps.push(step.clone());
            steps.extend(more(position));
        }
        Self { steps, queries: self.queries.clone(), starts_old: self.starts_old }
    }

    /// Returns this script with other versions of the group. `version` gets a step's position. As in a
    /// cluster, the calendar begins at the version `calendar_since`, and before that version's first command.
    pub(super) fn with_versions(
        &self,
        calendar_since: Option<u32>,
        version: impl Fn(usize) -> u32,
    ) -> Self {
        let mut script = self.clone();
        for (position, step) in script.steps.iter_mut().enumerate() {
            step.set_version(version(position));
        }

        let Some(since) = calendar_since else { return script };
        script.steps.retain(|step| !matches!(step, Step::Calendar(at, _) if at.version < since));
        if let Some((position, at)) = script.undated_command(since) {
            script
                .steps
                .insert(position, Step::Calendar(Context { session: None, ..at }, EARLY_MS));
        }
        script
    }

    /// Returns the group's version at the first calendar tick.
    pub(super) fn calendar_version(&self) -> Option<u32> {
        self.steps.iter().find_map(|step| match step {
            Step::Calendar(at, _) => Some(at.version),
            _ => None,
        })
    }

    /// Returns the position and the entry of the first command from the version `since` on, unless a
    /// calendar tick precedes it.
    pub(super) fn undated_command(&self, since: u32) -> Option<(usize, Context)> {
        let undated = self.steps.iter().take_while(|step| !matches!(step, Step::Calendar(..)));
        undated.enumerate().find_map(|(position, step)| match step {
            Step::Command(at, _) if at.version >= since => Some((position, *at)),
            _ => None,
        })
    }

    pub(super) fn has_old_code(&self) -> bool {
        self.starts_old
            || self.steps.iter().any(|step| matches!(step, Step::Restore { into_old: true }))
    }

    pub(super) fn has_restores(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Restore { .. }))
    }

    pub(super) fn has_disk_steps(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Disk(_)))
    }

    /// Returns only the steps that both state machines take.
    pub(super) fn plain(&self) -> Self {
        let steps = self.steps.iter().filter(|step| step.context().is_some()).cloned().collect();
        Self { steps, queries: self.queries.clone(), starts_old: false }
    }
}

fn time(ns: u64) -> String {
    const DAY_NS: u64 = 24 * 3_600 * 1_000_000_000;
    match ns / DAY_NS {
        0 | 1 => units::time(ns),
        days => format!("{days} days"),
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(at) = self.context() {
            let preposition = if matches!(self, Self::Wait(_)) { "until" } else { "at" };
            write!(f, "{preposition} index {} and time {}, ", at.index, time(at.now_ns))?;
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
            Self::Wait(_) => f.write_str("`replicated_tick` runs at each deadline"),
            Self::Calendar(_, unix_ms) => write!(f, "`calendar_tick` gets the time {unix_ms}"),
            Self::Restore { into_old: false } => f.write_str("B restarts from its snapshot"),
            Self::Restore { into_old: true } => {
                f.write_str("B restarts from its snapshot, with the old code")
            }
            Self::Disk(step) => step.fmt(f),
            Self::Connect => f.write_str("B connects to a process with the other code"),
        }
    }
}

impl fmt::Display for DiskStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Commit => "B commits",
            Self::Crash => "B crashes, and opens its database again",
            Self::Export => "B begins an export, commits, and reads the export",
            Self::Import => "B imports the export of its last commit, and commits",
            Self::InterruptedImport => "B imports an earlier export, and crashes before it commits",
            Self::Upgrade => "B commits, and opens its database with the new code",
        })
    }
}
