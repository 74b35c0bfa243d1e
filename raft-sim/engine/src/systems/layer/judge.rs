//! Checks the rules of the state machine layer that need events from several nodes.
//!
//! The checker compares the effects of state machines with each other and with what clients
//! observe. Liveness (watches fire, abandoned sessions end) is checked after the faults are healed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::{LogIndex, NodeId, rsm::SessionId};

use super::{Deed, News, WatchName};
use crate::{
    embed::Report,
    oracle::{Check, Defect, Rule, broken, coverage::Point},
    subject::{About, Details, Topic},
};

/// Returns the report of a check of `rule` at `node`, which has failed if there is a `problem`.
fn checked(rule: Rule, node: NodeId, problem: Option<Details>) -> Report {
    let check = match problem {
        None => Ok(()),
        Some(details) if rule == Rule::StateMachineRuns => {
            Defect::StateMachineStopped.at(node, details)
        }
        Some(details) => broken(rule, "layer", node, details),
    };
    Report::Checked(rule, check)
}

/// The digest of the replicated state at one index, and the first node that reported it.
#[derive(Clone, Copy, Debug)]
struct ReportedState {
    digest: u64,
    node: NodeId,
}

#[derive(Debug)]
struct ActiveWatch {
    key: Bytes,
    /// The index of the state that the watch initially read.
    since: LogIndex,
}

/// The checker's state for one run.
#[derive(Debug, Default)]
pub(super) struct Judge {
    states: BTreeMap<LogIndex, ReportedState>,
    /// Each change of a key, with the index of its entry.
    changes: BTreeSet<(Bytes, LogIndex)>,
    /// The indexes of the entries that set the session limits.
    limits: BTreeSet<LogIndex>,
    /// The index at which each session ended. Such a session stays in `opened` and `abandoned`.
    ended: BTreeMap<SessionId, LogIndex>,
    /// The sessions that clients have opened, each with its client's node.
    opened: BTreeMap<SessionId, NodeId>,
    /// The sessions that their clients have given up or lost in a crash.
    abandoned: BTreeSet<SessionId>,
    watches: BTreeMap<(NodeId, WatchName), ActiveWatch>,
}

impl Judge {
    /// Records an event from `node`, and returns the results of the checks that the event triggers.
    pub(super) fn observe(&mut self, node: NodeId, news: News) -> Vec<Report> {
        match news {
            News::Did(Deed::Changed { key, index }) => {
                self.changes.insert((key, index));
            }
            News::Did(Deed::Ended { session, index }) => {
                let first = *self.ended.entry(session).or_insert(index);
                let details = || {
                    format!("{session} ends at {index} on {node}, and at {first} elsewhere")
                        .about(&[&session, &node, &index, &first])
                };
                return vec![checked(Rule::Sessions, node, (first != index).then(details))];
            }
            News::State { index, digest, owners } => {
                return self.compare(node, index, digest, &owners);
            }
            News::Installed(from, index) => {
                return self.installed(from, index).into_iter().map(Report::Met).collect();
            }
            News::LimitsSet(index) => {
                self.limits.insert(index);
            }
            News::Opened(session) => {
                self.opened.insert(session, node);
            }
            News::Left(session) => {
                self.abandoned.insert(session);
            }
            News::Missing { session, index } => {
                let has_ended = self.has_ended_by(session, index);
                let details = || {
                    format!("the key of {session}, which is live, is gone at {index}")
                        .about(&[&session, &index])
                };
                return vec![checked(Rule::EphemeralKeys, node, (!has_ended).then(details))];
            }
            News::Armed { watch, key, since } => {
                self.watches.insert((node, watch), ActiveWatch { key, since });
            }
            News::Disarmed(watch) => {
                self.watches.remove(&(node, watch));
            }
            News::Fired { watch, changed_at } => return self.on_fired(node, watch, changed_at),
            News::Broken { rule, how } => {
                return vec![checked(rule, node, Some(Details::quote(how)))];
            }
            News::Answered(..) | News::Met(_) | News::Did(Deed::Ran { .. }) => {}
        }
        Vec::new()
    }

