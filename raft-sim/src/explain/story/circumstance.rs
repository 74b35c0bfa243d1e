//! The circumstances that tell apart the usual causes of one failure message.
//!
//! The finding ID of a failure depends on whether its circumstance holds. If that is an accident,
//! one bug gets two IDs, and the shrinker preserves the accident. Only one circumstance is therefore
//! checked for each failure.
//!
//! The nodes and entries come from the subject that the oracle states, so a change of that subject
//! can change finding IDs.

use super::{
    Failure,
    actions::{Action, Kind, Narrator},
    groups, logs,
};
use crate::{
    oracle::{Cause, Defect, Rule, Subject},
    outcome::Line,
};

/// A fact about the nodes or the entries that a violation names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Circumstance {
    /// A node has removed an entry at the index, so a client may have received the result of its
    /// replacement.
    Overwritten,
    /// Two state machines took their next step at different entries, so one has skipped something.
    OtherEntry,
    /// One of two state machines was restored, which may have lost a part of its state.
    Restored,
    /// The node has installed a snapshot since its start, which may have replaced its configuration.
    Installed,
    /// The entry is the first of its term, so its leader had to read the last label from its log.
    OpensTerm,
    /// The node has not applied all the entries that it has committed.
    Unapplied,
    /// A running voter of the leader's configuration does not know that it is a voter.
    UninformedVoter,
}

impl Circumstance {
    /// Returns the circumstance that would say something about the cause of `failure`.
    pub(crate) fn relevant_to(failure: &Failure) -> Option<Self> {
        let is = |defect: Defect| failure.defect == Some(defect);
        let has = |cause: Cause| failure.cause == Some(cause);

        match failure.rule? {
            Rule::NothingLost if has(Cause::NeverApplied) => Some(Self::Overwritten),
            Rule::ApplyOnceInOrder if is(Defect::ReplicasDiffer) => Some(Self::OtherEntry),
            Rule::ApplyOnceInOrder if has(Cause::StateDiffers) => Some(Self::Restored),
            Rule::ConfigurationSafety if is(Defect::ConfigurationNotStored) => {
                Some(Self::Installed)
            }
            Rule::LabelsMonotone => Some(Self::OpensTerm),
            Rule::RequestedSnapshotTaken => Some(Self::Unapplied),
            Rule::UnsafeChangeRejected if is(Defect::ChangeLosesQuorum) => {
                Some(Self::UninformedVoter)
            }
            _ => None,
        }
    }

    /// Returns the words that say whether this circumstance holds for the `failure` in the trace
    /// `lines`.
    pub(crate) fn words(self, failure: &Failure, lines: &[Line]) -> [String; 2] {
        [self.name().to_owned(), self.holds(failure, lines).to_string()]
    }

    /// Returns the name from which finding IDs are derived.
    const fn name(self) -> &'static str {
        match self {
            Self::Overwritten => "overwritten",
            Self::OtherEntry => "other entry",
            Self::Restored => "restored",
            Self::Installed => "installed",
            Self::OpensTerm => "opens term",
            Self::Unapplied => "unapplied",
            Self::UninformedVoter => "uninformed voter",
        }
    }

    fn holds(self, failure: &Failure, lines: &[Line]) -> bool {
        let Subject { nodes, entries, group, .. } = failure.subject(lines);
        let of_group = group.and_then(|name| groups::at_failure(lines, &name, failure));

        let mut narrator = Narrator::new(None);
        let steps = failure.past(of_group.as_deref().unwrap_or(lines));
        let actions: Vec<Action> = steps.iter().flat_map(|line| narrator.next(line)).collect();

        match self {
            Self::Overwritten => entries.iter().any(|index| was_truncated(&actions, *index)),
            Self::OtherEntry => entries.len() > 1,
            Self::Restored => nodes.iter().any(|n| is_restored(&actions, *n)),
            Self::Installed => nodes.iter().any(|n| has_installed(&actions, *n)),
            Self::OpensTerm => entries.iter().any(|index| opens_term(&narrator, *index)),
            Self::Unapplied => nodes.iter().any(|n| has_unapplied(&narrator, *n)),
            Self::UninformedVoter => {
                nodes.first().is_some_and(|leader| has_uninformed_voter(&narrator, *leader))
            }
        }
    }
}

