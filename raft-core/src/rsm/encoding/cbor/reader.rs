//! CBOR as serde's data model.
//!
//! CBOR has more kinds of items than JSON, and a type that was written for JSON may misread them.
//! For example, a `String` in an untagged enum accepts a byte string. Other types need those kinds,
//! such as an `Option<Option<u8>>`. The reader therefore has two [views](View).

use alloc::{
    format,
    string::{String, ToString},
};

use cbor4ii::core::{
    dec::{self, Decode},
    types::{Array, Bytes, Map},
};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess,
    SeqAccess, VariantAccess, Visitor, value::SeqDeserializer,
};

use super::{
    Invalid, Name,
    census::Keys,
    item::{BREAK, Kind, Kinds, NULL, PACKED, SOME, Tokens, is_blank, split_short_text},
};
use crate::rsm::{FormatError, nesting::is_set};

/// The name of `serde_json::value::RawValue`, which is written as a struct but read as a newtype.
const RAW_JSON: Name = "$serde_json::private::RawValue";
const EMPTY_ARRAY: u8 = 0x80;

type Names = &'static [Name];
type Visited<'de, V> = Result<<V as Visitor<'de>>::Value, Invalid>;

/// The way in which a reader presents the items to a type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum View {
    /// As `serde_json` would present the same value: a `Some` is its content, a key is a text, a
    /// byte string is an array, and a type may ask for another kind than it has written.
    Json,
    /// As they were written.
    Exact,
}

/// The parts of a value that a type may have lost while it was read.
#[derive(Default)]
pub(super) struct Doubts<'de> {
    /// The fields that the type has ignored, although they were not blank. `None` is much quicker to
    /// drop than an empty set.
    pub(super) ignored_fields: Option<Keys<'de>>,
    /// Whether the type has ignored something other than a field.
    pub(super) has_unnamed_ignored: bool,
    /// Whether the type may have dropped values without a call. Serde drops the unknown fields of a
    /// tagged enum or a flattened struct from its own buffer, and a set drops duplicates.
    pub(super) has_unseen_loss: bool,
    /// The kinds of the items that the type may have taken for another kind.
    pub(super) converted: Kinds,
}

impl Doubts<'_> {
    #[inline]
    pub(super) const fn has_ignored(&self) -> bool {
        self.has_unnamed_ignored || self.ignored_fields.is_some()
    }

    #[inline]
    pub(super) const fn exist(&self) -> bool {
        self.has_ignored() || self.has_unseen_loss || !self.converted.is_empty()
    }
}

/// The state of one decoding.
pub(super) struct Reader<'de> {
    view: View,
    rest: &'de [u8],
    /// The number of levels that may still be entered.
    levels: u32,
    /// Whether the next item is the key of a map's entry.
    is_key: bool,
    /// The last key that was read, and the length of `rest` directly after it.
    last_key: (&'de [u8], usize),
    /// The name that the next key or variant probably has.
    likely_name: Name,
    doubts: Doubts<'de>,
}

impl<'de> dec::Read<'de> for Reader<'de> {
    type Error = !;

    #[inline]
    fn fill<'short>(&'short mut self, _: usize) -> Result<dec::Reference<'de, 'short>, !> {
        Ok(dec::Reference::Long(self.rest))
    }

    #[inline]
    fn advance(&mut self, count: usize) {
        self.rest = self.rest.get(count..).unwrap_or_default();
    }
}

impl From<dec::Error<!>> for Invalid {
    fn from(_: dec::Error<!>) -> Self {
        Self
    }
}

impl<'de> Reader<'de> {
    #[inline]
    pub(super) fn new(view: View, item: &'de [u8], levels: u32) -> Self {
        let doubts = Doubts::default();
        Self {
            view,
            rest: item,
            levels,
            is_key: false,
            last_key: (&[], 0),
            likely_name: "",
            doubts,
        }
    }

    /// Decodes a value from all of the bytes.
    #[inline]
    pub(super) fn read<T: DeserializeOwned>(&mut self) -> Result<T, FormatError> {
        match T::deserialize(&mut *self) {
            Ok(value) if self.rest.is_empty() => Ok(value),
            _ => Err(FormatError::OtherTypes),
        }
    }

    pub(super) const fn view(&self) -> View {
        self.view
    }

