//! Checks that no lease outlasts the vote promises on which it is based, and that no voter breaks a
//! promise.
//!
//! A voter that replies to a round with a promise will not vote for another node for that duration,
//! measured from when it received the round. It cannot have received the round before the leader
//! sent it, and its clock has bounded drift. In true time, the promise therefore certainly holds
//! from the send time for the duration as measured by the fastest allowed clock.
//!
//! A leader may serve lease reads only while a quorum is certainly bound in this sense. A voter
//! that votes for another node earlier violates the invariant, whether or not a read happens.
//!
//! Known bugs in other implementations include forgetting a promise on restart, measuring it from
//! the reply's arrival, and an aborted leadership transfer that can still succeed. Thesis §6.4.1.

use raft_core::{LogIndex, NodeId, Role, Term};

use crate::{
    evidence::Topic,
    oracle::{
        About, Check, OracleId, broken,
        contacts::{Contacts, ROUNDING_NS},
        mirrors::{Mirrors, NODES_MAX},
    },
    process::{HardRecord, MessageKind, MessageLabel, NodeView},
    units::{Ns, time},
};

/// A voter's promise not to vote for any node other than its leader.
#[derive(Clone, Copy, Debug)]
struct VotePromise {
    /// The node index of the leader to which the promise was made.
    leader: usize,
    term: Term,
    /// The simulated time until which the promise certainly holds.
    until: Ns,
}

/// A leader's `TimeoutNow` message, which authorises a peer to campaign immediately.
#[derive(Clone, Copy, Debug)]
struct LeadershipTransfer {
    term: Term,
    to: usize,
    /// The last log index in the message. The peer acts on the message only if its log ends there.
    told: LogIndex,
    /// Whether the peer has requested votes with this authorisation.
    used: bool,
}

/// The `lease-bound` oracle.
#[derive(Clone, Debug)]
pub(crate) struct LeaseBound {
    pub(crate) checks: u64,
    /// For each node, its current promise not to elect another leader, if any.
    bound: Vec<Option<VotePromise>>,
    handed: Vec<LeadershipTransfer>,
}

impl Default for LeaseBound {
    fn default() -> Self {
        Self { checks: 0, bound: vec![None; NODES_MAX], handed: Vec::new() }
    }
}

impl LeaseBound {
    /// Forgets all promises to leaders and all leadership transfers when the cluster is forcibly
    /// recovered after losing its majority.
    pub(crate) fn begin_epoch(&mut self) {
        self.bound.fill(None);
        self.handed.clear();
    }

    /// Records and checks a message from the node at `slot` to the node at `to`, if it carries a
    /// vote promise or belongs to a leadership transfer.
    pub(crate) fn on_sent(
        &mut self,
        mirrors: &Mirrors,
        contacts: &Contacts,
        slot: usize,
        to: usize,
        label: &MessageLabel,
    ) -> Check {
        let term = label.term;
        match label.kind {
            MessageKind::TIMEOUT_NOW => {
                let known = self.handed.iter_mut().find(|h| h.term == term && h.to == to);
                match known {
                    // For a repeated or later transfer to the same peer, keep the highest index,
                    // because that message may still take effect.
                    Some(handed) => handed.told = handed.told.max(label.last),
                    None => self.handed.push(LeadershipTransfer {
                        term,
                        to,
                        told: label.last,
                        used: false,
                    }),
                }
            }
            MessageKind::REQUEST_VOTE => {
                if let Some(by) = label.authority {
                    return self.on_transfer_vote_request(mirrors, slot, label, by);
                }
            }
            MessageKind::APPEND_REPLY if label.promise > 0 => {
                return self.on_promise(mirrors, contacts, slot, to, label);
            }
            _ => {}
        }
        Ok(())
    }

