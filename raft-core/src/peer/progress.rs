//! Progress: what a leader believes about one peer's log.
//!
//! *Probe*: the match is unknown, so at most one small message is under way. *Replicate*: it is known,
//! so entries stream ahead of the answers, up to a window in messages and bytes. *Snapshot*: what the
//! peer needs has left the log. Thesis §3.5 (nextIndex, matchIndex), §10.2.2 (pipelining).

use alloc::boxed::Box;

use crate::{
    base::{lazy::Lazy, small_queue::SmallQueue},
    log::Entries,
    options::Options,
    peer::supply::{ASKED_MAX, OutgoingSnapshot, SnapshotSupply, pause_ns},
    storage::fetch::Fetch,
    types::{Instant, LogIndex},
};

/// Whether the match point is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ProgressState {
    /// Looking for it, one message at a time.
    #[default]
    Probe,
    /// Streaming.
    Replicate,
    /// It needs a snapshot; no entries go until it holds one.
    Snapshot,
}

/// Reads a window that may have been stored by more bits.
#[cfg(feature = "serde")]
fn window<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u16, D::Error> {
    let stored = <u64 as serde::Deserialize>::deserialize(from)?;
    Ok(u16::try_from(stored).unwrap_or(u16::MAX))
}

/// Progress of one peer under the current leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Progress {
    pub(crate) state: ProgressState,
    /// Next index to send.
    pub(crate) next: LogIndex,
    /// Highest index known to be durable at the peer and equal to ours.
    pub(crate) matched: LogIndex,
    /// Newest round the peer answered.
    pub(crate) acked_round: u64,
    /// Newest round sent to it.
    pub(crate) sent_round: u64,
    /// Highest commit index told to it.
    pub(crate) told_commit: LogIndex,
    /// While probing: a probe is under way.
    pub(crate) probing: bool,
    /// Appends that may be under way at once; the options' limit bounds it too. A refusal brings
    /// it down to one and each news of a match doubles it: a peer that drops what does not fit, or
    /// a network that reorders, is not sent a whole window anew for each message it refused. At its
    /// highest it bounds nothing.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "window"))]
    window: u16,
    /// Entries that may be ahead of the match; 0 for as many as the options allow. A peer that again
    /// takes less than it was sent has less room than we would have: this is halved then, and grows
    /// with each news of a match.
    #[cfg_attr(feature = "serde", serde(default))]
    room: u16,
    /// Refusals since it took an append as a whole.
    #[cfg_attr(feature = "serde", serde(default))]
    refusals: u8,
    /// Reads of older entries for this peer.
    pub(crate) fetch: Lazy<Fetch>,
    /// Entries read back for this peer, sent at the next settle.
    pub(crate) fetched: Option<Box<Entries>>,
    /// The snapshot on its way to this peer.
    pub(crate) sending: Option<Box<OutgoingSnapshot>>,
    /// What is known of the snapshots it needs.
    pub(crate) supply: Lazy<SnapshotSupply>,
    inflight: SmallQueue<(LogIndex, u64)>,
    inflight_bytes: u64,
}

impl Progress {
    /// The peer at the start of a leadership: everything unknown, next right after our log.
    pub(crate) fn start(last: LogIndex) -> Self {
        Self { next: last.next(), window: u16::MAX, ..Self::default() }
    }

    pub(crate) const fn window(&self) -> u64 {
        if self.window == u16::MAX { u64::MAX } else { self.window as u64 }
    }

    pub(crate) fn inflight(&self) -> (u64, u64) {
        (self.inflight.len() as u64, self.inflight_bytes)
    }

    /// How many entries the next append may hold, and how many payload bytes; none if it has to wait.
    /// One entry always goes, whatever its size.
    ///
    /// What is ahead of the answers would fit into our own tail. So a peer with options like ours holds
    /// all of it, however slow its disk is, and nothing is sent that it would have to drop.
    #[inline(always)]
    pub(crate) fn allowance(&self, options: &Options) -> Option<(u64, u64)> {
        match self.state {
            ProgressState::Probe => (!self.probing).then_some((1, options.append_bytes_max)),
            ProgressState::Snapshot => None,
            ProgressState::Replicate => {
                let window = self.window().min(u64::from(options.inflight_messages_max));
                let bytes = options.tail_bytes_max.saturating_sub(self.inflight_bytes);
                let open = (self.inflight.len() as u64) < window
                    && self.inflight_bytes < options.inflight_bytes_max
                    && (bytes >= options.entry_bytes_max || self.inflight_bytes == 0);
                let most = options.tail_entries_max;
                let most = if self.room == 0 { most } else { most.min(u64::from(self.room)) };
                let entries = most.saturating_sub(self.ahead()).min(options.append_entries_max);
                (open && entries > 0).then_some((entries, bytes.min(options.append_bytes_max)))
            }
        }
    }

