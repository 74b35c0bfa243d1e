//! Checks what a driver tells its clients, by applying the committed log to the user's model.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{
    Accepted, Apply, EntryKind, Issued, LogIndex, LogPosition, NodeId, Output, ReadLevel,
    ReadTicket, driver::LogChange,
};

use super::quoted;
use crate::{
    embed::{model::AnyModel, request::Answer},
    oracle::{About, Check, Checked, Defect, Op, Oracles},
};

/// A request, with the facts of its start that its answer must respect.
#[derive(Clone, Copy)]
pub(in crate::embed) enum Asked {
    Write,
    Read { query: usize, visible: LogIndex, applied: LogIndex },
    Inspect { query: usize, applied: LogIndex },
    Change { operations_done: u64 },
}

/// The known facts about the state machine of the node that replies.
pub(in crate::embed) struct Machine {
    /// The highest index that the state machine may have reached.
    pub(in crate::embed) index_max: LogIndex,
    pub(in crate::embed) loaded: Option<Loaded>,
    pub(in crate::embed) has_leases: bool,
}

/// A snapshot that a state machine has loaded, and that no inspection has confirmed since.
#[derive(Clone)]
pub(in crate::embed) struct Loaded {
    pub(in crate::embed) index: LogIndex,
    /// The words before "the snapshot", such as "installed".
    pub(in crate::embed) how: &'static str,
    /// Sentences about the disk from which the snapshot was read.
    pub(in crate::embed) history: String,
}

#[derive(Default)]
struct Write {
    /// The positions at which leaders have appended the command.
    positions: Vec<LogPosition>,
    /// The index of the command in the committed log, and the model's reply.
    applied: Option<(LogIndex, Vec<u8>)>,
    /// The node that has reported that the command has no effect.
    failed_by: Option<NodeId>,
}

pub(in crate::embed) struct Ledger {
    model: Box<dyn AnyModel>,
    queries: Vec<Vec<u8>>,
    /// The answers to all queries, at first and after each command with its index.
    states: Vec<(LogIndex, Vec<Vec<u8>>)>,
    /// The highest index that any node has been asked to apply.
    applied: LogIndex,
    /// The highest index whose effects a client has seen.
    visible: LogIndex,

    /// The number of requests so far, which is also the id of the latest one.
    requests: u64,
    pending: BTreeMap<u64, (NodeId, Asked)>,
    unknown: u64,
    writes: BTreeMap<u64, Write>,
    by_command: BTreeMap<Vec<u8>, u64>,

    /// The number of requests that had been made when a node accepted each pending read.
    reads: BTreeMap<(NodeId, ReadTicket), u64>,
    /// The requests up to this id began before a read that a node has since confirmed.
    confirmed: u64,
    /// The number of operations that the nodes have reported as successful.
    operations_done: u64,
}

impl Ledger {
    /// Returns an error that describes the mistake if the model cannot be used.
    pub(in crate::embed) fn new(model: Box<dyn AnyModel>) -> Result<Self, String> {
        let queries = model.queries();
        if queries.is_empty() {
            return Err("`Model::queries` returns no query; return at least one".to_owned());
        }

        let initial = queries.iter().map(|query| model.query(query)).collect();
        Ok(Self {
            model,
            queries,
            states: vec![(LogIndex::ZERO, initial)],
            applied: LogIndex::ZERO,
            visible: LogIndex::ZERO,
            requests: 0,
            pending: BTreeMap::new(),
            unknown: 0,
            writes: BTreeMap::new(),
            by_command: BTreeMap::new(),
            reads: BTreeMap::new(),
            confirmed: 0,
            operations_done: 0,
        })
    }

    pub(in crate::embed) const fn queries(&self) -> usize {
        self.queries.len()
    }

    /// Returns the numbers of requests, of those with an unknown outcome, and of committed commands.
    pub(in crate::embed) const fn counts(&self) -> (u64, u64, u64) {
        (self.requests, self.unknown, self.states.len() as u64 - 1)
    }

    fn begin(&mut self, node: NodeId, asked: Asked) -> u64 {
        self.requests += 1;
        self.pending.insert(self.requests, (node, asked));
        self.requests
    }

