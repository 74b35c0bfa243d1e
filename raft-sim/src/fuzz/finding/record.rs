//! One finding, and the message that announces it.

use std::path::{Path, PathBuf};

use super::{command_flag, shell::quoted};
use crate::{
    fuzz::{fingerprint::Fingerprint, trial::Cause},
    oracle::Rule,
    random::token::SeedToken,
    units,
};

/// One distinct failure, which represents all runs that failed with the same fingerprint.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The fingerprint that these failures share.
    pub fingerprint: Fingerprint,
    /// The fingerprint of the rule and the defect, without the step that has led to them.
    pub symptom: Fingerprint,
    /// The violated invariant, or the panic or hang.
    pub cause: Cause,
    /// A one-sentence description of the first failure, which is that of a corpus schedule or of
    /// the lowest seed.
    pub reason: String,
    /// The event number of the first failure.
    pub event: u64,
    /// The simulated time of the first failure, in nanoseconds.
    pub at_ns: u64,
    /// The node of the first failure, if the failure is specific to one.
    pub node: Option<u64>,
    /// The lowest failing seeds in ascending order, at most ten. Empty if only a corpus schedule
    /// failed.
    pub seeds: Vec<u64>,
    /// The number of seeds that failed with this fingerprint.
    pub count: u64,
    /// The seed token of the lowest seed, unless flags modified the plan or the corpus failed
    /// first.
    pub token: Option<SeedToken>,
    /// Whether the saved schedule failed in the same way when it was run on its own.
    pub confirmed: bool,
    /// The path of the schedule that reproduces the failure.
    pub schedule_file: PathBuf,
    /// The rules that were disabled. A replay must disable them too, because they might report a
    /// different failure first.
    pub without: Vec<Rule>,
}

impl Finding {
    /// Returns whether the broken rule is in the group `live`, `converges` or `healthy`, which
    /// usually shows only that the cluster is slow or stuck.
    pub(crate) const fn is_stall(&self) -> bool {
        matches!(self.cause.group(), Some(Rule::Live | Rule::Converges | Rule::Healthy))
    }

    /// Returns whether the saved schedule should have reproduced the failure and did not. A hang
    /// need not be reproduced, because it is detected by the wall clock.
    pub(crate) fn is_unreproduced(&self) -> bool {
        !self.confirmed && !self.cause.hangs()
    }

    /// Returns the id of the broken rule, or `panic` or `hang`.
    #[must_use]
    pub const fn rule_id(&self) -> &'static str {
        self.cause.id()
    }

    /// Returns the shell command that replays this finding. `program` is the name of this binary.
    ///
    /// Prefer [`Findings::command`](super::Findings::command), which also works if the files could
    /// not be written.
    #[must_use]
    pub fn command(&self, program: &str) -> String {
        let mut text =
            format!("{} replay {}", quoted(program), quoted(&self.schedule_file.to_string_lossy()));
        text.push_str(command_flag::suffix());
        text + &Rule::disabling_flags(&self.without)
    }

    /// Returns the directory that contains the finding's files.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.schedule_file.parent().unwrap_or(Path::new("")).to_path_buf()
    }

    /// Returns the message that announces this finding, with its location, its reason and the
    /// command that reproduces it.
    #[must_use]
    pub fn announcement(&self, program: &str) -> String {
        let name = match (&self.token, self.seeds.first()) {
            (Some(token), _) => token.to_string(),
            (None, Some(seed)) => format!("seed {seed} with the given flags"),
            (None, None) => "a schedule from the corpus".to_owned(),
        };
        let location = match self.node {
            Some(node) => {
                format!("event {}, n{node}, at {}", self.event, units::instant(self.at_ns))
            }
            None => format!("event {}, at {}", self.event, units::instant(self.at_ns)),
        };
        let caveat = if self.cause.hangs() {
            "\n  the hung thread cannot be killed, so fuzzing stops after a few more runs"
        } else if self.confirmed {
            ""
        } else {
            "\n  not confirmed: replaying the saved schedule did not reproduce this failure"
        };

        format!(
            "FOUND {} [{}] in {name} ({location})\n  {}{caveat}\n  file:  {}\n  rerun: {}",
            self.rule_id(),
            self.fingerprint,
            self.reason,
            self.schedule_file.display(),
            self.command(program),
        )
    }
}
