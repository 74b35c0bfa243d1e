//! Puts the cause of a violation into the words from which its fingerprint is computed.

use crate::{
    oracle::{self, Defect, Rule, Violation},
    outcome::Line,
    story::{Cause, Circumstance, Failure, Signature},
};

/// Returns whether the fingerprint of `violation` depends on the trace of its run.
pub(in crate::fuzz) fn needs_trace(violation: &Violation) -> bool {
    let failure = Failure::from(violation);
    has_cause_in_trace(&failure) || Circumstance::relevant_to(&failure).is_some()
}

/// Returns whether a violation of `rule` usually follows from an earlier step that Raft forbids, so
/// that its message describes only the damage.
pub(in crate::fuzz) const fn is_caused_by_step(rule: Rule) -> bool {
    matches!(
        rule.group(),
        Rule::ElectionSafety
            | Rule::OneVotePerTerm
            | Rule::LeaderHoldsDurableQuorum
            | Rule::Monotone
            | Rule::LeaderAppendOnly
            | Rule::LogMatching
            | Rule::LeaderCompleteness
            | Rule::CommittedImmutable
            | Rule::CommittedDurable
            | Rule::PersistBeforeSend
            | Rule::ApplyOnceInOrder
            | Rule::SnapshotAgrees
            | Rule::ConfigurationSafety
            | Rule::OnlyVotersCount
            | Rule::LeaseBound
            | Rule::ReadFreshness
            | Rule::Pure
            | Rule::NothingLost
            | Rule::Linearizable
    )
}

/// Returns whether the cause of `failure` is found in its trace rather than in its message.
fn has_cause_in_trace(failure: &Failure) -> bool {
    failure.rule.is_some_and(is_caused_by_step) || failure.is_stall()
}

/// Describes the cause of `violation`.
pub(super) fn describe(violation: &Violation, trace: &[Line]) -> Signature {
    let failure = Failure::from(violation);
    let mut signature = stated(violation);
    if has_cause_in_trace(&failure) {
        match failure.cause(trace) {
            Cause::Step(signature) => return signature,
            Cause::Circumstances(words) => signature.words.extend(words),
        }
    }

    if let Some(circumstance) = Circumstance::relevant_to(&failure) {
        signature.words.extend(circumstance.words(&failure, trace));
    }
    // The symptoms depend only on which connection has died.
    if failure.is_due_to_dead_connection(trace) {
        signature.words = vec!["dead connection".to_owned()];
    }
    signature
}

/// Returns the words that identify the first step before `violation` that Raft does not allow.
pub(super) fn forbidden_step(violation: &Violation, trace: &[Line]) -> Option<Vec<String>> {
    let Cause::Step(signature) = Failure::from(violation).cause(trace) else { return None };
    Some(signature.words)
}

/// Returns the defect and the cause that the oracle has stated.
pub(super) fn stated(violation: &Violation) -> Signature {
    let mut defect = violation.defect;
    let mut twin_rule = None;
    // A real restart reports a corrupt file under one rule, and a trial restart under another.
    if defect == Some(Defect::FalseCorruption)
        && matches!(violation.cause, Some(oracle::Cause::CorruptFile(_)))
    {
        defect = Some(Defect::DurableWriteLost);
        twin_rule = violation.rule.twin();
    }

    let mut words = Vec::from_iter(defect.map(|defect| defect.name().to_owned()));
    words.extend(violation.cause.iter().flat_map(oracle::Cause::words));
    Signature { words, twin_rule }
}
