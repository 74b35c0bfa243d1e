//! `membership-role-safety`: witnesses and new members never endanger committed data.
//!
//! A witness votes and acknowledges entries, but stores no data. If a witness gets ahead of every
//! disk with data, it can block all candidates that could serve the group. A new member that votes
//! before it has caught up may act on a configuration that is long obsolete.

use raft_core::{Configuration, LogIndex, NodeId, Role, SnapshotMeta};

use crate::{
    oracle::{About, Check, Cluster, Defect, NodeState},
    process::{MessageKind, MessageLabel, NodeView},
    schedule::{Operation, strike::Demand},
};

/// The oracle's record of one member.
#[derive(Clone, Copy, Debug, Default)]
struct Member {
    /// The lowest commit index that any leader had when it sent a message to this incarnation.
    commit_at_first_contact: Option<LogIndex>,
    /// The lowest index of any written configuration that makes this member a witness, or 0 if it
    /// has joined as a witness.
    witness_from: Option<LogIndex>,
    /// Whether the latest operator request would add this node directly as a witness.
    joins_as_witness: bool,
    /// The highest index that the member's durable log has ever reached.
    longest_log: LogIndex,
}

#[derive(Debug)]
pub(crate) struct MembershipRoles(Vec<Member>);

fn lower_to(minimum: &mut Option<LogIndex>, index: LogIndex) {
    *minimum = Some(minimum.map_or(index, |before| before.min(index)));
}

/// Returns the node that `operation` adds as a witness, if any.
fn added_witness(operation: &Operation) -> Option<NodeId> {
    match operation {
        Operation::AddLearner { member, witness: true }
        | Operation::AddVoter { member, witness: true, .. } => Some(NodeId(*member)),
        Operation::Conditional { what: inner, .. } => added_witness(inner),
        _ => None,
    }
}

impl MembershipRoles {
    pub(crate) fn new(nodes: usize) -> Self {
        Self(vec![Member::default(); nodes])
    }

    /// Records that node `n` continues with a new disk.
    pub(crate) fn on_disk_lost(&mut self, n: usize) {
        self.0[n].commit_at_first_contact = None;
    }

    pub(crate) fn on_durable(&mut self, cluster: &impl Cluster, n: usize) {
        self.0[n].longest_log = cluster.node(n).disk.last().max(self.0[n].longest_log);
    }

    /// Records that node `n` is about to receive the operator request `operation`.
    pub(crate) fn on_requested(&mut self, cluster: &impl Cluster, n: usize, operation: &Operation) {
        let added =
            added_witness(operation).filter(|node| !cluster.node(n).view.members.contains(node));
        for (node, member) in cluster.nodes().zip(&mut self.0) {
            member.joins_as_witness = added == Some(node.id);
        }
    }

    /// Records that the latest operator request was accepted. A leader with a busy disk may send a
    /// snapshot to a new witness before it writes the configuration that adds the witness.
    pub(crate) fn on_accepted(&mut self) {
        for member in self.0.iter_mut().filter(|member| member.joins_as_witness) {
            member.witness_from = Some(LogIndex::ZERO);
        }
    }

    /// Records that node `n` writes `configuration` at `index`.
    pub(crate) fn on_configuration(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        index: LogIndex,
        configuration: &Configuration,
    ) {
        let writer = cluster.node(n);
        for (node, member) in cluster.nodes().zip(&mut self.0) {
            if configuration.is_witness(node.id) {
                // A node that joins directly as a witness may drop its data at any time, because
                // the group never relied on it.
                let outside = writer.is_leader() && !writer.view.members.contains(&node.id);
                lower_to(&mut member.witness_from, if outside { LogIndex::ZERO } else { index });
            }
        }
    }

    /// A node replaces its data by a witness snapshot only after its change to a witness is
    /// committed. `committed` is the highest commit index of any node.
    pub(crate) fn on_published(
        &self,
        cluster: &impl Cluster,
        n: usize,
        meta: &SnapshotMeta,
        committed: LogIndex,
    ) -> Check {
        let node = cluster.node(n);
        let is_committed_witness = self.0[n].witness_from.is_some_and(|from| from <= committed);
        let checked = cluster.demands(Demand::Seats) && !cluster.majority_lost();
        if !meta.lacks_data() || !checked || !node.stores_data() || is_committed_witness {
            return Ok(());
        }

        let id = node.id;
        let index = meta.index();
        Defect::DataDroppedEarly.at(
            id,
            format!(
                "{id} replaces its data by a witness snapshot at index {index}, but no \
                 configuration up to the commit index {committed} makes it a witness"
            )
            .about(&[&id, &index, &committed]),
        )
    }

    /// Checks that leader `n` sends a witness only entries that enough voters hold with their data.
    pub(crate) fn on_sent(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        to: usize,
        label: &MessageLabel,
    ) -> Check {
        if !cluster.demands(Demand::Seats) {
            return Ok(());
        }

        let NodeState { id, view, .. } = cluster.node(n);
        let peer = cluster.node(to).id;
        lower_to(&mut self.0[to].commit_at_first_contact, view.commit);
        let settled = view.outgoing.is_empty() && view.configuration <= view.commit;
        if label.kind != MessageKind::APPEND || !settled || !view.is_witness(peer) {
            return Ok(());
        }

        let last = label.last;
        let stored = self.stored_with_data(cluster, view);
        if last <= stored {
            return Ok(());
        }

        Defect::WitnessAhead.at(
            id,
            format!(
                "{id} sent entries up to {last} to witness {peer}, but enough voters hold the data \
                 only up to {stored}"
            )
            .about(&[&id, &peer, &last, &stored]),
        )
    }

