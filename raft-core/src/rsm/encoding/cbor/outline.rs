//! The outlines of requests, by which the trials of their defaults are not repeated.

use core::{
    any::type_name,
    ptr,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use super::Name;

/// The words that an outline has for a blank field and for an omitted one.
pub(super) const BLANK: usize = 1;
pub(super) const OMITTED: usize = 2;

/// The number of outlines that a process remembers. An outline that was evicted is tried again.
const SLOTS: usize = 1 << 10;

/// The outlines whose trials have found nothing. The table only saves time, so threads need not agree
/// on it, and simulations that share it do not affect each other.
static HARMLESS: [AtomicUsize; SLOTS] = [const { AtomicUsize::new(0) }; SLOTS];

/// A digest of a value without its data: its variants and fields, and which fields are blank or omitted.
///
/// Names are digested by their addresses, so an outline means nothing outside its process.
#[derive(Clone, Copy, Default)]
pub(super) struct Outline(u64);

impl Outline {
    #[inline]
    pub(super) const fn add(&mut self, word: usize) {
        self.0 = (self.0 ^ word as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    }

    #[inline]
    pub(super) fn add_name(&mut self, name: Name) {
        self.add_place(name);
    }

    /// Adds the type of a member of a struct or a tuple.
    #[inline]
    pub(super) fn add_member<T: ?Sized>(&mut self, member: &T) {
        // Serde writes the variant of an internally tagged enum as a field of the type `str`.
        match type_name::<T>() {
            "str" => self.add_place(member),
            name => self.add_name(name),
        }
    }

    #[inline]
    fn add_place<T: ?Sized>(&mut self, value: &T) {
        // A name may be stored as the start of a longer one.
        self.add(ptr::from_ref(value).addr() ^ size_of_val(value).swap_bytes());
    }

    #[inline]
    pub(super) fn is_harmless(self) -> bool {
        self.entry().is_some_and(|(slot, key)| slot.load(Relaxed) == key)
    }

    pub(super) fn mark_harmless(self) {
        if let Some((slot, key)) = self.entry() {
            slot.store(key, Relaxed);
        }
    }

    /// Returns the slot of this outline, and its key, which is never that of an empty slot.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "a part of a digest is a digest")]
    fn entry(self) -> Option<(&'static AtomicUsize, usize)> {
        let digest = crate::base::rng::mix(self.0, 0);
        Some((HARMLESS.get((digest >> 32) as usize % SLOTS)?, digest as usize | 1))
    }
}
