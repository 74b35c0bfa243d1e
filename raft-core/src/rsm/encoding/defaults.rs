//! Finds the blank fields of a CBOR request that its reader must know.
//!
//! Old code drops a blank field that it does not know, which is the same as leaving it out. That
//! changes the request if the field's default is not blank, as with a flag that defaults to `true`.
//! Only the writer knows the default, so it lists such fields in front of the request.
//!
//! Likewise, only the writer can notice that a field which it has omitted would be read as another value.

use alloc::{collections::BTreeSet, string::String, vec::Vec};
use core::cell::RefCell;

use serde::{Serialize, de::DeserializeOwned};

use super::{
    added_fields::has_added_field,
    cbor::{self, Name, Writer},
    census::{Census, is_blank},
    sink::{Matcher, Sink},
};
use crate::rsm::{FormatError, nesting::COMMAND_DEPTH_MAX};

/// The name of a field that a trial hides from the decoder.
const HIDDEN: Name = "";

/// Appends `value` to `out`, with the list of its significant blank fields if it has any.
pub(super) fn write_request<T: Serialize + DeserializeOwned>(
    value: &T,
    out: &mut Vec<u8>,
    levels: u32,
) -> Result<(), FormatError> {
    let start = out.len();
    let Fields { names, may_have_omitted } = write_and_name(value, out, levels)?;
    let bytes = out.get(start..).unwrap_or_default();
    let blank: Vec<Name> = names.into_iter().filter(|name| may_be_blank(name, bytes)).collect();

    // The trials run on the caller's stack, which may be small.
    let trials = Trials { value, bytes, levels: levels.min(COMMAND_DEPTH_MAX) };
    if may_have_omitted && trials.copy_has_more_fields() {
        return Err(FormatError::Unreadable);
    }

    let mut significant = Vec::new();
    trials.find_significant(&blank, &mut significant);
    if significant.is_empty() {
        return Ok(());
    }

    out.truncate(start);
    cbor::write_with_required(&significant, value, out, levels)
}

/// Checks that the type of `value` has kept all the fields that its writer has listed.
pub(super) fn check_known(
    required: &[String],
    value: &impl Serialize,
    levels: u32,
) -> Result<(), FormatError> {
    if required.is_empty() {
        return Ok(());
    }

    let known = write_and_name(value, &mut Census::default(), levels)?.names;
    let knows_all = required.iter().all(|name| known.contains(name.as_str()));
    if knows_all { Ok(()) } else { Err(FormatError::UnknownField) }
}

struct Fields {
    /// The names of the fields that have been written.
    names: BTreeSet<Name>,
    may_have_omitted: bool,
}

/// Encodes `value`, and describes its fields.
fn write_and_name(
    value: &impl Serialize,
    out: &mut impl Sink,
    levels: u32,
) -> Result<Fields, FormatError> {
    let names = RefCell::new(BTreeSet::new());
    let record = |name| {
        names.borrow_mut().insert(name);
        name
    };
    let writer = Writer::renaming(&record);
    writer.write(value, out, levels)?;
    Ok(Fields { may_have_omitted: writer.may_have_omitted(), names: names.take() })
}

/// Returns whether a blank item follows `name` anywhere. A false match only costs a trial.
fn may_be_blank(name: Name, bytes: &[u8]) -> bool {
    let first = name.as_bytes().first();
    let starts = bytes.iter().enumerate().filter(|(_, byte)| Some(*byte) == first);
    starts.filter_map(|(at, _)| bytes.get(at..)?.strip_prefix(name.as_bytes())).any(is_blank)
}

/// Decodes a value without some of its fields, because serde reveals defaults in no other way.
struct Trials<'a, T> {
    value: &'a T,
    bytes: &'a [u8],
    levels: u32,
}

impl<T: Serialize + DeserializeOwned> Trials<'_, T> {
    /// Returns whether a decoded copy writes a field that the value omits. That field has then taken a
    /// default that differs from its value.
    fn copy_has_more_fields(&self) -> bool {
        let Ok(copy) = cbor::read_known_fields::<T>(self.bytes, self.levels) else { return false };

        let mut bytes = Vec::new();
        !self.equals(&copy)
            && cbor::write(&copy, &mut bytes, self.levels).is_ok()
            && has_added_field(self.bytes, &bytes)
    }

    /// Adds those of `names` whose default is not blank. One trial usually clears them all.
    fn find_significant(&self, names: &[Name], significant: &mut Vec<Name>) {
        match names {
            [] => {}
            [name] => {
                if self.without(names).is_some_and(|other| self.has_less_than(&other)) {
                    significant.push(name);
                }
            }
            _ if self.without(names).is_some_and(|other| self.equals(&other)) => {}
            _ => {
                let (left, right) = names.split_at(names.len() / 2);
                self.find_significant(left, significant);
                self.find_significant(right, significant);
            }
        }
    }

    /// Returns the value with the defaults of `names`, or `None` if one of them has no default.
    fn without(&self, names: &[Name]) -> Option<T> {
        let hide = |name| if names.contains(&name) { HIDDEN } else { name };
        let mut bytes = Vec::with_capacity(self.bytes.len());
        Writer::renaming(&hide).write(self.value, &mut bytes, self.levels).ok()?;
        cbor::read_known_fields(&bytes, self.levels).ok()
    }

    fn equals(&self, other: &T) -> bool {
        let mut matcher = Matcher::new(self.bytes);
        cbor::write(other, &mut matcher, self.levels).is_ok() && matcher.has_matched()
    }

    fn has_less_than(&self, other: &T) -> bool {
        let mut census = Census::default();
        cbor::write(other, &mut census, self.levels).is_ok()
            && !Census::of(self.bytes).covers(&census)
    }
}
