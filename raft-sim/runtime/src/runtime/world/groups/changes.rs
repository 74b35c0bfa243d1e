//! The operator's procedures for a named group: adding a learner, moving
//! a replica, and deleting the group in order to create it again. Each call is repeated until it
//! succeeds, and a group has one procedure at a time.

use raft_core::NodeId;

use super::{
    super::{World, help::delete_if_listed},
    CHOOSE_LAYOUT, GROUPS, Group, GroupView, Groups,
    layout::{Layout, Pool},
    operator_call::OperatorCall,
};
use crate::{
    fault::fates::Fates,
    oracle::{About, InGroup},
    runtime::Application,
};

/// The exclusive limit on the time for which a replica is kept closed, in rounds of an election.
const CLOSED_ROUNDS_MAX: u64 = 40;

/// The step that the operator takes for a group. The numbers are hosts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::runtime::world) enum Stage {
    Serving,
    AddingLearner(usize),
    /// The first step of a move, in which the new replica asks to become a voter.
    Joining {
        from: usize,
        to: usize,
    },
    Removing(usize),
    /// The last step of a move, in which the old host deletes its replica.
    Clearing(usize),
    /// The empty replicas are closed, because they would create the group again after its deletion.
    Closing(Deletion),
    Deleting(Deletion),
}

impl Stage {
    /// Returns whether this step is part of deleting the group.
    pub(super) const fn is_deletion(self) -> bool {
        matches!(self, Self::Closing(_) | Self::Deleting(_))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::runtime::world) enum Deletion {
    /// With `Runtime::delete_group`.
    Everywhere,
    /// With `Runtime::delete` on each member.
    OneByOne,
    /// With `Runtime::delete_group`, but only if `OneByOne` has left the group in the catalogue.
    IfListed,
}

impl Deletion {
    pub(super) const fn of(word: u64) -> Self {
        if word.is_multiple_of(3) { Self::OneByOne } else { Self::Everywhere }
    }
}

impl Groups {
    /// Marks each deletion that depends on a host that leaves the cluster.
    pub(super) fn note_leaving_hosts(&mut self) {
        for group in &mut self.all {
            let mut leftovers = group.hosts_with_leftovers().into_iter();
            group.has_lost_host |=
                group.stage.is_deletion() && leftovers.any(|host| !self.pool.hosts.contains(&host));
        }
    }
}

impl GroupView<'_> {
    /// Returns a learner whose replica the operator has deleted, and that is no longer a member.
    pub(in crate::runtime::world) fn deleted_learner(&self) -> Option<usize> {
        let group = self.group;
        let (_, members) = group.committed.as_ref()?;
        let is_waiting = |host: &usize| {
            group.places[*host].has_given_up_role && !members.is_member(self.servers[*host].id)
        };
        group.layout.learners.iter().copied().find(is_waiting)
    }

    /// Returns a host that can get a replica of the group.
    fn free_host(&self, word: u64) -> Option<usize> {
        let group = self.group;
        let is_free = |host: &usize| {
            !group.layout.has_member(*host)
                && !group.layout.former.contains(host)
                && group.places[*host].leftover.is_none()
        };

        let free: Vec<_> = self.pool.hosts.iter().copied().filter(is_free).collect();
        Some(free[word.checked_rem(free.len() as u64)? as usize])
    }

    /// Returns whether the committed configuration gives the replica on `host` a vote.
    fn has_joined(&self, host: usize) -> bool {
        let group = self.group;
        let id = self.servers[host].id;
        let Some((_, configuration)) = &group.committed else { return false };
        let Some(replica) = group.places[host].replica else { return false };
        configuration.is_voter(id) && configuration.incarnation(id) == replica.incarnation
    }

    /// Returns a former member that the group lists again. That happens if the removal has hit a lost
    /// replica, because its successor keeps asking for its role.
    pub(in crate::runtime::world) fn returned_member(&self) -> Option<usize> {
        let group = self.group;
        let (_, configuration) = group.committed.as_ref()?;
        let is_listed = |host: &usize| configuration.is_member(NodeId(*host as u64 + 1));
        group.layout.former.iter().copied().find(is_listed)
    }

    /// Returns whether a replica that would create or join the group may be open and empty.
    fn may_have_applicant(&self) -> bool {
        (0..self.servers.len()).any(|host| {
            matches!(self.opening(host), Some(super::Opening::Member(_)))
                && self.may_start_empty(host)
        })
    }

    /// Returns whether the group's procedure deletes the replica on `host`.
    fn must_delete(&self, host: usize) -> bool {
        let group = self.group;
        match group.places[host].leftover {
            Some(_) => group.stage == Stage::Deleting(Deletion::OneByOne),
            None => group.stage == Stage::Clearing(host),
        }
    }

