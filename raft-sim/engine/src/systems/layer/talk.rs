//! The messages between the processes.

use bytes::Bytes;
use raft_core::{
    Envelope, NodeId, SendSnapshot,
    client::{Answer, Request, Tag},
};

use super::{Command, Found, Query, Reply};

/// A client's request to the simulated application.
pub(super) type Asked = Request<Command, Query>;

/// The number of the client that has no session.
pub(super) const LIGHT: u64 = 0;

/// The address of a client that runs on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Line {
    pub(super) node: NodeId,
    /// The boot of the node in which the client was created.
    pub(super) boot: u64,
    /// The client's number within the boot. Client 0 has no session.
    pub(super) number: u64,
}

/// A message between a client and a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Talk {
    /// A request, with its sender and the tag that the response will repeat.
    Ask(Line, Tag, Asked),
    /// A response or a watch event.
    Tell {
        /// The receiving client.
        to: Line,
        /// The boot of the sending server.
        boot: u64,
        /// The tag of the request.
        tag: Tag,
        /// The contents of the response or event.
        answer: Answer<Reply, Found>,
        /// The number to acknowledge, if the server retransmits this message until acknowledged.
        notice: Option<u64>,
    },
    /// The acknowledgement of a watch event.
    Heard {
        /// The boot of the server in which the event was sent.
        boot: u64,
        /// The number of the acknowledged event.
        notice: u64,
    },
}

#[derive(Clone)]
pub(super) enum Packet {
    Message(Box<Envelope>),
    Snapshot(Box<SendSnapshot>, Bytes),
    Talk(Talk),
}

/// All packets of a run. A frame holds the position of its packet, so that no codec is needed.
#[derive(Default)]
pub(super) struct Packets(Vec<Option<Packet>>);

impl Packets {
    /// Returns the frame that stands for `packet`.
    pub(super) fn put(&mut self, packet: Packet) -> Vec<u8> {
        self.0.push(Some(packet));
        (self.0.len() as u64 - 1).to_le_bytes().to_vec()
    }

    /// Returns the packet of `frame`. A request without a session is returned only once, because its
    /// transport must not duplicate it.
    pub(super) fn get(&mut self, frame: &[u8]) -> Option<Packet> {
        let packet = self.0.get_mut(u64::from_le_bytes(*frame.first_chunk()?) as usize)?;
        match packet {
            Some(Packet::Talk(Talk::Ask(Line { number: LIGHT, .. }, ..))) => packet.take(),
            _ => packet.clone(),
        }
    }
}
