//! Sending a snapshot to a peer that needs what the log no longer holds.
//!
//! The driver is asked to carry the newest snapshot over, for as long as it takes. Heartbeats at
//! the snapshot's own position go on meanwhile, and the first one that matches ends the state,
//! whatever became of the report. Who cannot take one now is left alone for a while. Thesis §5.1
//! (when).

use alloc::boxed::Box;

use crate::{
    error::Rejected,
    input::Changed,
    log::{Entry, EntryKind},
    message::{AppendEntries, InstallMeta, Message},
    node::Node,
    output::{Output, SendSnapshot},
    peer::{Content, Moment, Peer, progress::ProgressState, supply::OutgoingSnapshot},
    role::state::RoleState,
    snapshot::{SendFailure, SnapshotId, meta::SnapshotMeta},
    types::{Incarnation, LogIndex, LogPosition, NUMBER_MAX, NodeId},
};

/// How a peer can be given the newest snapshot.
enum SnapshotDelivery {
    /// As a message: there is no data to it, or none for this peer.
    Message(Box<SnapshotMeta>),
    /// Through the driver.
    Driver(Box<SnapshotMeta>),
    /// Not yet: one is to be taken.
    None,
    /// Not yet: one taken now would not help it either.
    Wait,
}

impl Node {
    /// A peer's disk is empty, or is not to be believed as it stands: only a snapshot helps it, one
    /// above `above`. It says so in answer to `round`.
    pub(crate) fn on_need_snapshot(&mut self, peer: NodeId, above: LogIndex, round: u64) {
        let (now, retry_ns) = (self.now, self.options.snapshot_retry());
        let (last, commit) = (self.log.last_index(), self.commit);
        let leaves = self.transferring().is_some() || self.leads_as_witness();
        let stated = self.configuration.incarnation(peer) != Incarnation(0);
        let newest = self.snapshots.newest_index();
        let (seated, _) = self.markers.history.newest();
        let witnesses = !self.configuration.parts().witnesses.is_empty();
        let Some(peer) = self.peer_mut(peer) else { return };
        let supply = &peer.progress.supply;
        let returned = supply.held > Incarnation(0) && round > supply.left_in;
        // Older protocols say the same of a disk that stands on a witness's stubs.
        if returned && above == LogIndex::ZERO && !witnesses {
            peer.progress.supply.emptied = true;
        }
        // It confirms nothing, but it speaks. Were it taken for silent, each answer would be a
        // first word, which is answered at once, and so on without end.
        peer.answered(now, retry_ns);
        // A disk that acknowledged something in this incarnation is not empty: the answer is an old
        // one. One that was made a data member since may stand on stubs, whatever it acknowledged
        // then. An older protocol has no word for what it is to be above. There the round tells
        // whether the answer is old, where no vote hangs on it.
        let mute = above == LogIndex::ZERO && (stated || !peer.seat.is_voter());
        let old =
            peer.seat.is_voter() && above == LogIndex::ZERO || round <= peer.progress.acked_round;
        if peer.counted_match() > LogIndex::ZERO && above < peer.progress.matched && old {
            return;
        }
        // What it answered before does not mean that it could acknowledge anything now.
        peer.heard_at = Moment::NEVER;
        if above > LogIndex::ZERO {
            // What it acknowledged before it came to its seat stands on stubs, whoever led then, and
            // its machine has seen none of that.
            peer.counts_from = peer.counts_from.max(above.next()).max(seated);
            peer.forget_applied();
        }
        // If the last one did not help, a newer one may, but nobody whose incarnation is not
        // stated.
        let given = peer.progress.supply.given;
        let above = match above {
            _ if mute => peer.progress.asked_again(newest),
            // Its driver may not take what is committed there already.
            _ if above < given && given < commit => given,
            _ => above,
        };
        if peer.progress.supply.above != above {
            peer.progress.supply.above = above;
        }
        let began = peer.progress.state != ProgressState::Snapshot;
        if began {
            peer.progress.become_snapshot();
        }
        // An idle group has nothing newer to take a snapshot of. No more of it than of snapshots.
        let idle = last <= above && commit == last && now >= peer.progress.supply.after;
        let grows = idle && !leaves && last.0 < NUMBER_MAX;
        if grows {
            peer.progress.back_off(now, retry_ns);
        }
        self.leave_fast_path();
        self.snapshots.supply_due = true;
        if began {
            self.changed(Changed::PROGRESS);
        }
        if grows {
            self.append_for_core(Entry { kind: EntryKind::NOOP, ..Entry::default() });
        }
    }