    fn on_transfer_vote_request(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        label: &MessageLabel,
        by: Term,
    ) -> Check {
        self.checks += 1;
        let known = self.handed.iter_mut().find(|handed| handed.term == by && handed.to == slot);
        match known {
            Some(handed) if by.next() == Some(label.term) => {
                handed.used = true;
                Ok(())
            }
            _ => {
                let node = mirrors.nodes[slot].id;
                broken(
                    OracleId::LeaseBound,
                    node,
                    format!(
                        "{node} requests votes for term {} as the target of a leadership \
                         transfer, but the leader of term {by} never started a transfer to it",
                        label.term
                    )
                    .about(&[
                        &node,
                        &label.term,
                        &by,
                        &Topic::Transfer,
                        &Topic::Election,
                    ]),
                )
            }
        }
    }

    fn on_promise(
        &mut self,
        mirrors: &Mirrors,
        contacts: &Contacts,
        slot: usize,
        to: usize,
        label: &MessageLabel,
    ) -> Check {
        self.checks += 1;
        let node = &mirrors.nodes[slot];
        if node.hard.promise < label.promise {
            return broken(
                OracleId::LeaseBound,
                node.id,
                format!(
                    "{} sends a vote promise of {} to {}, but the promise on its disk is {} \
                     shorter",
                    node.id,
                    time(label.promise),
                    mirrors.nodes[to].id,
                    time(label.promise - node.hard.promise)
                )
                .about(&[&node.id, &mirrors.nodes[to].id]),
            );
        }
        let Some(at) = contacts.spoken(to, slot, label.term, label.round) else { return Ok(()) };
        let until = at.saturating_add(contacts.at_least(label.promise));
        let new = VotePromise { leader: to, term: label.term, until };
        match &mut self.bound[slot] {
            Some(held) if held.term > new.term => {}
            Some(held) if held.term == new.term && held.leader == new.leader => {
                held.until = held.until.max(until);
            }
            held => *held = Some(new),
        }
        Ok(())
    }

    /// Checks that a newly cast vote does not break the node's promise to elect no other leader.
    /// `before` is the node's previous state, or `None` if it has just started.
    pub(crate) fn on_view(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        before: Option<&NodeView>,
        after: &NodeView,
        at: Ns,
    ) -> Check {
        let same = before.is_some_and(|v| (v.term, v.vote) == (after.term, after.vote));
        let Some(held) = self.bound[slot] else { return Ok(()) };
        if after.term > held.term {
            let other = after.leader.is_some_and(|leader| leader != mirrors.nodes[held.leader].id);
            if other {
                // The node follows another leader in a later term, so its promise to the previous
                // leader no longer matters.
                self.bound[slot] = None;
                return Ok(());
            }
        }
        let Some(vote) = after.vote.filter(|_| !same && after.term > held.term) else {
            return Ok(());
        };
        let leader = mirrors.nodes[held.leader].id;
        if vote == leader {
            return Ok(());
        }
        self.checks += 1;
        let in_its_name = self.handed.iter().any(|handed| {
            let to = mirrors.nodes[handed.to].id;
            // The transfer may also come from a later leader that this node has not heard from.
            let led = handed.term == held.term || mirrors.newest_reign >= handed.term;
            let passed_on = handed.term >= held.term && led;
            handed.term.next() == Some(after.term)
                && passed_on
                && to == vote
                && (handed.used || handed.to == slot)
        });
        self.bound[slot] = None;
        let node = mirrors.nodes[slot].id;
        // A committed sole voter is free to vote. The outgoing leader steps down when that change
        // commits, and no other node learns of the commit earlier.
        let alone = after.voters == [node] && after.outgoing.is_empty();
        let alone = alone && after.configuration <= after.commit;
        if in_its_name || alone || at.saturating_add(ROUNDING_NS) >= held.until {
            return Ok(());
        }
        broken(
            OracleId::LeaseBound,
            node,
            format!(
                "{node} votes for {vote} in term {}, {} before its vote promise to {leader}, \
                 leader of term {}, expires",
                after.term,
                time(held.until - at),
                held.term
            )
            .about(&[&node, &vote, &leader, &after.term, &held.term, &Topic::Election]),
        )
    }

