//! A run in the formats of tools that people already use.
//!
//! | file | for |
//! | --- | --- |
//! | `perfetto` | ui.perfetto.dev and others that read trace events |
//! | `shiviz` | ShiViz, which draws logs with vector clocks |
//! | `history` | Jepsen's checkers, which read histories as EDN |
//! | `rust_test` | `cargo test` |
//! | `script` | the scenario scripts of `raft-proptest` |
//!
//! Text of others stays text in each of them. What a format cannot say is refused with the reason, or
//! told in a comment.

mod history;
mod perfetto;
mod rust_test;
mod script;
mod shiviz;

use crate::{
    oracle::OracleId, outcome::RunOutcome, schedule::Schedule, system::System, trace::record::Trace,
};

/// A format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// Trace events as JSON, with arrows for messages.
    Perfetto,
    /// A log with vector clocks.
    Shiviz,
    /// What clients saw, as Jepsen writes it.
    Edn,
    /// A test that fails as long as the run breaks a rule.
    RustTest,
    /// A scenario script.
    Script,
}

impl Format {
    /// All of them.
    pub const ALL: &'static [Self] =
        &[Self::Perfetto, Self::Shiviz, Self::Edn, Self::RustTest, Self::Script];

    /// Name for `--to`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Perfetto => "perfetto",
            Self::Shiviz => "shiviz",
            Self::Edn => "edn",
            Self::RustTest => "rust-test",
            Self::Script => "script",
        }
    }

    /// Whether a trace alone is enough; other formats need the run itself.
    #[must_use]
    pub const fn needs_only_trace(self) -> bool {
        matches!(self, Self::Perfetto | Self::Shiviz)
    }
}

/// Why a run cannot be said in a format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused(pub String);

impl core::fmt::Display for Refused {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for Refused {}

/// A run that was made.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// What ran.
    pub system: &'a System,
    /// What made the run.
    pub schedule: &'a Schedule,
    /// Oracles that were off.
    pub without: &'a [OracleId],
    /// What it led to, with a trace.
    pub outcome: &'a RunOutcome,
}

/// Writes `run` in `format`.
///
/// # Errors
/// When the format cannot say it.
pub fn run(run: &Run<'_>, format: Format) -> Result<String, Refused> {
    match format {
        Format::Edn => history::edn(run.outcome),
        Format::RustTest => Ok(rust_test::test(run)),
        Format::Script => script::script(run),
        Format::Perfetto | Format::Shiviz => {
            let options =
                crate::outcome::RunOptions { without: run.without.to_vec(), ..Default::default() };
            trace(&Trace::of_run(run.system, run.schedule, &options, run.outcome), format)
        }
    }
}

/// Writes `stored`, a trace, in `format`.
///
/// # Errors
/// When the format needs more than a trace, or the trace has no schedule.
pub fn trace(stored: &Trace, format: Format) -> Result<String, Refused> {
    let schedule = stored.header.schedule.as_ref().ok_or_else(|| {
        Refused(
            "the trace covers a single node and has no schedule; use a trace of a whole cluster"
                .to_owned(),
        )
    })?;
    match format {
        Format::Perfetto => Ok(perfetto::events(schedule, &stored.lines)),
        Format::Shiviz => Ok(shiviz::log(schedule, &stored.lines)),
        other => Err(Refused(format!(
            "the {} format needs a replay of the run; a trace alone is not enough",
            other.name()
        ))),
    }
}
