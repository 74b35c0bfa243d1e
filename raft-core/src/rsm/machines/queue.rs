//! A replicated FIFO queue.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::rsm::{
    Applying, Codec, Encoding, Format, FormatError, Machine, Pieces, Reader,
    codec::codec,
    pages::{Captured, Pages},
};

/// A state machine that holds a FIFO queue of byte strings.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    /// The items by sequence number, which counts pushes from 1.
    items: Pages<u64, Bytes>,
    newest: u64,
}

/// A command for a [`Queue`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum QueueCommand {
    /// Adds this item at the back.
    Push(Bytes),
    /// Removes and returns the front item. Submit it within a session, because otherwise a lost
    /// reply loses the item.
    Pop,
}

codec!(enum QueueCommand { 0 Push(item), 1 Pop {} });

/// The result of a [`QueueCommand`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum QueueReply {
    /// The item was added.
    Pushed {
        /// The new length of the queue.
        len: u64,
    },
    /// The item that was removed, or `None` if the queue was empty.
    Popped(Option<Bytes>),
}

codec!(enum QueueReply { 0 Pushed { len }, 1 Popped(item) });

/// A query for a [`Queue`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum QueueQuery {
    /// Reads the number of items.
    Len,
    /// Reads the front item without removing it.
    Peek,
}

/// The result of a [`QueueQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum QueueAnswer {
    /// The number of items.
    Len(u64),
    /// The front item, or `None` if the queue is empty.
    Item(Option<Bytes>),
}

impl Machine for Queue {
    type Command = QueueCommand;
    type Reply = QueueReply;
    type Query = QueueQuery;
    type Answer = QueueAnswer;

    const ENCODING: Encoding = Encoding::Postcard;

    fn apply(&mut self, at: &Applying, command: QueueCommand) -> QueueReply {
        match command {
            QueueCommand::Push(item) => {
                self.newest = self.newest.saturating_add(1);
                self.items.insert(self.newest, item);
                QueueReply::Pushed { len: self.items.len() }
            }
            QueueCommand::Pop => {
                let first = self.items.iter().next().map(|(number, _)| *number);
                let Some(first) = first else {
                    at.unchanged();
                    return QueueReply::Popped(None);
                };
                QueueReply::Popped(self.items.remove(&first))
            }
        }
    }

    fn binds_to_session(_: &QueueCommand) -> bool {
        false
    }

    fn query(&self, query: QueueQuery) -> QueueAnswer {
        match query {
            QueueQuery::Len => QueueAnswer::Len(self.items.len()),
            QueueQuery::Peek => {
                QueueAnswer::Item(self.items.iter().next().map(|(_, item)| item.clone()))
            }
        }
    }
}

impl Format for Queue {
    type Capture = Captured<u64, Bytes>;

    const HAS_CANONICAL_DIGEST: bool = true;

    fn write_command(command: &QueueCommand, out: &mut Vec<u8>) -> Result<(), FormatError> {
        command.write(out);
        Ok(())
    }

    fn read_command(from: &mut Reader<'_>) -> Result<QueueCommand, FormatError> {
        Ok(from.last()?)
    }

    fn write_reply(reply: &QueueReply, out: &mut Vec<u8>) -> Result<(), FormatError> {
        reply.write(out);
        Ok(())
    }

    fn read_reply(from: &mut Reader<'_>) -> Result<QueueReply, FormatError> {
        Ok(from.last()?)
    }

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        Ok(self.items.capture(self.newest.to_bytes()))
    }

    fn restore(&mut self, _: u32, state: Bytes) -> Result<(), FormatError> {
        let mut from = Pieces::from(state);
        *self = Self { newest: from.read()?, items: Pages::read(&mut from)? };
        Ok(())
    }
}
