//! The text that explanations and reports print for each rule.

use crate::oracle::Rule;

/// The description of one rule.
#[derive(Clone, Copy, Debug)]
pub struct Description {
    /// A summary of a violation, worded to complete "In N runs, …". For example, "a node voted twice
    /// in one term".
    pub broken: &'static str,
    /// The statement of the rule, which is one sentence about what must hold.
    pub words: &'static str,
    /// Where the rule is defined. Sections and figures refer to Ongaro's thesis (2014).
    pub source: &'static str,
}

/// Returns the description of `rule`.
#[must_use]
pub const fn describe(rule: Rule) -> Description {
    let (summary, source) = summary_and_source(rule);
    Description { broken: summary, words: rule.statement(), source }
}

/// Returns the texts for [`Rule::broken`] and [`Rule::source`], in that order.
const fn summary_and_source(rule: Rule) -> (&'static str, &'static str) {
    use Rule as R;
    match rule {
        R::ElectionSafety => ("two leaders were elected in one term", "thesis §3.4, Fig. 3.2"),
        R::OneVotePerTerm => ("a node voted twice in one term", "thesis §3.4 and §3.8"),
        R::LeaderHoldsDurableQuorum => {
            ("a node became leader without a majority of persisted votes", "thesis §3.4 and §3.8")
        }
        R::Monotone => (
            "a term, commit index, applied index or match index decreased",
            "thesis §3.3, §3.5 and §3.8",
        ),
        R::LeaderAppendOnly => {
            ("a leader removed or changed entries of its own log", "thesis §3.5, Fig. 3.2")
        }
        R::LogMatching => (
            "two logs held different entries with the same index and term",
            "thesis §3.5, Fig. 3.2",
        ),
        R::LeaderCompleteness => {
            ("a leader lacked an entry that was committed", "thesis §3.6, Fig. 3.2")
        }
        R::CommittedImmutable => {
            ("a committed entry was replaced by another", "thesis §3.6.2, Fig. 3.2")
        }
        R::CommittedDurable => {
            ("an entry was committed without being on a majority's disks", "thesis §3.5 and §3.8")
        }
        R::PersistBeforeSend => {
            ("a message reported state that was not on its sender's disk", "thesis §3.8")
        }
        R::ApplyOnceInOrder => (
            "state machines applied commands differently, twice or with a gap",
            "thesis §3.5, Fig. 3.2",
        ),
        R::SnapshotAgrees => ("a snapshot differed from the log that it replaces", "thesis §5.1"),
        R::ConfigurationSafety => ("a membership change was unsafe", "thesis §4.1 to §4.3"),
        R::OnlyVotersCount => {
            ("a node counted a majority that it did not have", "thesis §3.4, §3.5 and §4.2.1")
        }
        R::LeaseBound => {
            ("a lease outlived the vote promises that it was based on", "thesis §6.4.1")
        }
        R::ReadFreshness => ("a read returned an old value", "thesis §6.4"),
        R::Bounded => (
            "a queue outgrew its limit",
            "the node's own options; thesis §10.2 for appends in flight",
        ),
        R::LaneOrder => {
            ("a node emitted disk writes or entries to apply out of order", "the driver contract")
        }
        R::Pure => ("a node produced different outputs from equal inputs", "required for replay"),
        R::Converges => ("members still differed after all faults were healed", "thesis §3.5"),
        R::Live => (
            "the cluster did not recover after all faults were healed",
            "thesis §3.9 and chapter 9",
        ),
        R::NothingLost => {
            ("an acknowledged write was lost, or a rejected write took effect", "thesis §6.3")
        }
        R::Linearizable => {
            ("no order of operations explains what clients saw", "thesis §6.3 and §6.4")
        }
        R::Healthy => {
            ("the cluster stayed unhealthy after all faults were healed", "docs/reference/rules.md")
        }
        R::SameAfterRestart => ("a restart would change a member's state", "thesis §3.8"),
        R::Sessions => {
            ("members ended a client session at different log indexes, or never", "thesis §6.3")
        }
        R::EphemeralKeys => (
            "an ephemeral key outlived its session or disappeared too early",
            "docs/build/tutorial.md",
        ),
        R::Watches => ("a watch was lost, or fired without a reason", "docs/build/tutorial.md"),
        R::RoleOrder => ("a node reported role changes out of order", "the driver contract"),
        R::StorageRequestsValid => {
            ("a node referred to data that its storage does not hold", "the driver contract")
        }
        R::RequestCompletion => ("a request completed twice or not at all", "the driver contract"),
        R::PollTerminates => ("a node emitted outputs without end", "the driver contract"),
        R::DriverObeyed => ("a node ignored an instruction from its driver", "the driver contract"),
        R::DriverContract => ("a node broke the driver contract", "the driver contract"),
        R::StateMachineRuns => ("the state machine layer stopped", "docs/build/tutorial.md"),
        R::LabelsMonotone => (
            "an entry's application-defined label was lower than the previous entry's",
            "the driver contract",
        ),
        R::VersionCompatibility => (
            "a node applied an entry or encoded a message that its version does not support",
            "docs/reference/wire.md",
        ),
        R::ReadAfterApply => {
            ("a read was served before the state machine had applied its read index", "thesis §6.4")
        }
        R::ReadQuorumConfirmed => {
            ("a leader served a read without confirming its leadership", "thesis §6.4")
        }
        R::ReadStalenessBound => ("a local read was staler than it reported", "thesis §6.4"),
        R::MembershipRoleSafety => {
            ("a witness or a new member endangered committed data", "thesis §4.2.1 and §11.7.2")
        }
        R::UnsafeChangeRejected => (
            "a leader accepted a membership change that it had to reject",
            "docs/reference/rules.md",
        ),
        R::SkipSafety => (
            "some members could apply a command that the group had decided to skip",
            "docs/reference/rules.md",
        ),
        R::SnapshotTransferIntact => {
            ("a node accepted snapshot data that no node had sent", "thesis §5.1")
        }
        R::RecoveryPossible => {
            ("a group could not be recovered from intact disks", "docs/reference/rules.md")
        }
        R::ErrorReasonsTrue => {
            ("a node rejected a request for a false reason", "docs/reference/rules.md")
        }
        R::StatusAccuracy => ("a node reported a false status", "docs/reference/rules.md"),
        R::NoRedundantRetransmit => {
            ("a node repeated work that was still in flight", "thesis §10.2")
        }
        R::FlowControl => {
            ("a node sent, wrote or applied entries in batches of the wrong size", "thesis §10.2")
        }
        R::SnapshotSupply => {
            ("a member that needed a snapshot got it late, or got an unusable one", "thesis §5.1")
        }
        R::SoleVoterElects => {
            ("the only voter waited for another leader", "docs/reference/rules.md")
        }
        R::RequestDeadline => {
            ("an accepted request stayed pending for too long", "docs/reference/rules.md")
        }
        R::ProgressUnderFaults => {
            ("a working majority committed nothing", "docs/reference/rules.md")
        }
        R::PromiseExpiry => ("an outdated promise not to vote stayed on disk", "thesis §6.4.1"),
        R::RequestedSnapshotTaken => {
            ("a node accepted a snapshot request and took no snapshot", "docs/reference/rules.md")
        }
        R::LogSizeBound => ("a log outgrew its limit without a snapshot", "thesis §5.1.2"),
        R::ApplicationInvariant => {
            ("a state machine broke the application's invariant", "docs/reference/rules.md")
        }
        R::StoreDurable => {
            ("a server lost a write that it had persisted", "docs/reference/data-directory.md")
        }
        R::AccessControl => {
            ("a server trusted a process beyond its certificate", "docs/operate/certificates.md")
        }
        R::DriverStorage => {
            ("a driver lost or changed what its node had written", "the driver contract")
        }
        R::DriverTransport => ("a driver changed or withheld messages", "docs/embed/testing.md"),
        R::DriverDuties => ("a driver left work undone, or stopped", "docs/embed/testing.md"),
        R::CorruptionReal => {
            ("a server reported an intact disk as corrupt", "docs/reference/data-directory.md")
        }
        R::BackupComplete => ("a backup lacked an earlier write", "docs/operate/backup.md"),
        R::IdempotencyKeys => {
            ("a repeated write was not recognised by its key", "docs/build/services.md")
        }
        R::FeedComplete => ("a reader missed or repeated an event", "docs/build/services.md"),
        R::CalendarTime => ("calendar time left the majority's clocks", "docs/build/services.md"),
        R::TermRespected => ("a node acted in the wrong term", "thesis §3.3"),
        R::VoteUpToDate => ("a node voted for a candidate with an outdated log", "thesis §3.6.1"),
        R::CommitOwnTerm => {
            ("a leader committed an entry of an old term by counting replicas", "thesis §3.6.2")
        }
        R::MatchAcknowledged => {
            ("a leader counted entries that a follower had not acknowledged", "thesis §3.5")
        }
        R::TruncateOnConflict => ("a follower removed an entry that its leader has", "thesis §3.5"),
        R::ReadIndex => ("a node released a read that could have been stale", "thesis §6.4"),
    }
}
