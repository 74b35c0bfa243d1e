//! Stateless validation of incoming messages.
//!
//! A message is validated completely before any part of it, including its term, takes effect. The
//! checks in this module depend only on the message itself.

use crate::{
    error::Rejected,
    log::{EntryKind, EntryRef, skips::decode_skip},
    membership::{configuration::Configuration, disks::BINDINGS_MAX},
    message::{AppendEntries, AppendReply, AppendResult, DiskBinding, Message},
    settings::Settings,
    types::{LogPosition, NUMBER_MAX, Term},
};

fn check_reply(reply: &AppendReply, term: Term) -> Result<(), Rejected> {
    let is_valid = match reply.result {
        AppendResult::Refused { previous, hint } => {
            is_position(hint) && hint.index <= previous && hint.term <= term
        }
        AppendResult::Matched { .. } | AppendResult::NeedSnapshot | AppendResult::StaleTerm => true,
    };
    if is_valid { Ok(()) } else { Err(Rejected::Malformed) }
}

/// Rejects a message that is inconsistent with itself or with the envelope's `term`.
pub(crate) fn check_message(message: &Message, term: Term) -> Result<(), Rejected> {
    let is_valid = match message {
        Message::PreVote(request) => {
            Some(request.campaign_term) == term.next()
                && is_position(request.last)
                && request.last.term <= term
        }
        // A candidate's last entry must be from a term before the one that it campaigns in.
        Message::RequestVote(request) => {
            is_position(request.last)
                && request.last.term < term
                && request.authorised_by.is_none_or(|by| by.next() == Some(term))
        }
        Message::AppendEntries(append) => return check_append(append, term),
        Message::AppendReply(reply) => return check_reply(reply, term),
        Message::TimeoutNow(request) => {
            request.transfer > 0 && is_position(request.last) && request.last.term <= term
        }
        Message::InstallMeta(install) => {
            is_position(install.meta.position) && install.meta.position.term <= term
        }
        Message::NotMember(notice) => notice.configuration_index <= notice.commit,
        Message::Disks(disks) => {
            disks.bindings.len() <= BINDINGS_MAX
                && disks.bindings.iter().all(DiskBinding::is_complete)
        }
        Message::PreVoteReply(_)
        | Message::VoteReply(_)
        | Message::TransferRefused(_)
        | Message::ReadIndex(_)
        | Message::ReadIndexReply(_) => true,
    };

    if is_valid { Ok(()) } else { Err(Rejected::Malformed) }
}

/// Rejects an append that no correct leader of `term` could have sent.
pub(crate) fn check_append(append: &AppendEntries, term: Term) -> Result<(), Rejected> {
    let previous = append.previous;
    if !is_position(previous) || previous.term > term {
        return Err(Rejected::Malformed);
    }

    let mut before = previous;
    for run in append.entries.runs() {
        let follows = run.first() == before.index.next()
            && run.term() >= before.term
            && run.term() > Term::ZERO
            && run.term() <= term
            && run.last().0 <= NUMBER_MAX;
        if !follows {
            return Err(Rejected::Malformed);
        }
        before = LogPosition::new(run.term(), run.last());
    }
    Ok(())
}

/// Returns whether `position` is valid: its index is in range, and its term is 0 exactly if its
/// index is.
pub(crate) const fn is_position(position: LogPosition) -> bool {
    (position.index.0 == 0) == (position.term.0 == 0) && position.index.0 <= NUMBER_MAX
}

pub(crate) const fn is_from_leader(message: &Message) -> bool {
    matches!(message, Message::AppendEntries(_) | Message::InstallMeta(_))
}

pub(crate) const fn is_from_candidate(message: &Message) -> bool {
    matches!(message, Message::PreVote(_) | Message::RequestVote(_))
}

/// Returns whether a node that uses protocol version `level` can decode and act on `entry`.
pub(crate) fn is_supported(entry: &EntryRef<'_>, level: u8) -> bool {
    let payload = || entry.entry.payload.clone();
    match entry.entry.kind {
        EntryKind::COMMAND => true,
        EntryKind::CONFIGURATION => Configuration::decode(payload()).is_ok(),
        EntryKind::SETTINGS => Settings::of_entry(&entry.entry.payload).is_some(),
        EntryKind::SKIP => EntryKind::SKIP.is_known(level) && decode_skip(payload()).is_some(),
        kind => kind.is_known(level),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        log::{Entries, Entry},
        types::LogIndex,
    };

    fn at(term: u64, index: u64) -> LogPosition {
        LogPosition::new(Term(term), LogIndex(index))
    }

    fn validate(previous: LogPosition, entries: &[LogPosition]) -> Result<(), Rejected> {
        let entries = entries.iter().map(|position| (*position, Entry::default()));
        let entries = Entries::collect(entries).expect("one log");
        check_append(&AppendEntries { previous, entries, ..AppendEntries::default() }, Term(4))
    }

    #[test]
    fn an_append_must_be_contiguous_and_not_exceed_its_term() {
        let malformed = Err(Rejected::Malformed);
        assert_eq!(validate(at(0, 0), &[at(1, 1), at(4, 2)]), Ok(()));
        assert_eq!(validate(at(2, 3), &[at(2, 4), at(3, 5)]), Ok(()));

        assert_eq!(validate(at(2, 3), &[at(2, 5)]), malformed, "a gap after the previous position");
        assert_eq!(
            validate(at(2, 3), &[at(2, 3)]),
            malformed,
            "an overlap with the previous position"
        );
        assert_eq!(validate(at(2, 3), &[at(1, 4)]), malformed, "terms never fall");
        assert_eq!(validate(at(2, 3), &[at(5, 4)]), malformed, "of a later term than the leader's");
        assert_eq!(validate(at(5, 3), &[]), malformed);
        assert_eq!(validate(at(0, 0), &[at(0, 1)]), malformed, "no entry is of term 0");
        assert_eq!(validate(at(0, 1), &[]), malformed);
        assert_eq!(validate(at(1, 0), &[]), malformed);
    }
}
