//! Formats node outputs, messages, notes, failure reasons and rejected inputs as lines of script
//! output.
//!
//! Each `match` on a non-exhaustive enum of `raft-core` ends in an arm that fails the script with
//! an error that names this file. A new variant therefore cannot be silently omitted from the
//! output.

use raft_core::{
    AppendEntries, AppendReply, AppendResult, Apply, DeferredRefusal, Envelope, FetchPurpose,
    Input, Issued, Message, Note, OperationFailure, Outcome, Output, PeerStatus, Persist,
    ProgressState, ReadFailure, ReadLevel, TransferRefusal, UnknownReason,
};

use super::words::{configuration, duration, entries, hard_state, snapshot, span, tickets};

/// The categories of output lines. The `mute` command suppresses lines by category.
pub(super) const KINDS: &[&str] = &[
    "accepted",
    "apply",
    "commit",
    "config",
    "fetch",
    "halted",
    "lifecycle",
    "note",
    "operation",
    "outcome",
    "persist",
    "read",
    "recover",
    "rejected",
    "role",
    "send",
    "snapshot",
];

fn unknown(value: &impl std::fmt::Debug) -> String {
    format!("scripts cannot print {value:?}; add it to raft-proptest/cluster/src/script/print.rs")
}

/// Returns the category and the text of an output, without the node's name. Returns `None` for role
/// changes and messages, which the caller prints itself.
pub(super) fn output(output: &Output) -> Result<Option<(&'static str, String)>, String> {
    Ok(Some(match output {
        // The caller prints these, because a role change is shown with the previous role and
        // identical messages are merged into one line for all receivers.
        Output::RoleChanged { .. } | Output::Send(_) => return Ok(None),
        Output::Persist(write) => ("persist", format!("persist{}", persist(write))),
        Output::Apply(batch) => ("apply", apply(batch)),
        Output::ReadReady { ticket, index, term, level, staleness_ns } => {
            let level = read_level(*level, *staleness_ns);
            ("read", format!("read {ticket} ready index={index} term={term}{level}"))
        }
        Output::ReadFailed { ticket, reason } => {
            ("read", format!("read {ticket} failed: {}", read_failure(*reason)?))
        }
        Output::Outcome { first, count, outcome } => {
            let range = tickets(*first, *count);
            ("outcome", format!("outcome {range} {}", self::outcome(*outcome)?))
        }
        Output::Admitted { deferred, ticket, index } => {
            let deferred = tickets(*deferred, 1);
            ("accepted", format!("admitted {deferred} as {ticket} at {index}"))
        }
        Output::OperationEnded { ticket, result } => {
            let result = match result {
                Ok(index) => format!("done index={index}"),
                Err(why) => format!("failed: {}", operation_failure(*why)?),
            };
            ("operation", format!("operation {ticket} {result}"))
        }
        Output::TakeSnapshot { meta, .. } => ("snapshot", format!("take {}", snapshot(meta))),
        Output::SendSnapshot(request) => {
            let meta = snapshot(&request.meta);
            ("snapshot", format!("ship to {} term={} {meta}", request.to, request.term))
        }
        Output::InstallSnapshot(meta) => ("snapshot", format!("install {}", snapshot(meta))),
        Output::DiscardSnapshot(stage) => ("snapshot", format!("discard {stage}")),
        Output::CompactTo(index) => ("snapshot", format!("compact to {index}")),
        Output::ConfigChanged(changed) => {
            let state = if changed.committed { "committed" } else { "pending" };
            let members = configuration(&changed.configuration);
            ("config", format!("config {members} index={} {state}", changed.index))
        }
        Output::ReadEntries(request) => {
            let purpose = match request.purpose {
                FetchPurpose::Replicate(peer) => peer.to_string(),
                FetchPurpose::Apply => "apply".to_owned(),
            };
            ("fetch", format!("fetch {} for {purpose}", span("", request.first.0, request.last.0)))
        }
        Output::LifecycleChanged { lifecycle, reason } => {
            let why = reason.map_or(String::new(), |reason| format!(": {reason}"));
            ("lifecycle", format!("is {lifecycle}{why}"))
        }
        Output::Halted(reason) => ("halted", format!("halted: {reason}")),
        Output::Note(reason) => ("note", note(reason)?),
    }))
}