    pub(super) const fn doubts(&self) -> &Doubts<'de> {
        &self.doubts
    }

    pub(super) const fn forget_conversions(&mut self) {
        self.doubts.converted.clear();
    }

    /// Reads the next item if it is the likely name, which saves the check that it is UTF-8.
    #[inline]
    fn take_likely_name(&mut self) -> Option<Name> {
        let (text, rest) = split_short_text(self.rest)?;
        if text != self.likely_name.as_bytes() {
            return None;
        }
        self.rest = rest;
        Some(self.likely_name)
    }

    #[inline]
    fn take_text(&mut self) -> Result<&'de str, Invalid> {
        let Some((text, rest)) = split_short_text(self.rest) else { return self.decode() };
        self.rest = rest;
        str::from_utf8(text).map_err(|_| Invalid)
    }

    #[inline]
    fn decode<T: Decode<'de>>(&mut self) -> Result<T, Invalid> {
        Ok(T::decode(self)?)
    }

    #[inline]
    fn take(&mut self, prefix: &[u8]) -> bool {
        let Some(rest) = self.rest.strip_prefix(prefix) else { return false };
        self.rest = rest;
        true
    }

    /// Returns the kind of the next item, after the tags that this view does not show.
    #[inline]
    fn next_kind(&mut self) -> Kind {
        while self.view == View::Json && self.take(&SOME) {
            self.doubts.converted.insert(Kind::Some);
        }
        Kind::of(self.rest)
    }

    /// Reads the content of a value that counts as `cost` levels.
    #[inline]
    fn nested<T>(
        &mut self,
        cost: u32,
        read: impl FnOnce(&mut Self) -> Result<T, Invalid>,
    ) -> Result<T, Invalid> {
        let levels = self.levels;
        self.levels = levels.checked_sub(cost).ok_or(Invalid)?;
        let value = read(self)?;
        self.levels = levels;
        Ok(value)
    }

    /// Visits an item for a type that has asked for `expected`. A container counts as `cost` levels.
    #[inline]
    fn visit_as<V: Visitor<'de>>(
        &mut self,
        expected: Kind,
        cost: u32,
        visitor: V,
    ) -> Visited<'de, V> {
        match (self.next_kind(), expected) {
            (Kind::Bytes, Kind::Bytes) => {
                visitor.visit_borrowed_bytes(self.decode::<Bytes<_>>()?.0)
            }
            (Kind::Text, Kind::Text) => visitor.visit_borrowed_str(self.take_text()?),
            (found, _) if found == expected => self.visit(found, cost, visitor),
            (found, _) => self.visit_unexpected(found, expected, cost, visitor),
        }
    }

    /// Visits a struct, whose `fields` are probably all present and in order.
    #[inline]
    fn visit_struct<V: Visitor<'de>>(&mut self, fields: Names, visitor: V) -> Visited<'de, V> {
        match self.next_kind() {
            Kind::Map => self.visit_map(fields, visitor),
            found => self.visit_unexpected(found, Kind::Map, 0, visitor),
        }
    }

    #[cold]
    fn visit_unexpected<V: Visitor<'de>>(
        &mut self,
        found: Kind,
        expected: Kind,
        cost: u32,
        visitor: V,
    ) -> Visited<'de, V> {
        match (found, expected) {
            _ if self.view == View::Exact => Err(Invalid),

            // Both hold bytes in JSON, so nothing is lost.
            (found @ Kind::Bytes, Kind::Array) | (found @ Kind::Array, Kind::Bytes) => {
                self.visit(found, cost, visitor)
            }
            (Kind::Text, _) if self.is_key => self.visit_parsed_key(visitor),
            (found, Kind::Text) if self.is_key => self.visit_key_as_text(found, visitor),
            (found, _) => {
                self.doubts.converted.insert(found);
                self.visit_converted(found, cost, visitor)
            }
        }
    }

    /// Visits an item for a type that accepts any kind.
    fn visit_any<V: Visitor<'de>>(&mut self, visitor: V) -> Visited<'de, V> {
        let found = self.next_kind();
        if self.is_key && found != Kind::Text {
            if self.view == View::Json {
                return self.visit_key_as_text(found, visitor);
            }
            // A struct takes a number for the position of a field.
            self.doubts.converted.insert(Kind::OtherKey);
        }

        if found == Kind::Bytes {
            self.doubts.converted.insert(Kind::Bytes);
        }
        self.visit_converted(found, 1, visitor)
    }

    /// Visits the next item for a type that has not asked for its kind.
    fn visit_converted<V: Visitor<'de>>(
        &mut self,
        kind: Kind,
        cost: u32,
        visitor: V,
    ) -> Visited<'de, V> {
        if kind != Kind::Float32 || self.view == View::Exact {
            return self.visit(kind, cost, visitor);
        }

        // JSON has the digits of an `f32`, so `0.1` stays `0.1` in an `f64`.
        let number: f32 = self.decode()?;
        match number.to_string().parse::<f64>() {
            #[expect(clippy::cast_possible_truncation, reason = "serde narrows it in the same way")]
            Ok(wide) if (wide as f32).to_bits() == number.to_bits() => visitor.visit_f64(wide),
            _ => visitor.visit_f32(number),
        }
    }

    /// Visits the next item, which is of the given kind.
    #[inline]
    fn visit<V: Visitor<'de>>(&mut self, kind: Kind, cost: u32, visitor: V) -> Visited<'de, V> {
        match kind {
            Kind::Integer => self.visit_integer(visitor),
            Kind::Text => visitor.visit_borrowed_str(self.decode()?),
            Kind::Float32 => visitor.visit_f32(self.decode()?),
            Kind::Float64 => visitor.visit_f64(self.decode()?),
            Kind::Bytes if self.view == View::Exact => {
                visitor.visit_borrowed_bytes(self.decode::<Bytes<_>>()?.0)
            }
            Kind::Bytes | Kind::Array => self.nested(cost, |reader| reader.visit_array(visitor)),
            Kind::Map => self.nested(cost, |reader| reader.visit_map(&[], visitor)),
            _ if self.take(&SOME) => {
                if self.rest.first() == Some(&NULL) {
                    self.doubts.converted.insert(Kind::Some);
                }
                self.nested(1, |reader| visitor.visit_some(reader))
            }
            _ if self.take(&[NULL]) => visitor.visit_unit(),
            _ => visitor.visit_bool(self.decode()?),
        }
    }

    fn visit_integer<V: Visitor<'de>>(&mut self, visitor: V) -> Visited<'de, V> {
        match self.rest {
            [0x00..=0x1f, ..] => visitor.visit_u64(self.decode()?),
            [0xc2, ..] => visitor.visit_u128(self.decode()?),
            _ => {
                let number: i128 = self.decode()?;
                match i64::try_from(number) {
                    Ok(number) => visitor.visit_i64(number),
                    Err(_) => visitor.visit_i128(number),
                }
            }
        }
    }

    fn visit_array<V: Visitor<'de>>(&mut self, visitor: V) -> Visited<'de, V> {
        if self.take(&PACKED) || Kind::of(self.rest) == Kind::Bytes {
            let bytes: &[u8] = self.decode::<Bytes<_>>()?.0;
            return SeqDeserializer::new(bytes.iter().copied().map(Byte)).deserialize_any(visitor);
        }

        let left = Array::len(self)?;
        let mut members = self.members(left);
        let value = visitor.visit_seq(&mut members)?;
        members.finish(value)
    }

    #[inline]
    fn visit_map<V: Visitor<'de>>(&mut self, names: Names, visitor: V) -> Visited<'de, V> {
        let left = Map::len(self)?;
        let mut members = Members { names, ..self.members(left) };
        let value = visitor.visit_map(&mut members)?;
        members.finish(value)
    }

    #[inline]
    const fn members(&mut self, left: Option<usize>) -> Members<'_, 'de> {
        self.is_key = false;
        Members { reader: self, left, names: &[] }
    }

    /// Visits a key that is no text as the text that JSON would have, if JSON allows such a key.
    fn visit_key_as_text<V: Visitor<'de>>(&mut self, kind: Kind, visitor: V) -> Visited<'de, V> {
        self.doubts.converted.insert(Kind::OtherKey);
        match self.take_scalar_as_text(kind)? {
            Some(text) => visitor.visit_string(text),
            None => self.visit(kind, 1, visitor),
        }
    }

    fn take_scalar_as_text(&mut self, kind: Kind) -> Result<Option<String>, Invalid> {
        Ok(Some(match (kind, self.rest) {
            (Kind::Integer, [0xc2, ..]) => self.decode::<u128>()?.to_string(),
            (Kind::Integer, _) => self.decode::<i128>()?.to_string(),
            (Kind::Float32, _) => format!("{:?}", self.decode::<f32>()?),
            (Kind::Float64, _) => format!("{:?}", self.decode::<f64>()?),
            (Kind::Simple, [0xf4 | 0xf5, ..]) => self.decode::<bool>()?.to_string(),
            _ => return Ok(None),
        }))
    }

    /// Visits a key that is a text as the number or boolean that it spells.
    fn visit_parsed_key<V: Visitor<'de>>(&mut self, visitor: V) -> Visited<'de, V> {
        self.doubts.converted.insert(Kind::TextKey);
        let text: &str = self.decode()?;

        if let Ok(number) = text.parse() {
            visitor.visit_u64(number)
        } else if let Ok(number) = text.parse() {
            visitor.visit_i64(number)
        } else if let Ok(number) = text.parse() {
            visitor.visit_u128(number)
        } else if let Ok(number) = text.parse() {
            visitor.visit_i128(number)
        } else if let Ok(number) = text.parse() {
            visitor.visit_f64(number)
        } else if let Ok(flag) = text.parse() {
            visitor.visit_bool(flag)
        } else {
            visitor.visit_borrowed_str(text)
        }
    }

    /// Notes if the next item names a variant that the type may take for another one.
    /// `#[serde(other)]` replaces an unknown unit variant, and of two variants with the same name or
    /// alias, serde always takes the first.
    #[inline]
    fn check_variant(&mut self, variants: Names, is_unit: bool) {
        let name = match split_short_text(self.rest) {
            Some((name, _)) => name,
            None => Tokens::of(self.rest).next().map_or_default(|token| token.content),
        };

        let mut matches = 0_usize;
        for variant in variants.iter().filter(|variant| variant.as_bytes() == name) {
            self.likely_name = variant;
            matches = matches.saturating_add(1);
        }

        let is_unknown_unit = is_unit && matches == 0 && !variants.is_empty();
        self.doubts.has_unnamed_ignored |= is_unknown_unit || matches > 1;
    }
}

