//! The host of a node, which owns its process, disk and state machine.
//!
//! The host also tracks the pending proposals, reads and writes, so that the node can be checked
//! against the driver contract.

use std::{collections::VecDeque, sync::Arc};

use raft_core::{EntryKind, LogIndex, NodeId, PeerStatus, Role, SnapshotMeta, Term};

use super::{driver::HaltReason, overrides::NodeOverrides, timer::Timer, transfers::Transfers};
use crate::{
    collections::FixedMap,
    oracle::Observation,
    process::{Entry, EntryId, NodeView, erased::Running},
    schedule::driver::ROOMY,
    units::Ns,
    workload::{kv::Machine, reads::ReadHow},
    world::{
        clients::history::ClientResult, clock::Clock, disk::Disk, faults::member::Condition,
        observe::Watch,
    },
};

/// A client's proposal or read that a node is handling, with the data needed to respond to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientRequest {
    pub(crate) client: u32,
    pub(crate) attempt: u64,
    pub(crate) op: u64,
    /// For a read, the key to read.
    pub(crate) key: u32,
    /// For a read, the requested read level and options.
    pub(crate) how: ReadHow,
    /// For a read, the minimum applied index at which it may be served.
    pub(crate) least: LogIndex,
    /// The time at which the request received its current ticket.
    pub(crate) at: Ns,
}

/// An item in a node's apply queue.
#[derive(Debug)]
pub(crate) enum ApplyWork {
    Apply { entries: Vec<Entry>, first_ticket: Option<u64>, skipped: bool },
    Role(Role, Term),
    Take { id: u64, meta: Box<SnapshotMeta> },
    Install(Box<SnapshotMeta>),
}

/// A simulated server: a node's process, disk, clock, state machine and pending work.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) id: NodeId,
    pub(crate) process: Option<Running>,
    /// A second instance that receives the same inputs, to check determinism.
    pub(crate) shadow: Option<Running>,
    pub(crate) shadowed: bool,
    /// The number of steps that were compared with the shadow and not reported yet.
    pub(crate) shadow_steps: u64,
    /// The number of times that the node has booted.
    pub(crate) boot: u64,
    /// Whether the node has failed to boot from its disk.
    pub(crate) boot_failed: bool,
    /// Whether the node is excluded from the healed cluster, so that it is never restarted.
    pub(crate) excluded: bool,
    pub(crate) paused_until: Ns,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk<u64>,
    pub(crate) machine: Machine,
    /// The indexes of the entries that the state machine has skipped, which a durable state machine
    /// reports at boot.
    pub(crate) skipped: Vec<LogIndex>,
    /// Whether the state machine is stuck on an entry that it cannot apply.
    pub(crate) machine_failed: bool,
    /// The incarnation of the node's disk, starting at 1.
    pub(crate) incarnation: u64,
    /// Whether the node must stay down, because its disk was lost and its old incarnation is still
    /// a member, or because it was lost with a majority.
    pub(crate) gone: bool,
    /// Whether the node was unable to vote when it last crashed.
    pub(crate) could_not_vote: bool,
    /// The protocol version with which the node starts.
    pub(crate) level: u8,
    /// The writes that the store has space for: 2 for all, 1 for configuration entries only, and 0
    /// for none.
    pub(crate) capacity: u8,
    /// Whether an operator has disabled the node in this boot.
    pub(crate) disabled: bool,
    /// Whether the node's next write fails.
    pub(crate) write_fails: bool,
    /// The reason for which the node is expected or allowed to halt, if any.
    pub(crate) expected_halt: Option<HaltReason>,
    pub(crate) apply_queue: VecDeque<ApplyWork>,
    pub(crate) applying: bool,
    /// The number of apply batches that have started, which also identifies the current batch.
    pub(crate) batch: u64,
    /// The node's state after its latest step.
    pub(crate) view: Box<NodeView>,
    /// The previous value of `view`.
    pub(crate) before: Box<NodeView>,
    pub(crate) timer: Timer,
    /// The pending proposals, by ticket.
    pub(crate) tickets: FixedMap<u64, ClientRequest>,
    /// The replies to applied proposals whose success the node's tasks have yet to report.
    pub(crate) held_replies: FixedMap<u64, ClientResult>,
    pub(crate) reads: FixedMap<u64, ClientRequest>,
    /// The ids of the operator requests that were accepted and have not ended.
    pub(crate) operations: Vec<u64>,
    /// The request id of the latest leadership transfer, if any. The id stays after the transfer has
    /// ended, until the next operator request or crash.
    pub(crate) transfer: Option<u64>,
    /// The confirmed reads that are waiting for the state machine, each with its read index.
    pub(crate) ready: Vec<(LogIndex, ClientRequest)>,
    /// The settings in which this node differs from the others.
    pub(crate) overrides: NodeOverrides,
    /// The lasting effects of faults and operator requests on this node.
    pub(crate) condition: Condition,
    /// The node's incoming and outgoing chunked snapshot transfers.
    pub(crate) transfers: Transfers,
}

