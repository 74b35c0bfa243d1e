//! The node states of the message matrix. Each state is reached through ordinary inputs.
//!
//! A state combines a role, a membership and a lifecycle state. The completeness check matches
//! exhaustively on all three, so a new variant does not compile until the check lists it. Thesis
//! Fig. 3.3, §4.2.1.

use raft_core::{
    BootId, Configuration, ConfigurationParts, DisableReason, Entries, Entry, EntryKind, Input,
    Lifecycle, LogIndex, Membership, Message, NodeId, NotMember, Role, RoundId, TransferRequest,
};

use crate::rig::*;

/// The node that sends the tested message to n1.
pub(crate) const SENDER: u64 = 2;
const OTHER: u64 = 3;

/// A node that is about to receive the tested message, and the ids of its earlier requests.
pub(crate) struct Scene {
    pub(crate) rig: Rig,
    /// The id of the node's pending Pre-Vote round or `ReadIndex` request, or the id that its first
    /// request would have.
    pub(crate) context: RoundId,
    /// The number of the latest append round that the node sent.
    pub(crate) round: u64,
}

macro_rules! states {
    ($($state:ident: $text:literal,)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum State { $($state,)+ }

        impl State {
            pub(crate) const ALL: [Self; [$(Self::$state),+].len()] = [$(Self::$state),+];

            pub(crate) const fn describe(self) -> &'static str {
                match self { $(Self::$state => $text,)+ }
            }
        }
    };
}

states! {
    FollowerFree: "a follower that knows no leader and has not voted",
    FollowerOfSender: "a follower of n2, with a read that waits for its word",
    FollowerOfAnother: "a follower of n3, heard just now",
    PreCandidate: "a pre-candidate",
    Candidate: "a candidate",
    Leader: "a leader, just elected by n3",
    LeaderHandingOver: "a leader that hands over to n2",
    Learner: "a learner that knows no leader",
    Witness: "a witness that knows no leader",
    Blank: "an empty disk without a group",
    Removed: "a removed member",
    Disabled: "a follower of n2 taken out of service by an operator",
    Quarantined: "a voter whose disk lost what it had acknowledged",
    Halted: "a leader that was shut down",
}

/// Builds no-op entries with the given `terms` after index `before`. A witness stores such entries
/// unchanged.
pub(crate) fn noops(before: u64, terms: &[u64]) -> Entries {
    let noop = |(offset, term): (usize, &u64)| {
        let entry = Entry { kind: EntryKind::NOOP, ..Entry::default() };
        (at(*term, before + offset as u64 + 1), entry)
    };
    Entries::collect(terms.iter().enumerate().map(noop)).unwrap()
}

/// Returns a three-node group in which n1 has restarted in `term`, with entries of the terms 1, 1
/// and 3.
fn restarted_in(term: u64, change: impl FnOnce(&mut Rig)) -> Rig {
    let mut rig = Rig::with(3, with(|o| o.commit_notice_ns = 0));
    change(&mut rig);
    let disk = &mut rig.at(1).disk;
    disk.hard.term = raft_core::Term(term);
    disk.log = noops(0, &[1, 1, 3]).iter().map(|e| (e.position, e.entry.clone())).collect();
    rig.restart(1);
    rig
}

fn member_as(change: impl FnOnce(&mut ConfigurationParts)) -> Rig {
    restarted_in(5, |rig| {
        let mut parts = rig.voters.parts().clone();
        change(&mut parts);
        rig.voters = Configuration::from_parts(parts).unwrap();
    })
}

fn following(leader: u64) -> Rig {
    let mut rig = restarted_in(5, |_| ());
    let Message::AppendEntries(mut append) = append((3, 3), &[], 3, 1) else { panic!() };
    append.entries = noops(3, &[5]);
    rig.forge(leader, 1, 5, Message::AppendEntries(append)).unwrap();
    rig
}

/// Returns a group in which n1 has campaigned until it reached `role`, and is in term 5.
fn campaigning(role: Role) -> Rig {
    let mut rig = restarted_in(if role == Role::PreCandidate { 5 } else { 4 }, |_| ());
    rig.expire(1);
    if role != Role::PreCandidate {
        let round = RoundId { boot: BootId(1_001), number: 1 };
        rig.forge(OTHER, 1, 4, pre_vote_reply(round, true)).unwrap();
    }
    if role == Role::Leader {
        rig.forge(OTHER, 1, 5, vote(true)).unwrap();
    }
    rig
}

