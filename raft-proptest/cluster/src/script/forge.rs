//! Builds the messages that a script injects with the `forge` command.
//!
//! A script can forge any message that could arrive from the network, including messages that a
//! correct peer would never send. Fields have defaults, so a script specifies only those that
//! matter to the test.

use raft_core::{
    AppendEntries, AppendReply, AppendResult, BootId, ClusterId, DiskId, Entries, Envelope,
    GroupId, Incarnation, InstallMeta, LogIndex, LogPosition, Message, NodeId, NotMember, Options,
    PreVote, PreVoteReply, ReadIndex, ReadIndexReply, RequestVote, RoundId, SnapshotMeta, Term,
    TimeoutNow, TransferRefusal, TransferRefused, VoteReply,
};

use super::{
    parse::{Args, duration, node, number, option, position},
    words::{entries_after, read_configuration},
};

/// A message type that can be forged: its name, its usage string and its argument parser. The
/// parser is passed the term of the envelope.
pub(super) struct Kind {
    pub(super) name: &'static str,
    pub(super) usage: &'static str,
    read: fn(Term, &mut Args<'_>) -> Result<Message, String>,
}

/// All message types that a script can forge.
pub(super) const KINDS: &[Kind] = &[
    Kind {
        name: "PreVote",
        usage: "[campaign=TERM] [last=0/0] [round=1] [boot=B]",
        read: pre_vote,
    },
    Kind {
        name: "PreVoteReply",
        usage: "granted|refused [round=1] [boot=B]",
        read: pre_vote_reply,
    },
    Kind { name: "RequestVote", usage: "[last=0/0] [authorised-by=TERM]", read: request_vote },
    Kind { name: "VoteReply", usage: "granted|refused", read: vote_reply },
    Kind {
        name: "AppendEntries",
        usage: "[prev=0/0] [entries=TERM[:CONTENT],…] [commit=0] [round=1] [void=0]",
        read: append,
    },
    Kind {
        name: "AppendReply",
        usage: "[match=0|refused=INDEX hint=T/I|need-snapshot|stale-term] [round=1] \
                [promise=0ns] [applied=0]",
        read: append_reply,
    },
    Kind { name: "TimeoutNow", usage: "[transfer=1] [last=0/0]", read: timeout_now },
    Kind {
        name: "TransferRefused",
        usage: "log-differs|ineligible [transfer=1]",
        read: transfer_refused,
    },
    Kind { name: "ReadIndex", usage: "[context=1] [boot=B]", read: read_index },
    Kind {
        name: "ReadIndexReply",
        usage: "[context=1] [boot=B] [index=none|I]",
        read: read_index_reply,
    },
    Kind {
        name: "InstallMeta",
        usage: "at=T/I config=(1,2,3) [config-index=I] [machine=0] [size=0] [round=1]",
        read: install_meta,
    },
    Kind { name: "NotMember", usage: "[commit=0] [configuration=0]", read: not_member },
];

/// Parses a round id from `boot=` and the argument named `key`.
fn round_id(args: &mut Args<'_>, key: &str) -> Result<RoundId, String> {
    let round = args.get(key, 1, number)?;
    Ok(RoundId { boot: BootId(args.get("boot", 0, number)?), number: round })
}

fn read_granted(args: &mut Args<'_>) -> Result<bool, String> {
    match args.word("granted or refused")? {
        "granted" => Ok(true),
        "refused" => Ok(false),
        other => Err(format!("expected granted or refused, found {other:?}")),
    }
}

fn pre_vote(term: Term, args: &mut Args<'_>) -> Result<Message, String> {
    let campaign_term = Term(args.get("campaign", term.0.saturating_add(1), number)?);
    let last = args.get("last", LogPosition::ZERO, position)?;
    Ok(Message::PreVote(PreVote { round: round_id(args, "round")?, campaign_term, last }))
}

fn pre_vote_reply(_: Term, args: &mut Args<'_>) -> Result<Message, String> {
    let granted = read_granted(args)?;
    Ok(Message::PreVoteReply(PreVoteReply { round: round_id(args, "round")?, granted }))
}

fn request_vote(_: Term, args: &mut Args<'_>) -> Result<Message, String> {
    let last = args.get("last", LogPosition::ZERO, position)?;
    let authorised_by = args.optional("authorised-by", number)?.map(Term);
    Ok(Message::RequestVote(RequestVote { last, authorised_by }))
}

fn vote_reply(_: Term, args: &mut Args<'_>) -> Result<Message, String> {
    Ok(Message::VoteReply(VoteReply { granted: read_granted(args)? }))
}

fn append(_: Term, args: &mut Args<'_>) -> Result<Message, String> {
    let previous = args.get("prev", LogPosition::ZERO, position)?;
    let entries =
        args.get("entries", Entries::EMPTY, |text| entries_after(previous.index, text))?;
    let commit = LogIndex(args.get("commit", 0, number)?);
    let round = args.get("round", 1, number)?;
    let void_transfer = args.get("void", 0, number)?;
    Ok(Message::AppendEntries(AppendEntries { previous, entries, commit, round, void_transfer }))
}

fn append_reply(_: Term, args: &mut Args<'_>) -> Result<Message, String> {
    let result = match (args.next(), args.value("refused")) {
        (Some("stale-term"), None) => AppendResult::StaleTerm,
        (Some("need-snapshot"), None) => AppendResult::NeedSnapshot,
        (None, Some(index)) => AppendResult::Refused {
            previous: LogIndex(number(index)?),
            hint: args.get("hint", LogPosition::ZERO, position)?,
        },
        (None, None) => AppendResult::Matched { matched: LogIndex(args.get("match", 0, number)?) },
        _ => {
            return Err("expected one of match=, refused=, need-snapshot and stale-term".to_owned());
        }
    };

    let round = args.get("round", 1, number)?;
    let promise_ns = args.get("promise", 0, duration)?;
    let applied = LogIndex(args.get("applied", 0, number)?);
    Ok(Message::AppendReply(AppendReply { round, result, promise_ns, applied }))
}

fn timeout_now(_: Term, args: &mut Args<'_>) -> Result<Message, String> {
    let transfer = args.get("transfer", 1, number)?;
    let last = args.get("last", LogPosition::ZERO, position)?;
    Ok(Message::TimeoutNow(TimeoutNow { transfer, last }))
}

fn transfer_refused(_: Term, args: &mut Args<'_>) -> Result<Message, String> {
    let reason = match args.word("log-differs or ineligible")? {
        "log-differs" => TransferRefusal::LogDiffers,
        "ineligible" => TransferRefusal::Ineligible,
        other => return Err(format!("expected log-differs or ineligible, found {other:?}")),
    };
    let transfer = args.get("transfer", 1, number)?;
    Ok(Message::TransferRefused(TransferRefused { transfer, reason }))
}

fn read_index(_: Term, args: &mut Args<'_>) -> Result<Message, String> {
    Ok(Message::ReadIndex(ReadIndex { context: round_id(args, "context")? }))
}

fn read_index_reply(_: Term, args: &mut Args<'_>) -> Result<Message, String> {
    let index = args.get("index", None, option(number))?.map(LogIndex);
    Ok(Message::ReadIndexReply(ReadIndexReply { context: round_id(args, "context")?, index }))
}

/// Parses snapshot metadata from the arguments `at=`, `config=`, `config-index=`, `machine=` and
/// `size=`.
pub(super) fn snapshot_meta(args: &mut Args<'_>) -> Result<SnapshotMeta, String> {
    let at = position(args.required("at")?)?;
    let members = read_configuration(args.required("config")?)?;
    let machine = args.get("machine", 0, number)?;

    let mut meta = SnapshotMeta::empty(at, members, Options::default().settings(), machine);
    meta.configuration_index =
        args.get("config-index", at.index, |text| number(text).map(LogIndex))?;
    meta.size_bytes = args.get("size", 0, number)?;
    Ok(meta)
}

fn install_meta(_: Term, args: &mut Args<'_>) -> Result<Message, String> {
    let meta = Box::new(snapshot_meta(args)?);
    Ok(Message::InstallMeta(InstallMeta { meta, round: args.get("round", 1, number)? }))
}

fn not_member(_: Term, args: &mut Args<'_>) -> Result<Message, String> {
    let commit = LogIndex(args.get("commit", 0, number)?);
    let configuration_index = LogIndex(args.get("configuration", 0, number)?);
    Ok(Message::NotMember(NotMember { commit, configuration_index }))
}

/// Parses a forged message such as `RequestVote term=9 last=0/0` into an envelope. Optional
/// arguments override the addressing fields: cluster, group, epoch, recipient and incarnations.
pub(super) fn envelope(from: u64, to: u64, args: &mut Args<'_>) -> Result<Envelope, String> {
    let name = args.word("the kind of message")?;
    let kind = KINDS.iter().find(|kind| kind.name == name).ok_or_else(|| {
        let known = KINDS.iter().map(|kind| kind.name).collect::<Vec<_>>().join(", ");
        format!("unknown message {name:?}; expected one of {known}")
    })?;

    let term = Term(args.get("term", 1, number)?);
    let message = (kind.read)(term, args).map_err(|e| format!("{name} {}: {e}", kind.usage))?;

    let hard = crate::hard_state(from);
    let mut epoch = hard.epoch;
    epoch.number = args.get("epoch", epoch.number, number)?;
    Ok(Envelope {
        cluster: ClusterId(args.get("cluster", hard.cluster.0, number)?),
        group: GroupId(args.get("group", hard.group.0, number)?),
        epoch,
        from: NodeId(from),
        from_incarnation: Incarnation(args.get("from-life", hard.incarnation.0, number)?),
        from_disk: DiskId::NONE,
        to: NodeId(args.get("claims-to", to, node)?),
        to_incarnation: Incarnation(args.get("to-life", 0, number)?),
        term,
        message,
    })
}
