//! The names of the kinds of faults, operations and exceptions, and how unknown kinds are read.

use raft_json::Value;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use super::{Exception, Fault, Operation, strike::Oddity};

impl Fault {
    /// Reads a fault from a line of a trace. Returns `None` if it is invalid or of an unknown kind.
    #[doc(hidden)]
    pub fn of_value(value: &Value) -> Option<Self> {
        Self::deserialize(value).ok()
    }

    /// The values of `kind` that this release can read.
    pub const KINDS: &'static [&'static str] = &[
        "cut",
        "clog",
        "kill",
        "power-loss",
        "pause",
        "operate",
        "relevel",
        "poison",
        "lose-disk",
        "lose-majority",
        "at-moment",
        "hang",
        "break-machine",
        "unlike",
        "upkeep",
        "slow-disks",
        "chunks",
        "wipe-removed",
        "strict",
        "incident",
    ];
}

impl Exception {
    /// The values of `kind` that this release can read.
    pub const KINDS: &'static [&'static str] = &[
        "message",
        "disk",
        "power-loss",
        "redraw",
        "manual",
        "timeout",
        "tick",
        "deliver",
        "write",
        "request",
    ];
}

impl Operation {
    /// The values of `op` that this release can read.
    pub const KINDS: &'static [&'static str] = &[
        "add-learner",
        "add-voter",
        "promote",
        "promote-now",
        "demote",
        "remove",
        "to-witness",
        "replace-voters",
        "leave-joint",
        "refresh",
        "settings",
        "transfer",
        "cancel-transfer",
        "campaign",
        "step-down",
        "forget-leader",
        "eligibility",
        "lease",
        "conditional",
        "take-snapshot",
        "skip-entry",
        "capacity",
        "unreachable",
        "fail-write",
        "disable",
        "shutdown",
    ];
}

impl Oddity {
    /// The values of `is` that this release can read.
    pub const KINDS: &'static [&'static str] = &[
        "smaller",
        "timeouts",
        "durable-machine",
        "keeps-all",
        "small-store",
        "log-bytes",
        "tells-no-label",
        "forgets-marks",
        "comes-unannounced",
        "tuned",
        "fails-installs",
        "keeps-incarnation",
    ];
}

/// Implements `Serialize` and `Deserialize` so that an unknown kind is preserved unchanged. A known
/// kind with a missing or mistyped field is still an error.
macro_rules! keep_unknown_kinds {
    ($name:ident, $what:literal) => {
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
                    None => Err(D::Error::custom(format!(
                        "{} without a `kind`: add the field with one of the values {}",
                        $what,
                        Self::KINDS.join(", ")
                    ))),
                    // This calls the inherent function that `#[serde(remote = "Self")]` derives.
                    Some(kind) if Self::KINDS.contains(&kind) => Self::deserialize(&value)
                        .map_err(|error| D::Error::custom(format!("{kind}: {error}"))),
                    Some(_) => Ok(Self::Unknown(value)),
                }
            }
        }
    };
}

keep_unknown_kinds!(Fault, "a fault");
keep_unknown_kinds!(Exception, "an exception");

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use raft_json::json;
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::schedule::{generate::timed::sample_faults, swarm};

    #[test]
    fn every_kind_is_read_as_it_was_written() {
        let mut text = String::new();
        for seed in 0..1_500 {
            let plan = swarm::plan(if seed < 20 { "runtime" } else { "harsh" }, seed).unwrap();
            for fault in sample_faults(&plan, seed) {
                let value = raft_json::to_value(&fault.fault).unwrap();
                text.push_str(&value.to_string());
                assert_eq!(read::<Fault>(value), fault.fault);
            }
        }

        let all = [Fault::KINDS, Operation::KINDS, Oddity::KINDS].concat();
        let missing: Vec<_> =
            all.iter().filter(|kind| !text.contains(&format!(":\"{kind}\""))).collect();
        assert_eq!(missing, [&"skip-entry"], "which only the world's own operator asks for");
    }

    /// A variant that is missing from `KINDS` would be read as `Unknown` and never be injected.
    #[test]
    fn the_lists_of_kinds_name_every_variant() {
        let unknown = json!({ "kind": "?", "op": "?", "is": "?" });
        for (kinds, error) in [
            (Fault::KINDS, Fault::deserialize(&unknown).unwrap_err()),
            (Exception::KINDS, Exception::deserialize(&unknown).unwrap_err()),
            (Operation::KINDS, Operation::deserialize(&unknown).unwrap_err()),
            (Oddity::KINDS, Oddity::deserialize(&unknown).unwrap_err()),
        ] {
            // Serde writes: unknown variant `?`, expected one of `cut`, `clog`, ...
            let error = error.to_string();
            let derived: BTreeSet<&str> = error.split('`').skip(3).step_by(2).collect();
            assert_eq!(derived, kinds.iter().copied().collect());
        }
    }

    #[test]
    fn an_operation_may_be_written_as_an_array() {
        let transfer = Operation::Transfer { to: 2, replace: true };
        assert_eq!(read::<Operation>(json!(["transfer", 2, true])), transfer);
        assert_eq!(read::<Operation>(json!(["step-down"])), Operation::StepDown);
        assert_eq!(read::<Operation>(json!(["campaign"])), Operation::Campaign { ahead: 0 });

        let what = json!(["conditional", "index", false, ["add-voter", 4, false]]);
        let fault = read(json!({ "kind": "operate", "node": 0, "what": what }));
        let Fault::Operate { what, .. } = fault else { panic!("{fault:?}") };
        let add = Operation::AddVoter { member: 4, witness: false, life: 0 };
        assert_eq!(what.unconditional(), &add);
    }

    fn read<T: DeserializeOwned>(value: Value) -> T {
        raft_json::from_value(value).unwrap()
    }
}
