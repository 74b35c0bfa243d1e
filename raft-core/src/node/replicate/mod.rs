//! Log replication (thesis §3.5, §3.6.2, §10.2).
//!
//! The leader sends entries together with the position that precedes them. A follower accepts them
//! only if its log contains that position, which ensures that logs with an equal position are equal
//! up to there. An entry of the leader's term is committed once a majority has stored it durably.

pub(crate) mod apply;
pub(crate) mod backlog;
pub(crate) mod commit;
pub(crate) mod corruption;
pub(crate) mod deferred;
pub(crate) mod fetch;
pub(crate) mod follower;
pub(crate) mod leader;
pub(crate) mod log_end;
pub(crate) mod outcome;
pub(crate) mod propose;
pub(crate) mod reply;
pub(crate) mod rounds;