    /// Returns whether the replica on `host` can never serve again, and holds no data that is needed.
    pub(in crate::runtime::world) fn is_replica_useless(&self, host: usize) -> bool {
        let group = self.group;
        let place = &group.places[host];
        match place.leftover {
            // After `delete_group`, a host must delete a replica with data by itself.
            Some(generation) => {
                let is_useless = place.is_broken || self.is_replica_blank(host) == Some(true);
                generation < group.generation() && is_useless
            }
            None => place.is_broken && self.leader().is_some() && !self.is_lost(),
        }
    }
}

impl Group {
    /// Starts to delete the current generation, whose replicas thereby become leftovers.
    fn begin_deletion(&mut self, deletion: Deletion) {
        let generation = self.generation();
        let mut hosts = self.layout.members();
        if let Stage::Removing(host) | Stage::Clearing(host) = self.stage {
            hosts.push(host);
        }

        for host in hosts {
            self.places[host].leftover.get_or_insert(generation);
        }
        self.layout.voters.clear();
        self.layout.learners.clear();
        self.stage = Stage::Closing(deletion);
    }

    /// Starts the next generation of this group, which has the number `index`, on hosts from `pool`.
    fn begin_generation(&mut self, index: usize, pool: &Pool, fates: &Fates) {
        self.clusters.push(None);
        let key = ((self.generation() << 8) | index) as u64;
        let word = fates.choose(CHOOSE_LAYOUT, key, u64::MAX);

        self.layout = Layout::new(&self.name, pool, word);
        self.stage = Stage::Serving;
        self.committed = None;
        self.has_lost_replica = false;
        self.has_lost_host = false;
        self.lost_since = None;
        self.places.iter_mut().for_each(|place| place.replica = None);
    }
}

