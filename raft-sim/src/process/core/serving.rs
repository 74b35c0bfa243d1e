//! A node alone, or with the layer that applications use on it.

use core::{fmt, ops::Deref};
use std::sync::Arc;

use raft_core::{Instant, Node};

use super::{Core, letter::Letter};
use crate::{
    layer::{Out, Server},
    process::{Answer, Changed, Effect, Input, Ns, Stepped},
};

/// The node of a process.
#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "nearly all are nodes alone, and read all the time")]
pub(super) enum NodeHolder {
    Alone(Node),
    /// Shared only with clones, which can be looked at and do nothing more.
    Serving(Arc<Server>),
}

impl fmt::Debug for NodeHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Alone(node) => node.fmt(f),
            Self::Serving(server) => server.fmt(f),
        }
    }
}

impl Deref for NodeHolder {
    type Target = Node;

    #[inline]
    fn deref(&self) -> &Node {
        match self {
            Self::Alone(node) => node,
            Self::Serving(server) => server.node(),
        }
    }
}

impl NodeHolder {
    pub(super) fn server(&mut self) -> Option<&mut Server> {
        match self {
            Self::Alone(_) => None,
            Self::Serving(server) => Arc::get_mut(server),
        }
    }
}

impl Core {
    /// Takes one input of a node with the layer on it.
    pub(super) fn step_served(&mut self, now: Ns, input: Input<Self>) -> Stepped {
        let at = Instant(now);
        let Some(server) = self.node.server() else { return Stepped::default() };
        let mut stepped = Stepped::default();
        match input {
            Input::Propose(payload) | Input::ProposeWith(payload, _) => {
                stepped.answer = Some(Answer::Accepted(server.ask(at, payload)));
            }
            Input::Receive { from, message } if message.talk().is_some() => {
                message.into_talk().into_iter().for_each(|talk| server.hear(at, from, talk));
            }
            Input::Applied(upto) => server.applied(at, upto),
            Input::ApplyFailed(index) => server.fail(at, index),
            input => stepped = self.step_node(now, input),
        }
        // What its halves did to each other shows in the view alone.
        Stepped { changed: Changed::ALL, ..stepped }
    }

    /// The next effect of a node with the layer on it.
    pub(super) fn poll_served(&mut self) -> Option<Effect<Self>> {
        loop {
            match self.node.server()?.poll()? {
                Out::Node(output) => {
                    if let Some(effect) = self.effect_of(output) {
                        return Some(effect);
                    }
                }
                Out::Say(to, talk) => {
                    return Some(Effect::Send { to, message: Letter::of_talk(talk) });
                }
                Out::News(news) => return Some(Effect::Told(Box::new(news))),
            }
        }
    }
}
