//! Byte harnesses: total functions from any bytes to a check of the core.
//!
//! A fuzzer knows nothing but bytes. Each function here takes any of them and either
//! returns or panics with the broken promise: [`wire::fuzz_wire`] reads them as what the network or
//! a store gives, [`boot::fuzz_boot`] as a disk to start from, [`steps::fuzz_steps`] as a program of
//! inputs, most of them hostile, for a small cluster. What they return is only for counting, so
//! that a campaign can show it got past the first check.

#[doc(hidden)]
pub mod arbitrary;
pub mod boot;
#[doc(hidden)]
pub mod campaign;
#[doc(hidden)]
pub mod mutate;
#[doc(hidden)]
pub mod source;
pub mod steps;
pub mod wire;
