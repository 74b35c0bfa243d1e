//! Everything that a server or a client decides, without any I/O.

mod event;
mod settings;

pub use event::{Action, Completion, ConnectionId, Event, Identity, Level, Queue, Work};
pub use settings::{Entropy, Observer, ServerSettings, Settings, Start};
