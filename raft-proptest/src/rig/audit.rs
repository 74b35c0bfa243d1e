//! Checks every output and every step of one node against the driver contract.
//!
//! The checks observe the node from outside. They need to track only the durable contents of the
//! disk, the entries emitted for apply, and the pending tickets. Thesis Fig. 3.1.

use std::collections::{BTreeMap, BTreeSet};

use raft_cluster::Disk;
use raft_core::{
    Accepted, Apply, Envelope, Input, Instant, Issued, LogIndex, Message, Node, Output, ReadTicket,
    Rejected, Settings, Ticket,
};

/// The checker state for one boot of a node: the last index emitted for apply, the pending
/// requests, and whether the node has halted.
#[derive(Clone, Debug)]
pub(super) struct Audit {
    emitted: LogIndex,
    proposals: BTreeSet<Ticket>,
    reads: BTreeSet<ReadTicket>,
    halted: bool,
}

impl Audit {
    pub(super) fn starting_at(node: &Node) -> Self {
        Self {
            emitted: node.applied(),
            proposals: BTreeSet::new(),
            reads: BTreeSet::new(),
            halted: false,
        }
    }

    pub(super) const fn emitted(&self) -> LogIndex {
        self.emitted
    }

    pub(super) fn track(&mut self, accepted: &Accepted) {
        match accepted.issued {
            Issued::Nothing | Issued::Deferred(_) | Issued::Operation(_) | Issued::Unchanged(_) => {
            }
            Issued::Proposal(ticket) => {
                self.proposals.insert(ticket);
            }
            Issued::Read(ticket) => {
                self.reads.insert(ticket);
            }
        }
    }

    /// Checks one output against the earlier outputs and the durable contents of `disk`.
    pub(super) fn check_output(&mut self, output: &Output, disk: &Disk) -> Result<(), String> {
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
            Output::Outcome { first, count, .. } => {
                self.end_proposals(*first, *count, "an Outcome")
            }
            Output::ReadReady { ticket, index, .. } => self.check_read_ready(*ticket, *index),
            Output::ReadFailed { ticket, .. } => {
                let was_pending = self.reads.remove(ticket);
                if was_pending {
                    return Ok(());
                }
                Err(format!("read {ticket} failed, but was not pending (inv:nothing-lost)"))
            }
            Output::Halted(_) => {
                self.halted = true;
                if self.proposals.is_empty() && self.reads.is_empty() {
                    return Ok(());
                }
                Err(format!(
                    "the node halted without ending proposals {:?} and reads {:?}",
                    self.proposals, self.reads
                ))
            }
            _ => Ok(()),
        }
    }

    fn check_read_ready(&mut self, ticket: ReadTicket, index: LogIndex) -> Result<(), String> {
        let was_pending = self.reads.remove(&ticket);
        if !was_pending {
            return Err(format!("read {ticket} is ready, but was not pending (inv:nothing-lost)"));
        }

        if index > self.emitted {
            return Err(format!(
                "read {ticket} is ready at index {index}, but the node has emitted only index {} \
                 for apply",
                self.emitted
            ));
        }
        Ok(())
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
        match apply.first_ticket {
            Some(ticket) => self.end_proposals(ticket, apply.entries.len(), "an Apply"),
            None => Ok(()),
        }
    }

    fn end_proposals(&mut self, first: Ticket, count: u64, output: &str) -> Result<(), String> {
        for ticket in first.0..first.0 + count {
            if !self.proposals.remove(&Ticket(ticket)) {
                return Err(format!("{output} ends proposal t{ticket}, which was not pending"));
            }
        }
        Ok(())
    }
}

/// Compares the node before and after a step: the term, commit index and applied index must not
/// decrease, a vote must not change within its term, and all queues must be within their limits.
pub(super) fn check_step(before: &Node, after: &Node) -> Result<(), String> {
    for (name, old, new) in [
        ("term", before.term().0, after.term().0),
        ("commit index", before.commit().0, after.commit().0),
        ("applied index", before.applied().0, after.applied().0),
    ] {
        if new < old {
            return Err(format!("the {name} fell from {old} to {new} (inv:monotone)"));
        }
    }

    let term = after.term();
    let old = before.vote();
    let new = after.vote();
    if term == before.term() && old.is_some() && new != old {
        return Err(format!(
            "the vote in term {term} changed from {old:?} to {new:?} (inv:one-vote-per-term)"
        ));
    }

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
    let old = without_bookkeeping(before)?;
    let new = without_bookkeeping(after)?;
    if before.semantic_digest(now) == after.semantic_digest(now) && old == new {
        return Ok(());
    }

    let differs = |name: &&String| old.get(*name) != new.get(*name);
    let changed: Vec<&String> = old.keys().filter(differs).collect();
    Err(format!("the node rejected {input:?} ({rejected}), but its fields {changed:?} changed"))
}

/// Returns the text of each field of `node`, except the fields that a rejected input may change.
fn without_bookkeeping(node: &Node) -> Result<BTreeMap<String, String>, String> {
    const BOOKKEEPING: [&str; 9] = [
        "accepted",
        "rejections",
        "clock_regressions",
        "clock_back",
        "notes",
        "unsettled",
        "fast",
        "due",
        "spare",
    ];

    let printed = format!("{node:#?}");
    let mut fields: Vec<(String, String)> = Vec::new();
    for line in printed.lines() {
        // Only the node's own fields have their name at the first level of indentation.
        let own = line.strip_prefix("    ").filter(|rest| rest.starts_with(char::is_alphabetic));
        if let Some((name, value)) = own.and_then(|field| field.split_once(':')) {
            fields.push((name.to_owned(), value.to_owned()));
        } else if let Some((_, value)) = fields.last_mut() {
            value.push_str(line);
        }
    }

    let mut fields = BTreeMap::from_iter(fields);
    for name in BOOKKEEPING {
        fields
            .remove(name)
            .ok_or_else(|| format!("a node has no field {name}; update this list"))?;
    }
    Ok(fields)
}
