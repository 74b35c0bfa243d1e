//! Counts the values in a stream of CBOR, to notice that decoding has dropped some.

use alloc::vec::Vec;

use super::sink::Sink;

// The major types, which are the three highest bits of an item's first byte.
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;

/// The five lowest bits of an item's first byte, which RFC 8949 calls its additional information.
const INFORMATION_MASK: u8 = 0x1f;
/// The five lowest bits of a container that ends with [`BREAK`] instead of stating its length.
const INDEFINITE: u8 = 0x1f;
const FLOAT_32: u8 = 0xfa;
const FLOAT_64: u8 = 0xfb;
const BREAK: u8 = 0xff;

/// Returns whether `bytes` begin with a *blank* item: null, false, zero, or an empty text, array or map.
/// A field that is left out usually has such a value, so dropping one loses nothing.
pub(super) fn is_blank(bytes: &[u8]) -> bool {
    matches!(
        bytes,
        [0x00 | 0x40 | 0x60 | 0x80 | 0xa0 | 0xf4 | 0xf6, ..]
            | [0xfa, 0, 0, 0, 0, ..]
            | [0xfb, 0, 0, 0, 0, 0, 0, 0, 0, ..]
    )
}

/// The number of values in the bytes so far that are not [blank](is_blank), without the keys of maps.
#[derive(Default)]
pub(super) struct Census {
    values: u64,
    /// The containers around the current item, outermost first.
    containers: Vec<Container>,
    /// The first byte of the current item.
    initial: u8,
    /// The number or length in the head of the current item, as far as it has been read.
    argument: u64,
    argument_bytes_left: u8,
    content_bytes_left: u64,
}

struct Container {
    is_map: bool,
    /// The number of items that have begun, including keys.
    begun: u64,
    /// The number of all items, or `None` if [`BREAK`] ends the container.
    length: Option<u64>,
}

impl Census {
    pub(super) fn of(bytes: &[u8]) -> Self {
        let mut census = Self::default();
        census.put(bytes);
        census
    }

    /// Returns whether these bytes can contain everything that `original` has counted.
    pub(super) const fn covers(&self, original: &Self) -> bool {
        self.values >= original.values
    }

    fn push_to_head(&mut self, byte: u8) {
        if let Some(left) = self.argument_bytes_left.checked_sub(1) {
            self.argument = (self.argument << 8) | u64::from(byte);
            self.argument_bytes_left = left;
        } else {
            self.begin_head(byte);
        }

        if self.argument_bytes_left == 0 {
            self.end_head();
        }
    }

    fn begin_head(&mut self, initial: u8) {
        let information = initial & INFORMATION_MASK;
        self.initial = initial;
        self.argument = if information < 24 { information.into() } else { 0 };
        self.argument_bytes_left = match information {
            24 => 1,
            25 => 2,
            26 => 4,
            27 => 8,
            _ => 0,
        };
    }

    fn end_head(&mut self) {
        while self
            .containers
            .last()
            .is_some_and(|innermost| innermost.length == Some(innermost.begun))
        {
            self.containers.pop();
        }

        let major = self.initial >> 5;
        if self.initial == BREAK {
            self.containers.pop();
        } else if major == TAG {
            // A tag marks a `Some` or a large integer. It takes no place in its container.
            self.values = self.values.saturating_add(1);
        } else {
            self.count_item();
            self.begin_content(major);
        }
    }

    fn count_item(&mut self) {
        if let Some(container) = self.containers.last_mut() {
            let is_key = container.is_map && container.begun.is_multiple_of(2);
            container.begun = container.begun.saturating_add(1);
            if is_key {
                return;
            }
        }

        let is_blank_item = match self.initial {
            FLOAT_32 | FLOAT_64 => self.argument == 0,
            initial => is_blank(&[initial]),
        };
        if !is_blank_item {
            self.values = self.values.saturating_add(1);
        }
    }

    fn begin_content(&mut self, major: u8) {
        let is_map = major == MAP;
        if matches!(major, BYTES | TEXT) {
            self.content_bytes_left = self.argument;
        } else if is_map || major == ARRAY {
            let items = self.argument.saturating_mul(if is_map { 2 } else { 1 });
            let length = ((self.initial & INFORMATION_MASK) != INDEFINITE).then_some(items);
            self.containers.push(Container { is_map, begun: 0, length });
        }
    }
}

impl Sink for Census {
    fn put(&mut self, mut bytes: &[u8]) {
        loop {
            let content_len = usize::try_from(self.content_bytes_left).unwrap_or(usize::MAX);
            let (content, rest) = bytes.split_at(content_len.min(bytes.len()));
            self.content_bytes_left = self.content_bytes_left.saturating_sub(content.len() as u64);

            let Some((byte, rest)) = rest.split_first() else { return };
            self.push_to_head(*byte);
            bytes = rest;
        }
    }
}
