//! Per-peer state: pending replies, replication progress and responsiveness.

pub(crate) mod progress;
pub(crate) mod promise;
pub(crate) mod replies;
pub(crate) mod silence;
pub(crate) mod supply;

use alloc::boxed::Box;
use core::mem::take;

use crate::{
    base::{
        cached::Cached,
        digest::digest_fields,
        lazy::{Empty, Lazy},
        optional_instant::OptionalInstant,
    },
    membership::seat::Seat,
    message::{Envelope, Message},
    peer::{
        progress::{Progress, ProgressState},
        promise::Promise,
        replies::PendingReplies,
        silence::Silence,
    },
    types::{DiskId, Incarnation, Instant, LogIndex, NodeId},
};

/// Another node: a member, or a non-member that has sent a request.
#[derive(Clone, Debug, PartialEq, Eq)]
// `repr(C)` keeps the frequently used fields first, as in `Node`.
#[repr(C)]
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    /// The incarnation of the peer's disk, from the configuration or its first message. 0 if
    /// unknown.
    pub(crate) incarnation: Incarnation,
    /// The peer's role in the active configuration. Empty for a non-member.
    pub(crate) seat: Seat,
    /// The form in which the peer is sent entries.
    pub(crate) content: Content,
    /// Whether a vote or pre-vote request must be sent to the peer or, by a leader, a removal notice.
    pub(crate) request_due: bool,
    /// The peer's response to the current vote or pre-vote request.
    pub(crate) granted: Option<bool>,
    /// Whether the peer is a learner for which the configuration lists no incarnation, so that the
    /// highest incarnation that responds is accepted.
    pub(crate) incarnation_unlisted: bool,
    /// Whether the peer has declined a leadership transfer, or ignored its `TimeoutNow`, since the
    /// leader last ran out of targets.
    pub(crate) declined_transfer: bool,
    /// While leading: at some heartbeat the peer had acknowledged everything that was committed, so it
    /// can vote.
    pub(crate) caught_up: bool,
    /// Whether a disk with this id has been a witness. A leader clears the flag at a heartbeat once the
    /// peer has the data.
    pub(crate) may_hold_stubs: bool,
    /// The disk that sent the peer's latest accepted message. A further message from that disk
    /// needs no check against the bindings.
    pub(crate) disk: DiskId,
    /// While leading: whether the peer has shown that it has stored this node's bindings.
    pub(crate) knows_disks: bool,
    /// Whether the peer's latest accepted message stated no disk id. Only a node whose own disk has
    /// an id records this.
    pub(crate) lacks_disk_id: bool,
    /// The replication progress. Valid only on a leader.
    pub(crate) progress: Progress,
    /// Whether the peer is responsive. Valid only on a leader.
    pub(crate) silence: Silence,
    /// The applied index that the peer has reported. It falls if the peer restarts.
    pub(crate) applied: LogIndex,
    /// When the peer's last reply in this leader's term arrived. A request for a snapshot clears
    /// the time, and `Input::Resume` may advance it.
    pub(crate) replied_at: OptionalInstant,
    /// The allocation of the peer's latest reply, which is reused for the next append.
    pub(crate) spare: Cached<Option<Box<Envelope>>>,
    /// On a leader, an index at or above the configuration that made the peer a data member. A
    /// lower match index does not count towards quorums, because the peer may not know yet that it
    /// must store data instead of stubs.
    pub(crate) counts_from: LogIndex,
    pub(crate) replies: Lazy<PendingReplies>,
    /// Of the peer's promises not to elect another leader, the one that expires last. It counts
    /// from the start of the heartbeat round that the peer acknowledged.
    pub(crate) promise: Lazy<Promise>,
    pub(crate) removal: Lazy<Removal>,
}

impl Peer {
    /// Returns whether the leader replicates entries to this peer: the peer is a member or is
    /// being notified of its removal, and is not waiting for a snapshot.
    pub(crate) fn receives_entries(&self) -> bool {
        self.is_replicated_to() && !self.needs_snapshot()
    }

    /// Returns whether only a snapshot can bring this peer up to date. A removed peer is sent none.
    pub(crate) fn needs_snapshot(&self) -> bool {
        self.progress.state == ProgressState::Snapshot
    }

    /// Returns whether new entries require no action for this peer. That holds if it is waiting for
    /// a snapshot, or if it is unresponsive, not due for a probe, and its next index is above
    /// `floor`.
    #[cold]
    pub(crate) fn needs_no_append(&self, floor: LogIndex) -> bool {
        let is_paused = self.silence.is_silent() && !self.silence.is_probe_due();
        self.needs_snapshot() || (is_paused && self.progress.next > floor)
    }

