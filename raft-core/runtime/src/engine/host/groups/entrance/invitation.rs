//! How an empty replica is invited to a group that exists, and enters the group's row.

use raft_core::{Incarnation, NodeId, Role};

use super::{Entrance, names};
use crate::engine::{
    Start,
    catalogue::{Change, Phase, Row},
    host::groups::{Io, joining::Joining, member::Member},
    network::{
        frame::Seat,
        routed::{GroupSignal, Invitation},
    },
};

impl Member {
    /// Asks for an invitation to the existing group, and commits this replica to its row.
    pub(super) fn enter_row(&mut self, row: &Row, io: &mut Io<'_>) {
        let me = io.hosts.id();
        let incarnation = self.replica.incarnation();
        let Entrance::Outside(application) = &mut self.entrance else { return };

        let is_initial = matches!(
            &row.phase,
            Phase::Live { initial, .. } if initial.contains(&(me, incarnation))
        );
        let request = application.early_request.as_ref();
        let is_asked = request.is_some_and(|request| {
            request.to_incarnation == incarnation
                && row.may_elect_without_initial(request.from, request.cluster)
        });
        let is_listed = row.holder(me, incarnation).is_some();
        application.may_vote = is_initial || is_asked && is_listed;

        let invitation = application.invitation_to(row);
        application.invitation = invitation;

        if let Some((invitation, holder)) = invitation.zip(row.holder(me, incarnation)) {
            self.entrance = Entrance::Admitted(invitation.cluster, holder.claim.map(Joining::new));
            return;
        }

        if let Some(invitation) = invitation {
            let claim = self.claim(row, &invitation);
            if claim.is_none() && invitation.listed.is_none() {
                self.pause_application();
                return;
            }
            let change = Change::Enter { generation: row.generation, incarnation, claim };
            io.shared.registrar.submit(self.id, change);
        } else if is_asked && !is_listed {
            let change = Change::Enter { generation: row.generation, incarnation, claim: None };
            io.shared.registrar.submit(self.id, change);
        } else if self.config.start == Start::Wait && !row.needs(me) {
            self.pause_application();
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

    /// On the leader, invites the empty replica `applicant` on the host `from`.
    pub(in crate::engine::host::groups) fn on_application(
        &self,
        from: NodeId,
        applicant: Incarnation,
        io: &mut Io<'_>,
    ) {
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

    pub(in crate::engine::host::groups) fn on_invitation(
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
}
