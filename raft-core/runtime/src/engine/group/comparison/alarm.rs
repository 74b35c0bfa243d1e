//! The differences that comparisons have found, and their effect on a replica.
//!
//! Each replica stores the findings when they change. While there is a difference, all replicas also
//! send their findings to each other, so that a lost message or a crash before the save does not hide it.

use std::mem;

use bytes::Bytes;
use raft_core::{ClusterId, Instant, LogIndex, Node, NodeId};

use super::{Context, round::Finished};
use crate::{
    NotCompared,
    engine::{
        Decision, Level,
        group::GroupOutput,
        network::comparison::{ComparisonMessage, Findings, ReplicaId},
    },
};

#[derive(Default)]
pub(in crate::engine) struct Alarm {
    findings: Findings,
    /// The encoded findings at their latest change, or nothing if there has never been a difference.
    stored: Bytes,
    /// When to send the findings again, while there is a difference.
    repeat_at: Instant,
    /// While this replica is diverged, the election priority that it had before.
    usual_priority: Option<u8>,
}

impl Alarm {
    /// Returns the index of the latest comparison that this replica knows of.
    pub(in crate::engine) const fn compared_index(&self) -> LogIndex {
        self.findings.index
    }

    /// Returns the bytes that the host must keep for [`Alarm::restore`].
    pub(in crate::engine) const fn stored(&self) -> &Bytes {
        &self.stored
    }

    /// Resumes with the findings from before a restart, unless a recovery has begun a new cluster.
    pub(super) fn restore(&mut self, node: &Node, stored: &Bytes) {
        if let Ok((cluster, findings)) = postcard::from_bytes::<(ClusterId, Findings)>(stored)
            && cluster == node.origin().cluster
        {
            self.findings = findings;
            self.stored = stored.clone();
        }
    }

    /// Returns whether the replicas differ while no state has a majority.
    pub(in crate::engine) const fn is_split(&self) -> bool {
        self.findings.is_split
    }

    /// Returns whether this replica must not serve its state, because no majority shares that state.
    #[inline]
    pub(in crate::engine) fn distrusts_own_state(&self, node: &Node) -> bool {
        self.findings.is_split || self.is_diverged(node, node.id())
    }

