//! Sending of snapshots to peers that need entries that the log can no longer supply (thesis §5.1).
//!
//! The driver transfers the newest snapshot, with no time limit. Meanwhile the leader sends
//! heartbeats at the snapshot's position. The first one that the peer accepts ends the snapshot
//! state, even if the driver's report is lost. After a failed transfer, the leader backs off before
//! retrying.

use alloc::boxed::Box;

use crate::{
    base::optional_instant::OptionalInstant,
    error::Rejected,
    input::Changed,
    message::{AppendEntries, InstallMeta, Message},
    node::Node,
    output::{Output, SendSnapshot},
    peer::{Content, Peer, progress::ProgressState, supply::OutgoingSnapshot},
    role::state::RoleState,
    snapshot::{SendFailure, SnapshotId, meta::SnapshotMeta},
    types::{Incarnation, LogIndex, LogPosition, NodeId},
};

/// The longest backoff of a responsive peer, in retry delays. It is short, because the leader cannot
/// see when the cause of the failures ends.
const RESPONSIVE_DELAYS_MAX: u64 = 8;

/// How a peer can be sent a snapshot.
enum SnapshotDelivery {
    /// In an `InstallMeta` message, because the snapshot is empty or the peer needs no data.
    Message(Box<SnapshotMeta>),
    /// By a transfer that the driver performs.
    Driver(Box<SnapshotMeta>),
    /// No suitable snapshot exists, so one must be taken.
    TakeNew,
    /// No suitable snapshot exists, and one taken now would not be suitable either.
    Wait,
}

/// Returns whether `peer` is a member that needs a snapshot.
fn is_owed_snapshot(peer: &Peer) -> bool {
    peer.needs_snapshot() && peer.seat.is_member()
}

impl Node {
    /// Handles a `NeedSnapshot` reply to `round` from a peer whose disk is empty, unrecognized or
    /// missing data. The peer needs a snapshot with an index greater than `above`.
    pub(crate) fn on_need_snapshot(&mut self, peer: NodeId, above: LogIndex, round: u64) {
        let now = self.now;
        let retry_ns = self.options.snapshot_retry();
        let commit = self.commit;
        let has_listed_incarnation = self.configuration.incarnation(peer) != Incarnation::NONE;
        let newest = self.snapshots.newest_index();
        let configuration_index = self.markers.history.newest().index;
        let has_witnesses = !self.configuration.parts().witnesses.is_empty();
        let is_commit_stuck = self.commit_awaits_snapshot();
        let Some(peer) = self.peer_mut(peer) else { return };

        let supply = &peer.progress.supply;
        let returned =
            supply.former_incarnation != Incarnation::NONE && round > supply.distrusted_round;
        // In a group with witnesses, this does not prove that the disk is empty, because older
        // protocol versions send the same reply for a disk whose entries lack their payloads.
        if returned && above == LogIndex::ZERO && !has_witnesses {
            peer.progress.supply.emptied = true;
        }

        let was_filled = peer.counted_match().max(peer.highest_applied()) > LogIndex::ZERO;
        let seems_wiped = was_filled && above == LogIndex::ZERO && peer.seat.is_voter();
        if seems_wiped {
            peer.doubt_disk(round);
        }

        // Mark the peer as responsive. Otherwise each reply would trigger an immediate probe, which
        // would trigger another reply, without end.
        peer.mark_responsive(now, retry_ns);

        // A disk that has acknowledged entries in this incarnation gets no snapshot: either the reply
        // is outdated, or the disk was wiped and has forgotten its votes. The exception is a former
        // witness that has become a data member, which may have only stubs. Older protocol levels
        // cannot report `above`, so for a non-voter the round decides whether the reply is outdated.
        let omits_index =
            above == LogIndex::ZERO && (has_listed_incarnation || !peer.seat.is_voter());
        let is_old_reply =
            (peer.seat.is_voter() && above == LogIndex::ZERO) || round <= peer.progress.acked_round;
        if peer.counted_match() > LogIndex::ZERO && above < peer.progress.matched && is_old_reply {
            peer.on_denied_ack(round);
            return;
        }

        // Earlier replies no longer show that the peer can acknowledge entries.
        peer.replied_at = OptionalInstant::NONE;
        if above > LogIndex::ZERO {
            // Entries that the peer acknowledged as a witness, under any leader, may lack their
            // payloads, so its state machine may never have executed them.
            peer.counts_from = peer.counts_from.max(above.next()).max(configuration_index);
            peer.may_hold_stubs = true;
            peer.forget_applied();
        }

        // If the previous snapshot did not help, try a newer one. That is pointless for a voter
        // whose incarnation is not recorded.
        let delivered = peer.progress.supply.delivered;
        let above = match above {
            // No newer snapshot can be taken, and the peer may have lost the previous one in a crash.
            _ if omits_index && is_commit_stuck && delivered >= commit => LogIndex::ZERO,
            _ if omits_index => peer.progress.on_snapshot_request(newest),
            // The peer's driver may have dropped the previous snapshot as already committed, so
            // require a newer one.
            _ if above < delivered && delivered < commit => delivered,
            _ => above,
        };
        if peer.progress.supply.above != above {
            peer.progress.supply.above = above;
        }

        let id = peer.id;
        self.await_snapshot(id, above);
    }

