//! Strategies for valid, stale and hostile messages, which are described relative to the receiver's
//! state.
//!
//! A fully random envelope is rejected by the first validation step. Bugs are more often found by
//! an envelope that is correct except for one detail, such as a term that is one too low, an
//! impossible match index, or a reply from the wrong incarnation. Each field of a [`Sketch`] is
//! therefore an offset from a value that the receiver holds, and at most one addressing field is
//! wrong. The offsets are derived from thesis Fig. 3.1 and from known defects.

use proptest::prelude::*;
use raft_core::{
    AppendEntries, AppendReply, AppendResult, BootId, ConfigLevel, DiskBinding, DiskId, Disks,
    Envelope, Incarnation, InstallMeta, LogIndex, LogPosition, Message, Node, NodeId, NotMember,
    PreVote, PreVoteReply, ReadIndex, ReadIndexReply, RequestVote, RoundId, SnapshotMeta, Term,
    TimeoutNow, TransferRefusal, TransferRefused, VoteReply,
};

use super::{
    ids::{CLUSTER, GROUP},
    log::entries_after,
};
use crate::bytes::{
    arbitrary::{Around, Forgery, addressed, envelope},
    source::Source,
};

/// The boot id in the requests of every peer.
const PEER_BOOT: BootId = BootId(50);

/// The state of the receiving node, from which a message template ([`Sketch`]) is turned into a
/// concrete envelope.
#[derive(Clone, Copy, Debug)]
pub struct Scene<'a> {
    /// The receiving node.
    pub node: &'a Node,
    /// The number of voters, including the receiver `n1`.
    pub voters: u64,
    /// The latest Pre-Vote round that the receiver started.
    pub asked: Option<RoundId>,
    /// The id of the latest `ReadIndex` request that the receiver sent to its leader.
    pub reading: Option<RoundId>,
    /// The number of the latest `AppendEntries` round that the receiver sent.
    pub round: u64,
}

impl Scene<'_> {
    /// Returns the position at `index` with the given term. The default is the receiver's term at
    /// that index, or else that of its last entry.
    fn position_at(&self, index: LogIndex, term: Option<u64>) -> LogPosition {
        let stored = self.node.term_at(index).unwrap_or(self.node.last().term);
        LogPosition::new(term.map_or(stored, Term), index)
    }
}

/// A number that is specified relative to a base value from the receiver's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Near {
    /// The base minus this amount, saturating at 0.
    Below(u64),
    /// The base itself.
    At,
    /// The base plus this amount.
    Above(u64),
    /// This absolute value, regardless of the base.
    Exactly(u64),
}

impl Near {
    const fn resolve(self, base: u64) -> u64 {
        match self {
            Self::Below(by) => base.saturating_sub(by),
            Self::At => base,
            Self::Above(by) => base.saturating_add(by),
            Self::Exactly(value) => value,
        }
    }
}

/// The addressing field of an envelope that is made incorrect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// All addressing fields are correct.
    None,
    /// The cluster id is wrong.
    Cluster,
    /// The group id is wrong.
    Group,
    /// The recovery epoch, which identifies the group's latest forced recovery, differs from the
    /// receiver's.
    Epoch,
    /// The envelope is addressed to another node.
    Receiver,
    /// The sender is not a member of the group.
    Stranger,
    /// The sender is the receiver itself.
    Itself,
    /// The sender's incarnation is wrong, as if its disk had been replaced.
    SenderLife,
    /// The envelope is addressed to another incarnation of the receiver.
    ReceiverLife,
}

