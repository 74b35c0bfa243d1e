//! The items that CBOR consists of, and a walk over them that needs no type.

use alloc::vec::Vec;

/// The tag for a `Some` whose content is blank. Without it, `Some(None)` would be read as `None`, and
/// code that does not know a field would take `Some(0)` for its default.
pub(super) const SOME: [u8; 3] = [0xd9, 0xd3, 0x4f];
/// The tag of RFC 8746 for an array of `u8` that is packed into a byte string.
pub(super) const PACKED: [u8; 2] = [0xd8, 0x40];
pub(super) const NULL: u8 = 0xf6;
/// The end of a container that does not state its length.
pub(super) const BREAK: u8 = 0xff;

/// Returns whether `bytes` begin with a *blank* item: null, false, zero, or an empty text, array or map.
/// A field that is left out usually has such a value, so dropping one loses nothing.
#[inline]
pub(super) const fn is_blank(bytes: &[u8]) -> bool {
    matches!(
        bytes,
        [0x00 | 0x40 | 0x60 | 0x80 | 0xa0 | 0xf4 | 0xf6, ..]
            | [0xfa, 0, 0, 0, 0, ..]
            | [0xfb, 0, 0, 0, 0, 0, 0, 0, 0, ..]
    )
}

/// If `bytes` begin with a text of less than 24 bytes, returns its content and the rest.
#[inline]
pub(super) fn split_short_text(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let [head @ 0x60..0x78, rest @ ..] = bytes else { return None };
    rest.split_at_checked(usize::from(head & 0x1f))
}

/// The kinds of items between which a reader may convert.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Integer,
    Bytes,
    Text,
    Array,
    Map,
    Float32,
    Float64,
    /// The tag [`SOME`].
    Some,
    /// A boolean, a null, or bytes that no writer produces.
    Simple,
    /// The key of a map's entry, if it is a text.
    TextKey,
    /// The key of a map's entry, if it is no text.
    OtherKey,
}

impl Kind {
    pub(super) const COUNT: usize = Self::OtherKey as usize + 1;

    /// Returns the kind of the item with which `bytes` begin, regardless of whether it is a key.
    #[inline]
    pub(super) const fn of(bytes: &[u8]) -> Self {
        match bytes {
            [0x00..=0x3f | 0xc2 | 0xc3, ..] => Self::Integer,
            [0x40..=0x5f, ..] => Self::Bytes,
            [0x60..=0x7f, ..] => Self::Text,
            [0x80..=0x9f, ..] | [0xd8, 0x40, ..] => Self::Array,
            [0xa0..=0xbf, ..] => Self::Map,
            [0xd9, 0xd3, 0x4f, ..] => Self::Some,
            [0xfa, ..] => Self::Float32,
            [0xfb, ..] => Self::Float64,
            _ => Self::Simple,
        }
    }
}

/// A set of kinds.
#[derive(Clone, Copy, Default)]
pub(super) struct Kinds(u16);

impl Kinds {
    pub(super) const fn insert(&mut self, kind: Kind) {
        self.0 |= 1 << kind as u16;
    }

    pub(super) const fn clear(&mut self) {
        self.0 = 0;
    }

    pub(super) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns whether the set has the kind whose discriminant is `position`.
    pub(super) const fn has_position(self, position: usize) -> bool {
        (self.0 >> position) & 1 == 1
    }

    /// Adds the kinds that JSON lacks, so that the losses of two views can be compared.
    pub(super) const fn or_ambiguous(mut self) -> Self {
        self.insert(Kind::Some);
        self.insert(Kind::Bytes);
        self.insert(Kind::OtherKey);
        self
    }
}

/// A tag, a scalar, a whole string, or the head of a container.
pub(super) struct Token<'a> {
    pub(super) bytes: &'a [u8],
    /// The content of a text or a byte string.
    pub(super) content: &'a [u8],
    /// The number of containers around the token.
    pub(super) depth: usize,
    pub(super) is_key: bool,
}

/// Yields the tokens of the first item in some bytes. It ends early if they are malformed.
pub(super) struct Tokens<'a> {
    rest: &'a [u8],
    /// The containers around the next token, outermost first.
    containers: Vec<Container>,
    is_complete: bool,
}

struct Container {
    is_map: bool,
    /// The number of items that have begun, including keys.
    begun: u64,
    /// The number of all items, or `None` if [`BREAK`] ends the container.
    length: Option<u64>,
}

impl<'a> Tokens<'a> {
    pub(super) const fn of(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, containers: Vec::new(), is_complete: false }
    }

    /// Returns the bytes after the first item, unless that is malformed or has more than `levels`.
    pub(super) fn skip_item(bytes: &'a [u8], levels: u32) -> Option<&'a [u8]> {
        let mut tokens = Self::of(bytes);
        let is_shallow = tokens.all(|token| token.depth <= levels as usize);
        (is_shallow && tokens.is_complete).then_some(tokens.rest)
    }

    /// Leaves the containers that have ended.
    fn close_containers(&mut self) {
        while let Some(innermost) = self.containers.last() {
            match (innermost.length, self.rest) {
                (None, [BREAK, rest @ ..]) => self.rest = rest,
                (Some(length), _) if length == innermost.begun => {}
                _ => return,
            }
            self.containers.pop();
        }
        self.is_complete = true;
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        use cbor4ii::core::major::{ARRAY, BYTES, MAP, STRING, TAG};

        if self.is_complete {
            return None;
        }
        let (major, argument, after_head) = split_head(self.rest)?;
        let content_len = if matches!(major, BYTES | STRING) { argument? } else { 0 };
        let (content, rest) = after_head.split_at_checked(content_len.try_into().ok()?)?;
        let bytes = self.rest.get(..self.rest.len().checked_sub(rest.len())?)?;
        self.rest = rest;

        let depth = self.containers.len();
        let mut token = Token { bytes, content, depth, is_key: false };
        if major == TAG {
            return Some(token); // A tag takes no place in its container.
        }

        if let Some(container) = self.containers.last_mut() {
            token.is_key = container.is_map && container.begun.is_multiple_of(2);
            container.begun = container.begun.saturating_add(1);
        }
        if matches!(major, ARRAY | MAP) {
            let is_map = major == MAP;
            let length = argument.map(|count| count.saturating_mul(if is_map { 2 } else { 1 }));
            self.containers.push(Container { is_map, begun: 0, length });
        }
        self.close_containers();
        Some(token)
    }
}

/// Returns the major type of the first item, the number or length that it states, and the rest.
fn split_head(bytes: &[u8]) -> Option<(u8, Option<u64>, &[u8])> {
    let (initial, rest) = bytes.split_first()?;
    let major = initial >> 5;
    let argument_len = match initial & 0x1f {
        small @ 0..24 => return Some((major, Some(small.into()), rest)),
        24 => 1,
        25 => 2,
        26 => 4,
        27 => 8,
        _ if matches!(initial, 0x9f | 0xbf) => return Some((major, None, rest)),
        _ => return None,
    };

    let (argument, rest) = rest.split_at_checked(argument_len)?;
    let argument = argument.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte));
    Some((major, Some(argument), rest))
}
