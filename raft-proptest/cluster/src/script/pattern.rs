//! Patterns with which a script selects messages in flight, by sender, receiver and kind.

use raft_core::Envelope;

use super::{
    forge,
    parse::{Args, list, node, number},
};
use crate::{Flight, Network};

/// A selector for in-flight messages by link, message type and ordinal, such as
/// `n1->n2 RequestVote nth=2,1`.
#[derive(Clone, Debug)]
pub struct Pattern {
    from: Side,
    to: Side,
    kind: Option<String>,
    nth: Vec<u64>,
    text: String,
}

/// The nodes that match one end of a link. `None` matches any node.
pub(super) type Side = Option<Vec<u64>>;

fn side(text: &str) -> Result<Side, String> {
    if text == "*" { Ok(None) } else { list(node)(text).map(Some) }
}

/// Parses a link such as `n1->n2,n3`, `n1->*` or `*->n2` into senders and receivers. `*` alone
/// matches every link.
pub(super) fn link(text: &str) -> Result<(Side, Side), String> {
    if text == "*" {
        return Ok((None, None));
    }
    let (from, to) =
        text.split_once("->").ok_or(format!("expected a link such as n1->n2, found {text:?}"))?;
    Ok((side(from)?, side(to)?))
}

impl Pattern {
    pub(super) fn read(args: &mut Args<'_>) -> Result<Self, String> {
        let text = args.word("a link such as n1->n2")?;
        let (from, to) = link(text)?;

        let kind = args.next().map(str::to_owned);
        let kinds = || forge::KINDS.iter().map(|kind| kind.name);
        if let Some(kind) = kind.as_deref()
            && !kinds().any(|known| known == kind)
        {
            let known = kinds().collect::<Vec<_>>().join(", ");
            return Err(format!("unknown message {kind:?}; expected one of {known}"));
        }

        let nth = args.get("nth", Vec::new(), list(number))?;
        let text = format!("{text} {}", kind.as_deref().unwrap_or("")).trim_end().to_owned();
        Ok(Self { from, to, kind, nth, text })
    }

    /// Returns the nodes that the pattern names.
    pub(super) fn nodes(&self) -> impl Iterator<Item = u64> {
        self.from.iter().chain(&self.to).flatten().copied()
    }

    /// Returns whether a message of the type `kind`, such as `RequestVote`, matches when it travels
    /// between the given nodes.
    #[must_use]
    pub fn matches(&self, from: u64, to: u64, kind: &str) -> bool {
        let fits = |side: &Side, id: u64| side.as_ref().is_none_or(|nodes| nodes.contains(&id));
        fits(&self.from, from)
            && fits(&self.to, to)
            && self.kind.as_ref().is_none_or(|wanted| wanted == kind)
    }

    /// Returns the queue positions of the selected messages among those that are `eligible`.
    fn find(&self, net: &Network, eligible: fn(&Flight) -> bool) -> Result<Vec<usize>, String> {
        self.select(net.flights.iter().map(|flight| {
            let Envelope { from, to, message, .. } = &flight.envelope;
            eligible(flight) && self.matches(from.0, to.0, message.name())
        }))
    }

    /// Returns the queue positions of the selected messages among those that are not held.
    fn find_deliverable(&self, net: &Network) -> Result<Vec<usize>, String> {
        self.find(net, |flight| !flight.held)
    }

    /// Returns the queue positions of the selected messages, in the order given by `nth`. `queue`
    /// yields for each message in flight whether it [matches](Self::matches).
    ///
    /// # Errors
    /// Fails if no message matches, or if a number in `nth` is 0 or exceeds the number of matches.
    pub fn select(&self, queue: impl Iterator<Item = bool>) -> Result<Vec<usize>, String> {
        let found: Vec<usize> =
            queue.zip(0..).filter_map(|(fits, at)| fits.then_some(at)).collect();
        if found.is_empty() {
            return Err(format!("no message in flight matches {}; `net` lists them", self.text));
        }
        if self.nth.is_empty() {
            return Ok(found);
        }

        let pick = |nth: &u64| {
            let ordinal = usize::try_from(*nth).unwrap_or(usize::MAX);
            let position = ordinal.checked_sub(1).and_then(|at| found.get(at).copied());
            position.ok_or(format!(
                "{} matches {} messages, so there is no number {nth}",
                self.text,
                found.len()
            ))
        };
        self.nth.iter().map(pick).collect()
    }

    /// Removes and returns the selected messages. Held messages are ignored.
    pub(super) fn take(&self, net: &mut Network) -> Result<Vec<Envelope>, String> {
        let mut found = self.find_deliverable(net)?;
        let taken = found.iter().map(|at| net.flights[*at].envelope.clone()).collect();

        found.sort_unstable();
        found.dedup();
        for at in found.into_iter().rev() {
            net.remove(at);
        }
        Ok(taken)
    }

    /// Appends a copy of each selected message to the network queue. Held messages are ignored.
    pub(super) fn duplicate(&self, net: &mut Network) -> Result<(), String> {
        for at in self.find_deliverable(net)? {
            net.flights.push(net.flights[at].clone());
        }
        Ok(())
    }

    /// Reverses the order of the selected messages in the network queue. Held messages are ignored.
    pub(super) fn reverse(&self, net: &mut Network) -> Result<(), String> {
        let found = self.find_deliverable(net)?;
        for (left, right) in found.iter().zip(found.iter().rev()).take(found.len() / 2) {
            net.flights.swap(*left, *right);
        }
        Ok(())
    }

    /// Holds back the selected messages.
    pub(super) fn hold(&self, net: &mut Network) -> Result<(), String> {
        for at in self.find_deliverable(net)? {
            net.flights[at].held = true;
        }
        Ok(())
    }

    /// Releases the selected messages among those that are held.
    pub(super) fn release(&self, net: &mut Network) -> Result<(), String> {
        for at in self.find(net, |flight| flight.held)? {
            net.flights[at].held = false;
        }
        Ok(())
    }
}
