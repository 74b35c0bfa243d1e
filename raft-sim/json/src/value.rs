//! The type [`Value`], with the accessors and conversions of its namesake in `serde_json`.

use std::{fmt, mem, ops, str::FromStr};

use crate::{Map, Number};

/// Any JSON value. Two objects are equal whatever the order of their fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Value {
    /// `null`.
    #[default]
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// An integer or a finite float.
    Number(Number),
    /// A string.
    String(String),
    /// An array.
    Array(Vec<Self>),
    /// An object, whose fields are in the order in which they were inserted.
    Object(Map<String, Self>),
}

/// Defines the methods that return the content of one variant.
macro_rules! contents {
    ($($method:ident($this:ty) -> $type:ty: $variant:ident($content:ident) => $result:expr;)*) => {$(
        #[doc = concat!("Returns the content of a [`Value::", stringify!($variant), "`], if it fits the type.")]
        #[must_use]
        pub fn $method(self: $this) -> Option<$type> {
            let Self::$variant($content) = self else { return None };
            $result
        }
    )*};
}

/// Defines the methods that test for one variant.
macro_rules! tests {
    ($($method:ident: $variant:ident;)*) => {$(
        #[doc = concat!("Returns whether this value is a [`Value::", stringify!($variant), "`].")]
        #[must_use]
        pub const fn $method(&self) -> bool {
            matches!(self, Self::$variant { .. })
        }
    )*};
}

impl Value {
    contents! {
        as_bool(&Self) -> bool: Bool(flag) => Some(*flag);
        as_u64(&Self) -> u64: Number(number) => number.as_u64();
        as_i64(&Self) -> i64: Number(number) => number.as_i64();
        as_f64(&Self) -> f64: Number(number) => number.as_f64();
        as_str(&Self) -> &str: String(text) => Some(text);
        as_array(&Self) -> &Vec<Self>: Array(elements) => Some(elements);
        as_array_mut(&mut Self) -> &mut Vec<Self>: Array(elements) => Some(elements);
        as_object(&Self) -> &Map<String, Self>: Object(fields) => Some(fields);
        as_object_mut(&mut Self) -> &mut Map<String, Self>: Object(fields) => Some(fields);
    }

    tests! {
        is_null: Null;
        is_number: Number;
        is_string: String;
        is_array: Array;
        is_object: Object;
    }

    /// Returns whether this value is an integer that fits into a `u64`.
    #[must_use]
    pub fn is_u64(&self) -> bool {
        self.as_u64().is_some()
    }

    /// Returns a field of an object, or an element of an array.
    pub fn get(&self, index: impl Index) -> Option<&Self> {
        index.find(self)
    }

    /// Like [`Value::get`], but the result can be changed.
    pub fn get_mut(&mut self, index: impl Index) -> Option<&mut Self> {
        index.find_mut(self)
    }

    /// Returns the part at a JSON pointer (RFC 6901), such as `/nodes/0/term`.
    #[must_use]
    pub fn pointer(&self, pointer: &str) -> Option<&Self> {
        steps(pointer)?.try_fold(self, |value, step| match value {
            Self::Array(elements) => elements.get(position(&step)?),
            _ => value.get(step),
        })
    }

    /// Like [`Value::pointer`], but the result can be changed.
    pub fn pointer_mut(&mut self, pointer: &str) -> Option<&mut Self> {
        steps(pointer)?.try_fold(self, |value, step| match value {
            Self::Array(elements) => elements.get_mut(position(&step)?),
            _ => value.get_mut(step),
        })
    }

    /// Returns this value, and leaves [`Value::Null`] in its place.
    pub fn take(&mut self) -> Self {
        mem::take(self)
    }

    /// Sorts the fields of every object in this value by their names.
    pub fn sort_all_objects(&mut self) {
        match self {
            Self::Array(elements) => elements.iter_mut().for_each(Self::sort_all_objects),
            Self::Object(fields) => {
                fields.sort_unstable_keys();
                fields.values_mut().for_each(Self::sort_all_objects);
            }
            _ => {}
        }
    }
}

fn steps(pointer: &str) -> Option<impl Iterator<Item = String>> {
    let mut steps = pointer.split('/');
    steps.next().filter(|start| start.is_empty())?;
    Some(steps.map(|step| step.replace("~1", "/").replace("~0", "~")))
}

