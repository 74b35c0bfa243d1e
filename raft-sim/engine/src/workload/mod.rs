//! The client workload: operations on a small key-value store over an unreliable network.
//!
//! Each client has one operation outstanding at a time. It retries only while the operation is
//! known to have had no effect. Otherwise the operation stays pending forever, following Jepsen's
//! rules for unknown outcomes. Linearizability is checked against what the clients observed,
//! because that is all a real user would see.

pub mod kv;
pub mod reads;
pub mod terms;
