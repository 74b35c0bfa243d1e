//! No lease outlives the promises it stands on, and nobody breaks a promise.
//!
//! A voter that states a promise in answer to a round elects nobody else for that long, counted
//! from hearing; nobody heard before the round was spoken, and no clock is faster than allowed. So
//! from the speaking on, by true time, it is bound at least for its promise as the fastest clock
//! shows it. A leader may read by lease while a quorum is surely bound in this sense, and not a
//! moment longer; a voter that votes for another before that breaks its word, whether or not
//! anybody reads. Mistakes seen elsewhere: a promise forgotten in a restart; counted from arrival;
//! a transfer that may come back to life. Thesis §6.4.1.

use raft_core::{LogIndex, NodeId, Role, Term};

use crate::{
    oracle::{
        Check, OracleId, broken,
        contacts::{Contacts, ROUNDING_NS},
        mirrors::{Mirrors, NODES_MAX},
    },
    process::{HardRecord, MessageKind, MessageLabel, NodeView},
    units::{Ns, time},
};

/// What a voter has promised.
#[derive(Clone, Copy, Debug)]
struct VotePromise {
    /// To whom, by slot, and in which term.
    leader: usize,
    term: Term,
    /// Until when it is surely kept, by true time.
    until: Ns,
}

/// A leader's word that a peer may campaign at once.
#[derive(Clone, Copy, Debug)]
struct LeadershipTransfer {
    term: Term,
    to: usize,
    /// The peer takes it only while its log ends here.
    told: LogIndex,
    /// The peer has asked for votes with it.
    used: bool,
}

/// The oracle.
#[derive(Clone, Debug)]
pub(crate) struct LeaseBound {
    pub(crate) checks: u64,
    /// By slot.
    bound: Vec<Option<VotePromise>>,
    handed: Vec<LeadershipTransfer>,
}

impl Default for LeaseBound {
    fn default() -> Self {
        Self { checks: 0, bound: vec![None; NODES_MAX], handed: Vec::new() }
    }
}

impl LeaseBound {
    /// A new epoch begins: to leaders of the one before nothing is owed.
    pub(crate) fn begin_epoch(&mut self) {
        self.bound.fill(None);
        self.handed.clear();
    }

    /// The node at `slot` handed a message for `to` to the network.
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
                    // Asked again, or for another transfer: the last word is what may come true.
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
                    ),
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
                ),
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

    /// A view changed, or was taken at boot.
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
                // Somebody leads a later term: what was promised to the one before is moot.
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
            // A later leader took its place, perhaps unheard here, and may hand over in its turn.
            let led = handed.term == held.term || mirrors.newest_reign >= handed.term;
            let passed_on = handed.term >= held.term && led;
            handed.term.next() == Some(after.term)
                && passed_on
                && to == vote
                && (handed.used || handed.to == slot)
        });
        self.bound[slot] = None;
        let node = mirrors.nodes[slot].id;
        // Whoever leads leaves the lead with the commit that makes one voter the only one, and
        // nobody else knows of the commit before.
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
            ),
        )
    }

    /// The durable hard state of the node at `slot` went from `before` to `hard`. A restart is bound
    /// by what it says, so it may say less once that covers what is left of every promise.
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
            ),
        )
    }

    /// Whether the node at `slot` came to `term` in the name of the leader before.
    pub(crate) fn was_asked(&self, slot: usize, term: Term) -> bool {
        self.handed.iter().any(|h| h.used && h.to == slot && h.term.next() == Some(term))
    }

    /// Those who surely elect nobody but the leader at `slot` at this moment, bits by slot.
    pub(crate) fn bound_to(&self, slot: usize, term: Term, at: Ns) -> u64 {
        let holds = |bound: &VotePromise| {
            (bound.leader, bound.term) == (slot, term) && bound.until + ROUNDING_NS > at
        };
        let held = self.bound.iter().enumerate();
        held.fold(1 << slot, |set, (voter, bound)| {
            set | u64::from(bound.as_ref().is_some_and(holds)) << voter
        })
    }

    /// The node at `slot` reads by lease.
    pub(crate) fn on_lease_read(&mut self, mirrors: &Mirrors, slot: usize, at: Ns) -> Check {
        self.checks += 1;
        let node = &mirrors.nodes[slot];
        let (id, term) = (node.id, node.term);
        if node.role != Role::Leader {
            return broken(
                OracleId::LeaseBound,
                id,
                format!("{id} serves a lease read, but is a {}", node.role),
            );
        }
        if mirrors.newest_reign > term {
            return broken(
                OracleId::LeaseBound,
                id,
                format!(
                    "{id} serves a lease read in term {term}, but term {} already has a leader",
                    mirrors.newest_reign
                ),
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
                ),
            );
        }
        let alive = |handed: &&LeadershipTransfer| {
            let target = &mirrors.nodes[handed.to];
            // Nor does a majority elect it that holds a committed entry which it lacks.
            let behind = target.term <= term
                && target.disk.last() <= handed.told
                && node.commit <= handed.told;
            // A disk that is lost asks for nothing any more, and its heir was not asked to.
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
                ),
            ),
        }
    }
}

#[cfg(test)]
mod tests;
