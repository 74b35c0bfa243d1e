//! Selects the events of a run that are relevant to its failure.
//!
//! A failure message mentions nodes, terms, log indexes and operations. Actions that involve these
//! get the highest weights, along with elections and injected faults. Routine protocol activity
//! gets a low weight and is left out of a short explanation.

use super::actions::{Action, Kind};
use crate::oracle::OracleId;

/// The failure that an explanation leads up to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The oracle that reported the violation, or `None` if the system panicked or hung.
    pub oracle: Option<OracleId>,
    /// The number of the event at which the failure was detected.
    pub event: u64,
    /// The failure message.
    pub reason: String,
}

/// The nodes, terms, indexes, operations and keys that a failure message mentions.
#[derive(Debug, Default)]
pub(super) struct Relevance {
    nodes: Vec<u64>,
    terms: Vec<u64>,
    entries: Vec<u64>,
    operations: Vec<u64>,
    keys: Vec<u64>,
    oracle: Option<OracleId>,
    faults: usize,
}

/// A run with more faults than this is assumed not to be shrunk, so that most of its faults are
/// irrelevant.
const FEW_FAULTS: usize = 12;

impl Relevance {
    /// Extracts references such as `n3`, `term 4`, `4/17`, `operation 7` and `read 7` from the
    /// failure message. Other numbers are taken to be log indexes.
    pub(super) fn of(failure: &Failure) -> Self {
        let mut relevance = Self { oracle: failure.oracle, ..Self::default() };
        let mut before = "";
        let split = |c: char| !c.is_ascii_alphanumeric() && c != '/';
        // A panic message is arbitrary text, so use only the node name at its start.
        let words = if failure.oracle.is_some() { usize::MAX } else { 1 };
        for word in failure.reason.split(split).filter(|word| !word.is_empty()).take(words) {
            let number = word.parse::<u64>().ok();
            if let Some(node) = word.strip_prefix('n').and_then(|n| n.parse().ok()) {
                relevance.nodes.push(node);
            } else if let Some((term, index)) = word.split_once('/') {
                relevance.terms.extend(term.parse::<u64>());
                relevance.entries.extend(index.parse::<u64>());
            } else if let Some(number) = number {
                match before {
                    "term" => relevance.terms.push(number),
                    "operation" | "read" | "ticket" => relevance.operations.push(number),
                    "key" => relevance.keys.push(number),
                    // In a linearizability message, other numbers are counts of operations.
                    _ if failure.oracle == Some(OracleId::Linearizable) => {}
                    "boot" | "reign" | "of" | "only" => {}
                    _ => relevance.entries.push(number),
                }
            }
            before = word;
        }
        relevance
    }

    /// Adds the terms in which the mentioned entries were written, and counts the injected faults.
    pub(super) fn learn(&mut self, actions: &[Action]) {
        let written =
            actions.iter().filter(|action| action.kind == Kind::Write && self.has_entry(action));
        let terms: Vec<u64> = written.map(|action| action.term).collect();
        self.terms.extend(terms);
        self.faults = actions.iter().filter(|action| action.kind == Kind::Fault).count();
    }

    pub(super) fn names_operation(&self, op: u64) -> bool {
        self.operations.contains(&op)
    }

    fn has_entry(&self, action: &Action) -> bool {
        let (first, last) = action.entries;
        first > 0 && self.entries.iter().any(|entry| (first..=last).contains(entry))
    }

