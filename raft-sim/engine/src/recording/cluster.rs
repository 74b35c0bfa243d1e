//! Merges the recordings of all nodes in time order and feeds them to the oracles and the trace.
//!
//! Recordings share only the wall clock, which differs slightly between hosts. A received message
//! is therefore held back until its sender has sent it. The run starts when all nodes are being
//! recorded. The contents of entries committed before that are unknown, so they are treated as the
//! state with which the group was bootstrapped.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    path::PathBuf,
};

use raft_core::{
    Envelope, Input, LogIndex, Message, NodeId, Output,
    driver::{NodeState, Step, recording::Checkpoint},
};

use super::{
    Imported,
    files::{NodeRecording, find},
    node::{NextStep, RecordedNode},
};
use crate::{
    error::CliError,
    evidence::Evidence,
    oracle::{About, Observation, OracleLevel, OracleSetup, Oracles, Rule, RuleSet},
    outcome::{FatesMet, RunOutcome, RunStats, Verdict},
    process::{Claim, MessageLabel, Promises},
    schedule::{
        Fault, Schedule, TimedFault,
        check::{ELECTION_MIN_NS, VOTERS_MAX},
        swarm,
    },
    tape::{Disk, Reporter, unknown},
    units::Ns,
    world::observe::Watch,
};

/// The number that represents a fault in digests.
const FAULT_EVENT_CODE: u64 = 9;
/// The maximum assumed clock skew between hosts, in nanoseconds.
const CLOCK_SKEW_MAX_NS: Ns = 100_000_000;
/// The longest time by which the receipt of a message may seem to precede its sending. This exceeds the
/// skew, because a process can be paused between reading its clock and reading a message.
const RECEIPT_LEAD_MAX_NS: Ns = 10_000_000_000;
/// The rules that are disabled if the recordings start in the middle of the group's history.
const NEED_FULL_HISTORY: [Rule; 5] = [
    Rule::TermRespected,
    Rule::LeaderHoldsDurableQuorum,
    Rule::OnlyVotersCount,
    Rule::LeaseBound,
    Rule::LeaderCompleteness,
];
/// The rules that are disabled if some voter has no recording.
const NEED_ALL_VOTERS: [Rule; 6] = [
    Rule::TermRespected,
    Rule::LeaderHoldsDurableQuorum,
    Rule::OnlyVotersCount,
    // Only the leader's recording shows that it released the voters from their promises.
    Rule::LeaseBound,
    Rule::LeaderCompleteness,
    Rule::CommittedDurable,
];

/// The rules that compare a node's entries with what the sender of a message had.
const NEED_LAST_STEPS: [Rule; 3] =
    [Rule::CommittedDurable, Rule::PersistBeforeSend, Rule::OnlyVotersCount];

/// The key of a message: its sender, its receiver, and its kind, term, index range, round and commit index.
type MessageKey = (NodeId, NodeId, [u64; 6]);

struct Cluster {
    nodes: Vec<RecordedNode>,
    watch: Watch,
    /// The Unix time at which the run starts, in nanoseconds.
    start: u64,
    reporter: Reporter,
    /// The end of the last snapshot that covers entries which no recorded node had committed.
    unrecorded: LogIndex,
    /// The highest index in a message that a node has sent after the end of its recording.
    unrecorded_messages: Option<LogIndex>,
    /// The number of messages with each key that were sent but not yet received.
    in_flight: BTreeMap<MessageKey, u64>,
    kills: Vec<TimedFault>,
    /// The voters that have no recording.
    missing: BTreeSet<NodeId>,
}

/// The parts that a merge has found to be missing from the recordings.
struct Gaps {
    /// See [`Cluster::unrecorded`].
    entries: LogIndex,
    /// The rule that seems broken only because a killed node had not recorded its last steps.
    uncheckable: Option<Rule>,
}

/// Merges the recordings into one run. If they turn out to have gaps, merges again without the rules
/// that need the missing parts.
pub(super) fn join(
    paths: &[PathBuf],
    without: RuleSet,
    level: OracleLevel,
) -> Result<Imported, CliError> {
    let (imported, gaps) = join_all(find(paths)?, without, level, LogIndex::ZERO)?;
    if let Some(rule) = gaps.uncheckable {
        let mut imported = join(paths, without.with(&[rule]), level)?;
        imported.uncheckable.push(rule);
        return Ok(imported);
    }
    if imported.missing.is_empty() || level == OracleLevel::None {
        return Ok(imported);
    }

    // A violation ends a merge, so only a merge without checks sees every snapshot.
    let (_, gaps) = join_all(find(paths)?, without, OracleLevel::None, LogIndex::ZERO)?;
    let (imported, _) =
        join_all(find(paths)?, without.with(&NEED_ALL_VOTERS), level, gaps.entries)?;
    Ok(imported)
}

