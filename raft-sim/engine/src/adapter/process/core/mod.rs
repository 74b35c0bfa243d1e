//! The adapter that runs a `raft-core` node as a simulator process.
//!
//! The adapter only translates between the node's inputs and outputs and the simulator's. It
//! contains no protocol logic, and the simulator sees only what any driver could see.

mod boot;
mod convert;
mod describe;
pub mod letter;
#[doc(hidden)]
pub mod operate;
#[doc(hidden)]
pub mod options;

use bytes::Bytes;
use raft_core::{
    Accepted, Boot, Configuration, FetchId, Fork, HardState, Incarnation, Input as CoreInput,
    Instant, Issued, LogIndex, Node, NodeId, Note, Options, Origin, PeerStatus, PersistAck,
    Readiness, RecoveryPlan, Rejected, Role, Settings, SnapshotId, driver::NodeState, inspect,
    wire,
};

pub(crate) use self::convert::{entry_of, record_of};
use self::{
    boot::boot_of,
    convert::changed_of,
    letter::Letter,
    operate::operation_of,
    options::{limit_log, options, tune},
};
use crate::{
    digest::Digest,
    process::{
        Answer, BootRefused, Changed, Effect, Entry, EntryId, HardRecord, Input, MessageLabel,
        NodeView, Ns, PeerView, Process, Promises, Start, Stepped, Wording,
        inspect::{Standing, Told, lasting_of, standing_of},
        stored::id_of,
        view::{Loads, fill},
    },
    schedule::{Operation, plan::AdmissionPlan},
    workload::terms::Offered,
};

/// The maximum number of operator requests that a node has pending at once.
const OPERATIONS_MAX: u64 = 16;

/// An upper bound on the outputs that a node builds at once: a window of appends for each of eight
/// peers, one output per pending read, and a few others.
const OUTBOX_MAX: u64 = 8 * 1_024 + 5_000 + 64;

/// A `raft-core` node as a system under test.
#[derive(Clone, Debug)]
pub struct Core {
    node: Node,
    /// The pending log reads. The simulator identifies them by plain numbers, which are mapped back
    /// to these ids.
    fetches: Vec<FetchId>,
    /// The pending snapshot requests, which the simulator also identifies by plain numbers.
    snapshots: Vec<SnapshotId>,
    /// The encoded hard states of writes, until the simulator fetches them. The simulator's own
    /// record omits some fields.
    words: Vec<(PersistAck, Bytes)>,
    /// The protocol version of each peer. Present only in mixed-version runs.
    peers: Option<wire::Peers>,
    /// The entries and payload bytes that low-priority proposals may occupy in addition to the
    /// normal limits. Zero if the plan has no such proposals.
    spared: (u64, u64),
    /// The group settings that the plan specifies.
    planned: Settings,
    /// Whether low-priority proposals also get a label, which is a sequence number attached to the
    /// entry.
    labels_all: bool,
    /// The notes among the outputs of the current step.
    notes: Vec<Note>,
}

impl Core {
    pub(crate) const fn node(&self) -> &Node {
        &self.node
    }

    pub(crate) fn notes(&self) -> &[Note] {
        &self.notes
    }

    /// Returns why the node would reject `operation`, if that is a membership change. A step
    /// reports only that it was rejected.
    pub(crate) fn objection(&self, now: Ns, operation: &Operation) -> Option<String> {
        let CoreInput::ChangeConfig(change) =
            operation_of(operation, &NodeState::of(&self.node), &self.planned)?
        else {
            return None;
        };
        self.node().clone().change(Instant(now), *change).err().map(|error| error.to_string())
    }

