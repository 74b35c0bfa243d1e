//! Describes messages and log entries.

use raft_core::{
    AppendResult, Configuration, EntryKind, Envelope, LogPosition, Message as Core, Settings,
    SnapshotMeta, chunk::ChunkMessage,
};

#[cfg(any(feature = "layer", feature = "runtime"))]
use super::records::record;
use super::{Evidence, Message, Topic, nodes};
use crate::{
    process::{Claim, Entry, MessageKind, MessageLabel},
    units::time,
};

/// An incarnation from this number on is taken for a random one, which means nothing to a reader.
const RANDOM_INCARNATION_MIN: u64 = 1_000;

/// Describes a message of any system by its label.
pub(crate) fn of_label(label: &MessageLabel) -> Message {
    let first = label.first.0;
    let last = label.last.0;
    let kind = label.kind.name().to_owned();
    let mut message = Message { kind, term: label.term.0, ..Message::default() };

    message.text = match (label.kind, label.claim) {
        (MessageKind::PRE_VOTE, _) => "a pre-vote request".to_owned(),
        (MessageKind::PRE_VOTE_REPLY, _) => {
            message.accepts = label.grants_pre_vote;
            match label.grants_pre_vote {
                Some(true) => "a pre-vote",
                Some(false) => "a rejection of the pre-vote request",
                None => "a pre-vote response",
            }
            .to_owned()
        }
        (MessageKind::REQUEST_VOTE, Claim::Candidacy(end)) => {
            message.log_end = Some((end.term.0, end.index.0));
            let transfer =
                if label.authority.is_some() { " for a leadership transfer" } else { "" };
            format!("a vote request{transfer} ({})", log_end(end))
        }
        (MessageKind::VOTE_REPLY, claim) => {
            let is_granted = matches!(claim, Claim::Vote(_));
            message.accepts = Some(is_granted);
            if is_granted { "a vote" } else { "a rejection of the vote request" }.to_owned()
        }
        (MessageKind::APPEND, _) if first > 0 => {
            message.entries = Some((first, last));
            range(first, last)
        }
        (MessageKind::APPEND_REPLY, Claim::Match(matched)) => {
            message.entries = Some((matched.0, matched.0));
            message.accepts = Some(true);
            format!("an acknowledgement up to entry {matched}")
        }
        (MessageKind::APPEND_REPLY, _) => "an append response that acknowledges nothing".to_owned(),
        (MessageKind::HEARTBEAT, _) => "a heartbeat".to_owned(),
        (MessageKind::SNAPSHOT, _) if last > 0 => format!("a snapshot up to entry {last}"),
        (MessageKind::TIMEOUT_NOW, _) => "TimeoutNow".to_owned(),
        (MessageKind::READ_INDEX, _) => "a read index request".to_owned(),
        (kind, _) => format!("a message of the kind {}", kind.name()),
    };
    message
}

/// Describes a message of a system other than `raft-core`.
pub(crate) fn of_foreign(label: &MessageLabel) -> Message {
    let mut message = of_label(label);
    let is_rejection = label.kind == MessageKind::APPEND_REPLY && message.accepts.is_none();
    if is_rejection && label.last.0 > 0 {
        message.text.push_str(&format!(" (it names index {})", label.last));
    }
    message
}

/// Describes a message of `raft-core` in full.
pub(crate) fn of_envelope(envelope: &Envelope) -> Message {
    let mut message = of_label(&MessageLabel::from(envelope));
    let text = &message.text;

    message.text = match &envelope.message {
        Core::PreVote(request) => format!("{text} ({})", log_end(request.last)),
        Core::AppendEntries(append) => {
            message.round = Some(append.round);
            format!("{text} (after {}, commit index {})", entry(append.previous), append.commit)
        }
        Core::AppendReply(reply) => {
            message.round = Some(reply.round);
            message.accepts = Some(reply.stored().is_some());
            match reply.result {
                AppendResult::Matched { .. } if reply.promise_ns > 0 => {
                    format!("{text}, with a vote promise of {}", time(reply.promise_ns))
                }
                AppendResult::Matched { .. } => text.clone(),
                AppendResult::Refused { previous, hint } => format!(
                    "a rejection of the append after entry {previous} (hint: {})",
                    entry(hint)
                ),
                AppendResult::NeedSnapshot => "a request for a snapshot".to_owned(),
                AppendResult::StaleTerm if reply.stored().is_some() => {
                    format!("{text}, from a former witness that lacks its data")
                }
                AppendResult::StaleTerm => "a rejection of an outdated term".to_owned(),
            }
        }
        Core::TimeoutNow(request) => format!("{text} (the leader's {})", log_end(request.last)),
        Core::TransferRefused(refusal) => {
            format!("a rejection of the leadership transfer ({})", refusal.reason)
        }
        Core::ReadIndexReply(reply) => match reply.index {
            Some(index) => format!("the read index {index}"),
            None => "a rejection of the read index request".to_owned(),
        },
        Core::InstallMeta(install) => {
            let meta = &install.meta;
            format!("the metadata of the snapshot at index {} ({})", meta.index(), contents(meta))
        }
        Core::NotMember(notice) => format!(
            "a notice that it is not a member (configuration index {}, commit index {})",
            notice.configuration_index, notice.commit
        ),
        _ => text.clone(),
    };
    message
}