    pub(crate) fn new(id: NodeId, seat: Seat) -> Self {
        Self {
            id,
            seat,
            incarnation: Incarnation::NONE,
            replies: Lazy::default(),
            request_due: false,
            granted: None,
            progress: Progress::default(),
            promise: Lazy::default(),
            applied: LogIndex::ZERO,
            caught_up: false,
            may_hold_stubs: false,
            disk: DiskId::NONE,
            knows_disks: false,
            lacks_disk_id: false,
            replied_at: OptionalInstant::NONE,
            content: Content::Full,
            counts_from: LogIndex::ZERO,
            incarnation_unlisted: false,
            declined_transfer: false,
            removal: Lazy::default(),
            silence: Silence::default(),
            spare: Cached::default(),
        }
    }

    /// Marks the peer as responsive after a reply. Returns whether it had been unresponsive, in
    /// which case its snapshot backoff is shortened.
    pub(crate) fn mark_responsive(&mut self, now: Instant, retry_ns: u64) -> bool {
        let was_silent = self.silence.is_silent();
        self.silence.mark_responsive(now);
        if was_silent && let Some(supply) = self.progress.supply.allocated() {
            supply.on_return(now, retry_ns);
        }
        was_silent
    }

    /// Records the applied index from a reply to `round`, before that round counts as acknowledged.
    /// The index falls when the peer restarts and replays its log. Replies can be reordered, so only
    /// a reply to a new round may lower the index, and a reply to an old round is ignored.
    #[inline(always)]
    pub(crate) fn report_applied(&mut self, applied: LogIndex, round: u64) {
        if round > self.progress.acked_round && applied < self.applied {
            self.lower_applied(applied);
        } else if round >= self.progress.acked_round {
            self.applied = self.applied.max(applied);
        }
    }

    /// Lowers the applied index and remembers how high it was.
    #[cold]
    fn lower_applied(&mut self, applied: LogIndex) {
        self.progress.supply.applied_earlier = self.highest_applied();
        self.applied = applied;
    }

    /// Resets what is known about the peer when this node becomes leader at `now`, with a log that
    /// ends at `last`.
    pub(crate) fn begin_leadership(&mut self, last: LogIndex, now: Instant) {
        if self.seems_wiped() {
            self.forget_applied();
        }

        let highest_applied = self.highest_applied();
        self.progress = Progress::start(last);

        // The peer may have restarted since its last report, so its current applied index is
        // unknown. The highest one stays valid. Storing it allocates `supply`, so 0 is not stored.
        self.applied = LogIndex::ZERO;
        if highest_applied > LogIndex::ZERO {
            self.progress.supply.applied_earlier = highest_applied;
        }

        self.caught_up = false;
        self.knows_disks = false;
        self.declined_transfer = false;
        self.request_due = false;
        self.promise.forget();
        self.replied_at = OptionalInstant::NONE;
        self.silence = Silence::start(now);
    }

    /// Forgets all applied indexes, because the peer reported them as a witness or from a lost disk.
    pub(crate) fn forget_applied(&mut self) {
        self.applied = LogIndex::ZERO;
        if let Some(supply) = self.progress.supply.allocated() {
            supply.applied_earlier = LogIndex::ZERO;
        }
    }

    /// The highest index that the peer has reported as applied since [`Peer::forget_applied`]. A
    /// restart does not undo that the peer ran those entries and knew them to be committed.
    pub(crate) fn highest_applied(&self) -> LogIndex {
        self.applied.max(self.progress.supply.applied_earlier)
    }

    /// Records that an empty or different disk has replied to `round` in the peer's place.
    pub(crate) fn doubt_disk(&mut self, round: u64) {
        let proof_round = &mut self.progress.supply.proof_round;
        *proof_round = round.saturating_add(1).max(*proof_round);
    }

    /// Returns whether the peer's disk is in doubt. The reply that raised the doubt may merely have
    /// been late, so the acknowledgement of a later round ends it.
    pub(crate) fn seems_wiped(&self) -> bool {
        self.progress.acked_round < self.progress.supply.proof_round
    }

    /// Returns whether the latest reply under this peer's incarnation came from a disk that lacks
    /// what the peer has acknowledged.
    pub(crate) fn is_wiped(&self) -> bool {
        let round = self.progress.supply.wiped_round;
        round > 0 && round >= self.progress.acked_round
    }

    /// Records that a reply to `round` contradicts the peer's acknowledgements. That shows a wipe
    /// only if the reply is newer than all of them.
    pub(crate) fn on_denied_ack(&mut self, round: u64) {
        if (1..round).contains(&self.progress.acked_round) {
            self.progress.supply.wiped_round = round;
        }
    }

    /// Returns whether a leader should send its bindings to this peer.
    pub(crate) fn awaits_disks(&self) -> bool {
        self.disk != DiskId::NONE
            && !self.knows_disks
            && self.seat.is_member()
            && !self.silence.is_silent()
    }

