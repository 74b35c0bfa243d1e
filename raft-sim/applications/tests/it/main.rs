//! Tests of `Cluster` and `Simulation` with many state machines.
//!
//! Each state machine compiles the runtime's engine once more. The tests have a package of their
//! own so that the workspace can build them without optimisation, unlike the simulator.

mod calls;
mod cluster;
mod probe;
mod simulation;
mod time;
