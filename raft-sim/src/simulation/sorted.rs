//! Serializes the hash tables in a value in a fixed order.
//!
//! Equal values then have the same bytes and the same JSON in every process, so that a run repeats
//! and an explanation points only at real differences.

use std::{any::type_name, fmt::Display};

use raft_core::rsm::serde_format::{is_unordered_collection, value_digest};
use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

/// A value whose hash tables are serialized in the order of the digests of their keys.
pub(super) struct Sorted<T>(pub(super) T);

impl<T: Serialize> Serialize for Sorted<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(Sorting(serializer))
    }
}

/// A serializer, or one of its compound values, that wraps every member in [`Sorted`].
struct Sorting<S>(S);

/// Other maps keep their order, because it can be a part of the value, as in an `IndexMap`.
fn is_hash_map<T>() -> bool {
    type_name::<T>().split('<').next().is_some_and(|path| path.ends_with("HashMap"))
}

type Name = &'static str;

/// Implements the methods for values without members.
macro_rules! leaves {
    ($($method:ident($($argument:ident: $type:ty),*);)*) => {$(
        fn $method(self, $($argument: $type),*) -> Result<S::Ok, S::Error> {
            self.0.$method($($argument),*)
        }
    )*};
}

/// Implements the methods for values with one member.
macro_rules! wrappers {
    ($($method:ident($($argument:ident: $type:ty),*);)*) => {$(
        fn $method<T>(self, $($argument: $type,)* value: &T) -> Result<S::Ok, S::Error>
        where
            T: Serialize + ?Sized,
        {
            self.0.$method($($argument,)* &Sorted(value))
        }
    )*};
}

/// Implements the methods that begin a compound value.
macro_rules! compounds {
    ($($method:ident($($argument:ident: $type:ty),*) -> $compound:ident;)*) => {$(
        type $compound = Sorting<S::$compound>;

        fn $method(self, $($argument: $type),*) -> Result<Self::$compound, S::Error> {
            self.0.$method($($argument),*).map(Sorting)
        }
    )*};
}

impl<S: Serializer> Serializer for Sorting<S> {
    type Ok = S::Ok;
    type Error = S::Error;

    leaves! {
        serialize_bool(value: bool);
        serialize_i8(value: i8);
        serialize_i16(value: i16);
        serialize_i32(value: i32);
        serialize_i64(value: i64);
        serialize_i128(value: i128);
        serialize_u8(value: u8);
        serialize_u16(value: u16);
        serialize_u32(value: u32);
        serialize_u64(value: u64);
        serialize_u128(value: u128);
        serialize_f32(value: f32);
        serialize_f64(value: f64);
        serialize_char(value: char);
        serialize_str(value: &str);
        serialize_bytes(value: &[u8]);
        serialize_none();
        serialize_unit();
        serialize_unit_struct(name: Name);
        serialize_unit_variant(name: Name, index: u32, variant: Name);
    }

    wrappers! {
        serialize_some();
        serialize_newtype_struct(name: Name);
        serialize_newtype_variant(name: Name, index: u32, variant: Name);
    }

    compounds! {
        serialize_seq(len: Option<usize>) -> SerializeSeq;
        serialize_tuple(len: usize) -> SerializeTuple;
        serialize_tuple_struct(name: Name, len: usize) -> SerializeTupleStruct;
        serialize_tuple_variant(name: Name, index: u32, variant: Name, len: usize)
            -> SerializeTupleVariant;
        serialize_map(len: Option<usize>) -> SerializeMap;
        serialize_struct(name: Name, len: usize) -> SerializeStruct;
        serialize_struct_variant(name: Name, index: u32, variant: Name, len: usize)
            -> SerializeStructVariant;
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Result<S::Ok, S::Error> {
        if !is_unordered_collection::<I>() {
            return self.0.collect_seq(elements.into_iter().map(Sorted));
        }

        let mut elements: Vec<_> = elements.into_iter().collect();
        elements.sort_by_cached_key(|element| value_digest(element).ok());
        self.0.collect_seq(elements.into_iter().map(Sorted))
    }

    fn collect_map<K, V, I>(self, entries: I) -> Result<S::Ok, S::Error>
    where
        K: Serialize,
        V: Serialize,
        I: IntoIterator<Item = (K, V)>,
    {
        let mut entries: Vec<_> = entries.into_iter().collect();
        if is_hash_map::<I>() {
            entries.sort_by_cached_key(|(key, _)| value_digest(key).ok());
        }
        self.0.collect_map(entries.into_iter().map(|(key, value)| (Sorted(key), Sorted(value))))
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.0.collect_str(value)
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }
}

/// Implements the traits of the compound values.
macro_rules! members {
    ($($compound:ident { $($method:ident($($key:ident)?)),* })*) => {$(
        impl<S: $compound> $compound for Sorting<S> {
            type Ok = S::Ok;
            type Error = S::Error;

            $(fn $method<T>(&mut self, $($key: Name,)? value: &T) -> Result<(), S::Error>
            where
                T: Serialize + ?Sized,
            {
                self.0.$method($($key,)? &Sorted(value))
            }

            $(fn skip_field(&mut self, $key: Name) -> Result<(), S::Error> {
                self.0.skip_field($key)
            })?)*

            fn end(self) -> Result<S::Ok, S::Error> {
                self.0.end()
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

#[cfg(test)]
#[expect(clippy::disallowed_types, reason = "the test is about their order")]
mod tests {
    use std::collections::{BTreeMap, HashMap, HashSet};

    use super::Sorted;

    #[test]
    fn only_hash_tables_change_their_order() {
        let bytes = || {
            let map: HashMap<u8, HashSet<u8>> = (0..20).map(|n| (n, (0..n).collect())).collect();
            postcard::to_vec(&Sorted(Some(vec![map]))).unwrap()
        };
        assert_eq!(bytes(), bytes());

        let ordered: BTreeMap<u8, Vec<u8>> = (0..20).map(|n| (n, (0..n).collect())).collect();
        assert_eq!(postcard::to_vec(&Sorted(&ordered)), postcard::to_vec(&ordered));
    }
}
