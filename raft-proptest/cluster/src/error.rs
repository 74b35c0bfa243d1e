//! The error of a test cluster.

use std::fmt;

/// A violated invariant, or a call that the cluster cannot perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The id of the violated rule in docs/reference/rules.md, if the error is such a violation.
    pub rule: Option<&'static str>,
    /// The description, without the rule.
    pub message: String,
}

impl Error {
    /// Returns a violation of the rule with the id `rule`.
    #[must_use]
    pub const fn broken(rule: &'static str, message: String) -> Self {
        Self { rule: Some(rule), message }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.rule {
            Some(rule) => write!(f, "inv:{rule}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

impl std::error::Error for Error {}

impl From<String> for Error {
    fn from(message: String) -> Self {
        Self { rule: None, message }
    }
}

impl From<Error> for String {
    fn from(error: Error) -> Self {
        error.to_string()
    }
}
