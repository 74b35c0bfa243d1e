//! Tests of rolling upgrades, in which old and new application code run in the same group.

use raft_core::{
    Options, Role, Term,
    rsm::{Applying, Format, Machine, Response, Serde, Write, WriteError},
};
use serde::{Deserialize, Serialize};

use crate::{
    rig::with,
    rsm::service::Service,
    rsm::world::{Ended, World},
};

/// Version 1 of the state machine.
#[derive(Default, Serialize, Deserialize)]
struct Old {
    sum: u64,
}

#[derive(Clone, Serialize, Deserialize)]
enum OldCommand {
    Add(u64),
}

impl Machine for Old {
    type Command = OldCommand;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, _: &Applying, OldCommand::Add(amount): OldCommand) -> u64 {
        self.sum += amount;
        self.sum
    }

    fn query(&self, (): ()) -> u64 {
        self.sum
    }
}

/// Version 2 of the state machine, which adds a reset command and counts the resets.
#[derive(Default, Serialize, Deserialize)]
struct New {
    sum: u64,
    resets: u64,
}

#[derive(Clone, Serialize, Deserialize)]
enum NewCommand {
    Add(u64),
    Reset,
}

impl Machine for New {
    type Command = NewCommand;
    type Reply = u64;
    type Query = ();
    type Answer = u64;
    const VERSION: u32 = 2;

    fn apply(&mut self, _: &Applying, command: NewCommand) -> u64 {
        match command {
            NewCommand::Add(amount) => self.sum += amount,
            NewCommand::Reset => {
                self.sum = 0;
                self.resets += 1;
            }
        }
        self.sum
    }

    fn query(&self, (): ()) -> u64 {
        self.sum
    }

    fn needs(command: &NewCommand) -> u32 {
        if matches!(command, NewCommand::Reset) { 2 } else { 1 }
    }

    fn from_older(_: u32, state: &[u8]) -> Option<Self> {
        let Old { sum } = postcard::from_bytes(state).ok()?;
        Some(Self { sum, resets: 0 })
    }

    fn to_older(&self, _: u32) -> Option<Vec<u8>> {
        postcard::to_vec(&Old { sum: self.sum }).ok()
    }
}

fn short_logs() -> Options {
    with(|o| {
        o.snapshot_entries = 5;
        o.snapshot_keep_entries = 0;
        o.retained_entries_max = 5;
    })
}

/// A three-node group with mixed code versions. Each node runs in exactly one of two test clusters,
/// one per version.
struct MixedCluster {
    old: World<Serde<Old>>,
    new: World<Serde<New>>,
}

/// Returns the term and index of the running leader with the highest term in `world`, if any.
fn leader<M: Format>(world: &World<M>) -> Option<(Term, usize)> {
    let leads = |(at, host): (usize, &crate::rsm::world::Host<M>)| {
        let node = host.replica.node();
        (host.up && node.role() == Role::Leader).then(|| (node.term(), at))
    };
    world.hosts.iter().enumerate().filter_map(leads).max()
}

/// Restarts node `at` with the other code version, on its existing disk.
fn switch<A: Format, B: Format>(from: &mut World<A>, to: &mut World<B>, at: usize) {
    from.hosts[at].up = false;
    to.hosts[at].up = true;
    core::mem::swap(&mut from.hosts[at].disk, &mut to.hosts[at].disk);
    to.restart(at).unwrap();
}

impl MixedCluster {
    fn new() -> Self {
        let old = World::new(3, short_logs(), || Serde(Old::default()));
        let mut new = World::new(3, short_logs(), || Serde(New::default()));
        new.hosts.iter_mut().for_each(|host| host.up = false);
        Self { old, new }
    }

    fn turn(&mut self) {
        let due = self.old.due().into_iter().chain(self.new.due()).min();
        let time = due.expect("somebody is up");
        self.old.pass_time(time);
        self.new.pass_time(time);

        self.old.forward(&mut self.new);
        self.new.forward(&mut self.old);
        self.old.deliver();
        self.new.deliver();
    }

    /// Adds 1 through the current leader, whichever version it runs, and returns the sum.
    fn add(&mut self) -> u64 {
        for _ in 0..100_000 {
            let old = leader(&self.old);
            let new = leader(&self.new);
            let reply = if old > new {
                let write = Write::Run(OldCommand::Add(1));
                let at = old.unwrap().1;
                let ticket = self.old.propose(at, &write).ok();
                self.await_reply(|mixed| mixed.old.written.remove(&(at, ticket?)))
            } else if let Some((_, at)) = new {
                let ticket = self.new.propose(at, &Write::Run(NewCommand::Add(1))).ok();
                self.await_reply(|mixed| mixed.new.written.remove(&(at, ticket?)))
            } else {
                None
            };
            if let Some(sum) = reply {
                return sum;
            }
            self.turn();
        }
        panic!("no leader accepted the write")
    }

