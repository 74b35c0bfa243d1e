//! A serializer that adds the digest of each scalar to the field that holds it.
//!
//! A digest covers the scalar and its *place*, which is made of the keys and positions that lead to
//! it. It does not cover any type, and a blank scalar counts as zero, like a field that does not exist.

use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

use super::tree::{FieldId, Name, Tree};
use crate::{
    base::rng::mix,
    chunk::SnapshotDigest,
    rsm::{
        nesting::{STATE_DEPTH_MAX, is_set},
        value_digest::{Unsupported, is_unordered_collection},
    },
};

/// The sum of the digests of all scalars in a value.
type Summed<T = u64> = Result<T, Unsupported>;

pub(super) struct Adder<'a> {
    tree: &'a mut Tree,
    field: FieldId,
    place: u64,
    /// The number of variants, sequences and maps that may still be nested.
    levels: u32,
}

impl<'a> Adder<'a> {
    pub(super) const fn new(tree: &'a mut Tree) -> Self {
        Self { tree, field: FieldId::ROOT, place: 0, levels: STATE_DEPTH_MAX }
    }

    const fn at(&mut self, place: u64) -> Adder<'_> {
        Adder { tree: self.tree, field: self.field, place, levels: self.levels }
    }

    fn deeper(self) -> Summed<Self> {
        Ok(Self { levels: self.levels.checked_sub(1).ok_or(Unsupported)?, ..self })
    }

    fn within(self, name: Name) -> Summed<Self> {
        Ok(Self { field: self.tree.child(self.field, name)?, ..self })
    }

    fn add(&mut self, scalar: u64) -> u64 {
        let digest = if scalar == 0 { 0 } else { mix(self.place, scalar).max(1) };
        self.tree.add(self.field, digest);
        digest
    }

    /// Counts a use of the variant `name`, and returns the serializer for its content.
    fn variant(self, name: Name) -> Summed<Self> {
        let mut content = self.deeper()?.within(name)?;
        content.add(1);
        Ok(content)
    }

    const fn members(self) -> Members<'a> {
        Members { adder: self, count: 0, key: 0, is_struct: false, sum: 0 }
    }
}

/// Implements methods by converting their argument and passing it to another method.
macro_rules! widen {
    ($wider:ident: $($method:ident($type:ty)),*) => {$(
        fn $method(self, value: $type) -> Summed {
            self.$wider(value.into())
        }
    )*};
}

impl<'a> Serializer for Adder<'a> {
    type Ok = u64;
    type Error = Unsupported;
    type SerializeSeq = Members<'a>;
    type SerializeTuple = Members<'a>;
    type SerializeTupleStruct = Members<'a>;
    type SerializeTupleVariant = Members<'a>;
    type SerializeMap = Members<'a>;
    type SerializeStruct = Members<'a>;
    type SerializeStructVariant = Members<'a>;

    widen!(serialize_u128: serialize_bool(bool), serialize_u8(u8), serialize_u16(u16));
    widen!(serialize_u128: serialize_u32(u32), serialize_u64(u64));
    widen!(serialize_i128: serialize_i8(i8), serialize_i16(i16), serialize_i32(i32));
    widen!(serialize_i128: serialize_i64(i64));
    widen!(serialize_f64: serialize_f32(f32));

    fn serialize_u128(mut self, value: u128) -> Summed {
        let wide = |_| SnapshotDigest::of(&value.to_le_bytes());
        Ok(self.add(u64::try_from(value).unwrap_or_else(wide)))
    }

    fn serialize_i128(self, value: i128) -> Summed {
        self.serialize_u128(value.cast_unsigned())
    }

    fn serialize_f64(self, value: f64) -> Summed {
        // The sign and payload of a computed NaN depend on the processor.
        self.serialize_u64(if value.is_nan() { u64::MAX } else { value.to_bits() })
    }

