//! Checks every output and every step of one node against the driver contract.
//!
//! The checks observe the node from outside. They need to track only the durable contents of the
//! disk, the entries emitted for apply, and the pending tickets. Thesis Fig. 3.1.

use std::collections::BTreeMap;

use raft_cluster::{Disk, Requests, check_successor};
use raft_core::{
    Accepted, Apply, Envelope, Input, Instant, LogIndex, Message, Node, Output, Rejected, Settings,
};

/// The checker state for one boot of a node: the last index emitted for apply, the pending
/// requests, and whether the node has halted.
#[derive(Clone, Debug)]
pub(super) struct Audit {
    id: u64,
    emitted: LogIndex,
    requests: Requests,
    halted: bool,
}

impl Audit {
    pub(super) fn starting_at(node: &Node) -> Self {
        Self {
            id: node.id().0,
            emitted: node.applied(),
            requests: Requests::new(node),
            halted: false,
        }
    }

    pub(super) const fn emitted(&self) -> LogIndex {
        self.emitted
    }

    pub(super) fn track(&mut self, accepted: &Accepted) -> Result<(), String> {
        // The peers may lie about what is committed, so a read has no floor.
        Ok(self.requests.issue(self.id, accepted.issued, LogIndex::ZERO)?)
    }

    /// Checks one output against the earlier outputs and the durable contents of `disk`.
    pub(super) fn check_output(&mut self, output: &Output, disk: &Disk) -> Result<(), String> {
        self.requests.end(self.id, output)?;

        match output {
            Output::Send(_) | Output::Persist(_) if self.halted => {
                Err(format!("the node emitted {output:?} after it halted"))
            }
            Output::Send(envelope) => check_send(envelope, disk),
            Output::Apply(apply) => self.check_apply(apply, disk),
            Output::InstallSnapshot(meta) if meta.index() <= self.emitted => Err(format!(
                "the node installs a snapshot at index {}, but has already emitted index {} for \
                     apply (inv:apply-once-in-order)",
                meta.index(),
                self.emitted
            )),
            Output::InstallSnapshot(meta) => {
                self.emitted = meta.index();
                Ok(())
            }
            Output::ReadReady { ticket, index, .. } if *index > self.emitted => Err(format!(
                "read {ticket} is ready at index {index}, but the node has emitted only index {} \
                 for apply",
                self.emitted
            )),
            Output::Halted(_) => {
                self.halted = true;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn check_apply(&mut self, apply: &Apply, disk: &Disk) -> Result<(), String> {
        let first = apply.entries.first();
        let last = apply.entries.last().map(|position| position.index);
        let (Some(first), Some(last)) = (first, last) else {
            return Err("the node emitted an Apply with no entries".to_owned());
        };
        if first != self.emitted.next() {
            return Err(format!(
                "an Apply starts at index {first}, expected {} (inv:apply-once-in-order)",
                self.emitted.next()
            ));
        }

        let stored = disk.read(first, last, u64::MAX);
        if !stored.iter().eq(apply.entries.iter()) {
            return Err(format!("entries {first} to {last} of an Apply differ from those on disk"));
        }

        self.emitted = last;
        Ok(())
    }
}

/// Compares the node before and after a step: the term, commit index and applied index must not
/// decrease, a vote must not change within its term, and all queues must be within their limits.
pub(super) fn check_step(before: &Node, after: &Node) -> Result<(), String> {
    check_successor(before, after)?;
    check_queue_limits(after)
}

fn check_queue_limits(node: &Node) -> Result<(), String> {
    let queues = node.queues();
    let options = node.options();

    // The in-memory log may exceed its limits in two cases. A new leader's first entry, which
    // may carry settings, is always appended, and an empty in-memory log accepts one entry of
    // any size.
    let bytes_max = options.tail_bytes_max.saturating_add(Settings::BYTES_MAX);
    let limits = [
        (queues.tail_entries > options.tail_entries_max + 1, "entries in memory"),
        (queues.tail_bytes > bytes_max && queues.tail_entries > 1, "bytes in memory"),
        (queues.persists > u64::from(options.persist_inflight_max), "pending writes"),
        (queues.reads > u64::from(options.reads_max), "pending reads"),
        (queues.proposals > options.proposals_max, "pending proposals"),
        (queues.applying > options.apply_inflight_entries_max, "entries being applied"),
    ];

    match limits.iter().find(|(is_exceeded, _)| *is_exceeded) {
        Some((_, name)) => {
            Err(format!("the node exceeds its limit on {name}: {queues:?} (inv:bounded)"))
        }
        None => Ok(()),
    }
}

/// Checks that the term, vote and log entries that `envelope` relies on are durable on the sender's
/// `disk`.
fn check_send(envelope: &Envelope, disk: &Disk) -> Result<(), String> {
    let hard = &disk.hard;
    if hard.term > envelope.term {
        // The node entered a later term while this message was in the outbox, so the disk no longer
        // shows the state that the message refers to.
        return Ok(());
    }

    let backed = hard.term == envelope.term
        && match &envelope.message {
            Message::RequestVote(request) => {
                hard.vote == Some(hard.node) && disk.last().index >= request.last.index
            }
            Message::VoteReply(reply) => !reply.granted || hard.vote == Some(envelope.to),
            Message::AppendReply(reply) => {
                reply.stored().is_none_or(|stored| disk.last().index >= stored)
            }
            _ => true,
        };
    if !backed {
        return Err(format!(
            "the node sent {envelope:?} before its claims were durable (inv:persist-before-send)"
        ));
    }

    if let Message::AppendEntries(append) = &envelope.message
        && let Some(first) = append.entries.first()
        && first != append.previous.index.next()
    {
        return Err(format!(
            "an append starts at index {first}, but its previous entry is {}",
            append.previous
        ));
    }
    Ok(())
}

/// Checks that a rejected input did not change the node, apart from counters, per-step bookkeeping
/// and the diagnostic note about the rejection.
pub(super) fn nothing_changed(
    before: &Node,
    after: &Node,
    now: Instant,
    rejected: Rejected,
    input: &Input,
) -> Result<(), String> {
    let printed = [before, after].map(|node| format!("{node:?}"));
    let old = without_bookkeeping(&printed[0])?;
    let new = without_bookkeeping(&printed[1])?;
    if before.semantic_digest(now) == after.semantic_digest(now) && old == new {
        return Ok(());
    }

    let changed: Vec<_> = old.keys().filter(|name| old.get(*name) != new.get(*name)).collect();
    Err(format!("the node rejected {input:?} ({rejected}), but its fields {changed:?} changed"))
}

/// Returns the text of each field in the `Debug` output of a node, except the fields that a rejected
/// input may change.
fn without_bookkeeping(printed: &str) -> Result<BTreeMap<&str, &str>, String> {
    const BOOKKEEPING: [&str; 7] =
        ["accepted", "clock_back", "diagnostics", "unsettled", "fast", "due", "spare"];

    let mut fields = top_level_fields(printed);
    for name in BOOKKEEPING {
        fields
            .remove(name)
            .ok_or_else(|| format!("a node has no field {name}; update this list"))?;
    }
    Ok(fields)
}

/// Splits the `Debug` output of a struct into its own fields, by name. The alternate form `{:#?}` would
/// be easier to split, but takes many times as long to print.
fn top_level_fields(printed: &str) -> BTreeMap<&str, &str> {
    let mut fields = BTreeMap::new();
    let mut start = printed.find('{').map_or(0, |brace| brace + 1);
    let mut depth = 0;
    let mut is_quoted = false;

    let bytes = printed.as_bytes();
    let mut at = start;
    while at < bytes.len() {
        match bytes[at] {
            b'\\' => at += 1,
            b'"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            b',' | b'}' if depth == 0 => {
                fields.extend(printed[start..at].trim().split_once(": "));
                start = at + 1;
            }
            b'(' | b'[' | b'{' => depth += 1,
            b')' | b']' | b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::top_level_fields;

    #[test]
    fn only_the_outermost_commas_separate_fields() {
        let fields = top_level_fields(r#"Node { a: B { c: [1, 2], d: b"\"}," }, e: (3, 4) }"#);
        let expected = [("a", r#"B { c: [1, 2], d: b"\"}," }"#), ("e", "(3, 4)")];
        assert_eq!(Vec::from_iter(fields), expected);
    }
}
