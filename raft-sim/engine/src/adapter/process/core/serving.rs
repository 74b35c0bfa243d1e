//! Runs a `raft-core` node either alone or under the replicated state machine layer.

use core::{fmt, ops::Deref};
use std::sync::Arc;

use raft_core::{Instant, Node};

use super::{Core, letter::Letter};
use crate::{
    layer::{Out, Server},
    process::{Answer, Changed, Effect, Input, Ns, Stepped},
};

/// The node inside a process: either bare, or wrapped in a server of the state machine layer.
#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "the large variant is the common and hot one")]
pub(super) enum NodeHolder {
    Bare(Node),
    /// A server. It is shared only with clones of the process, which are used only for inspection.
    Serving(Arc<Server>),
}

impl fmt::Debug for NodeHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bare(node) => node.fmt(f),
            Self::Serving(server) => server.fmt(f),
        }
    }
}

impl Deref for NodeHolder {
    type Target = Node;

    #[inline]
    fn deref(&self) -> &Node {
        match self {
            Self::Bare(node) => node,
            Self::Serving(server) => server.node(),
        }
    }
}

impl NodeHolder {
    pub(super) fn server(&mut self) -> Option<&mut Server> {
        match self {
            Self::Bare(_) => None,
            Self::Serving(server) => Arc::get_mut(server),
        }
    }
}

impl Core {
    /// Passes one input to a node that runs under the state machine layer.
    pub(super) fn step_served(&mut self, now: Ns, input: Input<Self>) -> Stepped {
        let at = Instant(now);
        let Some(server) = self.node.server() else { return Stepped::default() };

        let mut stepped = Stepped::default();
        match input {
            Input::Propose(payload) | Input::ProposeWith(payload, _) => {
                stepped.answer = Some(Answer::Accepted(server.submit(at, payload)));
            }
            Input::Receive { from, message } if message.talk().is_some() => {
                if let Some(talk) = message.into_talk() {
                    server.receive(at, from, talk);
                }
            }
            Input::Applied(upto) => server.applied(at, upto),
            Input::ApplyFailed(index) => server.fail(at, index),
            input => stepped = self.step_node(now, input),
        }

        // The server also steps the node internally without reporting changes, so treat the whole
        // `NodeView` as changed.
        Stepped { changed: Changed::ALL, ..stepped }
    }

    /// Returns the next effect of a node that runs under the state machine layer.
    pub(super) fn poll_served(&mut self) -> Option<Effect<Self>> {
        loop {
            match self.node.server()?.poll()? {
                Out::Node(output) => {
                    if let Some(effect) = self.effect_of(output) {
                        return Some(effect);
                    }
                }
                Out::Send(to, talk) => {
                    return Some(Effect::Send { to, message: Letter::of_talk(talk) });
                }
                Out::News(news) => return Some(Effect::Told(Box::new(news))),
            }
        }
    }
}