    /// Keeps the peers in the snapshot state supplied, where anything but entries has moved: nothing
    /// follows from an entry for a peer that is sent none. Called with the term durable.
    pub(crate) fn send_snapshots(&mut self) {
        let due = core::mem::take(&mut self.snapshots.supply_due);
        let RoleState::Leader(leader) = &self.role else { return };
        let waits = |peer: &Peer| peer.progress.state == ProgressState::Snapshot;
        if !due || !self.peers.iter().any(waits) {
            return;
        }
        let round = leader.round;
        let max = u64::from(self.options.snapshot_sends_max);
        let under_way = |voters_only: bool| {
            let sent = |peer: &&Peer| peer.seat.is_member() && peer.progress.sending.is_some();
            let counts = |peer: &&Peer| peer.seat.is_voter() || !voters_only;
            self.peers.iter().filter(sent).filter(counts).count() as u64
        };
        // Who does not vote takes no voter's place.
        let mut for_voters = max.saturating_sub(under_way(true));
        let mut for_others = max.saturating_sub(under_way(false));
        // Peers that reply are served first. Otherwise a few dead ones could take turns at holding
        // every slot until their transfers time out.
        for silent in [false, true] {
            self.with_peers(|node, peer| {
                if waits(peer) && peer.seat.is_member() && peer.silence.is_silent() == silent {
                    let room = if peer.seat.is_voter() { &mut for_voters } else { &mut for_others };
                    node.send_snapshot_to(peer, round, room);
                }
            });
        }
    }

    fn send_snapshot_to(&mut self, peer: &mut Peer, round: u64, room: &mut u64) {
        let again_at = self.now.plus(self.options.snapshot_retry());
        peer.progress.supply_helped(again_at);
        if let Some(sending) = &mut peer.progress.sending {
            if self.now >= sending.again_at {
                sending.again_at = again_at;
                let (number, meta) = (sending.number, sending.meta.clone());
                self.ask_to_send(peer, number, meta);
            }
        } else if self.now >= peer.progress.supply.after {
            match self.delivery_for(peer) {
                SnapshotDelivery::Message(meta) => self.send_meta(peer, meta, round),
                SnapshotDelivery::Driver(meta) if *room > 0 => {
                    *room = room.saturating_sub(1);
                    let number = self.snapshots.mint();
                    peer.progress.supply.from = meta.index();
                    peer.progress.supply.brought = meta.index();
                    peer.progress.sending = Some(Box::new(OutgoingSnapshot {
                        number,
                        meta: (*meta).clone(),
                        again_at,
                    }));
                    self.ask_to_send(peer, number, *meta);
                }
                SnapshotDelivery::Driver(_) | SnapshotDelivery::Wait => {}
                // Taken later in this settle, or as soon as anything was applied.
                SnapshotDelivery::None => self.snapshots.wanted |= self.snapshots.taking.is_none(),
            }
        }
        if peer.progress.sent_round < round {
            self.send_snapshot_heartbeat(peer, round);
        }
    }

    fn ask_to_send(&mut self, peer: &Peer, number: u64, meta: SnapshotMeta) {
        self.outbox.push_back(Output::SendSnapshot(Box::new(SendSnapshot {
            id: SnapshotId { tag: self.writes.tag(), number },
            to: peer.id,
            to_incarnation: peer.incarnation,
            term: self.hard.term,
            origin: self.hard.origin(),
            meta,
        })));
    }

    /// Repeated with each heartbeat, like a probe.
    fn send_meta(&mut self, peer: &mut Peer, meta: Box<SnapshotMeta>, round: u64) {
        if core::mem::replace(&mut peer.progress.probing, true) {
            return;
        }
        peer.progress.sent_round = round;
        peer.progress.supply.brought = meta.index();
        self.send(peer, Message::InstallMeta(InstallMeta { meta, round }));
    }

