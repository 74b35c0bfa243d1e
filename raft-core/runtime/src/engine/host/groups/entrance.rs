//! How an empty replica becomes a member.
//!
//! | the group's row | the replica |
//! |---|---|
//! | is missing or `Creating` | offers itself to the catalogue, if it is to be an initial member |
//! | names it as an initial member | bootstraps the group |
//! | is `Live` otherwise | gets an invitation from the leader, enters the row, and claims a role |
//!
//! The replica accepts no message before the row lists it. Its incarnation is durable before it is
//! announced, so a replica that has lost its data can never vote in place of its predecessor.

use std::collections::BTreeSet;

use raft_core::{
    Bootstrap, ClusterId, Configuration, Envelope, Incarnation, Input, Instant, Lifecycle, Message,
    Node, NodeId, Role, Term,
};

use super::{
    Io, inquiry::Inquiry, joining::Joining, member::Member, registrar::Mode, rounds::Rounds,
    types::Verdicts,
};
use crate::{
    Error, GroupConfig, Result,
    engine::{
        Defence, Level, Start,
        catalogue::{Change, Phase, Plan, Row},
        network::{
            frame::Seat,
            routed::{GroupSignal, Invitation},
        },
    },
    schema,
    store::Seed,
};

pub(super) enum Entrance {
    /// The replica asks for no role: it is a member, has been removed, or waits for an operator.
    Done,
    /// The replica is empty, and accepts at most requests for its vote.
    Outside(Box<Application>),
    /// The replica is empty, and accepts messages of this cluster id. It then claims the role, if any.
    Admitted(ClusterId, Option<Joining>),
    Joining(Joining),
    /// Without a catalogue: the replica waits for an operator, and has not compared its types with
    /// those of a member yet.
    Waiting,
    /// Without a catalogue: the replica asks the other hosts whether the group exists.
    Inquiring(Inquiry),
    /// The replica must not become a member, and stops with this error.
    Barred(Box<Error>),
}

#[derive(Default)]
pub(super) struct Application {
    /// `None` while the replica waits for nothing but a change of its row or a message.
    rounds: Option<Rounds>,
    invitation: Option<Invitation>,
    /// Why the replica would misread the sender of `invitation`, if it would.
    conflict: Option<Error>,
    pub(super) verdicts: Verdicts,
    /// The latest request for a vote or pre-vote that the replica could not accept yet.
    early_request: Option<Envelope>,
    /// Whether the replica has asked to join before a restart.
    was_joining: bool,
    /// Whether the replica is an initial member that cannot bootstrap. The first leader may need its vote.
    may_vote: bool,
}

impl Application {
    /// Returns the invitation, unless a deletion or a recovery in `row` has ended its sender's history.
    fn invitation_to(&self, row: &Row) -> Option<Invitation> {
        self.invitation.filter(|invitation| {
            invitation.generation == row.generation && row.may_have_cluster(invitation.cluster)
        })
    }
}

impl Entrance {
    /// `claim` is the role that the replica has claimed and not got before it was closed.
    pub(super) fn new(node: &Node, config: &GroupConfig, claim: Option<Seat>) -> Self {
        if node.configuration_in_force_ref().is_blank() {
            let was_joining = claim.is_some();
            return Self::Outside(Box::new(Application { was_joining, ..Application::default() }));
        }

        // The replica may have received its predecessor's data before it has asked to join.
        let is_successor =
            node.lifecycle() == Lifecycle::Quarantined && config.start != Start::Wait;
        match claim.or(is_successor.then_some(Seat::VOTER)) {
            Some(seat) => Self::Joining(Joining::new(seat)),
            None => Self::Done,
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Outside(application) => application.rounds.as_ref().map(Rounds::next_at),
            Self::Inquiring(inquiry) => Some(inquiry.rounds.next_at()),
            _ => self.joining().map(|joining| joining.ask_at),
        }
    }

    pub(super) const fn joining(&self) -> Option<&Joining> {
        match self {
            Self::Joining(joining) | Self::Admitted(_, Some(joining)) => Some(joining),
            _ => None,
        }
    }

    /// Returns whether the replica needs no timer in order to become a member.
    pub(super) fn is_passive(&self) -> bool {
        !matches!(self, Self::Barred(_)) && self.deadline().is_none()
    }
}

