//! Values in CBOR (RFC 8949), the encoding with names. `docs/WIRE.md` specifies the details.
//!
//! Serde ignores the fields that a type does not know. A replica that did so with a command would
//! apply another command than its peers, so [`read`] fails instead.

use core::{cell::Cell, convert::Infallible};

use cbor4ii::{
    core::{dec, enc},
    serde::{Deserializer, Serializer},
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    census::{Census, is_blank},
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
const NULL: [u8; 1] = [0xf6];

pub(super) fn write(
    value: &impl Serialize,
    out: &mut impl Sink,
    levels: u32,
) -> Result<(), FormatError> {
    out.put(&PREFIX);

    let open_somes = OpenSomes::default();
    let mut serializer = Serializer::new(Output { out, open_somes: &open_somes });
    let value = Nesting { levels, dialect: &open_somes }.wrap(value);
    value.serialize(&mut serializer).map_err(|_| FormatError::Unsupported)
}

/// Decodes a value, unless its type would drop something that is not blank.
pub(super) fn read<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    levels: u32,
) -> Result<T, FormatError> {
    let input = Input::new(bytes)?;
    let value = input.decode(levels)?;
    if input.has_ignored.get() {
        return Err(FormatError::UnknownField);
    }

    // Serde drops the unknown fields of a tagged enum or a flattened struct from its own buffer, and
    // a set drops duplicates. That only shows when the value is encoded again.
    if input.needs_census.get() {
        let mut original = Census::default();
        original.put(bytes);
        let mut kept = Census::default();
        write(&value, &mut kept, levels)?;

        if !kept.covers(&original) {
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

/// The number of `Some`s that have begun since the last byte was written.
#[derive(Default)]
struct OpenSomes(Cell<u32>);

impl Dialect for &OpenSomes {
    const IS_LIKE_JSON: bool = true;

    fn begin_some(self) {
        self.0.set(self.0.get().saturating_add(1));
    }
}

struct Output<'a, W> {
    out: &'a mut W,
    open_somes: &'a OpenSomes,
}

impl<W: Sink> enc::Write for Output<'_, W> {
    type Error = Infallible;

    #[inline]
    fn push(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        let open_somes = self.open_somes.0.take();
        if open_somes > 0 && is_blank(bytes) {
            (0..open_somes).for_each(|_| self.out.put(&SOME));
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

    fn on_ignored(self) {
        if !is_blank(self.rest.get()) {
            self.has_ignored.set(true);
        }
    }
}

impl<'de> dec::Read<'de> for &Input<'de> {
    type Error = Infallible;

    #[inline]
    fn fill<'short>(&'short mut self, _: usize) -> Result<dec::Reference<'de, 'short>, Infallible> {
        Ok(dec::Reference::Long(self.rest.get()))
    }

    #[inline]
    fn advance(&mut self, count: usize) {
        self.rest.set(self.rest.get().get(count..).unwrap_or_default());
    }
}
