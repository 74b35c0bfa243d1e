//! A complete driver of `raft-core` on tokio. `docs/embed/driver.md` explains it.
//!
//! [`run`] is the driver. It reaches the clock, the network and the disk only through [`Io`], so the
//! same code runs on [`TokioIo`] and, in its test, under the simulator.

mod clients;
mod driver;
mod io;
mod machine;
mod store;
mod tokio_io;

pub use driver::run;
pub use io::{Event, Io, Reply, Request, Responder};
pub use machine::Machine;
pub use tokio_io::TokioIo;

/// Any error stops the driver, which is then restarted from its disk.
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;
