//! Generates protocol values, such as messages and configurations, from a byte [`Source`].
//!
//! A message is generated relative to a few facts about its receiver (term, last log position,
//! round and boot id), so that most of its fields are plausible and a few are not. Every byte
//! sequence yields a valid value of the requested type.

use bytes::Bytes;
use raft_core::{
    AppendEntries, AppendReply, AppendResult, BootId, ClusterId, Configuration, ConfigurationParts,
    DiskBinding, DiskId, Disks, Entries, Entry, EntryKind, Envelope, GroupId, HardState,
    Incarnation, InstallMeta, LogIndex, LogPosition, Message, NodeId, NotMember, Options, PreVote,
    PreVoteReply, ReadIndex, ReadIndexReply, RecoveryEpoch, RequestVote, RoundId, Settings,
    SnapshotMeta, Term, TimeoutNow, TransferRefusal, TransferRefused, VoteReply, wire,
};

use super::source::Source;

/// The cluster id that the fuzz harnesses use.
pub const CLUSTER: ClusterId = ClusterId(7);
/// The group id that the fuzz harnesses use.
pub const GROUP: GroupId = GroupId(3);

/// The state of the receiver, near which the fields of a generated message are chosen.
#[derive(Clone, Copy, Debug, Default)]
pub struct Around {
    /// The receiver's current term.
    pub term: u64,
    /// The position of the receiver's last log entry.
    pub last: LogPosition,
    /// The latest known round number.
    pub round: u64,
    /// The latest known boot id.
    pub boot: u64,
}

/// Generates a log position that is usually equal or close to `base`.
pub fn position(source: &mut Source<'_>, base: LogPosition) -> LogPosition {
    LogPosition::new(Term(source.near(base.term.0)), LogIndex(source.near(base.index.0)))
}

fn payload(source: &mut Source<'_>, kind: EntryKind) -> Bytes {
    match kind {
        EntryKind::CONFIGURATION if !source.rarely(8) => configuration(source).encode(),
        EntryKind::SETTINGS if !source.rarely(8) => settings(source).encode(),
        _ => {
            let len = if source.rarely(16) { source.below(256) * 8 } else { source.below(24) };
            Bytes::from(vec![source.byte(); len])
        }
    }
}

/// Generates an entry of any kind, usually a command. The timestamp is usually `index`.
pub fn entry(source: &mut Source<'_>, index: u64) -> Entry {
    let kind = match source.byte() {
        0..=179 => EntryKind::COMMAND,
        byte @ 180..=239 => EntryKind(byte % 6),
        _ => EntryKind(source.byte()),
    };
    let stamp = if source.rarely(16) { source.number() } else { index };
    let label = if source.rarely(8) { source.number() } else { 0 };
    Entry { kind, stamp, label, payload: payload(source, kind) }
}

/// Generates up to `most` contiguous entries that follow `previous`, with non-decreasing terms.
pub fn entries(source: &mut Source<'_>, previous: LogPosition, most: usize) -> Entries {
    let count = source.below(most + 1) as u64;
    let mut term = previous.term.0.max(1);
    let mut entries = Vec::new();
    for offset in 1..=count {
        if source.rarely(8) {
            term = term.saturating_add(1 + source.below(3) as u64);
        }

        let index = previous.index.0.saturating_add(offset);
        if index == u64::MAX {
            break;
        }
        entries.push((LogPosition::new(Term(term), LogIndex(index)), entry(source, index)));
    }

    Entries::collect(entries).unwrap_or_default()
}

/// Generates a valid configuration whose members have ids from 1 to 7.
pub fn configuration(source: &mut Source<'_>) -> Configuration {
    let list = |source: &mut Source<'_>, len_bound: usize| -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> =
            (0..source.below(len_bound)).map(|_| NodeId(1 + source.below(7) as u64)).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    };

    let mut parts = ConfigurationParts { voters: list(source, 6), ..Default::default() };
    if source.rarely(3) {
        parts.outgoing = list(source, 4);
        parts.explicit_leave = source.flag();
    }
    parts.learners = list(source, 3);
    if source.rarely(3) {
        parts.witnesses = list(source, 3);
        parts.learners_next = list(source, 2);
    }
    for node in list(source, 3) {
        parts.incarnations.push((node, Incarnation(source.number())));
    }

    let fallback = [1, 2, 3].map(NodeId).to_vec();
    Configuration::from_parts(parts).or_else(|_| Configuration::new(fallback)).unwrap_or_default()
}