    /// Returns the id and the command of a new write, or an error if the command is not new.
    pub(in crate::embed) fn begin_write(&mut self, node: NodeId) -> Result<(u64, Bytes), String> {
        let id = self.begin(node, Asked::Write);
        let command = self.model.command(id);
        if let Some(earlier) = self.by_command.insert(command.clone(), id) {
            return Err(format!(
                "`Model::command` returns {} for both {earlier} and {id}; make each command different",
                quoted(&command)
            ));
        }

        self.writes.insert(id, Write::default());
        Ok((id, command.into()))
    }

    /// Returns the id and the query of a new read.
    pub(in crate::embed) fn begin_read(&mut self, node: NodeId, query: usize) -> (u64, Bytes) {
        let asked = Asked::Read { query, visible: self.visible, applied: self.applied };
        (self.begin(node, asked), self.queries[query].clone().into())
    }

    /// Returns the id and the query of an inspection of `node`, which has reported `applied`.
    pub(in crate::embed) fn begin_inspection(
        &mut self,
        node: NodeId,
        query: usize,
        applied: LogIndex,
    ) -> (u64, Bytes) {
        (self.begin(node, Asked::Inspect { query, applied }), self.queries[query].clone().into())
    }

    pub(in crate::embed) fn begin_change(&mut self, node: NodeId) -> u64 {
        self.begin(node, Asked::Change { operations_done: self.operations_done })
    }

    pub(in crate::embed) fn pending(&self, request: u64) -> Option<Asked> {
        self.pending.get(&request).map(|(_, asked)| *asked)
    }

    pub(in crate::embed) fn is_changing_members(&self) -> bool {
        self.pending.values().any(|(_, asked)| matches!(asked, Asked::Change { .. }))
    }

    /// Gives up the requests to `node`, whose process has ended.
    pub(in crate::embed) fn abandon(&mut self, node: NodeId) {
        let before = self.pending.len();
        self.pending.retain(|_, (asked, _)| *asked != node);
        self.unknown += (before - self.pending.len()) as u64;
    }

    /// Checks that every request has been answered.
    pub(in crate::embed) fn check_answered(&self) -> Check {
        let Some((&id, &(node, asked))) = self.pending.first_key_value() else { return Ok(()) };
        let (kind, fate) = match asked {
            Asked::Write => match &self.writes[&id] {
                Write { applied: Some(_), .. } => ("Write", ", whose command has been committed"),
                Write { positions, .. } if positions.is_empty() => {
                    ("Write", ", whose command no node has accepted")
                }
                _ => ("Write", ", whose proposal has not been committed; see `Output::Outcome`"),
            },
            Asked::Read { .. } => ("Read", "; see `Output::ReadReady` and `Output::ReadFailed`"),
            Asked::Inspect { .. } => ("Inspect", ""),
            Asked::Change { .. } => ("Change", "; see `Output::OperationEnded`"),
        };
        let text =
            format!("{node} has not replied to the `Request::{kind}` of operation {id}{fate}");
        Defect::RequestUnanswered.at(node, text.about(&[&node, &Op(id)]))
    }

    /// Follows the result of a step of `node`.
    pub(in crate::embed) fn on_accepted(&mut self, node: NodeId, accepted: &Accepted) {
        match accepted.issued {
            Issued::Read(ticket) => _ = self.reads.insert((node, ticket), self.requests),
            Issued::Unchanged(_) => self.operations_done += 1,
            _ => {}
        }
    }

    /// Follows the entries that a leader has appended.
    pub(in crate::embed) fn on_appended(&mut self, change: &LogChange) {
        for (position, entry) in change.entries.iter().filter(|it| it.1.kind == EntryKind::COMMAND)
        {
            for command in self.model.commands_in(&entry.payload) {
                let write = self.by_command.get(&command).and_then(|id| self.writes.get_mut(id));
                write.into_iter().for_each(|write| write.positions.push(*position));
            }
        }
    }

    pub(in crate::embed) fn on_output(&mut self, node: NodeId, output: &Output) -> Check {
        match output {
            Output::Apply(apply) if apply.last() > self.applied => return self.apply(node, apply),
            Output::ReadReady { ticket, level, .. } if *level != ReadLevel::Local => {
                let requests = self.reads.remove(&(node, *ticket)).unwrap_or(0);
                self.confirmed = self.confirmed.max(requests);
            }
            Output::OperationEnded { result: Ok(_), .. } => self.operations_done += 1,
            _ => {}
        }
        Ok(())
    }

