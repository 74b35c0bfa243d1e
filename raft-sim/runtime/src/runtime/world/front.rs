//! The clients' use of idempotency keys and of the feed, and the wall clocks of the servers.

use core::time::Duration;
use std::rc::Rc;

use raft_core::rsm::SessionId;
use raft_runtime::{Result, engine::WallClock};

use super::{
    World,
    clients::{Caller, Choice, HeldSession},
};
use crate::{
    runtime::{
        Application,
        application::CommandOf,
        ledger::{CallId, Purpose, Repeatable, encode},
    },
    schedule::ClientOp,
};

const DAY_MS: u64 = 86_400_000;
/// The difference between the correct clocks of two neighbouring hosts.
const SKEW_MS: u64 = 40;

impl<A: Application> Caller<'_, A> {
    /// Makes the write of `op` with an idempotency key, and then repeats a write of any process.
    pub(super) async fn write_and_repeat(&self, op: &ClientOp, held: Option<Rc<HeldSession<A>>>) {
        let session = held.as_deref().map(HeldSession::id);
        let command = self.application.command(op, self.word(op, Choice::Request));
        let encoded = encode(&command);
        let call = self.begin(&Purpose::Write(&encoded), None);
        let result = self.write_once(call, session, command).await;
        self.ledger.lock().end_keyed(Repeatable { call, command: encoded, session }, &result);

        let chosen = self.ledger.lock().choose_repetition(self.word(op, Choice::Front) >> 8);
        let Some(Repeatable { call, command, session }) = chosen else { return };
        let Ok(command) = postcard::from_bytes(&command) else { return };
        let id = self.begin(&Purpose::Other(&|| format!("repeats operation {call}")), None);
        let result = self.write_once(call, session, command).await;
        self.ledger.lock().end_repetition(id, call, &result);
    }

    async fn write_once(
        &self,
        call: CallId,
        session: Option<SessionId>,
        command: CommandOf<A>,
    ) -> Result<Vec<u8>> {
        let key = call.to_string();
        let reply = match session {
            Some(session) => self.handle.resume(session).write_once(key, (call, command)).await?,
            None => self.handle.write_once(key, (call, command)).await?,
        };
        self.application.on_reply(&reply);
        Ok(encode(&reply))
    }

    /// Reads up to `count_max` events from where the latest reader has stopped. At the end of the feed, waits
    /// a little for one more.
    pub(super) async fn read_feed(self: Rc<Self>, count_max: u64) {
        let mut cursor = self.ledger.lock().front.cursor;
        let id = self.begin(&Purpose::Other(&|| "reads the feed".to_owned()), None);
        let end = self.handle.feed_end().await;
        self.ledger.lock().end_without_result(id, end.as_ref().err());
        let Ok(end) = end else { return };

        let mut feed = self.handle.feed(cursor.after);
        for _ in 0..count_max {
            let is_at_end = cursor.after.position >= end.position;
            if is_at_end {
                self.ledger.lock().on_feed_end(id, cursor);
            }
            let result = feed.next().timeout(Duration::from_nanos(self.sizes.round_ns / 4)).await;
            self.ledger.lock().on_event(id, &mut cursor, &result);
            if is_at_end || result.is_err() {
                return;
            }
        }
    }
}

impl<A: Application> World<'_, A> {
    /// Returns whether the clock of `host` is a day ahead. Any host may be the only voter of a named group.
    fn has_wrong_clock(&self, host: usize) -> bool {
        self.groups.is_empty() && host == (self.schedule.key.k0 >> 48) as usize % 3
    }

    pub(super) fn wall_clock(&self, host: usize) -> WallClock {
        let ahead_ms = if self.has_wrong_clock(host) { DAY_MS } else { host as u64 % 8 * SKEW_MS };
        let ledger = self.ledger.clone();
        Box::new(move |_| ledger.lock().unix_ms() + ahead_ms)
    }

    /// Records if the server on `host` has the wrong clock, and is a majority by itself.
    pub(super) fn note_wrong_majority(&self, host: usize) {
        let process = self.hosts[host].process.as_ref().filter(|_| self.has_wrong_clock(host));
        let Some(node) = process.and_then(|process| process.engine.node()) else { return };
        if node.configuration_in_force_ref().voters() == [node.id()] {
            self.ledger.lock().front.has_wrong_majority = true;
        }
    }
}