    /// Entries sent beyond the match.
    const fn ahead(&self) -> u64 {
        self.next.prev().since(self.matched)
    }

    /// Whether an append with so many entries and bytes may leave to a peer that streams.
    #[inline(always)]
    pub(crate) fn may_send(&self, options: &Options, entries: u64, bytes: u64) -> bool {
        if self.ahead() == 0 && self.room == 0 {
            // Nothing is under way, as nearly always: only its own size can be in the way.
            return entries <= options.append_entries_max
                && bytes <= options.append_bytes_max
                && bytes <= options.tail_bytes_max;
        }
        let allowed = self.allowance(options);
        allowed.is_some_and(|(most, bytes_max)| entries <= most && bytes <= bytes_max)
    }

    /// An append up to `last` left.
    #[inline(always)]
    pub(crate) fn on_sent(&mut self, last: LogIndex, bytes: u64) {
        match self.state {
            ProgressState::Probe | ProgressState::Snapshot => self.probing = true,
            ProgressState::Replicate => {
                self.next = last.next();
                self.inflight.push((last, bytes));
                self.inflight_bytes = self.inflight_bytes.saturating_add(bytes);
            }
        }
    }

    /// The peer holds everything up to `matched`. Returns whether that is news.
    #[inline(always)]
    pub(crate) fn on_matched(&mut self, matched: LogIndex) -> bool {
        while let Some((last, bytes)) = self.inflight.first().copied() {
            if last > matched {
                break;
            }
            self.inflight_bytes = self.inflight_bytes.saturating_sub(bytes);
            self.inflight.pop();
            self.refusals = 0;
        }
        let news = matched > self.matched;
        if news {
            self.window = self.window.saturating_mul(2);
            if self.room > 0 {
                let more = (self.room / 8).saturating_add(1);
                self.room = self.room.checked_add(more).unwrap_or(0);
            }
            if let Some(supply) = self.supply.made() {
                supply.failures = 0;
                supply.asked = 0;
            }
        }
        self.matched = self.matched.max(matched);
        self.next = self.next.max(self.matched.next());
        news
    }

    /// The peer accepted what was sent: its match point is known.
    pub(crate) fn become_replicate(&mut self) {
        self.state = ProgressState::Replicate;
        self.probing = false;
        self.sending = None;
    }

    /// The peer needs what is no longer in the log.
    pub(crate) fn become_snapshot(&mut self) {
        self.become_probe(LogIndex::ZERO);
        self.state = ProgressState::Snapshot;
    }

    /// The log was compacted: what was asked for below is not there any more.
    pub(crate) fn on_compacted(&mut self, upto: LogIndex) {
        // An answer that came late may have moved the next index on from what is being read.
        if self.next <= upto || self.fetch.reaches(upto) {
            self.fetch.clear();
            self.fetched = None;
        }
    }

    /// The peer asks for a snapshot, with no word on what it is to be above. Returns what it is
    /// taken to mean: any, until what it was given did not help. One without data goes as a message
    /// that nobody reports on; it had its time when the peer has asked often.
    pub(crate) fn asked_again(&mut self, newest: LogIndex) -> LogIndex {
        if self.probing && self.state == ProgressState::Snapshot {
            let supply = &mut *self.supply;
            supply.asked = supply.asked.saturating_add(1);
            if supply.asked > ASKED_MAX {
                supply.given = supply.given.max(newest).max(LogIndex(1));
            }
        }
        self.supply.given
    }

    /// A snapshot did not help, or not yet: the next one waits.
    pub(crate) fn back_off(&mut self, now: Instant, retry_ns: u64) {
        let supply = &mut *self.supply;
        supply.after = now.plus(pause_ns(retry_ns, supply.failures));
        supply.failures = supply.failures.saturating_add(1);
    }

    /// Another snapshot is needed. If the last one helped, what failed before it says nothing about
    /// this one, which waits until `at` at the latest.
    pub(crate) fn supply_helped(&mut self, at: Instant) {
        if let Some(supply) = self.supply.made()
            && supply.failures == 0
        {
            supply.after = supply.after.min(at);
        }
    }

    /// The peer lacks something that was sent. Once that is a loss; if it goes on, there is no room.
    pub(crate) fn on_refused(&mut self) {
        self.refusals = self.refusals.saturating_add(1);
        if self.state == ProgressState::Replicate && self.refusals > 1 {
            let before = if self.room == 0 { u16::MAX } else { self.room };
            let tried = u16::try_from(self.ahead()).unwrap_or(u16::MAX).min(before);
            self.room = (tried / 2).max(1);
        }
    }