impl Member {
    /// Returns the group that this replica would create.
    pub(super) fn plan(&self, io: &Io<'_>) -> Plan {
        let row = io.shared.registrar.row(self.id);
        let voters = || io.hosts.configuration_in_force_ref().voters().to_vec();
        let proposed = || Some(row.as_ref()?.members_listed_with(io.hosts.id())?.to_vec());
        let mut members = self.config.members.clone().or_else(proposed).unwrap_or_else(voters);
        members.sort_unstable();

        // The reservation may have been deleted since the replica was opened.
        let is_reserved = row.as_ref().is_some_and(Row::is_reserved);
        let seed = self.seed().filter(|seed| is_reserved || !seed.is_archived);
        let settings = self.replica.node().options().settings().encode();
        let compatible = match &self.entrance {
            Entrance::Outside(application) => application.verdicts.compatible(),
            _ => BTreeSet::new(),
        };

        Plan {
            members,
            settings,
            backup_id: seed.map(|seed| seed.backup_id),
            is_explicit: self.config.members.is_some(),
            schema: schema::digest(&self.replica.group.stated_schema().as_ref()),
            compatible,
        }
    }

    fn seed(&self) -> Option<&Seed> {
        self.seed.as_deref()?.as_ref().ok()?.as_ref()
    }

    fn take_seed(&mut self) -> Option<Seed> {
        self.seed.take()?.ok()?
    }

    pub(super) fn advance_entrance(&mut self, io: &mut Io<'_>) -> Result<()> {
        self.follow_mode(io.shared.registrar.mode);
        match &self.entrance {
            Entrance::Outside(_) if io.shared.registrar.has_catalogue() => {
                self.advance_application(io)?
            }
            Entrance::Inquiring(_) => self.inquire(io)?,
            _ => {}
        }

        if let Entrance::Barred(error) = &self.entrance {
            io.outbox.note(Defence::ReplicaBarred);
            return Err(Error::clone(error));
        }

        self.advance_joining(io);
        Ok(())
    }

    /// Moves the replica to the entrance that fits its data and the cluster's `mode`.
    fn follow_mode(&mut self, mode: Mode) {
        let is_blank = self.replica.is_blank();
        self.entrance = match (&mut self.entrance, mode) {
            (Entrance::Admitted(_, joining), _) if !is_blank => {
                joining.take().map_or(Entrance::Done, Entrance::Joining)
            }
            // Without a catalogue, a leader also sends data to a replica that it takes for a lost one.
            (Entrance::Inquiring(_), _) if !is_blank => {
                Entrance::Joining(Joining::new(Seat::VOTER))
            }
            (Entrance::Outside(application), Mode::Legacy) => match self.config.start {
                Start::Wait => Entrance::Waiting,
                Start::Bootstrap if !application.was_joining => {
                    Entrance::Inquiring(Inquiry::default())
                }
                _ => Entrance::Joining(Joining::new(Seat::VOTER)),
            },
            (Entrance::Outside(_) | Entrance::Admitted(..) | Entrance::Barred(_), _) => return,
            (_, Mode::Stale | Mode::Current) if is_blank => Entrance::Outside(Box::default()),
            _ => return,
        };
    }

    /// Takes the next step of a replica that is outside, in a cluster with a catalogue.
    fn advance_application(&mut self, io: &mut Io<'_>) -> Result<()> {
        let me = io.hosts.id();
        let incarnation = self.replica.incarnation();
        let row = io.shared.registrar.row(self.id);

        if let Entrance::Outside(application) = &mut self.entrance
            && let Some(row) = row.as_ref().filter(|row| row.is_live())
            && application.invitation_to(row).is_some()
            && let Some(conflict) = application.conflict.take()
        {
            self.entrance = Entrance::Barred(Box::new(conflict));
            return Ok(());
        }

        match &row {
            Some(row) if row.name != self.config.name => Err(Error::Config(format!(
                "the groups `{}` and `{}` have the same id; rename one",
                self.config.name, row.name
            ))),
            // An initial member that no longer has the backup gets the data from the leader, as does
            // one that has voted meanwhile, or whose types have changed and may be incompatible.
            Some(row @ Row { phase: Phase::Live { initial, .. }, backup_id, .. })
                if initial.contains(&(me, incarnation))
                    && self.hosts_to_compare(row, io).is_empty()
                    && self.replica.node().origin().cluster == ClusterId(0)
                    && backup_id
                        .is_none_or(|id| self.seed().is_some_and(|seed| seed.backup_id == id)) =>
            {
                let seed = match backup_id {
                    Some(_) => self.take_seed(),
                    None => None,
                };
                self.create(initial.clone(), seed, io)
            }
            Some(row) if row.is_live() => {
                self.enter_row(row, io);
                Ok(())
            }
            // A stale copy of the catalogue may lack the row of a group that needs no backup.
            _ if io.shared.registrar.mode != Mode::Current => Ok(()),
            _ => {
                if let Some(Err(error)) = self.seed.as_deref() {
                    return Err(error.clone());
                } else if self.config.backup.is_some()
                    && self.seed().is_some()
                    && self.plan(io).backup_id.is_none()
                {
                    let reason =
                        "the restored group has been deleted; open it again to use your backup";
                    return Err(Error::Declined(reason.into()));
                }

                self.offer_creation(row.as_ref(), io);
                Ok(())
            }
        }
    }

