//! Reading faults, operations and exceptions: objects that name their kind in one field.
//!
//! Serde derives the same, in five times the code: it was a twentieth of a first build.

use serde::{
    Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned, de::Error as _,
};
use serde_json::{Error, Value};

use super::{
    Exception, Fault, Operation,
    strike::{LogBytes, Oddity, Tuning},
};

fn field<T: DeserializeOwned>(object: &Value, name: &'static str) -> Result<T, Error> {
    T::deserialize(object.get(name).ok_or_else(|| Error::missing_field(name))?)
}

fn optional<T: DeserializeOwned + Default>(object: &Value, name: &str) -> Result<T, Error> {
    object.get(name).map_or_else(|| Ok(T::default()), T::deserialize)
}

/// Lists the kinds of a type with their fields; those behind the semicolon may be left out.
macro_rules! kinds {
    ($name:ident by $tag:literal:
        $($kind:literal $variant:ident $({ $($field:ident),* $(; $($optional:ident),*)? })? $(($whole:ty))?)*
    ) => {
        impl $name {
            /// Kinds this version knows.
            pub const KINDS: &'static [&'static str] = &[$($kind),*];

            fn read(object: &Value) -> Result<Self, Error> {
                Ok(match field::<String>(object, $tag)?.as_str() {
                    $($kind => Self::$variant
                        $({
                            $($field: field(object, stringify!($field))?,)*
                            $($($optional: optional(object, stringify!($optional))?,)*)?
                        })?
                        $((<$whole>::deserialize(object)?))?,)*
                    other => return Err(Error::unknown_variant(other, Self::KINDS)),
                })
            }
        }
    };
}

kinds! { Fault by "kind":
    "cut" Cut { shape, links, for_ns, drop_inflight }
    "clog" Clog { from, to, for_ns, capacity }
    "kill" Kill { node, down_ns, again_after_ns }
    "power-loss" PowerLoss { nodes, down_ns }
    "pause" Pause { node, for_ns }
    "operate" Operate { node, what }
    "relevel" Relevel { node, level, down_ns; hostile }
    "poison" Poison {}
    "lose-disk" LoseDisk { node }
    "lose-majority" LoseMajority { nodes, plan_after_ns; alive, back_after_ns }
    "at-moment" AtMoment { moment, strike, for_ns; node, after_outputs }
    "hang" Hang { node, what, for_ns }
    "break-machine" BreakMachine { node; skipped }
    "unlike" Unlike { node, how }
    "upkeep" Upkeep { what; node }
    "slow-disks" SlowDisks { write_ns }
    "chunks" Chunks { bytes, window }
    "wipe-removed" WipeRemoved { node }
    "strict" Strict { ; also }
}

kinds! { Exception by "kind":
    "message" Message { id; lost, delay_ns, copies_ns }
    "disk" Disk { id, latency_ns }
    "power-loss" PowerLoss { node, boot, keep }
    "redraw" Redraw { after, key; drawn }
}

kinds! { Operation by "op":
    "add-learner" AddLearner { member, witness }
    "add-voter" AddVoter { member, witness; life }
    "promote" Promote { member }
    "promote-now" PromoteNow { member }
    "demote" Demote { member }
    "remove" Remove { member }
    "to-witness" ToWitness { member }
    "replace-voters" ReplaceVoters { voters, explicit_leave }
    "leave-joint" LeaveJoint
    "refresh" Refresh
    "settings" Settings { election_percent, lease }
    "transfer" Transfer { to, replace }
    "cancel-transfer" CancelTransfer
    "campaign" Campaign { ; ahead }
    "step-down" StepDown
    "forget-leader" ForgetLeader
    "eligibility" Eligibility { priority, can_lead }
    "lease" Lease { on }
    "conditional" Conditional { expect, force, what }
    "take-snapshot" TakeSnapshot
    "skip-entry" SkipEntry
    "capacity" Capacity { level }
    "unreachable" Unreachable { peer }
    "fail-write" FailWrite
    "disable" Disable { off }
    "shutdown" Shutdown
}

kinds! { Oddity by "is":
    "smaller" Smaller { by }
    "timeouts" Timeouts { percent }
    "durable-machine" DurableMachine
    "keeps-all" KeepsAll
    "small-store" SmallStore { bytes }
    "log-bytes" LogBytes(LogBytes)
    "tells-no-label" TellsNoLabel
    "forgets-marks" ForgetsMarks
    "comes-unannounced" ComesUnannounced
    "tuned" Tuned(Tuning)
    "fails-installs" FailsInstalls
}

/// Any other kind is an error.
macro_rules! closed {
    ($name:ident) => {
        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                Self::read(&Value::deserialize(deserializer)?).map_err(D::Error::custom)
            }
        }
    };
}

closed!(Operation);
closed!(Oddity);

/// Other kinds are kept, and written as they came. A known kind with a field that is missing or of a
/// wrong type is an error, not an unknown kind.
macro_rules! open {
    ($name:ident, $what:literal) => {
        impl $name {
            /// Reads one of the kinds that this version knows.
            ///
            /// # Errors
            /// It is of another kind, or a field is missing or of a wrong type.
            pub fn deserialize<'de, D: Deserializer<'de>>(
                deserializer: D,
            ) -> Result<Self, D::Error> {
                Self::read(&Value::deserialize(deserializer)?).map_err(D::Error::custom)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                match self {
                    Self::Unknown(value) => value.serialize(serializer),
                    known => Self::serialize(known, serializer),
                }
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let value = Value::deserialize(deserializer)?;
                match value.get("kind").and_then(Value::as_str) {
                    None => Err(D::Error::custom(concat!($what, " without a `kind`"))),
                    Some(kind) if Self::KINDS.contains(&kind) => Self::read(&value)
                        .map_err(|error| D::Error::custom(format!("{kind}: {error}"))),
                    Some(_) => Ok(Self::Unknown(value)),
                }
            }
        }
    };
}

open!(Fault, "a fault");
open!(Exception, "an exception");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::swarm;

    /// Writing is derived, so a kind or a field that is missing above shows here.
    #[test]
    fn every_kind_is_read_as_it_was_written() {
        let mut text = String::new();
        for seed in 0..1_500 {
            let plan = swarm::plan("harsh", seed).unwrap();
            for fault in crate::schedule::generate::timed::draw_faults(&plan, seed) {
                let value = serde_json::to_value(&fault.fault).unwrap();
                assert_eq!(Fault::read(&value).unwrap(), fault.fault);
                text.push_str(&value.to_string());
            }
        }
        let all = [Fault::KINDS, Operation::KINDS, Oddity::KINDS].concat();
        let never: Vec<_> = all.iter().filter(|it| !text.contains(&format!(":\"{it}\""))).collect();
        assert_eq!(never, [&"skip-entry"], "which only the world's own operator asks for");
    }
}
