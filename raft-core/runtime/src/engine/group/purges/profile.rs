//! Sorts commands into kinds, by the names that serde reports for them.

use std::{collections::BTreeSet, fmt};

use serde::{Serialize, Serializer, ser};

use crate::boundary::contain;

/// The names of the variants and fields that occur in a command, at any depth.
pub(super) type Kind = BTreeSet<&'static str>;

#[derive(Default)]
pub(in crate::engine::group) struct Profile {
    pub(super) kind: Kind,
    /// The approximate size of the command's data, in bytes.
    pub(super) size: usize,
}

impl Profile {
    pub(in crate::engine::group) fn of(command: &impl Serialize) -> Self {
        let mut profile = Self::default();
        // A command that cannot be serialized is rejected when it is proposed.
        let _ = contain(|| command.serialize(&mut profile));
        profile
    }

    fn name(&mut self, name: &'static str) -> Result<&mut Self, fmt::Error> {
        self.kind.insert(name);
        Ok(self)
    }

    const fn data(&mut self, bytes: usize) -> fmt::Result {
        self.size = self.size.saturating_add(bytes);
        Ok(())
    }
}

macro_rules! scalars {
    ($($method:ident($type:ty))*) => {$(
        fn $method(self, _: $type) -> fmt::Result {
            self.data(size_of::<$type>())
        }
    )*};
}

type Name = &'static str;

impl Serializer for &mut Profile {
    type Ok = ();
    type Error = fmt::Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64) serialize_char(char)
    }

    fn serialize_bool(self, value: bool) -> fmt::Result {
        self.name(if value { "true" } else { "false" })?.data(1)
    }

    fn serialize_str(self, value: &str) -> fmt::Result {
        self.data(value.len())
    }

    fn serialize_bytes(self, value: &[u8]) -> fmt::Result {
        self.data(value.len())
    }

    fn serialize_none(self) -> fmt::Result {
        self.name("None").map(drop)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> fmt::Result {
        value.serialize(self.name("Some")?)
    }

    fn serialize_unit(self) -> fmt::Result {
        Ok(())
    }

    fn serialize_unit_struct(self, _: Name) -> fmt::Result {
        Ok(())
    }

    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> fmt::Result {
        self.name(variant).map(drop)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> fmt::Result {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T>(self, _: Name, _: u32, variant: Name, value: &T) -> fmt::Result
    where
        T: Serialize + ?Sized,
    {
        value.serialize(self.name(variant)?)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, fmt::Error> {
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, fmt::Error> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: Name, _: usize) -> Result<Self, fmt::Error> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Result<Self, fmt::Error> {
        self.name(variant)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self, fmt::Error> {
        Ok(self)
    }

    fn serialize_struct(self, _: Name, _: usize) -> Result<Self, fmt::Error> {
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Result<Self, fmt::Error> {
        self.name(variant)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! compounds {
    ($($trait:ident: $($method:ident($($field:ident)?))*;)*) => {$(
        impl ser::$trait for &mut Profile {
            type Ok = ();
            type Error = fmt::Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($field: Name,)? value: &T) -> fmt::Result {
                $(self.name($field)?;)?
                value.serialize(&mut **self)
            })*

            fn end(self) -> fmt::Result {
                Ok(())
            }
        }
    )*};
}

compounds! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key() serialize_value();
    SerializeStruct: serialize_field(field);
    SerializeStructVariant: serialize_field(field);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_depends_on_nested_variants_and_not_on_data() {
        let kind = |tenant: &str, value: Option<u8>| Profile::of(&(tenant, [value])).kind;
        assert_eq!(kind("a", Some(1)), kind("other", Some(2)));
        assert_ne!(kind("a", Some(1)), kind("a", None));
    }
}
