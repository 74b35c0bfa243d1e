//! Follows one vote or pre-vote request to its outcome.

use super::{
    Period,
    elections::{circumstances, last_contact},
    reach::barrier,
};
use crate::{
    explain::evidence::{Field, Meaning},
    story::{
        actions::{Action, Kind, NO_NODE},
        cluster::Role,
        flaws::describe_end,
        history::History,
        shape::Form,
        traffic::{Transit, from_event},
        words,
    },
};

/// The number of election timeouts for which a restart counts as recent.
const RECENT_TIMEOUTS: u64 = 2;

/// The point at which a request has ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum End {
    RequestLost,
    RequestDiscarded,
    Unanswered,
    Rejected,
    ResponseLost,
    ResponseLate,
    ResponseDiscarded,
    Answered,
}

/// A valid reason to withhold a vote.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Reason {
    NewerLog,
    NewerTerm,
    Leads,
    HasVoted,
    CannotVote,
    HasLeader,
}

/// The outcome of one request.
pub(super) struct Outcome {
    pub(super) kind: (End, Option<Reason>),
    /// The description, in which the subject of a predicate is the voter.
    pub(super) text: String,
}

/// One request of a candidate to a voter.
pub(super) struct Ballot<'a> {
    pub(super) history: &'a History<'a>,
    pub(super) candidate: u64,
    pub(super) voter: u64,
    pub(super) request: &'a Transit,
    pub(super) phase: Period,
}

impl<'a> Ballot<'a> {
    pub(super) fn outcome(&self) -> Outcome {
        let (end, text) = self.follow();
        let arrival = self.arrival(self.candidate, self.voter, self.request).ok();
        let reason = arrival.and_then(|arrival| self.reason(arrival)).map(|(reason, _)| reason);
        Outcome { kind: (end, reason), text }
    }

    fn follow(&self) -> (End, String) {
        let Self { history, candidate, voter, request, .. } = *self;
        let arrival = match self.arrival(candidate, voter, request) {
            Ok(arrival) => arrival,
            Err(failure) => return (End::RequestLost, format!("the request {failure}")),
        };
        if let Some(error) = &arrival.error {
            return (End::RequestDiscarded, format!("discards the request {error}"));
        }
        let Some(response) = self.response(arrival) else {
            return (End::Unanswered, self.silence(arrival));
        };

        let verb = match response.message.accepts {
            Some(false) => {
                return (End::Rejected, format!("rejects the request{}", self.objection(arrival)));
            }
            Some(true) => "grants the request",
            None => "responds",
        };
        let returned = match self.arrival(voter, candidate, response) {
            Ok(returned) => returned,
            Err(failure) => {
                return (End::ResponseLost, format!("{verb}, but the response {failure}"));
            }
        };

        let asking = history.state_before(candidate, request.position + 1);
        let receiving = history.state_before(candidate, returned.position);
        if receiving.term != asking.term || receiving.role != asking.role {
            let text = format!(
                "{verb} of term {} after {}, but n{candidate} is already {} when the response \
                 arrives, {} after the request",
                request.message.term,
                words::time(response.at.saturating_sub(arrival.at)),
                receiving.describe(),
                words::time(returned.at.saturating_sub(request.at)),
            );
            (End::ResponseLate, text)
        } else if let Some(error) = &returned.error {
            (
                End::ResponseDiscarded,
                format!("{verb}, but n{candidate} discards the response {error}"),
            )
        } else if response.message.accepts.is_none() {
            let reason = self.reason(arrival).map(|(_, reason)| format!("; {reason}"));
            (End::Answered, format!("responds{}", reason.unwrap_or_default()))
        } else {
            (End::Answered, format!("{verb}, and n{candidate} receives the response"))
        }
    }

    /// Returns whether the candidate has received a grant while it was still in the same role and term.
    pub(super) fn was_granted(&self) -> bool {
        let Self { history, candidate, voter, request, .. } = *self;
        let response =
            self.arrival(candidate, voter, request).ok().and_then(|arrival| self.response(arrival));
        let grant = response.filter(|response| response.message.accepts == Some(true));
        let Some(Ok(returned)) = grant.map(|response| self.arrival(voter, candidate, response))
        else {
            return false;
        };

        let asking = history.state_before(candidate, request.position + 1);
        let receiving = history.state_before(candidate, returned.position);
        asking.term == receiving.term && asking.role == receiving.role
    }

    /// Returns whether the request arrived at a voter that had no reason to withhold its vote. Such a
    /// request shows best why an election has failed.
    pub(super) fn was_promising(&self) -> bool {
        let arrival = self.arrival(self.candidate, self.voter, self.request);
        arrival.is_ok_and(|arrival| self.reason(arrival).is_none())
    }

