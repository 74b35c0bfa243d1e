//! Values in CBOR (RFC 8949), the encoding with names. `docs/reference/state-machines.md` specifies the details.
//!
//! Serde ignores the fields that a type does not know. A replica that did so with a command would
//! apply another command than its peers, so [`read`] fails instead.

use alloc::{string::String, vec::Vec};
use core::cell::Cell;

use cbor4ii::{
    core::{dec, enc},
    serde::{Deserializer, Serializer},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    Role,
    census::{Census, is_blank},
    defaults,
    sink::Sink,
};
use crate::rsm::{
    FormatError,
    nesting::{Dialect, Nesting},
};

/// The tag "self-described CBOR". It precedes each value, so that postcard is not taken for CBOR.
const PREFIX: [u8; 3] = [0xd9, 0xd9, 0xf7];
/// The tag for a `Some` whose content is blank. Without it, `Some(None)` would be read as `None`, and
/// code that does not know a field would take `Some(0)` for its default.
const SOME: [u8; 3] = [0xd9, 0xd3, 0x4f];
/// The tag and the head of a pair: the names of the fields that the reader must know, and the value.
const REQUIRED: [u8; 4] = [0xd9, 0xd3, 0x50, 0x82];
const NULL: [u8; 1] = [0xf6];
/// The head of a variant with content, which its name follows.
const MAP_OF_ONE: [u8; 1] = [0xa1];

pub(super) type Name = &'static str;

pub(super) fn write(
    value: &impl Serialize,
    out: &mut impl Sink,
    levels: u32,
) -> Result<(), FormatError> {
    Writer::default().write(value, out, levels)
}

/// Encodes a value so that a reader without the fields in `required` rejects it.
pub(super) fn write_with_required(
    required: &[Name],
    value: &impl Serialize,
    out: &mut impl Sink,
    levels: u32,
) -> Result<(), FormatError> {
    out.put(&PREFIX);
    out.put(&REQUIRED);

    let writer = Writer::default();
    writer.write_item(&required, out, levels)?;
    writer.write_item(value, out, levels)
}

/// Decodes a value, unless its type would drop something that is not blank.
pub(super) fn read<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    role: Role,
) -> Result<T, FormatError> {
    let input = Input::new(bytes)?;
    let required = input.take_required()?;
    let item = input.rest.get();

    let value = input.decode(role.levels())?;
    if input.has_ignored.get() {
        return Err(FormatError::UnknownField);
    }
    defaults::check_known(&required, &value, role.levels())?;

    // Serde drops the unknown fields of a tagged enum or a flattened struct from its own buffer, a
    // set drops duplicates, and a field with `skip_serializing` would be missing from the next
    // snapshot. That only shows when the value is encoded again.
    let has_unseen_loss = input.needs_census.get();
    if has_unseen_loss || role == Role::State {
        let writer = Writer::default();
        let mut kept = Census::default();
        writer.write_item(&value, &mut kept, role.levels())?;

        // A new `skip_serializing_if` may leave out a default that is not blank.
        let may_be_shorter = writer.has_skipped.get() && !has_unseen_loss;
        if !may_be_shorter && !kept.covers(&Census::of(item)) {
            return Err(FormatError::UnknownField);
        }
    }
    Ok(value)
}

/// Decodes a value, and ignores the fields that its type does not know.
pub(super) fn read_known_fields<T: DeserializeOwned>(
    bytes: &[u8],
    levels: u32,
) -> Result<T, FormatError> {
    Input::new(bytes)?.decode(levels)
}

/// The state of one encoding.
#[derive(Default)]
pub(super) struct Writer<'a> {
    /// The number of `Some`s that have begun since the last byte was written.
    open_somes: Cell<u32>,
    has_skipped: Cell<bool>,
    has_open_map: Cell<bool>,
    rename: Option<&'a dyn Fn(Name) -> Name>,
}

impl<'a> Writer<'a> {
    /// Returns a writer that passes the name of each field through `rename`.
    pub(super) fn renaming(rename: &'a dyn Fn(Name) -> Name) -> Self {
        Self { rename: Some(rename), ..Self::default() }
    }

    /// Returns whether `skip_serializing_if` may have omitted a field.
    pub(super) const fn may_have_omitted(&self) -> bool {
        self.has_skipped.get() || self.has_open_map.get()
    }

    pub(super) fn write(
        &self,
        value: &impl Serialize,
        out: &mut impl Sink,
        levels: u32,
    ) -> Result<(), FormatError> {
        out.put(&PREFIX);
        self.write_item(value, out, levels)
    }

