//! Skipping an entry that no machine can apply.
//!
//! A command that makes the machine fail fails everywhere, so the group must agree to pass over it.
//! A replica whose machine failed in the middle throws that machine away; one that applied the
//! entry after all has diverged and takes itself out.
//!
//! While its machine stands still a node goes on voting, leading and replicating, and refuses reads
//! and proposals. When the skip is committed it halts with [`HaltReason::SkipDecided`]: the driver
//! makes the machine anew from the newest snapshot and boots again with `Boot::applied` at that
//! snapshot.

use bytes::Bytes;

use crate::{
    error::{ApplyFailure, HaltReason, ReadFailure, Rejected, UnknownReason},
    input::{Changed, Input},
    log::{
        Entries, Entry, EntryKind,
        skips::{Skip, decode_skip, encode_skip},
    },
    node::{Node, lifecycle::operation},
    output::Outcome,
    peer::Peer,
    requests::{proposal::DeferredRefusal, service::SkipError},
    role::state::RoleState,
    storage::DisableReason,
    types::{Instant, LogIndex, LogPosition, OperationTicket},
};

impl Node {
    /// Asks the group to pass over the entry at which this leader's machine failed. `digest` is
    /// [`Entry::digest`] of the entry the operator looked at.
    ///
    /// # Errors
    /// [`SkipError`]: definite, nothing was appended.
    pub fn skip_entry(
        &mut self,
        now: Instant,
        index: LogIndex,
        digest: u64,
    ) -> Result<OperationTicket, SkipError> {
        self.check_skip(index, digest)?;
        let result = self.step(now, Input::SkipEntry { index, digest });
        operation(result).ok_or(SkipError::Busy)
    }

    /// The entry at which the machine failed, if it did.
    #[must_use]
    pub fn apply_halted(&self) -> Option<ApplyFailure> {
        *self.machine.failed
    }

    fn check_skip(&self, index: LogIndex, digest: u64) -> Result<(), SkipError> {
        if self.halted.is_some() {
            return Err(SkipError::Halted);
        }
        let RoleState::Leader(_) = &self.role else {
            return Err(SkipError::NotLeader { hint: self.leader_hint() });
        };
        let Some(failure) = self.machine.failed.filter(|failure| failure.index == index) else {
            return Err(SkipError::NotHaltedThere { at: self.machine.failed.map(|f| f.index) });
        };
        if !EntryKind::SKIP.is_known(self.options.level) {
            return Err(SkipError::Level);
        }
        match failure.digest {
            Some(actual) if actual != digest => return Err(SkipError::DigestMismatch { actual }),
            Some(_) => {}
            // It is being read back.
            None => return Err(SkipError::Busy),
        }
        let same = |skip: &&Skip| skip.target == index && skip.digest == digest;
        if let Some(skip) = self.skips.known.iter().find(same) {
            return Err(SkipError::AlreadyAppended { at: skip.at });
        }
        // What others have run took effect, and perhaps somebody was told so.
        let ran = |peer: &&Peer| peer.seat.holds_data() && peer.most_applied() >= index;
        if let Some(peer) = self.peers.iter().find(ran) {
            return Err(SkipError::AppliedElsewhere { node: peer.id });
        }
        // The target of a transfer campaigns only with a log that ends where it was told. A full
        // store is no reason to refuse: what is skipped lets it be emptied.
        let leaves = self.transferring().is_some() || self.leads_as_witness();
        if self.requests.operations.is_full() || leaves {
            return Err(SkipError::Busy);
        }
        Ok(())
    }

    pub(crate) fn on_skip_entry(&mut self, index: LogIndex, digest: u64) -> Result<(), Rejected> {
        self.check_skip(index, digest).map_err(|error| match error {
            SkipError::NotLeader { .. } => self.not_leader(),
            _ => Rejected::SkipRefused,
        })?;
        let payload = encode_skip(index, digest);
        let at = self.append_for_core(Entry { kind: EntryKind::SKIP, payload, ..Entry::default() });
        self.begin_until_committed(LogPosition::new(self.hard.term, at));
        Ok(())
    }

