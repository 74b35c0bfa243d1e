//! Deterministic randomness for the simulator, computed in integer arithmetic only.
//!
//! There are two sources:
//!
//! - Decisions *during* a run, such as whether a message is dropped, use a keyed hash of the
//!   identity of the message or operation ([`prf`]). Removing one message therefore changes no
//!   other decision.
//! - Decisions *before* a run (the plan, the faults and the client operations) use sequential
//!   generators, one per purpose ([`stream`]). Consuming more or fewer values for one purpose
//!   therefore never affects another.
//!
//! The algorithms are SipHash (Aumasson and Bernstein, 2012) and ChaCha (Bernstein, 2008).

pub(crate) mod nth;
pub mod prf;
#[doc(hidden)]
pub mod sample;
#[doc(hidden)]
pub mod stream;
mod tables;
pub mod token;