    /// Returns the relevance of an action to the failure, where 0 means irrelevant.
    pub(super) fn weight(&self, action: &Action) -> u32 {
        let node = self.nodes.contains(&action.node);
        let term = self.terms.contains(&action.term);
        let entry = self.has_entry(action) && self.is_about_logs();
        let either = |matters: bool, yes: u32, no: u32| if matters { yes } else { no };
        match action.kind {
            Kind::Illegal => 95,
            Kind::UnpersistedClaim => {
                either(self.oracle == Some(OracleId::PersistBeforeSend), 95, 0)
            }
            Kind::Win => either(term, 90, 50),
            Kind::Client => {
                let named = action.operation.is_some_and(|op| self.names_operation(op));
                let answer = self.oracle == Some(OracleId::ReadFreshness) && entry;
                let key = |key: &u64| action.text.contains(&format!("key {key} "));
                either(named || answer || self.keys.iter().any(key), 85, 15)
            }
            Kind::Fault | Kind::Restart => either(self.faults <= FEW_FAULTS, 75, 44),
            Kind::Truncate => either(entry, 80, 55),
            Kind::Write => either(entry, 78, 20),
            Kind::DelayedMessage => either(node && (entry || self.has_entry(action)), 70, 12),
            Kind::Heal => either(self.faults > 0, 65, 7),
            Kind::StepDown => either(node || term, 60, 45),
            Kind::Vote => either(self.is_about_votes() && node && term, 72, 10),
            Kind::Commit => either(entry, 58, 10),
            Kind::ApplyRequest => either(entry && node && self.is_about_state_machines(), 59, 6),
            Kind::Apply => either(entry && node && self.is_about_state_machines(), 57, 8),
            Kind::Store => either(entry, 54, 9),
            Kind::Disk => either(entry && self.oracle == Some(OracleId::CommittedDurable), 53, 5),
            Kind::Start => 7,
            Kind::Campaign => either(node && term && self.is_about_votes(), 52, 11),
            Kind::Follow => 10,
            Kind::Cause => 0,
        }
    }

    /// Returns whether the oracle runs at the end of the run, so that the last event is not the
    /// cause.
    pub(super) fn is_checked_at_end(&self) -> bool {
        matches!(
            self.oracle,
            Some(
                OracleId::Live
                    | OracleId::Converges
                    | OracleId::Healthy
                    | OracleId::SameAfterRestart
                    | OracleId::Sessions
                    | OracleId::Watches
                    | OracleId::Linearizable
            )
        )
    }

    fn is_about_votes(&self) -> bool {
        matches!(
            self.oracle,
            Some(
                OracleId::ElectionSafety
                    | OracleId::OneVotePerTerm
                    | OracleId::LeaderHoldsDurableQuorum
                    | OracleId::OnlyVotersCount
                    | OracleId::PersistBeforeSend
                    | OracleId::LeaseBound
                    | OracleId::Live
            )
        )
    }

    fn is_about_state_machines(&self) -> bool {
        matches!(self.oracle, Some(OracleId::ApplyOnceInOrder | OracleId::NothingLost))
    }

    fn is_about_logs(&self) -> bool {
        !matches!(
            self.oracle,
            Some(
                OracleId::ElectionSafety
                    | OracleId::OneVotePerTerm
                    | OracleId::Bounded
                    | OracleId::Live
            )
        )
    }
}

/// The minimum weight of an action in a short explanation.
pub(super) const SHORT_FROM: u32 = 40;
/// The minimum weight of an action in a long explanation.
pub(super) const LONG_FROM: u32 = 8;

/// Returns the indexes, in run order, of the `most` most relevant actions whose weight is at least
/// `from`. Ties favour later actions, which are closer to the failure.
pub(super) fn most_relevant(
    actions: &[Action],
    relevance: &Relevance,
    from: u32,
    most: usize,
) -> Vec<usize> {
    let weighed = actions.iter().map(|action| relevance.weight(action)).enumerate();
    let mut chosen: Vec<(u32, usize)> =
        weighed.filter(|(_, weight)| *weight >= from).map(|(at, weight)| (weight, at)).collect();
    chosen.sort_by(|one, other| other.cmp(one));
    chosen.truncate(most);
    let mut places: Vec<usize> = chosen.into_iter().map(|(_, at)| at).collect();
    places.sort();
    places
}
