//! Checks that a leader counts only the acknowledgements of its own term, and commits by them only an
//! entry of that term (thesis §3.5, §3.6.2).

use raft_core::{LogIndex, Term};

use super::{Message, links::Links};
use crate::{
    oracle::{About, Check, Defect, mirrors::Mirrors},
    process::{Claim, Liberties, NodeView, PeerView},
};

/// The replies that each node has received from each peer.
#[derive(Clone, Debug, Default)]
pub(super) struct Acknowledgements(Links<Replies>);

#[derive(Clone, Copy, Debug, Default)]
struct Replies {
    term: Term,
    /// The highest index that the peer has acknowledged in `term`.
    matched: LogIndex,
    /// Whether the latest message may have told the leader more than its label shows.
    is_vague: bool,
}

impl Replies {
    fn of_term(self, term: Term) -> Self {
        if self.term == term { self } else { Self { term, ..Self::default() } }
    }
}

impl Acknowledgements {
    pub(super) fn on_delivered(
        &mut self,
        mirrors: &Mirrors,
        message: Message<'_>,
        liberties: Liberties,
    ) {
        let Message { from, to, label } = message;
        let replies = self.0.get_mut(to, from);
        // A system that merges steps shows the effect of a message only after further ones.
        replies.is_vague &= liberties.late_votes;
        if label.term != mirrors.nodes[to].term {
            return;
        }

        *replies = replies.of_term(label.term);
        match label.claim {
            Claim::Match(index) => replies.matched = replies.matched.max(index),
            _ => replies.is_vague = true,
        }
    }

    /// Checks the match indexes in the `view` of the leader at `slot`.
    pub(super) fn check_match_indexes(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        view: &NodeView,
    ) -> Check {
        let id = mirrors.nodes[slot].id;
        let claims =
            view.peers.iter().filter(|peer| peer.peer != id && peer.matched > LogIndex::ZERO);

        for progress @ PeerView { peer, matched, .. } in claims {
            if !self.accept_match_index(mirrors, slot, view.term, progress) {
                let details = format!(
                    "{id} takes the log of {peer} to match up to {matched}, but {peer} has not \
                     acknowledged that index in term {}",
                    view.term
                )
                .about(&[&id, peer, matched, &view.term]);
                return Defect::MatchNotAcknowledged.at(id, details);
            }
        }
        Ok(())
    }

    /// Returns whether some incarnation of the peer has given the leader a reason for `progress`.
    /// If the reason is a vague reply, records the index as acknowledged.
    fn accept_match_index(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        term: Term,
        progress: &PeerView,
    ) -> bool {
        let index = progress.matched;
        let leader = &mirrors.nodes[slot];
        let disks = mirrors.nodes.iter().enumerate().filter(|(_, node)| node.id == progress.peer);

        for (from, peer) in disks {
            let replies = self.0.get_mut(slot, from);
            *replies = replies.of_term(term);

            // A later leader may have replaced the entries since the peer has replied.
            let is_true = || peer.term > term || peer.memory.at(index) == leader.memory.at(index);
            if replies.matched < index && replies.is_vague && is_true() {
                replies.matched = index;
            }
            if index <= replies.matched {
                return true;
            }
        }
        false
    }

    /// Checks the leader at `slot`, whose `view` has a higher commit index than any node before.
    pub(super) fn check_commit(&self, mirrors: &Mirrors, slot: usize, view: &NodeView) -> Check {
        let leader = &mirrors.nodes[slot];
        let term_at = |index| leader.memory.link(index).map(|link| link.term);
        let Some(older) = term_at(view.commit).filter(|term| *term < view.term) else {
            return Ok(());
        };

        // The commit index may lag behind an entry of this term that a quorum has acknowledged.
        let matched = |replies: &Replies| replies.of_term(view.term).matched;
        let in_own_term = self
            .0
            .self_and_peers_where(slot, |replies| term_at(matched(replies)) == Some(view.term));
        // No leader can ever lack an entry that all voters store.
        let holders = self.0.self_and_peers_where(slot, |replies| matched(replies) >= view.commit);
        if leader.quorum.is_in(in_own_term) || leader.quorum.all() & !holders == 0 {
            return Ok(());
        }

        let details = format!(
            "{} leads term {} and commits entry {} of term {older}, before a majority has \
             acknowledged an entry of its own term",
            leader.id, view.term, view.commit
        )
        .about(&[&leader.id, &view.term, &view.commit, &older]);
        Defect::OldTermCommitted.at(leader.id, details)
    }
}
