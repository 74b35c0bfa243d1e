//! The operator, who changes the members and replaces wiped disks by the manual's procedures.

use std::collections::BTreeSet;

use raft_core::{
    ConfigAction, ConfigChange, ConfigExpect, LogIndex, NodeId, Role, driver::NodeState,
};

use super::{World, choose, server_of};
use crate::{
    embed::{Activity, Request},
    evidence::{Evidence, plain},
    oracle::{Observation, coverage::Point},
    process::core::operate::expected,
    schedule::Operation,
};

/// The number of voters below which the operator takes no vote away.
const VOTERS_MIN: usize = 3;

#[derive(Default)]
pub(super) struct Operator {
    /// The server whose disk has been wiped, until it is a voter again.
    wiped: Option<usize>,
    /// The nodes that the operator has asked to leave. Their drivers may exit, so they never return.
    leaving: BTreeSet<NodeId>,
    /// The index of the newest configuration that a node has applied.
    configuration: LogIndex,
    /// Whether the operator has asked for a witness. A voter may then lack the data of its log.
    has_witnesses: bool,
}

impl Operator {
    /// Returns the server that is being replaced, if there is one.
    pub(super) const fn replacing(&self) -> Option<usize> {
        self.wiped
    }

    /// Returns whether the configuration at `index` is applied for the first time.
    pub(super) fn is_new(&mut self, index: LogIndex) -> bool {
        let is_new = index > self.configuration;
        self.configuration = self.configuration.max(index);
        is_new
    }
}

/// Returns whether `operation` can change the members or their roles.
pub(super) const fn changes_members(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::AddLearner { .. }
            | Operation::AddVoter { .. }
            | Operation::Promote { .. }
            | Operation::PromoteNow { .. }
            | Operation::Demote { .. }
            | Operation::Remove { .. }
            | Operation::ToWitness { .. }
            | Operation::ReplaceVoters { .. }
            | Operation::LeaveJoint
            | Operation::Conditional { .. }
    )
}