    /// Puts `peer` into the snapshot state, and extends an idle log so that a snapshot with an
    /// index greater than `above` can be taken.
    fn await_snapshot(&mut self, peer: NodeId, above: LogIndex) {
        let now = self.now;
        let retry_ns = self.options.snapshot_retry();
        let needs_noop =
            self.log.last_index() <= above && self.is_log_idle() && !self.is_handing_over();
        let Some(peer) = self.peer_mut(peer) else { return };

        let enters_snapshot_state = !peer.needs_snapshot();
        if enters_snapshot_state {
            peer.progress.become_snapshot();
        }

        // An idle group has nothing newer to snapshot, so append a no-op, subject to the same
        // backoff as snapshot transfers.
        let appends_noop = needs_noop && now >= peer.progress.supply.after;
        if appends_noop {
            peer.progress.back_off(now, retry_ns);
        }

        self.leave_fast_path();
        self.snapshots.recheck_peers();
        if enters_snapshot_state {
            self.changed(Changed::PROGRESS);
        }
        if appends_noop {
            self.append_noop();
        }
    }

    /// Starts, repeats and heartbeats the snapshot transfers to peers that need one. Runs only when
    /// flagged as due, because new entries do not affect such peers. The current term must be
    /// durable.
    pub(crate) fn send_snapshots(&mut self) {
        let due = self.snapshots.take_peers_due();
        let RoleState::Leader(leader) = &self.role else { return };
        if !due || !self.peers.iter().any(Peer::needs_snapshot) {
            return;
        }

        let round = leader.rounds.latest();
        self.shorten_backoffs();
        self.watch_for_standstill();
        self.send_log_to_former_witnesses(round);
        let receivers = self.next_receivers();

        // Messages to peers that reply go out first.
        for silent in [false, true] {
            self.with_peers(|node, peer| {
                if is_owed_snapshot(peer) && peer.silence.is_silent() == silent {
                    let has_turn = receivers.contains(&peer.id);
                    node.send_snapshot_to(peer, round, has_turn);
                }
            });
        }

        if self.removed_voters_need_heartbeats() {
            self.send_heartbeats_to_departing(round);
        }
    }

    /// Sends the heartbeat of `round` to each peer that needs a snapshot and whose removal is uncommitted.
    fn send_heartbeats_to_departing(&mut self, round: u64) {
        self.with_peers(|node, peer| {
            let awaits_commit =
                peer.removal.departure.is_some_and(|departure| departure.index() > node.commit);
            if awaits_commit && peer.needs_snapshot() && peer.progress.sent_round < round {
                node.send_snapshot_heartbeat(peer, round);
            }
        });
    }

    /// Returns whether only the limit on concurrent transfers can delay a transfer to `peer`.
    pub(super) fn is_ready_for_transfer(&self, peer: &Peer) -> bool {
        is_owed_snapshot(peer)
            && peer.progress.sending.is_none()
            && self.now >= peer.progress.supply.after
            && matches!(self.delivery_for(peer), SnapshotDelivery::Driver(_))
    }

    /// Returns whether no entry can commit without a voter that is silent or needs a snapshot.
    pub(crate) fn commit_awaits_snapshot(&self) -> bool {
        let can_acknowledge = |peer: &Peer| !peer.needs_snapshot() && !peer.silence.is_silent();
        !self.is_quorum(true, can_acknowledge)
    }

    /// Shortens the wait for the next snapshot of each peer that needs one, where earlier failures
    /// say little about the next transfer, or where waiting stops the group.
    fn shorten_backoffs(&mut self) {
        let now = self.now;
        let retry_ns = self.options.snapshot_retry();
        let is_commit_stuck = self.commit_awaits_snapshot();

        for peer in self.peers.iter_mut().filter(|peer| is_owed_snapshot(peer)) {
            let supply = &peer.progress.supply;
            let is_responsive = !peer.silence.is_silent();
            let has_progressed = supply.failures == 0;
            let may_be_installing = supply.from > LogIndex::ZERO;
            let blocks_commit = is_commit_stuck && is_responsive && peer.seat.is_voter();

            if has_progressed || (blocks_commit && !may_be_installing) {
                peer.progress.cap_backoff(now.plus(retry_ns));
            } else if is_responsive {
                let wait_ns = retry_ns.saturating_mul(RESPONSIVE_DELAYS_MAX);
                peer.progress.cap_backoff(now.plus(wait_ns));
            }
        }
    }

