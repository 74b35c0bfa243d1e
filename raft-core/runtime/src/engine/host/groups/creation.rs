//! How an empty replica becomes a member: it creates its group together with the other initial
//! members, or it finds that the group exists and asks to join.
//!
//! As for a cluster, the core derives the group's cluster id from the initial members' incarnations,
//! and each incarnation is durable before it is announced. A replica that has lost its data
//! therefore can never vote in place of its predecessor.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{
    Bootstrap, BootstrapError, Configuration, Incarnation, Input, Instant, Lifecycle, Node, NodeId,
    Role, Term,
};

use super::{Io, joining::Joining, member::Member};
use crate::{
    Error, GroupConfig, Result,
    engine::{
        Level, Start,
        network::routed::{GroupSignal, Report},
    },
};

/// The number of rounds after which the pause between inquiries stops doubling.
const BACKOFF_ROUNDS_MAX: u32 = 3;
/// The round at which a replica logs why it still waits.
const WARNING_ROUND: u32 = 4;

pub(super) enum Entrance {
    /// The replica is a member, or is about to be added by an operator.
    Done,
    /// The replica waits for an operator, and has not compared its types with those of a member yet.
    Waiting,
    Inquiring(Inquiry),
    Joining(Joining),
    /// The replica must not become a member, and stops with this error.
    Barred(Box<Error>),
}

/// The question to all other hosts whether the group exists.
#[derive(Default)]
pub(super) struct Inquiry {
    /// The responses in the current round.
    reports: BTreeMap<NodeId, Report>,
    rounds: u32,
    next_round_at: Instant,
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
    me: (NodeId, Incarnation),
    /// The initial members, in ascending order.
    members: Vec<NodeId>,
    settings: Bytes,
    /// Whether a majority of the voting hosts is not known to be down.
    has_quorum_of_hosts: bool,
}

impl Entrance {
    pub(super) fn new(node: &Node, config: &GroupConfig, is_joining: bool) -> Self {
        let is_blank = node.configuration_in_force_ref().is_blank();
        match config.start {
            Start::Wait if is_blank => Self::Waiting,
            Start::Wait => Self::Done,
            _ if is_joining => Self::Joining(Joining::default()),
            _ if is_blank => Self::Inquiring(Inquiry::default()),
            // The replica may have received its predecessor's data before it has asked to join.
            _ if node.lifecycle() == Lifecycle::Quarantined => Self::Joining(Joining::default()),
            _ => Self::Done,
        }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Inquiring(inquiry) => Some(inquiry.next_round_at),
            Self::Joining(joining) => Some(joining.ask_at),
            Self::Done | Self::Waiting | Self::Barred(_) => None,
        }
    }
}

impl Inquiry {
    /// Returns whether all members and `hosts` have responded, and none has data of the group.
    fn has_found_nothing(&self, intent: &Intent, hosts: impl Iterator<Item = NodeId>) -> bool {
        let others = intent.members.iter().copied().chain(hosts).filter(|it| *it != intent.me.0);
        let is_empty =
            |report: &Report| matches!(report, Report::Nothing | Report::Creating { .. });
        others.map(|node| self.reports.get(&node)).all(|report| report.is_some_and(is_empty))
            && self.reports.values().all(is_empty)
    }

    /// `hosts` are those that must respond in addition to the members.
    fn decide(&self, intent: &Intent, hosts: impl Iterator<Item = NodeId>) -> Decision {
        let (me, mut created) = (intent.me, None);
        for (node, report) in &self.reports {
            match report {
                Report::Initial { members, settings } if members.contains(&me) => {
                    created = Some(match *settings == intent.settings {
                        true => Decision::Create(members.clone()),
                        false => Decision::Wait(*node, "has other timeouts or limits"),
                    });
                }
                Report::Initial { .. } | Report::Established => return Decision::Join,
                _ => {}
            }
        }
        if let Some(decision) = created {
            return decision; // This replica has merely been slower.
        } else if !intent.members.contains(&me.0) {
            return Decision::Wait(me.0, "is not a voting host");
        } else if !intent.has_quorum_of_hosts {
            // The group may exist on the other hosts, for example if this one is the first to restart.
            return Decision::Wait(me.0, "cannot reach a majority of the voting hosts");
        }

        let mut disks = BTreeMap::from([me]);
        for node in intent.members.iter().copied().chain(hosts).filter(|it| *it != me.0) {
            let why = match self.reports.get(&node) {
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
            return Decision::Wait(node, why);
        }
        Decision::Create(disks.into_iter().collect())
    }
}

impl Member {
    pub(super) const fn is_joining(&self) -> bool {
        matches!(self.entrance, Entrance::Joining(_))
    }

