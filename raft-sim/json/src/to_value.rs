//! Serialization of a [`Value`], and of other types into one.

use serde::ser::{
    Error as _, Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant,
    SerializeTuple, SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

use crate::{Error, Map, Result, Value};

type Name = &'static str;

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        match self {
            Self::Null => out.serialize_unit(),
            Self::Bool(flag) => flag.serialize(out),
            // A `Number` would write a private struct if the application has `arbitrary_precision`.
            Self::Number(number) => match (number.as_u64(), number.as_i64()) {
                (Some(unsigned), _) => unsigned.serialize(out),
                (_, Some(signed)) => signed.serialize(out),
                _ => number.as_f64().unwrap_or(f64::NAN).serialize(out),
            },
            Self::String(text) => text.serialize(out),
            Self::Array(elements) => elements.serialize(out),
            Self::Object(fields) => fields.serialize(out),
        }
    }
}

/// Converts `value` to the JSON that `serde_json` would write for it.
///
/// # Errors
/// Fails if the value's `Serialize` does, if an integer needs more than 64 bits, or if the key of a
/// map is no string, number or boolean.
pub fn to_value(value: impl Serialize) -> Result<Value> {
    value.serialize(Builder)
}

struct Builder;

/// Implements the methods that convert their argument with `From`, by way of the type `$via`.
macro_rules! scalars {
    ($($via:ty: $($method:ident($type:ty))*;)*) => {$($(
        fn $method(self, value: $type) -> Result<Value> {
            Ok(<$via>::from(value).into())
        }
    )*)*};
}

impl Serializer for Builder {
    type Ok = Value;
    type Error = Error;
    type SerializeSeq = Elements;
    type SerializeTuple = Elements;
    type SerializeTupleStruct = Elements;
    type SerializeTupleVariant = Elements;
    type SerializeMap = Fields;
    type SerializeStruct = Fields;
    type SerializeStructVariant = Fields;

    scalars! {
        bool: serialize_bool(bool);
        u64: serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64);
        i64: serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64);
        f64: serialize_f32(f32) serialize_f64(f64);
        String: serialize_char(char) serialize_str(&str);
        Vec<u8>: serialize_bytes(&[u8]);
    }

    fn serialize_u128(self, value: u128) -> Result<Value> {
        u64::try_from(value).map(Value::from).map_err(|_| Error::custom("number out of range"))
    }

    fn serialize_i128(self, value: i128) -> Result<Value> {
        i64::try_from(value).map(Value::from).or_else(|_| self.serialize_u128(value as u128))
    }

    fn serialize_none(self) -> Result<Value> {
        Ok(Value::Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Value> {
        to_value(value)
    }

    fn serialize_unit(self) -> Result<Value> {
        Ok(Value::Null)
    }

    fn serialize_unit_struct(self, _: Name) -> Result<Value> {
        Ok(Value::Null)
    }

    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> Result<Value> {
        Ok(variant.into())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<Value> {
        to_value(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Result<Value> {
        Ok(in_variant(Some(variant), to_value(value)?))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Elements> {
        Ok(Elements::default())
    }

    fn serialize_tuple(self, _: usize) -> Result<Elements> {
        Ok(Elements::default())
    }

    fn serialize_tuple_struct(self, _: Name, _: usize) -> Result<Elements> {
        Ok(Elements::default())
    }

    fn serialize_tuple_variant(self, _: Name, _: u32, variant: Name, _: usize) -> Result<Elements> {
        Ok(Elements { variant: Some(variant), ..Elements::default() })
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Fields> {
        Ok(Fields::default())
    }

    fn serialize_struct(self, _: Name, _: usize) -> Result<Fields> {
        Ok(Fields::default())
    }

    fn serialize_struct_variant(self, _: Name, _: u32, variant: Name, _: usize) -> Result<Fields> {
        Ok(Fields { variant: Some(variant), ..Fields::default() })
    }
}

fn in_variant(variant: Option<Name>, content: Value) -> Value {
    match variant {
        Some(variant) => Value::from_iter([(variant, content)]),
        None => content,
    }
}

/// An array that is being built, possibly as the content of a variant.
#[derive(Default)]
struct Elements {
    variant: Option<Name>,
    elements: Vec<Value>,
}

macro_rules! arrays {
    ($($compound:ident::$method:ident)*) => {$(
        impl $compound for Elements {
            type Ok = Value;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
                self.elements.push(to_value(value)?);
                Ok(())
            }

            fn end(self) -> Result<Value> {
                Ok(in_variant(self.variant, Value::Array(self.elements)))
            }
        }
    )*};
}

arrays! {
    SerializeSeq::serialize_element SerializeTuple::serialize_element
    SerializeTupleStruct::serialize_field SerializeTupleVariant::serialize_field
}

/// An object that is being built, possibly as the content of a variant.
#[derive(Default)]
struct Fields {
    variant: Option<Name>,
    fields: Map<String, Value>,
    /// The key of a map's entry, while its value is awaited.
    key: String,
}

macro_rules! structs {
    ($($compound:ident)*) => {$(
        impl $compound for Fields {
            type Ok = Value;
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: Name, value: &T) -> Result<()> {
                self.serialize_entry(name, value)
            }

            fn end(self) -> Result<Value> {
                SerializeMap::end(self)
            }
        }
    )*};
}

structs!(SerializeStruct SerializeStructVariant);

impl SerializeMap for Fields {
    type Ok = Value;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.key = match to_value(key)? {
            Value::String(text) => text,
            scalar @ (Value::Bool(_) | Value::Number(_)) => scalar.to_string(),
            _ => return Err(Error::custom("key must be a string")),
        };
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.fields.insert(std::mem::take(&mut self.key), to_value(value)?);
        Ok(())
    }

    fn end(self) -> Result<Value> {
        Ok(in_variant(self.variant, Value::Object(self.fields)))
    }
}