    /// An empty append at the newest position that the peer may have got to.
    fn send_snapshot_heartbeat(&mut self, peer: &mut Peer, round: u64) {
        let base = self.log.base();
        let sending = peer.progress.sending.as_ref().map(|sending| sending.meta.position);
        let newest = self.snapshots.newest.as_ref().map(|meta| meta.position);
        let known = |position: &LogPosition| self.log.matches(*position);
        let previous = sending.or(newest).filter(known).unwrap_or(base);
        peer.progress.sent_round = round;
        peer.progress.told_commit = self.commit;
        let void_transfer = self.void_transfers();
        let append = AppendEntries {
            previous,
            commit: self.commit,
            round,
            void_transfer,
            ..AppendEntries::default()
        };
        self.send(peer, Message::AppendEntries(append));
    }

    fn delivery_for(&self, peer: &Peer) -> SnapshotDelivery {
        let Some(newest) = &self.snapshots.newest else {
            let genesis = self.genesis().filter(|meta| self.serves(peer, meta));
            return genesis.map_or_else(
                || self.future_delivery(peer),
                |meta| SnapshotDelivery::Message(Box::new(meta)),
            );
        };
        if !self.serves(peer, newest) {
            return self.future_delivery(peer);
        }
        // Who is to be a witness keeps its data until that is decided.
        let bare = peer.seat.is_witness() && peer.content != Content::FullUptoStubs;
        if bare || newest.size_bytes == 0 {
            return SnapshotDelivery::Message(Box::new((**newest).clone().without_data()));
        }
        SnapshotDelivery::Driver(newest.clone())
    }

    /// Whether a snapshot taken now would help.
    fn future_delivery(&self, peer: &Peer) -> SnapshotDelivery {
        let helps = self.metadata_of_emitted().is_some_and(|meta| self.serves(peer, &meta));
        if helps { SnapshotDelivery::None } else { SnapshotDelivery::Wait }
    }

    /// Whether a snapshot is of use to a peer: it is above what the peer stands on, and does not
    /// take from it the vote that a later configuration gives to this incarnation of its disk.
    fn serves(&self, peer: &Peer, meta: &SnapshotMeta) -> bool {
        let above = peer.progress.supply.above;
        let stated = self.configuration.incarnation(peer.id);
        let disowned = stated != Incarnation(0)
            && meta.configuration.is_voter(peer.id)
            && meta.configuration.incarnation(peer.id) != stated;
        let enough = meta.index() > above || above == LogIndex::ZERO;
        // Nor is one that runs what is skipped: see `log_floor`.
        let passes = meta.index() >= self.log_floor();
        enough && passes && !self.skips.straddle(meta.index()) && !disowned
    }

    /// What the whole log stands on, if that is only the configuration its disk was born with.
    fn genesis(&self) -> Option<SnapshotMeta> {
        let (index, configuration) = self.markers.history.at(LogIndex::ZERO);
        let born = self.log.base() == LogPosition::ZERO
            && index == LogIndex::ZERO
            && self.settings.version == 0
            && !configuration.is_blank();
        let machine_id = self.options.machine_id;
        born.then(|| {
            SnapshotMeta::empty(
                LogPosition::ZERO,
                configuration.clone(),
                self.settings_of_emitted(),
                machine_id,
            )
        })
    }

    /// The transport has delivered it. Whether it was of use a probe finds out; if it was not, the
    /// next one waits.
    pub(crate) fn on_snapshot_sent(&mut self, id: SnapshotId) -> Result<(), Rejected> {
        let (retry_ns, now) = (self.options.snapshot_retry(), self.now);
        let peer = self.peer_being_sent(id)?;
        let progress = &mut peer.progress;
        let index = progress.sending.take().map_or(LogIndex::ZERO, |sending| sending.index());
        progress.back_off(now, retry_ns);
        progress.supply.given = index;
        if progress.state == ProgressState::Snapshot {
            progress.become_probe(index.next());
        }
        self.changed(Changed::PROGRESS);
        Ok(())
    }

    /// It could not. The peer is left alone for a while, longer each time.
    pub(crate) fn on_snapshot_send_failed(
        &mut self,
        id: SnapshotId,
        _failure: SendFailure,
    ) -> Result<(), Rejected> {
        let (retry_ns, now) = (self.options.snapshot_retry(), self.now);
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
            peer.progress.sending.as_ref().is_some_and(|sending| sending.number == id.number)
        };
        self.peers.iter_mut().find(|peer| sent(peer)).ok_or(Rejected::StaleSnapshot)
    }
}