/// Parses the step of a pointer into an array, which has no sign and no leading zero.
fn position(step: &str) -> Option<usize> {
    step.parse().ok().filter(|position: &usize| position.to_string() == step)
}

/// Writes compact JSON, or indented JSON with `{:#}`.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let print = if f.alternate() { crate::to_string_pretty } else { crate::to_string };
        f.write_str(&print(self).map_err(|_| fmt::Error)?)
    }
}

impl FromStr for Value {
    type Err = crate::Error;

    fn from_str(text: &str) -> crate::Result<Self> {
        crate::from_str(text)
    }
}

/// The name of a field, or the position of an element.
pub trait Index {
    /// Returns the part of `value` that this index selects.
    fn find<'a>(&self, value: &'a Value) -> Option<&'a Value>;

    /// Like [`Index::find`], but the result can be changed.
    fn find_mut<'a>(&self, value: &'a mut Value) -> Option<&'a mut Value>;

    /// Adds a null field with this name, if `value` is an object without one or is null.
    fn add_to(&self, _value: &mut Value) {}
}

impl Index for usize {
    fn find<'a>(&self, value: &'a Value) -> Option<&'a Value> {
        value.as_array()?.get(*self)
    }

    fn find_mut<'a>(&self, value: &'a mut Value) -> Option<&'a mut Value> {
        value.as_array_mut()?.get_mut(*self)
    }
}

macro_rules! names {
    ($($type:ty),*) => {$(
        impl Index for $type {
            fn find<'a>(&self, value: &'a Value) -> Option<&'a Value> {
                value.as_object()?.get::<str>(self)
            }

            fn find_mut<'a>(&self, value: &'a mut Value) -> Option<&'a mut Value> {
                value.as_object_mut()?.get_mut::<str>(self)
            }

            fn add_to(&self, value: &mut Value) {
                if value.is_null() {
                    *value = Value::Object(Map::new());
                }
                if let Value::Object(fields) = value {
                    fields.entry(self.to_string()).or_default();
                }
            }
        }
    )*};
}

names!(&str, &&str, String, &String);

/// Returns [`Value::Null`] for a part that does not exist.
impl<I: Index> ops::Index<I> for Value {
    type Output = Self;

    fn index(&self, index: I) -> &Self {
        static NULL: Value = Value::Null;
        self.get(index).unwrap_or(&NULL)
    }
}

/// Adds a field that does not exist, and panics if the value can have no such part.
impl<I: Index> ops::IndexMut<I> for Value {
    fn index_mut(&mut self, index: I) -> &mut Self {
        index.add_to(self);
        self.get_mut(index).expect("the value is an object, or an array with this element")
    }
}

/// Implements the conversion from each type, and the comparison with it.
macro_rules! scalars {
    ($($($type:ty),*: $scalar:ident => $value:expr;)*) => {$($(
        impl From<$type> for Value {
            fn from($scalar: $type) -> Self {
                $value
            }
        }

        impl PartialEq<$type> for Value {
            fn eq(&self, other: &$type) -> bool {
                let other = Self::from(<$type>::clone(other));
                *self == other
            }
        }

        impl PartialEq<$type> for &Value {
            fn eq(&self, other: &$type) -> bool {
                **self == *other
            }
        }
    )*)*};
}

scalars! {
    bool: flag => Self::Bool(flag);
    u8, u16, u32, u64, usize, i32, i64: number => Self::Number(number.into());
    f64: number => Number::from_f64(number).map_or(Self::Null, Self::Number);
    String: text => Self::String(text);
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

impl PartialEq<str> for Value {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == Some(other)
    }
}

impl PartialEq<&str> for Value {
    fn eq(&self, other: &&str) -> bool {
        self == *other
    }
}

impl From<Map<String, Self>> for Value {
    fn from(fields: Map<String, Self>) -> Self {
        Self::Object(fields)
    }
}

impl<T: Into<Self>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl<T: Into<Self>> From<Vec<T>> for Value {
    fn from(elements: Vec<T>) -> Self {
        elements.into_iter().collect()
    }
}

impl<T: Into<Self>> FromIterator<T> for Value {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        Self::Array(elements.into_iter().map(Into::into).collect())
    }
}

impl<K: Into<String>, V: Into<Self>> FromIterator<(K, V)> for Value {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(fields: I) -> Self {
        Self::Object(fields.into_iter().map(|(name, value)| (name.into(), value.into())).collect())
    }
}
