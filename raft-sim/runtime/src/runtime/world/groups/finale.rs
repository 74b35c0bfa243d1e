//! The end of a run with named groups, after the trial of an idle group.
//!
//! 1. The operator prefers one host, which must then take over all groups in which it votes.
//! 2. That host is killed if the hosts keep their quorum, and the operator must be able to create a group.
//! 3. The host returns. It must join that group if it was chosen, and lead all its groups again.
//! 4. The operator deletes the group, and a call to it must report that it does not exist.

use std::collections::BTreeMap;

use raft_core::{Node, Options, Role};

use super::{
    super::{World, host_of},
    CHOOSE_TRIAL,
    tenant::{Errand, TENANT},
};
use crate::{
    oracle::{About, Phase, groups},
    runtime::Application,
    units::Ns,
};

/// The time at rest in which a host must have begun to ask for its leaderships, in rounds of an election.
const GRACE_ROUNDS: u64 = 4;
/// The number of voters that `Runtime::create_group` chooses.
const VOTERS: usize = 3;
/// The most requests that a replica makes for the leadership.
const REQUESTS_MAX: u32 = 4;

/// The requests for the leadership that each replica of the preferred host has used up. It makes no more
/// once it has led, even if an election deposes it later.
#[derive(Default)]
pub(super) struct Attempts(BTreeMap<String, u32>);

/// The numbers are the preferred host.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Finale {
    #[default]
    Due,
    Preferring(usize),
    /// The leaderships move. The time is that since which all groups have been at rest.
    Moving(usize, Option<Ns>),
    Creating(usize),
    Returning(usize, Option<Ns>),
    Deleting,
    Probing,
    Passed,
}

impl Finale {
    const fn prefers(self, wanted: usize) -> bool {
        matches!(
            self,
            Self::Preferring(host) | Self::Moving(host, _) | Self::Creating(host) | Self::Returning(host, _)
                if host == wanted
        )
    }
}

