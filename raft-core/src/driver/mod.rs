//! Reusable building blocks for drivers. None of them performs I/O.
//!
//! | Type | Responsibility |
//! |---|---|
//! | [`Journal`] | Storage in files or a database: encodes writes, recovers after a crash, builds the boot state, and tracks snapshot files. |
//! | [`Scan`] | Recovers a journal from a store of your own, which only maps names to bytes. |
//! | [`MemoryLog`] | The log in memory only, for tests and for drivers with a log format of their own. |
//! | [`Callers`] | Matches request results to the callers that wait for them. |
//! | [`Transfers`] | Sends and receives snapshots. |
//! | [`Tape`] | Collects the inputs and outputs of a node, for example for a recording. |
//!
//! [`Server`](crate::server::Server) combines these with a state machine and its clients, leaving only
//! the I/O to the driver.
//!
//! # Example
//!
//! This is a driver for a single-node group. Its disk is a vector; a real driver differs
//! mainly in `save`.
//!
//! ```
//! use raft_core::{Input, Instant, Node, Options, Output, driver::{Callers, DriverError, Journal}};
//! use raft_core::{notification, request_result};
//! # use raft_core::{ClusterId, Configuration, GroupId, HardState, Incarnation, NodeId};
//! # let voters = Configuration::new([NodeId(1)])?;
//! # let me = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
//!
//! /// Writes the journal's next batch, and returns the inputs to pass to the node.
//! fn save(disk: &mut Vec<u8>, journal: &mut Journal) -> Result<Vec<Input>, DriverError> {
//!     let Some(batch) = journal.next_batch() else { return Ok(Vec::new()) };
//!     if batch.is_new_file() {
//!         disk.clear(); // a real driver writes a temporary file, syncs it and renames it
//!     }
//!     batch.pieces().for_each(|piece| disk.extend(piece)); // and then sync
//!     journal.synced(batch)
//! }
//!
//! let mut disk = Vec::new();
//! let mut journal = Journal::new(me, voters, 0x5eed); // use a random secret; on restart, Journal::open
//! save(&mut disk, &mut journal)?;
//! let mut node = Node::boot(Options::default(), journal.boot()?, Instant(0))?;
//! let mut callers = Callers::new(node.options());
//! let mut machine = Vec::new();
//! while machine.is_empty() {
//!     let now = node.deadline().unwrap_or_default(); // a real driver waits for this or a message
//!     node.step(now, Input::Tick)?;
//!     if let Ok(ticket) = node.propose(now, "hello".into()) {
//!         callers.wait(ticket, "Ann")?;
//!     }
//!     loop {
//!         while let Some(output) = node.poll() {
//!             for (caller, end) in callers.ended(&output) {
//!                 println!("{caller}: {end}");
//!             }
//!             match output {
//!                 Output::Persist(write) => journal.write(&write)?,
//!                 Output::CompactTo(index) => journal.compact_to(index)?,
//!                 Output::ReadEntries(request) => {
//!                     let _stale_is_fine = node.step(now, journal.answer(&request));
//!                 }
//!                 Output::Apply(apply) => {
//!                     for (command, caller) in callers.applied(&apply) {
//!                         machine.push((caller, command.entry.payload.clone()));
//!                     }
//!                     node.step(now, Input::Applied(apply.last()))?;
//!                 }
//!                 Output::Halted(reason) => return Err(reason.into()),
//!                 request_result!() | notification!() => {} // `callers` has handled the results
//!                 Output::Send(_) | Output::TakeSnapshot { .. } | Output::SendSnapshot(_)
//!                 | Output::InstallSnapshot(_) | Output::DiscardSnapshot(_) => {
//!                     unreachable!("this group has one node and a short log")
//!                 }
//!             }
//!         }
//!         let reports = save(&mut disk, &mut journal)?;
//!         if reports.is_empty() {
//!             break;
//!         }
//!         for report in reports {
//!             node.step(now, report)?;
//!         }
//!     }
//! }
//! assert_eq!(machine, [(Some("Ann"), "hello".into())]);
//! assert_eq!(Journal::open(&disk)?.log(), journal.log()); // the file restores the whole log
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! For a driver with messages, snapshots and real files that you can copy, see
//! `raft-core/tokio-driver`.
//!
//! # Durability
//!
//! - A write or a locally taken snapshot counts as durable once its batch has been passed to
//!   [`Journal::synced`], which is the only source of acknowledgements.
//! - The data of a received snapshot must be durable before the driver reports `SnapshotReceived`.
//!   The snapshot takes effect with the write that publishes it.
//! - A new journal file replaces the old one by a rename, and the old one remains valid until then.

mod backup;
mod callers;
mod error;
mod evicted;
mod journal;
mod log;
mod node_state;
#[cfg(feature = "postcard")]
pub mod recording;
mod replay;
mod snapshots;
mod tape;
mod transfers;

pub use crate::snapshot::stored::{NoSnapshotFile, SnapshotFile, StoredSnapshot};
pub use backup::NoBackup;
pub use callers::{AnyTicket, Callers, End, TurnedAway};
pub use error::{DriverError, JournalError};
pub use journal::{Batch, Changes, Journal, Scan, Segment, SegmentRead};
pub use log::MemoryLog;
pub use node_state::{NodeState, PeerState};
pub use tape::{LogChange, Step, Tape};
pub use transfers::{FileReport, FileWork, TransferOutput, Transfers};