    pub(super) fn boot_with_options(
        start: &Start<'_>,
        told: &Told<'_>,
        options: Options,
        members: Option<&Configuration>,
    ) -> Result<Self, BootRefused> {
        let mut boot = boot_of(start)?;
        if let Some(members) = members.filter(|members| members.is_member(start.node))
            && start.incarnation == Incarnation(1)
            && boot.snapshot.is_none()
        {
            boot.tamper().configuration = members.clone();
        }
        let boot = apply_overrides(boot, told)?;

        let planned = options.settings();
        let now = Instant(start.now);
        let node =
            Node::boot(options, boot, now).map_err(|error| BootRefused(error.to_string()))?;

        let peers = start.level.map(wire::Peers::new);
        let spared = if start.plan.admission == AdmissionPlan::default() {
            (0, 0)
        } else {
            let options = node.options();
            // An empty queue accepts one proposal of any size.
            let bytes = options.deferred_bytes_max.max(options.entry_bytes_max);
            (u64::from(options.deferred_max), bytes)
        };
        Ok(Self {
            node,
            fetches: Vec::new(),
            snapshots: Vec::new(),
            words: Vec::new(),
            peers,
            spared,
            planned,
            labels_all: told.tuning.labels_all,
            notes: Vec::new(),
        })
    }

    /// Returns the label (a sequence number) to attach to a proposal: the last entry's label plus 1,
    /// or 0 for none. Only a leader labels, and a low-priority proposal only with `labels_all`.
    fn label_for(&self, offered: Offered) -> u64 {
        let is_labelled = offered.labelled
            && (self.labels_all || !offered.low)
            && self.node.role() == Role::Leader;
        match self.node.last_label() {
            Some(last) if is_labelled => last.saturating_add(1),
            _ => 0,
        }
    }

    fn stepped(&self, accepted: &Accepted) -> Stepped {
        let mut changed = changed_of(accepted.changed);
        if matches!(accepted.issued, Issued::Deferred(_)) {
            changed = changed.and(Changed::LOADS); // The node has no flag for its queues.
        }

        Stepped {
            changed,
            log_from: (accepted.log_from > LogIndex::ZERO).then_some(accepted.log_from),
            answer: match accepted.issued {
                Issued::Nothing | Issued::Unchanged(_) => None,
                Issued::Proposal(ticket) | Issued::Deferred(ticket) => {
                    Some(Answer::Accepted(ticket.0))
                }
                Issued::Operation(ticket) => Some(Answer::Accepted(ticket.0)),
                Issued::Read(ticket) => Some(Answer::Accepted(ticket.0)),
            },
        }
    }

    /// Returns the sizes and limits of the node's queues. `peers` is the node's current progress.
    #[inline]
    fn loads(&self, peers: &[PeerView]) -> Loads {
        let options = self.node.options();
        let queues = self.node.queues();
        let (spare_entries, spare_bytes) = self.spared;
        let inflight = peers.iter().map(|peer| peer.inflight).max().unwrap_or(0);

        // A leader always appends its first entry of the term, so the log may exceed its limits by
        // that entry.
        let tail_entries_max = options.tail_entries_max.saturating_add(spare_entries + 1);
        let tail_bytes_max =
            options.tail_bytes_max.saturating_add(spare_bytes).saturating_add(Settings::BYTES_MAX);
        // Each of the two queues accepts one proposal of any size when it is empty.
        let deferred_bytes_max =
            options.deferred_bytes_max.max(options.entry_bytes_max).saturating_mul(2);

        Loads {
            tail_entries: (queues.tail_entries, tail_entries_max),
            tail_bytes: (queues.tail_bytes, tail_bytes_max),
            persists: (queues.persists, u64::from(options.persist_inflight_max)),
            reads: (queues.reads, u64::from(options.reads_max)),
            applying: (queues.applying, options.apply_inflight_entries_max),
            inflight: (inflight, u64::from(options.inflight_messages_max)),
            outbox: (queues.outbox, OUTBOX_MAX),
            proposals: (queues.proposals, options.proposals_max.saturating_add(spare_entries)),
            deferred: (queues.buffered.max(queues.deferred), u64::from(options.deferred_max)),
            deferred_bytes: (queues.deferred_bytes, deferred_bytes_max),
            operations: (queues.operations, OPERATIONS_MAX),
        }
    }
}