fn was_truncated(actions: &[Action], index: u64) -> bool {
    let truncations = actions.iter().filter(|action| action.kind == Kind::Truncate);
    truncations.filter_map(|action| action.entries.as_ref()).any(|range| range.contains(&index))
}

/// Returns the actions of node `n` since its last start, the newest first.
fn since_start(actions: &[Action], n: u64) -> impl Iterator<Item = &Action> {
    let newest_first = actions.iter().rev().filter(move |action| action.node == n);
    newest_first.take_while(|action| action.kind != Kind::Restart)
}

fn has_installed(actions: &[Action], n: u64) -> bool {
    since_start(actions, n).any(|action| action.tag.installed_index().is_some())
}

/// Returns whether the state machine of node `n` descends from a snapshot or a checkpoint, rather
/// than from the first entry.
fn is_restored(actions: &[Action], n: u64) -> bool {
    let first_apply = since_start(actions, n).filter(|action| action.kind == Kind::Apply).last();
    let first_applied = first_apply.and_then(|action| action.entries.as_ref());
    has_installed(actions, n) || first_applied.is_some_and(|range| *range.start() > 1)
}

fn opens_term(narrator: &Narrator<'_>, index: u64) -> bool {
    let committed = &narrator.known.committed;
    logs::term_at(committed, index) != logs::term_at(committed, index.saturating_sub(1))
}

fn has_unapplied(narrator: &Narrator<'_>, n: u64) -> bool {
    narrator.cluster.nodes.get(&n).is_some_and(|node| node.applied < node.commit)
}

fn has_uninformed_voter(narrator: &Narrator<'_>, leader: u64) -> bool {
    let known = &narrator.known;
    let is_running = |n: &u64| narrator.cluster.nodes.get(n).is_some_and(|node| node.up);

    let voters = known.voters(leader).concat();
    voters.into_iter().filter(is_running).any(|n| !known.counts_itself(n))
}

#[cfg(test)]
mod tests {
    use raft_json::{Map, json};

    use super::{Cause, Circumstance, Defect, Failure, Rule, Subject};
    use crate::{
        explain::evidence::{self, Evidence, Field, Meaning, NodeOutput},
        outcome::Line,
    };

    /// A trace that is built event by event.
    #[derive(Default)]
    struct Trace(Vec<Line>);

    impl Trace {
        fn event(mut self, n: u64, ev: &str, facts: &[Evidence]) -> Self {
            let mut rest = Map::new();
            for fact in facts {
                evidence::append(&mut rest, fact);
            }

            let i = self.0.len() as u64;
            self.0.push(Line { i, t: i, n, ev: ev.to_owned(), d: String::new(), rest });
            self
        }

        /// Adds an event after which node `n` has entries of these `terms`, and has committed all
        /// of them.
        fn step(self, n: u64, ev: &str, terms: &[u64], applied: u64) -> Self {
            let term = terms.last().copied().unwrap_or(0);
            let last = format!("{term}/{}", terms.len());
            let view = json!({
                "role": "Follower", "term": term, "last": last, "commit": terms.len(), "applied": applied,
            });

            let log =
                Evidence::Log { n, from: 1, terms: terms.iter().map(|term| (*term, 1)).collect() };
            let mut trace = self.event(n, ev, &[log]);
            trace.0.last_mut().unwrap().rest.insert("view".to_owned(), view);
            trace
        }

        fn boot_with_voters(self, n: u64, voters: &[u64]) -> Self {
            let fields = vec![(Field::Voters, Meaning::Nodes(voters.to_vec()))];
            self.event(n, "boot", &[Evidence::Status { n, fields }])
        }