    /// Returns the incarnation of a replacement disk that has responded under this peer's id, while
    /// the peer itself is unresponsive.
    pub(crate) fn replaced_by(&self) -> Option<Incarnation> {
        let other = self.progress.supply.replaced_by;
        (self.silence.is_silent() && other != Incarnation::NONE).then_some(other)
    }

    /// Returns whether this is a removed peer that is known to be in a higher term than its leader.
    pub(crate) fn departs_in_higher_term(&self) -> bool {
        self.removal.departure.is_some_and(|departure| departure.in_higher_term)
    }

    /// Returns the departure for mutation, without allocating if there is none.
    pub(crate) fn departure_mut(&mut self) -> Option<&mut Departure> {
        self.removal.allocated()?.departure.as_mut()
    }

    /// Stops replicating to a removed peer. Its next removal notice stays scheduled.
    pub(crate) fn end_departure(&mut self) {
        if let Some(removal) = self.removal.allocated() {
            removal.departure = None;
        }
    }

    /// Returns whether a leader sends to this peer, because it is a member or is still being told
    /// of its removal.
    pub(crate) fn is_replicated_to(&self) -> bool {
        self.seat.is_member() || self.removal.departure.is_some()
    }

    /// Returns the match index that counts towards quorums, which is 0 until the peer has the
    /// configuration that made it a data member.
    pub(crate) fn counted_match(&self) -> LogIndex {
        let matched = self.progress.matched;
        if matched >= self.counts_from { matched } else { LogIndex::ZERO }
    }

    /// Returns whether the peer is responsive and accepts entries, but has not yet acknowledged the
    /// configuration that made it a data member. Only the slow path ignores the applied index of
    /// such a peer. An unresponsive or probed peer is exempt, because its next reply takes the slow
    /// path anyway. So is a removed peer that gets no more entries, because it will never catch up.
    pub(crate) fn is_uncounted_while_replicating(&self) -> bool {
        self.progress.matched < self.counts_from
            && self.is_replicated_to()
            && self.progress.state == ProgressState::Replicate
            && !self.silence.is_silent()
    }

    /// Returns whether the peer is or last was a witness, and so may speak protocol level 0: any witness
    /// may have been downgraded since its last reply. When such a peer becomes a data member, its
    /// snapshot request is indistinguishable from that of a wiped disk.
    pub(crate) fn may_be_level_0_witness(&self) -> bool {
        self.content != Content::Full
    }

    /// Resets the peer for a new incarnation or a new membership under the same id. `incarnation` is
    /// [`Incarnation::NONE`] if the peer's disk is not known yet.
    ///
    /// The peer keeps whether it may hold stubs, and a non-member keeps its next removal notice. Which
    /// disk has acknowledged entries is kept too: if the peer later requests a snapshot for an empty disk
    /// under that incarnation, the disk was wiped.
    pub(crate) fn reset_for_incarnation(&mut self, incarnation: Incarnation, progress: Progress) {
        let former = self.former_disk();
        let may_hold_stubs = self.may_hold_stubs;
        self.end_departure();
        let removal = if self.seat.is_member() { Lazy::default() } else { take(&mut self.removal) };
        let fresh = Self::new(self.id, self.seat);
        *self = Self { incarnation, progress, may_hold_stubs, removal, ..fresh };

        let Some(former) = former else { return };
        // A disk with another incarnation is expected to be empty.
        let may_be_former = incarnation == Incarnation::NONE || incarnation == former.incarnation;
        if may_be_former {
            let supply = &mut *self.progress.supply;
            supply.former_incarnation = former.incarnation;
            supply.distrusted_round = former.acked_round;
        }
    }

    /// Returns the latest disk of this peer that has acknowledged entries, and whose request for a
    /// snapshot would therefore show that it was wiped.
    fn former_disk(&self) -> Option<FormerDisk> {
        if self.may_be_level_0_witness() {
            return None;
        }

        // The acknowledgement of a first snapshot names no round, so it cannot be ordered against the
        // requests for that snapshot.
        let is_dated = self.progress.acked_round > 0;
        let disk = if self.counted_match() > LogIndex::ZERO && is_dated {
            FormerDisk { incarnation: self.incarnation, acked_round: self.progress.acked_round }
        } else {
            // Nothing was acknowledged since the previous reset, so keep what that reset recorded.
            let supply = &self.progress.supply;
            FormerDisk {
                incarnation: supply.former_incarnation,
                acked_round: supply.distrusted_round,
            }
        };
        (disk.incarnation != Incarnation::NONE).then_some(disk)
    }

