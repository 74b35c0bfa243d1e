//! Events for work that only the leader should do.

use std::fmt;

use raft_core::{Term, rsm::Machine};

use super::Handle;
use crate::{
    Applied, Call, Error, Replicated,
    request::{
        call::Effect,
        feed::{End, Feed, feed},
        messages::{EngineRequest, Request},
        port::Port,
    },
};

/// One term of this server as the leader.
///
/// A deposed leader can take an election timeout to notice, so two servers may briefly both hold a
/// `Leadership`. Pass [`Leadership::term`] to external systems as a fencing token.
pub struct Leadership {
    term: Term,
    end: End,
    port: Port,
}

/// The commands that are applied while this server is the leader. See [`Handle::applied`].
pub struct AppliedCommands<M: Machine> {
    commands: Feed<Applied<M::Command, M::Reply>>,
    port: Port,
}

impl<M: Replicated> Handle<M> {
    /// Waits until the server in this process is the leader and has applied all earlier commands.
    pub fn leadership(&self) -> Call<Leadership> {
        let port = self.0.port.clone();
        self.0.port.wait_for(async move {
            let (term, end) = port.submit(Effect::None, EngineRequest::Lead).await?;
            Ok(Leadership { term, end, port })
        })
    }

    /// Reports the commands that are applied while the server in this process is the leader, so
    /// that the application can trigger side effects. Call this on every server after `start`.
    ///
    /// A new leader also reports the last 1,024 commands that it applied as a follower, because the
    /// old leader may have crashed before it acted on them. Commands that were already in the log
    /// when the server started, or that were applied before the first subscription, are not reported.
    /// For an effect that must survive a restart, use [`Handle::feed`].
    #[must_use]
    pub fn applied(&self) -> AppliedCommands<M> {
        let (sender, commands) = feed();
        if self.node().is_none() {
            sender.end(Error::NotAServer);
        }

        self.0.mailbox.withdraw_excess(
            |request| matches!(request, Request::Subscribe(earlier) if !earlier.has_receiver()),
        );
        self.0.mailbox.push_release(Request::Subscribe(sender));
        AppliedCommands { commands, port: self.0.port.clone() }
    }
}

impl Leadership {
    /// Returns the term, which is higher for each later leader.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.term
    }

    /// Waits until this server no longer leads in this term, or has stopped.
    pub fn lost(&self) -> Call<()> {
        let end = self.end.clone();
        self.port.wait_for(async move {
            end.reason().await;
            Ok(())
        })
    }
}

impl<M: Replicated> AppliedCommands<M> {
    /// Waits for the next command. Fails with [`Error::Lagged`] after 65,536 commands have piled up
    /// unread.
    #[expect(clippy::should_implement_trait, reason = "this is the async form of the method")]
    pub fn next(&mut self) -> Call<Applied<M::Command, M::Reply>> {
        self.port.wait_for(self.commands.clone().next())
    }
}

impl fmt::Debug for Leadership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leadership").field("term", &self.term).finish_non_exhaustive()
    }
}

impl<M: Machine> fmt::Debug for AppliedCommands<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AppliedCommands").finish_non_exhaustive()
    }
}
