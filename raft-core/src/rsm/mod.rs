//! Replicated state machines with typed commands, snapshots and exactly-once writes.
//!
//! Implement [`Machine`] for your application's state, and run it in a [`Replica`]. A replica wraps
//! a Raft node, applies committed commands, serves reads, takes snapshots and manages client
//! sessions. The driver still performs the I/O.
//!
//! # Example
//!
//! ```
//! use raft_core::rsm::{Applying, Event, Machine, Plain, Replica, Response};
//! # use raft_core::{Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation};
//! # use raft_core::{Input, Instant, NodeId, Options, Output};
//!
//! #[derive(Default)]
//! struct Total(u64);
//!
//! impl Machine for Total {
//!     type Command = u64;
//!     type Reply = u64;
//!     type Query = ();
//!     type Answer = u64;
//!     fn apply(&mut self, _: &Applying, more: u64) -> u64 {
//!         self.0 = self.0.saturating_add(more);
//!         self.0
//!     }
//!     fn query(&self, (): ()) -> u64 {
//!         self.0
//!     }
//! }
//! # impl raft_core::rsm::Codec for Total {
//! #     fn write(&self, out: &mut Vec<u8>) { self.0.write(out) }
//! #     fn read(from: &mut raft_core::rsm::Reader<'_>) -> Result<Self, raft_core::wire::CursorError> {
//! #         from.read().map(Self)
//! #     }
//! # }
//!
//! # let me = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
//! # let boot = Boot::new(BootId(1), 42, me, Configuration::new([NodeId(1)])?);
//! let machine = Plain(Total::default());
//! let mut replica = Replica::boot(Options::default(), boot, machine, None, Instant(0))?;
//! let mut reply = None;
//! while reply.is_none() {
//!     let now = replica.deadline().unwrap_or_default(); // a real driver waits for this or a message
//!     replica.step(now, Input::Tick)?;
//!     let _refused_until_it_leads = replica.propose(now, 5);
//!     while let Some(event) = replica.poll() {
//!         match event {
//!             Event::Output(Output::Persist(write)) => {
//!                 replica.step(now, Input::Persisted(write.ack))?; // a real driver syncs first
//!             }
//!             Event::Written { response: Response::Reply(total), .. } => reply = Some(total),
//!             _ => {}
//!         }
//!     }
//! }
//! assert_eq!(reply, Some(5));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Sessions
//!
//! A client that gets no response cannot know whether its write took effect. Within a session it
//! can safely retry: the command runs once, and any leader responds to a retry with the cached
//! reply. [`Write::Open`] starts a session, and [`Write::InSession`] submits commands with serial
//! numbers. A session expires if it is idle for its time to live, counting only time during which
//! the group has a working leader.
//!
//! # Timers
//!
//! A state machine that must act without a command, for example to expire a lease, implements
//! [`Machine::replicated_deadline_ns`] and [`Machine::replicated_tick`].
//!
//! # Snapshots and restarts
//!
//! [`Event::Save`] delivers an [`Image`] of all replicated state, which the driver stores as the
//! snapshot's data. Pass the newest snapshot's data to [`Replica::boot`], which fails without it.
//! [`Replica::boot_from_pieces`] reads that data as a stream.
//!
//! # Upgrades
//!
//! 1. Increase [`Machine::VERSION`] in a release that does something that older code cannot.
//! 2. Deploy that release to all nodes, one at a time.
//! 3. Call [`Replica::raise_version`].
//!
//! Until the last step, [`Applying::version`] is the old version, and commands for which
//! [`Machine::needs`] returns a higher one are rejected. A node whose code is older than the
//! group's version stops its state machine with [`Stop::NewerVersion`].

mod boundary;
mod calendar;
mod calls;
mod checkpoint;
mod clock_entries;
mod codec;
mod comparison;
mod draft;
mod encoding;
mod error;
mod event;
mod event_queue;
mod fast_apply;
mod feed;
mod field_digests;
mod format;
mod image;
mod job;
mod keyed;
mod limits;
mod machine;
mod machine_half;
pub mod machines;
#[cfg(feature = "postcard")]
pub(crate) mod nesting;
mod offline;
mod pages;
mod pieces;
mod protocol_half;
mod ran;
mod ranges;
mod recorded_node;
mod replica;
mod replies;
mod response;
mod rules;
#[cfg(feature = "postcard")]
mod serde;
mod sessions;
#[cfg(feature = "postcard")]
mod shape;
mod small_payload;
mod state;
mod timer;
#[cfg(feature = "postcard")]
mod value_digest;
mod watch;
mod write;

#[cfg(feature = "postcard")]
pub use self::serde::{Serde, serde_format};
#[doc(hidden)]
pub use boundary::Boundary;
#[doc(hidden)]
pub use checkpoint::{Checkpoint, Contents};
pub(crate) use checkpoint::{Commit, Owner, Provisional};
pub use checkpoint::{Database, DatabaseError, DatabaseEvent};
pub use codec::{Codec, Reader};
pub use comparison::{
    ComparisonId, ComparisonPoint, DigestFailure, FinishedDigest, PendingDigest, StateDigest,
};
#[doc(hidden)]
pub use draft::Draft;
pub use encoding::Encoding;
#[doc(hidden)]
pub use encoding::Syntax;
pub use error::{ImageError, StartError, Stop};
pub use event::{Event, Save};
#[doc(hidden)]
pub use event_queue::EventQueue;
#[doc(hidden)]
pub use feed::EventPage;
pub(crate) use feed::PageRequest;
pub use feed::{EventBounds, EventId, EventLog, Gap, Position};
#[doc(hidden)]
pub use field_digests::FieldDigests;
pub use format::{Format, FormatError, Plain};
pub use image::Image;
#[doc(hidden)]
pub use image::Provenance;
pub use job::{Job, Report};
pub use keyed::{KeyedReplies, WriteKey};
pub use limits::{Limits, LimitsError};
pub use machine::{Applying, HostFailure, Machine, SessionId};
pub use machine_half::MachineHalf;
#[doc(hidden)]
pub use offline::{LogSurvey, starts_with_cbor, try_load};
pub use offline::{Renumbering, Replay, first_undecodable};
pub use pages::Pages;
pub use pieces::Pieces;
pub(crate) use protocol_half::ProposedBatch;
pub use protocol_half::{ProtocolHalf, Work, WriteError};
pub use ran::Ran;
pub use replica::Replica;
pub use response::{Refusal, Response};
#[doc(hidden)]
pub use rules::{Adopted, Adoption};
#[doc(hidden)]
pub use sessions::implicit_nonce;
pub(crate) use sessions::numbering_base;
pub use watch::{Cause, Ended, Fired, NotArmed, Scope, WatchId};
pub use write::{BATCH_COMMANDS_MAX, Write};
