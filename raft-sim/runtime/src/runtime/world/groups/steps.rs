//! Checks the steps of the named groups' replicas with the same oracles as those of the main group.

use raft_core::{Incarnation, LogIndex, Node, NodeId, driver::MemoryLog};
use raft_json::json;

use super::super::{World, host_of, oracles, rollback::Suspect, tapes::Tape};
use crate::{
    explain::evidence::Evidence,
    oracle::{Observation, Oracles, coverage::Point, servers},
    runtime::Application,
    tape::{Replica, Reporter},
    world::observe::Watch,
};

/// The oracles of one generation of a group. Its steps are not events of the run, so a trace has
/// them only as evidence.
pub(super) struct Checker {
    watch: Watch,
    reporter: Reporter,
    /// The latest replica on each server, with its incarnation.
    replicas: Vec<Option<(Incarnation, Replica)>>,
}

/// A running replica.
pub(super) struct Followed {
    tape: Tape,
    generation: usize,
    pub(super) suspect: Option<Suspect>,
}

impl Checker {
    pub(super) const fn oracles(&self) -> &Oracles {
        &self.watch.oracles
    }

    /// Reports the start of `node` on `host`, or describes the durable writes that it has lost.
    fn boot(&mut self, host: usize, node: &Node, log: &MemoryLog) -> Result<(), String> {
        if let Some(recorder) = self.watch.recorder() {
            recorder.has_sessions = true;
        }

        let incarnation = log.hard_state().incarnation;
        let previous = self.replicas[host].as_ref().filter(|(last, _)| *last == incarnation);
        let possible = previous.map_or_else(Vec::new, |(_, replica)| replica.possible_disks());
        let boots = previous.map_or(0, |(_, replica)| replica.boots);
        if previous.is_none() {
            self.register_incarnation(host, node, incarnation)?;
        }

        let disk = self.reporter.identify_disk(&self.watch, node, log, &possible)?;
        let mut replica = Replica::of(node, disk);
        replica.boots = boots;
        self.reporter.boot(&mut self.watch, &mut replica);
        self.replicas[host] = Some((incarnation, replica));
        Ok(())
    }

    /// Records that `node` starts on a new disk, which replaces any earlier one on `host`. Fails if
    /// the disk has been used before.
    fn register_incarnation(
        &mut self,
        host: usize,
        node: &Node,
        incarnation: Incarnation,
    ) -> Result<(), String> {
        let id = node.id();
        let known = self.reporter.incarnations.entry(id).or_default();
        if known.contains(&incarnation) || node.last().index > LogIndex::ZERO {
            return Err(format!("{id} has started a replica that had been replaced or deleted"));
        }

        known.push(incarnation);
        if self.replicas[host].is_some() {
            self.watch.see(Observation::DiskLost { node: id });
        }
        Ok(())
    }
}

