//! Finds the blank fields of a request that its reader must know.
//!
//! Old code drops a blank field that it does not know, which is the same as leaving it out. That
//! changes the request if the field's default is not blank, as with a flag that defaults to `true`.
//! Only the writer knows the default, so it lists such fields in front of the request.
//!
//! Likewise, only the writer can notice that a field which it has omitted would be read as another value.

use alloc::{collections::BTreeSet, vec::Vec};

use cbor4ii::core::{dec::Decode, utils::SliceReader};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    Form, Name, Source,
    added_fields::has_added_field,
    census::Census,
    item::Tokens,
    writer::{Fields, Writer},
};
use crate::rsm::{FormatError, nesting::COMMAND_DEPTH_MAX};

/// The tag and the head of a pair: the names of the fields that the reader must know, and the value.
const REQUIRED: [u8; 4] = [0xd9, 0xd3, 0x50, 0x82];

/// Appends `value` to `out`, with the list of its significant blank fields if it has any.
pub(in crate::rsm::encoding) fn write_request<T: Serialize + DeserializeOwned>(
    form: Form,
    value: &T,
    out: &mut Vec<u8>,
    levels: u32,
) -> Result<(), FormatError> {
    out.extend_from_slice(form.prefix());
    let start = out.len();

    let mut blank = Blank::default();
    let mut writer = Writer::new(form, out, levels).observed_by(&mut blank);
    writer.write(value)?;
    let may_have_omitted = writer.may_have_omitted();

    // The trials run on the caller's stack, which may be small.
    let item = out.get(start..).unwrap_or_default();
    let source = Source { form, item, levels: levels.min(COMMAND_DEPTH_MAX) };
    let trials = Trials { value, source };
    if may_have_omitted && trials.copy_has_more_fields() {
        return Err(FormatError::Unreadable);
    }

    let mut significant = Vec::new();
    trials.find_significant(&Vec::from_iter(blank.0), &mut significant);
    if !significant.is_empty() {
        let mut list = REQUIRED.to_vec();
        Writer::new(form, &mut list, levels).write(&significant)?;
        out.splice(start..start, list);
    }
    Ok(())
}

/// Splits a request without its prefix into the fields that its reader must know, and its value.
pub(super) fn split_required(bytes: &[u8]) -> Result<(Vec<&str>, &[u8]), FormatError> {
    let Some(pair) = bytes.strip_prefix(&REQUIRED) else { return Ok((Vec::new(), bytes)) };
    let names = Vec::decode(&mut SliceReader::new(pair)).ok();
    names.zip(Tokens::skip_item(pair, 1)).ok_or(FormatError::NotCbor)
}

/// Checks that the type of `value` has kept all the fields that its writer has listed.
pub(super) fn check_known(
    required: Vec<&str>,
    value: &impl Serialize,
    levels: u32,
) -> Result<(), FormatError> {
    if required.is_empty() {
        return Ok(());
    }

    let mut unknown = Unknown(required.into_iter().collect());
    Writer::new(Form::Second, &mut Vec::new(), levels).observed_by(&mut unknown).write(value)?;
    if unknown.0.is_empty() { Ok(()) } else { Err(FormatError::UnknownField) }
}

/// Collects the names of the fields that are blank in some place.
#[derive(Default)]
struct Blank(BTreeSet<Name>);

impl Fields for Blank {
    fn on_blank(&mut self, field: Name) {
        self.0.insert(field);
    }
}

/// Removes the names of the fields that are written.
struct Unknown<'a>(BTreeSet<&'a str>);

impl Fields for Unknown<'_> {
    fn name_of(&mut self, field: Name) -> Name {
        self.0.remove(field);
        field
    }
}

/// Gives some fields a name that their type does not know.
struct Hidden<'a>(&'a [Name]);

impl Fields for Hidden<'_> {
    fn name_of(&mut self, field: Name) -> Name {
        if self.0.contains(&field) { "" } else { field }
    }
}

/// Decodes a value without some of its fields, because serde reveals defaults in no other way.
struct Trials<'a, T> {
    value: &'a T,
    source: Source<'a>,
}

impl<T: Serialize + DeserializeOwned> Trials<'_, T> {
    /// Returns whether a decoded copy writes a field that the value omits. That field has then taken a
    /// default that differs from its value.
    fn copy_has_more_fields(&self) -> bool {
        let Ok(copy) = self.source.read_known_fields::<T>() else { return false };
        !self.equals(&copy)
            && self.source.encode(&copy).is_ok_and(|copy| has_added_field(self.source.item, &copy))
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
        let Source { form, item, levels } = self.source;
        let mut bytes = Vec::with_capacity(item.len());
        Writer::new(form, &mut bytes, levels)
            .observed_by(&mut Hidden(names))
            .write(self.value)
            .ok()?;
        Source { form, item: &bytes, levels }.read_known_fields().ok()
    }

    fn equals(&self, other: &T) -> bool {
        self.source.is_written_by(other).unwrap_or(false)
    }

    fn has_less_than(&self, other: &T) -> bool {
        let is_larger = |other: Vec<u8>| !Census::of(self.source.item).covers(&Census::of(&other));
        self.source.encode(other).is_ok_and(is_larger)
    }
}
