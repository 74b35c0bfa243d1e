//! One codec a file; what they share.

pub(super) mod bank;
pub(super) mod counter;
pub(super) mod kv;
pub(super) mod list_append;
pub(super) mod lists;
pub(super) mod lock;
pub(super) mod queue;
pub(super) mod register;
pub(super) mod rw_register;
pub(super) mod set;
pub(super) mod strings;

use super::{
    codec::{told, wrong_kind},
    datum::Datum,
};
use crate::{
    hash::FixedMap,
    model::Model,
    models::kv::{Call, Kv, Reply},
};

/// The name of the key of `call`.
fn named(keys: &FixedMap<Datum, u32>, call: &Call) -> Datum {
    let number = Kv.key(call);
    let found = keys.iter().find(|(_, other)| **other == number);
    found.map_or(Datum::Nil, |(name, _)| name.clone())
}

fn swap_words(f: &str, old: &Datum, new: &Datum, reply: Option<&Reply>) -> String {
    let ended = match reply {
        Some(Reply::Swapped { ok: false }) => " refused",
        Some(_) => "",
        None => ", outcome unknown",
    };
    format!("{f} from {} to {}{ended}", told(old), told(new))
}

fn nothing(what: &str, value: &Datum) -> Result<(), String> {
    if *value == Datum::Nil { Ok(()) } else { Err(wrong_kind(what, "nil", value)) }
}

/// An answer that is nothing, or the argument again.
fn repeated(arg_again: bool, ret: &Datum) -> Result<(), String> {
    if *ret == Datum::Nil || arg_again {
        Ok(())
    } else {
        Err(format!("the answer says {ret}, which is not what was asked"))
    }
}
