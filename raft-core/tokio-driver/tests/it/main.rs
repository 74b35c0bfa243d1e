//! Tests of the driver under the simulator, on real sockets and files, and against the manual.

mod loopback;
mod manual;
mod simulation;
