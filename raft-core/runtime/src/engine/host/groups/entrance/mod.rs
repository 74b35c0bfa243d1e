//! How an empty replica becomes a member.
//!
//! | the group's row | the replica |
//! |---|---|
//! | is missing or `Creating` | offers itself to the catalogue if it is to be an initial member, and excuses the others that are down |
//! | names it as an initial member | bootstraps the group |
//! | has no initial members, and a candidate asks this replica | enters the row, and votes |
//! | is `Live` otherwise | gets an invitation from the leader, enters the row, and claims a role |
//!
//! The replica accepts no message before the row lists it. Its incarnation is durable before it is
//! announced, so a replica that has lost its data can never vote in place of its predecessor.

mod creation;
mod invitation;

use raft_core::{ClusterId, Envelope, Instant, Lifecycle, Message, Node, NodeId};

use super::{
    Io, joining::Joining, member::Member, registrar::Mode, restore::Restaging, rounds::Rounds,
    types::Verdicts,
};
use crate::{
    Error, GroupConfig, Result,
    engine::{
        Decision, Start,
        catalogue::{Phase, Row},
        host::lifecycle::restored_position::start_position,
        network::{
            frame::Seat,
            routed::{GroupSignal, Invitation},
        },
    },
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
            return Self::Outside(Box::default());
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
    fn seed(&self) -> Option<&Seed> {
        self.seed.as_deref()?.as_ref().ok()?.as_ref()
    }

    pub(super) fn take_seed(&mut self) -> Option<Seed> {
        self.seed.take()?.ok()?
    }

    pub(super) fn advance_entrance(&mut self, io: &mut Io<'_>) -> Result<()> {
        self.follow_data();
        if matches!(self.entrance, Entrance::Outside(_)) && io.shared.registrar.has_catalogue() {
            self.advance_application(io)?;
        }

        if let Entrance::Barred(error) = &self.entrance {
            io.outbox.decide_in(&self.config.name, Decision::ReplicaBarred);
            return Err(Error::clone(error));
        }

        self.advance_joining(io);
        Ok(())
    }

    /// Moves the replica to the entrance that fits its data.
    fn follow_data(&mut self) {
        let is_blank = self.replica.is_blank();
        self.entrance = match &mut self.entrance {
            Entrance::Admitted(_, joining) if !is_blank => {
                joining.take().map_or(Entrance::Done, Entrance::Joining)
            }
            Entrance::Done | Entrance::Joining(_) if is_blank => Entrance::Outside(Box::default()),
            _ => return,
        };
    }

    /// Takes the next step of a replica that is outside.
    fn advance_application(&mut self, io: &mut Io<'_>) -> Result<()> {
        if self.restaging != Restaging::Idle {
            self.pause_application();
            return Ok(());
        }

        let me = io.hosts.id();
        let incarnation = self.replica.incarnation();
        let row = io.shared.registrar.row(self.id);
        if self.config.is_placed && !row.as_ref().is_some_and(|row| row.expects(me)) {
            // The row decides about a replica that it lists.
            self.is_unwanted = io.shared.registrar.mode == Mode::Current
                && row.is_none_or(|row| !row.holders.contains_key(&me));
            self.pause_application();
            return Ok(());
        }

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
                if let Some(seed) = self.seed().filter(|_| backup_id.is_some())
                    && let Some(earliest) = seed.earliest
                    && let start = start_position(earliest, initial.iter().map(|(_, disk)| *disk))
                    && start != seed.bootstrap.position
                {
                    self.restaging = Restaging::Due(start);
                    return Ok(());
                }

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

                self.offer_creation(row.as_ref(), io)
            }
        }
    }

    /// Stops the timer of a replica that waits for an operator or for its own disk.
    fn pause_application(&mut self) {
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
            io.outbox
                .decide_in(&self.config.name, Decision::ReplicaWaits { obstacle: obstacle.into() });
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

    /// Returns whether the replica may accept parts of a snapshot.
    pub(super) fn admits_data(&self) -> bool {
        match self.entrance {
            Entrance::Outside(_) | Entrance::Barred(_) => false,
            // Until a message of the leader has set the cluster id, the node would also accept a delayed
            // snapshot of a deleted group.
            Entrance::Admitted(cluster, _) => self.replica.node().origin().cluster == cluster,
            Entrance::Done | Entrance::Joining(_) => true,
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
                if envelope.to_incarnation == incarnation {
                    // Only a replica that is awake enters the row.
                    self.on_activity(io);
                }
            }
            (Entrance::Outside(application), _) if application.invitation.is_none() => {
                io.signal(envelope.from, self.id, GroupSignal::Application(incarnation));
            }
            (Entrance::Admitted(cluster, _), _) => return envelope.cluster == *cluster,
            _ => {}
        }

        self.admits_data()
    }
}

fn names<'a>(hosts: impl Iterator<Item = &'a NodeId>) -> String {
    hosts.map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
