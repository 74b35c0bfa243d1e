//! Parses the JSON responses of a child process. `docs/YOUR-OWN-RAFT.md` specifies the format.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value};

use crate::host::{MessageKind as Kind, MessageLabel as Label, *};

pub(super) type Parsed<T> = Result<T, String>;

/// A JSON object whose fields are removed as they are parsed, so that unknown fields can be
/// reported.
pub(super) struct Fields(Map<String, Value>);

/// Parses a JSON object with `read`. Fails if `read` leaves any field unconsumed.
pub(super) fn object<T>(value: Value, read: impl FnOnce(&mut Fields) -> Parsed<T>) -> Parsed<T> {
    let Value::Object(fields) = value else { return Err(format!("{value} is not an object")) };
    let mut fields = Fields(fields);
    let whole = read(&mut fields)?;
    fields.0.keys().next().map_or(Ok(whole), |name| Err(format!("unknown field `{name}`")))
}

impl Fields {
    pub(super) fn optional<T>(
        &mut self,
        name: &str,
        read: fn(Value) -> Parsed<T>,
    ) -> Parsed<Option<T>> {
        let value = self.0.remove(name).filter(|value| !value.is_null());
        value.map(read).transpose().map_err(|why| format!("`{name}`: {why}"))
    }

    pub(super) fn get<T>(&mut self, name: &str, read: fn(Value) -> Parsed<T>) -> Parsed<T> {
        self.optional(name, read)?.ok_or_else(|| format!("`{name}` is missing"))
    }
}

/// Parses a 64-bit integer from a number or a string, because some languages cannot represent it as
/// a JSON number.
fn uint64(value: Value) -> Parsed<u64> {
    let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
    number.ok_or_else(|| format!("{value} is not an unsigned integer"))
}

fn text(value: Value) -> Parsed<String> {
    value.as_str().map(str::to_owned).ok_or_else(|| format!("{value} is not a string"))
}

pub(super) fn list<T>(value: Value, read: fn(Value) -> Parsed<T>) -> Parsed<Vec<T>> {
    let Value::Array(list) = value else { return Err(format!("{value} is not an array")) };
    list.into_iter().map(read).collect()
}

fn bytes(value: Value) -> Parsed<Bytes> {
    STANDARD.decode(text(value)?).map(Bytes::from).map_err(|error| error.to_string())
}

fn nodes(value: Value) -> Parsed<Vec<NodeId>> {
    list(value, |node| uint64(node).map(NodeId))
}

/// Parses a node id, where 0 means none.
fn node(value: Value) -> Parsed<Option<NodeId>> {
    uint64(value).map(|node| (node != 0).then_some(NodeId(node)))
}

fn index(value: Value) -> Parsed<LogIndex> {
    uint64(value).map(LogIndex)
}

fn term(value: Value) -> Parsed<Term> {
    uint64(value).map(Term)
}

pub(super) fn at(of: &mut Fields) -> Parsed<LogPosition> {
    Ok(LogPosition::new(of.get("term", term)?, of.get("index", index)?))
}

fn entry(of: &mut Fields) -> Parsed<Entry> {
    let (at, outgoing) = (at(of)?, of.optional("outgoing", nodes)?.unwrap_or_default());
    Ok(match (of.optional("command", bytes)?, of.optional("voters", nodes)?) {
        (Some(command), _) => Entry::command(at, command),
        (_, Some(voters)) => Entry::configuration(at, &voters, &outgoing),
        _ => Entry::noop(at),
    })
}

fn send(of: &mut Fields) -> Parsed<Work> {
    let (to, term) = (NodeId(of.get("to", uint64)?), of.get("term", term)?);
    let kind = of.get("kind", text)?;
    let known = (1..=14).map(Kind).find(|known| known.name() == kind);
    let label = match known.ok_or_else(|| format!("unknown message kind `{kind}`"))? {
        Kind::REQUEST_VOTE => Label::request_vote(term, of.get("log", |log| object(log, at))?),
        Kind::VOTE_REPLY => Label::vote_reply(term, (of.get("granted", Ok)? == true).then_some(to)),
        Kind::APPEND => Label::append(term, of.get("previous", index)?, of.get("last", index)?),
        Kind::APPEND_REPLY => Label::append_reply(term, of.optional("matched", index)?),
        other => Label::plain(other, term),
    };
    Ok(Work::Send { to, message: Message::new(label, of.get("body", text)?) })
}

