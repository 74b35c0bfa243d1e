//! The nesting limit for deserialization.

use alloc::{string::String, vec::Vec};
use core::fmt;

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use super::{Nested, Nesting, Observer, TOO_DEEP};

type Name = &'static str;
type Names = &'static [&'static str];

fn enter<X: Observer, E: Error>(nesting: Nesting<X>, levels: u32) -> Result<Nesting<X>, E> {
    nesting.deeper(levels).ok_or_else(|| E::custom(TOO_DEEP))
}

/// Forwards methods whose value contains no nested value.
macro_rules! scalars {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
            self.inner.$method(visitor)
        }
    )*};
}

/// Forwards methods that read a compound value, which counts as `$cost` levels against the nesting
/// limit.
macro_rules! compounds {
    ($($cost:literal $method:ident($($name:ident: $type:ty),*);)*) => {$(
        fn $method<V: Visitor<'de>>(
            self,
            $($name: $type,)*
            visitor: V,
        ) -> Result<V::Value, D::Error> {
            let nesting = enter::<X, D::Error>(self.nesting, $cost)?;
            self.inner.$method($($name,)* nesting.wrap(visitor))
        }
    )*};
}

impl<'de, D: Deserializer<'de>, X: Observer> Deserializer<'de> for Nested<D, X> {
    type Error = D::Error;

    scalars! {
        deserialize_bool deserialize_char deserialize_f32 deserialize_f64
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
        deserialize_str deserialize_string deserialize_bytes deserialize_byte_buf
        deserialize_unit deserialize_identifier deserialize_ignored_any
    }

    compounds! {
        0 deserialize_newtype_struct(name: Name);
        0 deserialize_tuple(len: usize);
        0 deserialize_tuple_struct(name: Name, len: usize);
        0 deserialize_struct(name: Name, fields: Names);
        0 deserialize_unit_struct(name: Name);
        0 deserialize_option(); // `visit_some` counts this level.
        1 deserialize_seq();
        1 deserialize_map();
        1 deserialize_enum(name: Name, variants: Names);
        1 deserialize_any();
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Forwards the methods that visit a value without nested values.
macro_rules! visits {
    ($($method:ident($($name:ident: $type:ty)?);)*) => {$(
        fn $method<E: Error>(self $(, $name: $type)?) -> Result<V::Value, E> {
            self.inner.$method($($name)?)
        }
    )*};
}

impl<'de, V: Visitor<'de>, X: Observer> Visitor<'de> for Nested<V, X> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    visits! {
        visit_none(); visit_unit(); visit_bool(value: bool);
        visit_i64(value: i64); visit_i128(value: i128);
        visit_u64(value: u64); visit_u128(value: u128);
        visit_f32(value: f32); visit_f64(value: f64);
        visit_str(value: &str); visit_borrowed_str(value: &'de str); visit_string(value: String);
        visit_bytes(value: &[u8]); visit_borrowed_bytes(value: &'de [u8]);
        visit_byte_buf(value: Vec<u8>);
    }

    fn visit_some<D: Deserializer<'de>>(self, inner: D) -> Result<V::Value, D::Error> {
        let nesting = enter::<X, D::Error>(self.nesting, 1)?;
        self.inner.visit_some(nesting.wrap(inner))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, inner: D) -> Result<V::Value, D::Error> {
        self.inner.visit_newtype_struct(self.nesting.wrap(inner))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, inner: A) -> Result<V::Value, A::Error> {
        self.inner.visit_seq(self.nesting.wrap(inner))
    }

    fn visit_map<A: MapAccess<'de>>(self, inner: A) -> Result<V::Value, A::Error> {
        self.inner.visit_map(self.nesting.wrap(inner))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, inner: A) -> Result<V::Value, A::Error> {
        self.inner.visit_enum(self.nesting.wrap(inner))
    }
}

impl<'de, S: DeserializeSeed<'de>, X: Observer> DeserializeSeed<'de> for Nested<S, X> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, inner: D) -> Result<S::Value, D::Error> {
        self.inner.deserialize(self.nesting.wrap(inner))
    }
}

impl<'de, A: SeqAccess<'de>, X: Observer> SeqAccess<'de> for Nested<A, X> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_element_seed(self.nesting.wrap(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, A: MapAccess<'de>, X: Observer> MapAccess<'de> for Nested<A, X> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_key_seed(self.nesting.wrap(seed))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.next_value_seed(self.nesting.wrap(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, A: EnumAccess<'de>, X: Observer> EnumAccess<'de> for Nested<A, X> {
    type Error = A::Error;
    type Variant = Nested<A::Variant, X>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        let found = self.inner.variant_seed(seed);
        let (tag, variant) = found.inspect_err(|_| self.nesting.observer.on_unknown_variant())?;
        Ok((tag, self.nesting.wrap(variant)))
    }
}

impl<'de, D: VariantAccess<'de>, X: Observer> VariantAccess<'de> for Nested<D, X> {
    type Error = D::Error;

    fn unit_variant(self) -> Result<(), D::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, D::Error> {
        self.inner.newtype_variant_seed(self.nesting.wrap(seed))
    }

    compounds! {
        0 tuple_variant(len: usize);
        0 struct_variant(fields: Names);
    }
}