    /// Starts or repeats the snapshot transfer to `peer`. A new transfer by the driver starts only
    /// if the peer `has_turn`.
    fn send_snapshot_to(&mut self, peer: &mut Peer, round: u64, has_turn: bool) {
        let again_at = self.now.plus(self.options.snapshot_retry());

        if let Some(sending) = &mut peer.progress.sending {
            if let Some((number, meta)) = sending.take_repetition(self.now, again_at) {
                self.emit_send_snapshot(peer, number, meta);
            }
        } else if self.now >= peer.progress.supply.after {
            match self.delivery_for(peer) {
                SnapshotDelivery::Message(meta) => self.send_meta(peer, meta, round),
                SnapshotDelivery::Driver(meta) if has_turn => {
                    let number = self.snapshots.mint();
                    peer.progress.supply.from = meta.index();
                    peer.progress.supply.sent = meta.index();
                    let sending = OutgoingSnapshot::new(number, (*meta).clone(), again_at);
                    peer.progress.sending = Some(Box::new(sending));
                    self.emit_send_snapshot(peer, number, *meta);
                }
                // Request a snapshot. It is taken later in this pass, or as soon as anything has
                // been applied.
                SnapshotDelivery::TakeNew if self.snapshots.taking().is_none() => {
                    self.snapshots.request()
                }
                SnapshotDelivery::TakeNew
                | SnapshotDelivery::Driver(_)
                | SnapshotDelivery::Wait => {}
            }
        }

        if peer.progress.sent_round < round {
            self.send_snapshot_heartbeat(peer, round);
        }
    }

    fn emit_send_snapshot(&mut self, peer: &Peer, number: u64, meta: SnapshotMeta) {
        self.outbox.push_back(Output::SendSnapshot(Box::new(SendSnapshot {
            id: SnapshotId { tag: self.writes.tag(), number },
            to: peer.id,
            to_incarnation: peer.incarnation,
            term: self.hard.term,
            origin: self.hard.origin(),
            // A peer without an id may run 0.2.0, which cannot read a transfer that names a disk.
            from_disk: self.own_disk().filter(|_| !peer.lacks_disk_id),
            meta,
        })));
    }

    /// Sends an `InstallMeta` message, at most once per heartbeat, like a probe.
    fn send_meta(&mut self, peer: &mut Peer, meta: Box<SnapshotMeta>, round: u64) {
        if peer.progress.probing {
            return;
        }

        peer.progress.probing = true;
        peer.progress.sent_round = round;
        peer.progress.supply.sent = meta.index();
        self.send(peer, Message::InstallMeta(InstallMeta { meta, round }));
    }

    /// Sends an empty append at the snapshot's position, which the peer accepts once it has the
    /// snapshot.
    fn send_snapshot_heartbeat(&mut self, peer: &mut Peer, round: u64) {
        let base = self.log.base();
        let sending = peer.progress.sending.as_ref().map(|sending| sending.position());
        let newest = self.snapshots.newest().map(|meta| meta.position);
        let known = |position: &LogPosition| self.log.matches(*position);
        let previous = sending.or(newest).filter(known).unwrap_or(base);

        peer.progress.sent_round = round;
        peer.progress.sent_commit = self.commit;
        let void_transfer = self.void_transfers();
        let append = AppendEntries {
            previous,
            commit: self.commit_to_report(peer, previous.index),
            round,
            void_transfer,
            ..AppendEntries::default()
        };
        self.send(peer, Message::AppendEntries(append));
    }

    fn delivery_for(&self, peer: &Peer) -> SnapshotDelivery {
        let Some(newest) = self.snapshots.newest() else {
            return match self.initial_snapshot() {
                Some(meta) if self.suits(peer, &meta) => SnapshotDelivery::Message(Box::new(meta)),
                _ => self.future_delivery(peer),
            };
        };
        if !self.suits(peer, newest) {
            return self.future_delivery(peer);
        }

        // A future witness still gets the data until that change is committed.
        let omits_data = peer.seat.is_witness() && peer.content != Content::FullUptoStubs;
        if omits_data || newest.size_bytes == 0 {
            return SnapshotDelivery::Message(Box::new(newest.clone().without_data()));
        }
        SnapshotDelivery::Driver(Box::new(newest.clone()))
    }

