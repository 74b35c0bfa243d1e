//! What travels between nodes of the core: letters of the protocol, and talk of the layer above it.

use raft_core::{Envelope, Term, wire};

use super::{
    MessageKind, MessageLabel, Wording,
    letter::Letter,
    saying::{fold, label_of},
};
use crate::{digest::Digest, layer::Talk};

/// One message.
#[derive(Clone, Debug)]
pub enum Mail {
    /// Of the protocol, where all nodes are of one version. It stays in the box that its sender made.
    Envelope(Box<Envelope>),
    /// Of the protocol, as bytes.
    Letter(Box<Letter>),
    /// Between clients and servers.
    Talk(Box<Talk>),
}

impl Mail {
    /// What a node sends that speaks to its peers as `peers` knows them.
    pub(super) fn new(envelope: Box<Envelope>, peers: Option<&mut wire::Peers>) -> Self {
        match peers {
            None => Self::Envelope(envelope),
            peers => Self::Letter(Box::new(Letter::new(*envelope, peers))),
        }
    }

    /// What arrives at a node; `None` if it refuses the frame, or this is talk.
    pub(super) fn read(self, peers: Option<&mut wire::Peers>) -> Option<Box<Envelope>> {
        match self {
            Self::Envelope(envelope) => Some(envelope),
            Self::Letter(letter) => letter.read(peers).map(Box::new),
            Self::Talk(_) => None,
        }
    }

    pub(super) fn label(&self) -> MessageLabel {
        match self {
            Self::Envelope(envelope) => label_of(envelope),
            Self::Letter(letter) => label_of(&letter.envelope),
            Self::Talk(talk) => {
                let kind = if talk.is_call() { MessageKind::CALL } else { MessageKind::TALK };
                MessageLabel::plain(kind, Term::ZERO)
            }
        }
    }

    pub(super) fn wording(&self) -> Option<Wording> {
        match self {
            Self::Letter(letter) => letter.wording(),
            Self::Envelope(_) | Self::Talk(_) => None,
        }
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Envelope(a), Self::Envelope(b)) => a == b,
            (Self::Letter(a), Self::Letter(b)) => a == b,
            (a, b) => format!("{a:?}") == format!("{b:?}"),
        }
    }

    pub(super) fn digest(&self, digest: &mut Digest) {
        match self {
            Self::Envelope(envelope) => fold(envelope, digest),
            Self::Letter(letter) => {
                letter.digest(digest);
                fold(&letter.envelope, digest);
            }
            Self::Talk(talk) => digest.bytes(format!("{talk:?}").as_bytes()),
        }
    }
}
