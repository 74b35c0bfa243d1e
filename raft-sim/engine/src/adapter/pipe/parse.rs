//! Parses the JSON responses of a child process. `docs/reference/pipe.md` specifies the format.

use base64::{Engine, engine::general_purpose::STANDARD};
use raft_json::{Map, Value};

use crate::host::{MessageKind as Kind, MessageLabel as Label, *};

pub(super) type Parsed<T> = Result<T, String>;

/// A JSON object whose fields are removed as they are parsed, so that unknown fields can be
/// reported.
pub(super) struct Fields(Map<String, Value>);

/// Parses a JSON object with `read`. Fails if `read` leaves any field unconsumed.
pub(super) fn object<T>(value: Value, read: impl FnOnce(&mut Fields) -> Parsed<T>) -> Parsed<T> {
    let Value::Object(fields) = value else { return Err(format!("{value} is not an object")) };
    let mut fields = Fields(fields);
    let parsed = read(&mut fields)?;
    match fields.0.keys().next() {
        Some(name) => Err(format!("unknown field `{name}`")),
        None => Ok(parsed),
    }
}

impl Fields {
    pub(super) fn optional<T>(
        &mut self,
        name: &str,
        read: fn(Value) -> Parsed<T>,
    ) -> Parsed<Option<T>> {
        let value = self.0.swap_remove(name).filter(|value| !value.is_null());
        value.map(read).transpose().map_err(|reason| format!("`{name}`: {reason}"))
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

/// Parses a boolean, also from 0 and 1, because some languages have no other booleans.
pub(super) fn boolean(value: Value) -> Parsed<bool> {
    match value.as_u64() {
        Some(0) => Ok(false),
        Some(1) => Ok(true),
        _ => value.as_bool().ok_or_else(|| format!("{value} is not a boolean")),
    }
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

pub(super) fn position(fields: &mut Fields) -> Parsed<LogPosition> {
    Ok(LogPosition::new(fields.get("term", term)?, fields.get("index", index)?))
}

fn entry(fields: &mut Fields) -> Parsed<Entry> {
    let position = position(fields)?;
    let outgoing = fields.optional("outgoing", nodes)?.unwrap_or_default();
    let command = fields.optional("command", bytes)?;
    let voters = fields.optional("voters", nodes)?;

    if let Some(command) = command {
        return Ok(Entry::command(position, command));
    }
    Ok(match voters {
        Some(voters) => Entry::configuration(position, &voters, &outgoing),
        None => Entry::noop(position),
    })
}

fn send(fields: &mut Fields) -> Parsed<Work> {
    let to = NodeId(fields.get("to", uint64)?);
    let term = fields.get("term", term)?;
    let kind = fields.get("kind", text)?;

    let known =
        (Kind::PRE_VOTE.0..=Kind::NOT_MEMBER.0).map(Kind).find(|known| known.name() == kind);
    let label = match known.ok_or_else(|| format!("unknown message kind `{kind}`"))? {
        Kind::REQUEST_VOTE => {
            Label::request_vote(term, fields.get("log", |log| object(log, position))?)
        }
        Kind::VOTE_REPLY => Label::vote_reply(term, fields.get("granted", boolean)?.then_some(to)),
        Kind::APPEND => {
            Label::append(term, fields.get("previous", index)?, fields.get("last", index)?)
        }
        Kind::APPEND_REPLY => Label::append_reply(term, fields.optional("matched", index)?),
        other => Label::plain(other, term),
    };
    Ok(Work::Send { to, message: Message::new(label, fields.get("body", text)?) })
}

fn save(fields: &mut Fields) -> Parsed<Save> {
    let term = fields.optional("term", term)?;
    let vote = fields.optional("vote", node)?;
    let words = fields.optional("words", text)?.map(Bytes::from);

    let entries = fields.optional("entries", |items| list(items, |item| object(item, entry)))?;
    let log = match entries {
        Some(entries) => Some((fields.get("after", index)?, entries)),
        None => None,
    };
    Ok(Save { term, vote, words, log })
}

fn wait(fields: &mut Fields) -> Parsed<Wait> {
    let duration = fields.get("for", Ok)?;
    match duration.as_str() {
        Some("election") => Ok(Wait::Election),
        Some("heartbeat") => Ok(Wait::Heartbeat),
        _ => uint64(duration).map(Wait::For),
    }
}

pub(super) fn work(fields: &mut Fields) -> Parsed<Work> {
    Ok(match &*fields.get("do", text)? {
        "save" => Work::Save(save(fields)?),
        "send" => send(fields)?,
        "wait" => Work::Wait(wait(fields)?),
        "read-ready" => Work::ReadReady {
            ticket: fields.get("ticket", uint64)?,
            index: fields.get("index", index)?,
        },
        "read-failed" => Work::ReadFailed { ticket: fields.get("ticket", uint64)? },
        "install" => Work::Install(Snapshot {
            last: fields.get("last", |last| object(last, position))?,
            voters: fields.get("voters", nodes)?,
            outgoing: fields.optional("outgoing", nodes)?.unwrap_or_default(),
            data: fields.get("data", bytes)?,
        }),
        other => return Err(format!("unknown work item `{other}`")),
    })
}

fn peer(fields: &mut Fields) -> Parsed<PeerView> {
    let node = NodeId(fields.get("node", uint64)?);
    Ok(PeerView::new(node, fields.get("matched", index)?, fields.get("next", index)?))
}

fn role(value: Value) -> Parsed<Role> {
    let roles = [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader];
    let found = roles.into_iter().find(|role| value == role.to_string());
    found.ok_or_else(|| format!("{value} is not a valid role"))
}

pub(super) fn status(fields: &mut Fields) -> Parsed<Status> {
    Ok(Status {
        role: fields.get("role", role)?,
        term: fields.get("term", term)?,
        leader: fields.optional("leader", node)?.flatten(),
        commit: fields.get("commit", index)?,
        voters: fields.optional("voters", nodes)?.unwrap_or_default(),
        outgoing: fields.optional("outgoing", nodes)?.unwrap_or_default(),
        peers: fields
            .optional("peers", |peers| list(peers, |item| object(item, peer)))?
            .unwrap_or_default(),
    })
}

/// Parses the response to a read: either `"taken"`, or the index at which the host should confirm
/// it.
pub(super) fn read(value: Value) -> Parsed<Read> {
    if value == "taken" { Ok(Read::Taken) } else { index(value).map(Read::Confirm) }
}

/// The first line of a child process, which describes its system.
pub(super) struct Greeting {
    pub(super) name: String,
    pub(super) version: String,
    pub(super) promises: Promises,
    pub(super) liberties: Liberties,
    /// Whether the process understands the request `save-failed`.
    pub(super) handles_failed_saves: bool,
}

pub(super) fn handshake(fields: &mut Fields) -> Parsed<Greeting> {
    let version = fields.get("raft_sim", uint64)?;
    if version != 1 {
        return Err(format!(
            "the process uses pipe protocol version {version}, but only version 1 is supported"
        ));
    }

    let promises = fields.get("promises", |names| list(names, text))?;
    let liberties = fields.get("liberties", |names| list(names, text))?;
    Ok(Greeting {
        promises: promises_named(&promises)?,
        liberties: liberties_named(&liberties)?,
        handles_failed_saves: fields.optional("handles_failed_saves", boolean)?.unwrap_or(false),
        version: fields.optional("version", text)?.unwrap_or_default(),
        name: fields.get("name", text)?,
    })
}

fn promises_named(names: &[String]) -> Parsed<Promises> {
    let mut promises =
        Promises { persist_before_send: false, linearizable_reads: false, ..PROMISES };
    for name in names {
        match name.as_str() {
            "persist-before-send" => promises.persist_before_send = true,
            "linearizable-reads" => promises.linearizable_reads = true,
            "partial-partition-progress" => promises.partial_partition_progress = true,
            _ => return Err(unknown_name(name)),
        }
    }
    Ok(promises)
}

fn liberties_named(names: &[String]) -> Parsed<Liberties> {
    let mut liberties = liberties();
    for name in names {
        match name.as_str() {
            "next-is-a-guess" => liberties.next_is_a_guess = true,
            "votes-for-leader" => liberties.votes_for_leader = true,
            "two-hard-writes" => liberties.two_hard_writes = true,
            "late-votes" => liberties.late_votes = true,
            "whole-appends" => liberties.whole_appends = true,
            "members-only" => liberties.members_only = true,
            "hides-progress" => liberties.hides_progress = true,
            "ignores-newer-terms" => liberties.ignores_newer_terms = true,
            "reads-by-lease" => liberties.reads_by_lease = true,
            "resumes-term" => liberties.resumes_term = true,
            "joint-changes" => liberties.joint_changes = true,
            "drops-conflicting-log" => liberties.drops_conflicting_log = true,
            "ballots" => liberties.ballots = true,
            "inherits-commit" => liberties.inherits_commit = true,
            "ordered-links" => liberties.ordered_links = true,
            "reads-unsynced" => liberties.reads_unsynced = true,
            _ => return Err(unknown_name(name)),
        }
    }
    Ok(liberties)
}

fn unknown_name(name: &str) -> String {
    format!("unknown name `{name}` in `promises` or `liberties`")
}

#[cfg(test)]
mod tests {
    use raft_json::json;

    use super::{object, work};

    #[test]
    fn a_mistyped_vote_is_an_error_instead_of_a_rejection() {
        let vote = json!({
            "do": "send", "to": 2, "term": 1, "kind": "vote-reply", "granted": "yes", "body": ""
        });
        assert_eq!(object(vote, work).err().unwrap(), r#"`granted`: "yes" is not a boolean"#);
    }
}
