//! The types that a server and its clients exchange, and the syntax in which they do so.
//!
//! The leader encodes each command again, so that syntax does not depend on the one in the log.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::rsm::{Encoding, Syntax, serde_format::Shape};
use serde::{Deserialize, Serialize};

use super::{compare, decode, digest, encode_within, shape_of, shared};
use crate::Replicated;

/// The types of a server or a client. New fields may only be appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Interface {
    /// A digest of the other fields.
    pub(crate) id: u64,
    version: u32,
    encoding: Encoding,
    command: Shape,
    reply: Shape,
    query: Shape,
    answer: Shape,
    /// Whether the program reads [`Syntax::Cbor`], which release 0.2.0 does not.
    reads_cbor: bool,
    /// Whether the program accepts a batch of commands in one request, which release 0.2.0 does not.
    takes_batches: bool,
}

/// The terms on which a client uses a server.
#[derive(Clone, Debug)]
pub(crate) struct Agreement {
    /// The [`Interface::id`] of the server.
    pub(crate) id: u64,
    pub(crate) encoding: Syntax,
    pub(crate) write_conflict: Option<String>,
    pub(crate) read_conflict: Option<String>,
    pub(crate) takes_batches: bool,
}

impl Interface {
    pub(crate) fn of<M: Replicated>() -> Arc<Self> {
        shared::<M, _>(|| {
            let mut interface = Self {
                id: 0,
                version: M::VERSION,
                encoding: M::ENCODING.of_existing(),
                command: shape_of::<M::Command>(),
                reply: shape_of::<M::Reply>(),
                query: shape_of::<M::Query>(),
                answer: shape_of::<M::Answer>(),
                reads_cbor: true,
                takes_batches: true,
            };
            // A client of release 0.2.0 names the id 0 in order to ask for the interface.
            interface.id = digest(&interface) | 1;
            interface
        })
    }

    pub(crate) fn encode(&self, frame_bytes_max: usize) -> Bytes {
        encode_within(self, frame_bytes_max, |interface| {
            vec![
                &mut interface.answer,
                &mut interface.reply,
                &mut interface.query,
                &mut interface.command,
            ]
        })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        decode(bytes)
    }

    /// Returns the terms on which a client with this interface can use `server`.
    pub(crate) fn agree_with(&self, server: &Self) -> Agreement {
        let cbor = if server.reads_cbor { Syntax::Cbor } else { Syntax::PrefixedCbor };
        let is_same_version = self.version == server.version;

        if server.encoding == Encoding::Postcard && self.encoding.at(1) == Encoding::Postcard {
            let agreement = self.compare(server, Syntax::Postcard, Shape::conflict_with);
            let has_conflict =
                agreement.write_conflict.is_some() || agreement.read_conflict.is_some();
            // Calls must succeed during a rolling upgrade, so other types are then matched by their names.
            if is_same_version || !has_conflict {
                return agreement;
            }
        }

        if is_same_version {
            self.compare(server, cbor, Shape::difference_from)
        } else {
            Agreement {
                id: server.id,
                encoding: cbor,
                write_conflict: None,
                read_conflict: None,
                takes_batches: server.takes_batches,
            }
        }
    }

    /// Returns the terms for `encoding`, with the conflicts that `find` describes between two shapes.
    fn compare(
        &self,
        server: &Self,
        encoding: Syntax,
        find: fn(&Shape, &Shape) -> Option<String>,
    ) -> Agreement {
        let conflict =
            |name, ours, theirs| Some(format!("in {name}, {}", compare(ours, theirs, find)?));

        let write_conflict = conflict("`Command`", &self.command, &server.command)
            .or_else(|| conflict("`Reply`", &self.reply, &server.reply));
        let read_conflict = conflict("`Query`", &self.query, &server.query)
            .or_else(|| conflict("`Answer`", &self.answer, &server.answer));
        Agreement {
            id: server.id,
            encoding,
            write_conflict,
            read_conflict,
            takes_batches: server.takes_batches,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machines::Counter;

    #[test]
    fn a_server_of_0_2_0_gets_no_batches() {
        let own = Interface::of::<Counter>();
        let encoded = own.encode(1 << 20);
        let takes_batches =
            |bytes| own.agree_with(&Interface::decode(bytes).unwrap()).takes_batches;

        assert!(takes_batches(&encoded));
        assert!(!takes_batches(&encoded[..encoded.len() - 2]), "0.2.0 lacks the last two fields");
    }
}
