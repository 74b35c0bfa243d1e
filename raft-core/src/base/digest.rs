//! The hasher behind [`Node::semantic_digest`](crate::Node::semantic_digest).
//!
//! [`digest_fields!`] destructures a struct exhaustively, so a new field does not compile until it
//! is either hashed or skipped on purpose.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use core::fmt::{self, Debug, Write};

use crate::{
    base::{
        identity::words_of,
        lazy::{Empty, Lazy},
        rng::mix,
        small_queue::SmallQueue,
    },
    types::{BootId, Incarnation, Instant, LogIndex, NodeId, Term},
};

/// A running hash of a node's state.
pub(crate) struct Digest {
    state: u64,
    /// The time to which instants are relative.
    now: Instant,
    /// The number of completed writes, to which the sequence numbers of writes are relative.
    pub(crate) written: u64,
}

/// A value that can be added to a [`Digest`].
pub(crate) trait Digested {
    fn add_to(&self, digest: &mut Digest);
}

impl Digest {
    pub(crate) const fn new(now: Instant, written: u64) -> Self {
        Self { state: 0, now, written }
    }

    pub(crate) const fn finish(&self) -> u64 {
        self.state
    }

    pub(crate) const fn word(&mut self, word: u64) {
        self.state = mix(self.state, word);
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        words_of(bytes).for_each(|word| self.word(word));
    }

    pub(crate) fn add(&mut self, value: &impl Digested) {
        value.add_to(self);
    }

    /// Adds a sequence so that its end cannot be confused with another element.
    pub(crate) fn list<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        add: impl Fn(&mut Self, T),
    ) {
        for item in items {
            self.word(1);
            add(self, item);
        }
        self.word(0);
    }

    /// Adds every field of a value through its derived `Debug` text. An instant inside the value
    /// would be hashed as an absolute time, so use this for values that contain none.
    pub(crate) fn whole(&mut self, value: &impl Debug) {
        let _infallible = write!(self, "{value:?}");
    }

    /// Adds a deadline of which only the remaining time matters, so all past ones hash equally.
    pub(crate) const fn deadline(&mut self, at: &Instant) {
        self.word(at.since(self.now));
    }

    /// Adds an instant for which 0 means "none".
    pub(crate) fn unless_zero(&mut self, at: &Instant) {
        self.add(&(*at != Instant(0)).then_some(*at));
    }

    /// Adds the sequence number of a write.
    pub(crate) const fn write_number(&mut self, number: &u64) {
        self.word(number.wrapping_sub(self.written));
    }
}

impl Write for Digest {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.bytes(text.as_bytes());
        Ok(())
    }
}

/// Implements [`Digested`] for a struct from a list of all its fields. `field: method` adds the
/// field with that method of [`Digest`], and the fields after `skip` are left out.
macro_rules! digest_fields {
    ($type:ty { $($field:ident $(: $how:ident)?),* $(,)? } $(skip { $($skipped:ident),* })?) => {
        impl $crate::base::digest::Digested for $type {
            fn add_to(&self, digest: &mut $crate::base::digest::Digest) {
                let Self { $($field,)* $($($skipped: _,)*)? } = self;
                $($crate::base::digest::digest_fields!(@add digest $field $($how)?);)*
            }
        }
    };
    (@add $digest:ident $field:ident) => { $digest.add($field) };
    (@add $digest:ident $field:ident $how:ident) => { $digest.$how($field) };
}
pub(crate) use digest_fields;

macro_rules! words {
    ($($($type:ty),+ => |$value:ident| $word:expr;)*) => {$($(
        impl Digested for $type {
            fn add_to(&self, digest: &mut Digest) {
                let $value = *self;
                digest.word($word);
            }
        }
    )+)*};
}

words! {
    bool, u8, u16, u32 => |number| u64::from(number);
    u64 => |number| number;
    BootId, Incarnation, LogIndex, NodeId, Term => |id| id.0;
}

impl Digested for Instant {
    fn add_to(&self, digest: &mut Digest) {
        digest.word(self.0.wrapping_sub(digest.now.0));
    }
}

impl<A: Digested, B: Digested> Digested for (A, B) {
    fn add_to(&self, digest: &mut Digest) {
        digest.add(&self.0);
        digest.add(&self.1);
    }
}

macro_rules! lists {
    ($($list:ident)*) => {$(
        impl<T: Digested> Digested for $list<T> {
            fn add_to(&self, digest: &mut Digest) {
                digest.list(self.iter(), Digest::add);
            }
        }
    )*};
}

lists!(Option Vec VecDeque SmallQueue);

impl<T: Digested> Digested for Box<T> {
    fn add_to(&self, digest: &mut Digest) {
        T::add_to(self, digest);
    }
}

impl<T: Digested + Empty> Digested for Lazy<T> {
    fn add_to(&self, digest: &mut Digest) {
        T::add_to(self, digest);
    }
}