/// The type and fields of a message, specified relative to the receiver's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Saying {
    /// A Pre-Vote request.
    PreVote {
        /// The index of the sender's last entry, relative to the receiver's last index.
        index: Near,
        /// The term of the sender's last entry, relative to the term of the receiver's last entry.
        term: Near,
        /// The campaign term minus the envelope's term. A correct sender uses 1.
        campaign: u64,
    },
    /// A reply to the receiver's Pre-Vote request.
    PreVoteReply {
        /// Whether the pre-vote is granted.
        granted: bool,
        /// The round of the reply, relative to the receiver's latest Pre-Vote round.
        round: Near,
        /// Whether the reply refers to a request from another boot of the receiver.
        foreign: bool,
    },
    /// A vote request.
    RequestVote {
        /// The index of the candidate's last entry, relative to the receiver's last index.
        index: Near,
        /// The term of the candidate's last entry, relative to the term of the receiver's last
        /// entry.
        term: Near,
        /// For a leadership transfer, the term of the leader that authorised the election, relative
        /// to the envelope's term minus 1.
        authorised: Option<Near>,
    },
    /// A reply to the receiver's vote request.
    VoteReply {
        /// Whether the vote is granted.
        granted: bool,
    },
    /// An `AppendEntries` request, which is a heartbeat if it has no entries.
    Append {
        /// The index of the previous entry, relative to the receiver's last index.
        previous: Near,
        /// The term of the previous entry. `None` uses the term that the receiver has at that
        /// index.
        previous_term: Option<u64>,
        /// For each entry, the amount by which its term exceeds the term of the entry before it.
        /// Terms do not increase beyond the envelope's term.
        steps: Vec<u64>,
        /// The leader's commit index, relative to the index of the last entry in the message.
        commit: Near,
        /// The round number, relative to the latest known round.
        round: Near,
        /// The number of the latest leadership transfer that the leader has aborted.
        void_transfer: u64,
    },
    /// A successful reply to an `AppendEntries` request.
    Matched {
        /// The acknowledged index, relative to the receiver's last index.
        index: Near,
        /// The round of the reply, relative to the latest round that the receiver sent.
        round: Near,
        /// The duration of the sender's promise not to vote for another candidate, in nanoseconds.
        promise_ns: u64,
        /// The sender's applied index, relative to the acknowledged index.
        applied: Near,
    },
    /// A reply that rejects an `AppendEntries` request because the logs do not match.
    Refused {
        /// The previous index of the rejected request, relative to the receiver's last index.
        previous: Near,
        /// The index of the conflict hint, relative to the rejected index.
        hint: Near,
        /// The term of the conflict hint, relative to the term of the receiver's last entry.
        hint_term: Near,
        /// The round of the reply, relative to the latest round that the receiver sent.
        round: Near,
    },
    /// A reply that rejects an `AppendEntries` request because its term is outdated.
    StaleTerm,
    /// A reply in which a follower with an empty disk asks for a snapshot.
    NeedSnapshot {
        /// The round of the reply, relative to the latest round that the receiver sent.
        round: Near,
    },
    /// A `TimeoutNow` request, with which a leader transfers leadership to the receiver.
    TimeoutNow {
        /// The number of the leadership transfer.
        transfer: u64,
        /// The index of the leader's last entry, relative to the receiver's last index.
        index: Near,
        /// The term of the leader's last entry, relative to the term of the receiver's last entry.
        term: Near,
    },
    /// A reply in which the target rejects the receiver's leadership transfer.
    TransferRefused {
        /// The number of the leadership transfer.
        transfer: u64,
        /// The reason for the rejection: `true` if the logs differ, `false` if the target is not
        /// eligible to lead.
        log_differs: bool,
    },
    /// A follower's request for a read index.
    ReadIndex {
        /// The sequence number of the request within the sender's boot.
        number: u64,
    },
    /// A reply to the receiver's `ReadIndex` request.
    ReadIndexReply {
        /// The sequence number in the reply, relative to that of the receiver's latest request.
        number: Near,
        /// Whether the reply refers to a request from another boot of the receiver.
        foreign: bool,
        /// The read index, relative to the receiver's last index. `None` means that the sender
        /// could not confirm its leadership.
        index: Option<Near>,
    },
    /// A metadata-only snapshot of the receiver's group.
    InstallMeta {
        /// The snapshot's index, relative to the receiver's commit index.
        index: Near,
        /// The snapshot's term. `None` uses the term that the receiver has at the snapshot's index.
        term: Option<u64>,
        /// The index of the snapshot's configuration, relative to the snapshot's index.
        configuration: Near,
        /// Whether the metadata is invalid, because it claims to have data and to belong to another
        /// kind of state machine.
        spoilt: bool,
        /// The round number, relative to the latest known round.
        round: Near,
    },
    /// A notice that the receiver is not a member of the group. The sender's commit index is
    /// relative to the receiver's commit index.
    NotMember {
        /// The sender's commit index.
        commit: Near,
        /// The index of the sender's configuration, relative to the sender's commit index.
        configuration: Near,
    },
    /// The sender's binding of the first incarnation of one node.
    Disks {
        /// The id of that node.
        node: u64,
        /// The id of its disk.
        disk: u32,
    },
}

