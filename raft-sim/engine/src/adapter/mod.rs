//! The interfaces through which the simulator drives a system under test.
//!
//! [`process`] is the general interface. [`host`] builds a simpler one on it, and [`pipe`] offers
//! that to programs in other languages.

pub mod host;
pub mod pipe;
pub mod process;
