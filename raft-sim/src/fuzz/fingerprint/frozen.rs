//! The frozen words from which fingerprints are computed.
//!
//! Users store fingerprints in `known.toml` and in reports, so rewording a message must not change
//! its fingerprint. This table maps the current wording to the words that are hashed. These words
//! are never printed, and must never be edited. A message without a row is hashed as it is.

use crate::oracle::{Defect, Stall};

/// The current start of a part of a message, and its replacement. The first matching row applies.
/// `{n}` stands for word `n` of the rest of the part; without it the whole rest is appended.
#[rustfmt::skip]
const FROZEN: &[(&str, &str)] = &[
    ("too many entries in memory",
        "has entries in memory, more than its limit of"),
    ("too many bytes in memory",
        "has bytes in memory, more than its limit of"),
    ("too many pending writes",
        "has open writes, more than its limit of"),
    ("too many pending reads",
        "has open reads, more than its limit of"),
    ("too many entries being applied",
        "has entries at apply, more than its limit of"),
    ("too many appends in flight to one peer",
        "has appends on their way to one peer, more than its limit of"),
    ("too many queued outputs",
        "has outputs waiting, more than its limit of"),
    ("too many pending proposals",
        "has open proposals, more than its limit of"),
    ("too many deferred proposals",
        "has proposals that wait, more than its limit of"),
    ("too many bytes of deferred proposals",
        "has bytes of proposals that wait, more than its limit of"),
    ("too many pending operator requests",
        "has open operations, more than its limit of"),
    ("a fork of the disk has no timer set",
        "broke the contract: a fork of its disk waits for nothing"),
    ("a fork of the disk publishes a snapshot that it never received",
        "broke the contract: a fork of its disk publishes a snapshot that nobody sent"),
    ("a fork of the disk asks to rebuild its state machine",
        "broke the contract: a fork of its disk wants its machine made anew"),
    (Defect::WriteSequenceGap.headline(), "hands out write after"),
    (Defect::TruncationBeyondLog.headline(), "truncates from but its log ends at"),
    (Defect::TruncationOfCommitted.headline(), "truncates from at or below its commit index"),
    (Defect::AppendGap.headline(), "writes entry where its log ends at"),
    (Defect::WriteRejectedByDisk.headline(), "broke the contract"),
    (Defect::WriteOverlapsSnapshot.headline(),
        "broke the contract: a write appends entries that the snapshot it publishes stands for"),
    (Defect::ApplyBeforeInstall.headline(),
        "broke the contract: it hands out entries before the snapshot below them is installed"),
    (Defect::SnapshotOutOfOrder.headline(), "broke the contract"),
    (Defect::RoleOfOldTerm.headline(), "announces {0} of term after term"),
    (Defect::RoleAfterLeading.headline(), "announces {0} of term after leading it"),
    (Defect::ReadOfMissingEntries.headline(), "asks for entries to but its disk is durable up to"),
    (Defect::MissingSnapshot.headline(), "broke the contract"),
    (Defect::TicketMisused.headline(), "broke the contract"),
    (Defect::PendingAfterHalt.headline(), "broke the contract"),
    (Defect::PendingAfterFailure.headline(),
        "broke the contract: its machine has failed, and proposals wait for it"),
    (Defect::EndlessOutput.headline(),
        "broke the contract: it hands out work without end: `poll` never runs dry"),
    (Defect::ShutdownIgnored.headline(),
        "broke the contract: it goes on although it was to halt: Asked"),
    (Defect::WriteFailureIgnored.headline(),
        "broke the contract: it goes on although it was to halt: WriteFailed"),
    (Defect::SentWhileDisabled.headline(),
        "broke the contract: it speaks although it is out of service"),
    (Defect::AcceptedWhileFull.headline(),
        "broke the contract: a write is taken although the store takes none"),
    (Defect::ReportedByHost.headline(), "broke the contract"),
    (Defect::StateMachineStopped.headline(), ""),
    (Defect::LabelDecreased.headline(), "broke the contract"),
    (Defect::UnsupportedEntryApplied.headline(), "broke the contract"),
    (Defect::VersionTooOld.headline(),
        "broke the contract: it asks for votes in words too old to say that it was told to"),
    (Defect::ReadWithoutData.headline(),
        "broke the contract: a read is ready at a machine that a snapshot without data has emptied"),
    (Defect::ReadBeforeApply.headline(),
        "broke the contract: a read is ready before the machine has applied its index"),
    (Defect::StaleLocalRead.headline(),
        "broke the contract: what it says is fresh lacks what it knew to be committed long before"),
    (Defect::TooFewCopies.headline(),
        "broke the contract: it commits what one disk with data alone holds, beside witnesses that wait"),
    (Defect::WitnessAhead.headline(),
        "broke the contract: it sends a witness what too few disks hold as data"),
    (Defect::WitnessLeaderAppends.headline(),
        "broke the contract: it leads as a witness, and lets its log grow"),
    (Defect::WitnessStepsDownEarly.headline(),
        "broke the contract: it leaves the lead as a witness, ahead of every disk with data"),
    (Defect::DataDroppedEarly.headline(),
        "broke the contract: it lets go of its data before it is decided that it is a witness"),
    (Defect::VotesBeforeCatchUp.headline(),
        "broke the contract: it has a voice before it knows the configuration that it joined in"),
    (Defect::ChangeLosesQuorum.headline(),
        "broke the contract: it agrees to leave the group to voters that cannot vote"),
    (Defect::PreconditionIgnored.headline(),
        "broke the contract: it changes a configuration that is not the expected one"),
    (Defect::SkippedEntrySent.headline(),
        "broke the contract: it sends a command that the group has skipped"),
    (Defect::AppliedEntrySkipped.headline(),
        "broke the contract: it agrees to skip an entry that it knows another has run"),
    (Defect::UnknownSnapshotData.headline(), "broke the contract"),
    (Defect::CorruptTransfer.headline(),
        "broke the contract: a snapshot is called whole that is not what was sent"),
    (Defect::RecoveryNotRepeatable.headline(),
        "broke the contract: a recovery that is half done cannot begin again"),
    (Defect::ForkFailed.headline(), "broke the contract: a fork of its disk"),
    (Defect::QueueNotFull.headline(), "broke the contract: it calls a queue full that has room"),
    (Defect::VoterNotLagging.headline(),
        "broke the contract: it calls a voter lagging that keeps up as well as any"),
    (Defect::LagNotReported.headline(),
        "broke the contract: it knows that it is far behind, and says that it is not"),
    (Defect::LeaseWithheld.headline(),
        "broke the contract: it has no lease for a target that can win no more"),
    (Defect::TransferNotCancelled.headline(),
        "broke the contract: it agrees to keep the lead, and hands it over"),
    (Defect::PeerNotSilent.headline(),
        "broke the contract: it calls a peer silent that has answered all it was asked"),
    (Defect::ReplacedDiskNotReported.headline(),
        "broke the contract: it is taken for the disk that it replaced, and does not say so"),
    (Defect::DiskReadRepeated.headline(),
        "broke the contract: it reads again and again what is on its way from its disk"),
    (Defect::LogResent.headline(),
        "broke the contract: it sends everything again and again, though nothing is lost"),
    (Defect::EntriesResent.headline(),
        "broke the contract: it sends entries again that nobody said were lost"),
    (Defect::WindowTooLarge.headline(),
        "broke the contract: it sends a peer more than its own memory could hold"),
    (Defect::ReadsTooSmall.headline(),
        "broke the contract: it reads its log back in small pieces while its machine has work"),
    (Defect::LogDroppedDuringTransfer.headline(),
        "broke the contract: it drops the log behind a snapshot that is on its way"),
    (Defect::SnapshotNotRetried.headline(),
        "broke the contract: a member is back and waits for a snapshot, and none is sent"),
    (Defect::VoterServedLast.headline(),
        "broke the contract: a voter waits for a snapshot behind members that do not vote"),
    (Defect::TransferStalled.headline(),
        "broke the contract: a snapshot gets nowhere, and is sent on and on"),
    (Defect::TransferRestarted.headline(),
        "broke the contract: it throws the beginning of a snapshot away, and begins it anew"),
    (Defect::SoleVoterWaits.headline(),
        "broke the contract: it is the only voter, and waits for a leader"),
    (Defect::ReadOverdue.headline(), "a read that was accepted does not end"),
    (Defect::ProposalOverdue.headline(), "a proposal that was accepted does not end"),
    (Defect::NoProgress.headline(),
        "a majority works and hears each other, and commits nothing for a client"),
    (Defect::PromiseTooLong.headline(), "its disk holds a longer promise than the settings give"),
    (Defect::SnapshotNotTaken.headline(), "a snapshot that was promised is not taken"),
    (Defect::LogTooLarge.headline(), "its log has outgrown its limit, and it takes no snapshot"),
    (Defect::NoLeader.headline(), "nobody leads"),
    (Defect::LeaderDeposed.headline(), "the leader lost its lead though nothing was wrong"),
    (Defect::FaultyLeader.headline(), "a member leads that cannot work, beside others that can"),
    (Defect::LeaveJointIgnored.headline(), "a joint configuration is not left on request"),
    (Defect::StuckInJoint.headline(), "a joint configuration is not left"),
    (Defect::ChangeNotCommitted.headline(), "a change of members is not decided"),
    (Defect::RequestsPending.headline(), "requests that were accepted do not end"),
    (Defect::OperationResultMissing.headline(),
        "the end of a change or transfer that was accepted is never told"),
    (Defect::ProposalResultMissing.headline(),
        "the end of a proposal that was accepted is never told"),
    (Defect::ReadResultMissing.headline(), "the end of a read that was accepted is never told"),
    (Defect::RemovalUnnoticed.headline(), "it is no member any more and takes itself for a"),
    (Defect::WrongMembership.headline(), "it is a {0} and takes itself for a {4}"),
    (Defect::NotRunning.headline(), "it takes no part"),
    (Defect::NotFollowing.headline(), "it does not follow the leader"),
    (Defect::ConfigurationDiffers.headline(), "it goes by another configuration than the leader"),
    (Defect::SettingsDiffer.headline(), "its settings are not the leader's"),
    (Defect::StateDiffers.headline(), "it has not the data that the leader has"),
    (Defect::FalseAlarm.headline(), "it is well and says that it is not"),
    (Defect::CannotJoin.headline(), "a member that is up cannot join"),
    (Defect::CannotTransfer.headline(), "the lead can be handed to nobody"),
    (Defect::RestartFails.headline(), "would not start again"),
    (Defect::NoCommitAfterHealing.headline(), "no leader with a committed probe after healing"),
    (Defect::OperationsPending.headline(), "operations stayed open after healing"),
    (Defect::NotConverged.headline(), "the core did not converge"),
    (Stall::NoCandidate.text(), "nobody leads or asks for votes"),
    (Stall::NoWinner.text(), "nobody wins an election"),
    (Stall::NoCommit.text(), "somebody leads and nothing commits"),
    (Stall::WritePending.text(), "a write is not answered"),
    (Stall::ReadPending.text(), "a read is not answered"),
    (Stall::MembersBusy.text(), "members are not done"),
    (Stall::CommitUnknown.text(), "a member does not hear what is committed"),
    (Stall::NotApplied.text(), "a member does not apply what is committed"),
];