/// A template for a message to node `n1`, with fields that are relative to that node's state.
/// [`Sketch::envelope`] resolves the template into an envelope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sketch {
    /// Selects the sender among the other voters, modulo their number.
    pub from: u64,
    /// The envelope's term, relative to the receiver's term.
    pub term: Near,
    /// The type and fields of the message.
    pub saying: Saying,
    /// The addressing field that is made incorrect, if any.
    pub damage: Damage,
}

impl Sketch {
    /// Resolves this template against the receiver's state in `scene` and returns the envelope.
    #[must_use]
    pub fn envelope(&self, scene: &Scene<'_>) -> Envelope {
        let others = scene.voters.saturating_sub(1).max(1);
        let term = self.term.resolve(scene.node.term().0);
        let message = self.saying.message(scene, term);
        let mut envelope = addressed(2 + self.from % others, 1, term, message);

        let forgery = match self.damage {
            Damage::None => return envelope,
            Damage::Cluster => Forgery::Cluster(CLUSTER.0 + 1),
            Damage::Group => Forgery::Group(GROUP.0 + 1),
            Damage::Epoch => Forgery::Epoch { number: 1, plan_id: 9 },
            Damage::Receiver => Forgery::Receiver(2),
            Damage::Stranger => Forgery::Sender(77),
            Damage::Itself => Forgery::Sender(1),
            Damage::SenderLife => Forgery::SenderIncarnation(2),
            Damage::ReceiverLife => Forgery::ReceiverIncarnation(2),
        };
        forgery.apply(&mut envelope);
        envelope
    }
}

