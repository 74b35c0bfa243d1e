//! Tests of `Replica` with custom typed state machines, across restarts, snapshots and upgrades.

use bytes::Bytes;
use raft_core::{
    Boot, BootId, ConfigAction, ConfigChange, Configuration, Entries, Entry, EntryKind, Input,
    Instant, LogIndex, LogPosition, NodeId, Options, Outcome, Output, Proposal, ProposeError,
    Rejected, Role, SnapshotMeta, Term,
    chunk::SnapshotDigest,
    driver::MemoryLog,
    rsm::{
        Applying, Event, Format, HostFailure, Image, ImageError, Machine, Plain, Replica, Response,
        Serde, StartError, Stop, Work, Write, WriteError,
    },
};
use serde::{Deserialize, Serialize};

use crate::{
    rig::{MS, hard_state, with},
    rsm::world::{Ended, Host, World},
};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum StackCommand {
    Push(String),
    Pop,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Stack(Vec<String>);

impl Machine for Stack {
    type Command = StackCommand;
    type Reply = Option<String>;
    type Query = ();
    type Answer = usize;

    fn apply(&mut self, _: &Applying, command: StackCommand) -> Option<String> {
        match command {
            StackCommand::Push(item) => self.0.push(item),
            StackCommand::Pop => return self.0.pop(),
        }
        None
    }

    fn query(&self, (): ()) -> usize {
        self.0.len()
    }
}

fn push(item: &str) -> Write<StackCommand> {
    Write::Run(StackCommand::Push(item.to_owned()))
}

fn short_logs() -> Options {
    with(|o| {
        o.snapshot_entries = 5;
        o.snapshot_keep_entries = 0;
        o.retained_entries_max = 5;
    })
}

#[test]
fn a_stack_on_three_nodes_survives_restarts_and_snapshots() {
    let mut world = World::new(3, short_logs(), || Serde(Stack::default()));
    let behind = (world.leader() + 1) % 3;
    world.hosts[behind].up = false;
    for item in 0..20 {
        assert_eq!(world.write(&push(&item.to_string())), Response::Reply(None));
    }

    world.hosts[behind].up = true;
    assert_eq!(world.write(&Write::Run(StackCommand::Pop)), Response::Reply(Some("19".into())));
    world.assert_equal();
    assert!(world.loaded > 0, "the lagging node received a snapshot");

    for at in 0..3 {
        world.restart(at).unwrap();
    }
    assert_eq!(world.read(|| ()), 19);
    assert_eq!(world.write(&Write::Run(StackCommand::Pop)), Response::Reply(Some("18".into())));
    world.assert_equal();
}

#[test]
fn a_write_has_the_label_and_the_deadline_that_it_was_given() {
    let mut world = World::new(3, Options::default(), || Serde(Stack::default()));
    let leader = world.leader();
    let now = world.now_at(leader);
    let replica = &mut world.hosts[leader].replica;
    let labelled = Proposal { label: 7, deadline: Some(now.plus(MS)), ..Proposal::default() };
    replica.write_with(now, &push("a"), labelled).unwrap();

    let late = Proposal { deadline: Some(now), ..Proposal::default() };
    let refused = replica.write_with(now, &push("b"), late);
    assert_eq!(refused, Err(WriteError::Node(ProposeError::DeadlinePassed)));

    world.drain(leader);
    world.write(&push("c"));
    assert_eq!(world.read(|| ()), 2);
    world.assert_equal();
    for host in &world.hosts {
        assert_eq!(host.replica.node().status().label, Some(7), "later entries inherit the label");
    }
}

#[test]
fn booting_fails_if_the_snapshot_data_is_missing_or_wrong() {
    let mut world = World::new(1, short_logs(), || Serde(Stack::default()));
    for item in 0..12 {
        world.write(&push(&item.to_string()));
    }

    let disk = &mut world.hosts[0].disk;
    let (boot, image) = disk.boot();
    let index = boot.snapshot.as_ref().unwrap().index();
    let image = image.unwrap();
    let start = |options: Options, boot: &Boot, image: Option<Bytes>| {
        let machine = Serde(Stack::default());
        Replica::boot(options, boot.clone(), machine, image, Instant(0)).err()
    };
    let options = Options::default;

    assert_eq!(start(options(), &boot, None), Some(StartError::ImageMissing { index }));
    assert_eq!(start(options(), &boot, Some(image.clone())), None);

    for at in 0..image.len() {
        let mut damaged = image.to_vec();
        damaged[at] ^= 4;
        let refused = StartError::Image(ImageError::Damaged);
        assert_eq!(start(options(), &boot, Some(damaged.into())), Some(refused.clone()));
        assert_eq!(
            start(options(), &boot, Some(image.slice(..at))),
            Some(refused),
            "only {at} bytes"
        );
    }

    let other = with(|o| o.machine_id = 7);
    let refused = StartError::Image(ImageError::WrongMachine { found: 0 });
    assert_eq!(start(other, &boot, Some(image.clone())), Some(refused));

    let older = world.hosts[0].disk.images[0].1.clone();
    assert!(matches!(
        start(options(), &boot, Some(older)),
        Some(StartError::Image(ImageError::WrongIndex { .. }))
    ));

    let ahead = boot.clone().with_applied(index.next());
    assert!(matches!(
        start(options(), &ahead, Some(image.clone())),
        Some(StartError::Applied { .. })
    ));

    let voters = Configuration::new([NodeId(1)]).unwrap();
    let empty = Boot::new(BootId(1), 1, hard_state(1), voters);
    assert_eq!(start(options(), &empty, Some(image)), Some(StartError::NoSnapshot));
}

#[test]
fn a_group_can_be_bootstrapped_with_an_initial_state() {
    let machine = || Serde(Stack(vec!["first".to_owned()]));
    let data = Image::founding(machine(), 0, LogIndex(1)).unwrap().into_bytes();
    let position = LogPosition::new(Term(1), LogIndex(1));
    let voters = Configuration::new([NodeId(1)]).unwrap();
    let mut meta = SnapshotMeta::empty(position, voters, Options::default().settings(), 0);
    meta.digest = SnapshotDigest::of(&data);
    meta.size_bytes = data.len() as u64;

    let mut hard = hard_state(1);
    hard.term = Term(1);
    let boot =
        Boot::from_log::<Entry>(BootId(1), 1, hard, Configuration::default(), Some(meta), []);
    let replica =
        Replica::boot(Options::default(), boot, Serde(Stack::default()), Some(data), Instant(0));
    assert_eq!(replica.unwrap().machine().0.0, ["first"]);
}

/// A replica rejects inputs that would bypass it, such as raw proposals and apply reports.
#[test]
fn raw_proposals_and_apply_reports_are_rejected() {
    let mut world = World::new(1, Options::default(), || Serde(Stack::default()));
    world.leader();

    let replica = &mut world.hosts[0].replica;
    for input in [
        Input::Propose("x".into()),
        Input::ProposeWith(Box::default()),
        Input::Applied(LogIndex(9)),
        Input::ApplyFailed(LogIndex(1)),
    ] {
        assert_eq!(replica.step(world.now, input), Err(Rejected::Malformed));
    }
    assert_eq!(world.write(&push("a")), Response::Reply(None));
}

/// A counter that reports a host failure on the command 99.
#[derive(Default, Serialize, Deserialize)]
struct FailingCounter(u64);

impl Machine for FailingCounter {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, _: &Applying, _: u64) -> u64 {
        self.0 += 1;
        self.0
    }

    fn try_apply(&mut self, at: &Applying, command: u64) -> Result<u64, HostFailure> {
        if command == 99 {
            Err(HostFailure("disk full".into()))
        } else {
            Ok(self.apply(at, command))
        }
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

/// A write whose log position was taken by another entry has definitely failed. A write that a new
/// leader may still commit has an unknown outcome.
#[test]
fn superseded_and_unknown_outcomes_are_distinguished() {
    let mut world = World::new(3, Options::default(), || Serde(Stack::default()));
    world.write(&push("first"));
    let old = world.leader();
    let others: Vec<usize> = (0..3).filter(|at| *at != old).collect();
    for at in &others {
        world.hosts[*at].up = false;
    }

    let ticket = world.propose(old, &push("lost")).unwrap();
    world.turn(); // The leader's appends are lost.

    // The write is still pending when the other nodes elect a new leader.
    world.hosts[old].up = false;
    for at in &others {
        world.hosts[*at].up = true;
    }
    assert_eq!(world.write(&push("second")), Response::Reply(None));

    world.hosts[old].up = true;
    while !world.written.contains_key(&(old, ticket)) {
        world.turn();
    }
    assert!(matches!(world.written[&(old, ticket)], Ended::Outcome(Outcome::Superseded)));

    // This write is neither committed nor overwritten before the leader gives up on it.
    let leader = world.leader();
    for at in (0..3).filter(|at| *at != leader) {
        world.hosts[at].up = false;
    }
    let ticket = world.propose(leader, &push("perhaps")).unwrap();
    world.wait(3_000 * MS);
    assert!(matches!(
        world.written[&(leader, ticket)],
        Ended::Outcome(Outcome::Unknown(raft_core::UnknownReason::LeadershipLost))
    ));

    world.hosts.iter_mut().for_each(|host| host.up = true);
    world.assert_equal();
    assert_eq!(world.hosts[0].replica.machine().0.0[..2], ["first", "second"]);
}

#[test]
fn a_host_failure_stops_the_state_machine_and_ends_leadership() {
    let mut world = World::new(3, Options::default(), || Serde(FailingCounter::default()));
    let first = world.leader();
    // Every host fails on this command. Each must give up leadership, and none may treat the
    // command itself as faulty.
    let ticket = world.propose(first, &Write::Run(99)).unwrap();
    while !world.written.contains_key(&(first, ticket)) {
        world.turn();
    }
    assert!(matches!(world.written[&(first, ticket)], Ended::Outcome(Outcome::Unknown(_))));

    world.wait(1_000 * MS);
    assert!(world.stops.iter().any(|(at, stop)| {
        *at == first && matches!(stop, Stop::Host { failure, .. } if failure.0 == "disk full")
    }));
    assert_ne!(world.hosts[first].replica.node().role(), Role::Leader);
}

/// A state machine that sums its commands, and reports a host failure once `broken` is set.
#[derive(Default, Serialize, Deserialize)]
struct Fragile {
    sum: u64,
    #[serde(skip)]
    broken: core::cell::Cell<bool>,
}

impl Machine for Fragile {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, _: &Applying, command: u64) -> u64 {
        self.sum += command;
        self.sum
    }

    fn try_apply(&mut self, at: &Applying, command: u64) -> Result<u64, HostFailure> {
        if self.broken.get() {
            Err(HostFailure("gone".into()))
        } else {
            Ok(self.apply(at, command))
        }
    }

    fn query(&self, (): ()) -> u64 {
        self.sum
    }
}

/// The group continues without the stopped replica and compacts its logs, so the replica recovers
/// from a snapshot.
#[test]
fn a_stopped_state_machine_recovers_from_a_later_snapshot() {
    let mut world = World::new(3, short_logs(), || Serde(Fragile::default()));
    world.write(&Write::Run(1));
    world.assert_equal();

    let behind = (world.leader() + 1) % 3;
    world.hosts[behind].replica.machine().0.broken.set(true);
    world.write(&Write::Run(1));
    while world.hosts[behind].replica.stopped().is_none() {
        world.turn();
    }

    world.hosts[behind].up = false;
    for _ in 0..20 {
        world.write(&Write::Run(1));
    }
    world.hosts[behind].up = true;
    world.assert_equal();
    assert!(world.loaded > 0, "it was sent a snapshot");
    assert_eq!(world.hosts[behind].replica.stopped(), None);
    assert!(world.hosts[behind].replica.node().options().can_lead);

    world.write(&Write::Run(1));
    world.assert_equal();
    assert_eq!(world.hosts[behind].replica.machine().0.sum, 23);
}

#[test]
fn a_stopped_state_machine_installs_the_snapshot_that_makes_it_a_witness() {
    let mut world = World::new(3, short_logs(), || Serde(Fragile::default()));
    world.write(&Write::Run(1));
    world.assert_equal();

    let leader = world.leader();
    let failed = (leader + 1) % 3;
    world.hosts[failed].replica.machine().0.broken.set(true);
    world.write(&Write::Run(1));
    while world.hosts[failed].replica.stopped().is_none() {
        world.turn();
    }

    world.hosts[failed].up = false;
    let action = ConfigAction::ToWitness { node: NodeId(failed as u64 + 1) };
    let change = ConfigChange { expect: None, action, force: false };
    world.step(leader, Input::ChangeConfig(Box::new(change)));
    for _ in 0..20 {
        world.write(&Write::Run(1));
    }
    world.hosts[failed].up = true;
    world.wait(10_000 * MS);

    let Host { replica, disk, .. } = &mut world.hosts[failed];
    let snapshot = disk.boot().0.snapshot.clone().expect("the witness has a snapshot");
    assert!(snapshot.lacks_data());
    assert_eq!(replica.stopped(), None);
    assert!(replica.node().applied() >= snapshot.index());
}

/// A state machine that fails and recovers must not override the leader eligibility that an
/// operator set in the meantime.
#[test]
fn eligibility_that_is_set_while_the_state_machine_is_stopped_survives_recovery() {
    for can_lead in [false, true] {
        let mut world = World::new(3, short_logs(), || Serde(Fragile::default()));
        world.write(&Write::Run(1));
        world.assert_equal();
        let behind = (world.leader() + 1) % 3;
        let is_eligible = |world: &World<_>| world.hosts[behind].replica.node().options().can_lead;
        let set_eligibility = |world: &mut World<_>, can_lead| {
            world.step(behind, Input::SetEligibility { priority: 1, can_lead });
        };

        set_eligibility(&mut world, !can_lead);
        world.hosts[behind].replica.machine().0.broken.set(true);
        world.write(&Write::Run(1));
        while world.hosts[behind].replica.stopped().is_none() {
            world.turn();
        }

        set_eligibility(&mut world, can_lead);
        assert!(!is_eligible(&world), "the state machine is still stopped");

        world.hosts[behind].up = false;
        for _ in 0..20 {
            world.write(&Write::Run(1));
        }
        world.hosts[behind].up = true;
        world.assert_equal();
        assert_eq!(is_eligible(&world), can_lead);
    }
}

/// Executes a storage request of a single-node group against `log`, and reports the result.
fn serve<M: Format>(replica: &mut Replica<M>, log: &mut MemoryLog, now: Instant, event: Event<M>) {
    let input = match event {
        Event::Output(Output::Persist(write)) => {
            log.write(&write).unwrap();
            Input::Persisted(write.ack)
        }
        Event::Output(Output::ReadEntries(request)) => log.answer(&request),
        _ => return,
    };
    replica.step(now, input).unwrap();
}

/// A counter whose code version is `CODE`. Version 2 adds a command and counts the changes.
#[derive(Default, Serialize, Deserialize)]
struct Tally<const CODE: u32> {
    sum: i64,
    changes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum TallyCommand {
    Add(i64),
    Double,
}

impl<const CODE: u32> Machine for Tally<CODE> {
    type Command = TallyCommand;
    type Reply = i64;
    type Query = ();
    type Answer = i64;
    const VERSION: u32 = CODE;

    fn apply(&mut self, at: &Applying, command: TallyCommand) -> i64 {
        match command {
            TallyCommand::Add(amount) => self.sum += amount,
            TallyCommand::Double => self.sum *= 2,
        }
        // New behaviour depends on the group's agreed version, not on the version of the running
        // code.
        self.changes += u64::from(at.version >= 2);
        self.sum
    }

    fn query(&self, (): ()) -> i64 {
        self.sum
    }

    fn needs(command: &TallyCommand) -> u32 {
        if matches!(command, TallyCommand::Double) { 2 } else { 1 }
    }

    fn from_older(_: u32, state: &[u8]) -> Option<Self> {
        let sum = i64::from_le_bytes(state.try_into().ok()?);
        Some(Self { sum, changes: 0 })
    }
}

#[test]
fn a_command_of_a_newer_version_waits_until_the_group_agreed() {
    let mut world = World::new(3, Options::default(), || Serde(Tally::<2>::default()));
    let at = world.leader();
    let add = Write::Run(TallyCommand::Add(5));
    assert_eq!(world.write(&add), Response::Reply(5));

    let double = Write::Run(TallyCommand::Double);
    let early = WriteError::Version { needs: 2, version: 1 };
    assert_eq!(world.propose(at, &double), Err(early));
    let unknown = WriteError::Version { needs: 3, version: 2 };
    assert_eq!(world.propose(at, &Write::RaiseVersion(3)), Err(unknown));

    assert_eq!(world.write(&Write::RaiseVersion(2)), Response::Set);
    assert_eq!(world.write(&double), Response::Reply(10));
    world.assert_equal();
    assert_eq!(world.hosts[0].replica.machine().0.changes, 1, "counted since version 2 only");
}

/// Runs one log with old and with new code. The old code must stop at the entry that raises the
/// version.
#[test]
fn old_code_stops_at_a_newer_version_and_new_code_goes_on_from_its_disk() {
    let mut world = World::new(1, short_logs(), || Serde(Tally::<2>::default()));
    world.write(&Write::Run(TallyCommand::Add(5)));
    world.write(&Write::RaiseVersion(2));
    world.write(&Write::Run(TallyCommand::Double));

    let mut log = world.hosts[0].disk.log.clone();
    let boot = log.boot(BootId(99), 1);
    let machine = Serde(Tally::<1>::default());
    let mut old = Replica::boot(Options::default(), boot, machine, None, world.now).unwrap();
    for _ in 0..20 {
        let now = old.deadline().unwrap();
        let _may_be_rejected = old.step(now, Input::Tick);
        while let Some(event) = old.poll() {
            serve(&mut old, &mut log, now, event);
        }
    }

    assert_eq!(old.stopped(), Some(&Stop::NewerVersion { version: 2, known: 1 }));
    assert_eq!(old.machine().0.sum, 5, "no command of version 2 was applied");
    assert!(!old.node().options().can_lead, "a stopped replica is ineligible");

    for _ in 0..9 {
        world.write(&Write::Run(TallyCommand::Add(1)));
    }
    let (boot, image) = world.hosts[0].disk.boot();
    let machine = Serde(Tally::<1>::default());
    let refused = Replica::boot(short_logs(), boot, machine, image, world.now).err();
    let newer = ImageError::NewerVersion { version: 2, known: 1 };
    assert_eq!(refused, Some(StartError::Image(newer)));
}

#[test]
fn a_state_of_an_older_version_is_migrated() {
    let mut machine = Serde(Tally::<2>::default());
    machine.restore(1, Bytes::copy_from_slice(&7_i64.to_le_bytes())).unwrap();
    assert_eq!((machine.0.sum, machine.0.changes), (7, 0));

    let pieces: Vec<Bytes> = machine.capture().unwrap().collect();
    machine.restore(2, pieces.concat().into()).unwrap();
    assert_eq!(machine.0.sum, 7);
}

/// The protocol half and the state machine half share no state, so the protocol keeps running while
/// the state machine is stalled.
#[test]
fn a_machine_that_hangs_does_not_hang_the_protocol() {
    let mut world = World::new(1, Options::default(), || Plain(Sum(0)));
    world.write(&Write::Run(1));
    let mut log = world.hosts[0].disk.log.clone();
    let boot = log.boot(BootId(9), 1);
    let replica = Replica::boot(Options::default(), boot, Plain(Sum(0)), None, world.now).unwrap();
    let (mut protocol, mut machine) = replica.split();

    let mut jobs = Vec::new();
    let mut tickets = Vec::new();
    let mut now = world.now;
    let mut turn = |protocol: &mut raft_core::rsm::ProtocolHalf<Plain<Sum>>, jobs: &mut Vec<_>| {
        now = protocol.deadline().unwrap_or(now).max(now);
        protocol.step(now, Input::Tick).unwrap();
        while let Some(work) = protocol.poll() {
            match work {
                Work::Job(job) => jobs.push(job),
                Work::Output(Output::Persist(write)) => {
                    log.write(&write).unwrap();
                    protocol.step(now, Input::Persisted(write.ack)).unwrap();
                }
                Work::Output(Output::ReadEntries(request)) => {
                    protocol.step(now, log.answer(&request)).unwrap();
                }
                Work::Output(_) => {}
            }
        }
        now
    };

    // While the state machine is stalled, the node wins an election, commits entries and accepts
    // more writes.
    while tickets.len() < 3 {
        let now = turn(&mut protocol, &mut jobs);
        tickets.extend(protocol.write(now, &Write::Run(10)));
    }
    let now = turn(&mut protocol, &mut jobs);
    assert!(protocol.node().commit() > protocol.node().applied());
    assert_eq!(machine.applied().0, 0);

    // The state machine resumes.
    jobs.into_iter().for_each(|job| machine.run(job));
    let mut replies = Vec::new();
    while let Some(event) = machine.poll() {
        if let Event::Written { ticket, response, .. } = event {
            replies.push((ticket, response));
        }
    }

    let expected = [11, 21, 31].map(Response::Reply);
    assert!(replies.into_iter().eq(tickets.into_iter().zip(expected)));

    protocol.report(now, machine.report().unwrap());
    assert_eq!(protocol.node().applied(), protocol.node().commit());
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Sum(pub(crate) u64);

impl Machine for Sum {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, _: &Applying, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

impl raft_core::rsm::Codec for Sum {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(from: &mut raft_core::rsm::Reader<'_>) -> Result<Self, raft_core::wire::CursorError> {
        from.read().map(Self)
    }
}

/// Tests the serde attributes that the postcard encoding does not support.
mod serde_attributes {
    use super::*;
    use raft_core::{
        rsm::{Encoding, FormatError, Reader},
        wire::CursorError,
    };

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Inner {
        a: u8,
    }

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        inner: Inner,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(u8),
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Number { a: u8 },
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "kind", content = "data")]
    enum Adjacent {
        Number(u8),
    }

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Skipping {
        #[serde(skip_serializing_if = "Option::is_none")]
        gone: Option<u8>,
        a: u8,
        b: u8,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Moved {
        #[serde(skip)]
        #[expect(dead_code, reason = "it only has to be there")]
        Gone,
        First,
        Second,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct HalfSkipped {
        #[serde(skip_serializing)]
        gone: u8,
        a: u8,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Grown {
        a: u8,
        #[serde(default)]
        more: u8,
    }

    struct MachineOf<T>(core::marker::PhantomData<T>);

    impl<T> Machine for MachineOf<T> {
        type Command = T;
        type Reply = ();
        type Query = ();
        type Answer = ();
        const ENCODING: Encoding = Encoding::Postcard;
        fn apply(&mut self, _: &Applying, _: T) {}
        fn query(&self, (): ()) {}
    }

    impl<T> Serialize for MachineOf<T> {
        fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            to.serialize_unit()
        }
    }

    impl<'de, T> Deserialize<'de> for MachineOf<T> {
        fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            <()>::deserialize(from).map(|()| Self(core::marker::PhantomData))
        }
    }

    /// Encodes and decodes `value` in the way that a command is.
    fn round_trip<T: Serialize + serde::de::DeserializeOwned>(value: &T) -> Result<T, FormatError> {
        let mut out = Vec::new();
        Serde::<MachineOf<T>>::write_command(value, &mut out)
            .map_err(|_| FormatError::Unsupported)?;
        Serde::<MachineOf<T>>::read_command(&mut Reader::new(&out.into()))
    }

    #[test]
    fn what_the_format_cannot_read_is_as_documented() {
        assert_eq!(round_trip(&Inner { a: 5 }), Ok(Inner { a: 5 }));

        let mut out = Vec::new();
        let flat = Serde::<MachineOf<Flat>>::write_command(&Flat::default(), &mut out);
        assert_eq!(flat, Err(FormatError::Unsupported), "refused when it is written");
        assert_eq!(round_trip(&Untagged::Number(5)), Err(FormatError::Unsupported));
        assert_eq!(round_trip(&Tagged::Number { a: 5 }), Err(FormatError::Unsupported));
        assert_eq!(round_trip(&Adjacent::Number(5)), Err(FormatError::Unsupported));
        assert!(round_trip(&HalfSkipped { gone: 3, a: 5 }).is_err());

        let mut older = Vec::new();
        Serde::<MachineOf<Inner>>::write_command(&Inner { a: 5 }, &mut older).unwrap();
        let read = Serde::<MachineOf<Grown>>::read_command(&mut Reader::new(&older.into()));
        assert_eq!(read, Err(CursorError::Short.into()), "there is no default");

        // These values decode incorrectly, because an omitted field shifts the later bytes, and a
        // skipped variant shifts the numbers of the later variants.
        assert_ne!(
            round_trip(&Skipping { gone: None, a: 0, b: 7 }).ok(),
            Some(Skipping { gone: None, a: 0, b: 7 })
        );
        assert_ne!(round_trip(&Moved::First).ok(), Some(Moved::First));
        assert_ne!(round_trip(&Moved::Second).ok(), Some(Moved::Second));
    }
}

#[test]
fn an_undecodable_command_has_no_effect() {
    let entry = |index, payload: &'static [u8]| {
        let payload = Bytes::from_static(payload);
        let entry = Entry { kind: EntryKind::COMMAND, payload, ..Entry::default() };
        (LogPosition::new(Term(1), LogIndex(index)), entry)
    };
    // The entries hold a truncated command, an empty payload and a valid command.
    let entries = [entry(1, &[1, 1, 0x80]), entry(2, &[]), entry(3, &[1, 1, 4])];
    let mut hard = hard_state(1);
    hard.term = Term(1);
    let voters = Configuration::new([NodeId(1)]).unwrap();
    let entries = Entries::collect(entries).unwrap();
    let mut log = MemoryLog::restore(hard, voters, None, entries).unwrap();

    let boot = log.boot(BootId(1), 1);
    let mut replica =
        Replica::boot(Options::default(), boot, Plain(Sum(0)), None, Instant(0)).unwrap();
    while replica.applied().0 < 4 {
        let now = replica.deadline().unwrap();
        replica.step(now, Input::Tick).unwrap();
        while let Some(event) = replica.poll() {
            serve(&mut replica, &mut log, now, event);
        }
    }
    assert_eq!((replica.machine().0.0, replica.stopped()), (4, None));
}