/// Returns `reason` in the frozen wording.
pub(super) fn wording(reason: &str) -> String {
    reason.split(": ").map(translate).collect::<Vec<_>>().join(": ")
}

fn translate(part: &str) -> String {
    let row = FROZEN.iter().find_map(|(now, frozen)| Some((part.strip_prefix(now)?, *frozen)));
    match row {
        None => part.to_owned(),
        Some((rest, frozen)) if !frozen.contains('{') => format!("{frozen}{rest}"),
        Some((rest, frozen)) => {
            let words = rest.split_whitespace().enumerate();
            words.fold(frozen.to_owned(), |text, (n, word)| text.replace(&format!("{{{n}}}"), word))
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::NodeId;

    use super::*;
    use crate::oracle::Details;
    use crate::{
        fuzz::fingerprint::of_violation,
        oracle::{Check, OracleId, Violation},
    };

    /// Returns the fingerprint that `known.toml` may have stored before causes were considered.
    fn fingerprint(oracle: OracleId, reason: &str) -> String {
        let violation =
            Violation { oracle, event: 0, at: 0, node: None, reason: reason.to_owned() };
        of_violation(&violation, &[]).earlier()[0].to_string()
    }

    #[test]
    fn a_reworded_message_has_the_fingerprint_of_the_stored_one() {
        let n2 = NodeId(2);
        let cases: [(Check, &str); 7] = [
            (
                Defect::QueueNotFull.at(n2, Details::quote("n2 holds 7 of 8")),
                "n1 broke the contract: it calls a queue full that has room",
            ),
            (
                Defect::LabelDecreased.at(n2, Details::quote("n2 applied 3")),
                "n1 broke the contract: label 4 of entry 3 comes after label 5",
            ),
            (
                Defect::ForkFailed.ending_in("halts: gap", n2, Details::quote("n2 is at 3")),
                "n1 broke the contract: a fork of its disk halts: gap",
            ),
            (
                Defect::RoleOfOldTerm.ending_in("Leader", n2, Details::quote("n2 reports term 2")),
                "n1 announces Leader of term 2 after term 3",
            ),
            (
                Defect::WrongMembership.ending_in(
                    "Voter acts as a Learner",
                    n2,
                    Details::quote("n2 disagrees"),
                ),
                "it is a Voter and takes itself for a Learner: n1",
            ),
            (
                Defect::StateMachineStopped.at(n2, Details::quote("the machine stops: gap at 3")),
                "the machine stops: gap at 9",
            ),
            (
                Defect::RestartFails.at(n2, Details::quote("no label: n2 must start")),
                "n1 would not start again: no label",
            ),
        ];
        for (check, stored) in cases {
            let broken = check.unwrap_err();
            let oracle = broken.rule.oracle();
            assert_eq!(
                fingerprint(oracle, &broken.reason),
                fingerprint(oracle, stored),
                "{stored}"
            );
        }
    }

    #[test]
    fn published_fingerprints_are_unchanged() {
        let stuck =
            |defect: Defect, stall: Stall| format!("{}: {}: n1", defect.headline(), stall.text());
        for (oracle, reason, published) in [
            (OracleId::Live, stuck(Defect::NoCommitAfterHealing, Stall::NoWinner), "d1f24c54"),
            (OracleId::Live, stuck(Defect::NoCommitAfterHealing, Stall::NoCandidate), "a1c57251"),
            (OracleId::Converges, stuck(Defect::NotConverged, Stall::MemberLags), "9e098d5c"),
            (OracleId::Bounded, "too many appends in flight to one peer: n4".into(), "dc520fb2"),
        ] {
            assert_eq!(fingerprint(oracle, &reason), published, "{reason}");
        }
    }
}