    /// The highest index that one voter has ever stored with its data, or two voters if the plan
    /// requires a second copy and there are two. The result is at least the commit index.
    fn stored_with_data(&self, cluster: &impl Cluster, view: &NodeView) -> LogIndex {
        let with_data = view.voters.iter().filter(|voter| view.members.contains(voter));
        let mut voters = 0;
        let mut longest = LogIndex::ZERO;
        let mut second = LogIndex::ZERO;
        for n in with_data.filter_map(|voter| cluster.position(*voter)) {
            let last = self.0[n].longest_log;
            voters += 1;
            second = second.max(longest.min(last));
            longest = longest.max(last);
        }

        let needs_copy = cluster.schedule().plan.conditions.after_copy && voters >= 2;
        let stored = if needs_copy { second } else { longest };
        stored.max(view.commit)
    }

    /// Checks, after its log has changed, that node `n` cannot vote before it has everything that
    /// was committed when a leader first contacted it. A shorter log may end at an outdated
    /// configuration, such as one in which it was the sole voter. Initial members are exempt.
    pub(crate) fn check_vote(&self, cluster: &impl Cluster, n: usize) -> Check {
        let node = cluster.node(n);
        let id = node.id;
        let last = node.view.last.index;
        let Some(commit) = self.0[n].commit_at_first_contact.filter(|commit| last < *commit) else {
            return Ok(());
        };
        let is_first_disk = node.incarnation == 1 + u64::from(node.faults.disguised);
        let initial = id.0 <= u64::from(cluster.schedule().plan.voters) && is_first_disk;
        if initial || cluster.majority_lost() || node.view.voters.is_empty() || !cluster.can_vote(n)
        {
            return Ok(());
        }

        Defect::VotesBeforeCatchUp.at(
            id,
            format!(
                "{id} can vote although its log ends at {last}, and {commit} was already committed \
                 when a leader first contacted it"
            )
            .about(&[&id, &last]),
        )
    }
}

/// Checks, after leader `n` has committed, that two data members have the entry on disk if the
/// group requires a data copy before witnesses count.
pub(crate) fn check_copies(cluster: &impl Cluster, n: usize) -> Check {
    let node = cluster.node(n);
    let NodeState { id, view, .. } = node;
    if !cluster.schedule().plan.conditions.after_copy || !node.is_leader() {
        return Ok(());
    }

    let with_data = || view.voters.iter().filter(|voter| view.members.contains(voter));
    if !(2..view.voters.len()).contains(&with_data().count())
        || !view.outgoing.is_empty()
        // Skip the check while the effective configuration is uncommitted, because it did not
        // decide this commit.
        || view.configuration > view.commit
    {
        return Ok(());
    }

    let holds = |voter: &NodeState<'_>| voter.durable_ids.len() as u64 >= view.commit.0;
    let mut copies = with_data().filter_map(|voter| cluster.find(*voter)).filter(holds).count();
    // A leader that is becoming a witness keeps its data for as long as it leads.
    if !with_data().any(|voter| *voter == id) {
        copies += 1;
    }
    if copies >= 2 {
        return Ok(());
    }

    Defect::TooFewCopies.at(
        id,
        format!(
            "{id} committed index {} while {copies} disks hold its data, but the group requires 2",
            view.commit
        )
        .about(&[&id, &view.commit]),
    )
}

/// Checks a witness that commits and steps down from leading in one step, without a change of
/// term. Some data member's log must then be at least as up to date as its own.
pub(crate) fn check_step_down(cluster: &impl Cluster, n: usize) -> Check {
    let NodeState { id, before, view, .. } = cluster.node(n);
    let stepped_down =
        before.role == Role::Leader && view.role != Role::Leader && before.term == view.term;
    if !stepped_down || !view.is_witness(id) || !cluster.demands(Demand::Seats) {
        return Ok(());
    }
    if cluster.nodes().any(|node| view.members.contains(&node.id) && node.view.last >= view.last) {
        return Ok(());
    }

    Defect::WitnessStepsDownEarly.at(
        id,
        format!(
            "{id} became a witness and stepped down, but no member with data has its last entry {}",
            view.last
        )
        .about(&[&id, &view.last]),
    )
}

/// Checks that a leader that is becoming a witness appends no new entries, because it could be
/// partitioned with the only copy of their data.
pub(crate) fn check_witness_log(cluster: &impl Cluster, n: usize) -> Check {
    let NodeState { id, before, view, .. } = cluster.node(n);
    let leads = |view: &NodeView| view.role == Role::Leader && view.is_witness(id);
    let grown = before.term == view.term && view.last.index > before.last.index;
    if !grown || !leads(before) || !leads(view) || !cluster.demands(Demand::Reasons) {
        return Ok(());
    }

    Defect::WitnessLeaderAppends.at(
        id,
        format!(
            "{id} leads term {} as a witness, but extended its log from index {} to {}",
            view.term, before.last.index, view.last.index
        )
        .about(&[&id, &view.term, &before.last.index]),
    )
}