    /// Returns the arrival of `sent` within the phase, or a predicate that describes why there is none.
    fn arrival(&self, from: u64, to: u64, sent: &Transit) -> Result<&'a Transit, String> {
        let arrival = self.history.traffic.link(from, to).arrival(sent);
        match (arrival, barrier(self.history, from, to, sent.at)) {
            (Some(arrival), _) if arrival.at <= self.phase.last() => Ok(arrival),
            (_, Some(barrier)) => Err(format!("does not arrive, because {barrier}")),
            (Some(arrival), None) => Err(format!("arrives only at {}", words::instant(arrival.at))),
            (None, None) => Err("does not arrive".to_owned()),
        }
    }

    fn response(&self, arrival: &Transit) -> Option<&'a Transit> {
        let Self { history, candidate, voter, .. } = *self;
        let later = from_event(&history.traffic.link(voter, candidate).sent, arrival.position);
        let mut later = later.iter().take_while(|response| response.at <= self.phase.last());

        if arrival.is(&["pre-vote"]) {
            let deadline = arrival.at.saturating_add(history.election_ns / 2);
            return later
                .find(|response| response.is(&["pre-vote-reply"]))
                .filter(|response| response.at <= deadline);
        }

        // A vote waits for the disk, so it can follow later requests.
        let term = arrival.message.term.max(history.state_before(voter, arrival.position).term);
        later.find(|response| {
            response.is(&["vote-reply"])
                && (response.message.term == term || response.position == arrival.position)
        })
    }

    fn silence(&self, arrival: &Transit) -> String {
        let Self { history, candidate, voter, .. } = *self;
        let state = history.state_before(voter, arrival.position + 1);
        let has_voted = state.term == arrival.message.term && state.vote == candidate;

        if !state.is_vote_durable {
            let vote =
                if has_voted { format!("its vote for n{candidate} in") } else { "its".into() };
            let details = circumstances(history, voter, arrival.at);
            format!("does not respond, and has not persisted {vote} term {}{details}", state.term)
        } else if has_voted && arrival.is(&["request-vote"]) {
            format!("does not respond, although it has persisted its vote for n{candidate}")
        } else {
            format!("ignores the request{}", self.objection(arrival))
        }
    }

    /// Returns a clause on whether the voter had a reason to withhold its vote.
    fn objection(&self, arrival: &Transit) -> String {
        if let Some((_, reason)) = self.reason(arrival) {
            return format!(": {reason}");
        }

        let Self { history, voter, .. } = *self;
        let own = history.state_before(voter, arrival.position);
        let mut earlier =
            history.states(voter).iter().rev().filter(|state| state.position < arrival.position);
        let followed = earlier.find(|state| ![NO_NODE, voter].contains(&state.value.leader));
        let contact =
            followed.map(|state| last_contact(history, state.value.leader, voter, arrival.at));
        let note = history
            .event(arrival.position)
            .find(|action| action.node == voter && matches!(action.form, Form::Note(_)));

        format!(
            " of term {}, although the candidate's log is not behind its own; it is {}{}{}{}{}",
            arrival.message.term,
            own.describe(),
            contact.unwrap_or_default(),
            self.promise_after_restart(arrival).unwrap_or_default(),
            circumstances(history, voter, arrival.at),
            note.map(|note| format!("; it {}", note.text)).unwrap_or_default(),
        )
    }

    /// Returns a clause if the voter has recently restarted with a stored promise not to vote.
    fn promise_after_restart(&self, arrival: &Transit) -> Option<String> {
        let Self { history, voter, .. } = *self;
        let is_restart = |action: &&Action| action.node == voter && action.kind == Kind::Restart;
        let restart =
            history.actions.iter().filter(is_restart).rfind(|action| action.at <= arrival.at)?;

        let age = arrival.at - restart.at;
        let promise = history.field(voter, Field::StoredVotePromise, arrival.at);
        if promise.is_empty() || age >= history.timeouts(RECENT_TIMEOUTS) {
            return None;
        }
        Some(format!("; it restarted {} ago with a vote promise of {promise}", words::time(age)))
    }

    /// Returns the voter's reason to withhold its vote, if it had one.
    fn reason(&self, arrival: &Transit) -> Option<(Reason, String)> {
        let Self { history, candidate, voter, request, .. } = *self;
        let own = history.state_before(voter, arrival.position);
        let theirs = history.state_before(candidate, request.position + 1);
        let is_taken =
            own.term == request.message.term && ![NO_NODE, candidate].contains(&own.vote);

        Some(if own.log_end() > theirs.log_end() {
            let end = describe_end(own.log_end());
            (Reason::NewerLog, format!("its log is more up to date (it {end})"))
        } else if own.term > request.message.term {
            let (own, theirs) = (own.term, request.message.term);
            (Reason::NewerTerm, format!("it is in term {own}, and the request is of term {theirs}"))
        } else if own.role == Role::Leader {
            (Reason::Leads, format!("it is {}", own.describe()))
        } else if is_taken && request.is(&["request-vote"]) {
            (Reason::HasVoted, format!("it has voted for n{} in term {}", own.vote, own.term))
        } else if history.meaning(voter, Field::RightToVote, arrival.at) != Meaning::Usual {
            let details = circumstances(history, voter, arrival.at);
            (Reason::CannotVote, format!("it does not consider itself able to vote{details}"))
        } else if own.leader > 0 {
            let contact = last_contact(history, own.leader, voter, arrival.at);
            (Reason::HasLeader, format!("it still regards n{} as its leader{contact}", own.leader))
        } else {
            return None;
        })
    }
}