    fn intent(&self, io: &Io<'_>) -> Intent {
        let voters = io.hosts.configuration_in_force_ref().voters();
        let running = voters.iter().filter(|host| !io.peers.is_down(**host));

        let mut members = self.config.members.clone().unwrap_or_else(|| voters.to_vec());
        members.sort_unstable();

        Intent {
            me: (io.hosts.id(), self.group.incarnation()),
            members,
            settings: self.group.node().options().settings().encode(),
            has_quorum_of_hosts: 2 * running.count() > voters.len(),
        }
    }

    pub(super) fn advance_entrance(&mut self, io: &mut Io<'_>) -> Result<()> {
        let is_blank = || self.group.node().configuration_in_force_ref().is_blank();
        match &self.entrance {
            Entrance::Done | Entrance::Waiting => {}
            Entrance::Barred(error) => return Err(Error::clone(error)),
            Entrance::Inquiring(_) if is_blank() && self.config.start != Start::Join => {
                return self.inquire(io);
            }
            // A leader also sends data to a replica that it takes for its lost predecessor.
            Entrance::Inquiring(_) => self.entrance = Entrance::Joining(Joining::default()),
            Entrance::Joining(_) => self.advance_joining(io),
        }
        Ok(())
    }

    fn inquire(&mut self, io: &mut Io<'_>) -> Result<()> {
        let (intent, peers) = (self.intent(io), io.peers);
        let Entrance::Inquiring(inquiry) = &mut self.entrance else { return Ok(()) };
        let hosts = io.hosts.configuration_in_force_ref();
        let connected = || peers.connected().map(|(it, _)| it).filter(|it| hosts.is_member(*it));
        let running = || hosts.members().into_iter().filter(|it| !peers.is_down(*it));
        let is_lost = io.shared.is_repaired
            && hosts.is_member(intent.me.0)
            && inquiry.has_found_nothing(&intent, running());
        let decision = match hosts.is_member(intent.me.0) {
            true => inquiry.decide(&intent, running()),
            // This host does not know all the hosts that may have the group yet.
            false => Decision::Wait(intent.me.0, "is not in the cluster of hosts"),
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
            Decision::Create(members) => return self.create(members, io),
            Decision::Join => self.entrance = Entrance::Joining(Joining::default()),
            Decision::Wait(node, why) if inquiry.next_round_at <= io.now => {
                let backoff = 1 << inquiry.rounds.min(BACKOFF_ROUNDS_MAX);
                let pause_ns = io.shared.options.election_min_ns.saturating_mul(backoff);
                inquiry.next_round_at = io.now.plus(pause_ns);
                inquiry.rounds = inquiry.rounds.saturating_add(1);
                inquiry.reports.clear();
                connected()
                    .for_each(|to| io.signal(to, self.id, GroupSignal::Inquiry(intent.me.1)));
                if inquiry.rounds == WARNING_ROUND {
                    let line = format!("the group is not created yet, because {node} {why}");
                    io.log(Level::Warn, &self.config.name, &line);
                }
            }
            Decision::Wait(..) => {}
        }
        Ok(())
    }

