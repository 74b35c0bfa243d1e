//! Corrupts the payloads of different entries on a majority of the voters.
//!
//! Each entry stays intact on all disks but one, so the cluster must repair itself. Unless a run also
//! damages files at random, nothing excuses it and the operator does not help.

use raft_core::LogIndex;

use super::{World, damage::Damage, host_of, view::ClusterView};
use crate::{
    oracle::{About, Details, Phase, coverage::Point, servers},
    runtime::{Application, fs::choices},
    schedule::plan::Plan,
    units::Ns,
};

impl ClusterView<'_> {
    /// Returns the hosts of the voters, if each committed entry is certain to be on two of their disks for
    /// the rest of the run.
    fn voters_with_every_copy(&self, plan: &Plan) -> Option<Vec<usize>> {
        let configuration = self.settled_configuration()?;
        let voters = configuration.voters();
        let is_stable = !plan.members_change()
            && !configuration.is_joint()
            && voters.len() >= 2.max(plan.voters as usize);

        let has_every_copy = |host: &usize| {
            let server = &self.servers[*host];
            let is_whole = server.damage.as_ref().is_none_or(|damage| damage.has_only_payloads);
            let is_replaced = server.replacement.is_lost()
                || server.is_being_repaired
                || server.replacement.is_removal_requested();
            is_whole
                && !is_replaced
                && server.incarnation.is_some()
                && server.has_its_role(configuration)
                && !configuration.is_witness(server.id)
        };

        let hosts: Vec<usize> = voters.iter().copied().map(host_of).collect();
        (is_stable && hosts.iter().all(has_every_copy)).then_some(hosts)
    }

    /// Returns whether no member has corrupt entries left. Those of a named group may belong to a replica
    /// that does not run.
    pub(super) fn have_members_repaired_their_entries(&self) -> bool {
        !self.groups.is_empty()
            || self.members().into_iter().all(|host| !self.servers[host].awaits_entries)
    }
}

impl<A: Application> World<'_, A> {
    /// Returns whether any entry has been corrupted. The affected servers stay down for up to `down_ns`.
    pub(super) fn corrupt_entries(&mut self, word: u64, down_ns: Ns) -> bool {
        if !self.phases.is_in(Phase::Chaos) {
            return false;
        }
        let Some(voters) = self.cluster().voters_with_every_copy(&self.schedule.plan) else {
            return false;
        };
        let random = &mut choices(word);
        let spared = random.below(voters.len() as u64 + 1) as usize;
        let count = self.servers.len() as u64;

        let mut corrupted = 0;
        for (_, &host) in voters.iter().enumerate().filter(|(at, _)| *at != spared) {
            // The indexes of two servers never overlap, even across several such faults.
            let is_own = |index: LogIndex| index.0 % count == host as u64;
            let server = &mut self.servers[host];
            let Some(description) = server.disk.corrupt_payload(is_own, random) else { continue };
            server.damage.get_or_insert_with(Damage::of_payloads);

            corrupted += 1;
            self.servers.note_disk_fault();
            let id = self.servers[host].id;
            self.note(|| description.about(&[&id]));
            // A running server has most entries in memory, and finds the damage only with its scrub.
            let down_ns = random.between(0, down_ns);
            match random.below(4) {
                0 => false,
                1 => self.shut_down(host, down_ns, None),
                _ => self.kill(host, down_ns),
            };
        }

        if 2 * corrupted > voters.len() {
            self.count(Point::MajorityCorrupt);
        }
        corrupted > 0
    }

    pub(super) fn on_corrupt_entries_noticed(&mut self, host: usize) {
        let server = &mut self.servers[host];
        server.awaits_entries = true;

        let (id, is_damaged) = (server.id, server.damage.is_some());
        self.record(servers::check_corruption(id, is_damaged, || {
            Details::named("entries", format!("{id} reports corrupt entries"))
        }));
    }
}