impl State {
    /// Returns a group in which n1 is in this state.
    fn rig(self) -> Rig {
        match self {
            Self::FollowerFree => restarted_in(5, |_| ()),
            Self::FollowerOfSender => {
                let mut rig = following(SENDER);
                rig.step(1, Input::ReadWith(Default::default())).unwrap();
                rig
            }
            Self::FollowerOfAnother => following(OTHER),
            Self::PreCandidate => campaigning(Role::PreCandidate),
            Self::Candidate => campaigning(Role::Candidate),
            Self::Leader => campaigning(Role::Leader),
            Self::LeaderHandingOver => {
                let mut rig = campaigning(Role::Leader);
                for peer in [SENDER, OTHER] {
                    rig.forge(peer, 1, 5, matched(4, 1)).unwrap();
                }
                let request = TransferRequest { to: Some(NodeId(SENDER)), replace: false };
                let now = rig.now;
                rig.at(1).node.transfer(now, request).unwrap();
                rig.drain(1);
                rig
            }
            Self::Learner => member_as(|parts| {
                parts.voters.retain(|voter| voter.0 != 1);
                parts.learners.push(NodeId(1));
            }),
            Self::Witness => member_as(|parts| parts.witnesses.push(NodeId(1))),
            Self::Blank => {
                let mut rig = Rig::with(3, Default::default());
                rig.at(1).blank = true;
                rig.boot_with_log(1, 5, None, &[]);
                rig
            }
            Self::Removed => {
                let mut rig = restarted_in(5, |_| ());
                let notice = NotMember { commit: LogIndex(9), configuration_index: LogIndex(9) };
                rig.forge(OTHER, 1, 5, Message::NotMember(notice)).unwrap();
                rig
            }
            Self::Disabled => {
                let mut rig = following(SENDER);
                rig.step(1, Input::Disable(DisableReason::Operator(1))).unwrap();
                rig
            }
            Self::Quarantined => restarted_in(5, |rig| rig.at(1).disk.hard.mark = at(3, 9)),
            Self::Halted => {
                let mut rig = campaigning(Role::Leader);
                rig.step(1, Input::Shutdown).unwrap();
                rig
            }
        }
    }

    /// Returns a group in which n1 is in this state and no messages are in flight.
    pub(crate) fn scene(self) -> Scene {
        let mut rig = self.rig();
        let mut context = RoundId { boot: BootId(1_001), number: 1 };
        let mut round = 0;
        for envelope in rig.sent_by(1) {
            match envelope.message {
                Message::PreVote(request) => context = request.round,
                Message::ReadIndex(request) => context = request.context,
                Message::AppendEntries(append) => round = append.round.max(round),
                _ => {}
            }
        }

        rig.lose_all();
        Scene { rig, context, round }
    }

    /// Returns the role, membership and lifecycle state of a node in this state.
    pub(crate) const fn expected_status(self) -> (Role, Membership, Lifecycle) {
        use Lifecycle::Running;
        use Membership::Voter;
        match self {
            Self::FollowerFree | Self::FollowerOfSender | Self::FollowerOfAnother => {
                (Role::Follower, Voter, Running)
            }
            Self::PreCandidate => (Role::PreCandidate, Voter, Running),
            Self::Candidate => (Role::Candidate, Voter, Running),
            Self::Leader | Self::LeaderHandingOver => (Role::Leader, Voter, Running),
            Self::Learner => (Role::Follower, Membership::Learner, Running),
            Self::Witness => (Role::Follower, Membership::Witness, Running),
            Self::Blank => (Role::Follower, Membership::Blank, Running),
            Self::Removed => (Role::Follower, Membership::Removed, Running),
            Self::Disabled => (Role::Follower, Voter, Lifecycle::Disabled),
            Self::Quarantined => (Role::Follower, Voter, Lifecycle::Quarantined),
            // A halted leader reports itself as a follower.
            Self::Halted => (Role::Follower, Voter, Lifecycle::Halted),
        }
    }

    /// Asserts that every role, membership and lifecycle state occurs in at least one state.
    pub(crate) fn check_complete() {
        let is_covered = |matches: &dyn Fn((Role, Membership, Lifecycle)) -> bool| {
            Self::ALL.iter().any(|state| matches(state.expected_status()))
        };

        let mut role = Some(Role::default());
        while let Some(current) = role {
            assert!(is_covered(&|(role, ..)| role == current), "no state shows {current}");
            role = match current {
                Role::Follower => Some(Role::PreCandidate),
                Role::PreCandidate => Some(Role::Candidate),
                Role::Candidate => Some(Role::Leader),
                Role::Leader => None,
            };
        }

        let mut membership = Some(Membership::default());
        while let Some(current) = membership {
            assert!(
                is_covered(&|(_, membership, _)| membership == current),
                "no state shows {current}"
            );
            membership = match current {
                Membership::Blank => Some(Membership::Learner),
                Membership::Learner => Some(Membership::Voter),
                Membership::Voter => Some(Membership::Witness),
                Membership::Witness => Some(Membership::Removed),
                Membership::Removed => None,
            };
        }

        let mut lifecycle = Some(Lifecycle::default());
        while let Some(current) = lifecycle {
            assert!(
                is_covered(&|(.., lifecycle)| lifecycle == current),
                "no state shows {current}"
            );
            lifecycle = match current {
                Lifecycle::Running => Some(Lifecycle::Quarantined),
                Lifecycle::Quarantined => Some(Lifecycle::Disabled),
                Lifecycle::Disabled => Some(Lifecycle::Halted),
                Lifecycle::Halted => None,
            };
        }
    }
}
