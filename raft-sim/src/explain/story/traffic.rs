//! Records the messages that were sent and that arrived on each link.

use std::collections::BTreeMap;

use crate::{
    explain::evidence::{Evidence, Message, NodeOutput},
    units::Ns,
};

/// A message at one end of its link.
#[derive(Debug)]
pub(super) struct Transit {
    pub(super) at: Ns,
    pub(super) position: usize,
    pub(super) message: Message,
    /// The error, in parentheses, with which the receiver has discarded the message.
    pub(super) error: Option<String>,
}

impl Transit {
    pub(super) fn is(&self, kinds: &[&str]) -> bool {
        kinds.contains(&self.message.kind.as_str())
    }
}

/// The messages from one node to another, in the order of the trace.
#[derive(Debug, Default)]
pub(super) struct Link {
    pub(super) sent: Vec<Transit>,
    pub(super) arrived: Vec<Transit>,
}

impl Link {
    /// Returns the first arrival of `sent`. A message without a number cannot be told apart from
    /// its repetitions.
    pub(super) fn arrival(&self, sent: &Transit) -> Option<&Transit> {
        from_event(&self.arrived, sent.position).iter().find(|arrival| {
            match arrival.message.id.zip(sent.message.id) {
                Some((arrived_id, sent_id)) => arrived_id == sent_id,
                None => arrival.message == sent.message,
            }
        })
    }
}

/// Returns the `transits` from the event with the trace index `position` on.
pub(super) fn from_event(transits: &[Transit], position: usize) -> &[Transit] {
    &transits[transits.partition_point(|transit| transit.position < position)..]
}

/// The messages of a run, by sender and receiver.
#[derive(Debug, Default)]
pub(super) struct Traffic(BTreeMap<(u64, u64), Link>);

impl Traffic {
    /// Records the messages among the `facts` of the event with the trace index `position`.
    pub(super) fn record(&mut self, position: usize, facts: &[(Ns, Evidence)]) {
        // A rejection refers to the node's latest input. This is the link of that input, if the
        // input is a message.
        let mut delivery = None;
        for (at, fact) in facts {
            let transit = |message: &Message| Transit {
                at: *at,
                position,
                message: message.clone(),
                error: None,
            };
            match fact {
                Evidence::Sent { n, peer, message } => {
                    self.0.entry((*n, *peer)).or_default().sent.push(transit(message));
                }
                Evidence::Received { n, peer, message } => {
                    self.0.entry((*peer, *n)).or_default().arrived.push(transit(message));
                    delivery = Some((*peer, *n));
                }
                Evidence::Input { .. } | Evidence::Request { .. } => delivery = None,
                Evidence::Output { output: NodeOutput::Rejected { why }, .. } => {
                    let arrival =
                        delivery.and_then(|link| self.0.get_mut(&link)?.arrived.last_mut());
                    if let Some(arrival) = arrival {
                        arrival.error = Some(format!("({why})"));
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn link(&self, from: u64, to: u64) -> &Link {
        static UNUSED: Link = Link { sent: Vec::new(), arrived: Vec::new() };
        self.0.get(&(from, to)).unwrap_or(&UNUSED)
    }
}
