//! Makes the requests of the clients, and checks the replies.
//!
//! A client does not wait for one reply before it sends its next request, and never retries.

use std::collections::BTreeMap;

use raft_core::{LogIndex, Role};

use super::{Event, Phase, World, choose};
use crate::{
    embed::{
        Activity, Reply, Request,
        judge::{Asked, Machine, quoted},
        request::Answer,
    },
    evidence::{Evidence, OperationStep},
    oracle::coverage::Point,
    schedule::ClientOp,
    units::Ns,
};

impl World<'_> {
    pub(super) fn queue_requests(&mut self) {
        let mut ops: Vec<_> = self.schedule.ops.iter().enumerate().collect();
        ops.sort_by_key(|(_, op)| op.number);

        let mut times = BTreeMap::<u32, Ns>::new();
        for (index, op) in ops {
            let at = times.entry(op.client).or_insert(self.election_ns());
            *at = at.saturating_add(op.think_ns);
            self.push_at(*at, Event::Request(index));
        }
    }

    pub(super) fn on_request(&mut self, op: &ClientOp) {
        if self.phase != Phase::Faults {
            return;
        }

        // Most requests go to a node that believes that it leads, which a deposed leader does too.
        // An application's own clients find the leader themselves.
        let key = (u64::from(op.client) << 32) | u64::from(op.number);
        let word = self.fates.choose(choose::TARGET, key, u64::MAX) as usize;
        let leads = |at: &usize| self.servers[*at].node().is_some_and(|it| it.role == Role::Leader);
        let leaders: Vec<usize> = (0..self.servers.len()).filter(leads).collect();
        let anyone = (word >> 8) % self.servers.len();
        let target = match leaders.len() {
            _ if self.application.is_some() => anyone,
            count if count > 0 && !word.is_multiple_of(8) => leaders[(word >> 8) % count],
            _ => anyone,
        };

        if !op.call.is_read() {
            self.write(target);
        } else if (word >> 16).is_multiple_of(4) {
            self.inspect(anyone);
        } else {
            self.read(target, (word >> 24) % self.ledger.queries());
        }
    }

    /// Sends a write to server `index`, if it is running. Returns the id of the request.
    pub(super) fn write(&mut self, index: usize) -> Option<u64> {
        self.servers[index].running.as_ref()?;
        let begun = self.ledger.begin_write(self.servers[index].id);
        let (id, command) = begun.map_err(|mistake| self.model_error = Some(mistake)).ok()?;

        let text = || format!("a client asks to write {}", quoted(&command));
        self.note_request(index, id, text);
        self.submit(index, id, |reply| Request::Write { command, reply })
    }

    /// Sends a read to server `index`, if it is running. Returns the id of the request.
    pub(super) fn read(&mut self, index: usize, query: usize) -> Option<u64> {
        self.servers[index].running.as_ref().filter(|_| self.has(Activity::Reads))?;
        let (id, query) = self.ledger.begin_read(self.servers[index].id, query);

        self.note_request(index, id, || format!("a client asks to read {}", quoted(&query)));
        self.submit(index, id, |reply| Request::Read { query, reply })
    }

    /// Sends every query to the state machine on server `index`. Returns the ids of the requests.
    pub(super) fn inspect(&mut self, index: usize) -> Vec<u64> {
        let node = self.servers[index].node().filter(|_| self.has(Activity::Inspections));
        let Some((node, applied)) = node.map(|node| (node.id, node.applied)) else {
            return Vec::new();
        };

        let mut requests = Vec::new();
        for query in 0..self.ledger.queries() {
            let (id, query) = self.ledger.begin_inspection(node, query, applied);
            requests.extend(self.submit(index, id, |reply| Request::Inspect { query, reply }));
        }
        requests
    }

    pub(super) fn note_request(&mut self, index: usize, id: u64, text: impl FnOnce() -> String) {
        let node = self.servers[index].id;
        self.watch.note(|| {
            let step = OperationStep::Called { caller: format!("at {node},"), request: text() };
            Evidence::Operation { op: id, step }
        });
    }

    pub(super) fn submit(
        &mut self,
        index: usize,
        id: u64,
        request: impl FnOnce(Reply) -> Request,
    ) -> Option<u64> {
        let host = self.servers[index].running.as_ref()?.process.host.clone();
        let request = request(Reply { host: host.clone(), request: id });
        host.state().requests.push(request);
        self.wake_at(index, self.now());
        Some(id)
    }

    pub(super) fn on_answer(&mut self, index: usize, id: u64, answer: &Answer) {
        let server = &self.servers[index];
        let (Some(running), Some(asked)) = (&server.running, self.ledger.pending(id)) else {
            return;
        };
        let node = server.node();
        let machine = Machine {
            index_max: node.map_or(LogIndex::ZERO, |node| running.duties.state_max(node)),
            loaded: running.loaded.clone(),
            has_leases: node.is_some_and(|node| node.settings.lease),
        };

        let is_inspection = matches!(asked, Asked::Inspect { .. });
        let is_done = matches!(answer, Answer::Done(_));
        // After a disk error, the driver may have given up its state machine.
        let answer =
            if is_inspection && running.has_had_disk_error { &Answer::NoEffect } else { answer };
        let checked = self.ledger.on_answer(id, answer, &machine, &self.watch.oracles);

        self.watch.digest.word((id << 1) | u64::from(is_done));
        if !is_inspection {
            self.watch.note(|| {
                let failed =
                    |error: &str| OperationStep::Failed { error: error.to_owned(), point: None };
                let step = match answer {
                    Answer::Done(result) => {
                        OperationStep::Succeeded { result: Some(quoted(result)), index: None }
                    }
                    Answer::NoEffect => failed("the driver replies that it has no effect"),
                    Answer::Unknown => failed("the driver replies that its outcome is unknown"),
                };
                Evidence::Operation { op: id, step }
            });
        } else if is_done {
            self.count(Point::LocalRead);
        }
        if let Some((defect, check)) = checked {
            self.record(defect, check);
        }
        if let (Asked::Inspect { query, applied }, Some(running)) =
            (asked, &mut self.servers[index].running)
            && is_done
            && query + 1 == self.ledger.queries()
        {
            running.loaded.take_if(|loaded| loaded.index <= applied);
        }
        self.phase.on_answer(id, is_done);
    }
}
