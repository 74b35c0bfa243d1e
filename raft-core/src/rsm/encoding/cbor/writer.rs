//! Serde's data model as CBOR.
//!
//! The library's own serializer trusts the length that a hand-written `Serialize` states, which JSON
//! ignores, and writes each element of a `Vec<u8>` as a number. This one uses only its encoders.

use alloc::{string::String, vec::Vec};
use core::{any::type_name, fmt, fmt::Write as _};

use cbor4ii::core::{
    enc::{self, Encode},
    types::{Array, Bytes, Map, Null},
};
use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

use super::{
    Form, Invalid, Name,
    item::{BREAK, PACKED, SOME},
    outline::{BLANK, OMITTED, Outline},
};
use crate::rsm::{
    FormatError,
    encoding::{compact::byte_of, sink::Sink},
};

/// The length from which an array of `u8` is packed. A shorter one would save too little.
const PACKED_LEN_MIN: usize = 8;
/// The most bytes that are reserved for an array because of the length that it states.
const RESERVED_BYTES_MAX: usize = 1 << 20;

type Written = Result<(), Invalid>;

impl From<enc::Error<!>> for Invalid {
    fn from(_: enc::Error<!>) -> Self {
        Self
    }
}

/// Observes the fields of structs while they are written.
pub(super) trait Fields {
    /// Returns the name under which a field is written.
    fn name_of(&mut self, field: Name) -> Name {
        field
    }

    /// Called when the value of `field` is blank.
    fn on_blank(&mut self, _field: Name) {}
}

/// The state of one encoding.
pub(super) struct Writer<'a, S> {
    out: &'a mut S,
    form: Form,
    /// The number of levels that may still be entered.
    levels: u32,
    fields: Option<&'a mut dyn Fields>,
    /// The field and the number of `Some`s that have begun since the last byte was written.
    open_field: Option<Name>,
    open_somes: u32,
    /// The length of the innermost array, while its head waits because all its elements are `u8`.
    held_head: Option<Length>,
    held_bytes: Vec<u8>,
    outline: Outline,
    has_blank_field: bool,
    has_skipped: bool,
    has_open_map: bool,
}

/// Passes the output of the library's encoders to a sink.
struct Output<'a, S>(&'a mut S);

impl<S: Sink> enc::Write for Output<'_, S> {
    type Error = !;

    #[inline]
    fn push(&mut self, bytes: &[u8]) -> Result<(), !> {
        self.0.put(bytes);
        Ok(())
    }
}

/// The number of a container's members, or `None` if [`BREAK`] ends the container.
type Length = Option<usize>;

impl<'a, S: Sink> Writer<'a, S> {
    #[inline]
    pub(super) fn new(form: Form, out: &'a mut S, levels: u32) -> Self {
        Self {
            out,
            form,
            levels,
            fields: None,
            open_field: None,
            open_somes: 0,
            held_head: None,
            held_bytes: Vec::new(),
            outline: Outline::default(),
            has_blank_field: false,
            has_skipped: false,
            has_open_map: false,
        }
    }

    pub(super) fn observed_by(self, fields: &'a mut dyn Fields) -> Self {
        Self { fields: Some(fields), ..self }
    }

    /// Writes `value` as one item, without a prefix.
    #[inline]
    pub(super) fn write(&mut self, value: &impl Serialize) -> Result<(), FormatError> {
        value.serialize(self).map_err(|Invalid| FormatError::Unsupported)
    }

    /// Returns whether a struct has reported a field that `skip_serializing_if` has left out.
    pub(super) const fn has_skipped(&self) -> bool {
        self.has_skipped
    }

    /// Returns whether `skip_serializing_if` may have left out a field. A struct with `flatten` is a
    /// map of unknown length, which does not report such fields.
    pub(super) const fn may_have_omitted(&self) -> bool {
        self.has_skipped || self.has_open_map
    }

    pub(super) const fn has_blank_field(&self) -> bool {
        self.has_blank_field
    }

    /// Returns the outline of the value, unless it has `flatten`, which hides the names of its fields.
    pub(super) const fn outline(&self) -> Option<Outline> {
        if self.has_open_map { None } else { Some(self.outline) }
    }

    #[inline]
    fn put(&mut self, item: impl Encode, is_blank: bool) -> Written {
        self.begin_item(is_blank);
        self.put_raw(item)
    }