    fn create(&mut self, members: Vec<(NodeId, Incarnation)>, io: &Io<'_>) -> Result<()> {
        let failed = |why: String| Error::Halted(format!("cannot create the group: {why}"));
        // Without a list, the group's id selects the first leader, which spreads the leaders evenly.
        let by_id = members.get(self.id.0 as usize % members.len().max(1)).map(|(node, _)| *node);
        let first = self.config.members.as_ref().map_or(by_id, |it| it.first().copied());
        let members = Configuration::with_lives(members).map_err(|it| failed(it.to_string()))?;
        self.entrance = Entrance::Done;
        self.must_raise_version = io.shared.starts_at_newest_version;
        match self.group.bootstrap(self.clock(io.now), Bootstrap::new(members)) {
            Ok(()) if first == Some(io.hosts.id()) => {
                self.step(io.now, Input::Campaign { min_term: Term::ZERO });
            }
            // A leader may have contacted this replica first, and will send it the initial state.
            Ok(()) | Err(BootstrapError::NotEmpty(_) | BootstrapError::AlreadyBootstrapped) => {}
            Err(error) => return Err(failed(error.to_string())),
        }
        Ok(())
    }

    /// Proposes the version of this code as the first command of a new leader, until a raise has been
    /// applied.
    pub(super) fn raise_initial_version(&mut self, now: Instant) {
        self.must_raise_version &= self.group.cluster_version() < self.group.version();
        if self.must_raise_version && self.group.node().role() == Role::Leader {
            self.group.propose_version(self.clock(now));
        }
    }

    /// Responds to the inquiry of the replica `theirs` on the host `from`.
    pub(super) fn on_inquiry(&mut self, from: NodeId, theirs: Incarnation, io: &mut Io<'_>) {
        let report = self.report(io);
        io.signal(from, self.id, GroupSignal::Report(theirs, report));
        let Entrance::Inquiring(inquiry) = &self.entrance else { return };
        // The other replica may have been opened since this one has asked.
        let is_outdated =
            matches!(inquiry.reports.get(&from), None | Some(Report::Nothing | Report::Unopened));
        if is_outdated && inquiry.rounds > 0 {
            io.signal(from, self.id, GroupSignal::Inquiry(self.group.incarnation()));
        }
        self.on_activity(io);
    }

    /// Tells the empty replica on the host `to` which types this replica has.
    pub(super) fn state_schema(&self, to: NodeId, io: &mut Io<'_>) {
        io.signal(to, self.id, GroupSignal::Schema(self.group.stated_schema()));
    }

    /// Stops a replica that is not a member yet, if it would misread the replica on the host `from`.
    pub(super) fn on_schema(&mut self, from: NodeId, theirs: &[u8]) {
        if !matches!(self.entrance, Entrance::Done)
            && let Some(conflict) = self.group.peer_conflict(theirs)
        {
            self.entrance = Entrance::Barred(Box::new(Error::Config(format!(
                "the group `{}` has incompatible types on {from}: {conflict}; open it with the \
                 same state machine on all hosts",
                self.config.name
            ))));
        }
    }

    /// Returns whether the replica may accept a message from `from`. If it must first compare their
    /// types, it asks for them, and the sender repeats its message.
    pub(super) fn admits_message(&self, from: NodeId, io: &mut Io<'_>) -> bool {
        if matches!(self.entrance, Entrance::Waiting) {
            io.signal(from, self.id, GroupSignal::Inquiry(self.group.incarnation()));
        }
        !matches!(self.entrance, Entrance::Waiting | Entrance::Barred(_))
    }

    pub(super) fn on_report(&mut self, from: NodeId, asker: Incarnation, report: Report) {
        if asker != self.group.incarnation() {
            return;
        }
        match &mut self.entrance {
            Entrance::Inquiring(inquiry) => _ = inquiry.reports.insert(from, report),
            // A host states its schema before it reports, unless its release has no schemas.
            Entrance::Waiting => self.entrance = Entrance::Done,
            _ => {}
        }
    }

    fn report(&self, io: &Io<'_>) -> Report {
        let node = self.group.node();
        let configuration = node.configuration_in_force_ref();
        if configuration.is_blank() {
            let Intent { me: (_, incarnation), members, settings, .. } = self.intent(io);
            return match (&self.entrance, self.config.start) {
                _ if node.term() > Term::ZERO => Report::Established,
                (Entrance::Inquiring(_), Start::Bootstrap) if !io.shared.is_repaired => {
                    Report::Creating { incarnation, members, settings }
                }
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
        let (me, members) = ((NodeId(1), Incarnation(10)), (1..=3).map(NodeId).collect());
        let intent = Intent { me, members, settings: Bytes::new(), has_quorum_of_hosts: true };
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
