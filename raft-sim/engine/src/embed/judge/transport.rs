//! Checks the messages that a driver passes to its node against those that other nodes have emitted.

use std::collections::BTreeMap;

use raft_core::{Envelope, NodeId, ReceivedSnapshot, SendSnapshot, wire};

use super::difference;
use crate::{
    oracle::{About, Check, Defect},
    units::{Ns, time},
};

/// The time by which a driver's clock may lag, for example because it counts whole milliseconds.
const CLOCK_SLACK_NS: Ns = 20_000_000;

/// The messages of one kind from one node to another.
#[derive(Default)]
struct Channel {
    sent: Vec<(Ns, Envelope)>,
    received_at: Ns,
}

/// Everything that the nodes have asked their drivers to send.
#[derive(Default)]
pub(in crate::embed) struct Transport {
    channels: BTreeMap<(NodeId, NodeId, &'static str), Channel>,
    snapshots: Vec<(NodeId, SendSnapshot)>,
}

/// Returns whether some version of the wire format turns `sent` into `received`.
fn is_older_form(sent: &Envelope, received: &Envelope) -> bool {
    (wire::VERSION_MIN..wire::VERSION_MAX).any(|version| {
        let mut frame = Vec::new();
        wire::encode(sent, version, &mut frame).is_ok()
            && wire::decode(frame.into()).is_ok_and(|decoded| decoded.envelope == *received)
    })
}

impl Transport {
    pub(in crate::embed) fn on_sent(&mut self, message: &Envelope, now: Ns) {
        let key = (message.from, message.to, message.message.name());
        self.channels.entry(key).or_default().sent.push((now, message.clone()));
    }

    pub(in crate::embed) fn on_snapshot_sent(&mut self, from: NodeId, request: &SendSnapshot) {
        self.snapshots.push((from, request.clone()));
    }

    /// Checks a `message` that `node` receives at `now`. Its driver read the clock at `read_at` or
    /// earlier.
    pub(in crate::embed) fn on_received(
        &mut self,
        node: NodeId,
        message: &Envelope,
        read_at: Ns,
        now: Ns,
    ) -> Check {
        let (from, kind) = (message.from, message.message.name());
        let channel = self.channels.entry((from, message.to, kind)).or_default();
        if message.to == node {
            channel.received_at = now;
        }

        let is_in_time = |sent_at: Ns| sent_at <= read_at.saturating_add(CLOCK_SLACK_NS);
        let sent = || channel.sent.iter().rev();
        if sent().any(|(at, sent)| is_in_time(*at) && sent == message) {
            return Ok(());
        }

        let is_same = |sent: &Envelope| sent == message || is_older_form(sent, message);
        let (defect, text) = match (sent().rfind(|(_, sent)| is_same(sent)), sent().next()) {
            (Some((at, _)), _) if is_in_time(*at) => return Ok(()),
            (Some((at, _)), _) => {
                let text = format!(
                    "{node} passes a message to its node with a time that it read {} before the \
                     message was sent; read the clock after an input has arrived",
                    time(at - read_at)
                );
                (Defect::OutdatedTime, text)
            }
            (None, Some((_, latest))) => {
                let problem = if latest.message == message.message {
                    difference(latest, message)
                } else {
                    difference(&latest.message, &message.message)
                };
                let text = format!(
                    "{node} receives a message {kind} that {from} never sent; compared with the \
                     latest that it did send, {problem}"
                );
                (Defect::MessageAltered, text)
            }
            (None, None) => {
                let to = message.to;
                let text =
                    format!("{node} receives a message {kind} that {from} never sent to {to}");
                (Defect::MessageAltered, text)
            }
        };
        defect.at(node, text.about(&[&node, &from]))
    }

    /// Checks the report by which `node` learns of a snapshot, if a node has asked to send that one.
    pub(in crate::embed) fn on_snapshot_received(
        &self,
        node: NodeId,
        report: &ReceivedSnapshot,
    ) -> Check {
        let mut expected = self
            .snapshots
            .iter()
            .filter(|(_, sent)| sent.to == node && sent.meta.position == report.meta.position)
            .map(|(from, sent)| sent.clone().received(*from, report.stage));
        if expected.clone().any(|expected| expected == *report) {
            return Ok(());
        }

        let Some(latest) = expected.rfind(|expected| expected.from == report.from) else {
            return Ok(());
        };
        let problem = if latest.meta == report.meta {
            difference(&latest, report)
        } else {
            difference(&latest.meta, &report.meta)
        };
        let text = format!(
            "{node} reports the snapshot at {} from {}, but {problem}",
            report.meta.position, report.from
        );
        Defect::MessageAltered.at(node, text.about(&[&node, &report.from]))
    }

    /// Looks for a kind of message that one of the `members` has sent to another several times since
    /// `since`, and that has not arrived once.
    pub(in crate::embed) fn check_arrivals(&self, members: &[NodeId], since: Ns) -> Check {
        const SENT_MIN: usize = 3;

        for (&(from, to, kind), channel) in &self.channels {
            let sent = channel.sent.iter().rev().take_while(|(at, _)| *at >= since).count();
            let are_members = members.contains(&from) && members.contains(&to);
            if are_members && sent >= SENT_MIN && channel.received_at < since {
                let text = format!(
                    "the network has been healed, and {from} has emitted {sent} messages {kind} for \
                     {to} since, but none has reached the node of {to}"
                );
                return Defect::MessagesWithheld.at(from, text.about(&[&from, &to]));
            }
        }
        Ok(())
    }
}
