//! The nesting limit for serialization.

use alloc::string::String;
use core::fmt::{self, Write};

use serde::ser::{
    Error, Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant,
    SerializeTuple, SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

use super::{Nested, Nesting, Observer, TOO_DEEP};

impl<T: Serialize + ?Sized, X: Observer> Serialize for Nested<&T, X> {
    fn serialize<S: Serializer>(&self, inner: S) -> Result<S::Ok, S::Error> {
        self.inner.serialize(self.nesting.wrap(inner))
    }
}

/// Forwards methods whose argument contains no nested value.
macro_rules! scalars {
    ($($method:ident($($name:ident: $type:ty)?);)*) => {$(
        fn $method(self $(, $name: $type)?) -> Result<S::Ok, S::Error> {
            self.inner.$method($($name)?)
        }
    )*};
}

/// Forwards methods that begin a compound value, which counts as `$cost` levels against the nesting
/// limit.
macro_rules! compounds {
    ($($cost:literal $method:ident($($name:ident: $type:ty),*) -> $compound:ident;)*) => {$(
        type $compound = Nested<S::$compound, X>;

        fn $method(self, $($name: $type),*) -> Result<Self::$compound, S::Error> {
            let nesting = enter::<X, S::Error>(self.nesting, $cost)?;
            Ok(nesting.wrap(self.inner.$method($($name),*)?))
        }
    )*};
}

type Name = &'static str;

fn enter<X: Observer, E: Error>(nesting: Nesting<X>, levels: u32) -> Result<Nesting<X>, E> {
    nesting.deeper(levels).ok_or_else(|| E::custom(TOO_DEEP))
}

impl<S: Serializer, X: Observer> Serializer for Nested<S, X> {
    type Ok = S::Ok;
    type Error = S::Error;

    scalars! {
        serialize_bool(value: bool); serialize_char(value: char);
        serialize_i8(value: i8); serialize_i16(value: i16); serialize_i32(value: i32);
        serialize_i64(value: i64); serialize_i128(value: i128);
        serialize_u8(value: u8); serialize_u16(value: u16); serialize_u32(value: u32);
        serialize_u64(value: u64); serialize_u128(value: u128);
        serialize_f32(value: f32); serialize_f64(value: f64);
        serialize_str(value: &str); serialize_bytes(value: &[u8]);
        serialize_none(); serialize_unit(); serialize_unit_struct(name: Name);
    }

    compounds! {
        1 serialize_seq(len: Option<usize>) -> SerializeSeq;
        1 serialize_map(len: Option<usize>) -> SerializeMap;
        0 serialize_tuple(len: usize) -> SerializeTuple;
        0 serialize_tuple_struct(name: Name, len: usize) -> SerializeTupleStruct;
        0 serialize_struct(name: Name, len: usize) -> SerializeStruct;
        1 serialize_tuple_variant(name: Name, index: u32, variant: Name, len: usize)
            -> SerializeTupleVariant;
        1 serialize_struct_variant(name: Name, index: u32, variant: Name, len: usize)
            -> SerializeStructVariant;
    }

    fn serialize_some<T: Serialize + ?Sized>(self, inner: &T) -> Result<S::Ok, S::Error> {
        let nesting = enter::<X, S::Error>(self.nesting, 1)?;
        self.inner.serialize_some(&nesting.wrap(inner))
    }

    fn serialize_unit_variant(
        self,
        name: Name,
        index: u32,
        variant: Name,
    ) -> Result<S::Ok, S::Error> {
        enter::<X, S::Error>(self.nesting, 1)?;
        self.inner.serialize_unit_variant(name, index, variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: Name,
        inner: &T,
    ) -> Result<S::Ok, S::Error> {
        self.inner.serialize_newtype_struct(name, &self.nesting.wrap(inner))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: Name,
        index: u32,
        variant: Name,
        inner: &T,
    ) -> Result<S::Ok, S::Error> {
        let nesting = enter::<X, S::Error>(self.nesting, 1)?;
        self.inner.serialize_newtype_variant(name, index, variant, &nesting.wrap(inner))
    }

    fn collect_str<T: fmt::Display + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        // Postcard would ignore a failure to format and write a part of the text.
        let mut text = String::new();
        write!(text, "{value}").map_err(S::Error::custom)?;
        self.inner.serialize_str(&text)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements the traits that serialize the members of a compound value.
macro_rules! members {
    ($($compound:ident { $($method:ident($($key:ident)?)),* })*) => {$(
        impl<S: $compound, X: Observer> $compound for Nested<S, X> {
            type Ok = S::Ok;
            type Error = S::Error;

            $(fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($key: Name,)?
                inner: &T,
            ) -> Result<(), S::Error> {
                self.inner.$method($($key,)? &self.nesting.wrap(inner))
            })*

            fn end(self) -> Result<S::Ok, S::Error> {
                self.inner.end()
            }
        }
    )*};
}

members! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key(), serialize_value() }
    SerializeStruct { serialize_field(key) }
    SerializeStructVariant { serialize_field(key) }
}
