//! The part of a driver that is the same for everybody, as plain values without IO.
//!
//! | value | takes over |
//! |---|---|
//! | [`Journal`] | the disk: which bytes make each write durable, what a crash left of them, what the next boot starts from, which snapshots there are |
//! | [`Callers`] | the requests: who waits for which ticket, and how each ends |
//! | [`Transfers`] | snapshots on their way to and from other nodes |
//! | [`MemoryLog`] | the log alone, for a store that is a database |
//! | [`Server`] | all of that together, with a machine and its clients: what is left is to write, send and wait |
//!
//! What is left to a driver is to write, sync, send and apply. This is a whole one, for a group of one
//! node; its disk is a vector, and a real one differs in `save` alone:
//!
//! ```
//! use raft_core::{Input, Instant, Node, Options, Output, driver::{Callers, Journal, Mistake}};
//! # use raft_core::{ClusterId, Configuration, GroupId, HardState, Incarnation, NodeId};
//! # let voters = Configuration::new([NodeId(1)])?;
//! # let me = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
//!
//! /// Makes durable what the journal has new. Returns what to tell the node then.
//! fn save(disk: &mut Vec<u8>, journal: &mut Journal) -> Result<Vec<Input>, Mistake> {
//!     let Some(batch) = journal.next_batch() else { return Ok(Vec::new()) };
//!     if batch.is_new_file() {
//!         disk.clear(); // really: write another file, and rename it when it is synced
//!     }
//!     batch.pieces().for_each(|piece| disk.extend(piece)); // and sync
//!     journal.synced(batch)
//! }
//!
//! let mut disk = Vec::new();
//! let mut journal = Journal::new(me, voters, 0x5eed); // really random; after a restart: Journal::open(&disk)?
//! save(&mut disk, &mut journal)?;
//! let mut node = Node::boot(Options::default(), journal.boot()?, Instant(0))?;
//! let mut callers = Callers::new(node.options());
//! let mut machine = Vec::new();
//! while machine.is_empty() {
//!     let now = node.deadline().unwrap_or_default(); // really: wait for it, or for a message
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
//!                 Output::ReadEntries(ask) => {
//!                     let _stale_is_fine = node.step(now, journal.answer(&ask));
//!                 }
//!                 Output::Apply(apply) => {
//!                     for (command, caller) in callers.applied(&apply) {
//!                         machine.push((caller, command.entry.payload.clone()));
//!                     }
//!                     node.step(now, Input::Applied(apply.last()))?;
//!                 }
//!                 _ => {} // messages and snapshots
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
//! assert_eq!(Journal::open(&disk)?.log(), journal.log()); // nothing is lost
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! With messages, snapshots and real files it is
//! `cargo run -p raft-core --example three_nodes_on_disk`, which is there to be copied.
//!
//! # What is durable when
//!
//! - A write, or a snapshot taken here, once [`Journal::synced`] was called; only that hands out the
//!   acknowledgement.
//! - A snapshot that a leader sent: its data before `SnapshotReceived`, its publication with the write
//!   that names it.
//! - A new file takes the place of the old one by a rename. Until then the old one is complete.

mod backup;
mod callers;
mod error;
mod journal;
mod log;
#[cfg(feature = "postcard")]
pub mod recording;
mod replay;
mod snapshots;
mod tape;
mod transfers;

#[cfg(feature = "rsm")]
pub use crate::server::{
    Fact, Figure, FileTask, Folder, Halted, MachineTask, NOTE_FILE, Server, Todo, Who,
};
pub use crate::snapshot::stored::{NoSnapshotFile, SnapshotFile, StoredSnapshot};
pub use backup::NoBackup;
pub use callers::{AnyTicket, Callers, End, TurnedAway};
/// Another name for [`Mistake`], the error returned when a driver violates its contract.
pub use error::Mistake as DriverError;
pub use error::{JournalError, Mistake};
pub use journal::{Batch, Journal};
pub use log::MemoryLog;
pub use tape::Happened;
pub use transfers::{FileReport, FileWork, TransferOutput, Transfers};