    /// Decides, for a peer that no existing snapshot suits, whether to take a new snapshot or wait.
    fn future_delivery(&self, peer: &Peer) -> SnapshotDelivery {
        let helps = self.metadata_of_emitted().is_some_and(|meta| self.suits(peer, &meta));
        if helps { SnapshotDelivery::TakeNew } else { SnapshotDelivery::Wait }
    }

    /// Returns whether the snapshot `meta` may be sent to `peer`.
    #[cfg(feature = "rsm")]
    pub(crate) fn snapshot_suits(&self, peer: NodeId, meta: &SnapshotMeta) -> bool {
        self.peer(peer).is_some_and(|peer| self.suits(peer, meta))
    }

    /// Returns whether the snapshot `meta` suits `peer`. It must be above the index that the peer
    /// requested, must not be affected by a skip, and must not list the peer as a voter under an
    /// outdated incarnation, which would cost the peer its vote.
    pub(crate) fn suits(&self, peer: &Peer, meta: &SnapshotMeta) -> bool {
        let above = peer.progress.supply.above;
        let listed = self.configuration.incarnation(peer.id);
        let disowned = listed != Incarnation::NONE
            && meta.configuration.is_voter(peer.id)
            && meta.configuration.incarnation(peer.id) != listed
            && !self.must_use_old_snapshot(peer);
        let is_new_enough = meta.index() > above || above == LogIndex::ZERO;

        // An older snapshot would make the peer need entries that cannot be sent, such as a skipped
        // command.
        let reaches_log = meta.index() >= self.log_floor();
        is_new_enough && reaches_log && !self.skips.straddle(meta.index()) && !disowned
    }

    /// Returns whether `peer` should get a snapshot even if that predates its recorded incarnation.
    ///
    /// A state machine that has failed, or waits for a skip to commit, cannot produce a newer
    /// snapshot, and the skip may need this peer's acknowledgement. The peer's last reply must show
    /// that it merely lags. An initial member that was removed and added again with the same disk is
    /// an example, and such a member keeps its vote under the old configuration.
    fn must_use_old_snapshot(&self, peer: &Peer) -> bool {
        let undecided = self.skips.any_pending(self.commit);
        (self.machine.has_failed() || undecided) && peer.replied_at.get().is_some()
    }

    /// Returns an empty snapshot at index 0 with the disk's initial configuration, if the whole log
    /// is based on only that.
    fn initial_snapshot(&self) -> Option<SnapshotMeta> {
        let oldest = self.markers.history.at(LogIndex::ZERO);
        let is_initial = self.log.base() == LogPosition::ZERO
            && oldest.index == LogIndex::ZERO
            && self.settings.version == 0
            && !oldest.configuration.is_blank();
        let machine_id = self.options.machine_id;
        is_initial.then(|| {
            SnapshotMeta::empty(
                LogPosition::ZERO,
                oldest.configuration.clone(),
                self.settings_of_emitted(),
                machine_id,
            )
        })
    }

    /// Handles the report that a snapshot was delivered. The leader probes the peer to see whether
    /// it was used, and backs off before sending another.
    pub(crate) fn on_snapshot_sent(&mut self, id: SnapshotId) -> Result<(), Rejected> {
        let retry_ns = self.options.snapshot_retry();
        let now = self.now;
        let peer = self.peer_being_sent(id)?;

        let progress = &mut peer.progress;
        let index = progress.sending.take().map_or(LogIndex::ZERO, |sending| sending.index());
        progress.back_off(now, retry_ns);
        progress.supply.delivered = index;
        if progress.state == ProgressState::Snapshot {
            progress.become_probe(index.next());
        }
        self.changed(Changed::PROGRESS);
        Ok(())
    }

    /// Handles the report that a snapshot transfer failed, with a backoff that grows with each
    /// failure.
    pub(crate) fn on_snapshot_send_failed(
        &mut self,
        id: SnapshotId,
        _failure: SendFailure,
    ) -> Result<(), Rejected> {
        let retry_ns = self.options.snapshot_retry();
        let now = self.now;
        let peer = self.peer_being_sent(id)?;

        peer.progress.sending = None;
        peer.progress.supply.from = LogIndex::ZERO;
        peer.progress.back_off(now, retry_ns);
        Ok(())
    }

    fn peer_being_sent(&mut self, id: SnapshotId) -> Result<&mut Peer, Rejected> {
        if id.tag != self.writes.tag() || !matches!(self.role, RoleState::Leader(_)) {
            return Err(Rejected::StaleSnapshot);
        }

        let sent = |peer: &Peer| {
            peer.progress.sending.as_ref().is_some_and(|sending| sending.number() == id.number)
        };
        self.peers.iter_mut().find(|peer| sent(peer)).ok_or(Rejected::StaleSnapshot)
    }
}