    /// Returns the members whose state differs from that of the majority.
    fn diverged<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = NodeId> + 'a {
        let is_member = |replica: &&ReplicaId| {
            let configuration = node.configuration_in_force_ref();
            configuration.is_member(replica.node)
                && configuration.incarnation(replica.node) == replica.incarnation
        };
        self.findings.diverged.iter().filter(is_member).map(|replica| replica.node)
    }

    pub(in crate::engine) fn is_diverged(&self, node: &Node, member: NodeId) -> bool {
        self.diverged(node).any(|diverged| diverged == member)
    }

    /// Returns whether any replicas differ, with or without a majority.
    pub(in crate::engine) fn has_difference(&self, node: &Node) -> bool {
        self.findings.is_split || self.diverged(node).next().is_some()
    }

    /// Describes the difference for the operator, if there is one.
    pub(in crate::engine) fn describe(&self, node: &Node) -> Option<String> {
        if self.findings.is_split {
            return Some("the states of the replicas differ, and none has a majority".into());
        }
        let diverged: Vec<_> = self.diverged(node).map(|member| member.to_string()).collect();
        let names = diverged.join(" and ");
        (!diverged.is_empty()).then(|| format!("the state of {names} differs from the majority's"))
    }

    /// Adds the result of a comparison that this replica has led, and notifies the other members.
    pub(super) fn on_comparison(&mut self, finished: &Finished, context: &mut Context<'_>) {
        let comparison = &finished.comparison;
        let is_repeated = finished.is_automatic && !self.would_blame(finished);
        let level = match comparison.has_difference() {
            _ if is_repeated => Level::Debug,
            true => Level::Error,
            false => Level::Info,
        };
        let summary = comparison.to_string().replace('\n', "; ");
        context.decide_at(level, Decision::StatesCompared { summary });
        if comparison.replicas.iter().all(|replica| replica.digest.is_err()) {
            return;
        }

        self.adopt(self.findings_after(finished), context);
        self.notify_members(context);
    }

    /// Returns whether adding `finished` would stop a replica that is still serving.
    pub(super) fn would_blame(&self, finished: &Finished) -> bool {
        let after = self.findings_after(finished);
        let is_known = |replica| self.findings.diverged.contains(replica);
        !self.findings.is_split && (after.is_split || !after.diverged.iter().all(is_known))
    }

    fn findings_after(&self, finished: &Finished) -> Findings {
        let Finished { comparison, replicas, .. } = finished;

        // An earlier finding stays unless this comparison has checked the replica against a majority.
        let mut diverged = Vec::new();
        for (replica, result) in replicas.iter().zip(&comparison.replicas) {
            let differs = match (&result.digest, comparison.majority) {
                (Ok(digest), Some(majority)) => *digest != majority,
                (Err(NotCompared::Witness), _) => false,
                (Err(_), Some(_)) if self.findings.is_split => true,
                _ => self.findings.diverged.contains(replica),
            };
            if differs {
                diverged.push(*replica);
            }
        }

        // A replica that is already known to differ is no reason to doubt the others.
        let mut others =
            replicas.iter().zip(&comparison.replicas).filter_map(|(replica, result)| {
                result.digest.as_ref().ok().filter(|_| !diverged.contains(replica))
            });
        let first = others.next();
        let may_differ = self.findings.is_split || others.any(|digest| Some(digest) != first);
        let is_split = may_differ && comparison.majority.is_none();

        Findings { index: comparison.index, diverged, is_split, is_verified: true }
    }

    pub(super) fn on_findings(
        &mut self,
        from: NodeId,
        mut findings: Findings,
        context: &mut Context<'_>,
    ) {
        if !context.node().configuration_in_force_ref().is_member(from) {
            return;
        }

        let rank = |findings: &Findings| (findings.index, findings.is_verified);
        if rank(&findings) > rank(&self.findings) {
            // A false alarm of 0.2.0 must not stop the whole group.
            findings.is_split &= findings.is_verified || self.findings.is_split;
            self.adopt(findings, context);
        } else if findings.index < self.findings.index {
            context.send(from, ComparisonMessage::Findings(self.findings.clone()));
        }
    }

    pub(super) fn advance(&mut self, context: &mut Context<'_>) {
        self.update_priority(context);
        if self.has_difference(context.node()) && self.repeat_at <= context.now {
            self.notify_members(context);
        }
    }

    fn adopt(&mut self, findings: Findings, context: &mut Context<'_>) {
        let before = self.describe(context.node());
        let earlier = mem::replace(&mut self.findings, findings);
        let after = self.describe(context.node());

        let index = self.findings.index;
        match after {
            _ if after == before => {}
            Some(findings) => context.decide(Decision::StatesDiffer { index, findings }),
            None => context.decide(Decision::StatesAgree { index }),
        }

        if earlier.diverged != self.findings.diverged || earlier.is_split != self.findings.is_split
        {
            let stored = (context.node().origin().cluster, &self.findings);
            self.stored = postcard::to_vec(&stored).unwrap_or_default().into();
            context.outputs.push_back(GroupOutput::Changed);
        }
        self.update_priority(context);
    }

    fn notify_members(&mut self, context: &mut Context<'_>) {
        let node = context.node();
        let me = node.id();
        let members = node.configuration_in_force_ref().members();
        self.repeat_at = context.now.plus(node.options().heartbeat_ns);

        for to in members.into_iter().filter(|member| *member != me) {
            context.send(to, ComparisonMessage::Findings(self.findings.clone()));
        }
    }

    /// Gives a diverged replica priority 0, with which it leads only while no other replica can.
    /// Forbidding it to lead could stop a group in which it alone has the newest entries.
    fn update_priority(&mut self, context: &mut Context<'_>) {
        let node = context.node();
        let priority = match (self.is_diverged(node, node.id()), self.usual_priority) {
            (true, None) => {
                self.usual_priority = Some(node.options().priority);
                0
            }
            (false, Some(usual)) => {
                self.usual_priority = None;
                usual
            }
            _ => return,
        };
        context.protocol.set_priority(context.now, priority);
    }
}
