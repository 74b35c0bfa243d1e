//! Compares two CBOR values for fields that only the second has.

use alloc::{collections::BTreeMap, vec::Vec};

use cbor4ii::core::{
    Value,
    dec::Decode,
    enc::Encode,
    utils::{BufWriter, SliceReader},
};

/// Returns whether a map in `copy` has a key in addition to all those that it has in `original`. A map
/// that has also lost a key does not count, because its type has converted it on purpose.
pub(super) fn has_added_field(original: &[u8], copy: &[u8]) -> bool {
    let decode = |bytes| Value::decode(&mut SliceReader::new(bytes)).ok();
    let Some(original) = decode(original) else { return false };
    decode(copy).is_some_and(|copy| extends(&original, &copy))
}

fn extends(original: &Value, copy: &Value) -> bool {
    match (original, copy) {
        (Value::Tag(_, original), copy) => extends(original, copy),
        (original, Value::Tag(_, copy)) => extends(original, copy),
        (Value::Array(original), Value::Array(copy)) => {
            original.len() == copy.len() && original.iter().zip(copy).any(|(a, b)| extends(a, b))
        }
        (Value::Map(original), Value::Map(copy)) => {
            let original = by_key(original);
            let copy = by_key(copy);

            let lost = keys_missing_in(&copy, &original);
            let added = keys_missing_in(&original, &copy);
            let mut common =
                original.iter().filter_map(|(key, entry)| Some((entry, copy.get(key)?)));

            let has_only_gained = lost.is_empty() && !added.is_empty();

            // A key can be a struct too. If it has gained a field, it appears as lost and added.
            has_only_gained
                || lost.iter().zip(&added).any(|(a, b)| extends(a, b))
                || common.any(|((_, a), (_, b))| extends(a, b))
        }
        _ => false,
    }
}

/// The entries of a map, by the encoding of their keys.
type Map<'a> = BTreeMap<Vec<u8>, &'a (Value, Value)>;

fn keys_missing_in<'a>(map: &Map<'_>, other: &Map<'a>) -> Vec<&'a Value> {
    let missing = other.iter().filter(|(encoded, _)| !map.contains_key(*encoded));
    missing.map(|(_, (key, _))| key).collect()
}

fn by_key(entries: &[(Value, Value)]) -> Map<'_> {
    let encode = |key: &Value| {
        let mut out = BufWriter::new(Vec::new());
        key.encode(&mut out).ok().map(|()| out.into_inner())
    };
    entries.iter().filter_map(|entry| Some((encode(&entry.0)?, entry))).collect()
}
