//! The errors of stores and data directories.

use std::{error::Error, fmt::Display, io};

use raft_core::{LogIndex, NodeId, rsm::DatabaseError};

/// The error returned when storage fails or a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The operating system reported an error.
    #[error("cannot {action} {file}: {source}; {}", advice(source))]
    #[non_exhaustive]
    Io {
        /// The operation that failed, such as `write`.
        action: &'static str,
        /// The path of the file or directory.
        file: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Durable data is corrupt, missing, outdated or from another directory.
    #[error(
        "{file} is damaged: {cause}. Put back exactly what the disk held. If that is lost, start \
         the node with --join in an empty directory, remove it from the cluster and add it again, \
         or restore the cluster from a backup"
    )]
    #[non_exhaustive]
    Corrupt {
        /// The path of the file.
        file: String,
        /// A description of the corruption.
        cause: String,
    },
    /// The directory holds no data, and creating a node there was not allowed.
    #[error(
        "{dir} holds no data; check the path. If this node has run there, its disk is lost: start it \
         with --join, remove it from the cluster and add it again"
    )]
    #[non_exhaustive]
    NoData {
        /// The path of the directory.
        dir: String,
    },
    /// The directory holds a restored backup, and bootstrapping a cluster was not allowed.
    #[error(
        "{dir} holds a restored backup, but no cluster yet. Start each restored node with the \
         same --peers, and run `init` to create a cluster with its data"
    )]
    #[non_exhaustive]
    NotBootstrapped {
        /// The path of the directory.
        dir: String,
    },
    /// The directory must be empty, but is not.
    #[error("{dir} is not empty: it contains {name}; name an empty directory with --data")]
    #[non_exhaustive]
    NotEmpty {
        /// The path of the directory.
        dir: String,
        /// The name of one of its files.
        name: String,
    },
    /// A newer release wrote the data.
    #[error("{file} was written by a newer release: {cause}; start that release")]
    #[non_exhaustive]
    Newer {
        /// The path of the file.
        file: String,
        /// The format that this release cannot read.
        cause: String,
    },
    /// The directory was created with another kind of store.
    #[error(
        "the data in {dir} is kept by the store {found}; leave out --store, or configure that store"
    )]
    #[non_exhaustive]
    OtherStore {
        /// The path of the directory.
        dir: String,
        /// The name of the directory's store.
        found: String,
    },
    /// The directory belongs to another node or cluster.
    #[error(
        "{dir} belongs to {node}, or to a cluster of another name; check --id, --cluster and --data"
    )]
    #[non_exhaustive]
    OtherNode {
        /// The path of the directory.
        dir: String,
        /// The node that the directory belongs to.
        node: NodeId,
    },
    /// The log was written by another type of state machine, and this one would lose its commands.
    #[error(
        "the log in {dir} belongs to another state machine, or to other types: `{machine}` cannot \
         decode the command at index {index}. Nothing was changed. Use the state machine that \
         wrote the log, or check --data and the group's name. If this is an upgrade: {advice}"
    )]
    #[non_exhaustive]
    OtherMachine {
        /// The path of the directory.
        dir: String,
        /// The name of the type that was given.
        machine: &'static str,
        /// The first command after the snapshot that prevents the start, because this type cannot
        /// decode it.
        index: LogIndex,
        /// How an upgrade can keep the commands readable.
        advice: String,
    },
    /// The types or the initial state of the state machine have changed, so that it would misread the
    /// stored data.
    #[error(
        "the state machine would misread the data in {dir}, so nothing was changed: \
         {cause}"
    )]
    #[non_exhaustive]
    OtherTypes {
        /// The path of the directory.
        dir: String,
        /// The difference, and how to make the change safely.
        cause: String,
    },
    /// The directory is already locked, by this process or another.
    #[error("another server runs on {dir}; stop it, or name another directory with --data")]
    #[non_exhaustive]
    InUse {
        /// The path of the directory.
        dir: String,
    },
    /// The directory was deleted or replaced while the server was running.
    #[error(
        "{dir} was deleted or replaced while the server was running. Start the node with --join in \
         an empty directory, remove it from the cluster and add it again"
    )]
    #[non_exhaustive]
    Gone {
        /// The path of the directory.
        dir: String,
    },
    /// A backup is invalid, or its restore was interrupted.
    #[error("cannot use the backup {file}: {cause}")]
    #[non_exhaustive]
    Backup {
        /// The path of the backup.
        file: String,
        /// The problem with the backup, and the next step.
        cause: String,
    },
    /// The database of a state machine on disk has failed, or does not fit the log.
    #[error(transparent)]
    Database(DatabaseError),
    /// Any other failure, such as an error of the database behind a custom store.
    #[error(transparent)]
    Other(Box<dyn Error + Send + Sync>),
}

impl From<DatabaseError> for StoreError {
    fn from(error: DatabaseError) -> Self {
        Self::Database(error)
    }
}

impl StoreError {
    /// Returns the error for a failed `action`, such as `"write"`, on `file`.
    pub fn io(action: &'static str, file: impl Display, source: io::Error) -> Self {
        Self::Io { action, file: file.to_string(), source }
    }

    /// Returns the error for durable data in `file` that is corrupt or missing.
    pub fn corrupt(file: impl Display, cause: impl Display) -> Self {
        Self::Corrupt { file: file.to_string(), cause: cause.to_string() }
    }

    /// Wraps any other error or message.
    pub fn other(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Other(error.into())
    }

    /// Returns whether durable data is corrupt or lost, so that a restart does not help.
    pub const fn is_corruption(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Gone { .. })
    }

    /// Returns whether the disk, a quota or the limit on file sizes is exhausted.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full(source))
    }
}

pub(super) fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::FileTooLarge => "raise the limit on the size of a file, such as `ulimit -f`",
        _ if is_full(error) => "free some disk space",
        io::ErrorKind::PermissionDenied => "check the owner and the permissions",
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => "check the path",
        _ => "check the disk and the limits of the process",
    }
}