/// Generates settings with an arbitrary version. The other fields usually have their defaults.
pub fn settings(source: &mut Source<'_>) -> Settings {
    let mut settings = Options::default().settings();
    settings.version = source.number();
    if source.rarely(4) {
        settings.election_min_ns = source.number();
        settings.heartbeat_ns = source.number();
        settings.clock_error_ppm = u32::from(source.byte());
    }
    settings.lease = source.rarely(4);
    settings
}

/// Generates snapshot metadata whose position is usually equal or close to `base`.
pub fn meta(source: &mut Source<'_>, base: LogPosition) -> SnapshotMeta {
    let at = position(source, base);
    let configuration = configuration(source);
    let settings = settings(source);
    let mut meta = SnapshotMeta::empty(at, configuration, settings, 0);

    if source.rarely(4) {
        meta.machine_id = source.number();
    }
    meta.configuration_index = LogIndex(source.near(at.index.0));
    meta.stamp = source.near(at.index.0);
    meta.label = u64::from(source.byte());
    meta.digest = source.number();
    meta.size_bytes = source.number();
    meta
}

/// Generates a hard state for node 1 of the test cluster.
pub fn hard_state(source: &mut Source<'_>) -> HardState {
    let mut hard = HardState::new(CLUSTER, GROUP, NodeId(1), Incarnation(source.near(1)));
    hard.term = Term(source.number());
    hard.vote = source.flag().then(|| NodeId(source.number()));
    hard.promise_ns = source.number();
    hard.mark = position(source, LogPosition::default());
    hard.joined = source.flag();
    hard.epoch = RecoveryEpoch { number: source.near(0), plan_id: source.near(0) };
    hard
}

fn round(source: &mut Source<'_>, around: &Around) -> RoundId {
    RoundId { boot: BootId(source.near(around.boot)), number: source.near(around.round) }
}

/// Generates a message of any type, with fields that are usually close to the values in `around`.
pub fn message(source: &mut Source<'_>, around: &Around) -> Message {
    let term = around.term;
    match source.byte() % 20 {
        0 => Message::PreVote(PreVote {
            round: round(source, around),
            campaign_term: Term(source.near(term.saturating_add(1))),
            last: position(source, around.last),
        }),
        1 => Message::PreVoteReply(PreVoteReply {
            round: round(source, around),
            granted: source.flag(),
        }),
        2 => Message::RequestVote(RequestVote {
            last: position(source, around.last),
            authorised_by: source.rarely(4).then(|| Term(source.near(term.saturating_sub(1)))),
        }),
        3 => Message::VoteReply(VoteReply { granted: source.flag() }),
        4..=9 => Message::AppendEntries(append_entries(source, around)),
        10..=12 => Message::AppendReply(append_reply(source, around)),
        13 => Message::TimeoutNow(TimeoutNow {
            transfer: source.near(1),
            last: position(source, around.last),
        }),
        14 => Message::TransferRefused(TransferRefused {
            transfer: source.near(1),
            reason: if source.flag() {
                TransferRefusal::Ineligible
            } else {
                TransferRefusal::LogDiffers
            },
        }),
        15 => Message::ReadIndex(ReadIndex { context: round(source, around) }),
        16 => Message::ReadIndexReply(ReadIndexReply {
            context: round(source, around),
            index: source.flag().then(|| LogIndex(source.near(around.last.index.0))),
        }),
        17 => Message::InstallMeta(InstallMeta {
            meta: Box::new(meta(source, around.last)),
            round: source.near(around.round),
        }),
        18 => Message::Disks(Disks {
            bindings: vec![DiskBinding {
                node: NodeId(source.near(2)),
                incarnation: Incarnation(source.near(1)),
                disk: DiskId(source.byte().into()),
            }],
        }),
        _ => Message::NotMember(NotMember {
            commit: LogIndex(source.near(around.last.index.0)),
            configuration_index: LogIndex(source.near(around.last.index.0)),
        }),
    }
}

