//! The exit codes that shell scripts, `git bisect` and CI jobs can rely on.
//!
//! A command reports only its most urgent outcome. The codes distinguish a simulator failure from a
//! bug in the system under test, a bug from a pass, and a fuzz campaign that tested nothing from
//! both. They follow existing conventions: 2 as in clap, 1 as in Jepsen and 4 as in nextest.

use std::process::ExitCode;

use raft_json::{Value, json};

/// The outcome of a command, which determines its exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    /// All checks passed and all coverage requirements were met (exit code 0).
    Clean,
    /// A checked property was violated (exit code 1).
    Violation,
    /// An argument was invalid, or an input could not be read or parsed (exit code 2).
    Usage,
    /// A budget ran out or a script could not be followed, and nothing more urgent happened (exit
    /// code 3).
    Inconclusive,
    /// Nothing ran, or the runs covered too little to count as a pass (exit code 4).
    Vacuous,
    /// One input produced two different results, so reproducers cannot be trusted (exit code 5).
    Nondeterminism,
    /// The simulator itself failed, or the operating system rejected a write (exit code 6).
    Internal,
    /// SIGINT stopped the command (exit code 130).
    Interrupted,
    /// SIGTERM stopped the command (exit code 143).
    Terminated,
}

impl Exit {
    /// All outcomes from least to most urgent. A more urgent outcome overrides a less urgent one.
    const PRECEDENCE: [Self; 9] = [
        Self::Clean,
        Self::Vacuous,
        Self::Inconclusive,
        Self::Violation,
        Self::Nondeterminism,
        Self::Internal,
        Self::Usage,
        Self::Interrupted,
        Self::Terminated,
    ];

    /// Returns the numeric process exit code.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Clean => 0,
            Self::Violation => 1,
            Self::Usage => 2,
            Self::Inconclusive => 3,
            Self::Vacuous => 4,
            Self::Nondeterminism => 5,
            Self::Internal => 6,
            Self::Interrupted => 130,
            Self::Terminated => 143,
        }
    }

    /// Returns the name of this outcome as it appears in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::Violation => "violation",
            Self::Usage => "usage",
            Self::Inconclusive => "inconclusive",
            Self::Vacuous => "vacuous",
            Self::Nondeterminism => "nondeterminism",
            Self::Internal => "internal",
            Self::Interrupted => "interrupted",
            Self::Terminated => "terminated",
        }
    }

    /// Returns the `exit` field of a command's JSON report.
    #[doc(hidden)]
    pub fn to_json(self) -> Value {
        json!({ "code": self.code(), "name": self.name() })
    }

    /// Returns the more urgent of `self` and `other`.
    #[must_use]
    pub fn worse(self, other: Self) -> Self {
        if other.rank() > self.rank() { other } else { self }
    }

    fn rank(self) -> usize {
        Self::PRECEDENCE.iter().position(|&exit| exit == self).unwrap_or(0)
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

#[cfg(test)]
mod tests {
    use super::Exit;

    #[test]
    fn the_more_urgent_code_hides_the_other() {
        // The precedence is 2 > 6 > 5 > 1 > 3 > 4 > 0, and a signal overrides all of them.
        let order = [143_u8, 130, 2, 6, 5, 1, 3, 4, 0];
        let mut by_rank = Exit::PRECEDENCE;
        by_rank.reverse();
        assert_eq!(by_rank.map(Exit::code), order);

        for (i, &urgent) in by_rank.iter().enumerate() {
            for &other in &by_rank[i..] {
                assert_eq!(urgent.worse(other), urgent);
                assert_eq!(other.worse(urgent), urgent);
            }
        }
    }
}
