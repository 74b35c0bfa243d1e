//! Values in CBOR (RFC 8949), the encoding with names. `docs/reference/state-machines.md` specifies the details.
//!
//! Serde ignores the fields that a type does not know. A replica that did so with a command would
//! apply another command than its peers, so [`read`] fails instead. A type may also ignore a field
//! that it computes when it writes, such as a tag. The only way to tell the two apart is to encode
//! the decoded value again, which [`read`] does whenever the [`Reader`] has seen a cause for doubt.

use alloc::vec::Vec;
use core::fmt;

use serde::{Serialize, de::DeserializeOwned};

pub(super) use self::defaults::write_request;
use self::{
    census::Census,
    reader::{Doubts, Reader, View},
    writer::Writer,
};
use super::{
    Role,
    sink::{Matcher, Sink},
};
use crate::rsm::FormatError;

mod added_fields;
mod census;
mod defaults;
mod item;
mod outline;
mod reader;
mod writer;

type Name = &'static str;

/// The two ways in which a value is written. Both start with the tag "self-described CBOR", so that
/// postcard is not taken for CBOR, and the length of that tag tells them apart.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// The form of release 0.2.0.
    First,
    /// The form that packs arrays of bytes, and does not rely on the lengths that a type states.
    Second,
}

impl Form {
    const fn prefix(self) -> &'static [u8] {
        match self {
            Self::First => &[0xd9, 0xd9, 0xf7],
            Self::Second => &[0xda, 0, 0, 0xd9, 0xf7],
        }
    }

    /// Each arm copies a constant, which takes no call.
    #[inline]
    fn put_prefix(self, out: &mut impl Sink) {
        match self {
            Self::First => out.put(Self::First.prefix()),
            Self::Second => out.put(Self::Second.prefix()),
        }
    }

    /// Returns the form of `bytes`, and the bytes after its prefix.
    #[inline]
    fn split(bytes: &[u8]) -> Result<(Self, &[u8]), FormatError> {
        let split = |form: Self| Some((form, bytes.strip_prefix(form.prefix())?));
        split(Self::Second).or_else(|| split(Self::First)).ok_or(FormatError::NotCbor)
    }

    /// Returns the views in the order in which they are tried. Bytes in the first form must keep
    /// the values that release 0.2.0 has read from them.
    const fn views(self) -> [View; 2] {
        match self {
            Self::First => [View::Exact, View::Json],
            Self::Second => [View::Json, View::Exact],
        }
    }
}

#[inline]
pub(super) fn write(
    form: Form,
    value: &impl Serialize,
    out: &mut impl Sink,
    levels: u32,
) -> Result<(), FormatError> {
    form.put_prefix(out);
    Writer::new(form, out, levels).write(value)
}

/// A value that [`read`] has decoded.
pub(super) struct Decoded<T> {
    pub(super) value: T,
    /// Whether the value is known to be written as the bytes that it was read from. This is always
    /// determined for a state.
    pub(super) is_written_back: bool,
    /// Whether the bytes are in the first form, but release 0.2.0 cannot read them.
    pub(super) needs_newer_reader: bool,
}

/// Decodes a request or a state, unless its type would drop something that is not blank.
#[inline(always)]
pub(super) fn read<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    role: Role,
) -> Result<Decoded<T>, FormatError> {
    let (form, rest) = Form::split(bytes)?;
    let source = Source { form, item: rest, levels: role.levels() };
    if defaults::lists_required(rest) {
        return source.read_with_required(role);
    }

    // Most values raise no doubt, and are returned without passing through further functions.
    let [first, _] = form.views();
    let mut reader = Reader::new(first, rest, source.levels);
    match source.decode(&mut reader) {
        Ok(value) if !reader.doubts().exist() && role != Role::State => {
            Ok(Decoded { value, is_written_back: false, needs_newer_reader: false })
        }
        decoded => source.settle(decoded, &reader, role),
    }
}

/// Decodes a value, and ignores the fields that its type does not know.
#[inline]
pub(super) fn read_known_fields<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    levels: u32,
) -> Result<T, FormatError> {
    let (form, item) = Form::split(bytes)?;
    Source { form, item, levels }.read_known_fields()
}

/// An encoded value without its prefix.
struct Source<'a> {
    form: Form,
    item: &'a [u8],
    levels: u32,
}

impl<'a> Source<'a> {
    #[inline]
    fn decode<T: DeserializeOwned>(&self, reader: &mut Reader<'a>) -> Result<T, FormatError> {
        let value = reader.read()?;
        if self.form == Form::First && reader.view() == View::Exact {
            reader.forget_conversions();
        }
        Ok(value)
    }

    /// Decodes a request that begins with the fields that its reader must know.
    #[cold]
    fn read_with_required<T: Serialize + DeserializeOwned>(
        &self,
        role: Role,
    ) -> Result<Decoded<T>, FormatError> {
        let (required, item) = defaults::split_required(self.item)?;
        let source = Self { item, ..*self };

        let mut reader = Reader::new(self.form.views()[0], item, self.levels);
        let decoded = source.settle(source.decode(&mut reader), &reader, role)?;
        defaults::check_known(required, &decoded.value, self.levels).map(|()| decoded)
    }