    /// Applies the commands that no node has been given before.
    fn apply(&mut self, node: NodeId, apply: &Apply) -> Check {
        let known = core::mem::replace(&mut self.applied, apply.last());
        for (_, entry) in apply.commands().filter(|(_, entry)| entry.position.index > known) {
            for command in self.model.commands_in(&entry.entry.payload) {
                self.apply_command(node, entry.position.index, &command)?;
            }
        }
        Ok(())
    }

    /// Follows a state machine that has executed `command` at `index`, as others may have before.
    pub(in crate::embed) fn on_ran(
        &mut self,
        node: NodeId,
        index: LogIndex,
        command: &[u8],
    ) -> Check {
        let write = self.by_command.get(command).and_then(|id| self.writes.get(id));
        match write.and_then(|write| write.applied.as_ref()) {
            Some((known, _)) if *known == index => Ok(()),
            _ => self.apply_command(node, index, command),
        }
    }

    fn apply_command(&mut self, node: NodeId, index: LogIndex, command: &[u8]) -> Check {
        let Some(&id) = self.by_command.get(command) else {
            let text = format!(
                "entry {index} holds {}, which no client has sent; if the driver wraps commands or \
                 proposes its own, implement `Model::commands_in`",
                quoted(command)
            );
            return Defect::UnknownCommand.at(node, text.about(&[&node, &index]));
        };

        let reply = self.model.apply(command);
        self.states.push((index, self.queries.iter().map(|it| self.model.query(it)).collect()));

        let write = self.writes.entry(id).or_default();
        if let Some((first, _)) = write.applied.replace((index, reply)) {
            let text = format!("the command of operation {id} is committed at {first} and {index}");
            return Defect::WriteAppliedTwice.at(node, text.about(&[&Op(id), &first, &index]));
        }
        write.failed_by.map_or(Ok(()), |node| wrongly_failed(node, id, "has now been committed"))
    }

    /// Checks the `answer` of `node` to the request `id`. Returns `None` if there is nothing to check.
    pub(in crate::embed) fn on_answer(
        &mut self,
        id: u64,
        answer: &Answer,
        machine: &Machine,
        oracles: &Oracles,
    ) -> Option<Checked> {
        let (node, asked) = self.pending.remove(&id)?;
        Some(match (asked, answer) {
            (Asked::Write, Answer::Done(reply)) => {
                (Defect::WriteNotApplied, self.check_success(node, id, reply))
            }
            (Asked::Write, Answer::NoEffect) => {
                (Defect::FailedWriteApplied, self.check_failure(node, id, oracles))
            }
            (Asked::Read { query, visible, applied }, Answer::Done(found)) => {
                // A driver may also read through the log, or rely on its lease.
                let is_confirmed = id <= self.confirmed || self.applied > applied;
                let check = self.check_read(node, id, query, visible, found);
                let check = check.and_then(|()| {
                    if is_confirmed || machine.has_leases { Ok(()) } else { unconfirmed(node, id) }
                });
                (Defect::UnconfirmedRead, check)
            }
            (Asked::Inspect { query, applied }, Answer::Done(found)) => {
                (Defect::ReplicasDiffer, self.check_state(node, query, applied, machine, found))
            }
            (Asked::Change { operations_done }, Answer::Done(_)) => {
                let text = format!(
                    "{node} reports a success for operation {id}, although no node has emitted \
                     `OperationEnded` with a success since"
                );
                let is_early = operations_done == self.operations_done;
                Defect::ChangeMisreported
                    .check(node, is_early.then(|| text.about(&[&node, &Op(id)])))
            }
            (_, Answer::Unknown) => {
                self.unknown += 1;
                return None;
            }
            (_, Answer::NoEffect) => return None,
        })
    }

    fn check_success(&mut self, node: NodeId, id: u64, reply: &[u8]) -> Check {
        let write = &self.writes[&id];
        let Some((index, expected)) = &write.applied else {
            let fate = match write.positions.last() {
                Some(position) if position.index <= self.applied => format!(
                    "another entry was committed at its index {}; match replies by ticket",
                    position.index
                ),
                _ => "it is not committed; reply when `Apply` has the command".to_owned(),
            };
            let text =
                format!("{node} reports a success for the write of operation {id}, but {fate}");
            return Defect::WriteNotApplied.at(node, text.about(&[&node, &Op(id)]));
        };

        self.visible = self.visible.max(*index);
        if reply == expected {
            return Ok(());
        }
        let text = format!(
            "{node} replies {} to the write of operation {id} at index {index}, but the model \
             replies {}",
            quoted(reply),
            quoted(expected)
        );
        Defect::WrongResult.at(node, text.about(&[&node, &Op(id), index]))
    }