    fn write_item(
        &self,
        value: &impl Serialize,
        out: &mut impl Sink,
        levels: u32,
    ) -> Result<(), FormatError> {
        let mut serializer = Serializer::new(Output { out, open_somes: &self.open_somes });
        let value = Nesting { levels, dialect: self }.wrap(value);
        value.serialize(&mut serializer).map_err(|_| FormatError::Unsupported)
    }
}

impl Dialect for &Writer<'_> {
    const IS_LIKE_JSON: bool = true;

    fn begin_some(self) {
        self.open_somes.set(self.open_somes.get().saturating_add(1));
    }

    fn field_name(self, name: Name) -> Name {
        self.rename.map_or(name, |rename| rename(name))
    }

    fn on_skipped_field(self) {
        self.has_skipped.set(true);
    }

    fn begin_open_map(self) {
        self.has_open_map.set(true);
    }
}

struct Output<'a, W> {
    out: &'a mut W,
    open_somes: &'a Cell<u32>,
}

impl<W: Sink> enc::Write for Output<'_, W> {
    type Error = !;

    #[inline]
    fn push(&mut self, bytes: &[u8]) -> Result<(), !> {
        let open_somes = self.open_somes.take();
        if open_somes > 0 && is_blank(bytes) {
            for _ in 0..open_somes {
                self.out.put(&SOME);
            }
        }
        self.out.put(bytes);
        Ok(())
    }
}

/// The bytes that have not been decoded yet, and what the type has done with the earlier ones.
struct Input<'de> {
    rest: Cell<&'de [u8]>,
    has_ignored: Cell<bool>,
    needs_census: Cell<bool>,
}

impl<'de> Input<'de> {
    fn new(bytes: &'de [u8]) -> Result<Self, FormatError> {
        let rest = bytes.strip_prefix(&PREFIX).ok_or(FormatError::NotCbor)?;
        Ok(Self { rest: rest.into(), has_ignored: false.into(), needs_census: false.into() })
    }

    fn take_required(&self) -> Result<Vec<String>, FormatError> {
        if !self.take(&REQUIRED) {
            return Ok(Vec::new());
        }
        Vec::deserialize(&mut Deserializer::new(self)).map_err(|_| FormatError::NotCbor)
    }

    fn decode<T: DeserializeOwned>(&self, levels: u32) -> Result<T, FormatError> {
        let mut deserializer = Deserializer::new(self);
        match T::deserialize(Nesting { levels, dialect: self }.wrap(&mut deserializer)) {
            Ok(value) if self.rest.get().is_empty() => Ok(value),
            _ => Err(FormatError::OtherTypes),
        }
    }

    fn take(&self, prefix: &[u8]) -> bool {
        let Some(rest) = self.rest.get().strip_prefix(prefix) else { return false };
        self.rest.set(rest);
        true
    }
}

impl Dialect for &Input<'_> {
    const IS_LIKE_JSON: bool = true;

    fn take_some(self) -> bool {
        self.take(&SOME)
    }

    fn take_null(self) -> bool {
        self.take(&NULL)
    }

    fn on_unseen_loss(self) {
        self.needs_census.set(true);
    }

    /// `#[serde(other)]` would replace an unknown unit variant with another one, and of two variants
    /// with the same name or alias, serde would always take the first.
    fn begin_enum(self, variants: &[&str]) {
        let rest = self.rest.get();
        let Some(name) = short_text(rest.strip_prefix(&MAP_OF_ONE).unwrap_or(rest)) else { return };
        let matches = variants.iter().filter(|variant| variant.as_bytes() == name).count();

        let is_unknown_unit =
            matches == 0 && !variants.is_empty() && !rest.starts_with(&MAP_OF_ONE);
        if is_unknown_unit || matches > 1 {
            self.has_ignored.set(true);
        }
    }

    fn on_ignored(self) {
        if !is_blank(self.rest.get()) {
            self.has_ignored.set(true);
        }
    }
}

/// Returns the text with which `bytes` begin, if it has at most 255 bytes.
fn short_text(bytes: &[u8]) -> Option<&[u8]> {
    match bytes {
        [head @ 0x60..=0x77, rest @ ..] => rest.get(..usize::from(head & 0x1f)),
        [0x78, length, rest @ ..] => rest.get(..usize::from(*length)),
        _ => None,
    }
}

impl<'de> dec::Read<'de> for &Input<'de> {
    type Error = !;

    #[inline]
    fn fill<'short>(&'short mut self, _: usize) -> Result<dec::Reference<'de, 'short>, !> {
        Ok(dec::Reference::Long(self.rest.get()))
    }

    #[inline]
    fn advance(&mut self, count: usize) {
        self.rest.set(self.rest.get().get(count..).unwrap_or_default());
    }
}
