//! Notices the fields that `#[serde(skip)]` hides.
//!
//! Serde never mentions such a field, but the field occupies memory. Unless a struct has `repr(C)`, the
//! compiler orders its fields so that its padding is less than its alignment. The language does not
//! guarantee that, so the result may only decide how a snapshot is built.

use core::any::type_name;

use serde::de::Visitor;

/// The memory of a struct for which no field has been found yet.
#[derive(Clone, Copy)]
pub(super) struct Space {
    pub(super) name: &'static str,
    unexplained_bytes: usize,
    alignment: usize,
}

impl Space {
    /// Returns the whole memory of the struct that `V` reads, if it is the application's and derives its
    /// decoding. A decoder that is written by hand may compute the remaining fields.
    pub(super) fn of<'de, V: Visitor<'de>>() -> Option<Self> {
        let name = type_name::<V::Value>();
        let is_derived = type_name::<V>().contains("::__Visitor");

        (is_derived && !name.starts_with("raft_core::")).then_some(Self {
            name,
            unexplained_bytes: size_of::<V::Value>(),
            alignment: align_of::<V::Value>(),
        })
    }

    /// Returns the bytes that a field of type `T` accounts for. An adjacently tagged enum is read like
    /// a struct, and its tag, which has a type that serde derives, accounts for all its variants.
    pub(super) fn explained_by<T>() -> usize {
        if type_name::<T>().ends_with("::__Field") { usize::MAX } else { size_of::<T>() }
    }

    pub(super) const fn add_field(&mut self, size_bytes: usize) {
        self.unexplained_bytes = self.unexplained_bytes.saturating_sub(size_bytes);
    }

    pub(super) const fn hides_a_field(&self) -> bool {
        self.unexplained_bytes >= self.alignment
    }
}