/// Applies what the driver passes, or withholds, in addition to the contents of the disk.
fn apply_overrides(mut boot: Boot, overrides: &Told<'_>) -> Result<Boot, BootRefused> {
    if overrides.emptied {
        boot.tamper().configuration = Configuration::default();
    }
    if let Some((applied, skipped)) = overrides.machine {
        boot = boot.with_applied(applied).with_skipped(skipped.to_vec());
    }
    if overrides.no_label {
        boot.tamper().last_label = None;
    }
    if overrides.no_marks {
        // A node can only detect the omission of entries after its snapshot.
        let covered = boot.snapshot.as_ref().map(|meta| meta.index());
        boot.tamper()
            .marks
            .retain(|(position, _)| covered.is_some_and(|last| position.index <= last));
    }

    if let Some(encoded) = overrides.words {
        let mut stored = HardState::decode(encoded.clone())
            .map_err(|error| BootRefused(format!("hard state: {error}")))?;
        // The simulator stores these fields itself, and a fault may have changed them.
        let own = &boot.hard_state;
        (stored.cluster, stored.epoch, stored.incarnation) =
            (own.cluster, own.epoch, own.incarnation);
        (stored.term, stored.vote, stored.promise_ns) = (own.term, own.vote, own.promise_ns);
        (stored.disabled, stored.joined, stored.mark) = (own.disabled, own.joined, own.mark);
        boot.tamper().hard_state = stored;
    }
    boot.tamper().omits_disk_id = !overrides.has_disk_ids;
    Ok(boot)
}

/// Copies the state of `node` into `view`, except for the sizes of its queues.
fn view_of(node: &Node, view: &mut NodeView) {
    view.role = node.role();
    view.term = node.term();
    view.vote = node.vote();
    view.leader = node.leader_hint();
    view.last = node.last();
    view.durable = node.durable();
    view.commit = node.commit();
    view.applied = node.applied();
    view.halted = node.halted().is_some();
    view.base = node.log_base();

    view.configuration = node.configuration_index();
    fill_members(node.configuration_in_force_ref(), view);

    view.peers.clear();
    for PeerStatus { peer, matched, next, inflight, inflight_bytes, .. } in node.peers() {
        view.peers.push(PeerView { peer, matched, next, inflight, inflight_bytes });
    }
}

/// Fills the lists of members in `view`, reusing their allocations.
pub(crate) fn fill_members(configuration: &Configuration, view: &mut NodeView) {
    fill(&mut view.voters, configuration.voters());
    fill(&mut view.outgoing, configuration.outgoing());
    fill(&mut view.lives, &configuration.parts().incarnations);
    fill(&mut view.members, configuration.voters());
    for others in [configuration.outgoing(), configuration.learners()] {
        for member in others {
            if let Err(at) = view.members.binary_search(member) {
                view.members.insert(at, *member);
            }
        }
    }
    if !configuration.parts().witnesses.is_empty() {
        view.members.retain(|node| !configuration.is_witness(*node));
    }
}

impl Process for Core {
    type Message = Letter;
    type Ack = PersistAck;

    const NAME: &'static str = "core";
    const VERSION: &'static str = env!("CARGO_PKG_VERSION");
    const PROFILE: &'static str = "mixed-harsh";

    fn promises() -> Promises {
        Promises::ALL
    }

    fn boot(start: &Start<'_>) -> Result<Self, BootRefused> {
        Self::boot_told(start, &Told::default())
    }

    fn boot_told(start: &Start<'_>, told: &Told<'_>) -> Result<Self, BootRefused> {
        let mut node_options = options(start.plan, start.command_bytes_max);
        tune(&mut node_options, told.tuning);
        if let Some(limits) = told.log_bytes {
            limit_log(&mut node_options, limits);
        }
        node_options.level = start.level.unwrap_or(Options::LEVEL_MAX);

        let mut core = Self::boot_with_options(start, told, node_options, None)?;
        if let Some(plan) = told.group {
            core.planned = options(plan, start.command_bytes_max).settings();
        }
        Ok(core)
    }

    fn can_vote(&self) -> bool {
        self.node.can_vote()
    }

    fn snapshot_above(&self) -> Option<LogIndex> {
        Some(self.node.snapshot_above())
    }

    fn words(&mut self, ack: PersistAck) -> Option<Bytes> {
        let at = self.words.iter().position(|(write, _)| *write == ack)?;
        let (_, encoded) = self.words.remove(at);
        Some(encoded)
    }

    fn origin(&self) -> Option<Origin> {
        Some(self.node.origin())
    }

