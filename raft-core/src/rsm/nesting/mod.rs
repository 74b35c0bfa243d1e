//! Postcard with a limit on how deeply values are nested.
//!
//! Serde handles a recursive type by recursion, so a few kilobytes of input can overflow the stack,
//! which aborts the process. The adapters in this module count each enum, `Some`, sequence and map
//! as one level, because a finite value of a recursive type must pass through one of these.

use alloc::vec::Vec;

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

/// Wraps a part of serde's data model, and fails once the value nests more than `levels` deep.
struct DepthLimiter<T> {
    inner: T,
    levels: u32,
}

impl<T> DepthLimiter<T> {
    /// Returns how many more levels of nesting are allowed inside an enum, `Some`, sequence or map,
    /// or `None` if the limit is reached.
    const fn deeper(&self) -> Option<u32> {
        self.levels.checked_sub(1)
    }
}

const TOO_DEEP: &str = "the value is nested too deeply";

/// Like [`postcard::to_extend`], but fails with `SerdeSerCustom` beyond `levels` of nesting.
pub(super) fn to_extend(
    value: &impl Serialize,
    out: Vec<u8>,
    levels: u32,
) -> postcard::Result<Vec<u8>> {
    postcard::to_extend(&DepthLimiter { inner: value, levels }, out)
}

/// Like [`postcard::to_allocvec`], with the limit of [`to_extend`].
pub(crate) fn to_allocvec(value: &impl Serialize, levels: u32) -> postcard::Result<Vec<u8>> {
    postcard::to_allocvec(&DepthLimiter { inner: value, levels })
}

/// Like [`postcard::take_from_bytes`], but fails with `SerdeDeCustom` beyond `levels` of nesting.
pub(crate) fn take_from_bytes<T: DeserializeOwned>(
    bytes: &[u8],
    levels: u32,
) -> postcard::Result<(T, &[u8])> {
    let mut deserializer = postcard::Deserializer::from_bytes(bytes);
    let value = T::deserialize(DepthLimiter { inner: &mut deserializer, levels })?;
    Ok((value, deserializer.finalize()?))
}

#[cfg(test)]
mod tests {
    use alloc::{boxed::Box, collections::BTreeMap, string::String, vec};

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
        let bytes = postcard::to_allocvec(&tree).unwrap();
        // Five enums, one `Some`, one sequence and one map.
        assert_eq!(to_extend(&tree, Vec::new(), 8), Ok(bytes.clone()));
        assert_eq!(to_extend(&tree, Vec::new(), 7), Err(postcard::Error::SerdeSerCustom));
        assert_eq!(take_from_bytes::<Tree>(&bytes, 7), Err(postcard::Error::SerdeDeCustom));
        assert_eq!(take_from_bytes(&bytes, 8), Ok((tree, &[][..])));
    }
}