        /// Returns whether the `expected` circumstance holds for a violation at the end, which is about
        /// these `nodes` and `entries`.
        fn holds(&self, expected: Circumstance, nodes: &[u64], entries: &[u64]) -> bool {
            let of = |defect: Defect| (defect.rule(), Some(defect), None);
            let (rule, defect, cause) = match expected {
                Circumstance::Overwritten => (Rule::NothingLost, None, Some(Cause::NeverApplied)),
                Circumstance::Restored => (Rule::ApplyOnceInOrder, None, Some(Cause::StateDiffers)),
                Circumstance::OtherEntry => of(Defect::ReplicasDiffer),
                Circumstance::Installed => of(Defect::ConfigurationNotStored),
                Circumstance::OpensTerm => of(Defect::LabelDecreased),
                Circumstance::Unapplied => of(Defect::SnapshotNotTaken),
                Circumstance::UninformedVoter => of(Defect::ChangeLosesQuorum),
            };
            let event = self.0.len() as u64;
            let failure = Failure {
                rule: Some(rule),
                is_hang: false,
                defect,
                cause,
                event,
                reason: String::new(),
            };
            assert_eq!(Circumstance::relevant_to(&failure), Some(expected));

            let entries = entries.iter().copied().collect();
            let subject = Subject { nodes: nodes.to_vec(), entries, ..Subject::default() };
            let lines =
                Self(self.0.clone()).event(0, "end", &[Evidence::Violation(subject.into())]).0;
            expected.holds(&failure, &lines)
        }
    }

    fn started() -> Trace {
        Trace::default().step(1, "boot", &[], 0).step(2, "boot", &[], 0)
    }

    #[test]
    fn a_lost_write_depends_on_whether_its_entry_was_overwritten() {
        let trace = started().step(1, "deliver", &[1, 1], 0).step(1, "deliver", &[1, 2], 0);
        let at = |index: u64| trace.holds(Circumstance::Overwritten, &[], &[index]);

        assert!(at(2));
        assert!(!at(1));
    }

    #[test]
    fn different_steps_depend_on_whether_they_are_at_one_entry() {
        let second_at =
            |index: u64| started().holds(Circumstance::OtherEntry, &[1, 2], &[8, index]);

        assert!(second_at(17));
        assert!(!second_at(8));
    }

    #[test]
    fn different_states_depend_on_whether_one_was_restored_or_replayed() {
        let restarted_at = |applied: u64| {
            let log = [1, 1, 1];
            let trace = started()
                .step(1, "apply-done", &log, 3)
                .step(2, "apply-done", &log, 2)
                .step(2, "boot", &log, applied)
                .step(2, "apply-done", &log, 3);
            trace.holds(Circumstance::Restored, &[2, 1], &[3])
        };

        assert!(restarted_at(2));
        assert!(!restarted_at(0));
    }

    #[test]
    fn outdated_voters_depend_on_whether_a_snapshot_was_installed_since_the_start() {
        let is_installed = |trace: &Trace| trace.holds(Circumstance::Installed, &[2], &[]);
        let install = Evidence::Output { n: 2, output: NodeOutput::Install { index: 2 } };

        let installed = started().event(2, "deliver", &[install]);
        assert!(is_installed(&installed));

        let restarted = installed.step(2, "boot", &[1, 1], 2);
        assert!(!is_installed(&restarted));
    }

    #[test]
    fn a_lower_label_depends_on_whether_its_entry_opens_a_term() {
        let trace = started().step(1, "deliver", &[1, 2, 2], 0);
        let at = |index: u64| trace.holds(Circumstance::OpensTerm, &[1], &[index]);

        assert!(at(2));
        assert!(!at(3));
    }

    #[test]
    fn a_missing_snapshot_depends_on_whether_the_state_machine_lags() {
        let with_applied = |applied: u64| {
            let trace = started().step(1, "apply-done", &[1, 1], applied);
            trace.holds(Circumstance::Unapplied, &[1], &[])
        };

        assert!(with_applied(1));
        assert!(!with_applied(2));
    }

    #[test]
    fn a_lost_quorum_depends_on_whether_every_voter_knows_its_role() {
        let known_to_n2 = |voters: &[u64]| {
            let trace = Trace::default().boot_with_voters(1, &[1, 2]).boot_with_voters(2, voters);
            trace.holds(Circumstance::UninformedVoter, &[1], &[])
        };

        assert!(known_to_n2(&[1]));
        assert!(!known_to_n2(&[1, 2]));
    }
}
