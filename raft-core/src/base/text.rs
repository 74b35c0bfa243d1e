//! Messages that several error types share.

use core::fmt;

use crate::types::{NodeId, Term};

pub(crate) const HALTED: &str = "this node has halted; restart it from its disk";

pub(crate) const BUSY: &str = "this node has too many pending operations; retry when one has ended";

pub(crate) const NOT_IN_GROUP: &str =
    "this node is not a member of the group; send the request to a member";

pub(crate) const DISABLED: &str = "this node is disabled; send the request to another node";

pub(crate) const QUARANTINED: &str =
    "this node is quarantined because its disk lacks data; send the request to another node";

pub(crate) const DEADLINE_PASSED: &str =
    "the request's deadline has already passed; retry with a later deadline";

pub(crate) const COMMIT_STALLED: &str = "the log accepts no new entries: too many are not yet \
    durable or committed, the store is full, or a new member needs the space to catch up; retry later";

pub(crate) const NUMBER_RANGE: &str = "the term or log index has reached its maximum, or the log \
    holds too many terms; bootstrap a new group from a snapshot";

pub(crate) fn not_leader(f: &mut fmt::Formatter<'_>, hint: Option<NodeId>) -> fmt::Result {
    match hint {
        Some(node) => write!(f, "this node is not the leader; send the request to {node}"),
        None => f.write_str("this node is not the leader and knows of none; retry later"),
    }
}

pub(crate) fn election(f: &mut fmt::Formatter<'_>, term: Term) -> fmt::Result {
    write!(f, "an election is in progress in term {term}; retry after an election timeout")
}

pub(crate) fn transferring(f: &mut fmt::Formatter<'_>, to: Option<NodeId>) -> fmt::Result {
    match to {
        Some(node) => write!(f, "leadership is being transferred to {node}; retry there"),
        None => f.write_str("leadership is being transferred; retry after an election timeout"),
    }
}
