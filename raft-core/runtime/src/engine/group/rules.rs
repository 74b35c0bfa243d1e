//! A replica's part in adopting the rules of its group, and its knowledge of the group's encoding.

use bytes::Bytes;
use raft_core::{
    Instant,
    rsm::{Adoption, Format, ProtocolHalf},
};

use crate::schema::GroupEncoding;

pub(super) struct Rules {
    /// `None` unless all members know the rules.
    terms: Option<Adoption>,
    /// The types of this code, as the log records them.
    types: Bytes,
    encoding: GroupEncoding,
    is_adopted: bool,
}

impl Rules {
    pub(super) fn new<F: Format>(protocol: &ProtocolHalf<F>, types: Bytes) -> Self {
        let encoding = GroupEncoding { version: protocol.version(), has_only_cbor: false };
        let mut rules = Self { terms: None, types, encoding, is_adopted: false };
        rules.follow(protocol);
        rules
    }

    pub(super) const fn encoding(&self) -> GroupEncoding {
        self.encoding
    }

    pub(super) const fn is_adopted(&self) -> bool {
        self.is_adopted
    }

    pub(super) const fn offer(&mut self, terms: Option<Adoption>) {
        self.terms = terms;
    }

    /// Records that an entry which has yet to be applied starts the group with CBOR.
    pub(super) const fn on_cbor_in_log(&mut self) {
        self.encoding.has_only_cbor = true;
    }

    /// Takes over the facts from the latest report of the state machine.
    pub(super) fn follow<F: Format>(&mut self, protocol: &ProtocolHalf<F>) {
        self.encoding.version = protocol.version();
        if let Some(adopted) = protocol.rules() {
            self.is_adopted = true;
            self.encoding.has_only_cbor = adopted.has_only_cbor;
        }
    }

    /// On the leader, appends the entries that the group lacks.
    pub(super) fn advance<F: Format>(&self, now: Instant, protocol: &mut ProtocolHalf<F>) {
        protocol.advance_rules(now, self.terms, &self.types);
    }
}