    /// Checks a change of the durable hard state from `before` to `hard`. A restarted node relies
    /// on the stored promise, so it may be shortened only if it still covers the remainder of the
    /// current promise.
    pub(crate) fn on_durable(
        &mut self,
        contacts: &Contacts,
        (slot, node): (usize, NodeId),
        before: HardRecord,
        hard: HardRecord,
        at: Ns,
    ) -> Check {
        if before.promise == 0 {
            return Ok(());
        }
        self.checks += 1;
        let covered = at.saturating_add(contacts.at_least(hard.promise)) + ROUNDING_NS;
        let left = self.bound[slot].is_some_and(|held| held.until > covered);
        if hard.promise >= before.promise || !left {
            return Ok(());
        }
        broken(
            OracleId::LeaseBound,
            node,
            format!(
                "{node} shortens the vote promise on its disk from {} by {}",
                time(before.promise),
                time(before.promise - hard.promise)
            )
            .about(&[&node]),
        )
    }

    /// Returns whether the node at `slot` campaigned for `term` because the previous leader
    /// transferred leadership to it.
    pub(crate) fn was_asked(&self, slot: usize, term: Term) -> bool {
        self.handed.iter().any(|h| h.used && h.to == slot && h.term.next() == Some(term))
    }

    /// Returns the bit set of the nodes that, at time `at`, certainly vote for no node other than
    /// the leader of `term` at `slot`.
    pub(crate) fn bound_to(&self, slot: usize, term: Term, at: Ns) -> u64 {
        let holds = |bound: &VotePromise| {
            (bound.leader, bound.term) == (slot, term) && bound.until + ROUNDING_NS > at
        };
        let held = self.bound.iter().enumerate();
        held.fold(1 << slot, |set, (voter, bound)| {
            set | u64::from(bound.as_ref().is_some_and(holds)) << voter
        })
    }

    /// Checks that the node at `slot` holds a valid lease when it serves a lease read.
    pub(crate) fn on_lease_read(&mut self, mirrors: &Mirrors, slot: usize, at: Ns) -> Check {
        self.checks += 1;
        let node = &mirrors.nodes[slot];
        let (id, term) = (node.id, node.term);
        if node.role != Role::Leader {
            return broken(
                OracleId::LeaseBound,
                id,
                format!("{id} serves a lease read, but is a {}", node.role).about(&[&id]),
            );
        }
        if mirrors.newest_reign > term {
            return broken(
                OracleId::LeaseBound,
                id,
                format!(
                    "{id} serves a lease read in term {term}, but term {} already has a leader",
                    mirrors.newest_reign
                )
                .about(&[&id, &term, &mirrors.newest_reign]),
            );
        }
        let holders = self.bound_to(slot, term, at);
        if !node.quorum.is_in(holders) {
            return broken(
                OracleId::LeaseBound,
                id,
                format!(
                    "{id} serves a lease read in term {term}, but has no quorum for its lease: \
                     {} gave a promise, certain to be still valid, not to vote for another node",
                    mirrors.of_voters(node.quorum, holders)
                )
                .about(&[&id, &term]),
            );
        }
        let alive = |handed: &&LeadershipTransfer| {
            let target = &mirrors.nodes[handed.to];
            // The target also cannot win once the leader has committed an entry that the target
            // lacks.
            let behind = target.term <= term
                && target.disk.last() <= handed.told
                && node.commit <= handed.told;
            // A target whose disk is lost cannot campaign, and its next incarnation is not
            // authorised to.
            handed.term == term && behind && !target.retired
        };
        match self.handed.iter().find(alive) {
            None => Ok(()),
            Some(handed) => broken(
                OracleId::LeaseBound,
                id,
                format!(
                    "{id} serves a lease read in term {term}, but its transfer target {} can \
                     still win an election, because the log of {id} ends at or below {}",
                    mirrors.nodes[handed.to].id, handed.told
                )
                .about(&[
                    &id,
                    &mirrors.nodes[handed.to].id,
                    &term,
                    &Topic::Transfer,
                ]),
            ),
        }
    }
}

#[cfg(test)]
mod tests;