    /// Look for the match from `next` down, never at or below the known match.
    pub(crate) fn become_probe(&mut self, next: LogIndex) {
        if self.state == ProgressState::Replicate {
            self.window = 1;
        }
        self.state = ProgressState::Probe;
        self.probing = false;
        self.sending = None;
        self.next = next.max(self.matched.next());
        self.inflight.clear();
        self.inflight_bytes = 0;
        self.fetch.clear();
        self.fetched = None;
    }
}

#[cfg(test)]
mod tests {
    use alloc::{vec, vec::Vec};

    use super::*;

    #[test]
    fn probing_allows_one_message_and_streaming_a_window() {
        let options =
            Options { inflight_messages_max: 2, inflight_bytes_max: 100, ..Options::default() };
        let mut sut = Progress::start(LogIndex(4));
        assert_eq!(sut.next, LogIndex(5));
        assert!(sut.allowance(&options).is_some());
        sut.on_sent(LogIndex(5), 10);
        assert!(sut.allowance(&options).is_none());
        assert_eq!(sut.next, LogIndex(5), "a probe may have to be sent again");
        assert!(sut.on_matched(LogIndex(5)));
        sut.become_replicate();
        assert_eq!(sut.next, LogIndex(6));
        sut.on_sent(LogIndex(6), 10);
        sut.on_sent(LogIndex(8), 10);
        assert!(sut.allowance(&options).is_none(), "two messages under way");
        assert!(sut.on_matched(LogIndex(7)));
        assert_eq!(sut.inflight(), (1, 10));
        sut.on_sent(LogIndex(9), 90);
        assert!(sut.allowance(&options).is_none(), "bytes under way");
    }

    #[test]
    fn no_more_is_ahead_of_the_answers_than_a_tail_holds() {
        let options = Options {
            tail_entries_max: 10,
            append_entries_max: 8,
            tail_bytes_max: 100,
            entry_bytes_max: 40,
            ..Options::default()
        };
        let mut sut = Progress::start(LogIndex(0));
        sut.become_replicate();
        assert_eq!(sut.allowance(&options), Some((8, 100)), "more bytes than the tail has");
        sut.on_sent(LogIndex(8), 50);
        assert_eq!(sut.allowance(&options), Some((2, 50)));
        sut.on_sent(LogIndex(9), 20);
        assert_eq!(sut.allowance(&options), None, "the next entry may be one of 40 bytes");
        sut.on_matched(LogIndex(8));
        assert_eq!(sut.allowance(&options), Some((8, 80)));
    }

    #[test]
    fn a_peer_that_drops_again_and_again_has_less_room_than_we() {
        let options = Options::default();
        let mut sut = Progress::start(LogIndex(0));
        let entries = |sut: &Progress| sut.allowance(&options).map_or(0, |(entries, _)| entries);
        let mut most = Vec::new();
        for _ in 0..4 {
            sut.become_replicate();
            most.push(entries(&sut));
            sut.on_sent(LogIndex(sut.next.0 + 99), 99);
            // It holds ten of them, and its disk stands still.
            sut.on_refused();
            sut.become_probe(LogIndex(11));
        }
        sut.become_replicate();
        assert_eq!((most, entries(&sut)), (vec![4_096, 4_096, 45, 17], 3));
        // Once an append was taken as a whole, the next refusal is a loss again.
        sut.on_sent(LogIndex(13), 3);
        sut.on_matched(LogIndex(13));
        let grown = entries(&sut);
        sut.on_refused();
        assert!(grown > 13 && entries(&sut) == grown, "{grown}");
    }

    #[test]
    fn match_never_falls_and_next_stays_above_it() {
        let mut sut = Progress::start(LogIndex(9));
        sut.on_matched(LogIndex(7));
        assert!(!sut.on_matched(LogIndex(3)));
        assert_eq!((sut.matched, sut.next), (LogIndex(7), LogIndex(10)));
        sut.become_probe(LogIndex(2));
        assert_eq!(sut.next, LogIndex(8));
    }

    #[test]
    fn a_snapshot_that_helped_ends_the_pause_after_those_that_did_not() {
        let mut sut = Progress::start(LogIndex(4));
        for _ in 0..4 {
            sut.back_off(Instant(0), 10);
        }
        sut.supply_helped(Instant(10));
        assert_eq!(sut.supply.after, Instant(80), "none did");
        assert!(sut.on_matched(LogIndex(4)));
        sut.supply_helped(Instant(10));
        assert_eq!(sut.supply.after, Instant(10));
        sut.supply_helped(Instant(20));
        assert_eq!(sut.supply.after, Instant(10), "it is not put off");
    }
}
