//! A simple reference model of Raft that shares no code with `raft-core`.
//!
//! Two independent implementations, one written for speed and one for readability, rarely have the
//! same bug. The model uses a vector for the log, a map for the voters and linear searches, and its
//! writes are durable immediately. When the driver acknowledges every write immediately,
//! `raft-core` must agree with the model in all observable behaviour. The model follows thesis Fig.
//! 3.1, with the deviations listed in [`rules`].

pub mod majority;
#[doc(hidden)]
pub mod refine;
pub mod rules;
