//! Removes a node from a schedule, and renumbers the nodes with higher ids.

use super::{Exception, Fault, Operation, Schedule};

/// The lowest id that belongs to a client rather than a node.
const FIRST_CLIENT_ID: u64 = 1 << 32;

impl Schedule {
    /// Returns this schedule without node `removed` and without the faults and outcomes that concern
    /// only that node.
    #[doc(hidden)]
    pub fn without_node(&self, removed: u64) -> Option<Self> {
        let mut smaller = self.clone();
        let plan = &mut smaller.plan;
        let voters = u64::from(plan.voters);
        let count = if removed <= voters { &mut plan.voters } else { &mut plan.operate.spares };
        *count = count.checked_sub(1)?;
        let index = usize::try_from(removed - 1).ok()?;
        if index < smaller.drift_ppb.len() {
            smaller.drift_ppb.remove(index);
        }

        let renumbering = Renumbering { removed };
        renumbering.list(&mut smaller.core);
        renumbering.list(&mut plan.versions.old);
        if !renumbering.node(&mut plan.disk.slow_node) {
            plan.disk.slow_node = 0;
        }
        smaller.faults.retain_mut(|timed| renumbering.fault(&mut timed.fault));
        smaller.exceptions.retain_mut(|exception| renumbering.exception(exception));
        Some(smaller)
    }
}

/// A renumbering of nodes after a removal. Each method updates an item and returns whether to keep
/// it. The results are combined with `&`, because `&&` would skip the second update.
#[derive(Clone, Copy)]
struct Renumbering {
    removed: u64,
}

impl Renumbering {
    /// Renumbers one id, and returns `false` for the removed node. Client ids are unchanged.
    fn node(self, node: &mut u64) -> bool {
        let stays = *node != self.removed;
        if *node > self.removed && *node < FIRST_CLIENT_ID {
            *node -= 1;
        }
        stays
    }

    fn list(self, nodes: &mut Vec<u64>) -> bool {
        nodes.retain_mut(|node| self.node(node));
        !nodes.is_empty()
    }

    fn fault(self, fault: &mut Fault) -> bool {
        match fault {
            Fault::Cut { links, .. } => {
                let before = links.len();
                links.retain_mut(|(from, to)| self.node(from) & self.node(to));
                // A partition that never had explicit links targets the current leader, so keep it.
                before == 0 || !links.is_empty()
            }
            Fault::Clog { from, to, .. } => self.node(from) & self.node(to),
            Fault::PowerLoss { nodes, down_ns } => {
                let mut at = 0;
                down_ns.retain(|_| {
                    at += 1;
                    nodes.get(at - 1) != Some(&self.removed)
                });
                self.list(nodes)
            }
            Fault::LoseMajority { nodes, .. } => self.list(nodes),
            Fault::Operate { node, what } | Fault::Upkeep { node, what } => {
                self.node(node) & self.operation(what)
            }
            Fault::Kill { node, .. }
            | Fault::Pause { node, .. }
            | Fault::Relevel { node, .. }
            | Fault::LoseDisk { node }
            | Fault::WipeRemoved { node }
            | Fault::AtMoment { node, .. }
            | Fault::Hang { node, .. }
            | Fault::Incident { node, .. }
            | Fault::BreakMachine { node, .. }
            | Fault::Unlike { node, .. } => self.node(node),
            Fault::Poison {}
            | Fault::SlowDisks { .. }
            | Fault::Chunks { .. }
            | Fault::Strict { .. }
            | Fault::Unknown(_) => true,
        }
    }

    fn operation(self, operation: &mut Operation) -> bool {
        match operation {
            Operation::AddLearner { member, .. }
            | Operation::AddVoter { member, .. }
            | Operation::Promote { member }
            | Operation::PromoteNow { member }
            | Operation::Demote { member }
            | Operation::Remove { member }
            | Operation::ToWitness { member }
            | Operation::Transfer { to: member, .. }
            | Operation::Unreachable { peer: member } => self.node(member),
            Operation::ReplaceVoters { voters, .. } => self.list(voters),
            Operation::Conditional { what, .. } => self.operation(what),
            _ => true,
        }
    }

    fn exception(self, exception: &mut Exception) -> bool {
        match exception {
            Exception::Message { id, .. } => self.node(&mut id.from) & self.node(&mut id.to),
            Exception::Disk { id, .. } => self.node(&mut id.node),
            Exception::Deliver { from, to, .. } => self.node(from) & self.node(to),
            Exception::PowerLoss { node, .. }
            | Exception::Timeout { node, .. }
            | Exception::Tick { node, .. }
            | Exception::Write { node, .. }
            | Exception::Request { node, .. } => self.node(node),
            Exception::Redraw { .. }
            | Exception::Manual {}
            | Exception::Record
            | Exception::Unknown(_) => true,
        }
    }
}
