//! Counts the values in an item of CBOR, to notice that decoding has dropped or converted some.

use alloc::collections::BTreeSet;

use super::item::{Kind, Kinds, NULL, PACKED, SOME, Token, Tokens, is_blank};
use crate::base::rng::mix;

/// The keys of fields, each in its encoding.
pub(super) type Keys<'a> = BTreeSet<&'a [u8]>;

/// A summary of an item that depends neither on the order of its parts nor on their names.
#[derive(Default)]
pub(super) struct Census {
    /// The number of values that are not [blank](is_blank), without the keys of maps.
    values: u64,
    /// The number of such values and of keys, by their [`Kind`].
    kinds: [u64; Kind::COUNT],
    /// The sum of the digests of such values, within the fields that were asked for.
    fields: u64,
    /// The numbers of byte strings and of texts, including blank ones but no keys.
    byte_strings: u64,
    texts: u64,
    /// The number of `Some` tags whose content is null.
    null_somes: u64,
}

impl Census {
    pub(super) fn of(item: &[u8]) -> Self {
        Self::with_fields(item, &Keys::new())
    }

    /// Also digests the values of the fields in `keys`, at any depth.
    pub(super) fn with_fields(item: &[u8], keys: &Keys<'_>) -> Self {
        let mut census = Self::default();
        let mut is_packed = false;
        let mut somes = 0_u64;
        // The depth and the digest of the key, while the tokens are within one of the fields.
        let mut field = None;

        for token in Tokens::of(item) {
            field = field.filter(|(depth, _)| {
                token.depth > *depth || (token.depth == *depth && !token.is_key)
            });

            if token.is_key {
                census.count_key(&token);
                if field.is_none() && keys.contains(token.bytes) {
                    field = Some((token.depth, digest(0, token.bytes)));
                }
            } else if !is_blank(token.bytes) {
                census.count_value(&token, is_packed);
                if let Some((_, key)) = field {
                    census.fields = census.fields.wrapping_add(digest(key, token.bytes));
                }
            }
            match Kind::of(token.bytes) {
                _ if token.is_key || is_packed => {}
                Kind::Bytes => census.byte_strings = census.byte_strings.saturating_add(1),
                Kind::Text => census.texts = census.texts.saturating_add(1),
                _ if token.bytes == [NULL] => {
                    census.null_somes = census.null_somes.saturating_add(somes)
                }
                _ => {}
            }

            is_packed = token.bytes == PACKED;
            somes = if token.bytes == SOME { somes.saturating_add(1) } else { 0 };
        }
        census
    }

    /// Returns whether this item can contain every value that `original` has counted.
    pub(super) const fn covers(&self, original: &Self) -> bool {
        self.values >= original.values
    }

    /// Returns whether `copy` shows one of the mistakes that a type for JSON makes in the exact view:
    /// it takes bytes for a text, or wraps a null in one more `Some`.
    pub(super) const fn is_misread_as(&self, copy: &Self) -> bool {
        (copy.byte_strings < self.byte_strings && copy.texts > self.texts)
            || copy.null_somes > self.null_somes
    }

    pub(super) const fn has_same_fields(&self, other: &Self) -> bool {
        self.fields == other.fields
    }

    /// Returns the number of this item's parts of the given kinds that `copy` lacks.
    pub(super) fn missing_in(&self, copy: &Self, kinds: Kinds) -> u64 {
        let counts = self.kinds.iter().zip(copy.kinds).enumerate();
        let selected = counts.filter(|(position, _)| kinds.has_position(*position));
        selected.map(|(_, (own, copied))| own.saturating_sub(copied)).sum()
    }

    fn count_key(&mut self, token: &Token<'_>) {
        let is_text = Kind::of(token.bytes) == Kind::Text;
        self.count_kind(if is_text { Kind::TextKey } else { Kind::OtherKey });
    }

    fn count_value(&mut self, token: &Token<'_>, is_packed: bool) {
        // A packed array counts as much as the same array of another type of integer.
        let values = if is_packed {
            token.content.iter().filter(|byte| **byte != 0).count() as u64
        } else {
            self.count_kind(Kind::of(token.bytes));
            1
        };
        self.values = self.values.saturating_add(values);
    }

    fn count_kind(&mut self, kind: Kind) {
        if let Some(count) = self.kinds.get_mut(kind as usize) {
            *count = count.saturating_add(1);
        }
    }
}

fn digest(seed: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(seed, |digest, byte| mix(digest, (*byte).into()))
}
