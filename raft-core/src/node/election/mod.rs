//! Leader election (thesis §3.4, §3.6.1, §4.2.3, §6.2, §9.6).
//!
//! A node that loses contact with its leader first runs a pre-vote and then campaigns in a new
//! term. Each voter grants its single vote per term to the first candidate whose log is at least as
//! up-to-date as its own, and persists the vote before replying.

pub(crate) mod campaign;
pub(crate) mod request;
pub(crate) mod vote;
