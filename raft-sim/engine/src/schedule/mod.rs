//! Schedules, which describe a run as data, and their generation from a seed.
//!
//! A [`Schedule`] is enough to reproduce a run. It lists the client operations, the timed faults,
//! and the messages and disk operations with an exceptional outcome, such as a drop or a stall.
//! Ordinary delays and latencies are derived from the schedule's `key`. A schedule can be edited by
//! hand, because no item depends on the position of another.
//!
//! [`plan`] defines the sizes and fault rates of a run, and [`swarm`] generates plans and schedules
//! from a seed. All `_ns` fields are in nanoseconds of simulated time.

pub mod axes;
mod axis;
pub mod check;
mod exception;
mod fault;
mod generate;
mod incident;
#[doc(hidden)]
pub mod keep;
mod kinds;
pub(crate) mod migrate;
mod operation;
mod phrase;
pub mod plan;
pub mod regions;
mod renumber;
pub mod script;
pub(crate) mod script_fields;
pub(crate) mod sparse;
pub mod strike;
mod target;

pub use exception::{DiskOpId, Exception, MessageId};
pub use fault::{Fault, TimedFault};
pub use generate::swarm;
#[cfg(feature = "runtime")]
#[doc(hidden)]
pub use generate::theme::Theme;
#[doc(hidden)]
pub use generate::{driver, quiet};
pub use incident::Incident;
pub use operation::{Expectation, Operation};
use serde::{Deserialize, Serialize};

use crate::{
    random::prf::RunKey,
    schedule::{keep::Kept, plan::Plan, script::Script},
    units::Ns,
    workload::{kv::Call, reads::ReadHow, terms::Terms},
};

/// One scheduled operation of a simulated client. Each client runs its operations in the order of
/// their numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientOp {
    /// The index of the client, starting at 0.
    pub client: u32,
    /// The sequence number of the operation within its client, starting at 0.
    pub number: u32,
    /// The pause between the end of the client's previous operation and the start of this one, in
    /// nanoseconds.
    pub think_ns: Ns,
    /// The key-value operation to perform.
    pub call: Call,
    /// For a read, its consistency level and other read options.
    #[serde(default, skip_serializing_if = "ReadHow::is_ordinary")]
    pub how: ReadHow,
    /// The priority and deadline of the request, and whether it carries a sequence number (a
    /// label).
    #[serde(default, skip_serializing_if = "Terms::is_ordinary")]
    pub with: Terms,
}

/// A complete description of one run: its plan, random key, client operations and faults.
///
/// # Examples
///
/// ```
/// use raft_sim::schedule::swarm;
///
/// let plan = swarm::plan("smoke", 7)?;
/// let mut schedule = swarm::schedule(plan, 7, "core");
/// schedule.faults.clear(); // keep the workload, but drop the timed faults
/// schedule.check()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The format version. Readers reject a different major version.
    pub version: u32,
    /// The name of the system for which the schedule was generated.
    pub system: String,
    /// The seed token from which the schedule was generated, if any. It does not affect the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The key for all random decisions during the run, serialized as 32 hex digits.
    pub key: RunKey,
    /// The cluster size, the Raft settings, and the distributions of delays and faults.
    pub plan: Plan,
    /// Whether exceptional outcomes, such as message drops and disk stalls, are sampled at the
    /// plan's rates. This is `true` for a schedule generated from a seed. If it is `false`, only
    /// those in `exceptions` occur.
    pub drawn: bool,
    /// The latest simulated time at which faults end and healing begins, in nanoseconds.
    pub heal_at_ns: Ns,
    /// The nodes that are healed, in ascending order. All others stay down or partitioned, except that
    /// the system `runtime` heals them too in the end.
    pub core: Vec<u64>,
    /// The clock drift of each node in parts per billion, starting with node 1.
    pub drift_ppb: Vec<i64>,
    /// The operations of all clients.
    pub ops: Vec<ClientOp>,
    /// The faults and operator requests, with their start times.
    pub faults: Vec<TimedFault>,
    /// The explicitly listed outcomes of individual messages, disk operations and power losses,
    /// together with changes of the run key and explicit steps. They apply whether or not `drawn` is
    /// set.
    #[serde(default)]
    pub exceptions: Vec<Exception>,
    /// The scenario script with which the run begins, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub script: Option<Script>,
    /// Top-level fields that this version does not know. They are preserved when the schedule is
    /// written.
    #[serde(flatten)]
    pub unknown: raft_json::Map<String, raft_json::Value>,
    /// Nested fields that this version does not know. They are preserved when the schedule is
    /// written to a file.
    #[serde(skip)]
    pub kept: Kept,
    /// One message for each part of an older file that was dropped when the file was read.
    #[serde(skip)]
    pub dropped: Vec<String>,
}

impl Schedule {
    /// The schedule format version that this crate writes and reads.
    pub const VERSION: u32 = 1;

    /// Returns whether this schedule lists its steps, see [`Exception::Manual`].
    #[doc(hidden)]
    pub fn is_manual(&self) -> bool {
        self.exceptions.contains(&Exception::Manual {})
    }

    /// Returns what reports call one of this schedule's exceptions.
    #[doc(hidden)]
    pub fn exception_noun(&self) -> &'static str {
        if self.is_manual() { "explicit step" } else { "message or disk fault" }
    }

    /// Returns a copy of this schedule that lists `exceptions` explicitly and samples no others.
    /// Existing exceptions of unknown kinds are kept.
    #[must_use]
    pub fn materialised(&self, exceptions: Vec<Exception>) -> Self {
        let unknown =
            self.exceptions.iter().filter(|exception| matches!(exception, Exception::Unknown(_)));
        let exceptions = exceptions.into_iter().chain(unknown.cloned()).collect();
        Self { drawn: false, exceptions, ..self.clone() }
    }
}

/// Whether serde may omit `value`, because a missing field is read as the default.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
