//! Unit tests of the driver that runs other Raft libraries in the simulator: the state that it
//! exposes, and how it handles a misbehaving library.

use super::*;
use crate::{
    process::{Answer, DiskImage, Effect, Input, NodeView, Process, Start, Told},
    schedule::swarm,
};

/// A fake Raft library with a single voter, which becomes leader and commits before anything is
/// persisted.
struct SoleVoter {
    work: Vec<Work>,
    status: Status,
    /// The index after which the first write appends.
    after: LogIndex,
}

impl Raft for SoleVoter {
    fn start(from: &Restart<'_>) -> Result<Self, String> {
        let after = LogIndex(u64::from(from.variant));
        Ok(Self { work: vec![Work::Wait(Wait::Election)], status: Status::default(), after })
    }

    fn receive(&mut self, _: NodeId, _: &Message) {}

    fn timeout(&mut self) {
        let first = LogPosition::new(Term(1), self.after.next());
        self.work.push(Work::Save(Save::hard(Term(1), Some(NodeId(1)))));
        self.work.push(Work::Save(Save::log(self.after, vec![Entry::noop(first)])));
        self.status =
            Status { role: Role::Leader, commit: first.index, term: Term(1), ..Status::default() };
    }

    fn propose(&mut self, _: Bytes) -> Option<LogPosition> {
        None
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        work.append(&mut self.work);
    }

    fn status(&self) -> Status {
        self.status.clone()
    }
}

/// A fake Raft library whose timeout installs a snapshot with a second voter, and then saves its
/// term. It never adopts that voter.
struct Installer(Vec<Work>);

impl Raft for Installer {
    fn start(_: &Restart<'_>) -> Result<Self, String> {
        Ok(Self(vec![Work::Wait(Wait::Election)]))
    }

    fn receive(&mut self, _: NodeId, _: &Message) {}

    fn timeout(&mut self) {
        // The data is the digest, the size and the index of the configuration.
        let data = [0, 0, 4].map(u64::to_le_bytes).concat();
        self.0.push(Work::Install(Snapshot {
            last: LogPosition::new(Term(1), LogIndex(5)),
            voters: vec![NodeId(1), NodeId(2)],
            outgoing: Vec::new(),
            data: data.into(),
        }));
        self.0.push(Work::Save(Save::hard(Term(1), None)));
    }

    fn propose(&mut self, _: Bytes) -> Option<LogPosition> {
        None
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        work.append(&mut self.0);
    }

    fn status(&self) -> Status {
        Status { voters: vec![NodeId(1)], ..Status::default() }
    }
}

/// Starts a fake single-voter node and fires its first election timeout. The node appends its first
/// entry after the index `append_after`, which reaches it as its variant.
fn campaigning(append_after: LogIndex) -> Hosted {
    timed_out::<SoleVoter>(u8::try_from(append_after.0).unwrap())
}

/// Starts the library `R` as the only voter, and fires its first election timeout.
fn timed_out<R: Raft>(variant: u8) -> Hosted {
    let plan = swarm::plan("default", 0).unwrap();
    let image = DiskImage::default();
    let start = Start {
        node: NodeId(1),
        voters: &[NodeId(1)],
        incarnation: raft_core::Incarnation(1),
        boot: 1,
        seed: 7,
        now: 0,
        plan: &plan,
        command_bytes_max: 100,
        level: None,
        variant,
        image: &image,
    };

    let mut host = Hosted::boot_as(&kind::<R>(variant), &start, &Told::default()).unwrap();
    host.step(0, Input::Tick);
    let due = host.deadline().expect("the node has no election timer");
    assert!(due >= plan.knobs.election_ns);
    host.step(due, Input::Tick);
    host
}

fn view(host: &Hosted) -> NodeView {
    let mut view = NodeView::default();
    host.view(&mut view);
    view
}

#[test]
fn a_sole_voter_is_reported_as_leader_once_its_writes_are_durable() {
    let mut host = campaigning(LogIndex::ZERO);
    for write in [1, 2] {
        assert_eq!(view(&host).role, Role::Candidate);
        assert_eq!(view(&host).commit, LogIndex::ZERO);
        assert!(matches!(host.poll(), Some(Effect::Persist { ack, .. }) if ack == write));
        assert!(host.poll().is_none(), "later work must wait for the write in flight");

        let answer = host.step(0, Input::Propose(Bytes::new())).answer;
        assert!(matches!(answer, Some(Answer::Refused { .. })), "{answer:?}");
        host.step(0, Input::Persisted(write));
    }

    assert_eq!(view(&host).role, Role::Leader);
    assert_eq!(view(&host).commit, LogIndex(1));
    assert!(matches!(host.poll(), Some(Effect::Apply { entries, .. }) if entries.len() == 1));
}

#[test]
fn a_core_that_leaves_a_hole_in_its_log_is_halted() {
    let mut host = campaigning(LogIndex(3));
    assert!(matches!(host.poll(), Some(Effect::Persist { .. })));

    host.step(0, Input::Persisted(1));
    let Some(Effect::Halted(reason)) = host.poll() else { panic!("the node has not halted") };
    assert_eq!(
        reason,
        "the node writes after index 3, but its log starts after position 0/0 and ends at index \
         0; write only after an index in that range"
    );
}

#[test]
fn the_voters_of_a_snapshot_are_shown_with_its_commit_until_the_library_is_idle() {
    let mut host = timed_out::<Installer>(0);

    host.step(0, Input::Persisted(1));
    assert_eq!(view(&host).commit, LogIndex(5));
    assert_eq!(view(&host).configuration, LogIndex(4));
    assert_eq!(view(&host).voters, [NodeId(1), NodeId(2)]);

    host.step(0, Input::Persisted(2));
    assert_eq!(view(&host).voters, [NodeId(1)]);
}
