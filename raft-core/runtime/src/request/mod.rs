//! The values and channels that the handles and their engine share.
//!
//! A handle puts a request into a mailbox, and the engine completes its reply or adds to its feed.

pub(crate) mod blocking;
pub(crate) mod call;
mod catalogue;
pub(crate) mod changes;
pub(crate) mod command;
pub(crate) mod comparison;
pub(crate) mod feed;
pub(crate) mod group;
pub(crate) mod identity;
pub(crate) mod link;
pub(crate) mod mailbox;
pub(crate) mod messages;
pub(crate) mod page;
pub(crate) mod port;
pub(crate) mod replies;
pub(crate) mod retries;
pub(crate) mod simulated;
pub(crate) mod status;
#[cfg(feature = "io")]
pub(crate) mod virtual_time;
#[cfg_attr(
    not(feature = "io"),
    expect(dead_code, unreachable_pub, reason = "only sockets need it")
)]
pub(crate) mod web;
pub(crate) mod writes;