    fn check_failure(&mut self, node: NodeId, id: u64, oracles: &Oracles) -> Check {
        let write = self.writes.entry(id).or_default();
        write.failed_by = Some(node);

        let can_commit = |position: &LogPosition| {
            let committed = oracles.committed_ids(position.index.min(oracles.committed()));
            committed.last().is_none_or(|last| {
                let is_before = last.position.index < position.index;
                last.position == *position || is_before && last.position.term <= position.term
            })
        };
        if write.applied.is_some() {
            wrongly_failed(node, id, "has been committed")
        } else if write.positions.iter().any(can_commit) {
            wrongly_failed(node, id, "is in a log and can still be committed")
        } else {
            Ok(())
        }
    }

    /// Returns the lowest index from `low` to `high` at which `query` has the answer `found`.
    fn index_of(
        &self,
        query: usize,
        found: &[u8],
        (low, high): (LogIndex, LogIndex),
    ) -> Option<LogIndex> {
        let first = self.states.partition_point(|(index, _)| *index <= low) - 1;
        let mut states =
            self.states[first..].iter().take_while(|(index, _)| *index <= high.max(low));
        states.find(|(_, answers)| answers[query] == found).map(|(index, _)| *index)
    }

    /// Describes the answer `found`, and the answer to `query` at `index`.
    fn compare(&self, query: usize, found: &[u8], index: LogIndex) -> String {
        let at = self.states.partition_point(|(other, _)| *other <= index) - 1;
        let origin = match self.index_of(query, found, (LogIndex::ZERO, self.applied)) {
            None => "which no state of the committed log gives".to_owned(),
            Some(LogIndex::ZERO) => "as in the initial state".to_owned(),
            Some(index) => format!("as at index {index}"),
        };
        format!(
            "the query {} returns {}, {origin}, but the answer at index {index} is {}",
            quoted(&self.queries[query]),
            quoted(found),
            quoted(&self.states[at].1[query])
        )
    }

    fn check_read(
        &mut self,
        node: NodeId,
        id: u64,
        query: usize,
        visible: LogIndex,
        found: &[u8],
    ) -> Check {
        if let Some(index) = self.index_of(query, found, (visible, self.applied)) {
            self.visible = self.visible.max(index);
            return Ok(());
        }

        let is_old = self.index_of(query, found, (LogIndex::ZERO, visible)).is_some();
        let text = format!(
            "a client had seen index {visible} before the read of operation {id} began, but at \
             {node} {}",
            self.compare(query, found, visible)
        );
        let defect = if is_old { Defect::StaleRead } else { Defect::WrongResult };
        defect.at(node, text.about(&[&node, &Op(id), &visible]))
    }

    fn check_state(
        &self,
        node: NodeId,
        query: usize,
        applied: LogIndex,
        machine: &Machine,
        found: &[u8],
    ) -> Check {
        if self.index_of(query, found, (applied, machine.index_max)).is_some() {
            return Ok(());
        }

        let seen = self.compare(query, found, applied);
        let (defect, text) = match &machine.loaded {
            Some(Loaded { index, how, history }) => {
                let since = match machine.index_max {
                    last if last > *index => format!(" and been given the entries up to {last}"),
                    _ => String::new(),
                };
                let text =
                    format!("{node} has {how} the snapshot at index {index}{since}, and {seen}");
                (Defect::SnapshotsDiffer, text + history)
            }
            None => {
                let text = format!("{node} has reported index {applied} as applied, and {seen}");
                (Defect::ReplicasDiffer, text)
            }
        };
        defect.at(node, text.about(&[&node, &applied]))
    }
}

fn wrongly_failed(node: NodeId, id: u64, fate: &str) -> Check {
    let text = format!(
        "{node} has reported that the write of operation {id} has no effect, but its command {fate}; \
         report such an outcome as unknown"
    );
    Defect::FailedWriteApplied.at(node, text.about(&[&node, &Op(id)]))
}

fn unconfirmed(node: NodeId, id: u64) -> Check {
    let text = format!(
        "{node} answers the read of operation {id} without a `ReadReady` for a linearizable read that \
         began after the request, so the answer can be stale"
    );
    Defect::UnconfirmedRead.at(node, text.about(&[&node, &Op(id)]))
}