impl<A: Application> World<'_, A> {
    /// Begins a procedure or closes replicas for a while, as the random `word` selects.
    pub(super) fn begin_change(&mut self, word: u64) {
        let index = (word % GROUPS) as usize;
        let group = &self.groups.all[index];
        let kind = (word >> 8) % 8;
        if group.stage != Stage::Serving || group.committed.is_none() {
            return;
        }

        let voters = group.layout.voters.clone();
        let from = voters[(word >> 16) as usize % voters.len()];
        let to = self.group(index).free_host(word >> 24);
        match (kind, to) {
            (0, _) => self.close_temporarily(index, &[from], word >> 32),
            (1, _) => self.close_temporarily(index, &group.layout.members(), word >> 32),
            (2 | 3, Some(host)) => {
                let group = &mut self.groups.all[index];
                group.layout.learners.push(host);
                group.stage = Stage::AddingLearner(host);
            }
            (4 | 5, Some(to)) => {
                let group = &mut self.groups.all[index];
                group.layout.voters.push(to);
                group.stage = Stage::Joining { from, to };
            }
            (5.., _) => self.begin_deletion(index, Deletion::of(word >> 32)),
            _ => {}
        }
    }

    fn close_temporarily(&mut self, group: usize, hosts: &[usize], word: u64) {
        let until = self.now() + word % CLOSED_ROUNDS_MAX * self.sizes.round_ns;
        let name = self.groups.all[group].name.clone();

        for &host in hosts {
            let id = self.servers[host].id;
            self.begin_event("operator", host);
            self.note(|| {
                format!("{id} keeps group {name} closed for a while").about(&[&id, &InGroup(&name)])
            });
            self.groups.all[group].places[host].closed_until = until;
            self.close_group(group, host);
        }
    }

    pub(super) fn begin_deletion(&mut self, group: usize, deletion: Deletion) {
        let group = &mut self.groups.all[group];
        group.begin_deletion(deletion);

        let name = group.name.clone();
        self.groups.note_leaving_hosts();
        self.begin_event("operator", self.operator());
        self.note(|| {
            format!("the operator decides to delete group {name}").about(&[&InGroup(&name)])
        });
    }

    /// Takes the next step of the group's procedure, unless a call for it is pending.
    pub(super) fn advance_change(&mut self, index: usize) {
        let has_succeeded = OperatorCall::take_success(&mut self.groups.all[index].operator_call);
        let group = &self.groups.all[index];
        if group.operator_call.is_some() {
            return;
        }

        let has_leftovers =
            group.hosts_with_leftovers().into_iter().any(|host| !self.has_left(host));
        let next = match group.stage {
            Stage::Serving => self.correct_members(index),
            Stage::AddingLearner(_) if has_succeeded => Some(Stage::Serving),
            Stage::Joining { from, to } if self.group(index).has_joined(to) => {
                let layout = &mut self.groups.all[index].layout;
                layout.voters.retain(|host| *host != from);
                layout.former.push(from);
                Some(Stage::Removing(from))
            }
            Stage::Removing(host) if has_succeeded => Some(Stage::Clearing(host)),
            Stage::Closing(deletion) if !self.group(index).may_have_applicant() => {
                Some(Stage::Deleting(deletion))
            }
            Stage::Deleting(Deletion::Everywhere | Deletion::IfListed) if has_succeeded => {
                self.recreate(index);
                return;
            }
            Stage::Deleting(Deletion::OneByOne) if !has_leftovers && group.has_lost_host => {
                Some(Stage::Deleting(Deletion::IfListed))
            }
            Stage::Deleting(Deletion::OneByOne) if !has_leftovers => {
                self.recreate(index);
                return;
            }
            _ => None,
        };

        if let Some(next) = next {
            self.groups.all[index].stage = next;
        }
        self.groups.all[index].operator_call = self.start_step(index);
    }

    /// Returns whether the operator has asked for the removal of `host`, and that has taken effect.
    fn has_left(&self, host: usize) -> bool {
        let id = self.servers[host].id;
        let is_unlisted =
            self.cluster().settled_configuration().is_some_and(|members| !members.is_member(id));
        is_unlisted && !self.groups.pool.hosts.contains(&host)
    }

    /// Makes the operator's call for the group's stage, if the stage has one.
    fn start_step(&mut self, group: usize) -> Option<OperatorCall> {
        let operator = self.operator();
        let admin = self.group_caller(group, operator)?.handle.admin();
        let name = &self.groups.all[group].name;

        let (phrase, call) = match self.groups.all[group].stage {
            Stage::AddingLearner(host) => {
                let id = self.servers[host].id;
                (format!("add {id} to group {name} as a learner"), admin.add_learner(id))
            }
            Stage::Removing(host) => {
                let id = self.servers[host].id;
                (format!("remove {id} from group {name}"), admin.remove(id))
            }
            Stage::Deleting(Deletion::Everywhere) => {
                let call = self.group_clients(operator)?.runtime.delete_group(name);
                (format!("delete group {name}"), call)
            }
            Stage::Deleting(Deletion::IfListed) => {
                let runtime = self.group_clients(operator)?.runtime.clone();
                let name = name.clone();
                let task = |caller| delete_if_listed(caller, runtime, name);
                return Some(self.start_operator_task(operator, task));
            }
            _ => return None,
        };
        Some(self.start_operator_call(operator, phrase, call))
    }

    /// Lets the applications open the name of the deleted group on a new set of hosts.
    fn recreate(&mut self, index: usize) {
        let group = &mut self.groups.all[index];
        group.begin_generation(index, &self.groups.pool, &self.fates);

        let name = group.name.clone();
        let ids: Vec<_> = group.layout.voters.iter().map(|host| format!("n{}", host + 1)).collect();
        self.begin_event("operator", self.operator());
        self.note(|| {
            format!("group {name} is to be created again on {}", ids.join(", "))
                .about(&[&InGroup(&name)])
        });
    }

    /// Calls `Runtime::delete` on `host` until it succeeds, if its replica is to be deleted.
    pub(super) fn advance_deletion(&mut self, index: usize, host: usize) {
        let group = &mut self.groups.all[index];
        if OperatorCall::take_success(&mut group.places[host].deletion) {
            group.places[host].clear();
            if group.stage == Stage::Clearing(host) {
                group.stage = Stage::Serving;
            }
        }

        // A host that is being repaired does not know its replicas yet.
        let is_member =
            self.hosts[host].node().is_some_and(|node| node.can_vote() && node.commit().0 > 0);
        let is_ready = is_member && !self.servers[host].is_being_repaired;
        let is_pending = self.groups.all[index].places[host].deletion.is_some();
        if !is_ready || is_pending {
            return;
        }
        if !self.group(index).must_delete(host) && !self.give_up_replica(index, host) {
            return;
        }

        let Some(runtime) = self.group_clients(host).map(|clients| clients.runtime.clone()) else {
            return;
        };
        let group = &mut self.groups.all[index];
        if let Some(replica) = group.places[host].replica {
            group.doomed.push(replica.incarnation);
        }
        let call = runtime.delete(&group.name);
        let phrase = format!("delete its replica of group {}", group.name);
        self.groups.all[index].places[host].deletion =
            Some(self.start_operator_call(host, phrase, call));
    }
}