    /// The machine failed while applying `index`; everything before it was applied.
    pub(crate) fn on_apply_failed(&mut self, index: LogIndex) -> Result<(), Rejected> {
        // A snapshot may bring the data of what a witness has counted as applied.
        let done = index <= self.machine.applied && *self.snapshots.installing != Some(index);
        if done || index > self.machine.handed {
            return Err(Rejected::AppliedTooFar);
        }
        if let Some(at) = *self.snapshots.installing {
            // The machine that failed is about to be replaced: nothing follows from it. A snapshot
            // that could not be installed is no entry that could be skipped: it is tried again.
            self.snapshots.install_again |= index == at;
            return Ok(());
        }
        if self.machine.failed.is_some() {
            return Err(Rejected::ApplyHalted);
        }
        self.on_applied(index.prev())?;
        let digest = self.log.tail().get(index).map(Entry::digest);
        self.machine.failed.set(Some(ApplyFailure { index, digest }));
        self.machine.fetched = None;
        self.changed(Changed::LIFECYCLE);
        self.fail_requests_awaiting_apply();
        self.decide_skips();
        Ok(())
    }

    /// The machine applies nothing more in this boot, so whoever waits for it is told now.
    fn fail_requests_awaiting_apply(&mut self) {
        let ended = &mut self.requests.ended;
        let why = Outcome::Unknown(UnknownReason::ApplyHalted);
        let last = self.log.last_index();
        self.requests.tickets.covered(last, |range| ended.push((range, why)));
        self.refuse_deferred(DeferredRefusal::ApplyHalted);
        if let Some(reads) = self.requests.reads.made() {
            reads.fail_waiting(ReadFailure::ApplyHalted);
        }
    }

    /// Reads back the entry at which the machine failed, if it left memory: a skip must name it by
    /// its digest.
    pub(crate) fn fetch_failed(&mut self) {
        let Some(ApplyFailure { index, digest: None }) = *self.machine.failed else { return };
        self.fetch_for_machine((index, index), u64::MAX);
    }

    /// The entry at which the machine failed was read back.
    pub(crate) fn on_failed_read(&mut self, entries: &Entries) {
        if let Some(failure) = self.machine.failed.made().and_then(Option::as_mut)
            && let Some(found) = entries.iter().find(|e| e.position.index == failure.index)
        {
            failure.digest = Some(found.entry.digest());
        }
    }

    /// What boot found: skips that are decided and were obeyed, or that the driver says were.
    pub(crate) fn skips_recovered(&mut self, skipped: &[LogIndex]) {
        let applied = self.machine.applied;
        for skip in self.skips.known.made().into_iter().flatten() {
            // Past the skip itself nothing is applied by a machine that did not obey it.
            skip.honoured = skip.at <= applied || skipped.contains(&skip.target);
        }
    }

    /// Once a skip of this log is committed this node takes itself out: it must not lead until
    /// then.
    pub(crate) fn applied_a_skipped_entry(&self) -> bool {
        let unseen = self.unfilled_stubs();
        let strays =
            |s: &Skip| !s.honoured && s.target <= self.machine.applied && s.target > unseen;
        let witnesses = !self.configuration.parts().witnesses.is_empty();
        witnesses && self.skips.known.iter().any(strays)
    }

    /// A skip was appended at `index`.
    pub(crate) fn skip_appended(&mut self, index: LogIndex, payload: &Bytes) {
        let Some((target, digest)) = decode_skip(payload.clone()) else {
            self.halt(HaltReason::UnreadableEntry { index });
            return;
        };
        if target >= index {
            // It skips nothing that came before it: void everywhere.
            return;
        }
        self.skips.known.push(Skip { at: index, target, digest, honoured: false, passed: false });
    }