fn apply(apply: &Apply) -> String {
    let verb = if apply.skipped { "skip" } else { "apply" };
    let mut text = format!("{verb} {}", entries(&apply.entries));
    if let Some(first) = apply.first_ticket {
        let last = first.0 + apply.entries.len().max(1) - 1;
        text += &format!(" {}", span("t", first.0, last));
    }
    text
}

fn read_level(level: ReadLevel, staleness_ns: Option<u64>) -> String {
    match level {
        ReadLevel::Linearizable => String::new(),
        ReadLevel::Lease => " by lease".to_owned(),
        ReadLevel::ThroughLog => " through the log".to_owned(),
        ReadLevel::Local => {
            format!(" local age={}", staleness_ns.map_or("unknown".to_owned(), duration))
        }
    }
}

fn persist(write: &Persist) -> String {
    let mut text = String::new();
    if let Some(publish) = write.snapshot() {
        let log = if publish.keep_log { "keep-log" } else { "new-log" };
        text += &format!(" snapshot={} {log}", publish.meta.position);
    }
    if let Some(hard) = write.hard_state() {
        text += &hard_state(hard);
    }
    if let Some(from) = write.truncate_from() {
        text += &format!(" cut={from}");
    }
    if !write.entries.is_empty() {
        text += &format!(" entries={}", entries(&write.entries));
    }
    text
}

/// Formats a message's type, term and fields. The sender's applied index, which nearly every reply
/// carries, is included only if `detail` is set.
pub(super) fn envelope(envelope: &Envelope, detail: bool) -> Result<String, String> {
    let fields = match &envelope.message {
        Message::PreVote(request) => {
            let number = request.round.number;
            format!("campaign={} last={} round={number}", request.campaign_term, request.last)
        }
        Message::PreVoteReply(reply) => {
            format!("{} round={}", granted(reply.granted), reply.round.number)
        }
        Message::RequestVote(request) => {
            let by = request.authorised_by.map(|term| format!(" authorised-by={term}"));
            format!("last={}{}", request.last, by.unwrap_or_default())
        }
        Message::VoteReply(reply) => granted(reply.granted).to_owned(),
        Message::AppendEntries(append) => append_entries(append),
        Message::AppendReply(reply) => append_reply(reply, detail),
        Message::TimeoutNow(request) => {
            format!("transfer={} last={}", request.transfer, request.last)
        }
        Message::TransferRefused(refusal) => {
            format!("transfer={} {}", refusal.transfer, transfer_refusal(refusal.reason)?)
        }
        Message::ReadIndex(request) => format!("context={}", request.context.number),
        Message::ReadIndexReply(reply) => {
            let index = reply.index.map_or("none".to_owned(), |index| index.to_string());
            format!("context={} index={index}", reply.context.number)
        }
        Message::InstallMeta(install) => {
            format!("snapshot={} round={}", snapshot(&install.meta), install.round)
        }
        Message::NotMember(notice) => {
            format!("commit={} configuration={}", notice.commit, notice.configuration_index)
        }
        Message::Disks(disks) => format!("bindings={}", disks.bindings.len()),
        other => return Err(unknown(other)),
    };

    Ok(format!("{} term={} {fields}", envelope.message.name(), envelope.term))
}

fn append_entries(append: &AppendEntries) -> String {
    let mut text = format!("prev={}", append.previous);
    if !append.entries.is_empty() {
        text += &format!(" entries={}", entries(&append.entries));
    }
    text += &format!(" commit={} round={}", append.commit, append.round);
    if append.void_transfer > 0 {
        text += &format!(" void={}", append.void_transfer);
    }
    text
}

