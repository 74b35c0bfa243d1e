//! The encodings of a state machine whose types use serde.

#[cfg(feature = "postcard")]
mod cbor;
#[cfg(feature = "postcard")]
mod compact;
#[cfg(feature = "postcard")]
mod sink;
#[cfg(feature = "postcard")]
mod values;

#[cfg(feature = "postcard")]
pub use self::{compact::was_never_readable, values::Role};

/// How the serde types of a state machine become bytes: in the log, in snapshots and on the network.
///
/// Set it as [`Machine::ENCODING`](super::Machine::ENCODING). `docs/build/upgrades.md` lists the
/// changes to types that each encoding reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Encoding {
    /// Postcard, which stores values in order and without names. It is the smallest and fastest, but
    /// does not support `serde_json::Value`, `flatten`, `tag`, `untagged`, `skip_serializing_if` or
    /// added fields.
    Postcard,
    /// CBOR with the names of fields and variants. Every type that works with JSON works with it.
    Cbor,
    /// Postcard until the group's application version is raised to this one, and CBOR from then on.
    /// It moves an existing group to CBOR in a rolling upgrade.
    CborSince(u32),
    /// CBOR for a new group. An existing group keeps the encoding that it has had without this
    /// setting, which was postcard up to release 0.2.0. This is the default.
    Auto,
}

impl Encoding {
    /// Returns the encoding of the values that a new group writes at application `version`, which is
    /// either [`Encoding::Postcard`] or [`Encoding::Cbor`].
    #[must_use]
    pub const fn at(self, version: u32) -> Self {
        match self {
            Self::CborSince(first) if first <= 1 || version >= first => Self::Cbor,
            Self::CborSince(_) => Self::Postcard,
            Self::Auto => Self::Cbor,
            fixed => fixed,
        }
    }

    /// Returns the equivalent encoding for a group that has not started with CBOR. Release 0.2.0 knows
    /// the result.
    #[doc(hidden)]
    #[must_use]
    pub const fn of_existing(self) -> Self {
        match self {
            Self::Auto => Self::CborSince(u32::MAX),
            stated => stated,
        }
    }

    /// Returns the syntax of application `version` in a group that has not adopted the rules.
    #[doc(hidden)]
    #[must_use]
    pub const fn syntax_at(self, version: u32) -> Syntax {
        match self.of_existing().at(version) {
            Self::Postcard => Syntax::Postcard,
            _ => Syntax::PrefixedCbor,
        }
    }

    /// Returns the syntax of a group that starts at application `version`.
    #[doc(hidden)]
    #[must_use]
    pub const fn new_syntax(self, version: u32) -> Syntax {
        match self.at(version) {
            Self::Postcard => Syntax::Postcard,
            _ => Syntax::Cbor,
        }
    }

    /// Returns whether a group at application `version` has left the encoding that it started with.
    #[doc(hidden)]
    #[must_use]
    pub const fn has_moved_at(self, version: u32) -> bool {
        matches!(self, Self::CborSince(first) if first > 1 && version >= first)
    }
}

/// The bytes in which one value is written. A reader of either CBOR syntax accepts both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// Postcard.
    Postcard,
    /// The first form of CBOR, which release 0.2.0 reads.
    PrefixedCbor,
    /// The second form of CBOR.
    Cbor,
}