/// Merges `recordings` without comparing the entries up to `unrecorded`.
fn join_all(
    recordings: Vec<NodeRecording>,
    without: RuleSet,
    level: OracleLevel,
    unrecorded: LogIndex,
) -> Result<(Imported, Gaps), CliError> {
    // A node that starts with an empty disk has no unrecorded history, so it does not delay the
    // start.
    let first_parts = recordings.iter().map(|recording| &recording.parts[0]);
    let history_end = first_parts.clone().filter(|part| !part.blank).map(|part| part.unix_ns).max();
    let earliest = first_parts.map(|part| part.unix_ns).min();

    let nodes = recordings
        .into_iter()
        .map(|recording| RecordedNode::open(recording, history_end.unwrap_or_default()));
    let nodes = nodes.collect::<Result<Vec<RecordedNode>, _>>()?;
    let inherited_upto = nodes.iter().map(|recorded| recorded.replica.state.commit).max();
    let inherited_upto = inherited_upto.unwrap_or_default().max(unrecorded);

    let without = if history_end.is_some() { without.with(&NEED_FULL_HISTORY) } else { without };
    let ids: Vec<NodeId> = nodes.iter().map(RecordedNode::id).collect();
    let known = nodes.iter().map(|recorded| recorded.replica.state.configuration.voters());
    let voters = known.filter(|voters| !voters.is_empty()).last().unwrap_or(&ids).to_vec();
    let promises = Promises { bounded: false, linearizable_reads: false, ..Promises::ALL };
    let disabled = Vec::from_iter(without.iter());
    let setup = OracleSetup {
        voters: &voters,
        promises,
        without: &disabled,
        level,
        clock_error_ppm: 1_000,
    };

    let mut cluster = Cluster {
        nodes,
        watch: Watch::new(Oracles::new(setup).with_step_rules(), true),
        start: history_end.or(earliest).unwrap_or_default(),
        reporter: Reporter::new(inherited_upto),
        unrecorded: LogIndex::ZERO,
        unrecorded_messages: None,
        in_flight: BTreeMap::new(),
        kills: Vec::new(),
        missing: BTreeSet::new(),
    };
    cluster.watch.see(Observation::Founded { ids: &unknown(inherited_upto), machine: 0 });
    cluster.run(history_end.is_some())?;

    let gaps = Gaps { entries: cluster.unrecorded, uncheckable: cluster.uncheckable_rule() };
    Ok((cluster.outcome(&voters, without), gaps))
}

impl Cluster {
    /// Reports all items in time order. If `has_past` is set, the nodes are already running when
    /// the run starts.
    fn run(&mut self, has_past: bool) -> Result<(), CliError> {
        let mut awaits_boot = vec![!has_past; self.nodes.len()];
        if has_past {
            for n in 0..self.nodes.len() {
                if self.nodes[n].peek().is_none_or(|(_, next)| !matches!(next, NextStep::Start(_)))
                {
                    self.report_boot(n, self.start);
                }
            }
        }

        while let Some((n, unix)) = self.next_node() {
            if self.watch.violation.is_some() {
                break;
            }
            if awaits_boot[n] {
                awaits_boot[n] = false;
                self.report_boot(n, unix);
            }

            match self.nodes[n].take() {
                Some(NextStep::Turn(step)) => {
                    if let Some(Input::Receive(message)) = &step.input {
                        self.on_receipt(message);
                    }
                    self.report(n, unix, &step);
                }
                Some(NextStep::End(next)) => self.end(n, next),
                Some(NextStep::Start(checkpoint)) => {
                    let disk = self.reporter.disk_at(&self.watch, &checkpoint);
                    self.nodes[n].restart(&checkpoint, disk);
                    self.report_boot(n, unix);
                }
                None => {}
            }
            self.nodes[n].advance()?;
        }
        Ok(())
    }

    /// Returns the node whose item comes next, and the item's Unix time.
    fn next_node(&self) -> Option<(usize, u64)> {
        let times = self.nodes.iter().enumerate();
        let mut times: Vec<(u64, usize)> =
            times.filter_map(|(n, recorded)| Some((recorded.peek()?.0, n))).collect();
        times.sort_unstable();

        let ready = times.iter().find(|(at, n)| !self.is_early(*at, *n));
        let ready = ready.or_else(|| times.iter().find(|(_, n)| self.awaits_extra_heartbeat(*n)));
        ready.or(times.first()).map(|(at, n)| (*n, *at))
    }

    /// Returns whether node `n` is about to receive a heartbeat that its leader could send now.
    /// `raft-runtime` adds such heartbeats to those of the node, so no recording shows them as sent.
    fn awaits_extra_heartbeat(&self, n: usize) -> bool {
        let Some(envelope) = self.nodes[n].next_message() else { return false };
        let Message::AppendEntries(append) = &envelope.message else { return false };

        let could_send = |node: &NodeState| {
            node.id == envelope.from && node.term >= envelope.term && node.commit >= append.commit
        };
        append.entries.is_empty()
            && self.nodes.iter().any(|recorded| could_send(&recorded.replica.state))
    }