    fn offer_creation(&mut self, row: Option<&Row>, io: &mut Io<'_>) {
        let me = io.hosts.id();
        let incarnation = self.replica.incarnation();
        let plan = self.plan(io);
        let Entrance::Outside(application) = &self.entrance else { return };
        let obstacle = match self.config.start {
            Start::Bootstrap => obstacle_to_creation(row, &plan, &application.verdicts, io),
            Start::Join => "the group does not exist, and this replica only joins it".into(),
            Start::Wait => {
                self.wait_for_operator();
                return;
            }
        };

        let is_offered = row.is_some_and(|row| match &row.phase {
            Phase::Creating(plans) => {
                plans.get(&me) == Some(&plan) && row.holder(me, incarnation).is_some()
            }
            _ => false,
        });
        let is_new_round = self.begin_round(&obstacle, io);
        let is_deleted = row.is_some_and(|row| row.phase == Phase::Deleted && !row.has_ended());
        let is_possible =
            !is_deleted && io.shared.registrar.read(|catalogue| catalogue.is_complete());

        if self.config.start != Start::Bootstrap || !plan.members.contains(&me) {
            return;
        }

        if is_new_round && let Some(row) = row {
            self.ask_for_schemas(&self.hosts_to_compare(row, io), io);
        }

        // The removal of a host can end the wait without any change of the catalogue.
        if !is_offered && (is_possible || is_new_round) {
            let name = self.config.name.clone();
            io.shared.registrar.submit(self.id, Change::Create { name, incarnation, plan });
        }
    }

    /// Asks for an invitation to the existing group, and commits this replica to its row.
    fn enter_row(&mut self, row: &Row, io: &mut Io<'_>) {
        let me = io.hosts.id();
        let incarnation = self.replica.incarnation();
        let Entrance::Outside(application) = &mut self.entrance else { return };

        let is_initial = matches!(
            &row.phase,
            Phase::Live { initial, .. } if initial.contains(&(me, incarnation))
        );
        application.may_vote = is_initial;
        let invitation = application.invitation_to(row);
        application.invitation = invitation;

        if let Some((invitation, holder)) = invitation.zip(row.holder(me, incarnation)) {
            self.entrance = Entrance::Admitted(invitation.cluster, holder.claim.map(Joining::new));
            return;
        }

        if let Some(invitation) = invitation {
            let claim = self.claim(row, &invitation);
            if claim.is_none() && invitation.listed.is_none() {
                self.wait_for_operator();
                return;
            }
            let change = Change::Enter { generation: row.generation, incarnation, claim };
            io.shared.registrar.submit(self.id, change);
        } else if self.config.start == Start::Wait && !row.needs(me) {
            self.wait_for_operator();
            return;
        }

        let to_compare = if is_initial { self.hosts_to_compare(row, io) } else { Vec::new() };
        let obstacle = match invitation {
            Some(_) => "the hosts have no quorum, or know a later replica on this host".into(),
            None if !to_compare.is_empty() => format!(
                "its types have changed since the creation, and {} must show compatible ones. Open \
                 the group there, or remove those hosts if they are lost",
                names(to_compare.iter())
            ),
            None => format!(
                "the group exists on {}, but no leader responds. Open it there, or call \
                 `Runtime::delete_group` if its data is lost",
                names(row.holders.keys())
            ),
        };
        if self.begin_round(&obstacle, io) && invitation.is_none() {
            for host in row.holders.keys() {
                io.signal(*host, self.id, GroupSignal::Application(incarnation));
            }
            self.ask_for_schemas(&to_compare, io);
        }
    }

