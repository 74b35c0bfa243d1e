//! Patterns with which a script selects messages in flight, by sender, receiver and kind.

use super::{
    forge,
    parse::{Args, list, node, number},
};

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
    pub(super) fn matches(&self, from: u64, to: u64, kind: &str) -> bool {
        let fits = |side: &Side, id: u64| side.as_ref().is_none_or(|nodes| nodes.contains(&id));
        fits(&self.from, from)
            && fits(&self.to, to)
            && self.kind.as_ref().is_none_or(|wanted| wanted == kind)
    }

    /// Returns the queue positions of the selected messages, in the order given by `nth`. `queue`
    /// yields for each message in flight whether it [matches](Self::matches).
    /// Fails if no message matches, or if a number in `nth` is 0 or exceeds the number of matches.
    pub(super) fn select(&self, queue: impl Iterator<Item = bool>) -> Result<Vec<usize>, String> {
        let found: Vec<usize> =
            queue.zip(0..).filter_map(|(fits, at)| fits.then_some(at)).collect();
        if found.is_empty() {
            return Err(format!("no message in flight matches {}", self.text));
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
}
