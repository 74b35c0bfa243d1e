//! A schedule: everything exceptional that will happen in a run, as data.
//!
//! The schedule alone reproduces a run: client operations, timed faults with ids,
//! and those fates that differ from the ordinary. What it does not list happens the ordinary way,
//! drawn by key from `key`. It can be edited by hand: no line depends on another's position.

pub mod axes;
mod axis;
pub mod check;
mod exception;
mod extension;
mod fault;
mod generate;
#[doc(hidden)]
pub mod keep;
mod kinds;
mod operation;
pub mod plan;
pub mod strike;

pub use exception::{DiskOpId, Exception, MessageId};
pub use fault::{Fault, TimedFault};
pub(crate) use generate::driver;
pub use generate::swarm;
pub use operation::{Expectation, Operation};
use serde::{Deserialize, Serialize};

use crate::{
    random::prf::RunKey,
    schedule::{keep::Kept, plan::Plan},
    units::Ns,
    workload::{kv::Call, reads::ReadHow, terms::Terms},
};

/// One client operation: what client `client` does as its `number`-th, `think_ns` after the
/// previous one ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientOp {
    /// Client, from 0.
    pub client: u32,
    /// Number within the client, from 0.
    pub number: u32,
    /// Pause before it.
    pub think_ns: Ns,
    /// What it does.
    pub call: Call,
    /// A read: how it is asked for.
    #[serde(default, skip_serializing_if = "ReadHow::is_ordinary")]
    pub how: ReadHow,
    /// What it says besides.
    #[serde(default, skip_serializing_if = "Terms::is_ordinary")]
    pub with: Terms,
}

/// One schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// Format version; readers refuse another major version.
    pub version: u32,
    /// System it was made for.
    pub system: String,
    /// Seed token it came from, if any; information only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Key of ordinary draws; as text 32 hex digits.
    pub key: RunKey,
    /// Sizes, tunables and laws of ordinary fates.
    pub plan: Plan,
    /// Whether exceptional fates are drawn by the plan's laws (a fresh seed) or only those listed
    /// below happen (a materialised schedule).
    pub drawn: bool,
    /// World time at which healing begins.
    pub heal_at_ns: Ns,
    /// Nodes of the core that is healed; all others stay down or cut off.
    pub core: Vec<u64>,
    /// Clock rate error of each node, parts per billion, node 1 first.
    pub drift_ppb: Vec<i64>,
    /// Client operations.
    pub ops: Vec<ClientOp>,
    /// Timed faults.
    pub faults: Vec<TimedFault>,
    /// Exceptional fates; only with `drawn: false`.
    #[serde(default)]
    pub exceptions: Vec<Exception>,
    /// Fields this version does not know, kept on rewrite.
    #[serde(flatten)]
    pub unknown: serde_json::Map<String, serde_json::Value>,
    /// Fields deeper inside that this version does not know, kept on rewrite by `trace/files.rs`.
    #[serde(skip)]
    pub kept: Kept,
}

impl Schedule {
    /// The version this code writes and reads.
    pub const VERSION: u32 = 1;

    /// This schedule with every exceptional fate listed, so that it replays without the plan's
    /// laws. Exceptions of unknown kind stay.
    #[must_use]
    pub fn materialised(&self, exceptions: Vec<Exception>) -> Self {
        let unknown = self.exceptions.iter().filter(|e| matches!(e, Exception::Unknown(_)));
        let exceptions = exceptions.into_iter().chain(unknown.cloned()).collect();
        Self { drawn: false, exceptions, ..self.clone() }
    }
}

/// Whether serde may omit `value`, because a missing field is read as the default.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
