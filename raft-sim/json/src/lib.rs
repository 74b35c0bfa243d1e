//! JSON values whose objects keep the order of their fields.
//!
//! Traces, schedules and reports are read by people, so their most important fields come first.
//! The feature `preserve_order` of `serde_json` has the same effect, but Cargo would enable it for
//! the application too, whose state machine would then iterate differently in tests. This package
//! therefore has its own [`Value`], and leaves all parsing and printing to `serde_json`.

pub use serde_json::{
    Deserializer, Error, Number, Result, from_reader, from_slice, from_str, to_string,
    to_string_pretty, to_vec, to_vec_pretty, to_writer,
};

pub use self::{
    from_value::from_value,
    to_value::to_value,
    value::{Index, Value},
};

mod from_value;
mod to_value;
mod value;

/// The fields of an object, in the order in which they were inserted.
pub type Map<K, V> = indexmap::IndexMap<K, V>;

/// Builds a [`Value`] from JSON, in which a key or a value may be a Rust expression.
///
/// # Panics
/// Panics if [`to_value`] fails for an expression.
#[macro_export]
macro_rules! json {
    (@array [$($done:expr,)*]) => { ::std::vec![$($done),*] };
    (@array [$($done:expr,)*] $next:tt $(, $($rest:tt)*)?) => {
        $crate::json!(@array [$($done,)* $crate::json!($next),] $($($rest)*)?)
    };
    (@array [$($done:expr,)*] $next:expr $(, $($rest:tt)*)?) => {
        $crate::json!(@array [$($done,)* $crate::json!($next),] $($($rest)*)?)
    };

    // The parentheses collect the tokens of a key, because no colon may follow an expression.
    (@object $map:ident ()) => {};
    (@object $map:ident ($($key:tt)+) : $value:tt $(, $($rest:tt)*)?) => {
        $map.insert(($($key)+).into(), $crate::json!($value));
        $crate::json!(@object $map () $($($rest)*)?);
    };
    (@object $map:ident ($($key:tt)+) : $value:expr $(, $($rest:tt)*)?) => {
        $map.insert(($($key)+).into(), $crate::json!($value));
        $crate::json!(@object $map () $($($rest)*)?);
    };
    (@object $map:ident ($($key:tt)*) $next:tt $($rest:tt)*) => {
        $crate::json!(@object $map ($($key)* $next) $($rest)*);
    };

    (null) => { $crate::Value::Null };
    ([$($elements:tt)*]) => { $crate::Value::Array($crate::json!(@array [] $($elements)*)) };
    ({}) => { $crate::Value::Object($crate::Map::new()) };
    ({$($fields:tt)+}) => {
        $crate::Value::Object({
            let mut map = $crate::Map::new();
            $crate::json!(@object map () $($fields)+);
            map
        })
    };
    ($value:expr) => { $crate::to_value(&$value).expect("the value has a form in JSON") };
}