impl World<'_> {
    /// Returns the running leader of the highest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let nodes = self.servers.iter().filter_map(|server| server.node());
        let leaders = nodes.filter(|node| node.role == Role::Leader && node.halted.is_none());
        leaders.max_by_key(|node| node.term).map(|node| server_of(node.id.0))
    }

    /// Returns the leader, if its configuration is committed and no change is in progress.
    pub(super) fn settled_leader(&self) -> Option<&NodeState> {
        let replica = self.servers[self.leader()?].replica.as_ref()?;
        let node = &replica.state;
        let is_settled = replica.term_at(node.commit) == Some(node.term)
            && node.commit >= node.configuration_index
            && !node.configuration.is_joint()
            && node.operations == 0
            && !self.ledger.is_changing_members();
        is_settled.then_some(node)
    }

    /// Asks server `index` for the membership change `what`. Returns whether that is possible.
    pub(super) fn operate(&mut self, index: usize, what: &Operation) -> bool {
        let is_allowed = self.has(Activity::MembershipChanges) && !self.has_bad_disk();
        let Some(asked) = self.servers[index].node().filter(|_| is_allowed) else { return false };
        // This operator never forces a change, because it cannot recover a lost quorum.
        let (expect, what) = match what {
            Operation::Conditional { expect, what, .. } => (expected(*expect, asked), &**what),
            _ => (None, what),
        };
        let Some(action) = self.action_of(what, asked) else { return false };

        match &action {
            ConfigAction::AddVoter { witness: true, .. }
            | ConfigAction::AddLearner { witness: true, .. }
            | ConfigAction::ToWitness { .. } => self.operator.has_witnesses = true,
            ConfigAction::Remove { node } => _ = self.operator.leaving.insert(*node),
            ConfigAction::ReplaceVoters { voters, .. } => {
                let all = self.servers.iter().filter_map(|server| server.node());
                let old: Vec<_> =
                    all.flat_map(|node| node.configuration.voters().to_vec()).collect();
                self.operator.leaving.extend(old.into_iter().filter(|id| !voters.contains(id)));
            }
            _ => {}
        }
        self.request_change(index, expect, action);
        true
    }

    fn action_of(&self, what: &Operation, asked: &NodeState) -> Option<ConfigAction> {
        let disk_of = |member: u64| {
            let server = self.servers.get(server_of(member))?;
            let stays = !self.operator.leaving.contains(&server.id);
            server.incarnation().filter(|_| stays).map(|incarnation| (server.id, incarnation))
        };
        let can_spare = |member: u64| {
            let configuration = &asked.configuration;
            configuration.is_member(NodeId(member)) && configuration.voters().len() >= VOTERS_MIN
        };

        let allows_witnesses = self.application.is_some();

        Some(match *what {
            Operation::AddVoter { member, witness, .. } if allows_witnesses || !witness => {
                let (node, incarnation) = disk_of(member)?;
                ConfigAction::AddVoter { node, incarnation, witness }
            }
            Operation::AddLearner { member, witness } if allows_witnesses || !witness => {
                let (node, incarnation) = disk_of(member)?;
                ConfigAction::AddLearner { node, incarnation, witness }
            }
            Operation::ToWitness { member } if allows_witnesses => {
                ConfigAction::ToWitness { node: NodeId(member) }
            }
            Operation::Promote { member } => {
                ConfigAction::Promote { node: disk_of(member)?.0, if_ready: true }
            }
            Operation::Demote { member } if can_spare(member) => {
                ConfigAction::Demote { node: NodeId(member) }
            }
            Operation::Remove { member } if can_spare(member) => {
                ConfigAction::Remove { node: NodeId(member) }
            }
            Operation::ReplaceVoters { ref voters, explicit_leave: false } => {
                let voters = voters.iter().map(|member| Some(disk_of(*member)?.0));
                let voters = voters.collect::<Option<Vec<_>>>()?;
                if !voters.iter().all(|id| asked.configuration.is_member(*id)) {
                    return None;
                }
                ConfigAction::ReplaceVoters { voters, explicit_leave: false }
            }
            _ => return None,
        })
    }

    fn request_change(&mut self, index: usize, expect: Option<ConfigExpect>, action: ConfigAction) {
        let id = self.ledger.begin_change(self.servers[index].id);
        self.note_request(index, id, || format!("the operator asks to {}", plain::words(&action)));

        let change = ConfigChange { expect, action, force: false };
        self.submit(index, id, |reply| Request::Change { change, reply });
    }

    /// Returns whether the group is certain to survive the loss of the disk of `node`.
    fn can_lose(&self, node: NodeId) -> bool {
        let Some(leader) = self.settled_leader() else { return false };
        let voters = leader.configuration.voters();
        let is_ready = |voter: &NodeId| {
            self.servers[server_of(voter.0)].replica.as_ref().is_some_and(|replica| {
                let state = &replica.state;
                state.can_vote
                    && state.term == leader.term
                    && state.configuration_index == leader.configuration_index
                    && state.durable >= leader.configuration_index
            })
        };
        let has_copies = voters.len() >= VOTERS_MIN && !self.operator.has_witnesses;
        has_copies && voters.contains(&node) && voters.iter().all(is_ready)
    }

    /// Returns whether a disk is corrupt or being replaced. The group must then keep its other members
    /// and their disks.
    fn has_bad_disk(&self) -> bool {
        self.operator.wiped.is_some() || self.servers.iter().any(|server| server.is_corrupt)
    }

    /// Corrupts the disk of server `index` if that is possible, and otherwise wipes it. Returns whether
    /// the group can afford either.
    pub(super) fn lose_disk(&mut self, index: usize, word: u64) -> bool {
        let node = self.servers[index].id;
        if !self.has(Activity::WipedDisks) || self.has_bad_disk() || !self.can_lose(node) {
            return false;
        }

        self.crash(index, true, 0);
        if self.has(Activity::CorruptFiles)
            && let Some((file, at)) = self.servers[index].disk.flip_settled_bit(word)
        {
            let place = format!("byte {at} of `{file}`");
            self.note(node, || format!("the disk of {node} flips a bit in {place}"));
            self.servers[index].is_corrupt = true;
            self.servers[index].history.flipped = Some(place);
            self.stats.driver.corrupt_files += 1;
        } else {
            self.wipe(index, word);
        }
        true
    }

    /// Stops server `index`, and begins to replace its corrupt disk.
    pub(super) fn discard_disk(&mut self, index: usize) {
        let server = &self.servers[index];
        let word = self.fates.choose(choose::DISK, (server.id.0 << 32) | server.starts, u64::MAX);
        self.crash(index, true, 0);
        self.wipe(index, word);
    }

    /// Wipes the disk of the stopped server `index`, and keeps it down until it has been removed.
    fn wipe(&mut self, index: usize, word: u64) {
        let node = self.servers[index].id;
        self.servers[index].wipe(word);
        self.servers[index].is_held = true;
        self.operator.wiped = Some(index);
        self.watch.see(Observation::DiskLost { node });
        self.watch.note(|| Evidence::Wiped { n: node.0, next: None });
    }

    /// Takes the next step in the replacement of a wiped disk: removal, restart or addition.
    pub(super) fn replace_wiped_member(&mut self) {
        let (Some(index), Some(leader)) = (self.operator.wiped, self.settled_leader()) else {
            return;
        };
        let server = &self.servers[index];
        let (node, asked) = (server.id, server_of(leader.id.0));
        let is_member = leader.configuration.is_member(node);
        let is_voter = leader.configuration.is_voter(node);

        match (server.is_held, server.incarnation()) {
            (true, _) if is_member => {
                self.request_change(asked, None, ConfigAction::Remove { node })
            }
            (true, _) => {
                self.servers[index].is_held = false;
                self.start(index);
            }
            (false, None) => {}
            (false, _) if is_voter => {
                self.operator.wiped = None;
                self.count(Point::DiskReplaced);
            }
            (false, Some(incarnation)) => {
                let action = ConfigAction::AddVoter { node, incarnation, witness: false };
                self.request_change(asked, None, action);
            }
        }
    }
}