fn append_reply(reply: &AppendReply, detail: bool) -> String {
    let mut text = match reply.result {
        AppendResult::Matched { matched } => format!("match={matched}"),
        AppendResult::Refused { previous, hint } => format!("refused={previous} hint={hint}"),
        AppendResult::NeedSnapshot => "need-snapshot".to_owned(),
        AppendResult::StaleTerm => match reply.stored() {
            Some(stored) => return format!("stored={stored} round={}", reply.round),
            None => "stale-term".to_owned(),
        },
    };

    text += &format!(" round={}", reply.round);
    if reply.promise_ns > 0 {
        text += &format!(" promise={}", duration(reply.promise_ns));
    }
    if detail && reply.applied.0 > 0 {
        text += &format!(" applied={}", reply.applied);
    }
    text
}

const fn granted(granted: bool) -> &'static str {
    if granted { "granted" } else { "refused" }
}

/// Formats a diagnostic note, in which a node explains one of its decisions.
pub(super) fn note(note: &Note) -> Result<String, String> {
    Ok(match note {
        Note::VoteGranted { candidate } => format!("granted {candidate}"),
        Note::AlreadyVoted { candidate, holder } => {
            format!("refused {candidate}: already voted for {holder}")
        }
        Note::LogBehind { candidate, ours } => {
            format!("refused {candidate}: its log is behind {ours}")
        }
        Note::LeaderAlive { candidate } => format!("ignored {candidate}: a leader is alive"),
        Note::AppendRefused { previous, hint } => {
            format!("refused append after {previous}, hint {hint}")
        }
        Note::Truncated { from } => format!("cut from {from}"),
        Note::SnapshotJudged { index, taken: true } => format!("takes snapshot {index}"),
        Note::SnapshotJudged { index, taken: false } => format!("does not want snapshot {index}"),
        Note::TermsFull { runs } => format!("has no room for another term after {runs}"),
        Note::QuorumLost { term } => format!("lost its quorum in term {term}"),
        other => return Err(unknown(other)),
    })
}

fn read_failure(reason: ReadFailure) -> Result<String, String> {
    let text = match reason {
        ReadFailure::Transferring { to } => return Ok(format!("leadership goes to {to}")),
        ReadFailure::LeadershipLost => "leadership lost",
        ReadFailure::NotConfirmed => "not confirmed",
        ReadFailure::DeadlinePassed => "deadline passed",
        ReadFailure::Halted => "halted",
        ReadFailure::ApplyHalted => "the machine failed",
        ReadFailure::Panicked => "the machine panicked",
        other => return Err(unknown(&other)),
    };
    Ok(text.to_owned())
}

fn unknown_reason(reason: UnknownReason) -> Result<&'static str, String> {
    Ok(match reason {
        UnknownReason::LeadershipLost => "unknown: leadership lost",
        UnknownReason::Halted => "unknown: halted",
        UnknownReason::Shutdown => "unknown: shut down",
        UnknownReason::CoveredBySnapshot => "unknown: covered by a snapshot",
        UnknownReason::ApplyHalted => "unknown: the machine failed",
        other => return Err(unknown(&other)),
    })
}

fn outcome(outcome: Outcome) -> Result<&'static str, String> {
    Ok(match outcome {
        Outcome::Superseded => "superseded",
        Outcome::Unknown(reason) => unknown_reason(reason)?,
        Outcome::Refused(DeferredRefusal::ElectionLost) => "refused: election lost",
        Outcome::Refused(DeferredRefusal::NotLeader) => "refused: not the leader any more",
        Outcome::Refused(DeferredRefusal::DeadlinePassed) => "refused: deadline passed",
        Outcome::Refused(DeferredRefusal::Halted) => "refused: halted",
        Outcome::Refused(DeferredRefusal::LabelOutdated) => "refused: label outdated",
        Outcome::Refused(DeferredRefusal::ApplyHalted) => "refused: the machine failed",
        other => return Err(unknown(&other)),
    })
}

fn transfer_refusal(reason: TransferRefusal) -> Result<&'static str, String> {
    Ok(match reason {
        TransferRefusal::LogDiffers => "log-differs",
        TransferRefusal::Ineligible => "ineligible",
        other => return Err(unknown(&other)),
    })
}