    /// Returns whether node `n` is about to receive a message that its sender may not have sent
    /// yet.
    fn is_early(&self, at: u64, n: usize) -> bool {
        let Some(message) = self.nodes[n].next_message() else { return false };
        if self.in_flight.contains_key(&message_key(message)) {
            return false;
        }

        let sender = self.nodes.iter().find(|sender| sender.id() == message.from);
        let Some((then, next)) = sender.and_then(RecordedNode::peek) else { return false };

        // Most messages of a sender that is down count as its last, unrecorded ones.
        if let NextStep::End(restart) | NextStep::Start(restart) = next
            && !is_vote_after(message, restart)
        {
            return false;
        }

        // A long wait for a message that no recording shows as sent would distort the times.
        let may_predate_run = at < self.start.saturating_add(CLOCK_SKEW_MAX_NS);
        let may_be_unrecorded = may_predate_run || self.awaits_extra_heartbeat(n);
        let lead_max_ns = if may_be_unrecorded { CLOCK_SKEW_MAX_NS } else { RECEIPT_LEAD_MAX_NS };
        then < at.saturating_add(lead_max_ns)
    }

    /// Reports the boot of node `n`, either for a real start or for a node that is already running
    /// when the run starts.
    fn report_boot(&mut self, n: usize, unix: u64) {
        self.advance_time(unix);
        let recorded = &mut self.nodes[n];
        recorded.summary.starts += 1;
        self.reporter.boot(&mut self.watch, &mut recorded.replica);
    }

    /// Reports the end of a process as a crash. The disk contents at its next start show what
    /// survived.
    fn end(&mut self, n: usize, next: Box<Checkpoint>) {
        let found = self.reporter.disk_at(&self.watch, &next);
        let node = self.nodes[n].id();
        let ended = self.watch.now.saturating_add(self.start);
        let down = next.unix_ns.saturating_sub(ended);
        let fault = Fault::Kill { node: node.0, down_ns: down, again_after_ns: 0 };

        self.advance_time(ended);
        self.watch.begin(FAULT_EVENT_CODE, "fault", node.0);
        self.watch.field("fault", || raft_json::to_value(&fault).unwrap_or_default());
        self.watch.note(|| Evidence::Down { n: node.0, has_lost_writes: false });
        self.kills.push(TimedFault { id: self.kills.len() as u64, at_ns: self.watch.now, fault });

        // Losing state that was reported as durable is a violation, because other nodes may rely on
        // it.
        if let Some(loss) = describe_loss(&self.nodes[n].replica.disk, &found) {
            let reason = format!("{node} {loss}");
            self.watch.note(|| reason.clone().about(&[&node]));
            let rule = Rule::PersistBeforeSend;
            self.watch.see(Observation::Judged { rule, node: Some(node), broken: Some(&reason) });
        }

        self.watch.see(Observation::Crashed {
            node,
            hard: found.hard,
            log: &found.ids,
            writes_lost: 0,
            power_loss: false,
        });
        self.watch.end();
        self.nodes[n].await_start(next);
    }

    fn advance_time(&mut self, unix: u64) {
        self.watch.now = self.watch.now.max(unix.saturating_sub(self.start));
    }

