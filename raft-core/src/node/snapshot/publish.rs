//! Publishing a snapshot: one write makes it, and the log that goes with it, the truth on disk.
//!
//! In memory the change is made at once, like that of an append. Until the write is part of the
//! complete prefix nothing new is acknowledged or applied; then the machine is replaced, in the
//! order of what it applies. Entries after the snapshot stay exactly if the log holds the
//! snapshot's last position: then the logs are equal up to it. Thesis §5.1, steps 6–8 of
//! InstallSnapshot.

use alloc::boxed::Box;

use crate::{
    error::{ReadFailure, UnknownReason},
    input::Changed,
    node::Node,
    options::Options,
    output::{Outcome, Output},
    snapshot::{PublishSnapshot, meta::SnapshotMeta},
    types::{LogIndex, LogPosition, StageId},
};

impl Node {
    /// Stands on the snapshot `meta` from now on, and publishes it with the next write. The caller
    /// has judged it: it is above the commit index, brings data for stubs, or this node knows no
    /// configuration yet.
    pub(crate) fn publish_snapshot(&mut self, stage: Option<StageId>, meta: SnapshotMeta) {
        let position = meta.position;
        let blank = self.configuration.is_blank();
        assert!(
            position.index > self.commit || blank || self.fills_stubs(position),
            "a snapshot never takes back (inv:monotone)"
        );
        assert!(self.snapshots.pending.is_none(), "one write publishes one snapshot");
        // Before the log is replaced, because its terms show which proposals were superseded.
        self.end_superseded(position);
        let held = self.log.matches(position);
        // What is still to be cut on disk would be cut from under the snapshot, and what is still to
        // be appended would come after it: there the log begins anew, and what lies above comes along
        // in the same write.
        let keep_log = held && self.writes.carries(position.index);
        if keep_log {
            self.writes.on_publish(position.index);
        } else {
            self.begin_log_at(position, held);
        }
        if !held {
            self.last_stamp = meta.stamp;
            self.last_label = Some(meta.label);
        }
        // What was asked for is covered by the snapshot, or will be asked for again.
        self.machine.fetch.clear();
        self.machine.fetched = None;
        if meta.lacks_data() {
            self.stub_appended(position.index);
        }
        self.snapshots.founding |= blank;
        if position.index > self.commit || blank {
            self.adopt_settings(&meta);
        }
        self.adopt_configuration(&meta, held);
        let ended = &mut self.requests.ended;
        self.requests.tickets.covered(position.index, |range| {
            ended.push((range, Outcome::Unknown(UnknownReason::CoveredBySnapshot)));
        });
        if position.index > self.commit {
            self.set_commit(position.index);
        }
        let publish = PublishSnapshot { stage, meta, keep_log };
        self.snapshots.pending = Some(Box::new(publish));
    }

    /// The log on disk is emptied and goes on at `position`; so does the one in memory, which keeps
    /// what follows if it has `held` that position.
    fn begin_log_at(&mut self, position: LogPosition, held: bool) {
        let first_gone = self.commit.next();
        self.writes.on_reset(self.commit, position.index);
        if held {
            self.log.compact_to(position.index);
        } else {
            // Whatever lacked its data is gone with it.
            self.changes.stubs = LogIndex::ZERO;
            self.log.reset_to(position);
        }
        for peer in &mut self.peers {
            peer.progress.fetch.clear();
            peer.progress.fetched = None;
        }
        self.log_changed(first_gone);
        self.changed(Changed::DURABLE);
    }

    /// The configuration is the snapshot's, and those of entries that stay above it.
    fn adopt_configuration(&mut self, meta: &SnapshotMeta, held: bool) {
        let upto = if held { meta.index() } else { LogIndex(u64::MAX) };
        if let Some(settings) = self.markers.settings.made() {
            settings.retain(|(index, _)| *index > upto);
        }
        if !held {
            self.skips_truncated(LogIndex::ZERO);
            self.markers.newest = LogPosition::ZERO;
            self.markers.places.clear();
        }
        self.markers.history.rebase(meta.configuration_index, meta.configuration.clone(), upto);
        self.markers.announce_again();
        self.activate_configuration(None);
    }

    /// So are the settings, unless newer ones are committed already.
    fn adopt_settings(&mut self, meta: &SnapshotMeta) {
        let before = core::mem::replace(&mut self.settings, meta.settings);
        self.snapshots.settings_adopted(before);
        Options::adopt_in(&mut self.options, &meta.settings);
        if before != meta.settings {
            self.retime_election();
        }
    }

