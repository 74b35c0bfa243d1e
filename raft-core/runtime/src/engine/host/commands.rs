//! How a server carries out administrative requests.

use raft_core::Instant;

use super::Host;
use crate::request::command::{Command, CommandReply};

impl Host {
    pub(super) fn on_command(&mut self, now: Instant, command: &Command) -> CommandReply {
        match command {
            Command::Status => CommandReply::status(self.status(now)),
            Command::Skip { index, digest } => self
                .group
                .skip(now, *index, *digest)
                .map_or_else(CommandReply::Declined, |()| CommandReply::Begun),
            Command::Compare(awaited) => self.group.compare(*awaited),
            Command::Catalogue(command) => self.on_catalogue_command(command),
        }
    }
}