impl<A: Application> World<'_, A> {
    pub(in crate::runtime::world) fn on_leadership_requested(&mut self, host: usize, name: &str) {
        if self.groups.finale.prefers(host) {
            *self.groups.attempts.0.entry(name.to_owned()).or_default() += 1;
        }
    }

    /// Records the groups that `host` leads, if it is the preferred one.
    pub(super) fn observe_preferred(&mut self, host: usize) {
        if !self.groups.finale.prefers(host) {
            return;
        }

        let is_led = |name: &&str| {
            self.replica_named(name, host).is_some_and(|(node, _)| node.role() == Role::Leader)
        };
        let led: Vec<_> = self.all_names().filter(is_led).map(str::to_owned).collect();
        self.groups.attempts.0.extend(led.into_iter().map(|name| (name, REQUESTS_MAX)));
    }

    fn all_names(&self) -> impl Iterator<Item = &str> {
        self.groups.all.iter().map(|group| group.name.as_str()).chain([TENANT])
    }

    pub(super) fn advance_finale(&mut self) {
        let before = self.groups.finale;
        let has_succeeded = self.finish_errand().is_some();

        let next = match before {
            Finale::Due => self.host_to_prefer().map_or(Finale::Due, Finale::Preferring),
            Finale::Preferring(host) if has_succeeded => Finale::Moving(host, None),
            // Corruption that is found only now is a second failure.
            Finale::Moving(host, _) | Finale::Creating(host) | Finale::Returning(host, _)
                if self.may_be_disturbed(Some(host)) =>
            {
                self.start(host);
                Finale::Deleting
            }
            Finale::Moving(host, since) => match self.await_leaderships(host, since) {
                Err(since) => Finale::Moving(host, since),
                Ok(()) => {
                    self.kill_if_tolerated(host);
                    Finale::Creating(host)
                }
            },
            Finale::Creating(host) if has_succeeded => {
                self.start(host);
                Finale::Returning(host, None)
            }
            Finale::Returning(host, _) if !self.is_tenant_at_rest() => {
                Finale::Returning(host, None)
            }
            Finale::Returning(host, since) => match self.await_leaderships(host, since) {
                Err(since) => Finale::Returning(host, since),
                Ok(()) => Finale::Deleting,
            },
            Finale::Deleting if self.groups.tenant.is_gone() => Finale::Probing,
            Finale::Probing if has_succeeded => Finale::Passed,
            unchanged => unchanged,
        };

        self.groups.finale = next;
        if core::mem::discriminant(&next) != core::mem::discriminant(&before) {
            self.set_limit(Phase::Quiesce);
        }
        match next {
            Finale::Preferring(host) => self.start_errand(Errand::Prefer(self.servers[host].id)),
            Finale::Creating(_) => self.start_errand(Errand::Add),
            Finale::Deleting => self.start_errand(Errand::Delete),
            Finale::Probing => self.start_errand(Errand::Probe),
            _ => {}
        }
    }

    fn host_to_prefer(&self) -> Option<usize> {
        let voters = self.cluster().settled_configuration()?.voters();
        let nth = self.fates.choose(CHOOSE_TRIAL, 1, u64::MAX) % voters.len() as u64;
        Some(host_of(voters[nth as usize]))
    }

    /// Returns whether a server may yet fail or is being repaired, or the operator cannot reach the cluster
    /// without the host that is `down`.
    pub(super) fn may_be_disturbed(&self, down: Option<usize>) -> bool {
        self.servers.iter().any(|server| server.damage.is_some() || server.is_being_repaired)
            || down.is_some() && self.is_stranded(self.operator())
    }

    fn kill_if_tolerated(&mut self, host: usize) {
        let id = self.servers[host].id;
        let is_tolerated = self.cluster().settled_configuration().is_some_and(|hosts| {
            hosts.voters().iter().filter(|voter| !hosts.is_witness(**voter)).count() >= VOTERS
        });
        if is_tolerated {
            self.begin_event("operator", host);
            self.note(|| format!("{id}, which is the preferred host, is killed").about(&[&id]));
            self.kill(host, Ns::MAX);
            self.groups.attempts.0.clear();
        }
    }

    /// Returns the running replica of the group `name` on `host`, and whether it is idle.
    fn replica_named(&self, name: &str, host: usize) -> Option<(&Node, bool)> {
        self.cluster().processes.engine(host)?.group_node(name)
    }

    /// Returns whether the created group has all its voters, and they are idle.
    fn is_tenant_at_rest(&self) -> bool {
        let Some(hosts) = self.cluster().settled_configuration() else { return false };
        let mut members = hosts.members();
        members.retain(|host| !hosts.is_witness(*host));
        let voters = members.len().min(VOTERS);

        let is_at_rest = |(node, is_idle): &(&Node, bool)| {
            *is_idle && node.configuration_in_force_ref().voters().len() == voters
        };
        let replicas = members.iter().filter_map(|host| self.replica_named(TENANT, host_of(*host)));
        replicas.filter(is_at_rest).count() == voters
    }

    /// Succeeds once all groups are at rest, and `host` has taken over those that it is to lead. Otherwise returns the
    /// new value of `since`, which is the time since which they have been at rest.
    fn await_leaderships(&mut self, host: usize, since: Option<Ns>) -> Result<(), Option<Ns>> {
        if !self.cluster().are_groups_at_rest() || !self.cluster().has_converged() {
            return Err(None);
        }

        let is_unled = |name: &&str| {
            let may_ask = self.groups.attempts.0.get(*name).is_none_or(|used| *used < REQUESTS_MAX);
            may_ask
                && self.replica_named(name, host).is_some_and(|(node, _)| {
                    let may_lead = node.options().can_lead
                        && node.options().priority == Options::default().priority;
                    let is_voter = node.configuration_in_force_ref().is_voter(node.id());
                    may_lead && is_voter && node.role() != Role::Leader
                })
        };
        let unled = self.all_names().find(is_unled);

        let since = since.unwrap_or(self.now());
        // The cluster may have stored longer timeouts than those of the plan.
        let election_ns = self.hosts[host].node().map_or(0, |node| node.options().election_max_ns);
        let grace_ns = GRACE_ROUNDS * self.sizes.round_ns.max(election_ns);
        if unled.is_some() && self.now() - since < grace_ns {
            return Err(Some(since));
        }
        let checked = groups::check_preference(self.servers[host].id, unled);
        self.record(checked);
        Ok(())
    }
}