/// Implements the methods for numbers, which the exact view visits with the type that was asked for.
macro_rules! numbers {
    ($($kind:ident: $($method:ident $visit:ident),*;)*) => {$($(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
            match (self.view, self.rest) {
                (View::Json, [0x00..=0x1f, ..]) if Kind::$kind == Kind::Integer => {
                    visitor.visit_u64(self.decode()?)
                }
                (View::Json, _) => self.visit_as(Kind::$kind, 1, visitor),
                (View::Exact, _) => visitor.$visit(self.decode()?),
            }
        }
    )*)*};
}

/// Implements the methods that expect one kind, which counts as `$cost` levels if it is a container.
macro_rules! kinds {
    ($($kind:ident $cost:literal $method:ident($($type:ty),*);)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, $(_: $type,)* visitor: V) -> Visited<'de, V> {
            self.visit_as(Kind::$kind, $cost, visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Invalid;

    numbers! {
        Integer: deserialize_u8 visit_u8, deserialize_u16 visit_u16, deserialize_u32 visit_u32,
            deserialize_u64 visit_u64, deserialize_i8 visit_i8, deserialize_i16 visit_i16,
            deserialize_i32 visit_i32, deserialize_i64 visit_i64;
        Float32: deserialize_f32 visit_f32;
        Float64: deserialize_f64 visit_f64;
    }

    kinds! {
        Simple 1 deserialize_bool();
        Text 1 deserialize_char();
        Text 1 deserialize_str();
        Text 1 deserialize_string();
        Bytes 1 deserialize_bytes();
        Bytes 1 deserialize_byte_buf();
        Array 0 deserialize_tuple(usize);
        Array 0 deserialize_tuple_struct(Name, usize);
        Map 1 deserialize_map();
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: Name,
        fields: Names,
        visitor: V,
    ) -> Visited<'de, V> {
        self.visit_struct(fields, visitor)
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        match self.next_kind() {
            Kind::Integer => visitor.visit_u128(self.decode()?),
            _ => self.visit_as(Kind::Integer, 1, visitor),
        }
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        match self.next_kind() {
            Kind::Integer => visitor.visit_i128(self.decode()?),
            _ => self.visit_as(Kind::Integer, 1, visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        self.doubts.has_unseen_loss |= is_set::<V::Value>();
        self.visit_as(Kind::Array, 1, visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        // JSON has a plain null here, which some types wrap in a `Some` themselves.
        let tags = self.rest.as_chunks().0.iter().take_while(|tag| **tag == SOME).count();
        if tags > 0 && self.rest.get(tags.saturating_mul(SOME.len())) == Some(&NULL) {
            self.doubts.converted.insert(Kind::Some);
            self.next_kind();
        }

        if self.take(&[NULL]) {
            return visitor.visit_none();
        }
        self.take(&SOME);
        self.nested(1, |reader| visitor.visit_some(reader))
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        if self.view == View::Exact && self.take(&[EMPTY_ARRAY]) {
            return visitor.visit_unit();
        }
        self.visit_as(Kind::Simple, 1, visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Visited<'de, V> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: Name,
        visitor: V,
    ) -> Visited<'de, V> {
        if name == RAW_JSON && self.view == View::Json {
            return self.deserialize_map(visitor);
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: Name,
        variants: Names,
        visitor: V,
    ) -> Visited<'de, V> {
        self.nested(1, |reader| {
            if reader.next_kind() == Kind::Text {
                reader.check_variant(variants, true);
                let name: &str = reader.take_likely_name().map_or_else(|| reader.decode(), Ok)?;
                return visitor.visit_enum(name.into_deserializer());
            }

            let left = Map::len(reader)?;
            if left.is_none() && reader.view == View::Exact {
                return Err(Invalid);
            }
            reader.check_variant(variants, false);
            let mut members = reader.members(left);
            let value = visitor.visit_enum(&mut members)?;
            members.finish(value)
        })
    }

    /// The keys of a flattened map are read as identifiers, and may be numbers.
    #[inline]
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        match self.take_likely_name() {
            Some(name) => visitor.visit_borrowed_str(name),
            None => self.visit_any(visitor),
        }
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        self.doubts.has_unseen_loss = true;
        self.visit_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        match self.last_key {
            _ if is_blank(self.rest) => {}
            (key, end) if end == self.rest.len() && Kind::of(key) == Kind::Text => {
                self.doubts.ignored_fields.get_or_insert_default().insert(key);
            }
            _ => self.doubts.has_unnamed_ignored = true,
        }

        self.rest = Tokens::skip_item(self.rest, self.levels).ok_or(Invalid)?;
        visitor.visit_unit()
    }

    fn is_human_readable(&self) -> bool {
        true
    }
}

/// Reads the members of a container, or the one entry of a variant with content.
struct Members<'a, 'de> {
    reader: &'a mut Reader<'de>,
    /// The number of members that are left, or `None` if [`BREAK`] follows them.
    left: Option<usize>,
    /// The likely names of the keys that are left.
    names: Names,
}

impl Members<'_, '_> {
    /// Returns whether another member follows, and counts it as read.
    #[inline]
    fn advance(&mut self) -> bool {
        match self.left {
            Some(left) => {
                self.left = Some(left.saturating_sub(1));
                left > 0
            }
            None if self.reader.take(&[BREAK]) => {
                self.left = Some(0);
                false
            }
            None => true,
        }
    }

    /// Returns `value`, unless the type has left a member unread.
    #[inline]
    fn finish<T>(mut self, value: T) -> Result<T, Invalid> {
        if self.advance() { Err(Invalid) } else { Ok(value) }
    }
}

impl<'de> SeqAccess<'de> for Members<'_, 'de> {
    type Error = Invalid;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Invalid> {
        if !self.advance() {
            return Ok(None);
        }
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        self.left
    }
}

impl<'de> MapAccess<'de> for Members<'_, 'de> {
    type Error = Invalid;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Invalid> {
        if !self.advance() {
            return Ok(None);
        }

        if let Some(name) = self.names.split_off_first() {
            self.reader.likely_name = name;
        }
        let start = self.reader.rest;
        self.reader.is_key = true;
        let key = seed.deserialize(&mut *self.reader)?;
        self.reader.is_key = false;

        let end = self.reader.rest.len();
        let encoded = start.get(..start.len().saturating_sub(end)).unwrap_or_default();
        self.reader.last_key = (encoded, end);
        Ok(Some(key))
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Invalid> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        self.left
    }
}

impl<'de> EnumAccess<'de> for &mut Members<'_, 'de> {
    type Error = Invalid;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Invalid> {
        // A name has no parts that a type could drop, however the type reads it.
        let has_unseen_loss = self.reader.doubts.has_unseen_loss;
        let variant = self.next_key_seed(seed)?.ok_or(Invalid)?;
        self.reader.doubts.has_unseen_loss = has_unseen_loss;
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Members<'_, 'de> {
    type Error = Invalid;

    /// A unit variant is written as its name, so this one may be a catch-all for another variant.
    fn unit_variant(self) -> Result<(), Invalid> {
        self.reader.doubts.has_unnamed_ignored = true;
        self.next_value()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Invalid> {
        self.next_value_seed(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Visited<'de, V> {
        self.reader.visit_as(Kind::Array, 0, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Visited<'de, V> {
        self.reader.visit_struct(fields, visitor)
    }
}

/// An element of a byte string that is read as an array.
struct Byte(u8);

impl IntoDeserializer<'_, Invalid> for Byte {
    type Deserializer = Self;

    #[inline]
    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Byte {
    type Error = Invalid;

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        visitor.visit_u8(self.0)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Visited<'de, V> {
        visitor.visit_newtype_struct(self)
    }

    /// The element would be lost without a doubt being noted.
    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Visited<'de, V> {
        Err(Invalid)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct seq tuple tuple_struct map struct enum identifier
    }
}
