//! Patterns with which a script selects messages in flight, by sender, receiver and kind.

use raft_core::Envelope;

use super::parse::{Args, list, node, number};
use crate::{Flight, Network};

/// A selector for in-flight messages by link, message type and ordinal, such as
/// `n1->n2 RequestVote nth=2,1`.
#[derive(Clone, Debug)]
pub(super) struct Pattern {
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
        let nth = args.get("nth", Vec::new(), list(number))?;
        let text = format!("{text} {}", kind.as_deref().unwrap_or("")).trim_end().to_owned();
        Ok(Self { from, to, kind, nth, text })
    }

    fn matches(&self, envelope: &Envelope) -> bool {
        let fits = |side: &Side, id: u64| side.as_ref().is_none_or(|nodes| nodes.contains(&id));
        fits(&self.from, envelope.from.0)
            && fits(&self.to, envelope.to.0)
            && self.kind.as_ref().is_none_or(|kind| kind == envelope.message.name())
    }

    /// Returns the queue positions of the matching messages whose held flag equals `held`, in the
    /// order given by `nth`. Returns an error if no message matches.
    fn find(&self, net: &Network, held: bool) -> Result<Vec<usize>, String> {
        let all = net.flights.iter().enumerate();
        let fits = |flight: &Flight| flight.held == held && self.matches(&flight.envelope);
        let found: Vec<usize> = all.filter(|(_, f)| fits(f)).map(|(at, _)| at).collect();
        if found.is_empty() {
            return Err(format!("no message in flight matches {}; `net` lists them", self.text));
        }
        if self.nth.is_empty() {
            return Ok(found);
        }
        let pick = |nth: &u64| {
            let at = usize::try_from(nth.saturating_sub(1)).unwrap_or(usize::MAX);
            let there = found.get(at).copied().filter(|_| *nth > 0);
            there.ok_or(format!(
                "{} matches {} messages, so there is no number {nth}",
                self.text,
                found.len()
            ))
        };
        self.nth.iter().map(pick).collect()
    }

    /// Removes the matching messages from the network and returns them.
    pub(super) fn take(&self, net: &mut Network) -> Result<Vec<Envelope>, String> {
        let mut found = self.find(net, false)?;
        let taken = found.iter().map(|at| net.flights[*at].envelope.clone()).collect();
        found.sort_unstable();
        found.dedup();
        for at in found.into_iter().rev() {
            net.remove(at);
        }
        Ok(taken)
    }

    /// Appends a copy of each matching message to the end of the network queue.
    pub(super) fn duplicate(&self, net: &mut Network) -> Result<(), String> {
        for at in self.find(net, false)? {
            net.flights.push(net.flights[at].clone());
        }
        Ok(())
    }

    /// Reverses the order of the matching messages in the network queue.
    pub(super) fn reverse(&self, net: &mut Network) -> Result<(), String> {
        let found = self.find(net, false)?;
        for (left, right) in found.iter().zip(found.iter().rev()).take(found.len() / 2) {
            net.flights.swap(*left, *right);
        }
        Ok(())
    }

    /// Holds back the matching messages if `hold` is set, and otherwise releases matching messages
    /// that are held.
    pub(super) fn hold(&self, net: &mut Network, hold: bool) -> Result<(), String> {
        for at in self.find(net, !hold)? {
            net.flights[at].held = hold;
        }
        Ok(())
    }
}