impl<A: Application> World<'_, A> {
    /// Checks what the replicas on `host` have done since the last call.
    pub(in crate::runtime::world) fn check_group_steps(&mut self, host: usize) {
        let Some(server) = self.servers.get(host) else { return };
        let started = server.group_tapes.take();
        (0..self.groups.all.len()).for_each(|group_index| self.follow_replica(group_index, host));

        for (name, tape) in started {
            if let Some(group_index) = self.groups.all.iter().position(|group| group.name == name) {
                self.start_following(group_index, host, tape);
                self.follow_replica(group_index, host);
            }
        }
    }

    /// Returns the slot for the running replica of a group on `host`.
    fn followed_mut(&mut self, group_index: usize, host: usize) -> &mut Option<Followed> {
        &mut self.groups.all[group_index].places[host].followed
    }

    fn start_following(&mut self, group_index: usize, host: usize, tape: Tape) {
        let generation = self.opening(group_index, host).and_then(|opening| opening.generation());
        let Some((generation, (node, log))) = generation.zip(tape.take_boot()) else { return };
        self.stop_following(group_index, host);
        self.count(Point::GroupOpened);

        let loss = self.checker(group_index, generation).boot(host, &node, &log).err();
        let loss =
            loss.map(|loss| format!("in group {}, {loss}", self.groups.all[group_index].name));
        let suspect = match loss {
            Some(loss) if self.may_be_rolled_back(host) => Some(Suspect::new(&node, loss)),
            loss => {
                self.record(servers::check_start(node.id(), loss));
                None
            }
        };
        *self.followed_mut(group_index, host) = Some(Followed { tape, generation, suspect });
    }

    /// Returns the checker of a generation, set to the current time.
    fn checker(&mut self, group_index: usize, generation: usize) -> &mut Checker {
        let checkers = &mut self.groups.all[group_index].checkers;
        let checker = checkers.entry(generation).or_insert_with(|| Checker {
            watch: Watch::detached(oracles(self.schedule, self.options), self.options.trace),
            reporter: Reporter::new(LogIndex::ZERO),
            replicas: self.servers.iter().map(|_| None).collect(),
        });
        checker.watch.now = self.watch.now;
        checker
    }

    fn follow_replica(&mut self, group_index: usize, host: usize) {
        let Some(followed) = self.followed_mut(group_index, host) else { return };
        let generation = followed.generation;
        let has_ended = followed.tape.has_ended();
        let steps = followed.tape.take_steps();

        if let Some(suspect) = &mut followed.suspect {
            if let Some(counted_by) = suspect.follow_until_counted(&steps) {
                self.on_unnoticed_group_rollback(group_index, host, counted_by);
            }
        } else {
            let Checker { watch, reporter, replicas } = self.checker(group_index, generation);
            if let Some((_, replica)) = &mut replicas[host] {
                for step in &steps {
                    reporter.step(watch, replica, watch.now, step);
                }
            }
            self.record_group_steps(group_index, generation, None);
            self.adopt_violation(group_index, generation);
        }

        if has_ended {
            self.stop_following(group_index, host);
        }
    }

    fn on_unnoticed_group_rollback(&mut self, group_index: usize, host: usize, counted_by: NodeId) {
        let followed = self.followed_mut(group_index, host).take();
        let Some(suspect) = followed.and_then(|followed| followed.suspect) else { return };
        let counted_by = self.replica_node(group_index, host_of(counted_by)).cloned();
        self.on_unnoticed_rollback(&suspect, counted_by.as_ref());
    }

    fn stop_following(&mut self, group_index: usize, host: usize) {
        let followed = self.followed_mut(group_index, host).take();
        let Some(Followed { generation, suspect: None, .. }) = followed else { return };

        let Checker { watch, replicas, .. } = self.checker(group_index, generation);
        if let Some((_, replica)) = &replicas[host] {
            // Only the next boot shows which writes in flight have survived, and checks them.
            let power_loss = false;
            let writes_lost = 0;
            watch.see(replica.crashed(power_loss, writes_lost));
        }
        self.record_group_steps(group_index, generation, Some(self.servers[host].id));
    }

    /// Moves the latest steps of a group into the trace of the run.
    fn record_group_steps(
        &mut self,
        group_index: usize,
        generation: usize,
        stopped: Option<NodeId>,
    ) {
        if !self.groups.is_tracing {
            return;
        }

        for line in self.checker(group_index, generation).watch.take_lines(stopped) {
            let name = self.groups.all[group_index].name.clone();
            self.watch.record_evidence(|| {
                [Evidence::GroupStep { group: name, generation, line: json!(line) }]
            });
        }
    }

    /// Makes the violation of a group that of the run.
    fn adopt_violation(&mut self, group_index: usize, generation: usize) {
        let watch = &mut self.checker(group_index, generation).watch;
        let Some(mut broken) = watch.broken.take() else { return };
        watch.violation = None;

        let name = &self.groups.all[group_index].name;
        broken.reason.push_str(&format!(", in group {name}"));
        self.watch.report(&broken.in_group(name));
    }
}
