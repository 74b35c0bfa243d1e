//! Checks what a stateless front relies on: idempotency keys, the feed and calendar time.

use raft_core::{
    NodeId,
    rsm::{EventId, Gap, Refusal, SessionId},
};
use raft_runtime::Error;

use super::{CallId, Input, Ledger, Step, operation};
use crate::{
    oracle::{About, Defect},
    schedule::Schedule,
    units::Ns,
};

/// The calendar time at the start of a run.
pub(in crate::runtime) const START_MS: u64 = 1_700_000_000_000;
/// The most that a correct clock is ahead, plus the time for which a leader extends a reading.
const AHEAD_MAX_MS: u64 = 5_000;
/// The age up to which a write is repeated, which is well within the retention of its key.
const REPEAT_NS: Ns = 60_000_000_000;

/// The abilities that a run uses. Each is on in a quarter of the runs, so that the others test the paths
/// without it.
#[derive(Clone, Copy, Default)]
pub(in crate::runtime) struct Abilities {
    pub(in crate::runtime) keys: bool,
    pub(in crate::runtime) feed: bool,
    pub(in crate::runtime) calendar: bool,
}

impl Abilities {
    pub(in crate::runtime) const fn of(schedule: &Schedule) -> Self {
        let bits = schedule.key.k0 >> 40;
        Self { keys: bits & 0x3 == 0, feed: bits & 0xc == 0, calendar: bits & 0x30 == 0 }
    }
}

/// The call of a command, and the number of that command's earlier events.
pub(in crate::runtime) type Emitted = (CallId, usize);

/// Returns the events that the command of `call` emits.
pub(in crate::runtime) fn events_of(call: CallId) -> impl Iterator<Item = Emitted> {
    (0..call % 3).map(move |number| (call, number))
}

fn events(steps: &[Step]) -> impl Iterator<Item = Emitted> {
    let calls = steps.iter().filter_map(|step| match step.input {
        Input::Command(call, _) => Some(call),
        _ => None,
    });
    calls.flat_map(events_of)
}

/// A place in the feed.
#[derive(Clone, Copy, Default)]
pub(in crate::runtime) struct Cursor {
    pub(in crate::runtime) after: EventId,
    /// The number of events up to `after`.
    count: usize,
}

/// A keyed write that has succeeded or has an unknown outcome.
#[derive(Clone)]
pub(in crate::runtime) struct Repeatable {
    pub(in crate::runtime) call: CallId,
    pub(in crate::runtime) command: Vec<u8>,
    pub(in crate::runtime) session: Option<SessionId>,
}

#[derive(Default)]
pub(in crate::runtime) struct Front {
    pub(in crate::runtime) abilities: Abilities,
    /// Where the latest reader has stopped. The next one resumes there, in any process.
    pub(in crate::runtime) cursor: Cursor,
    /// Whether the server with the wrong clock has been the only voter, and so a majority.
    pub(in crate::runtime) has_wrong_majority: bool,
    repeatable: Vec<Repeatable>,
}

impl Front {
    /// Forgets the writes and the positions of a cluster that has been replaced.
    pub(super) fn rewind(&mut self) {
        self.cursor = Cursor::default();
        self.repeatable.clear();
    }
}

impl Ledger {
    /// Returns the time of a correct wall clock.
    pub(in crate::runtime) const fn unix_ms(&self) -> u64 {
        START_MS + self.now / 1_000_000
    }

    pub(super) fn on_calendar_tick(&mut self, node: NodeId, unix_ms: u64) {
        let previous = self.steps.iter().rev().find_map(|step| match step.input {
            Input::Calendar(unix_ms) => Some(unix_ms),
            _ => None,
        });
        let ahead_ms = unix_ms.saturating_sub(self.unix_ms());

        let problem = match previous {
            Some(previous) if unix_ms <= previous => {
                Some(format!("{node} got the time {unix_ms} after {previous}"))
            }
            _ if ahead_ms > AHEAD_MAX_MS && !self.front.has_wrong_majority => {
                Some(format!("{node} got a time that is {ahead_ms} ms ahead of the correct clocks"))
            }
            _ => None,
        };
        self.check(Defect::CalendarJumps, Some(node), problem.map(|text| text.about(&[&node])));
    }

