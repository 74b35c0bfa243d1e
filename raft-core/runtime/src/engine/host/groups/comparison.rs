//! The comparisons of named groups, as far as their host takes part.

use std::collections::BTreeSet;

use raft_core::GroupId;

use super::{Io, NamedGroups, member::Member};
use crate::engine::{metrics::Metric, settings::Checks};

pub(super) struct Comparisons {
    pub(super) checks: Checks,
    /// The groups whose replicas differ, so that the metrics need not visit every group.
    differing: BTreeSet<GroupId>,
}

impl Comparisons {
    pub(super) const fn new(checks: Checks) -> Self {
        Self { checks, differing: BTreeSet::new() }
    }

    pub(super) fn forget(&mut self, id: GroupId) {
        self.differing.remove(&id);
    }
}

impl Member {
    pub(super) fn is_diverged(&self) -> bool {
        self.replica.group.comparer().alarm().distrusts_own_state(self.replica.node())
    }

    /// Records whether the group's replicas differ, after a change of the findings or the members.
    pub(super) fn record_difference(&mut self, io: &mut Io<'_>) {
        let alarm = self.replica.group.comparer().alarm();
        self.has_unsaved_findings = !alarm.stored().is_empty();
        if alarm.has_difference(self.replica.node()) {
            io.shared.comparisons.differing.insert(self.id);
        } else {
            io.shared.comparisons.forget(self.id);
        }
    }
}

impl NamedGroups {
    pub(in crate::engine::host) fn comparison_metrics(&self) -> [Metric; 2] {
        let differing = &self.shared.comparisons.differing;
        let members = differing.iter().filter_map(|id| self.table.member(*id));
        [
            Metric::gauge(
                "diverged_groups",
                "Named groups in which no majority shares this host's state.",
                members.filter(|member| member.is_diverged()).count() as u64,
            ),
            Metric::gauge(
                "differing_groups",
                "Named groups on this host in which any replicas differ.",
                differing.len() as u64,
            ),
        ]
    }
}
