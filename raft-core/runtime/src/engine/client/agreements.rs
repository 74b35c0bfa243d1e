//! The terms on which a handle uses each server, given the types of both.
//!
//! A request names the interface against which the client has checked its types. A server with another
//! interface responds with that one instead, so equal programs need no extra round trip.

use std::{collections::BTreeMap, sync::Arc};

use raft_core::{
    NodeId,
    client::{Never, Request, Tag},
    rsm::{Syntax, Write},
};

use super::{context::Context, links::Sender};
use crate::{
    Replicated,
    engine::{
        ConnectionId,
        network::{
            batch,
            frame::HEADER_BYTES,
            typed::{self, RequestOf, Stamp},
        },
    },
    schema::{Agreement, Interface},
};

/// The reason why a request was not sent.
pub(super) enum NotSent {
    /// The server could never accept the request.
    Never(Never),
    /// The request is a batch, of which the server can take only this many commands at a time.
    TooManyCommands(usize),
}

impl From<Never> for NotSent {
    fn from(never: Never) -> Self {
        Self::Never(never)
    }
}

pub(super) struct Agreements {
    own: Arc<Interface>,
    assumed: Agreement,
    stated: BTreeMap<NodeId, StatedAgreement>,
}

/// The agreement with a server that has stated its interface.
struct StatedAgreement {
    /// The agreement holds only for this connection, because the server may restart with other code.
    connection: Option<ConnectionId>,
    agreement: Agreement,
}

impl Agreements {
    pub(super) fn new<M: Replicated>() -> Self {
        let own = Interface::of::<M>();
        Self { assumed: own.agree_with(&own), own, stated: BTreeMap::new() }
    }

    /// Records the interface that `node` has stated on its current connection.
    pub(super) fn learn(&mut self, context: &Context<'_>, node: NodeId, interface: &Interface) {
        let connection = context.links.connection(node);
        if connection.is_some() || context.links.local() == Some(node) {
            let agreement = self.own.agree_with(interface);
            self.stated.insert(node, StatedAgreement { connection, agreement });
        }
        self.stated.retain(|node, stated| context.links.connection(*node) == stated.connection);
    }

    /// Returns the encoding of the responses from `node`.
    pub(super) fn encoding(&self, node: Option<NodeId>) -> Syntax {
        let stated = node.and_then(|node| self.stated.get(&node));
        stated.map_or(self.assumed.encoding, |stated| stated.agreement.encoding)
    }

    /// Encodes and sends a request.
    pub(super) fn send<M: Replicated>(
        &mut self,
        context: &mut Context<'_>,
        to: NodeId,
        tag: Tag,
        request: &RequestOf<M>,
    ) -> Result<(), NotSent> {
        if let Some(stated) = self.stated.get(&to)
            && stated.connection != context.links.connection(to)
        {
            self.stated.remove(&to);
        }

        let agreement = self.stated.get(&to).map_or(&self.assumed, |stated| &stated.agreement);
        let conflict = match request {
            Request::Write(Write::Batch { .. }) if !agreement.takes_batches => {
                return Err(NotSent::TooManyCommands(1));
            }
            // Both have come with the same release.
            Request::Write(Write::Keyed(..)) if !agreement.takes_batches => {
                return Err(Never::OlderRelease.into());
            }
            Request::Write(Write::Batch { .. }) => agreement.write_conflict.as_ref(),
            Request::Write(write) => write.command().and(agreement.write_conflict.as_ref()),
            Request::Read(..) | Request::Watch(..) => agreement.read_conflict.as_ref(),
            _ => None,
        };
        if let Some(conflict) = conflict {
            return Err(Never::Incompatible(conflict.clone()).into());
        }

        let is_own = agreement.id == self.own.id;
        let stamp = Stamp { interface: agreement.id, encoding: agreement.encoding, is_own };
        let bytes_max = context.links.frame_bytes_max(to);

        let mut frame = Vec::new();
        if let Request::Write(Write::Batch { session, serial, acknowledged, ref commands }) =
            *request
        {
            let head =
                Write::Batch { session, serial, acknowledged, commands: vec![(); commands.len()] };
            frame = batch::encode_request(tag, head, commands, stamp, bytes_max)
                .map_err(NotSent::TooManyCommands)?;
        } else {
            typed::encode_request(tag, request, stamp, &mut frame)?;
            check_size(request, &frame, bytes_max)?;
        }
        context.send_frame(to, Sender::Call(tag), frame);
        Ok(())
    }

    /// Returns a query for the replica in this process as any other replica would receive it.
    pub(super) fn pass_query<M: Replicated>(
        context: &Context<'_>,
        tag: Tag,
        request: &RequestOf<M>,
    ) -> Result<RequestOf<M>, Never> {
        let mut frame = Vec::new();
        let stamp = Stamp::unchecked(M::ENCODING.new_syntax(u32::MAX));
        typed::encode_request(tag, request, stamp, &mut frame)?;
        check_size(request, &frame, context.network.frame_bytes_max())?;

        let (content, _) = Stamp::split(&frame[HEADER_BYTES..]);
        typed::decode_request::<M>(content, stamp.encoding)
    }
}

fn check_size<C, Q>(request: &Request<C, Q>, frame: &[u8], bytes_max: usize) -> Result<(), Never> {
    let max = bytes_max as u64;
    match request {
        _ if frame.len() - HEADER_BYTES <= bytes_max => Ok(()),
        // A command must also fit into an entry, which has half of a frame.
        Request::Write(_) => Err(Never::TooLarge { max: max / 2 }),
        _ => Err(Never::TooLarge { max }),
    }
}
