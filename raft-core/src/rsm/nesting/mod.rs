//! Adapters between serde's types and postcard, which limit how deeply values are nested.
//!
//! Serde handles a recursive type by recursion, so a few kilobytes of input can overflow the stack,
//! which aborts the process. The adapters in this module count each enum, `Some`, sequence and map
//! as one level, because a finite value of a recursive type must pass through one of these. The
//! reader and the writer of CBOR count the same levels themselves.

use alloc::vec::Vec;

use postcard::{DeserializerError, SerializerError, UnexpectedEnd};
use serde::{Serialize, de::DeserializeOwned};

mod de;
mod ser;

/// The nesting limit of a command that is being proposed.
pub(super) const COMMAND_DEPTH_MAX: u32 = 256;
/// The nesting limit of a command in the log and of a cached reply. It is higher than
/// [`COMMAND_DEPTH_MAX`], because earlier releases appended commands without a limit.
pub(crate) const LOGGED_DEPTH_MAX: u32 = 1_024;
/// The nesting limit of a state machine's state, which many commands may have built up.
pub(super) const STATE_DEPTH_MAX: u32 = 4_096;

const TOO_DEEP: &str = "the value is nested too deeply";

/// Returns whether `T` is a set. Serde's data model has no sets, so only the name of the type tells.
pub(super) fn is_set<T>() -> bool {
    // Unlike the search of a `str`, this loop can be evaluated by the compiler.
    let name = core::any::type_name::<T>().as_bytes();
    name.split(|byte| *byte == b'<').next().is_some_and(|path| path.ends_with(b"Set"))
}

/// Observes the reading of a value.
pub(super) trait Observer: Copy {
    /// Called when an enum does not know the variant that was read.
    fn on_unknown_variant(self) {}
}

impl Observer for () {}

/// The state that the adapters pass down into a value.
#[derive(Clone, Copy)]
pub(super) struct Nesting<X> {
    /// The number of levels that may still be entered.
    pub(super) levels: u32,
    pub(super) observer: X,
}

impl<X: Observer> Nesting<X> {
    /// Applies the limit to a value, a serializer or a deserializer.
    pub(super) const fn wrap<T>(self, inner: T) -> Nested<T, X> {
        Nested { inner, nesting: self }
    }

    /// Returns the state inside `levels` more levels, or `None` if that exceeds the limit.
    fn deeper(self, levels: u32) -> Option<Self> {
        Some(Self { levels: self.levels.checked_sub(levels)?, ..self })
    }
}

/// Wraps a part of serde's data model, and fails once the value is nested too deeply.
pub(super) struct Nested<T, X> {
    inner: T,
    nesting: Nesting<X>,
}

/// The error of postcard when it writes to a vector.
type WriteError = SerializerError<!, !>;
/// The error of postcard when it reads from a slice.
pub(super) type ReadError = DeserializerError<UnexpectedEnd, !>;

/// Like [`postcard::to_vec`], but fails with `Custom` beyond `levels` of nesting.
pub(crate) fn to_vec(value: &impl Serialize, levels: u32) -> Result<Vec<u8>, WriteError> {
    postcard::to_vec(&Nesting { levels, observer: () }.wrap(value))
}

/// Like [`postcard::take_from_bytes`], but fails with `Custom` beyond `levels` of nesting.
pub(crate) fn take_from_bytes<T: DeserializeOwned>(
    bytes: &[u8],
    levels: u32,
) -> Result<(T, &[u8]), ReadError> {
    take_observed(bytes, Nesting { levels, observer: () })
}

/// Like [`take_from_bytes`], but also calls an observer.
pub(super) fn take_observed<T: DeserializeOwned>(
    bytes: &[u8],
    nesting: Nesting<impl Observer>,
) -> Result<(T, &[u8]), ReadError> {
    let mut deserializer = postcard::Deserializer::from_bytes(bytes);
    let value = T::deserialize(nesting.wrap(&mut deserializer))?;
    Ok((value, deserializer.finalize()?))
}

#[cfg(test)]
mod tests {
    use alloc::{boxed::Box, collections::BTreeMap, string::String, vec};
    use core::{assert_matches, fmt};

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Wrapper(Tree);

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Tree {
        Leaf,
        Newtype(Box<Wrapper>),
        Tuple(i128, Option<Box<Self>>),
        Struct { name: String, children: Vec<(char, Self)> },
        Map(BTreeMap<u8, Self>),
    }

    #[test]
    fn writing_and_reading_agree_on_the_depth_and_keep_the_bytes() {
        let map = Tree::Map(BTreeMap::from([(1, Tree::Leaf)]));
        let inner = Tree::Struct { name: "x".into(), children: vec![('y', map)] };
        let tree = Tree::Newtype(Box::new(Wrapper(Tree::Tuple(-5, Some(Box::new(inner))))));
        let bytes = postcard::to_vec(&tree).unwrap();

        // Five enums, one `Some`, one sequence and one map.
        assert_eq!(to_vec(&tree, 8), Ok(bytes.clone()));
        assert_matches!(to_vec(&tree, 7), Err(WriteError::Custom(_)));
        assert_matches!(take_from_bytes::<Tree>(&bytes, 7), Err(ReadError::Custom(_)));
        assert_eq!(take_from_bytes(&bytes, 8), Ok((tree, &[][..])));
    }

    #[test]
    fn a_text_whose_formatting_fails_is_not_written_in_part() {
        let text = fmt::from_fn(|out| {
            out.write_str("the first half")?;
            Err(fmt::Error)
        });

        assert_matches!(to_vec(&format_args!("{text}"), 1), Err(WriteError::Custom(_)));
    }
}