impl Saying {
    fn message(&self, scene: &Scene<'_>, term: u64) -> Message {
        let node = scene.node;
        let last = node.last();
        let position = |index: Near, term: Near| {
            LogPosition::new(Term(term.resolve(last.term.0)), LogIndex(index.resolve(last.index.0)))
        };

        match self {
            Self::PreVote { index, term: at, campaign } => {
                let campaign_term = Term(term.saturating_add(*campaign));
                let round = RoundId { boot: PEER_BOOT, number: *campaign };
                Message::PreVote(PreVote { round, campaign_term, last: position(*index, *at) })
            }
            Self::PreVoteReply { granted, round, foreign } => {
                let round = reply_round(scene.asked, *round, *foreign);
                Message::PreVoteReply(PreVoteReply { round, granted: *granted })
            }
            Self::RequestVote { index, term: at, authorised } => {
                let authorised_by = authorised.map(|by| Term(by.resolve(term.saturating_sub(1))));
                Message::RequestVote(RequestVote { last: position(*index, *at), authorised_by })
            }
            Self::VoteReply { granted } => Message::VoteReply(VoteReply { granted: *granted }),
            Self::Append { previous, previous_term, steps, commit, round, void_transfer } => {
                let index = LogIndex(previous.resolve(last.index.0));
                let previous = scene.position_at(index, *previous_term);
                let terms = entry_terms(previous.term.0, steps, term);
                let entries = entries_after(previous, &terms);
                let end = entries.last().map_or(index, |at| at.index);
                Message::AppendEntries(AppendEntries {
                    previous,
                    entries,
                    commit: LogIndex(commit.resolve(end.0)),
                    round: round.resolve(scene.round),
                    void_transfer: *void_transfer,
                })
            }
            Self::Matched { index, round, promise_ns, applied } => {
                let matched = LogIndex(index.resolve(last.index.0));
                Message::AppendReply(AppendReply {
                    round: round.resolve(scene.round),
                    result: AppendResult::Matched { matched },
                    promise_ns: *promise_ns,
                    applied: LogIndex(applied.resolve(matched.0)),
                })
            }
            Self::Refused { previous, hint, hint_term, round } => {
                let previous = LogIndex(previous.resolve(last.index.0));
                let hint = LogPosition::new(
                    Term(hint_term.resolve(last.term.0)),
                    LogIndex(hint.resolve(previous.0)),
                );
                Message::AppendReply(AppendReply {
                    round: round.resolve(scene.round),
                    result: AppendResult::Refused { previous, hint },
                    ..Default::default()
                })
            }
            Self::StaleTerm => Message::AppendReply(AppendReply::default()),
            Self::NeedSnapshot { round } => Message::AppendReply(AppendReply {
                round: round.resolve(scene.round),
                result: AppendResult::NeedSnapshot,
                ..Default::default()
            }),
            Self::TimeoutNow { transfer, index, term } => Message::TimeoutNow(TimeoutNow {
                transfer: *transfer,
                last: position(*index, *term),
            }),
            Self::TransferRefused { transfer, log_differs } => {
                let reason = if *log_differs {
                    TransferRefusal::LogDiffers
                } else {
                    TransferRefusal::Ineligible
                };
                Message::TransferRefused(TransferRefused { transfer: *transfer, reason })
            }
            Self::ReadIndex { number } => Message::ReadIndex(ReadIndex {
                context: RoundId { boot: PEER_BOOT, number: *number },
            }),
            Self::ReadIndexReply { number, foreign, index } => {
                let context = reply_round(scene.reading, *number, *foreign);
                let index = index.map(|index| LogIndex(index.resolve(last.index.0)));
                Message::ReadIndexReply(ReadIndexReply { context, index })
            }
            Self::InstallMeta { index, term, configuration, spoilt, round } => {
                let index = LogIndex(index.resolve(node.commit().0));
                let at = scene.position_at(index, *term);
                let (members, ..) = node.configuration(ConfigLevel::Committed);
                let mut meta = SnapshotMeta::empty(at, members.clone(), *node.settings(), 0);
                meta.configuration_index = LogIndex(configuration.resolve(index.0));
                if *spoilt {
                    meta.size_bytes = 1;
                    meta.machine_id = 1;
                }

                let round = round.resolve(scene.round);
                Message::InstallMeta(InstallMeta { meta: Box::new(meta), round })
            }
            Self::NotMember { commit, configuration } => {
                let commit = LogIndex(commit.resolve(node.commit().0));
                let configuration_index = LogIndex(configuration.resolve(commit.0));
                Message::NotMember(NotMember { commit, configuration_index })
            }
            Self::Disks { node, disk } => {
                let (node, disk) = (NodeId(*node), DiskId(*disk));
                let bindings = vec![DiskBinding { node, incarnation: Incarnation(1), disk }];
                Message::Disks(Disks { bindings })
            }
        }
    }
}

/// Returns the round of a reply to `request`. A `foreign` reply names another boot.
fn reply_round(request: Option<RoundId>, number: Near, foreign: bool) -> RoundId {
    let request = request.unwrap_or_default();
    let boot = if foreign { BootId(request.boot.0 + 100) } else { request.boot };
    RoundId { boot, number: number.resolve(request.number) }
}