    /// Records that the rounds up to `round` had ended when this leader added the peer.
    pub(crate) fn distrust_rounds_upto(&mut self, round: u64) {
        let supply = &self.progress.supply;
        let is_disk_in_doubt =
            self.incarnation_unlisted || supply.former_incarnation != Incarnation::NONE;
        if is_disk_in_doubt && round > supply.distrusted_round {
            self.progress.supply.distrusted_round = round;
        }
    }

    /// Returns whether the peer is known to have been added after `round`.
    pub(crate) fn was_added_after(&self, round: u64) -> bool {
        let distrusted_round = self.progress.supply.distrusted_round;
        distrusted_round > 0 && round <= distrusted_round
    }

    /// Returns whether `incarnation` supersedes the one seen so far, for a learner with no recorded
    /// incarnation.
    pub(crate) fn is_newer_disk(&self, incarnation: Incarnation) -> bool {
        self.incarnation_unlisted
            && self.incarnation != Incarnation::NONE
            && self.incarnation < incarnation
    }

    /// Returns the incarnation to address requests to, or 0 for any.
    pub(crate) const fn addressed_incarnation(&self) -> Incarnation {
        if self.incarnation_unlisted { Incarnation::NONE } else { self.incarnation }
    }

    /// Returns the node id and incarnation to address `message` to. A reply goes to the incarnation
    /// that sent the request, and anything else to the one on record.
    pub(crate) fn address(&self, message: &Message) -> (NodeId, Incarnation) {
        let requester = self.replies.requester();
        let is_redirected = requester != Incarnation::NONE && message.is_answer();
        (self.id, if is_redirected { requester } else { self.addressed_incarnation() })
    }

    /// Returns whether a vote request or a reply in [`PendingReplies`] is waiting to be sent to
    /// this peer.
    pub(crate) fn has_pending_messages(&self) -> bool {
        self.request_due || self.replies.any()
    }
}

/// A disk that acknowledged entries before its [`Peer`] was reset.
struct FormerDisk {
    incarnation: Incarnation,
    /// The latest heartbeat round that the disk acknowledged.
    acked_round: u64,
}

/// The state with which a leader tells a former member of its removal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Removal {
    /// Set while this leader replicates to the peer.
    pub(crate) departure: Option<Departure>,
    /// The time from which a leader notifies the peer, unless the peer has confirmed its removal.
    pub(crate) notify_at: OptionalInstant,
}

impl Empty for Removal {
    const EMPTY: &'static Self = &Self { departure: None, notify_at: OptionalInstant::NONE };
}

/// The state of a removed peer that the leader keeps replicating to until it knows of its removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Departure {
    /// The index that the peer must reach: that of the configuration that removed it, or the commit
    /// index at which the leader resumed replicating to it.
    index: LogIndex,
    /// The latest round when the removal was committed. Acknowledging a later round shows that the
    /// peer has received that commit index.
    decided_round: u64,
    /// The time at which the leader stops sending regardless.
    until: Instant,
    /// Whether the peer is in a higher term, so that it takes only the commit index from an append.
    in_higher_term: bool,
}

impl Departure {
    /// The value of `decided_round` until the removal is committed.
    const UNDECIDED: u64 = u64::MAX;

    /// Starts the departure of a peer that must reach `index`, and is sent entries until `until`.
    pub(crate) const fn new(index: LogIndex, until: Instant) -> Self {
        Self { index, decided_round: Self::UNDECIDED, until, in_higher_term: false }
    }

    /// Returns the index that the peer must reach.
    pub(crate) const fn index(&self) -> LogIndex {
        self.index
    }

    /// Returns when the leader stops sending regardless.
    pub(crate) const fn deadline(&self) -> Instant {
        self.until
    }

    /// Records that the commit index is `commit` during `round`, which may decide the removal.
    pub(crate) fn on_commit(&mut self, commit: LogIndex, round: u64) {
        if self.index <= commit {
            self.decided_round = self.decided_round.min(round);
        }
    }

    /// Returns whether a peer that has acknowledged `round` and the log up to `matched` has its removal
    /// entry and knows that it is committed.
    pub(crate) fn is_confirmed_by(&self, round: u64, matched: LogIndex) -> bool {
        round > self.decided_round && matched >= self.index
    }

    /// Records that the peer is in a higher term than its leader.
    pub(crate) const fn on_higher_term(&mut self) {
        self.in_higher_term = true;
    }
}

/// The form in which a peer is sent entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Content {
    /// Complete entries.
    #[default]
    Full,
    /// Entries with a digest in place of each command, for a witness (a voter that stores no
    /// commands).
    Stubs,
    /// No entries, because the configuration that adds the peer as a witness is not committed yet.
    Nothing,
    /// Complete entries, but only up to the limit for witnesses. The change that makes the peer a
    /// witness is uncommitted here, but the peer may already know it to be committed.
    FullUptoStubs,
}

digest_fields!(Departure { index, decided_round, until, in_higher_term });
