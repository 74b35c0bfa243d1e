//! Checks that a node grants its vote only to a candidate of its current term whose log is at least as
//! up to date as its own (thesis §3.4, §3.6.1).

use raft_core::{LogPosition, NodeId, Term};

use super::Message;
use crate::{
    collections::FixedMap,
    oracle::{
        About, Check, Defect,
        mirrors::{Mirrors, NodeMirror},
    },
    process::{Claim, Liberties},
};

/// The requests that were not outdated on arrival, by the voter's slot, the term and the candidate.
#[derive(Clone, Debug, Default)]
pub(super) struct Votes(FixedMap<(usize, Term, NodeId), Request>);

#[derive(Clone, Copy, Debug)]
struct Request {
    /// The end of the candidate's log.
    last: LogPosition,
    /// Whether some copy of the request deserved the vote when it arrived.
    was_up_to_date: bool,
}

/// Returns the end of the voter's log. While a write is in flight, the voter may go by either version.
fn end_of_log(voter: &NodeMirror) -> LogPosition {
    voter.memory.end().min(voter.disk.end())
}

impl Votes {
    pub(super) fn on_delivered(&mut self, mirrors: &Mirrors, message: Message<'_>) {
        let Message { from, to, label } = message;
        let Claim::Candidacy(last) = label.claim else { return };
        let voter = &mirrors.nodes[to];
        if label.term < voter.term {
            return;
        }

        let key = (to, label.term, mirrors.nodes[from].id);
        let request = self.0.entry(key).or_insert(Request { last, was_up_to_date: false });
        request.was_up_to_date |= last >= end_of_log(voter);
    }

    pub(super) fn on_sent(
        &self,
        mirrors: &Mirrors,
        message: Message<'_>,
        liberties: Liberties,
    ) -> Check {
        let Claim::Vote(candidate) = message.label.claim else { return Ok(()) };
        let voter = &mirrors.nodes[message.from];
        let id = voter.id;
        let term = message.label.term;

        let Some(request) = self.0.get(&(message.from, term, candidate)) else {
            let details = format!(
                "{id} votes for {candidate} in term {term}, but it has received no request of that \
                 term from {candidate} while the term was current"
            )
            .about(&[&id, &candidate, &term]);
            return Defect::OutdatedRequestGranted.at(id, details);
        };

        let own = end_of_log(voter);
        let is_for_leader = liberties.votes_for_leader && mirrors.has_led(message.to, term);
        if request.was_up_to_date || request.last >= own || is_for_leader {
            return Ok(());
        }

        let details = format!(
            "{id} votes for {candidate} in term {term}, but the candidate's log ends at {} and its \
             own log at {own}",
            request.last
        )
        .about(&[&id, &candidate, &term, &request.last, &own]);
        Defect::VoteForOutdatedLog.at(id, details)
    }
}
