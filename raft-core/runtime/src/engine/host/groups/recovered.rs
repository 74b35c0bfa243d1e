//! The note that a recovery from a lost majority leaves in the record of a replica.
//!
//! A recovery works on stopped hosts, so it cannot know whether the group has meanwhile been deleted,
//! or recovered from other survivors. The catalogue decides that, and the replica is not loaded before.

use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use crate::{
    Error, Result,
    engine::{
        catalogue::{Change, History, Row},
        host::lifecycle::replaced_clusters::Replaced,
    },
};

/// The latest recovery of a replica.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Recovered {
    pub(super) progress: Progress,
    pub(super) history: History,
    pub(super) replaced: Replaced,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Progress {
    /// The journal may belong to either history, because a store cannot change two keys atomically.
    Begun,
    /// The journal belongs to the new history.
    Converted,
    /// The replica has been started, and no longer needs the catalogue for a start.
    Accepted,
}

impl Recovered {
    /// Returns the change that moves `row` to the new history, if that is possible.
    pub(super) fn change_for(&self, row: &Row) -> Option<Change> {
        let is_due = self.progress == Progress::Converted && row.may_accept(&self.history);
        is_due.then(|| Change::Recover(self.history.clone()))
    }

    /// Fails if the recovery of the group `name` has been interrupted on this host.
    pub(super) fn check_complete(&self, name: &str) -> Result<()> {
        if self.progress == Progress::Begun { Err(unconverted(name)) } else { Ok(()) }
    }

    /// Returns whether the current `row` has accepted the replica on `host`. Fails if it never will.
    pub(super) fn is_accepted(&self, name: &str, host: NodeId, row: Option<&Row>) -> Result<bool> {
        let History { cluster, voters, .. } = &self.history;
        let is_listed =
            |row: &Row| voters.get(&host).is_some_and(|disk| row.holder(host, *disk).is_some());

        match row {
            Some(row) if row.cluster == *cluster && is_listed(row) => Ok(true),
            Some(row) if row.may_accept(&self.history) => Ok(false),
            _ => Err(Error::Declined(format!(
                "the cluster rejects this recovered replica of the group `{name}`, because the group \
                 has been deleted, has been recovered from other survivors, or has given the replica \
                 up; call `Runtime::delete` before you open the group here again"
            ))),
        }
    }
}

/// Returns the error of a replica that a recovery of the group `name` should have converted.
pub(super) fn unconverted(name: &str) -> Error {
    Error::Declined(format!(
        "a recovery of the group `{name}` has not converted this replica; stop the survivors and \
         repeat the recovery, or call `Runtime::delete` here if the group already has a leader"
    ))
}