    /// Returns the role for which this replica is to ask.
    fn claim(&self, row: &Row, invitation: &Invitation) -> Option<Seat> {
        let holder = row.holders.get(&self.replica.node().id());
        let is_successor = holder.is_some();
        let waits = self.config.start == Start::Wait;

        match (holder.and_then(|holder| holder.claim), invitation.listed) {
            (Some(unfinished), _) => Some(unfinished),
            (None, Some((listed, _))) if waits && listed == self.replica.incarnation() => None,
            (None, Some((_, seat))) if waits || is_successor => Some(seat),
            (None, Some((_, seat))) => Some(Seat { is_voter: true, ..seat }),
            (None, None) => (!waits).then_some(Seat::VOTER),
        }
    }

    /// Stops the timer of a replica that waits for an operator.
    fn wait_for_operator(&mut self) {
        if let Entrance::Outside(application) = &mut self.entrance {
            application.rounds = None;
            application.invitation = None;
        }
    }

    /// Begins a round of requests if one is due, and returns whether it did. Logs `obstacle` if the
    /// wait has become long.
    fn begin_round(&mut self, obstacle: &str, io: &mut Io<'_>) -> bool {
        let Entrance::Outside(application) = &mut self.entrance else { return false };
        let rounds = application.rounds.get_or_insert_default();
        let is_due = rounds.begin(io.now, &io.shared.options);

        if is_due && rounds.is_time_to_warn() {
            let line = format!("this replica is not a member yet, because {obstacle}");
            io.log(Level::Warn, &self.config.name, &line);
        }
        is_due
    }

    /// Makes a replica that is outside act on its changed row immediately.
    pub(super) fn restart_application(&mut self, io: &mut Io<'_>) {
        if let Entrance::Outside(application) = &mut self.entrance {
            application.rounds = None;
        }
        if self.replica.is_blank() && self.has_woken() {
            self.on_activity(io);
        }
    }

    /// Bootstraps the group with these initial members, and with the data of `seed` if there is one.
    pub(super) fn create(
        &mut self,
        members: Vec<(NodeId, Incarnation)>,
        seed: Option<Seed>,
        io: &mut Io<'_>,
    ) -> Result<()> {
        let failed = |reason: String| Error::Halted(format!("cannot create the group: {reason}"));
        // Without a list, the group's id selects the first leader, which spreads the leaders evenly.
        let by_id = members.get(self.id.0 as usize % members.len().max(1)).map(|(node, _)| *node);
        let first = self.config.members.as_ref().map_or(by_id, |list| list.first().copied());
        let members =
            Configuration::with_lives(members).map_err(|error| failed(error.to_string()))?;

        let bootstrap = match seed {
            Some(seed) => Bootstrap { configuration: members, ..seed.bootstrap },
            None => Bootstrap::new(members),
        };

        let earlier = std::mem::replace(&mut self.entrance, Entrance::Done);
        if io.shared.starts_at_newest_version {
            self.initial_version = self.replica.group.version();
        }

        let has_bootstrapped =
            self.replica.bootstrap(io.now, bootstrap).map_err(|error| failed(error.to_string()))?;
        if has_bootstrapped && first == Some(io.hosts.id()) {
            self.replica.step(io.now, Input::Campaign { min_term: Term::ZERO });
        }

        if let Entrance::Outside(application) = earlier
            && let Some(request) = application.early_request
        {
            self.on_message(request, io);
        }
        Ok(())
    }

    /// On the leader, invites the empty replica `applicant` on the host `from`.
    pub(super) fn on_application(&self, from: NodeId, applicant: Incarnation, io: &mut Io<'_>) {
        let node = self.replica.node();
        let Some(row) = io.shared.registrar.row(self.id) else { return };
        // A replica that the row does not list may be left over from an earlier generation.
        let is_listed = row.holder(node.id(), self.replica.incarnation()).is_some();
        if !is_listed || node.role() != Role::Leader {
            return;
        }

        let configuration = node.configuration_in_force_ref();
        let invitation = Invitation {
            applicant,
            generation: row.generation,
            cluster: node.origin().cluster,
            listed: Seat::of(from, configuration)
                .map(|seat| (configuration.incarnation(from), seat)),
        };
        let schema = self.replica.group.stated_schema();
        io.signal(from, self.id, GroupSignal::Invitation(invitation, schema));
    }

    pub(super) fn on_invitation(
        &mut self,
        from: NodeId,
        invitation: Invitation,
        schema: &[u8],
        io: &mut Io<'_>,
    ) {
        let is_outside = matches!(self.entrance, Entrance::Outside(_));
        if !is_outside || invitation.applicant != self.replica.incarnation() {
            return;
        }

        let conflict = self.conflict_with(from, schema);
        if let Entrance::Outside(application) = &mut self.entrance {
            application.invitation = Some(invitation);
            application.conflict = conflict;
            self.on_activity(io);
        }
    }