    /// The part of the next write that publishes, if there is one.
    pub(crate) fn take_pending_publication(&mut self) -> Option<PublishSnapshot> {
        let publish = self.snapshots.pending.take()?;
        self.snapshots.publishing.push_back(Box::new(publish.meta.clone()));
        Some(*publish)
    }

    /// Gives to the machine what is durable now. Of several only the newest.
    pub(super) fn install_published(&mut self) {
        let Some(durable) = self.writes.published() else { return };
        let mut newest = None;
        while self.snapshots.publishing.front().is_some_and(|meta| meta.index() <= durable) {
            newest = self.snapshots.publishing.pop_front();
        }
        let Some(meta) = newest else { return };
        self.snapshots.founding = false;
        let index = meta.index();
        if index >= self.machine.handed {
            // One of index 0 brings settings and no machine.
            self.snapshots.handed_out.jump(index, meta.settings);
        }
        // What a witness passed over no machine holds.
        let fills = index == self.machine.handed && self.changes.needs_install;
        if index > self.machine.handed || fills {
            let out = &mut self.snapshots.handed_out;
            out.known_at = index;
            out.stamp = meta.stamp;
            out.label = meta.label;
            self.machine.handed = index;
            self.skips_covered(index);
            self.machine.applying.push((index, 0));
            self.snapshots.installing.set(Some(index));
            self.outbox.push_back(Output::InstallSnapshot(meta.clone()));
            // The disk has the data now; the machine only when the install is reported.
            if self.snapshots.newest.as_deref().is_some_and(SnapshotMeta::lacks_data) {
                self.changes.needs_install = true;
            }
            // It may be of a time before this node was a witness, and empties the machine all the same.
            if meta.lacks_data()
                && let Some(reads) = self.requests.reads.made()
            {
                reads.fail_all(ReadFailure::ApplyHalted);
            }
        }
        self.snapshots.sizes.note(index, self.snapshots.handed_out.bytes);
        assert!(index >= self.snapshots.newest_index(), "a published snapshot is never older");
        self.snapshots.newest = Some(meta);
    }

    /// Whether nothing may be handed out for apply: a snapshot is on its way that covers it, or the
    /// machine was not brought to one yet, whose driver may do that in the background.
    pub(crate) fn apply_is_held(&self) -> bool {
        self.snapshots.installing.is_some()
            || self.snapshots.incoming().is_some_and(|at| at > self.machine.handed)
    }

    /// Whether the machine is being brought to a snapshot.
    #[cfg(feature = "rsm")]
    pub(crate) fn is_installing(&self) -> bool {
        self.snapshots.installing.is_some()
    }

    /// This boot begins with a machine on disk that a crash kept from becoming the snapshot.
    pub(crate) fn install_recovered(&mut self) {
        let Some(meta) = self.snapshots.newest.clone() else { return };
        let index = meta.index();
        if index > self.machine.applied {
            self.machine.handed = index;
            self.machine.applying.push((index, 0));
            self.snapshots.installing.set(Some(index));
            self.outbox.push_back(Output::InstallSnapshot(meta));
            // Nothing tells whether the snapshot before this one had emptied it.
            self.changes.needs_install = true;
        }
    }

    /// The driver could not bring the machine to the snapshot, or dropped the request. Nothing was
    /// applied since, so it can be brought there as before; a newer snapshot is handed out anyway.
    pub(super) fn install_once_more(&mut self) {
        let asked = *self.snapshots.installing;
        let newest = self.snapshots.newest.as_ref().filter(|meta| Some(meta.index()) == asked);
        let waits = |output: &Output| matches!(output, Output::InstallSnapshot(_));
        if let Some(meta) = newest.cloned()
            && !self.outbox.iter().any(waits)
        {
            self.outbox.push_back(Output::InstallSnapshot(meta));
        }
    }

    /// Whether `Applied(upto)` tells of something older than the install under way.
    pub(crate) fn is_before_install(&mut self, upto: LogIndex) -> bool {
        match *self.snapshots.installing {
            Some(at) if upto < at => true,
            Some(_) => {
                self.snapshots.installing.clear();
                if self.changes.needs_install {
                    self.changes.needs_install = false;
                    self.changes.tidy();
                }
                false
            }
            None => false,
        }
    }
}
