//! Checks the steps of the named groups' replicas with the same oracles as those of the main group.

use raft_core::{
    Incarnation, LogIndex, Node, NodeId,
    driver::{MemoryLog, Step},
};
use raft_json::json;

use super::{
    super::{World, host_of, oracles, rollback::Suspect, tapes::Tape},
    Group, Groups,
};
use crate::{
    evidence::Evidence,
    oracle::{About, Details, InGroup, Observation, Oracles, coverage::Point, servers},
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
        self.watch.expect_sessions();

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

    /// Moves the latest steps into the trace of the `run`, as those of `generation` of the group
    /// `name`. `stopped` is a node that has stopped since.
    fn trace_steps(
        &mut self,
        name: &str,
        generation: usize,
        stopped: Option<NodeId>,
        run: &mut Watch,
    ) {
        for line in self.watch.take_lines(stopped) {
            run.record_evidence(|| {
                [Evidence::GroupStep { group: name.to_owned(), generation, line: json!(line) }]
            });
        }
    }

    /// Makes the violation of the group `name`, if there is one, that of the `run`.
    fn pass_violation(&mut self, name: &str, run: &mut Watch) {
        let Some(mut broken) = self.watch.broken.take() else { return };
        self.watch.violation = None;

        broken.reason.push_str(&format!(", in group {name}"));
        run.report(&broken.in_group(name));
    }
}

impl Groups {
    /// Checks the `steps` of the replica on `host`, whose start its generation's checker has seen.
    fn check_steps(
        &mut self,
        group_index: usize,
        generation: usize,
        host: usize,
        steps: &[Step],
        run: &mut Watch,
    ) {
        let Group { name, checkers, .. } = &mut self.all[group_index];
        let checker = checkers.get_mut(&generation).expect("a followed replica has a checker");
        checker.watch.now = run.now;
        checker.watch.trace_with(run);
        if let Some((_, replica)) = &mut checker.replicas[host] {
            for step in steps {
                checker.reporter.step(&mut checker.watch, replica, run.now, step);
            }
        }

        if self.is_tracing && run.tracing() {
            checker.trace_steps(name, generation, None, run);
        }
        checker.pass_violation(name, run);
    }

    /// Reports the end of the replica on `host`, if the oracles know it as running.
    fn stop_following(&mut self, group_index: usize, host: usize, run: &mut Watch) {
        let Group { name, checkers, places, .. } = &mut self.all[group_index];
        let Some(Followed { generation, suspect: None, .. }) = places[host].followed.take() else {
            return;
        };
        let checker = checkers.get_mut(&generation).expect("a followed replica has a checker");
        checker.watch.now = run.now;
        checker.watch.trace_with(run);
        if let Some((_, replica)) = &checker.replicas[host] {
            // Only the next boot shows which writes in flight have survived, and checks them.
            let power_loss = false;
            let writes_lost = 0;
            checker.watch.see(replica.crashed(power_loss, writes_lost));
        }

        if self.is_tracing && run.tracing() {
            checker.trace_steps(name, generation, Some(NodeId(host as u64 + 1)), run);
        }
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
        let generation =
            self.group(group_index).opening(host).and_then(|opening| opening.generation());
        let Some((generation, boot)) = generation.zip(tape.take_boot()) else { return };
        let (node, log) = *boot;
        self.groups.stop_following(group_index, host, &mut self.watch);
        self.count(Point::GroupOpened);

        let loss = self.checker(group_index, generation).boot(host, &node, &log).err();
        let name = self.groups.all[group_index].name.clone();
        let in_group = |loss: &str| format!("in group {name}, {loss}");
        let suspect = match loss {
            Some(loss) if self.servers[host].may_be_rolled_back() => {
                Some(Suspect::new(&node, in_group(&loss)))
            }
            loss => {
                let details = loss.map(|loss| {
                    Details::named("contents", loss).within(in_group).about(&[&InGroup(&name)])
                });
                self.record(servers::check_start(node.id(), details));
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
        checker.watch.trace_with(&self.watch);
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
            self.groups.check_steps(group_index, generation, host, &steps, &mut self.watch);
        }

        if has_ended {
            self.groups.stop_following(group_index, host, &mut self.watch);
        }
    }

    fn on_unnoticed_group_rollback(&mut self, group_index: usize, host: usize, counted_by: NodeId) {
        let followed = self.followed_mut(group_index, host).take();
        let Some(suspect) = followed.and_then(|followed| followed.suspect) else { return };
        let counted_by = self.group(group_index).node(host_of(counted_by)).cloned();
        self.on_unnoticed_rollback(&suspect, counted_by.as_ref());
    }
}