    /// Ends a watch, and checks that its key has changed at `changed_at` if the event claims that.
    fn on_fired(
        &mut self,
        node: NodeId,
        watch: WatchName,
        changed_at: Option<LogIndex>,
    ) -> Vec<Report> {
        let Some(ActiveWatch { key, since }) = self.watches.remove(&(node, watch)) else {
            return Vec::new();
        };
        let Some(index) = changed_at else { return vec![checked(Rule::Watches, node, None)] };

        let is_valid = index > since && self.changes.contains(&(key, index));
        let details = || {
            format!("a watch since {since} fires for {index}, which changed nothing")
                .about(&[&since, &index])
        };
        vec![checked(Rule::Watches, node, (!is_valid).then(details))]
    }

    fn has_ended_by(&self, session: SessionId, index: LogIndex) -> bool {
        self.ended.get(&session).is_some_and(|ended_at| *ended_at <= index)
    }

    fn compare(
        &mut self,
        node: NodeId,
        index: LogIndex,
        digest: u64,
        owners: &[SessionId],
    ) -> Vec<Report> {
        let ReportedState { digest: known, node: first } =
            *self.states.entry(index).or_insert(ReportedState { digest, node });
        let difference = (known != digest).then(|| {
            let text =
                format!("the state of {node} at {index} is another one than that of {first}");
            text.about(&[&node, &first, &index, &Topic::Session])
        });

        let ended_owner = owners.iter().find(|owner| self.has_ended_by(**owner, index));
        let leaked_key = ended_owner.map(|owner| {
            format!("{node} has a key of {owner} at {index}, which is over")
                .about(&[&node, owner, &index])
        });

        vec![
            checked(Rule::ApplyOnceInOrder, node, difference),
            checked(Rule::EphemeralKeys, node, leaked_key),
        ]
    }

    /// Returns the coverage points reached when a snapshot advances a node from `from` to `index`.
    fn installed(&self, from: LogIndex, index: LogIndex) -> Vec<Point> {
        let carried =
            |session: &SessionId| session.0 <= index.0 && !self.has_ended_by(*session, index);

        let mut points = Vec::new();
        if self.opened.keys().any(carried) {
            points.push(Point::SnapshotWithSessions);
        }
        if from < index && self.limits.range(from.next()..=index).next().is_some() {
            points.push(Point::LimitsBySnapshot);
        }
        points
    }

    /// Drops the watches of a crashed node's clients, and marks their sessions as abandoned.
    pub(super) fn crashed(&mut self, node: NodeId) {
        self.watches.retain(|(at, _), _| *at != node);
        let own = self.opened.iter().filter(|(_, at)| **at == node);
        self.abandoned.extend(own.map(|(session, _)| *session));
    }

