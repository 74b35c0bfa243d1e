//! How an empty replica creates its group in a cluster without a catalogue, or finds that the group
//! exists. Such a cluster comes from an earlier release, and its version has not been raised yet.
//!
//! The replica asks all other hosts that seem to run. That cannot rule out a group whose members are
//! all down.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{Bootstrap, Configuration, Incarnation, NodeId, Term};

use super::{Io, entrance::Entrance, joining::Joining, member::Member, rounds::Rounds};
use crate::{
    Error, Result,
    engine::{
        Level, Start,
        catalogue::Plan,
        network::{
            frame::Seat,
            routed::{GroupSignal, Report},
        },
    },
};

/// The state of a replica that asks the other hosts whether its group exists.
#[derive(Default)]
pub(super) struct Inquiry {
    /// The responses in the current round.
    reports: BTreeMap<NodeId, Report>,
    pub(super) rounds: Rounds,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Create(Vec<(NodeId, Incarnation)>),
    Join,
    /// The host prevents a decision, for the given reason.
    Wait(NodeId, &'static str),
}

/// The group that an empty replica would create.
struct Intent {
    me: NodeId,
    incarnation: Incarnation,
    /// The initial members, in ascending order.
    members: Vec<NodeId>,
    settings: Bytes,
    /// Whether a majority of the voting hosts is not known to be down.
    has_quorum_of_hosts: bool,
}

impl Inquiry {
    /// Returns whether all members and `hosts` have responded, and none has data of the group.
    fn has_found_nothing(&self, intent: &Intent, hosts: impl Iterator<Item = NodeId>) -> bool {
        let others = intent.members.iter().copied().chain(hosts).filter(|id| *id != intent.me);
        let is_empty =
            |report: &Report| matches!(report, Report::Nothing | Report::Creating { .. });
        others.map(|node| self.reports.get(&node)).all(|report| report.is_some_and(is_empty))
            && self.reports.values().all(is_empty)
    }

    /// `hosts` are those that must respond in addition to the members.
    fn decide(&self, intent: &Intent, hosts: impl Iterator<Item = NodeId>) -> Decision {
        let Intent { me, incarnation, .. } = *intent;
        let mut created = None;
        for (node, report) in &self.reports {
            match report {
                Report::Initial { members, settings } if members.contains(&(me, incarnation)) => {
                    created = Some(if *settings == intent.settings {
                        Decision::Create(members.clone())
                    } else {
                        Decision::Wait(*node, "has other timeouts or limits")
                    });
                }
                Report::Initial { .. } | Report::Established => return Decision::Join,
                _ => {}
            }
        }

        if let Some(decision) = created {
            return decision; // This replica has merely been slower.
        } else if !intent.members.contains(&me) {
            return Decision::Wait(me, "is not a voting host");
        } else if !intent.has_quorum_of_hosts {
            // The group may exist on the other hosts, for example if this one is the first to restart.
            return Decision::Wait(me, "cannot reach a majority of the voting hosts");
        }

        let mut disks = BTreeMap::from([(me, incarnation)]);
        for node in intent.members.iter().copied().chain(hosts).filter(|id| *id != me) {
            let reason = match self.reports.get(&node) {
                None => "does not respond",
                Some(Report::Nothing) if !intent.members.contains(&node) => continue,
                Some(Report::Creating { members, .. }) if *members != intent.members => {
                    "has opened it with other members"
                }
                Some(Report::Creating { settings, .. }) if *settings != intent.settings => {
                    "has other timeouts or limits"
                }
                Some(Report::Creating { incarnation, .. }) => {
                    disks.insert(node, *incarnation);
                    continue;
                }
                Some(Report::Unopened) => "has a stored replica that is not open",
                Some(_) => "has not opened it for creation",
            };
            return Decision::Wait(node, reason);
        }
        Decision::Create(disks.into_iter().collect())
    }
}

impl Member {
    fn intent(&self, io: &Io<'_>) -> Intent {
        let voters = io.hosts.configuration_in_force_ref().voters();
        let running = voters.iter().filter(|host| !io.peers.is_down(**host));

        let Plan { members, settings, .. } = self.plan(io);
        Intent {
            me: io.hosts.id(),
            incarnation: self.replica.incarnation(),
            members,
            settings,
            has_quorum_of_hosts: 2 * running.count() > voters.len(),
        }
    }

