//! Traits and macros that generate the encoders and decoders of messages and records.
//!
//! Each type is declared as a table of its fields in wire order. A field may name the version that
//! introduced it and a default for older versions.

use alloc::vec::Vec;

use crate::{
    base::cursor::{Cursor, CursorError, put_u64},
    types::{
        BootId, ClusterId, DiskId, GroupId, Incarnation, LogIndex, LogPosition, NodeId, Origin,
        RecoveryEpoch, StageId, Term,
    },
};

/// A value whose encoding is the same in every version.
pub(crate) trait Part: Sized {
    /// Appends the encoding of this value to `out`.
    fn put(&self, out: &mut Vec<u8>);

    /// Decodes one value from the front of `cursor`.
    fn get(cursor: &mut Cursor) -> Result<Self, CursorError>;
}

/// A decoding error, with the field and offset at which it occurred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartError {
    /// The names of the type and the field.
    pub(crate) part: &'static str,
    /// The byte offset from the start of the buffer.
    pub(crate) at: usize,
    pub(crate) fault: CursorError,
}

/// A struct whose list of encoded fields can grow from version to version.
pub(crate) trait Fields: Sized {
    /// Appends the fields that exist in `version`.
    fn put(&self, version: u8, out: &mut Vec<u8>);

    /// Decodes the fields that exist in `version`, and sets the others to their defaults.
    fn get(version: u8, cursor: &mut Cursor) -> Result<Self, PartError>;

    /// Returns whether every field that `version` lacks has its default value.
    fn is_lossless(&self, version: u8) -> bool;

    /// Calls `visit` with the name and encoding of each field of `version`, in wire order.
    fn each(&self, version: u8, visit: &mut dyn FnMut(&'static str, &[u8]));
}

/// Implements [`Part`] for a struct by encoding its fields in order. Syntax:
/// `Type { field; field; }`.
macro_rules! parts {
    ($name:ty { $($field:ident;)* }) => {
        impl $crate::wire::part::Part for $name {
            #[inline]
            fn put(&self, out: &mut ::alloc::vec::Vec<u8>) {
                $($crate::wire::part::Part::put(&self.$field, out);)*
            }

            #[inline]
            fn get(
                cursor: &mut $crate::base::cursor::Cursor,
            ) -> Result<Self, $crate::base::cursor::CursorError> {
                Ok(Self { $($field: $crate::wire::part::Part::get(cursor)?,)* })
            }
        }
    };
}

/// Implements [`Part`] for an enum as a tag byte followed by the variant's fields. Syntax:
/// `Enum { 0 => Variant { field }, … }`.
macro_rules! choice {
    ($name:ty { $($tag:literal => $variant:ident { $($field:tt)* },)* }) => {
        impl $crate::wire::part::Part for $name {
            fn put(&self, out: &mut ::alloc::vec::Vec<u8>) {
                match self {
                    $(choice!(@pattern value, $variant { $($field)* }) => {
                        out.push($tag);
                        choice!(@put out, value, $($field)*);
                    })*
                }
            }

            fn get(
                cursor: &mut $crate::base::cursor::Cursor,
            ) -> Result<Self, $crate::base::cursor::CursorError> {
                match cursor.u8()? {
                    $($tag => Ok(choice!(@get cursor, $variant { $($field)* })),)*
                    other => Err($crate::base::cursor::CursorError::Tag(other)),
                }
            }
        }
    };
    // Write a variant with one unnamed field as `Variant { .0 }`.
    (@pattern $value:ident, $variant:ident { .0 }) => { Self::$variant($value) };
    (@pattern $value:ident, $variant:ident { $($field:ident),* }) => { Self::$variant { $($field),* } };
    (@put $out:ident, $value:ident, .0) => { $crate::wire::part::Part::put($value, $out); };
    (@put $out:ident, $value:ident, $($field:ident),*) => { $($crate::wire::part::Part::put($field, $out);)* };
    (@get $cursor:ident, $variant:ident { .0 }) => {
        Self::$variant($crate::wire::part::Part::get($cursor)?)
    };
    (@get $cursor:ident, $variant:ident { $($field:ident),* }) => {
        Self::$variant { $($field: $crate::wire::part::Part::get($cursor)?),* }
    };
}

/// Implements [`Fields`] for a struct, with the fields in wire order. Syntax:
/// `Type { field; field since 1 or DEFAULT; }`.
///
/// Add new fields at the end, each with the default to use for older versions.
macro_rules! fields {
    ($name:ident { $($field:ident $(since $since:literal or $default:expr)?;)* }) => {
        impl $crate::wire::part::Fields for $name {
            #[inline]
            fn put(&self, version: u8, out: &mut ::alloc::vec::Vec<u8>) {
                let _ = version;
                $($(if version >= $since)? {
                    $crate::wire::part::Part::put(&self.$field, out);
                })*
            }

            #[inline]
            fn get(
                version: u8,
                cursor: &mut $crate::base::cursor::Cursor,
            ) -> Result<Self, $crate::wire::part::PartError> {
                let _ = version;
                Ok(Self {
                    $($field: $(if version < $since { $default } else)? {
                        match $crate::wire::part::Part::get(cursor) {
                            Ok(value) => value,
                            Err(fault) => {
                                return Err($crate::wire::part::PartError {
                                    part: concat!(stringify!($name), ".", stringify!($field)),
                                    at: cursor.at(),
                                    fault,
                                });
                            }
                        }
                    },)*
                })
            }

            fn is_lossless(&self, version: u8) -> bool {
                let _ = version;
                $($(if version < $since && self.$field != $default {
                    return false;
                })?)*
                true
            }

            fn each(&self, version: u8, visit: &mut dyn FnMut(&'static str, &[u8])) {
                let _ = version;
                let mut scratch = ::alloc::vec::Vec::new();
                $($(if version >= $since)? {
                    scratch.clear();
                    $crate::wire::part::Part::put(&self.$field, &mut scratch);
                    visit(concat!(stringify!($name), ".", stringify!($field)), &scratch);
                })*
            }
        }
    };
}

pub(crate) use {choice, fields, parts};

impl Part for u64 {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, *self);
    }

    #[inline]
    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        cursor.u64()
    }
}

impl Part for u32 {
    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, u64::from(*self));
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        Self::try_from(cursor.u64()?).map_err(|_| CursorError::Number)
    }
}

impl Part for DiskId {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.to_le_bytes());
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        cursor.u32_fixed().map(Self)
    }
}

impl Part for u8 {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self);
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        cursor.u8()
    }
}

impl Part for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        cursor.flag()
    }
}

impl<T: Part> Part for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        Ok(if cursor.flag()? { Some(T::get(cursor)?) } else { None })
    }
}

macro_rules! number {
    ($($name:ident)*) => {
        $(impl Part for $name {
            #[inline]
            fn put(&self, out: &mut Vec<u8>) {
                $crate::base::cursor::put_u64(out, self.0);
            }

            #[inline]
            fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
                cursor.u64().map(Self)
            }
        })*
    };
}

#[cfg(feature = "postcard")]
pub(crate) use number;

number! { NodeId Term LogIndex ClusterId GroupId Incarnation BootId StageId }

parts!(LogPosition {
    term;
    index;
});
parts!(RecoveryEpoch {
    number;
    plan_id;
});
parts!(Origin {
    cluster;
    group;
    epoch;
});
