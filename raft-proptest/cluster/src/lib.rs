//! An in-memory cluster of `raft-core` nodes for tests, and scenario scripts that drive it.
//!
//! A [`Cluster`] holds servers, a [`Network`] and a clock. Each [`Server`] has a real node, a
//! [`Disk`] and a state machine. Nothing happens by itself: the test decides which message arrives,
//! which write completes and how far the clock moves. The cluster checks invariants as it goes (see
//! [`Checks`]), and every method that can find a violation returns it as an [`Error`].
//!
//! ```
//! use raft_cluster::{Checks, Cluster};
//! use raft_core::{Input, Options};
//!
//! let mut cluster = Cluster::with_voters(3, 0, &Options::default(), Checks::All)?;
//! cluster.run(2_000_000_000)?;
//! let leader = cluster.leader().expect("a leader after two seconds");
//! assert!(cluster.step(leader, Input::Propose("x".into()))?.is_ok());
//! cluster.run(1_000_000_000)?;
//! assert!(cluster.servers.iter().all(|server| server.machine.applied == 2));
//! # Ok::<(), raft_cluster::Error>(())
//! ```
//!
//! The [`script`] module runs scenario scripts on such a cluster. This package's only dependency in
//! the workspace is `raft-core`, so both the core's tests and the simulator can use it.

mod cluster;
mod disk;
mod driver;
mod error;
mod history;
mod invariants;
mod machine;
mod network;
mod random;
pub mod script;
mod server;

pub use cluster::{Checks, Cluster};
pub use disk::{Contents, Disk, hard_state};
pub use driver::Parcel;
pub use error::Error;
pub use history::History;
pub use invariants::{Requests, check_successor};
pub use machine::{Image, Machine};
pub use network::{Flight, Network};
pub use random::Random;
pub use server::{Clock, Server};
