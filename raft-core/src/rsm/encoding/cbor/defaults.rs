//! Finds the blank fields of a request that its reader must know.
//!
//! Old code drops a blank field that it does not know, which is the same as leaving it out. That
//! changes the request if the field's default is not blank, as with a flag that defaults to `true`.
//! Only the writer knows the default, so it lists such fields in front of the request.
//!
//! Likewise, only the writer can notice that a field which it has omitted would be read as another value.
//!
//! Both checks are *trials* that decode the request. Defaults belong to types, so the trials of an
//! [outline](super::outline) are not repeated once they have found nothing.

use alloc::{collections::BTreeSet, vec::Vec};

use cbor4ii::core::{dec::Decode, utils::SliceReader};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    Form, Name, Source,
    added_fields::has_added_field,
    census::Census,
    item::Tokens,
    outline::Outline,
    writer::{Fields, Writer},
};
use crate::rsm::{FormatError, nesting::COMMAND_DEPTH_MAX};

/// The tag and the head of a pair: the names of the fields that the reader must know, and the value.
const REQUIRED: [u8; 4] = [0xd9, 0xd3, 0x50, 0x82];

/// Appends `value` to `out`, with the list of its significant blank fields if it has any.
#[inline]
pub(in crate::rsm::encoding) fn write_request<T: Serialize + DeserializeOwned>(
    form: Form,
    value: &T,
    out: &mut Vec<u8>,
    levels: u32,
) -> Result<(), FormatError> {
    form.put_prefix(out);
    let start = out.len();

    let mut writer = Writer::new(form, out, levels);
    writer.write(value)?;
    let may_have_omitted = writer.may_have_omitted();
    if !may_have_omitted && !writer.has_blank_field() {
        return Ok(());
    }

    let outline = writer.outline().map(|outline| qualify::<T>(outline, form));
    if outline.is_some_and(Outline::is_harmless) {
        return Ok(());
    }

    // The trials run on the caller's stack, which may be small.
    let item = out.get(start..).unwrap_or_default();
    let source = Source { form, item, levels: levels.min(COMMAND_DEPTH_MAX) };
    let list = Trials { value, source }.run(may_have_omitted, outline)?;
    if !list.is_empty() {
        out.splice(start..start, list);
    }
    Ok(())
}

/// Adds what else the trials depend on.
#[inline]
fn qualify<T: Serialize + DeserializeOwned>(mut outline: Outline, form: Form) -> Outline {
    // `TypeId` needs `'static`, and the names of types are not unique. Two types share the address of
    // a function only if it does the same for both.
    outline.add((Trials::<T>::run as *const ()).addr());
    outline.add(form as usize);
    outline
}

/// Returns whether a request without its prefix begins with the fields that its reader must know.
#[inline]
pub(super) fn lists_required(bytes: &[u8]) -> bool {
    bytes.starts_with(&REQUIRED)
}

/// Splits a request that [`lists_required`] fields into those and its value.
pub(super) fn split_required(bytes: &[u8]) -> Result<(Vec<&str>, &[u8]), FormatError> {
    let pair = bytes.strip_prefix(&REQUIRED).ok_or(FormatError::NotCbor)?;
    let names = Vec::decode(&mut SliceReader::new(pair)).ok();
    names.zip(Tokens::skip_item(pair, 1)).ok_or(FormatError::NotCbor)
}

/// Checks that the type of `value` has kept all the fields that its writer has listed.
pub(super) fn check_known(
    required: Vec<&str>,
    value: &impl Serialize,
    levels: u32,
) -> Result<(), FormatError> {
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
    /// Returns the list of significant fields that must precede the value, or no bytes if it has none.
    #[cold]
    fn run(
        &self,
        may_have_omitted: bool,
        outline: Option<Outline>,
    ) -> Result<Vec<u8>, FormatError> {
        let copy = self.source.read_known_fields::<T>().ok();
        let is_intact = copy.as_ref().is_some_and(|copy| self.equals(copy));
        if may_have_omitted && !is_intact && copy.is_some_and(|copy| self.has_fewer_fields(&copy)) {
            return Err(FormatError::Unreadable);
        }

        let mut significant = Vec::new();
        self.find_significant(&self.blank_fields(), &mut significant);
        if significant.is_empty() {
            // A value that its type rejects or changes tells nothing about other values.
            if is_intact && let Some(outline) = outline {
                outline.mark_harmless();
            }
            return Ok(Vec::new());
        }

        let mut list = REQUIRED.to_vec();
        Writer::new(self.source.form, &mut list, self.source.levels).write(&significant)?;
        Ok(list)
    }

    /// Returns whether a decoded `copy` writes a field that the value omits. That field has then taken a
    /// default that differs from its value.
    fn has_fewer_fields(&self, copy: &T) -> bool {
        self.source.encode(copy).is_ok_and(|copy| has_added_field(self.source.item, &copy))
    }

    /// Returns the names of the blank fields. A value that is too deep for the trials has none.
    fn blank_fields(&self) -> Vec<Name> {
        let Source { form, item, levels } = self.source;
        let mut blank = Blank::default();
        let mut bytes = Vec::with_capacity(item.len());
        let written =
            Writer::new(form, &mut bytes, levels).observed_by(&mut blank).write(self.value);
        if written.is_ok() { Vec::from_iter(blank.0) } else { Vec::new() }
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
