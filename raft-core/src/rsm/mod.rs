//! The layer that applications use: machines of your own, with writes that happen once.
//!
//! A [`Machine`] is a value with commands and queries. A [`Replica`] is a node that runs it: typed
//! from the proposal to the reply, with snapshots, restarts and sessions seen to.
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
//!     let now = replica.deadline().unwrap_or_default(); // really: wait for it, or for a message
//!     replica.step(now, Input::Tick)?;
//!     let _refused_until_it_leads = replica.propose(now, 5);
//!     while let Some(event) = replica.poll() {
//!         match event {
//!             Event::Output(Output::Persist(write)) => {
//!                 replica.step(now, Input::Persisted(write.ack))?; // really: when it is durable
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
//! A write whose answer is lost may have happened. In a session it can be repeated: it runs once, and
//! whoever repeats it is told the first reply, by whatever leader. [`Write::Open`] begins a session;
//! [`Write::InSession`] numbers its commands. It ends when nothing was heard of it for its time to
//! live, counted while the group has a working leader.
//!
//! # Snapshots and restarts
//!
//! [`Event::Save`] brings the [`Image`] of everything replicated, to be kept as a snapshot's data.
//! [`Replica::boot`] wants the newest back, and refuses to start from a snapshot without it.
//!
//! # Upgrades
//!
//! Raise [`Machine::VERSION`] with each release that does something older code cannot. Start it on all
//! nodes, one by one; then let the group work at it by [`Replica::raise_version`]. Until then
//! [`Applying::version`] is the old one, and commands that [`Machine::needs`] more are refused. A node
//! that meets a newer version than its own stops and says so.

mod codec;
mod error;
mod event;
mod event_queue;
mod format;
mod image;
mod limits;
mod machine;
mod machine_half;
pub mod machines;
#[cfg(feature = "postcard")]
pub(crate) mod nesting;
mod pages;
mod protocol_half;
mod ran;
mod ranges;
mod recorded_node;
mod replica;
mod response;
#[cfg(feature = "postcard")]
mod serde;
mod sessions;
mod state;
mod watch;
mod write;

#[cfg(feature = "postcard")]
pub use self::serde::Serde;
pub use codec::{Codec, Reader};
pub use error::{ImageError, StartError, Stop};
pub use event::{Event, Save};
pub use format::{Format, FormatError, Plain};
pub use image::Image;
pub use limits::{Limits, LimitsError};
pub use machine::{Applying, HostFailure, Machine, SessionId};
pub use machine_half::{Job, MachineHalf, Report};
pub use protocol_half::{ProtocolHalf, Work, WriteError};
pub use ran::Ran;
pub use replica::Replica;
pub use response::{Refusal, Response};
pub(crate) use sessions::numbering_base;
pub use watch::{Cause, Ended, Fired, NotArmed, Scope, WatchId};
pub use write::Write;