    /// Returns whether the replica may accept parts of a snapshot.
    pub(super) fn admits_data(&self) -> bool {
        match self.entrance {
            Entrance::Outside(_) | Entrance::Waiting | Entrance::Barred(_) => false,
            // Until a message of the leader has set the cluster id, the node would also accept a delayed
            // snapshot of a deleted group.
            Entrance::Admitted(cluster, _) => self.replica.node().origin().cluster == cluster,
            Entrance::Done | Entrance::Joining(_) | Entrance::Inquiring(_) => true,
        }
    }

    /// Returns whether the replica may accept `envelope`. If it may not do so yet, it may ask the sender
    /// for what it lacks, and the sender repeats its message.
    pub(super) fn admits_message(&mut self, envelope: &Envelope, io: &mut Io<'_>) -> bool {
        let incarnation = self.replica.incarnation();

        match (&mut self.entrance, &envelope.message) {
            (Entrance::Outside(application), Message::PreVote(_) | Message::RequestVote(_)) => {
                if application.may_vote && envelope.to_incarnation == incarnation {
                    return true;
                }
                application.early_request = Some(envelope.clone());
            }
            // After a vote, the replica could no longer bootstrap.
            (Entrance::Inquiring(_), Message::PreVote(_) | Message::RequestVote(_)) => {
                return false;
            }
            (Entrance::Outside(application), _) if application.invitation.is_none() => {
                io.signal(envelope.from, self.id, GroupSignal::Application(incarnation));
            }
            (Entrance::Waiting, _) => {
                io.signal(envelope.from, self.id, GroupSignal::Inquiry(incarnation));
            }
            (Entrance::Admitted(cluster, _), _) => return envelope.cluster == *cluster,
            _ => {}
        }

        self.admits_data()
    }
}

/// Describes why the group of `row` is not created with `plan` yet.
fn obstacle_to_creation(
    row: Option<&Row>,
    plan: &Plan,
    verdicts: &Verdicts,
    io: &Io<'_>,
) -> String {
    let me = io.hosts.id();
    let hosts = io.hosts.configuration_in_force_ref().members();
    let is_unregistered =
        |host: &&NodeId| !io.shared.registrar.read(|catalogue| catalogue.has_registered(**host));
    if let Some(host) = plan.members.iter().find(|host| !hosts.contains(host)) {
        return format!("its initial member {host} is not in the cluster of hosts");
    } else if !plan.members.contains(&me) {
        return format!("{me} is not a voting host");
    } else if let Some(host) = hosts.iter().find(is_unregistered) {
        return format!("{host} has not registered its replicas; start that host or remove it");
    }

    let plans = match row {
        Some(row) if row.is_reserved() && row.backup_id != plan.backup_id => {
            return "the group must be created from the restored backup, which this host lacks"
                .into();
        }
        Some(Row { phase: Phase::Creating(plans), .. }) if plans.contains_key(&me) => plans,
        Some(Row { phase: Phase::Deleted, holders, .. }) => {
            let hosts = names(holders.keys());
            return format!("the deleted group is still on {hosts}; start or remove those hosts");
        }
        _ => return "the hosts have no quorum".into(),
    };

    let difference = |host: &NodeId| match plans.get(host) {
        None => Some(format!("{host} has not opened the group for creation")),
        Some(other) if other.members != plan.members => {
            Some(format!("{host} has other members for it"))
        }
        Some(other) if other.settings != plan.settings => {
            Some(format!("{host} has other timeouts or limits"))
        }
        Some(other) if !plan.accepts_types_of(other) => {
            Some(match verdicts.conflict(other.schema) {
                Some(conflict) => format!("{host} has incompatible types: {conflict}"),
                None => format!("{host} has other types, and does not respond with them"),
            })
        }
        Some(other) if !other.accepts_types_of(plan) => {
            Some(format!("{host} has not accepted the types of this host"))
        }
        Some(other) if other.backup_id != plan.backup_id => {
            Some(format!("{host} has another backup or none"))
        }
        Some(_) => None,
    };
    plan.members.iter().find_map(difference).unwrap_or_else(|| "the hosts have no quorum".into())
}

fn names<'a>(hosts: impl Iterator<Item = &'a NodeId>) -> String {
    hosts.map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