    /// Checks that no watch has yet to fire, and that no abandoned session has yet to end.
    pub(super) fn check_goals(&self) -> Check {
        for ((node, _), ActiveWatch { key, since }) in &self.watches {
            let later = (key.clone(), since.next())..=(key.clone(), LogIndex(u64::MAX));
            if let Some((_, index)) = self.changes.range(later).next() {
                let details = format!("{node} has a watch since {since} that {index} did not fire")
                    .about(&[node, since, index]);
                return broken(Rule::Watches, "watch-never-fires", *node, details);
            }
        }

        let alive = self.abandoned.iter().find(|session| !self.ended.contains_key(session));
        alive.map_or(Ok(()), |alive| {
            let text = format!("the client of {alive} is gone, and it does not end");
            broken(Rule::Sessions, "session-never-ends", None, text.about(&[alive]))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);
    const WATCH: WatchName = WatchName(1, 1);
    const SESSION: SessionId = SessionId(3);

    fn broken(checker: &mut Judge, node: u64, news: News) -> Vec<Rule> {
        let rule_of = |report| match report {
            Report::Checked(_, Err(broken)) => Some(broken.rule),
            _ => None,
        };
        checker.observe(NodeId(node), news).into_iter().filter_map(rule_of).collect()
    }

    fn unmet_rule(checker: &Judge) -> Option<Rule> {
        checker.check_goals().err().map(|broken| broken.rule)
    }

    fn ended(index: u64) -> News {
        News::Did(Deed::Ended { session: SESSION, index: LogIndex(index) })
    }

    fn fired(index: u64) -> News {
        News::Fired { watch: WATCH, changed_at: Some(LogIndex(index)) }
    }

    fn changed(index: u64) -> News {
        News::Did(Deed::Changed { key: Bytes::from_static(b"x"), index: LogIndex(index) })
    }

    fn armed(since: u64) -> News {
        News::Armed { watch: WATCH, key: Bytes::from_static(b"x"), since: LogIndex(since) }
    }

    #[test]
    fn a_state_machine_that_stops_breaks_a_rule_of_its_own() {
        let stop = News::Broken { rule: Rule::StateMachineRuns, how: "a gap".to_owned() };
        assert_eq!(broken(&mut Judge::default(), 1, stop), [Rule::StateMachineRuns]);
    }

    #[test]
    fn states_agree_at_equal_indexes() {
        let mut checker = Judge::default();
        let state = |digest| News::State { index: LogIndex(5), digest, owners: Vec::new() };
        assert_eq!(broken(&mut checker, 1, state(7)), []);
        assert_eq!(broken(&mut checker, 2, state(7)), []);
        assert_eq!(broken(&mut checker, 3, state(8)), [Rule::ApplyOnceInOrder]);
    }

    #[test]
    fn the_session_of_a_crashed_client_must_end() {
        let mut checker = Judge::default();
        checker.observe(NODE, News::Opened(SESSION));
        checker.crashed(NODE);
        assert_eq!(unmet_rule(&checker), Some(Rule::Sessions));

        assert_eq!(broken(&mut checker, 1, ended(5)), []);
        assert_eq!(unmet_rule(&checker), None);
    }

    #[test]
    fn a_session_ends_at_the_same_index_on_all_nodes() {
        let mut checker = Judge::default();
        checker.observe(NODE, ended(5));
        assert_eq!(broken(&mut checker, 2, ended(6)), [Rule::Sessions]);
    }

    #[test]
    fn an_ephemeral_key_exists_exactly_until_its_session_ends() {
        let mut checker = Judge::default();
        let missing = |index| News::Missing { session: SESSION, index: LogIndex(index) };
        assert_eq!(broken(&mut checker, 1, missing(4)), [Rule::EphemeralKeys]);

        checker.observe(NODE, ended(5));
        assert_eq!(broken(&mut checker, 1, missing(5)), []);

        let kept = News::State { index: LogIndex(6), digest: 1, owners: vec![SESSION] };
        assert_eq!(broken(&mut checker, 1, kept), [Rule::EphemeralKeys]);
    }

    #[test]
    fn a_watch_must_fire_after_a_later_change() {
        let mut checker = Judge::default();
        checker.observe(NODE, changed(4));
        checker.observe(NODE, armed(4));
        assert_eq!(unmet_rule(&checker), None, "the watch has read that change");

        checker.observe(NODE, changed(6));
        assert_eq!(unmet_rule(&checker), Some(Rule::Watches));

        assert_eq!(broken(&mut checker, 1, fired(6)), []);
        assert_eq!(unmet_rule(&checker), None);
    }

    #[test]
    fn a_watch_may_fire_only_for_a_later_change() {
        let mut checker = Judge::default();
        checker.observe(NODE, changed(4));
        checker.observe(NODE, changed(6));

        for (at, is_valid) in [(6, true), (4, false), (7, false)] {
            checker.observe(NODE, armed(4));
            let violated = broken(&mut checker, 1, fired(at));
            assert_eq!(violated.is_empty(), is_valid, "{at}");
        }
    }

    #[test]
    fn snapshots_carry_sessions_and_limits() {
        let mut checker = Judge::default();
        checker.observe(NODE, News::Opened(SESSION));
        checker.observe(NODE, News::LimitsSet(LogIndex(4)));

        let installed = |from, index| checker.installed(LogIndex(from), LogIndex(index));
        assert_eq!(installed(0, 2), []);
        assert_eq!(installed(0, 3), [Point::SnapshotWithSessions]);
        assert_eq!(installed(0, 4), [Point::SnapshotWithSessions, Point::LimitsBySnapshot]);
        assert_eq!(installed(4, 9), [Point::SnapshotWithSessions]);
    }
}