pub(super) fn work(of: &mut Fields) -> Parsed<Work> {
    Ok(match &*of.get("do", text)? {
        "save" => Work::Save(Save {
            term: of.optional("term", term)?,
            vote: of.optional("vote", node)?,
            words: of.optional("words", text)?.map(Bytes::from),
            log: match of.optional("entries", |entries| list(entries, |it| object(it, entry)))? {
                Some(entries) => Some((of.get("after", index)?, entries)),
                None => None,
            },
        }),
        "send" => send(of)?,
        "wait" => Work::Wait(match of.get("for", Ok)? {
            how if how == "election" => Wait::Election,
            how if how == "heartbeat" => Wait::Heartbeat,
            how => Wait::For(uint64(how)?),
        }),
        "read-ready" => {
            Work::ReadReady { ticket: of.get("ticket", uint64)?, index: of.get("index", index)? }
        }
        "read-failed" => Work::ReadFailed { ticket: of.get("ticket", uint64)? },
        "install" => Work::Install(Snapshot {
            last: of.get("last", |last| object(last, at))?,
            voters: of.get("voters", nodes)?,
            outgoing: of.optional("outgoing", nodes)?.unwrap_or_default(),
            data: of.get("data", bytes)?,
        }),
        other => return Err(format!("unknown work item `{other}`")),
    })
}

fn peer(of: &mut Fields) -> Parsed<PeerView> {
    let node = NodeId(of.get("node", uint64)?);
    Ok(PeerView::new(node, of.get("matched", index)?, of.get("next", index)?))
}

fn role(value: Value) -> Parsed<Role> {
    let roles = [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader];
    let found = roles.into_iter().find(|role| value == role.to_string());
    found.ok_or_else(|| format!("{value} is not a valid role"))
}

pub(super) fn status(of: &mut Fields) -> Parsed<Status> {
    Ok(Status {
        role: of.get("role", role)?,
        term: of.get("term", term)?,
        leader: of.optional("leader", node)?.flatten(),
        commit: of.get("commit", index)?,
        voters: of.optional("voters", nodes)?.unwrap_or_default(),
        outgoing: of.optional("outgoing", nodes)?.unwrap_or_default(),
        peers: of
            .optional("peers", |peers| list(peers, |it| object(it, peer)))?
            .unwrap_or_default(),
    })
}

/// Parses the response to a read: either `"taken"`, or the index at which the host should confirm
/// it.
pub(super) fn read(value: Value) -> Parsed<Read> {
    if value == "taken" { Ok(Read::Taken) } else { index(value).map(Read::Confirm) }
}

/// Parses the greeting line into the system's name, version, guarantees and declared deviations.
pub(super) fn handshake(of: &mut Fields) -> Parsed<(String, String, Promises, Liberties)> {
    let version = of.get("raft_sim", uint64)?;
    if version != 1 {
        return Err(format!(
            "the process uses pipe protocol version {version}, but only version 1 is supported"
        ));
    }
    let (mut promises, mut liberties) = (PROMISES, liberties());
    (promises.persist_before_send, promises.linearizable_reads) = (false, false);
    let known = [
        ("promises", "persist-before-send", &mut promises.persist_before_send),
        ("promises", "linearizable-reads", &mut promises.linearizable_reads),
        ("promises", "partial-partition-progress", &mut promises.partial_partition_progress),
        ("liberties", "next-is-a-guess", &mut liberties.next_is_a_guess),
        ("liberties", "votes-for-leader", &mut liberties.votes_for_leader),
        ("liberties", "two-hard-writes", &mut liberties.two_hard_writes),
        ("liberties", "late-votes", &mut liberties.late_votes),
        ("liberties", "whole-appends", &mut liberties.whole_appends),
        ("liberties", "members-only", &mut liberties.members_only),
        ("liberties", "hides-progress", &mut liberties.hides_progress),
        ("liberties", "ignores-newer-terms", &mut liberties.ignores_newer_terms),
        ("liberties", "reads-by-lease", &mut liberties.reads_by_lease),
        ("liberties", "resumes-term", &mut liberties.resumes_term),
        ("liberties", "joint-changes", &mut liberties.joint_changes),
        ("liberties", "drops-conflicting-log", &mut liberties.drops_conflicting_log),
        ("liberties", "ballots", &mut liberties.ballots),
        ("liberties", "inherits-commit", &mut liberties.inherits_commit),
    ];
    let names = |value| list(value, text);
    let mut declared = [of.get("promises", names)?, of.get("liberties", names)?];
    for (list, name, on) in known {
        let declared = &mut declared[usize::from(list == "liberties")];
        *on |= declared.extract_if(.., |declared| declared == name).count() > 0;
    }
    if let Some(name) = declared.iter().flatten().next() {
        return Err(format!("unknown name `{name}` in `promises` or `liberties`"));
    }
    let version = of.optional("version", text)?.unwrap_or_default();
    Ok((of.get("name", text)?, version, promises, liberties))
}