/// Returns terms that increase by `steps` from `previous_term`. They are capped at `sender_term`,
/// unless `previous_term` already exceeds it.
fn entry_terms(previous_term: u64, steps: &[u64], sender_term: u64) -> Vec<u64> {
    let mut term = previous_term.max(1);
    let mut terms = Vec::new();
    for step in steps {
        term = term.saturating_add(*step).min(sender_term.max(term));
        terms.push(term);
    }
    terms
}

/// Generates the offset of a field from its base value. Only hostile messages get values above the
/// base or extreme values.
fn near(hostile: bool) -> BoxedStrategy<Near> {
    let usual = prop_oneof![6 => Just(Near::At), 3 => (0..6_u64).prop_map(Near::Below)];
    if !hostile {
        return usual.boxed();
    }
    prop_oneof![
        6 => usual,
        2 => (1..4_u64).prop_map(Near::Above),
        1 => prop_oneof![Just(0), Just(1), Just(u64::MAX >> 2), Just(u64::MAX)]
            .prop_map(Near::Exactly),
    ]
    .boxed()
}

fn saying(hostile: bool) -> BoxedStrategy<Saying> {
    let field = move || near(hostile);
    let campaign = if hostile {
        prop_oneof![9 => Just(1_u64), 1 => 0..4_u64].boxed()
    } else {
        Just(1).boxed()
    };
    let previous_term =
        if hostile { prop::option::weighted(0.2, 0..6_u64).boxed() } else { Just(None).boxed() };
    let steps = proptest::collection::vec(prop_oneof![4 => Just(0_u64), 1 => 1..3_u64], 0..6);
    let round = prop_oneof![3 => Just(Near::Above(1)), 1 => field()].boxed();
    let void = prop_oneof![9 => Just(0_u64), 1 => 0..4_u64];
    let promise = prop_oneof![2 => Just(0), 2 => Just(150_000_000), 1 => any::<u64>()];

    prop_oneof![
        2 => (field(), field(), campaign)
            .prop_map(|(index, term, campaign)| Saying::PreVote { index, term, campaign }),
        2 => (any::<bool>(), field(), prop::bool::weighted(0.1))
            .prop_map(|(granted, round, foreign)| Saying::PreVoteReply { granted, round, foreign }),
        3 => (field(), field(), prop::option::weighted(0.2, field()))
            .prop_map(|(index, term, authorised)| Saying::RequestVote { index, term, authorised }),
        2 => any::<bool>().prop_map(|granted| Saying::VoteReply { granted }),
        7 => (field(), previous_term.clone(), steps, field(), round.clone(), void).prop_map(
            |(previous, previous_term, steps, commit, round, void_transfer)| {
                Saying::Append { previous, previous_term, steps, commit, round, void_transfer }
            }
        ),
        5 => (field(), field(), promise, field()).prop_map(|(index, round, promise_ns, applied)| {
            Saying::Matched { index, round, promise_ns, applied }
        }),
        2 => (field(), field(), field(), field()).prop_map(|(previous, hint, hint_term, round)| {
            Saying::Refused { previous, hint, hint_term, round }
        }),
        1 => Just(Saying::StaleTerm),
        4 => rare(hostile, previous_term, round),
    ]
    .boxed()
}

