//! Duplicates of membership changes and of leadership transfers.
//!
//! These requests belong to no session. A duplicate could undo a later change, or be accepted after
//! the client was told that the request had no effect. So a server remembers its latest responses,
//! for clients whose request ids are random.

use alloc::collections::{BTreeMap, VecDeque};

use crate::{
    ConfigChange, LogIndex,
    client::{
        Answer, CallId, Never,
        protocol::{Operated, RANDOM_NUMBER},
    },
};

/// The maximum number of remembered responses of each kind.
const RESPONSES_MAX: usize = 256;

struct AnsweredChange {
    call: CallId,
    change: ConfigChange,
    result: ChangeResult,
}

/// The final [`Answer`] to a change, without the state machine's types.
enum ChangeResult {
    Changed { index: LogIndex, already: bool },
    Rejected(Never),
}

impl ChangeResult {
    fn to_answer<R, A>(&self) -> Answer<R, A> {
        match self {
            Self::Changed { index, already } => {
                Answer::Changed { index: *index, already: *already }
            }
            Self::Rejected(never) => Answer::Never(never.clone()),
        }
    }
}

struct AnsweredTransfer {
    /// The number of the operator's request.
    number: u64,
    response: Operated,
}

#[derive(Default)]
pub(super) struct Duplicates {
    /// The changes that the request handler has not answered yet.
    pending: BTreeMap<CallId, ConfigChange>,
    changes: VecDeque<AnsweredChange>,
    transfers: VecDeque<AnsweredTransfer>,
}

impl Duplicates {
    /// Returns the response if the request is a duplicate. Otherwise the request becomes pending,
    /// if its id is random.
    pub(super) fn on_change<R, A>(
        &mut self,
        call: CallId,
        change: &ConfigChange,
    ) -> Option<Answer<R, A>> {
        // Clients without a nonce all count from 1, so a small id does not identify a request.
        let is_random = call.0 > u64::from(u32::MAX);
        if !is_random {
            return None;
        }

        match self.changes.iter().find(|earlier| earlier.call == call && earlier.change == *change)
        {
            Some(earlier) => Some(earlier.result.to_answer()),
            None if self.pending.contains_key(&call) => Some(Answer::Busy),
            None => {
                self.pending.insert(call, change.clone());
                None
            }
        }
    }

    /// Remembers a response of the request handler if it is the final one to a change.
    pub(super) fn on_answer<R, A>(&mut self, call: CallId, answer: &Answer<R, A>) {
        let Some(change) = self.pending.remove(&call) else { return };
        let result = match answer {
            &Answer::Changed { index, already } => ChangeResult::Changed { index, already },
            Answer::Never(never) => ChangeResult::Rejected(never.clone()),
            _ => return,
        };
        remember(&mut self.changes, AnsweredChange { call, change, result });
    }

    /// The response to an earlier copy of the transfer request with this number.
    pub(super) fn transfer(&self, number: u64) -> Option<Operated> {
        let earlier = self.transfers.iter().find(|earlier| earlier.number == number)?;
        Some(earlier.response.clone())
    }

    pub(super) fn on_transfer(&mut self, number: u64, response: &Operated) {
        if number & RANDOM_NUMBER != 0 {
            remember(&mut self.transfers, AnsweredTransfer { number, response: response.clone() });
        }
    }
}

fn remember<T>(responses: &mut VecDeque<T>, response: T) {
    if responses.len() >= RESPONSES_MAX {
        responses.pop_front();
    }
    responses.push_back(response);
}
