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
    oracle::{
        About, Check, Rule, broken,
        contacts::{Contacts, ROUNDING_NS},
        mirrors::{Mirrors, NODES_MAX, NodeMirror},
    },
    process::{HardRecord, MessageKind, MessageLabel, NodeView},
    subject::Topic,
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
    last: LogIndex,
    /// Whether the peer has requested votes with this authorisation.
    used: bool,
}

/// The `lease-bound` oracle.
#[derive(Clone, Debug)]
pub(crate) struct LeaseBound {
    pub(crate) checks: u64,
    /// For each node, its current promise not to elect another leader, if any.
    promises: Vec<Option<VotePromise>>,
    transfers: Vec<LeadershipTransfer>,
}

impl Default for LeaseBound {
    fn default() -> Self {
        Self { checks: 0, promises: vec![None; NODES_MAX], transfers: Vec::new() }
    }
}

impl LeaseBound {
    /// Forgets all promises to leaders and all leadership transfers when the cluster is forcibly
    /// recovered after losing its majority.
    pub(crate) fn begin_epoch(&mut self) {
        self.promises.fill(None);
        self.transfers.clear();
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
                let known = self
                    .transfers
                    .iter_mut()
                    .find(|transfer| transfer.term == term && transfer.to == to);
                match known {
                    // For a repeated or later transfer to the same peer, keep the highest index,
                    // because that message may still take effect.
                    Some(transfer) => transfer.last = transfer.last.max(label.last),
                    None => self.transfers.push(LeadershipTransfer {
                        term,
                        to,
                        last: label.last,
                        used: false,
                    }),
                }
            }
            MessageKind::REQUEST_VOTE => {
                if let Some(authority) = label.authority {
                    return self.on_transfer_vote_request(mirrors, slot, label, authority);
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
        authority: Term,
    ) -> Check {
        self.checks += 1;
        let known = self
            .transfers
            .iter_mut()
            .find(|transfer| transfer.term == authority && transfer.to == slot);
        match known {
            Some(transfer) if authority.next() == Some(label.term) => {
                transfer.used = true;
                Ok(())
            }
            _ => {
                let node = mirrors.nodes[slot].id;
                broken(
                    Rule::LeaseBound,
                    "transfer-target",
                    node,
                    format!(
                        "{node} requests votes for term {} as the target of a leadership \
                         transfer, but the leader of term {authority} never started a transfer \
                         to it",
                        label.term
                    )
                    .about(&[
                        &node,
                        &label.term,
                        &authority,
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
                Rule::LeaseBound,
                "promise-not-durable",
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

        let Some(at) = contacts.sent_at(to, slot, label.term, label.round) else { return Ok(()) };
        let until = at.saturating_add(contacts.at_least(label.promise));
        let new = VotePromise { leader: to, term: label.term, until };
        match &mut self.promises[slot] {
            Some(promise) if promise.term > new.term => {}
            Some(promise) if promise.term == new.term && promise.leader == new.leader => {
                promise.until = promise.until.max(until);
            }
            promise => *promise = Some(new),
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
        let same = before.is_some_and(|view| view.term == after.term && view.vote == after.vote);
        let Some(promise) = self.promises[slot] else { return Ok(()) };
        if after.term > promise.term {
            let follows_other =
                after.leader.is_some_and(|leader| leader != mirrors.nodes[promise.leader].id);
            if follows_other {
                // The node follows another leader in a later term, so its promise to the previous
                // leader no longer matters.
                self.promises[slot] = None;
                return Ok(());
            }
        }

        let Some(vote) = after.vote else { return Ok(()) };
        if same || after.term <= promise.term {
            return Ok(());
        }
        let leader = mirrors.nodes[promise.leader].id;
        if vote == leader {
            return Ok(());
        }

        self.checks += 1;
        let is_for_transfer = self.transfers.iter().any(|transfer| {
            // The transfer may also come from a later leader that this node has not heard from.
            let had_leader =
                transfer.term == promise.term || mirrors.newest_leader_term >= transfer.term;
            transfer.term.next() == Some(after.term)
                && transfer.term >= promise.term
                && had_leader
                && mirrors.nodes[transfer.to].id == vote
                && (transfer.used || transfer.to == slot)
        });
        self.promises[slot] = None;

        let node = mirrors.nodes[slot].id;
        // A committed sole voter is free to vote. The outgoing leader steps down when that change
        // commits, and no other node learns of the commit earlier.
        let alone = after.voters == [node]
            && after.outgoing.is_empty()
            && after.configuration <= after.commit;
        if is_for_transfer || alone || at.saturating_add(ROUNDING_NS) >= promise.until {
            return Ok(());
        }

        broken(
            Rule::LeaseBound,
            "vote-before-expiry",
            node,
            format!(
                "{node} votes for {vote} in term {}, {} before its vote promise to {leader}, \
                 leader of term {}, expires",
                after.term,
                time(promise.until - at),
                promise.term
            )
            .about(&[
                &node,
                &vote,
                &leader,
                &after.term,
                &promise.term,
                &Topic::Election,
            ]),
        )
    }

    /// Checks a change of the durable hard state from `before` to `hard`. A restarted node relies
    /// on the stored promise, so it may be shortened only if it still covers the remainder of the
    /// current promise.
    pub(crate) fn on_durable(
        &mut self,
        contacts: &Contacts,
        slot: usize,
        node: NodeId,
        before: HardRecord,
        hard: HardRecord,
        at: Ns,
    ) -> Check {
        if before.promise == 0 {
            return Ok(());
        }

        self.checks += 1;
        let covered = at.saturating_add(contacts.at_least(hard.promise)) + ROUNDING_NS;
        let is_uncovered = self.promises[slot].is_some_and(|promise| promise.until > covered);
        if hard.promise >= before.promise || !is_uncovered {
            return Ok(());
        }

        broken(
            Rule::LeaseBound,
            "promise-shortened",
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
    pub(crate) fn won_by_transfer(&self, slot: usize, term: Term) -> bool {
        self.transfers.iter().any(|transfer| {
            transfer.used && transfer.to == slot && transfer.term.next() == Some(term)
        })
    }

    /// Returns the bit set of the nodes that, at time `at`, certainly vote for no node other than
    /// the leader of `term` at `slot`.
    pub(crate) fn bound_to(&self, slot: usize, term: Term, at: Ns) -> u64 {
        let mut bound = 1 << slot;
        for (voter, promise) in self.promises.iter().enumerate() {
            if let Some(promise) = promise
                && promise.leader == slot
                && promise.term == term
                && promise.until + ROUNDING_NS > at
            {
                bound |= 1 << voter;
            }
        }
        bound
    }

    /// Checks that the node at `slot` holds a valid lease when it serves a lease read.
    pub(crate) fn on_lease_read(&mut self, mirrors: &Mirrors, slot: usize, at: Ns) -> Check {
        self.checks += 1;
        let node = &mirrors.nodes[slot];
        let NodeMirror { id, term, .. } = *node;

        if node.role != Role::Leader {
            return broken(
                Rule::LeaseBound,
                "not-leader",
                id,
                format!("{id} serves a lease read, but is a {}", node.role).about(&[&id]),
            );
        }
        if mirrors.newest_leader_term > term {
            return broken(
                Rule::LeaseBound,
                "later-leader",
                id,
                format!(
                    "{id} serves a lease read in term {term}, but term {} already has a leader",
                    mirrors.newest_leader_term
                )
                .about(&[&id, &term, &mirrors.newest_leader_term]),
            );
        }

        let holders = self.bound_to(slot, term, at);
        if !node.quorum.is_in(holders) {
            return broken(
                Rule::LeaseBound,
                "no-quorum",
                id,
                format!(
                    "{id} serves a lease read in term {term}, but has no quorum for its lease: \
                     {} gave a promise, certain to be still valid, not to vote for another node",
                    mirrors.of_voters(node.quorum, holders)
                )
                .about(&[&id, &term]),
            );
        }

        self.check_no_transfer_can_succeed(mirrors, node)
    }

    /// Checks that no target of a transfer from the leader `node` can still win an election.
    fn check_no_transfer_can_succeed(&self, mirrors: &Mirrors, node: &NodeMirror) -> Check {
        let NodeMirror { id, term, .. } = *node;
        let can_still_win = |transfer: &&LeadershipTransfer| {
            let target = &mirrors.nodes[transfer.to];
            // The target also cannot win once the leader has committed an entry that the target
            // lacks.
            let behind = target.term <= term
                && target.disk.last() <= transfer.last
                && node.commit <= transfer.last;
            // A target whose disk is lost cannot campaign, and its next incarnation is not
            // authorised to.
            transfer.term == term && behind && !target.retired
        };

        match self.transfers.iter().find(can_still_win) {
            None => Ok(()),
            Some(transfer) => broken(
                Rule::LeaseBound,
                "during-transfer",
                id,
                format!(
                    "{id} serves a lease read in term {term}, but its transfer target {} can \
                     still win an election, because {id} has committed nothing above {}",
                    mirrors.nodes[transfer.to].id, transfer.last
                )
                .about(&[
                    &id,
                    &mirrors.nodes[transfer.to].id,
                    &term,
                    &Topic::Transfer,
                ]),
            ),
        }
    }
}

#[cfg(test)]
mod tests;