/// Describes a message of a chunked snapshot transfer.
pub(crate) fn of_chunk(chunk: &ChunkMessage) -> Message {
    let stream = chunk.stream();
    let part = match chunk {
        ChunkMessage::Offer { meta, .. } => format!("an offer of {} bytes", meta.size_bytes),
        ChunkMessage::Data { offset, bytes, .. } => {
            format!("{} bytes at offset {offset}", bytes.len())
        }
        ChunkMessage::Cancel { .. } => "a cancellation".to_owned(),
        ChunkMessage::Want { offset, .. } => format!("a request for offset {offset}"),
        ChunkMessage::Done { .. } => "a confirmation of all bytes".to_owned(),
        ChunkMessage::Refuse { why, .. } => format!("a rejection ({why})"),
        _ => "a message".to_owned(),
    };

    let text = format!("{part} of the snapshot at index {}", stream.position.index);
    Message { text, ..of_label(&MessageLabel::plain(MessageKind::CHUNK, stream.term)) }
}

/// Describes the members and settings of a snapshot, for example `voters n1 and n2`.
pub(super) fn contents(meta: &SnapshotMeta) -> String {
    let data = if meta.lacks_data() { "no data; " } else { "" };
    let label = if meta.label > 0 { format!("; label {}", meta.label) } else { String::new() };
    let settings = match meta.settings.version {
        0 => String::new(),
        version => format!("; settings version {version}"),
    };
    let members = configuration(&meta.configuration);
    format!("{data}{members}{settings}{label}")
}

/// Describes an entry that node `n` writes, unless it is a no-op, a plain command or the initial
/// settings. If `has_sessions` is set, commands are records of the state machine layer.
pub(crate) fn of_entry(n: u64, entry: &Entry, has_sessions: bool) -> Option<Evidence> {
    let payload = entry.payload.clone();
    let mut session = None;
    let (topic, text) = match EntryKind(entry.kind) {
        EntryKind::CONFIGURATION => {
            let members = configuration(&Configuration::decode(payload).ok()?);
            (Topic::Membership, format!("a configuration: {members}"))
        }
        EntryKind::SETTINGS => {
            let Settings { version, election_min_ns, lease, .. } =
                Settings::decode(payload).ok()?;
            // Every leader starts its term with the settings, which are rarely changed.
            if version == 0 && entry.label == 0 {
                return None;
            }

            let timeout = time(election_min_ns);
            let lease = if lease { "on" } else { "off" };
            let text =
                format!("settings version {version}: election timeout {timeout}, leases {lease}");
            (Topic::Membership, text)
        }
        EntryKind::SKIP => (Topic::Machine, "a decision to skip a command".to_owned()),
        EntryKind::QUERY => (Topic::Read, "a read through the log".to_owned()),
        EntryKind::COMMAND if has_sessions => {
            let (text, of) = record(&payload)?;
            session = of;
            (Topic::Session, format!("{text}, timestamp {}", time(entry.stamp)))
        }
        EntryKind::COMMAND if entry.label > 0 => {
            (Topic::Client, format!("a command with label {}", entry.label))
        }
        _ => return None,
    };

    let is_labelled = entry.label > 0 && topic != Topic::Client;
    let text = if is_labelled { format!("{text}; label {}", entry.label) } else { text };
    let LogPosition { index, term } = entry.position;
    Some(Evidence::Entry { n, index: index.0, term: term.0, topic, text, session })
}

/// Without the state machine layer, no system writes its records.
#[cfg(not(any(feature = "layer", feature = "runtime")))]
const fn record(_: &bytes::Bytes) -> Option<(String, Option<u64>)> {
    None
}

fn configuration(configuration: &Configuration) -> String {
    let parts = configuration.parts();
    let lists = [
        ("voters", &parts.voters),
        ("outgoing voters", &parts.outgoing),
        ("learners", &parts.learners),
        ("future learners", &parts.learners_next),
        ("witnesses", &parts.witnesses),
    ];
    let lists = lists.iter().filter(|(_, list)| !list.is_empty());
    let mut shown: Vec<String> =
        lists.map(|(name, list)| format!("{name} {}", nodes(list))).collect();

    for (node, incarnation) in parts.incarnations.iter() {
        if (2..RANDOM_INCARNATION_MIN).contains(&incarnation.0) {
            shown.push(format!("{node} in incarnation {}", incarnation.0));
        }
    }
    if parts.explicit_leave {
        shown.push("joint until an operator ends it".to_owned());
    }

    if shown.is_empty() { "no members".to_owned() } else { shown.join("; ") }
}

fn entry(position: LogPosition) -> String {
    match position.index.0 {
        0 => "the start of the log".to_owned(),
        index => format!("entry {index} of term {}", position.term),
    }
}

fn log_end(position: LogPosition) -> String {
    if position.index.0 == 0 {
        "log empty".into()
    } else {
        format!("log ends with {}", entry(position))
    }
}

/// Formats a range of log indexes, for example `entry 3` or `entries 3 to 7`.
pub(crate) fn range(first: u64, last: u64) -> String {
    if first == last { format!("entry {first}") } else { format!("entries {first} to {last}") }
}