    /// Checks the result of the first write with a key, which others may then repeat.
    pub(in crate::runtime) fn end_keyed(
        &mut self,
        write: Repeatable,
        result: &Result<Vec<u8>, Error>,
    ) {
        self.end_write(write.call, result);
        if matches!(result, Ok(_) | Err(Error::Unknown(_))) && !self.is_inherited(write.call) {
            self.front.repeatable.push(write);
        }
    }

    /// Chooses a recent write with a key.
    pub(in crate::runtime) fn choose_repetition(&mut self, word: u64) -> Option<Repeatable> {
        let all = &self.front.repeatable;
        let write = all.get(word.checked_rem(all.len() as u64)? as usize)?;
        let call = &mut self.calls[write.call];
        call.is_repeated = true;
        (self.now - call.began < REPEAT_NS).then(|| write.clone())
    }

    /// Checks the result of the call `id`, which has repeated the write `first`.
    pub(in crate::runtime) fn end_repetition(
        &mut self,
        id: CallId,
        first: CallId,
        result: &Result<Vec<u8>, Error>,
    ) {
        self.end_without_result(id, result.as_ref().err());
        if self.is_inherited(first) {
            return;
        }

        let step = self.calls[first].step;
        let applied = step.map(|step| &self.steps[step].reply);
        let problem = match result {
            Ok(reply) if applied != Some(reply) => {
                Some(format!("returned {}, which is not its reply", (self.printers.reply)(reply)))
            }
            Err(Error::Refused(Refusal::KeyReused)) => Some("was taken for another request".into()),
            _ => None,
        };
        if let (Some(step), Ok(_)) = (step, result) {
            self.observed_steps = self.observed_steps.max(step + 1);
        }

        let problem = problem.map(|text| {
            format!("operation {id} repeated operation {first}, and {text}")
                .about(&[&operation(id), &operation(first)])
        });
        self.check(Defect::KeyForgotten, None, problem);
    }

    /// Checks the next result of the reader `id`, and advances its `cursor`.
    pub(in crate::runtime) fn on_event(
        &mut self,
        id: CallId,
        cursor: &mut Cursor,
        result: &Result<(EventId, Emitted), Error>,
    ) {
        if self.is_inherited(id) {
            return;
        }

        let problem = match result {
            Ok((after, event)) => {
                let expected = events(&self.steps).nth(cursor.count);
                *cursor = Cursor { after: *after, count: cursor.count + 1 };
                self.front.cursor = *cursor;
                (expected != Some(*event)).then(|| {
                    format!("read the event {event:?} at {}, and not {expected:?}", after.position)
                })
            }
            // The cluster has been restored from a backup that precedes the rules. The next event shows
            // whether the gap hides one.
            Err(Error::Gap(Gap::Behind(start))) if cursor.after == EventId::default() => {
                cursor.after = (*start).into();
                self.front.cursor = *cursor;
                None
            }
            // No run emits enough to compact the feed.
            Err(error @ (Error::Gap(_) | Error::UnreadableEvent(_))) => {
                Some(format!("failed: {error}"))
            }
            Err(_) => None,
        };
        let problem = problem.map(|text| format!("operation {id} {text}").about(&[&operation(id)]));
        self.check(Defect::FeedWrong, None, problem);
    }

    /// Checks that the reader `id`, which is at the end of the feed, has the events of all earlier writes.
    pub(in crate::runtime) fn on_feed_end(&mut self, id: CallId, cursor: Cursor) {
        if self.is_inherited(id) {
            return;
        }

        let expected = events(&self.steps[..self.calls[id].min_steps]).count();
        let problem = (cursor.count < expected).then(|| {
            format!("for operation {id}, the feed ends after {} of {expected} events", cursor.count)
                .about(&[&operation(id)])
        });
        self.check(Defect::FeedWrong, None, problem);
    }
}
