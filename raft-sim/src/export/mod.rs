//! Exports a run to the formats of other tools.
//!
//! | module | target |
//! | --- | --- |
//! | `perfetto` | ui.perfetto.dev and other viewers of the Trace Event Format |
//! | `shiviz` | ShiViz, which visualizes logs with vector clocks |
//! | `history` | Jepsen's checkers, which read histories as EDN |
//! | `itf` | the Quint model, whose traces it also turns into scripts |
//! | `rust_test` | `cargo test` |
//! | `script` | the scenario scripts of `raft-proptest` |
//!
//! Text from the system under test is escaped in every format. Anything that a format cannot
//! represent either causes an error or is noted in a comment.

mod history;
pub(crate) mod itf;
mod perfetto;
mod rust_test;
mod script;
mod shiviz;

use crate::{
    oracle::Rule, outcome::RunOutcome, schedule::Schedule, system::System, trace::record::Trace,
};

/// An export format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// Trace Event Format JSON for Perfetto, with arrows for messages.
    Perfetto,
    /// A log with vector clocks for ShiViz.
    Shiviz,
    /// The client history in Jepsen's EDN format.
    Edn,
    /// A Rust test that fails for as long as the run violates an invariant.
    RustTest,
    /// An editable test script that repeats the run's requests and faults on `raft-core` nodes.
    Script,
    /// The steps of the Quint model, in the Informal Trace Format.
    Itf,
}

impl Format {
    /// All export formats.
    pub const ALL: &'static [Self] =
        &[Self::Perfetto, Self::Shiviz, Self::Edn, Self::RustTest, Self::Script, Self::Itf];

    /// Returns the name used by `--to`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Perfetto => "perfetto",
            Self::Shiviz => "shiviz",
            Self::Edn => "edn",
            Self::RustTest => "rust-test",
            Self::Script => "script",
            Self::Itf => "itf",
        }
    }

    /// Returns whether a recorded trace is enough for this format. The other formats need the
    /// schedule to be run.
    #[must_use]
    pub const fn needs_only_trace(self) -> bool {
        matches!(self, Self::Perfetto | Self::Shiviz | Self::Itf)
    }
}

/// The error returned when a run cannot be represented in a format. It contains the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused(pub String);

impl core::fmt::Display for Refused {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for Refused {}

/// A completed run to export.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// The system that was run.
    pub system: &'a System,
    /// The schedule that was run.
    pub schedule: &'a Schedule,
    /// The oracles that were disabled.
    pub without: &'a [Rule],
    /// The outcome, which must include a trace.
    pub outcome: &'a RunOutcome,
}

/// Converts `run` to `format`.
///
/// # Errors
/// Fails for EDN if the run has no client history. Fails for a script if the system is not `core`,
/// unless the run consisted only of a script.
pub fn run(run: &Run<'_>, format: Format) -> Result<String, Refused> {
    match format {
        Format::Edn => history::edn(run.outcome),
        Format::RustTest => Ok(rust_test::test(run)),
        Format::Script => script::script(run),
        Format::Perfetto | Format::Shiviz | Format::Itf => {
            let options =
                crate::outcome::RunOptions { without: run.without.to_vec(), ..Default::default() };
            trace(&Trace::of_run(run.system, run.schedule, &options, run.outcome), format)
        }
    }
}

/// Converts the recorded trace `stored` to `format`.
///
/// # Errors
/// Fails if the format needs more than a trace, or if the trace has no schedule.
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
        Format::Itf => itf::trace(&stored.lines),
        other => Err(Refused(format!(
            "the {} format needs a replay of the run; a trace alone is not enough",
            other.name()
        ))),
    }
}