fn operation_failure(why: OperationFailure) -> Result<&'static str, String> {
    Ok(match why {
        OperationFailure::Superseded => "superseded",
        OperationFailure::Unknown(reason) => unknown_reason(reason)?,
        OperationFailure::Refused(reason) => transfer_refusal(reason)?,
        OperationFailure::TimedOut => "timed out",
        OperationFailure::Cancelled => "cancelled",
        OperationFailure::Overruled => "overruled",
        OperationFailure::Emptied => "emptied",
        other => return Err(unknown(&other)),
    })
}

/// Formats the request handle or immediate result that a step returned. Returns `None` if there is
/// neither.
pub(super) fn issued(issued: Issued) -> Option<String> {
    match issued {
        Issued::Nothing => None,
        Issued::Unchanged(index) => Some(format!("unchanged, as of {index}")),
        Issued::Proposal(ticket) => Some(format!("accepted {}", tickets(ticket, 1))),
        Issued::Read(ticket) => Some(format!("accepted {ticket}")),
        Issued::Deferred(ticket) => Some(format!("deferred {}", tickets(ticket, 1))),
        Issued::Operation(ticket) => Some(format!("accepted {ticket}")),
    }
}

/// Returns a short name for `input`, for the line that reports its rejection.
pub(super) fn input(input: &Input) -> Result<String, String> {
    let text = match input {
        Input::Receive(envelope) => {
            return Ok(format!("{} from {}", envelope.message.name(), envelope.from));
        }
        Input::Applied(index) => return Ok(format!("applied {index}")),
        Input::Tick => "tick",
        Input::Propose(_) | Input::ProposeWith(_) => "proposal",
        Input::Read | Input::ReadWith(_) => "read",
        Input::Persisted(_) => "acknowledgement",
        Input::PersistFailed(_) => "failed write",
        Input::EntriesRead { .. } | Input::EntriesReadFailed { .. } => "fetched entries",
        Input::StepDown => "step-down",
        Input::ChangeConfig(_) => "change",
        Input::TransferLeader(_) => "transfer",
        Input::CancelTransfer => "cancel-transfer",
        Input::Campaign { .. } => "campaign",
        Input::ForgetLeader => "forget-leader",
        Input::SetEligibility { .. } => "eligibility",
        Input::Bootstrap(_) => "bootstrap",
        Input::TakeSnapshot => "snapshot",
        Input::SnapshotTaken(_) => "taken snapshot",
        Input::SnapshotFailed(_) => "failed snapshot",
        Input::SnapshotSent(_) => "shipped snapshot",
        Input::SnapshotSendFailed { .. } => "failed shipment",
        Input::SnapshotReceived(_) => "received snapshot",
        Input::Unreachable(_) => "unreachable",
        Input::Capacity(_) => "capacity",
        Input::ApplyFailed(_) => "failed apply",
        Input::SkipEntry { .. } => "skip",
        Input::Disable(_) => "disable",
        Input::Enable => "enable",
        Input::UnsafeRecover(_) => "unsafe recovery",
        Input::AcceptRecovery(_) => "accepted recovery",
        Input::RaiseStamp(_) => "raised timestamp",
        Input::Resume(_) => "resumption",
        Input::Compact(_) => "compaction",
        Input::EntriesLost(_) => "lost entries",
        Input::DiscardEntries(_) => "discarded entries",
        Input::Shutdown => "shutdown",
        other => return Err(unknown(other)),
    };
    Ok(text.to_owned())
}

/// Formats the leader's replication progress for one peer.
pub(super) fn peer(peer: &PeerStatus) -> String {
    let state = match peer.state {
        ProgressState::Probe => "probe",
        ProgressState::Replicate => "replicate",
        ProgressState::Snapshot => "snapshot",
    };
    let PeerStatus { peer, matched, next, inflight, .. } = peer;
    format!("{peer} {state} match={matched} next={next} inflight={inflight}")
}