    /// Takes `message` out of those in flight, or notes that no recording shows it as sent.
    fn on_receipt(&mut self, message: &Envelope) {
        if let Entry::Occupied(mut count) = self.in_flight.entry(message_key(message)) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        } else if self.has_ended(message.from) {
            // The message was sent after the last step in the sender's recording.
            let label = MessageLabel::from(message);
            let index = if let Claim::Match(index) = label.claim { index } else { label.last };
            self.unrecorded_messages = self.unrecorded_messages.max(Some(index));
        }
    }

    /// Reports one step of node `n`, and keeps track of the messages that it sends.
    fn report(&mut self, n: usize, unix: u64, step: &Step) {
        let node = &step.state;
        let unrecorded =
            |voter: &&NodeId| self.nodes.iter().all(|recorded| recorded.id() != **voter);
        self.missing.extend(node.configuration.voters().iter().filter(unrecorded));
        if node.base.index > self.watch.oracles.committed() {
            self.unrecorded = node.base.index;
        }

        for output in &step.outputs {
            if let Output::Send(message) = output {
                *self.in_flight.entry(message_key(message)).or_default() += 1;
            }
        }

        let at = unix.saturating_sub(self.start);
        self.reporter.step(&mut self.watch, &mut self.nodes[n].replica, at, step);
    }

    /// Returns whether the recording of the latest process of `node` has no further steps.
    fn has_ended(&self, node: NodeId) -> bool {
        let recorded = self.nodes.iter().find(|recorded| recorded.id() == node);
        recorded.is_some_and(|recorded| !matches!(recorded.peek(), Some((_, NextStep::Turn(_)))))
    }

    fn uncheckable_rule(&self) -> Option<Rule> {
        let broken =
            self.watch.broken.as_ref().filter(|broken| NEED_LAST_STEPS.contains(&broken.rule))?;
        let index = broken.subject.entries.last()?;
        self.unrecorded_messages.is_some_and(|last| *index <= last.0).then_some(broken.rule)
    }

    fn outcome(mut self, voters: &[NodeId], without: RuleSet) -> Imported {
        self.watch.close();
        let watch = &mut self.watch;
        let stats = RunStats {
            events: watch.events,
            terms: watch.oracles.terms(),
            virtual_ns: watch.now,
            checks: watch.oracles.checks().to_vec(),
            ..RunStats::empty()
        };

        let verdict = watch.violation.take().map_or(Verdict::Clean, Verdict::Violation);
        let outcome = RunOutcome {
            verdict,
            digest: watch.digest.value(),
            stats,
            materialised: None,
            fates: FatesMet::default(),
            checkpoints: core::mem::take(&mut watch.checkpoints),
            trace: watch.take_trace(),
            history: Vec::new(),
        };

        let timeout =
            self.nodes.first().map_or(0, |recorded| recorded.replica.state.options.election_min_ns);
        let schedule = placeholder_schedule(voters.len(), timeout, self.kills);
        let nodes = self.nodes.into_iter().map(|recorded| recorded.summary).collect();
        let missing = self.missing.into_iter().collect();
        Imported { nodes, missing, schedule, outcome, without, uncheckable: Vec::new() }
    }
}

fn message_key(envelope: &Envelope) -> MessageKey {
    let MessageLabel { kind, term, first, last, round, .. } = MessageLabel::from(envelope);
    // Otherwise a heartbeat that was never delivered would pass for a later one of the same round.
    let commit = match &envelope.message {
        Message::AppendEntries(append) => append.commit,
        _ => LogIndex::ZERO,
    };
    (envelope.from, envelope.to, [u64::from(kind.0), term.0, first.0, last.0, round, commit.0])
}

/// Returns whether `envelope` grants a vote that its sender had not yet persisted at its `restart`.
fn is_vote_after(envelope: &Envelope, restart: &Checkpoint) -> bool {
    let is_granted = matches!(&envelope.message, Message::VoteReply(reply) if reply.granted);
    let hard = &restart.hard_state;
    let has_voted =
        hard.term > envelope.term || (hard.term == envelope.term && hard.vote.is_some());
    is_granted && !has_voted
}

/// Describes the entries, term or vote that were durable in `durable` but are missing from `found`. A
/// log that is a strict prefix of the old one has lost entries, because a node truncates only when
/// it writes a replacement.
fn describe_loss(durable: &Disk, found: &Disk) -> Option<String> {
    let old_last = durable.last();
    let new_last = found.last();
    if new_last < old_last && durable.ids.starts_with(&found.ids) {
        return Some(format!(
            "lost persisted entries: its disk acknowledged the log up to index {old_last}, but the \
             log ends at index {new_last} after a restart"
        ));
    }

    let old = durable.hard;
    let new = found.hard;
    let has_lost_vote = new.term == old.term && old.vote.is_some() && new.vote != old.vote;
    (new.term < old.term || has_lost_vote).then(|| {
        format!(
            "lost its persisted term or vote: its disk acknowledged term {} and {}, but holds \
             term {} and {} after a restart",
            old.term,
            durable.describe_vote(),
            new.term,
            found.describe_vote()
        )
    })
}

/// Builds a placeholder schedule with the number of voters and the observed crashes, because traces
/// and explanations need a schedule.
fn placeholder_schedule(voters: usize, election_ns: Ns, mut kills: Vec<TimedFault>) -> Schedule {
    // The `calm` profile always exists.
    let mut plan = swarm::plan("calm", 0).unwrap_or_else(|error| unreachable!("{error}"));
    plan.voters = voters.clamp(1, VOTERS_MAX as usize) as u32;
    plan.knobs.election_ns = election_ns.max(ELECTION_MIN_NS);
    plan.knobs.heartbeat_ns = plan.knobs.heartbeat_ns.min(plan.knobs.election_ns);

    let nodes = u64::from(plan.voters);
    kills.retain(|kill| matches!(kill.fault, Fault::Kill { node, .. } if node <= nodes));
    Schedule {
        token: None,
        drawn: false,
        core: (1..=nodes).collect(),
        drift_ppb: vec![0; plan.voters as usize],
        ops: Vec::new(),
        faults: kills,
        ..swarm::schedule(plan, 0, "recording")
    }
}