    fn serialize_char(self, value: char) -> Summed {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, value: &str) -> Summed {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Summed {
        self.serialize_u64(if value.is_empty() { 0 } else { SnapshotDigest::of(value) })
    }

    fn serialize_none(self) -> Summed {
        Ok(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(mut self, value: &T) -> Summed {
        // The content keeps its path, because a value may become optional.
        self.at(self.place).variant("Some")?;
        value.serialize(self.deeper()?)
    }

    fn serialize_unit(self) -> Summed {
        Ok(0)
    }

    fn serialize_unit_struct(self, _: Name) -> Summed {
        Ok(0)
    }

    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> Summed {
        self.variant(variant)?.serialize_unit()
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Summed {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Summed {
        value.serialize(self.variant(variant)?)
    }

    fn serialize_seq(self, _: Option<usize>) -> Summed<Members<'a>> {
        Ok(self.deeper()?.members())
    }

    fn serialize_tuple(self, _: usize) -> Summed<Members<'a>> {
        Ok(self.members())
    }

    fn serialize_tuple_struct(self, _: Name, _: usize) -> Summed<Members<'a>> {
        Ok(self.members())
    }

    fn serialize_struct(self, _: Name, _: usize) -> Summed<Members<'a>> {
        Ok(self.members())
    }

    fn serialize_tuple_variant(self, _: Name, _: u32, name: Name, _: usize) -> Summed<Members<'a>> {
        Ok(self.variant(name)?.members())
    }

    fn serialize_struct_variant(
        self,
        _: Name,
        _: u32,
        name: Name,
        _: usize,
    ) -> Summed<Members<'a>> {
        Ok(self.variant(name)?.members())
    }

    fn serialize_map(self, len: Option<usize>) -> Summed<Members<'a>> {
        Ok(Members { is_struct: len.is_none(), ..self.deeper()?.members() })
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Summed {
        let is_unordered = is_set::<I>() || is_unordered_collection::<I>();
        let mut members = self.serialize_seq(None)?;
        for element in elements {
            let position = if is_unordered { 0 } else { members.count };
            members.insert(position, &element)?;
        }
        SerializeSeq::end(members)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// A compound value whose members are still being added.
pub(super) struct Members<'a> {
    adder: Adder<'a>,
    count: u64,
    /// The sum of the key whose value comes next.
    key: u64,
    /// Whether this map has no known length, like a struct with a flattened part.
    is_struct: bool,
    sum: u64,
}

impl Members<'_> {
    /// Adds a member under its position or its key.
    fn insert<T: Serialize + ?Sized>(&mut self, key: u64, member: &T) -> Summed<()> {
        let place = mix(self.adder.place, key);
        let sum = member.serialize(self.adder.at(place))?;
        self.sum = self.sum.wrapping_add(sum);
        self.count = self.count.saturating_add(1);
        Ok(())
    }
}

impl SerializeSeq for Members<'_> {
    type Ok = u64;
    type Error = Unsupported;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, element: &T) -> Summed<()> {
        self.insert(self.count, element)
    }

    fn end(mut self) -> Summed {
        // Blank elements at the end show only in the length.
        Ok(self.sum.wrapping_add(self.adder.add(self.count)))
    }
}

impl SerializeMap for Members<'_> {
    type Ok = u64;
    type Error = Unsupported;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Summed<()> {
        self.key = key.serialize(self.adder.at(self.adder.place))?;
        if self.is_struct {
            // The name of a new field must not count while its value is blank.
            self.adder.tree.add(self.adder.field, self.key.wrapping_neg());
        }
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Summed<()> {
        self.insert(self.key, value)
    }

    fn end(self) -> Summed {
        Ok(self.sum)
    }
}

/// Implements the traits of tuples.
macro_rules! tuples {
    ($($compound:ident::$method:ident;)*) => {$(
        impl $compound for Members<'_> {
            type Ok = u64;
            type Error = Unsupported;

            fn $method<T: Serialize + ?Sized>(&mut self, member: &T) -> Summed<()> {
                self.insert(self.count, member)
            }

            fn end(self) -> Summed {
                Ok(self.sum)
            }
        }
    )*};
}

tuples! {
    SerializeTuple::serialize_element;
    SerializeTupleStruct::serialize_field;
    SerializeTupleVariant::serialize_field;
}

/// Implements the traits of structs.
macro_rules! structs {
    ($($compound:ident)*) => {$(
        impl $compound for Members<'_> {
            type Ok = u64;
            type Error = Unsupported;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: Name, value: &T) -> Summed<()> {
                let sum = value.serialize(self.adder.at(self.adder.place).within(name)?)?;
                self.sum = self.sum.wrapping_add(sum);
                Ok(())
            }

            /// Without an entry for the field, a release with another default would seem to add it.
            fn skip_field(&mut self, name: Name) -> Summed<()> {
                $compound::serialize_field(self, name, &())
            }

            fn end(self) -> Summed {
                Ok(self.sum)
            }
        }
    )*};
}

structs!(SerializeStruct SerializeStructVariant);