/// Generates the less common messages: leadership transfers, follower reads, snapshots and removal
/// notices.
fn rare(
    hostile: bool,
    term: BoxedStrategy<Option<u64>>,
    round: impl Strategy<Value = Near> + 'static,
) -> BoxedStrategy<Saying> {
    let field = move || near(hostile);
    let transfer = 0..4_u64;
    let number = 0..4_u64;
    let above = (0..3_u64).prop_map(Near::Above);
    let spoilt = prop::bool::weighted(0.1).prop_map(move |spoilt| spoilt && hostile);

    prop_oneof![
        4 => field().prop_map(|round| Saying::NeedSnapshot { round }),
        4 => (transfer.clone(), field(), field())
            .prop_map(|(transfer, index, term)| Saying::TimeoutNow { transfer, index, term }),
        4 => (transfer, any::<bool>()).prop_map(|(transfer, log_differs)| {
            Saying::TransferRefused { transfer, log_differs }
        }),
        4 => number.prop_map(|number| Saying::ReadIndex { number }),
        4 => (field(), prop::bool::weighted(0.1), prop::option::weighted(0.8, field())).prop_map(
            |(number, foreign, index)| Saying::ReadIndexReply { number, foreign, index }
        ),
        4 => (field(), above, term, field(), spoilt, round)
            .prop_flat_map(|(below, above, term, configuration, spoilt, round)| {
                let index = prop_oneof![Just(below), Just(above)];
                index.prop_map(move |index| {
                    Saying::InstallMeta { index, term, configuration, spoilt, round }
                })
            }),
        // Keep this message rare, because little happens in a run after the node has been removed.
        1 => (field(), field())
            .prop_map(|(commit, configuration)| Saying::NotMember { commit, configuration }),
        1 => (1..5_u64, u32::from(!hostile)..5).prop_map(|(node, disk)| Saying::Disks { node, disk }),
    ]
    .boxed()
}

/// Generates a message that a correct peer could have sent, either now or earlier.
pub fn valid() -> impl Strategy<Value = Sketch> {
    let term = prop_oneof![8 => Just(Near::At), 1 => Just(Near::Above(1))];
    (any::<u64>(), term, saying(false)).prop_map(|(from, term, saying)| Sketch {
        from,
        term,
        saying,
        damage: Damage::None,
    })
}

/// Generates a message from an earlier term, unless the receiver is still in term 0.
pub fn stale() -> impl Strategy<Value = Sketch> {
    (any::<u64>(), 1..4_u64, saying(false)).prop_map(|(from, by, saying)| Sketch {
        from,
        term: Near::Below(by),
        saying,
        damage: Damage::None,
    })
}

/// Generates a message that may have impossible field values or a wrong addressing field, which a
/// correct peer would not send.
pub fn hostile() -> impl Strategy<Value = Sketch> {
    use Damage::{
        Cluster, Epoch, Group, Itself, None, Receiver, ReceiverLife, SenderLife, Stranger,
    };
    let damage = prop_oneof![
        12 => Just(None),
        1 => prop::sample::select(vec![
            Cluster, Group, Epoch, Receiver, Stranger, Itself, SenderLife, ReceiverLife,
        ]),
    ];

    // Keep extreme terms rare, because a term near the maximum would immediately end the useful
    // part of the run.
    let term = prop_oneof![
        16 => Just(Near::At),
        4 => (1..3_u64).prop_map(Near::Above),
        2 => (1..3_u64).prop_map(Near::Below),
        1 => prop_oneof![Just(0), Just(u64::MAX)].prop_map(Near::Exactly),
    ];

    (any::<u64>(), term, saying(true), damage).prop_map(|(from, term, saying, damage)| Sketch {
        from,
        term,
        saying,
        damage,
    })
}

/// Generates an arbitrary envelope, valid or not, for testing codecs. Shrinking operates on the
/// random bytes from which the envelope is built.
pub fn any_envelope() -> impl Strategy<Value = Envelope> {
    let around =
        Around { term: 4, last: LogPosition::new(Term(3), LogIndex(9)), round: 5, boot: 1 };
    proptest::collection::vec(any::<u8>(), 0..120)
        .prop_map(move |choices| envelope(&mut Source::new(&choices), &around))
}

#[cfg(test)]
mod tests {
    use proptest::{
        strategy::{Strategy, ValueTree},
        test_runner::TestRunner,
    };

    use super::{Saying, valid};

    #[test]
    fn valid_messages_have_valid_snapshot_metadata() {
        let mut runner = TestRunner::deterministic();
        let strategy = valid();

        for _ in 0..3_000 {
            let saying = strategy.new_tree(&mut runner).unwrap().current().saying;
            assert!(!matches!(saying, Saying::InstallMeta { spoilt: true, .. }), "{saying:?}");
        }
    }
}