    /// Writes an item that is not the content of a field or of a `Some`.
    #[inline]
    fn put_raw(&mut self, item: impl Encode) -> Written {
        Ok(item.encode(&mut Output(self.out))?)
    }

    /// Writes what must precede the next item. `is_blank` must agree with [`super::item::is_blank`].
    #[inline]
    fn begin_item(&mut self, is_blank: bool) {
        self.release_array();
        if is_blank {
            self.begin_blank_item();
        }
        self.open_field = None;
        self.open_somes = 0;
    }

    fn begin_blank_item(&mut self) {
        if self.open_somes > 0 {
            (0..self.open_somes).for_each(|_| self.out.put(&SOME));
        } else if let Some(field) = self.open_field {
            self.has_blank_field = true;
            self.outline.add(BLANK);
            if let Some(fields) = &mut self.fields {
                fields.on_blank(field);
            }
        }
    }

    /// Writes the array that was held back, because it has an element that is no `u8`.
    #[inline]
    fn release_array(&mut self) {
        if let Some(length) = self.held_head {
            self.put_held_array(length);
        }
    }

    #[inline(never)]
    fn put_held_array(&mut self, length: Length) {
        self.held_head = None;
        let out = &mut Output(&mut *self.out);
        let head = Container::Array.put_head(length, out);
        let bytes = self.held_bytes.drain(..);
        let written =
            bytes.fold(head, |written, byte| written.and(byte.encode(out).map_err(Invalid::from)));
        debug_assert!(written.is_ok(), "a sink cannot fail");
    }

    /// Writes the array that was held back, all of whose elements are `u8`.
    fn put_byte_array(&mut self) -> Written {
        if self.held_bytes.len() < PACKED_LEN_MIN {
            self.put_held_array(Some(self.held_bytes.len()));
            return Ok(());
        }

        self.out.put(&PACKED);
        Bytes(self.held_bytes.as_slice()).encode(&mut Output(self.out))?;
        self.held_bytes.clear();
        Ok(())
    }

    #[inline]
    fn put_head(&mut self, container: Container, length: Length) -> Written {
        self.begin_item(length == Some(0));
        container.put_head(length, &mut Output(self.out))
    }

    /// Writes the start of a variant with content.
    #[inline]
    fn put_variant(&mut self, variant: Name) -> Written {
        self.outline.add_name(variant);
        self.put_head(Container::Map, Some(1))?;
        self.put_raw(variant)
    }

    /// Writes a value that counts as one level.
    #[inline]
    fn put_nested(&mut self, value: &(impl Serialize + ?Sized)) -> Written {
        let levels = self.levels;
        self.levels = levels.checked_sub(1).ok_or(Invalid)?;
        value.serialize(&mut *self)?;
        self.levels = levels;
        Ok(())
    }

    /// Begins a container whose length a type has stated, possibly wrongly.
    #[inline]
    fn begin(&mut self, container: Container, stated: Length, cost: u32) -> Begun<'_, 'a, S> {
        let length = stated.filter(|_| self.form == Form::First);
        self.begin_exact(container, length, cost)
    }

    /// Begins a container that counts as `cost` levels.
    #[inline]
    fn begin_exact(&mut self, container: Container, length: Length, cost: u32) -> Begun<'_, 'a, S> {
        let levels = self.levels;
        self.levels = levels.checked_sub(cost).ok_or(Invalid)?;

        self.release_array();
        if self.form == Form::First {
            self.put_head(container, length)?;
        }
        Ok(Members { writer: self, container, length, count: 0, outer_levels: levels })
    }
}

/// Returns the length of `items`, if the iterator knows it.
fn exact_length(items: &impl Iterator) -> Length {
    let (lowest, highest) = items.size_hint();
    highest.filter(|highest| *highest == lowest)
}

macro_rules! integers {
    ($($method:ident($type:ty))*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Written {
            self.put(value, value == 0)
        }
    )*};
}

impl<'w, 'a, S: Sink> Serializer for &'w mut Writer<'a, S> {
    type Ok = ();
    type Error = Invalid;
    type SerializeSeq = Members<'w, 'a, S>;
    type SerializeTuple = Members<'w, 'a, S>;
    type SerializeTupleStruct = Members<'w, 'a, S>;
    type SerializeTupleVariant = Members<'w, 'a, S>;
    type SerializeMap = Members<'w, 'a, S>;
    type SerializeStruct = Members<'w, 'a, S>;
    type SerializeStructVariant = Members<'w, 'a, S>;