    /// The machine is replaced by the snapshot at `index`: whatever it stood before is behind it.
    pub(crate) fn skips_covered(&mut self, index: LogIndex) {
        if let Some(known) = self.skips.known.made() {
            // A snapshot from between an entry and its skip is of a machine that applied it.
            known.retain(|skip| skip.target > index || skip.at > index);
            for skip in known.iter_mut().filter(|skip| skip.target <= index) {
                skip.honoured = false;
            }
        }
        let failed = self.machine.failed.filter(|failure| failure.index > index);
        self.machine.failed.set(failed);
    }

    /// The log was cut at `from`.
    pub(crate) fn skips_truncated(&mut self, from: LogIndex) {
        if let Some(known) = self.skips.known.made() {
            known.retain(|skip| skip.at < from);
        }
    }

    /// Acts on committed skips whose entry the machine has reached. Called when commit or applied
    /// rose.
    pub(crate) fn decide_skips(&mut self) {
        if self.skips.is_empty() || self.halted.is_some() || self.disabled().is_some() {
            return;
        }
        let (commit, applied, failed) = (self.commit, self.machine.applied, *self.machine.failed);
        let durable = self.writes.durable();
        // A witness counts as applied what no machine has seen: there is nothing to go astray. If
        // it is to hold data it gets a machine from a snapshot.
        let unseen = self.unfilled_stubs();
        for skip in self.skips.known.iter().filter(|skip| skip.at <= commit && !skip.honoured) {
            let same = |f: ApplyFailure| {
                f.index == skip.target && f.digest.is_none_or(|digest| digest == skip.digest)
            };
            if failed.is_some_and(same) && skip.at <= durable {
                let index = skip.target;
                self.halt(HaltReason::SkipDecided { index });
                return;
            }
            if skip.target <= applied && skip.target > unseen {
                let index = skip.target;
                if index <= self.snapshots.newest_index() {
                    self.disable_for(DisableReason::SkipAfterApply { index });
                } else if skip.at <= durable {
                    // Decided long ago, and read of too late: made anew from the snapshot the
                    // machine passes over it.
                    self.halt(HaltReason::SkipDecided { index });
                }
                return;
            }
        }
        // What is decided and behind us matters to those alone who would be sent the entry.
        let (handed, base) = (self.machine.handed, self.log.base().index);
        for skip in self.skips.known.made().into_iter().flatten() {
            let passed = skip.at <= commit && skip.target <= applied && skip.at <= handed;
            skip.passed |= passed;
            skip.honoured |= passed;
        }
        self.skips.known.retain(|skip| !skip.passed || skip.target > base);
    }

    /// The last entry that nobody is sent any more: it is not in the log, is a stub, or is skipped.
    /// Whoever is not past it gets a snapshot, or would run what is skipped before it hears of that.
    pub(crate) fn log_floor(&self) -> LogIndex {
        let base = self.log.base().index.max(self.filled_stubs());
        let skipped = self.skips.decided(self.commit);
        // A machine that failed again gives no snapshot: then the log must do.
        let supplied = self.machine.failed.is_none() || self.snapshots.newest_index() >= skipped;
        if supplied { base.max(skipped) } else { base }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        membership::configuration::Configuration,
        options::Options,
        storage::{Boot, HardState},
        types::{BootId, ClusterId, GroupId, Incarnation, NodeId},
    };

    #[test]
    fn only_what_came_before_it_can_be_skipped() {
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let voters = Configuration::new((1..=3).map(NodeId)).unwrap();
        let boot = Boot::new(BootId(1), 1, hard, voters);
        let mut sut = Node::boot(Options::default(), boot, Instant(0)).unwrap();
        for (target, held) in [(9, 0), (5, 0), (4, 0), (3, 1)] {
            sut.skip_appended(LogIndex(4), &encode_skip(LogIndex(target), 7));
            assert_eq!((sut.skips.known.len(), *sut.halted), (held, None), "{target}");
        }
    }
}
