//! The choice of a log store.

/// The log store of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Kind {
    /// Append-only segment files
    File,
    /// The embedded database `redb`
    Redb,
}