    integers! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_i128(i128) serialize_u128(u128)
    }

    #[inline]
    fn serialize_u8(self, value: u8) -> Written {
        let Some(length) = self.held_head else { return self.put(value, value == 0) };
        if self.held_bytes.is_empty() {
            self.held_bytes.reserve(length.unwrap_or(0).min(RESERVED_BYTES_MAX));
        }
        self.held_bytes.push(value);
        Ok(())
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Written {
        self.put(value, !value)
    }

    fn serialize_f32(self, value: f32) -> Written {
        self.put(value, value.to_bits() == 0)
    }

    fn serialize_f64(self, value: f64) -> Written {
        self.put(value, value.to_bits() == 0)
    }

    fn serialize_char(self, value: char) -> Written {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Written {
        self.put(value, value.is_empty())
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Written {
        self.put(Bytes(value), value.is_empty())
    }

    fn collect_str<T: fmt::Display + ?Sized>(self, value: &T) -> Written {
        let mut text = String::new();
        write!(text, "{value}").map_err(|_| Invalid)?;
        self.serialize_str(&text)
    }

    #[inline]
    fn serialize_none(self) -> Written {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        self.release_array();
        self.open_somes = self.open_somes.saturating_add(1);
        self.put_nested(value)
    }

    #[inline]
    fn serialize_unit(self) -> Written {
        self.put(Null, true)
    }

    fn serialize_unit_struct(self, _: Name) -> Written {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> Written {
        self.outline.add_name(variant);
        self.put_nested(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Written {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Written {
        self.put_variant(variant)?;
        self.put_nested(value)
    }

    fn serialize_seq(self, len: Option<usize>) -> Begun<'w, 'a, S> {
        self.begin(Container::Array, len, 1)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Written {
        let mut items = items.into_iter();
        let mut members = self.begin_exact(Container::Array, exact_length(&items), 1)?;
        if type_name::<I::Item>() == "&u8" && members.can_take_bytes() {
            members.put_bytes(items.map(|item| byte_of(&item)))?;
        } else {
            items.try_for_each(|item| members.put_member(&item))?;
        }
        members.finish()
    }

    fn serialize_tuple(self, len: usize) -> Begun<'w, 'a, S> {
        self.begin(Container::Array, Some(len), 0)
    }

    fn serialize_tuple_struct(self, _: Name, len: usize) -> Begun<'w, 'a, S> {
        self.serialize_tuple(len)
    }

    fn serialize_tuple_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        len: usize,
    ) -> Begun<'w, 'a, S> {
        self.put_variant(variant)?;
        self.begin(Container::Array, Some(len), 1)
    }

    fn serialize_map(self, len: Option<usize>) -> Begun<'w, 'a, S> {
        self.has_open_map |= len.is_none();
        self.begin(Container::Map, len, 1)
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(
        self,
        entries: I,
    ) -> Written {
        let mut entries = entries.into_iter();
        let length = exact_length(&entries);
        self.has_open_map |= length.is_none();

        let mut members = self.begin_exact(Container::Map, length, 1)?;
        entries.try_for_each(|(key, value)| members.serialize_entry(&key, &value))?;
        members.finish()
    }

    #[inline]
    fn serialize_struct(self, name: Name, len: usize) -> Begun<'w, 'a, S> {
        self.outline.add_name(name);
        self.begin(Container::Map, Some(len), 0)
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        len: usize,
    ) -> Begun<'w, 'a, S> {
        self.put_variant(variant)?;
        self.begin(Container::Map, Some(len), 1)
    }

    /// Serde buffers flattened structs and tagged enums, and reads that buffer in the form for
    /// humans whatever the encoding reports.
    fn is_human_readable(&self) -> bool {
        true
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Container {
    Array,
    Map,
}

impl Container {
    #[inline]
    fn put_head(self, length: Length, out: &mut Output<'_, impl Sink>) -> Written {
        Ok(match (self, length) {
            (Self::Array, Some(length)) => Array::bounded(length, out),
            (Self::Array, None) => Array::unbounded(out),
            (Self::Map, Some(length)) => Map::bounded(length, out),
            (Self::Map, None) => Map::unbounded(out),
        }?)
    }
}

type Begun<'w, 'a, S> = Result<Members<'w, 'a, S>, Invalid>;

/// Writes the members of a container. In the second form, the head waits for the first member, so
/// that an empty container is blank whatever length its type has stated.
pub(super) struct Members<'w, 'a, S> {
    writer: &'w mut Writer<'a, S>,
    container: Container,
    length: Length,
    count: usize,
    outer_levels: u32,
}

impl<S: Sink> Members<'_, '_, S> {
    /// Writes an element of an array, or a key of a map.
    #[inline]
    fn put_member(&mut self, member: &(impl Serialize + ?Sized)) -> Written {
        self.begin_member()?;
        member.serialize(&mut *self.writer)
    }

    fn can_take_bytes(&self) -> bool {
        self.writer.form == Form::Second && self.length.is_some_and(|length| length > 0)
    }

    /// Writes all elements of an array of `u8`, as fast as a copy.
    fn put_bytes(&mut self, bytes: impl Iterator<Item = u8>) -> Written {
        if self.writer.out.lacks_room_for(self.length.unwrap_or(0)) {
            return Err(Invalid);
        }
        self.put_head()?;
        self.writer.held_bytes.extend(bytes);
        self.count = self.writer.held_bytes.len();
        Ok(())
    }

    #[inline]
    fn begin_member(&mut self) -> Written {
        if self.writer.out.lacks_room_for(self.writer.held_bytes.len()) {
            return Err(Invalid);
        }
        if self.count == 0 && self.writer.form == Form::Second {
            self.put_head()?;
        }
        self.count = self.count.wrapping_add(1);
        Ok(())
    }

    #[inline]
    fn put_head(&mut self) -> Written {
        if self.container == Container::Map {
            return self.writer.put_head(self.container, self.length);
        }

        self.writer.held_head = Some(self.length);
        self.writer.open_field = None;
        self.writer.open_somes = 0;
        Ok(())
    }

    #[inline]
    fn put_field(&mut self, field: Name, value: &(impl Serialize + ?Sized)) -> Written {
        self.begin_member()?;
        match &mut self.writer.fields {
            None => self.writer.put_raw(field)?,
            Some(fields) => fields.name_of(field).encode(&mut Output(self.writer.out))?,
        }

        self.writer.outline.add_name(field);
        self.writer.outline.add_member(value);
        self.writer.open_field = Some(field);
        value.serialize(&mut *self.writer)
    }

    #[inline]
    fn finish(self) -> Written {
        let Self { writer, container, length, count, outer_levels } = self;
        writer.levels = outer_levels;

        if length.is_some_and(|length| length != count) {
            return Err(Invalid);
        }
        if count == 0 && writer.form == Form::Second {
            return writer.put_head(container, Some(0));
        }
        if writer.held_head.take().is_some() {
            return writer.put_byte_array();
        }

        if length.is_none() {
            writer.out.put_byte(BREAK);
        }
        Ok(())
    }
}

macro_rules! arrays {
    ($($compound:ident::$method:ident)*) => {$(
        impl<S: Sink> $compound for Members<'_, '_, S> {
            type Ok = ();
            type Error = Invalid;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
                self.writer.outline.add_member(value);
                self.put_member(value)
            }

            #[inline]
            fn end(self) -> Written {
                self.finish()
            }
        }
    )*};
}

arrays! {
    SerializeSeq::serialize_element SerializeTuple::serialize_element
    SerializeTupleStruct::serialize_field SerializeTupleVariant::serialize_field
}

macro_rules! structs {
    ($($compound:ident)*) => {$(
        impl<S: Sink> $compound for Members<'_, '_, S> {
            type Ok = ();
            type Error = Invalid;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, field: Name, value: &T) -> Written {
                self.put_field(field, value)
            }

            fn skip_field(&mut self, _: Name) -> Written {
                self.writer.outline.add(OMITTED);
                self.writer.has_skipped = true;
                Ok(())
            }

            #[inline]
            fn end(self) -> Written {
                self.finish()
            }
        }
    )*};
}

structs!(SerializeStruct SerializeStructVariant);

impl<S: Sink> SerializeMap for Members<'_, '_, S> {
    type Ok = ();
    type Error = Invalid;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Written {
        self.put_member(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        value.serialize(&mut *self.writer)
    }

    fn end(self) -> Written {
        self.finish()
    }
}
