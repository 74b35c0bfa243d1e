//! Replication: one leader's log becomes everybody's.
//!
//! The leader sends what follows a position the follower is believed to hold; the follower accepts
//! it only if it holds that position, so equal positions mean equal logs. What a majority holds
//! durably is committed. Thesis §3.5, §3.6.2, §10.2.

pub(crate) mod apply;
pub(crate) mod backlog;
pub(crate) mod commit;
pub(crate) mod deferred;
pub(crate) mod follower;
pub(crate) mod leader;
pub(crate) mod outcome;
pub(crate) mod propose;
pub(crate) mod reply;
pub(crate) mod rounds;