    /// Returns what `reader` has `decoded` in the first view, or else the value in the second view.
    #[inline(never)]
    fn settle<T: Serialize + DeserializeOwned>(
        &self,
        decoded: Result<T, FormatError>,
        reader: &Reader<'a>,
        role: Role,
    ) -> Result<Decoded<T>, FormatError> {
        decoded.and_then(|value| self.check(value, reader, role)).or_else(|first_error| {
            let [_, second] = self.form.views();
            let mut reader = Reader::new(second, self.item, self.levels);
            let decoded =
                self.decode(&mut reader).and_then(|value| self.check(value, &reader, role));
            // The exact view converts nothing, so its error names the cause.
            decoded.map_err(|error| if second == View::Exact { error } else { first_error })
        })
    }

    /// Returns the `value` that `reader` has decoded, unless something was lost.
    fn check<T: Serialize>(
        &self,
        value: T,
        reader: &Reader<'a>,
        role: Role,
    ) -> Result<Decoded<T>, FormatError> {
        let (view, doubts) = (reader.view(), reader.doubts());

        // A state is always checked, because a field with `skip_serializing` would be missing from
        // the next snapshot.
        let needs_check = doubts.exist() || role == Role::State;
        let is_written_back = needs_check && self.is_written_by(&value)?;
        if needs_check && !is_written_back && !self.is_kept_by(&value, doubts, view, role)? {
            return Err(FormatError::UnknownField);
        }

        let needs_newer_reader =
            self.form == Form::First && (view == View::Json || doubts.has_ignored());
        Ok(Decoded { value, is_written_back, needs_newer_reader })
    }

    fn read_known_fields<T: Serialize + DeserializeOwned>(&self) -> Result<T, FormatError> {
        // An ignored field counts as a loss in both views, so only a comparison shows the wrong view.
        let [first, second] = self.form.views();
        match self.read_some(first) {
            Ok((value, 0)) => Ok(value),
            Ok((value, lost)) => match self.read_some(second)? {
                (other, other_lost) if other_lost < lost => Ok(other),
                _ => Ok(value),
            },
            Err(_) => Ok(self.read_some(second)?.0),
        }
    }

    /// Decodes the value in `view`, and counts the converted items that the value does not write.
    fn read_some<T: Serialize + DeserializeOwned>(
        &self,
        view: View,
    ) -> Result<(T, u64), FormatError> {
        let mut reader = Reader::new(view, self.item, self.levels);
        let value = self.decode(&mut reader)?;
        let doubts = reader.doubts();
        if doubts.converted.is_empty() || self.is_written_by(&value)? {
            return Ok((value, 0));
        }

        let original = Census::of(self.item);
        let kept = Census::of(&self.encode(&value)?);
        if view == View::Exact && original.is_misread_as(&kept) {
            return Err(FormatError::Unreadable);
        }
        Ok((value, original.missing_in(&kept, doubts.converted.or_ambiguous())))
    }

    /// Encodes another value as this one was encoded.
    fn encode(&self, value: &impl Serialize) -> Result<Vec<u8>, FormatError> {
        let mut bytes = Vec::new();
        Writer::new(self.form, &mut bytes, self.levels).write(value)?;
        Ok(bytes)
    }

    fn is_written_by(&self, value: &impl Serialize) -> Result<bool, FormatError> {
        let mut matcher = Matcher::new(self.item);
        Writer::new(self.form, &mut matcher, self.levels).write(value)?;
        Ok(matcher.has_matched())
    }

    /// Returns whether `value`, which is written as other bytes, still has all that is in doubt.
    #[cold]
    fn is_kept_by(
        &self,
        value: &impl Serialize,
        doubts: &Doubts<'_>,
        view: View,
        role: Role,
    ) -> Result<bool, FormatError> {
        if doubts.has_unnamed_ignored {
            return Ok(false);
        }

        let mut copy = Vec::new();
        let mut writer = Writer::new(self.form, &mut copy, self.levels);
        writer.write(value)?;

        // A new `skip_serializing_if` may leave out a default that is not blank.
        let must_keep_all =
            doubts.has_unseen_loss || (role == Role::State && !writer.has_skipped());
        let ignored = doubts.ignored_fields.clone().unwrap_or_default();
        let original = Census::with_fields(self.item, &ignored);
        let kept = Census::with_fields(&copy, &ignored);

        Ok((kept.covers(&original) || !must_keep_all)
            && kept.has_same_fields(&original)
            && (doubts.converted.is_empty()
                || view == View::Json
                || !original.is_misread_as(&kept))
            && original.missing_in(&kept, doubts.converted) == 0)
    }
}

/// The error of the [`Reader`] and the [`Writer`]. A [`FormatError`] has no room for a message.
#[derive(Debug)]
struct Invalid;

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the value and its CBOR do not fit together")
    }
}

impl core::error::Error for Invalid {}

impl serde::ser::Error for Invalid {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }
}

impl serde::de::Error for Invalid {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }
}