fn append_entries(source: &mut Source<'_>, around: &Around) -> AppendEntries {
    let previous = position(source, around.last);
    AppendEntries {
        previous,
        entries: entries(source, previous, 5),
        commit: LogIndex(source.near(previous.index.0)),
        round: source.near(around.round),
        void_transfer: source.near(0),
    }
}

fn append_reply(source: &mut Source<'_>, around: &Around) -> AppendReply {
    let index = around.last.index.0;
    let result = match source.byte() % 8 {
        0..=4 => AppendResult::Matched { matched: LogIndex(source.near(index)) },
        5 => AppendResult::Refused {
            previous: LogIndex(source.near(index)),
            hint: position(source, around.last),
        },
        6 => AppendResult::NeedSnapshot,
        _ => AppendResult::StaleTerm,
    };

    AppendReply {
        round: source.near(around.round),
        result,
        promise_ns: if source.flag() { 150_000_000 } else { source.number() },
        applied: LogIndex(source.near(index)),
    }
}

/// Returns an envelope of the test cluster whose identity fields are all correct.
pub(crate) fn addressed(from: u64, to: u64, term: u64, message: Message) -> Envelope {
    Envelope {
        cluster: CLUSTER,
        group: GROUP,
        epoch: RecoveryEpoch::default(),
        from: NodeId(from),
        from_incarnation: Incarnation(1),
        from_disk: DiskId::NONE,
        to: NodeId(to),
        to_incarnation: Incarnation(1),
        term: Term(term),
        message,
    }
}

/// An identity field of an envelope, with a value to overwrite it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Forgery {
    Cluster(u64),
    Group(u64),
    Epoch { number: u64, plan_id: u64 },
    Sender(u64),
    Receiver(u64),
    SenderIncarnation(u64),
    ReceiverIncarnation(u64),
}

impl Forgery {
    pub(crate) const fn apply(self, envelope: &mut Envelope) {
        match self {
            Self::Cluster(id) => envelope.cluster = ClusterId(id),
            Self::Group(id) => envelope.group = GroupId(id),
            Self::Epoch { number, plan_id } => envelope.epoch = RecoveryEpoch { number, plan_id },
            Self::Sender(id) => envelope.from = NodeId(id),
            Self::Receiver(id) => envelope.to = NodeId(id),
            Self::SenderIncarnation(id) => envelope.from_incarnation = Incarnation(id),
            Self::ReceiverIncarnation(id) => envelope.to_incarnation = Incarnation(id),
        }
    }
}

/// Generates an envelope between two of the nodes 1 to 4. Occasionally one of its addressing fields
/// is forged.
pub fn envelope(source: &mut Source<'_>, around: &Around) -> Envelope {
    let term = source.near(around.term);
    let from = 1 + source.below(4) as u64;
    let to = 1 + source.below(4) as u64;
    let to_incarnation = Incarnation(u64::from(source.flag()));
    let message = message(source, &Around { term, ..*around });
    let mut envelope = Envelope { to_incarnation, ..addressed(from, to, term, message) };

    let forgery = match source.byte() {
        0 => Forgery::Cluster(source.number()),
        1 => Forgery::Group(source.number()),
        2 => Forgery::Epoch { number: source.number(), plan_id: source.number() },
        3 => Forgery::Sender(source.number()),
        4 => Forgery::Receiver(source.number()),
        5 => Forgery::SenderIncarnation(source.number()),
        6 => Forgery::ReceiverIncarnation(source.number()),
        _ => return envelope,
    };
    forgery.apply(&mut envelope);
    envelope
}

/// Generates an encoded wire frame of up to three envelopes, in wire version 0 or 1.
#[must_use]
pub fn frame(source: &mut Source<'_>) -> Vec<u8> {
    let around = Around {
        term: 1 + source.number() % 8,
        last: LogPosition::new(Term(1), LogIndex(u64::from(source.byte() % 32))),
        round: 3,
        boot: 1,
    };
    let version = if source.rarely(3) { 0 } else { 1 };

    let mut out = Vec::new();
    let Ok(mut batch) = wire::Batch::begin(version, wire::VERSION_MAX, &mut out) else {
        return out;
    };
    let envelopes = if source.rarely(4) { 3 } else { 1 };
    for _ in 0..envelopes {
        // Skip an envelope that the chosen wire version cannot represent.
        let _unsupported = batch.push(&envelope(source, &around));
    }
    let _empty = batch.finish();
    out
}
