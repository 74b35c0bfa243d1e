//! A digest for each field of a state, by which two releases compare states whose types differ.
//!
//! A field's digest is the sum of the digests of its values, so it does not depend on any order, or
//! on the types that hold the values. Blank values count as zero, like a field that does not exist.

use alloc::{collections::BTreeMap, string::String, vec::Vec};

use serde::{
    Deserialize, Serialize,
    ser::{
        SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
        SerializeTupleStruct, SerializeTupleVariant, Serializer,
    },
};

use super::{
    nesting::{Nesting, STATE_DEPTH_MAX},
    value_digest::Unsupported,
};
use crate::{base::rng::mix, chunk::SnapshotDigest};

/// The name under which the values outside all named fields are summed.
const UNNAMED: Name = "";
/// The amount that each use of a variant adds to the digest of its name.
const OCCURRENCE: u64 = mix(0, 1);

type Name = &'static str;
type Summed<T = u64> = Result<T, Unsupported>;

/// The digests of a value by the names of its fields and variants. Equal names share one digest, and
/// the values in a nested field count only for that field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldDigests(BTreeMap<String, u64>);

impl FieldDigests {
    /// Returns the digests of `value`, or `None` if it cannot be serialized.
    pub fn of(value: &impl Serialize) -> Option<Self> {
        let mut sums = BTreeMap::new();
        let value = Nesting { levels: STATE_DEPTH_MAX, dialect: () }.wrap(value);
        let unnamed = value.serialize(Adder(&mut sums)).ok()?;
        Adder(&mut sums).assign(UNNAMED, unnamed);

        Some(Self(sums.into_iter().map(|(name, sum)| (name.into(), sum)).collect()))
    }

    /// Returns the names of the fields whose values `later` has lost or changed. A new field is no
    /// change, and neither is a new name for the same values.
    #[must_use]
    pub fn changed_in(&self, later: &Self) -> Vec<&str> {
        let is_under_new_name = |sum: u64| {
            later.0.iter().any(|(name, other)| *other == sum && !self.0.contains_key(name))
        };
        let is_kept = |name: &String, sum: u64| match later.0.get(name) {
            Some(other) if *other == sum => true,
            None if sum == 0 => true,
            None | Some(0) => is_under_new_name(sum),
            Some(_) => false,
        };

        let changed = self.0.iter().filter(|(name, sum)| !is_kept(name, **sum));
        changed.map(|(name, _)| name.as_str()).collect()
    }
}

/// Adds the named parts of a value to the sums of their names, and returns the sum of the rest.
struct Adder<'a>(&'a mut BTreeMap<Name, u64>);

impl<'a> Adder<'a> {
    fn assign(self, name: Name, digest: u64) {
        let sum = self.0.entry(name).or_default();
        *sum = sum.wrapping_add(digest);
    }

    const fn members(self, variant: Option<Name>) -> Members<'a> {
        Members { sums: self.0, variant, counts_keys: true, unnamed: 0 }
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

    fn serialize_u128(self, value: u128) -> Summed {
        let high = (value >> u64::BITS) as u64;
        Ok(if value == 0 { 0 } else { mix(mix(0, high), value as u64) })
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
        Ok(if value.is_empty() { 0 } else { SnapshotDigest::of(value) })
    }

    fn serialize_none(self) -> Summed {
        Ok(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Summed {
        value.serialize(self)
    }

    fn serialize_unit(self) -> Summed {
        Ok(0)
    }

    fn serialize_unit_struct(self, _: Name) -> Summed {
        Ok(0)
    }

    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> Summed {
        Ok(self.members(Some(variant)).finish())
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
        let mut members = self.members(Some(variant));
        members.add(value)?;
        Ok(members.finish())
    }

    fn serialize_seq(self, _: Option<usize>) -> Summed<Members<'a>> {
        Ok(self.members(None))
    }

    fn serialize_tuple(self, _: usize) -> Summed<Members<'a>> {
        Ok(self.members(None))
    }

    fn serialize_tuple_struct(self, _: Name, _: usize) -> Summed<Members<'a>> {
        Ok(self.members(None))
    }

    fn serialize_struct(self, _: Name, _: usize) -> Summed<Members<'a>> {
        Ok(self.members(None))
    }

    fn serialize_tuple_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Summed<Members<'a>> {
        Ok(self.members(Some(variant)))
    }

    fn serialize_struct_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Summed<Members<'a>> {
        Ok(self.members(Some(variant)))
    }

    fn serialize_map(self, len: Option<usize>) -> Summed<Members<'a>> {
        // A struct with a flattened part is a map of unknown length, whose keys are names of fields.
        Ok(Members { counts_keys: len.is_some(), ..self.members(None) })
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// A compound value whose members are still being added.
struct Members<'a> {
    sums: &'a mut BTreeMap<Name, u64>,
    variant: Option<Name>,
    counts_keys: bool,
    /// The sum of the values that are in no named field.
    unnamed: u64,
}

impl Members<'_> {
    fn add<T: Serialize + ?Sized>(&mut self, member: &T) -> Summed<()> {
        let digest = member.serialize(Adder(self.sums))?;
        self.unnamed = self.unnamed.wrapping_add(digest);
        Ok(())
    }

    fn finish(self) -> u64 {
        let Some(variant) = self.variant else { return self.unnamed };
        Adder(self.sums).assign(variant, self.unnamed.wrapping_add(OCCURRENCE));
        0
    }
}

impl SerializeMap for Members<'_> {
    type Ok = u64;
    type Error = Unsupported;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Summed<()> {
        if self.counts_keys { self.add(key) } else { Ok(()) }
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Summed<()> {
        self.add(value)
    }

    fn end(self) -> Summed {
        Ok(self.finish())
    }
}

/// Implements the traits of the compound values whose members have no names.
macro_rules! unnamed {
    ($($compound:ident::$method:ident;)*) => {$(
        impl $compound for Members<'_> {
            type Ok = u64;
            type Error = Unsupported;

            fn $method<T: Serialize + ?Sized>(&mut self, member: &T) -> Summed<()> {
                self.add(member)
            }

            fn end(self) -> Summed {
                Ok(self.finish())
            }
        }
    )*};
}

unnamed! {
    SerializeSeq::serialize_element;
    SerializeTuple::serialize_element;
    SerializeTupleStruct::serialize_field;
    SerializeTupleVariant::serialize_field;
}

/// Implements the traits of the compound values whose members are named fields.
macro_rules! named {
    ($($compound:ident)*) => {$(
        impl $compound for Members<'_> {
            type Ok = u64;
            type Error = Unsupported;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: Name, value: &T) -> Summed<()> {
                let digest = value.serialize(Adder(self.sums))?;
                Adder(self.sums).assign(name, digest);
                Ok(())
            }

            fn skip_field(&mut self, name: Name) -> Summed<()> {
                // Otherwise a release with another default would seem to have added the field.
                Adder(self.sums).assign(name, 0);
                Ok(())
            }

            fn end(self) -> Summed {
                Ok(self.finish())
            }
        }
    )*};
}

named!(SerializeStruct SerializeStructVariant);