impl Host {
    pub(crate) fn new(id: NodeId, clock: Clock, shadowed: bool, level: u8) -> Self {
        Self {
            id,
            process: None,
            shadow: None,
            shadowed,
            shadow_steps: 0,
            boot: 0,
            boot_failed: false,
            excluded: false,
            paused_until: 0,
            clock,
            disk: Disk::new(),
            machine: Machine::new(),
            skipped: Vec::new(),
            machine_failed: false,
            incarnation: 1,
            gone: false,
            could_not_vote: false,
            level,
            capacity: ROOMY,
            disabled: false,
            write_fails: false,
            expected_halt: None,
            apply_queue: VecDeque::new(),
            applying: false,
            batch: 0,
            view: Box::default(),
            before: Box::default(),
            timer: Timer::new(),
            tickets: FixedMap::default(),
            held_replies: FixedMap::default(),
            reads: FixedMap::default(),
            operations: Vec::new(),
            transfer: None,
            ready: Vec::new(),
            overrides: NodeOverrides::default(),
            condition: Condition::default(),
            transfers: Transfers::default(),
        }
    }

    /// Returns whether the node has advanced its applied index as a witness, past entries that its
    /// state machine has never seen.
    pub(crate) fn skipped_as_witness(&self) -> bool {
        self.process.is_some() && self.view.applied > self.machine.applied()
    }

    /// Returns whether the driver omits log markers at boot, and the log has a settings entry after
    /// its snapshot.
    pub(crate) fn omits_settings(&self) -> bool {
        let image = &self.disk.image;
        let covered = image.snapshot.as_ref().map_or(LogIndex::ZERO, |snapshot| snapshot.index());
        let mut after = image.entries.iter().filter(|entry| entry.position.index > covered);
        self.overrides.no_marks && after.any(|entry| entry.kind == EntryKind::SETTINGS.0)
    }

    /// Returns whether the disk incarnation that the group's configuration refers to is lost.
    pub(crate) const fn is_lost(&self) -> bool {
        self.gone || self.condition.unannounced
    }

    /// Returns whether the node claims the incarnation of its previous disk in `boot`.
    pub(crate) fn is_disguised_in(&self, boot: u64) -> bool {
        self.condition.disguised_boots.iter().any(|boots| boots.contains(&boot))
    }

    /// Returns whether the node's present disk claims the incarnation of the previous one.
    pub(crate) fn is_disguised(&self) -> bool {
        self.is_disguised_in(self.boot + 1)
    }

    /// Returns whether the node is unable to vote or, if it is down, was unable to when it crashed.
    pub(crate) fn cannot_vote(&self) -> bool {
        self.process.as_ref().map_or(self.could_not_vote, |process| !process.can_vote())
    }

    /// Returns the node's status of its peers, which is empty unless the node is a running leader.
    pub(crate) fn peers(&self) -> Vec<PeerStatus> {
        self.process.as_ref().map_or_else(Vec::new, |process| process.peers())
    }