    pub(super) fn inquire(&mut self, io: &mut Io<'_>) -> Result<()> {
        let intent = self.intent(io);
        let peers = io.peers;
        let Entrance::Inquiring(inquiry) = &mut self.entrance else { return Ok(()) };

        let hosts = io.hosts.configuration_in_force_ref();
        let running = || hosts.members().into_iter().filter(|id| !peers.is_down(*id));
        let is_lost = io.shared.is_repaired
            && hosts.is_member(intent.me)
            && inquiry.has_found_nothing(&intent, running());
        let decision = if hosts.is_member(intent.me) {
            inquiry.decide(&intent, running())
        } else {
            // This host does not know all the hosts that may have the group yet.
            Decision::Wait(intent.me, "is not in the cluster of hosts")
        };

        match decision {
            Decision::Create(_) | Decision::Wait(..) if is_lost => {
                return Err(Error::Declined(format!(
                    "no other host has the group `{}`, and this host has been repaired, so its \
                     data may be only in the `damaged.` files. To create the group empty, delete \
                     those files from the data directory and restart the host",
                    self.config.name
                )));
            }
            Decision::Create(_) if self.config.backup.is_some() => {
                let reason = "a group is restored only after `Runtime::admin().raise_version()`";
                return Err(Error::Declined(reason.into()));
            }
            Decision::Create(members) => return self.create(members, None, io),
            Decision::Join => self.entrance = Entrance::Joining(Joining::new(Seat::VOTER)),
            Decision::Wait(node, reason) if inquiry.rounds.begin(io.now, &io.shared.options) => {
                inquiry.reports.clear();
                for (to, _) in peers.connected().filter(|(id, _)| hosts.is_member(*id)) {
                    io.signal(to, self.id, GroupSignal::Inquiry(intent.incarnation));
                }
                if inquiry.rounds.is_time_to_warn() {
                    let line = format!("the group is not created yet, because {node} {reason}");
                    io.log(Level::Warn, &self.config.name, &line);
                }
            }
            Decision::Wait(..) => {}
        }
        Ok(())
    }

    /// Responds to the inquiry of the replica `theirs` on the host `from`.
    pub(super) fn on_inquiry(&mut self, from: NodeId, theirs: Incarnation, io: &mut Io<'_>) {
        let report = self.report(io);
        io.signal(from, self.id, GroupSignal::Report(theirs, report));

        let Entrance::Inquiring(inquiry) = &self.entrance else { return };
        // The other replica may have been opened since this one has asked.
        let is_outdated =
            matches!(inquiry.reports.get(&from), None | Some(Report::Nothing | Report::Unopened));
        if is_outdated && inquiry.rounds.has_begun() {
            io.signal(from, self.id, GroupSignal::Inquiry(self.replica.incarnation()));
        }
        self.on_activity(io);
    }

    pub(super) fn on_report(&mut self, from: NodeId, asker: Incarnation, report: Report) {
        if asker != self.replica.incarnation() {
            return;
        }
        match &mut self.entrance {
            Entrance::Inquiring(inquiry) => {
                inquiry.reports.insert(from, report);
            }
            // A host states its schema before it reports, unless its release has no schemas.
            Entrance::Waiting => self.entrance = Entrance::Done,
            _ => {}
        }
    }

    fn report(&self, io: &Io<'_>) -> Report {
        let node = self.replica.node();
        let configuration = node.configuration_in_force_ref();
        if configuration.is_blank() {
            let Intent { incarnation, members, settings, .. } = self.intent(io);
            return match (&self.entrance, self.config.start) {
                _ if node.term() > Term::ZERO => Report::Established,
                (Entrance::Inquiring(_), Start::Bootstrap) if !io.shared.is_repaired => {
                    Report::Creating { incarnation, members, settings }
                }
                _ if io.shared.registrar.has_catalogue() => Report::Unopened,
                _ => Report::Nothing,
            };
        }

        let first = Bootstrap::new(Configuration::default()).position.index;
        if node.configuration_index() > first || node.settings().version > 0 {
            return Report::Established;
        }

        let members = configuration.members().into_iter();
        let members = members.map(|member| (member, configuration.incarnation(member))).collect();
        Report::Initial { members, settings: node.settings().encode() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disks(incarnations: [u64; 3]) -> Vec<(NodeId, Incarnation)> {
        (1..).map(NodeId).zip(incarnations.map(Incarnation)).collect()
    }

    fn creating(incarnation: u64) -> Report {
        let members = (1..=3).map(NodeId).collect();
        Report::Creating { incarnation: Incarnation(incarnation), members, settings: Bytes::new() }
    }

    /// Decides on host 1 of 4, given the reports of the hosts from 2 on.
    fn decide(reports: &[Report]) -> Decision {
        let reports = (2..).map(NodeId).zip(reports.iter().cloned()).collect();
        let intent = Intent {
            me: NodeId(1),
            incarnation: Incarnation(10),
            members: (1..=3).map(NodeId).collect(),
            settings: Bytes::new(),
            has_quorum_of_hosts: true,
        };
        Inquiry { reports, ..Inquiry::default() }.decide(&intent, (2..=4).map(NodeId))
    }

    #[test]
    fn a_group_is_created_only_if_no_host_may_have_it() {
        let with = |fourth: &[Report]| decide(&[&[creating(20), creating(30)], fourth].concat());
        assert_eq!(with(&[Report::Nothing]), Decision::Create(disks([10, 20, 30])));
        assert_eq!(with(&[Report::Established]), Decision::Join);
        assert!(matches!(with(&[Report::Unopened]), Decision::Wait(NodeId(4), _)));
        assert!(matches!(with(&[]), Decision::Wait(NodeId(4), _)));
    }

    #[test]
    fn a_slow_replica_follows_a_creation_that_names_it_and_a_new_one_joins() {
        let initial =
            |own| Report::Initial { members: disks([own, 20, 30]), settings: Bytes::new() };
        assert_eq!(decide(&[initial(10)]), Decision::Create(disks([10, 20, 30])));
        assert_eq!(decide(&[initial(9), creating(30), Report::Nothing]), Decision::Join);
    }
}
