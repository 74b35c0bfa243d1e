//! The rules by which a group applies its entries, and how a leader makes the group adopt them.
//!
//! Entries must replay to the values that they once gave, and all replicas must agree during a rolling
//! upgrade. Changed rules therefore start at an entry, which a leader appends once every member knows
//! them. From that entry on:
//!
//! - Each call of the state machine has an index of its own.
//! - An [implicit session](super::implicit_nonce) owns nothing.
//! - A session caches replies of any size, and may have 4,096 writes in flight.
//! - The feed keeps the events that the state machine emits.
//! - CBOR has the syntax [`Syntax::Cbor`].

use bytes::Bytes;

use super::{
    codec::codec,
    encoding::{Encoding, Syntax},
    state::FIRST_VERSION,
};
use crate::{LogIndex, Term};

/// The terms on which a group adopts the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Adoption {
    /// The application version that the group has at least from then on.
    pub version: u32,
    /// Whether the group has never stored a value, so that it may choose its encoding.
    pub is_new: bool,
}

impl Adoption {
    /// The terms that leave the version and the encoding of a group as they are.
    pub const EXISTING: Self = Self { version: FIRST_VERSION, is_new: false };
}

/// The content of the entry with which a group adopts the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Adopt {
    pub(super) version: u32,
    pub(super) past: Past,
}

codec!(struct Adopt { version, past });

/// Whether a group may have applied commands before it adopts the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Past {
    Existing,
    /// The group only ever uses CBOR, whatever its programs declare.
    NewInCbor,
    NewInPostcard,
}

codec!(enum Past { 0 Existing {}, 1 NewInCbor {}, 2 NewInPostcard {} });

impl Adopt {
    pub(super) fn new(terms: Adoption, encoding: Encoding) -> Self {
        let past = match encoding.new_syntax(terms.version) {
            _ if !terms.is_new => Past::Existing,
            Syntax::Postcard => Past::NewInPostcard,
            _ => Past::NewInCbor,
        };
        Self { version: terms.version, past }
    }

    pub(super) fn has_only_cbor(self) -> bool {
        self.past == Past::NewInCbor
    }
}

/// The replicated state of a group that has adopted the rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rules {
    /// The index of the entry that has adopted them.
    pub(super) since: LogIndex,
    pub(super) has_only_cbor: bool,
    /// The driver's description of the types of the group's application version, or nothing.
    pub(super) types: Bytes,
}

codec!(struct Rules { since, has_only_cbor, types });

impl Rules {
    pub(super) fn summary(&self) -> Adopted {
        Adopted { has_only_cbor: self.has_only_cbor, has_types: !self.types.is_empty() }
    }
}

/// The facts about a group's rules that a leader needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Adopted {
    /// Whether the group has only ever used CBOR, whatever its programs declare.
    pub has_only_cbor: bool,
    pub(super) has_types: bool,
}

/// Returns the syntax in which a group writes the values of application `version`.
pub(super) fn syntax_of(adopted: Option<Adopted>, encoding: Encoding, version: u32) -> Syntax {
    match (adopted, encoding.syntax_at(version)) {
        (None, syntax) => syntax,
        (Some(Adopted { has_only_cbor: false, .. }), Syntax::Postcard) => Syntax::Postcard,
        (Some(_), _) => Syntax::Cbor,
    }
}

/// A leader's view of the rules, which includes the entries that it has appended for them.
#[derive(Debug)]
pub(super) struct RulesInLog {
    applied: Option<Adopted>,
    /// Whether commands must wait until the leader knows the rules under which they will be applied.
    is_uncertain: bool,
    /// The entry that this node has appended as the leader of a term.
    appended: Option<(Term, Adopt)>,
    /// The term and the application version for which this node has appended its types.
    types_appended: Option<(Term, u32)>,
}

impl RulesInLog {
    pub(super) const fn new() -> Self {
        Self { applied: None, is_uncertain: false, appended: None, types_appended: None }
    }

    pub(super) const fn applied(&self) -> Option<Adopted> {
        self.applied
    }

    pub(super) const fn on_applied(&mut self, adopted: Option<Adopted>) {
        self.applied = adopted;
    }

    /// Returns the rules for the next entry of the leader of `term`, and the lowest application version
    /// at that entry.
    pub(super) fn next(&self, term: Term) -> (Option<Adopted>, u32) {
        match self.appended {
            Some((appended_in, adopt)) if appended_in == term => {
                let adopted = Adopted { has_only_cbor: adopt.has_only_cbor(), has_types: false };
                (self.applied.or(Some(adopted)), adopt.version)
            }
            _ => (self.applied, FIRST_VERSION),
        }
    }

    pub(super) fn holds_commands(&self, term: Term) -> bool {
        self.is_uncertain && self.next(term).0.is_none()
    }

    pub(super) const fn set_uncertain(&mut self, is_uncertain: bool) {
        self.is_uncertain = is_uncertain;
    }

    pub(super) const fn on_appended(&mut self, term: Term, entry: Adopt) {
        self.appended = Some((term, entry));
    }

    pub(super) fn lacks_types(&self, term: Term, version: u32) -> bool {
        self.next(term).0.is_some_and(|adopted| !adopted.has_types)
            && self.types_appended != Some((term, version))
    }

    pub(super) const fn on_types_appended(&mut self, term: Term, version: u32) {
        self.types_appended = Some((term, version));
    }
}