    /// Returns whether the node is up and runs `raft-core`, which promises more than Raft requires.
    pub(crate) fn runs_core(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.standing().is_some())
    }

    /// Empties the disk and the state machine of a node that is down.
    pub(crate) fn erase(&mut self) {
        self.disk = Disk::new();
        self.machine = Machine::new();
        self.condition.machine_lacks_data = false;
        self.skipped.clear();
    }

    /// Returns whether `batch` is the batch that is being applied.
    pub(crate) fn is_applying(&self, batch: u64) -> bool {
        self.applying && self.batch == batch
    }

    /// Returns the index of a snapshot that waits in the apply queue to be installed.
    pub(super) fn pending_install(&self) -> Option<LogIndex> {
        self.apply_queue.iter().find_map(|work| match work {
            ApplyWork::Install(meta) => Some(meta.index()),
            _ => None,
        })
    }

    /// Returns the index of the last entry in the apply queue, if the queue ends with entries.
    pub(super) fn last_to_apply(&self) -> Option<LogIndex> {
        let ApplyWork::Apply { entries, .. } = self.apply_queue.back()? else { return None };
        Some(entries.last()?.position.index)
    }

    /// Returns the number of pending proposals whose entries are in the apply queue.
    pub(super) fn proposals_in_apply_queue(&self) -> usize {
        let tickets = self.apply_queue.iter().filter_map(|work| match work {
            ApplyWork::Apply { entries, first_ticket: Some(first), .. } => {
                Some(*first..first.saturating_add(entries.len() as u64))
            }
            _ => None,
        });
        tickets.flatten().filter(|ticket| self.tickets.contains_key(ticket)).count()
    }

    /// Returns the local time from `now` until the next deadline of the running node.
    pub(crate) fn time_to_deadline(&self, now: Ns) -> Option<Ns> {
        Some(self.process.as_ref()?.deadline()?.saturating_sub(self.clock.local(now)))
    }

    /// Returns whether the system promises that a leader can hand over to this node.
    pub(crate) fn can_take_over(&self) -> bool {
        let Self { id, view, condition, excluded, .. } = self;
        let is_data_voter = view.voters.contains(id) && view.members.contains(id);
        let is_eligible = !excluded && !condition.unrepaired && !condition.passive;

        is_data_voter && is_eligible && self.runs_core()
    }

    /// Returns the ids of the entries covered by the snapshot at `index`, if the node has such a
    /// snapshot staged, in a pending write, or on disk.
    pub(crate) fn ids_below(&self, index: LogIndex) -> Option<Arc<Vec<EntryId>>> {
        let disk = &self.disk;
        let staged = disk.staged.iter().map(|(_, snapshot)| snapshot);
        let pending = disk
            .pending
            .iter()
            .filter_map(|write| write.snapshot.as_ref())
            .map(|published| &published.snapshot);
        let stored = disk.image.snapshot.iter();
        staged
            .chain(pending)
            .chain(stored)
            .find(|snapshot| snapshot.index() == index)
            .map(|snapshot| Arc::clone(&snapshot.ids))
    }

    /// Reports to the oracles the messages that the node has taken from its internal queue.
    pub(super) fn report_dequeued(&mut self, watch: &mut Watch) {
        let node = self.id;
        while let Some((from, label)) = self.process.as_mut().and_then(|process| process.heard()) {
            watch.see(Observation::Delivered { node, from, label: &label });
        }
    }

    /// Reports to the determinism check in how many steps the node has matched the second instance
    /// that receives the same inputs.
    pub(crate) fn report_shadow(&mut self, watch: &mut Watch) {
        let steps = core::mem::take(&mut self.shadow_steps);
        if steps > 0 {
            let node = self.id;
            watch.see(Observation::ShadowAgreed { node, steps });
        }
    }

    /// Gives a node that is down an empty disk with a new incarnation.
    pub(crate) fn replace_disk(&mut self) {
        self.erase();
        self.condition.emptied = false;
        // The replacement repairs a node whose log a script has taken.
        if core::mem::take(&mut self.condition.lost_log) {
            self.condition.unrepaired = false;
        }
        if let Some(boots) = self.condition.disguised_boots.last_mut() {
            boots.end = boots.end.min(self.boot + 1);
        }
        self.incarnation += 1;
        self.gone = !self.overrides.restarts_unannounced;
        self.condition.end_hangs();
        self.condition.unannounced = self.overrides.restarts_unannounced;
    }
}