    /// Runs until `ended` returns the result of a write, and returns its reply. Returns `None` on a
    /// timeout, or if the response has no reply.
    fn await_reply<M: Format<Reply = u64>>(
        &mut self,
        mut ended: impl FnMut(&mut Self) -> Option<Ended<M>>,
    ) -> Option<u64> {
        for _ in 0..1_000 {
            match ended(self) {
                Some(Ended::Response(response)) => return response.reply(),
                Some(Ended::Outcome(outcome)) => panic!("{outcome:?}"),
                None => self.turn(),
            }
        }
        None
    }

    /// Stops node `at` while the others commit enough writes that it needs a snapshot, then lets it
    /// catch up. Returns the sum.
    fn leave_behind(&mut self, at: usize) -> u64 {
        let runs_old = self.old.hosts[at].up;
        let runs_new = self.new.hosts[at].up;
        self.old.hosts[at].up = false;
        self.new.hosts[at].up = false;

        let sum = (0..12).map(|_| self.add()).last().unwrap();
        self.old.hosts[at].up = runs_old;
        self.new.hosts[at].up = runs_new;

        let local_sum = |mixed: &Self| {
            let old = &mixed.old.hosts[at].replica;
            let new = &mixed.new.hosts[at].replica;
            if runs_old { old.machine().0.sum } else { new.machine().0.sum }
        };
        for _ in 0..10_000 {
            if local_sum(self) == sum {
                return sum;
            }
            self.turn();
        }
        panic!("{at} stays behind: {} of {sum}", local_sum(self))
    }
}

#[test]
fn the_group_stays_available_during_a_rolling_upgrade() {
    let mut mixed = MixedCluster::new();
    let mut sum = mixed.add();
    for at in 0..3 {
        switch(&mut mixed.old, &mut mixed.new, at);
        // Stop each node in turn, so that each version both sends and receives snapshots.
        for behind in 0..3 {
            let next = mixed.leave_behind(behind);
            assert_eq!(next, sum + 12);
            sum = next;
        }
        if at == 1 {
            // Roll one node back to the old code, and then upgrade it again.
            switch(&mut mixed.new, &mut mixed.old, 0);
            sum = mixed.leave_behind(2);
            switch(&mut mixed.old, &mut mixed.new, 0);
        }
    }
    assert!(mixed.old.loaded > 1 && mixed.new.loaded > 1, "both read what the other wrote");
    assert!(mixed.old.stops.is_empty() && mixed.new.stops.is_empty());

    let mut world = mixed.new;
    let reset = Write::Run(NewCommand::Reset);
    world.read(|| ());
    let at = world.leader();
    let early = WriteError::Version { needs: 2, version: 1 };
    assert_eq!(world.propose(at, &reset), Err(early));

    assert_eq!(world.write(&Write::RaiseVersion(2)), Response::Set);
    assert_eq!(world.write(&reset), Response::Reply(0));
    world.assert_equal();
    assert_eq!(world.hosts[0].replica.machine().0.resets, 1);
}

/// A node that has not yet learned the group's version must not permanently reject a command that
/// the version allows.
#[test]
fn a_command_that_the_groups_version_allows_is_never_rejected_permanently() {
    let mut service = Service::new(Options::default(), 1, || Serde(New::default()));
    service.open();
    assert_eq!(service.world.write(&Write::RaiseVersion(2)), Response::Set);
    assert_eq!(service.call(0, NewCommand::Reset), 0);

    for _ in 0..20 {
        (0..3).for_each(|at| service.restart(at));
        assert_eq!(service.call(0, NewCommand::Reset), 0);
    }
    assert_eq!(service.world.hosts[0].replica.machine().0.resets, 21);
}

#[test]
fn a_follower_redirects_to_the_leader_instead_of_checking_the_version() {
    let mut service = Service::new(Options::default(), 0, || Serde(New::default()));
    assert_eq!(service.world.write(&Write::RaiseVersion(2)), Response::Set);

    let leader = service.world.leader();
    let other = (leader + 1) % 3;
    service.restart(other);
    let now = service.world.now;
    let host = &mut service.world.hosts[other];
    for write in [Write::Run(NewCommand::Reset), Write::RaiseVersion(3)] {
        let refused = host.replica.write(now, &write);
        assert!(matches!(refused, Err(WriteError::Node(_))), "{refused:?}");
    }
}
