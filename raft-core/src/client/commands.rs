//! The commands that one request of a session carries.

use alloc::vec::Vec;

use super::answer::Request;
use crate::rsm::{SessionId, Write};

/// One command, or a batch of at least two.
pub(super) enum Commands<C> {
    One(C),
    Many(Vec<C>),
}

impl<C> Commands<C> {
    /// Returns `None` if `commands` is empty.
    pub(super) fn new(mut commands: Vec<C>) -> Option<Self> {
        if commands.len() > 1 { Some(Self::Many(commands)) } else { commands.pop().map(Self::One) }
    }

    /// Returns the commands of `request`, and the serial that it has acknowledged.
    pub(super) fn of<Q>(request: Request<C, Q>) -> Option<(Self, u64)> {
        match request {
            Request::Write(Write::InSession { command, acknowledged, .. }) => {
                Some((Self::One(command), acknowledged))
            }
            Request::Write(Write::Batch { commands, acknowledged, .. }) => {
                Some((Self::Many(commands), acknowledged))
            }
            _ => None,
        }
    }

    /// A single command is an ordinary write, which every release reads.
    pub(super) fn into_write(self, session: SessionId, serial: u64, acknowledged: u64) -> Write<C> {
        match self {
            Self::One(command) => Write::InSession { session, serial, acknowledged, command },
            Self::Many(commands) => Write::Batch { session, serial, acknowledged, commands },
        }
    }

    pub(super) const fn len(&self) -> usize {
        match self {
            Self::One(_) => 1,
            Self::Many(commands) => commands.len(),
        }
    }

    /// Keeps the first `count` commands and returns the others, unless either part would be empty.
    pub(super) fn split_off(&mut self, count: usize) -> Option<Self> {
        let Self::Many(commands) = self else { return None };
        if count >= commands.len() {
            return None;
        }

        let head = Self::new(commands.drain(..count).collect())?;
        let rest = core::mem::take(commands);
        *self = head;
        Self::new(rest)
    }
}