    fn snapshot_id(&self, id: u64) -> Option<SnapshotId> {
        self.snapshots.iter().find(|pending| pending.number() == id).copied()
    }

    fn standing(&self) -> Option<Standing> {
        Some(standing_of(&self.node))
    }

    fn lasting(&self) -> Vec<(&'static str, String)> {
        lasting_of(&self.node)
    }

    fn peers(&self) -> Vec<PeerStatus> {
        self.node.peers().collect()
    }

    fn calls_lagging(&self, peer: NodeId) -> bool {
        matches!(self.node.peer_readiness(peer), Some(Readiness::Lagging { .. }))
    }

    fn plan_recovery(survivors: &[Start<'_>], plan_id: u64) -> Result<RecoveryPlan, String> {
        let mut inspections = Vec::new();
        for survivor in survivors {
            let boot = boot_of(survivor).map_err(|refused| refused.0)?;
            inspections.push(inspect(&boot).map_err(|error| error.to_string())?);
        }

        let plan =
            RecoveryPlan::choose(&inspections, plan_id).map_err(|error| error.to_string())?;
        Ok(RecoveryPlan { data_may_be_lost: true, ..plan })
    }

    fn fork(start: &Start<'_>, plan_id: u64) -> Result<(HardRecord, Entry), String> {
        let boot = boot_of(start).map_err(|refused| refused.0)?;
        let to = Fork {
            group: boot.hard_state.group,
            node: start.node,
            incarnation: Incarnation(start.incarnation.0 + 1),
            plan_id,
        };

        let node_options = options(start.plan, start.command_bytes_max);
        let forked = raft_core::fork(&node_options, boot, to).map_err(|error| error.to_string())?;
        let (position, entry) = forked.entry;
        Ok((record_of(&forked.boot.hard_state), entry_of(position, &entry)))
    }

    #[inline]
    fn step(&mut self, now: Ns, input: Input<Self>) -> Stepped {
        let is_operation = matches!(input, Input::Operate(_) | Input::Found { .. });
        let Some(input) = self.input_of(input) else { return Stepped::default() };

        match self.node.step(Instant(now), input) {
            Ok(accepted) => {
                debug_assert_eq!(self.node.check(), Ok(()), "an invariant of the node is violated");
                let mut stepped = self.stepped(&accepted);
                if is_operation {
                    // Report the operation as accepted even if it finished immediately and got no
                    // request id.
                    stepped.answer = stepped.answer.or(Some(Answer::Accepted(0)));
                }
                stepped
            }
            Err(rejected) => {
                let hint =
                    if rejected == Rejected::NotLeader { self.node.leader_hint() } else { None };
                let answer = Answer::Refused { why: rejected.name(), hint };
                Stepped { answer: Some(answer), ..Stepped::default() }
            }
        }
    }

    #[inline]
    fn poll(&mut self) -> Option<Effect<Self>> {
        loop {
            let output = self.node.poll()?;
            if let Some(effect) = self.effect_of(output) {
                return Some(effect);
            }
        }
    }

    #[inline]
    fn settled(&mut self) -> Stepped {
        self.notes.clear();
        let settled = self.node.take_settled();
        Stepped { answer: None, ..self.stepped(&settled) }
    }

    #[inline]
    fn deadline(&self) -> Option<Ns> {
        self.node.deadline().map(|at| at.0)
    }

    #[inline]
    fn view(&self, view: &mut NodeView) {
        view_of(&self.node, view);
        view.loads = self.loads(&view.peers);
    }

    fn log_from(&self, from: LogIndex, out: &mut Vec<EntryId>) {
        for (at, entry) in self.node.entries_from(from) {
            out.push(id_of(at, entry.kind, entry.stamp, entry.label, &entry.payload));
        }
    }

    #[inline]
    fn wording(letter: &Letter) -> Option<Wording> {
        letter.wording()
    }

    fn is_same_message(a: &Letter, b: &Letter) -> bool {
        a == b
    }

    #[inline]
    fn label(letter: &Letter) -> MessageLabel {
        letter.label()
    }

    #[inline]
    fn digest_message(letter: &Letter, digest: &mut Digest) {
        letter.digest(digest);
    }
}
