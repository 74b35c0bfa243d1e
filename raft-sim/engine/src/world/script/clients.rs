//! The commands that act as clients.
//!
//! Each request has a client of its own, which never retries. `propose` and `read` use one
//! key, so that the checks of reads and of linearizability apply to them.

use std::collections::BTreeMap;

use raft_cluster::script::{
    Fields, Proposals, Reads,
    interpreter::{Runner, run_for},
};
use raft_core::{LogIndex, NodeId, Priority, ReadLevel, Role};

use super::{Halt, PlayResult, Player, host_index};
use crate::{
    schedule::script_fields::{self, ScriptedCall},
    units::Ns,
    workload::{
        kv::{Call, Command},
        reads::{Level, ReadHow, Wanted},
        terms::Terms,
    },
    world::{
        Event,
        clients::history::{ClientResult, Request, RequestBody, Response},
    },
};

const KEY: u32 = 0;
/// The base of the written values, which must differ from those of the workload.
const FIRST_VALUE: u64 = 1 << 40;
/// The most times that `probe` looks for a leader.
const ATTEMPTS_MAX: u64 = 10_000;

/// A request before it has a client.
#[derive(Clone, Default)]
struct RequestSpec {
    /// `None` writes a new value.
    call: Option<Call>,
    how: ReadHow,
    with: Terms,
    /// The index that a read must reflect.
    least: LogIndex,
    /// The size to which a write is padded, in bytes.
    size: u64,
}

impl Player<'_, '_> {
    pub(super) fn propose(&mut self, id: u64, proposals: &Proposals) -> PlayResult {
        let shortest =
            Command { op: 0, call: Call::Put { key: KEY, value: FIRST_VALUE } }.encode(0);
        let options = self.world.script.options.get(&NodeId(id));
        if options.is_some_and(|options| options.entry_bytes_max < shortest.len() as u64) {
            return Err(Halt::Unsimulated("commands that fit this `entry-bytes-max`"));
        }

        let last = self.world.hosts[host_index(id)].view.last.index;
        let room = proposals.upto.map_or(u64::MAX, |upto| upto.since(last));
        let count = room.min(proposals.contents.len() as u64);
        let sizes = (0..count).map(|_| 0).chain(proposals.size);

        let low = proposals.priority == Some(Priority::Low);
        let with = Terms { low, within_ns: proposals.deadline, labelled: false };
        self.request(
            id,
            sizes.map(|size| RequestSpec { size, with, ..RequestSpec::default() }).collect(),
        )
    }

    pub(super) fn read(&mut self, id: u64, reads: Reads) -> PlayResult {
        let level = match reads.level {
            Some(ReadLevel::Lease) => Level::Lease,
            Some(ReadLevel::ThroughLog) => Level::ThroughLog,
            Some(ReadLevel::Local) => Level::Local,
            _ => Level::Linearizable,
        };

        let spec = RequestSpec {
            call: Some(Call::Get { key: KEY }),
            how: ReadHow { level, anywhere: reads.has_options(), ..ReadHow::default() },
            with: Terms { low: false, within_ns: reads.deadline, labelled: false },
            least: reads.min_index.unwrap_or_default(),
            size: 0,
        };
        self.request(id, vec![spec; reads.count as usize])
    }

    pub(super) fn call(&mut self, id: u64, kind: &str, fields: &Fields) -> PlayResult {
        let ScriptedCall { call, how, with } =
            script_fields::call(kind, fields).map_err(Halt::from)?;
        let least = how.wanted(LogIndex::ZERO).least;
        self.request(id, vec![RequestSpec { call: Some(call), how, with, least, size: 0 }])
    }

    /// Runs the cluster until a new write is acknowledged, for at most `nanos`.
    pub(super) fn probe(&mut self, nanos: Ns) -> PlayResult {
        let end = self.world.watch.now.saturating_add(nanos);
        let first_op = self.world.history.len();
        let all = self.ids();
        let pause = self.world.schedule.plan.knobs.heartbeat_ns.max(nanos / ATTEMPTS_MAX);
        // The latest client of each node in each of its terms as the leader.
        let mut clients = BTreeMap::new();

        while !self.has_acknowledged_from(first_op) && self.world.watch.now < end {
            for &id in &all {
                let view = &self.world.hosts[host_index(id)].view;
                let client = clients.get(&(id, view.term));
                let is_pending = client
                    .is_some_and(|client: &usize| self.world.clients.pending(*client).is_some());
                if self.is_up(host_index(id)) && view.role == Role::Leader && !is_pending {
                    clients.insert((id, view.term), self.world.clients.probe());
                    self.request(id, vec![RequestSpec::default()])?;
                }
            }
            run_for(self, pause.min(end - self.now()), &all)?;
        }

        let answer = if self.has_acknowledged_from(first_op) { "yes" } else { "no" };
        self.print(vec![format!("committed={answer}")]);
        Ok(())
    }

    /// Returns whether a write of the script with the number `op` or higher has been acknowledged.
    fn has_acknowledged_from(&self, op: u64) -> bool {
        self.acknowledged.is_some_and(|newest| newest >= op)
    }

    /// Passes `specs` to `id`, and then polls the node.
    fn request(&mut self, id: u64, specs: Vec<RequestSpec>) -> PlayResult {
        self.require_up(id)?;
        let n = host_index(id);
        let last_old_write = self.world.hosts[n].disk.sequence;

        let count = specs.len();
        for (spec, number) in specs.into_iter().zip(1..) {
            let request = self.invoke(n, spec);
            self.world.script.batching = number < count;
            self.dispatch(Event::Request(Box::new(request)))?;
        }
        self.finish_work(n, last_old_write)
    }

    /// Adds a client, and begins its operation.
    fn invoke(&mut self, n: usize, spec: RequestSpec) -> Request {
        let RequestSpec { call, how, with, least, size } = spec;
        let world = &mut *self.world;
        let client = world.clients.add();

        let op = world.history.len();
        let call = call.unwrap_or(Call::Put { key: KEY, value: FIRST_VALUE + op });
        let body = if call.is_read() {
            RequestBody::Read(call.key(), how, Wanted { level: how.level, least, deadline: None })
        } else {
            let command = Command { op, call: call.clone() };
            let padding = size.saturating_sub(command.encode(0).len() as u64);
            RequestBody::Write(command.encode(padding as u16))
        };

        world.invoke(client, call, how, with);
        world.clients.await_response(client);
        Request { client: client as u32, attempt: 0, op, node: n as u8, body, with }
    }

    /// Passes a response to its client. A rejection ends the operation.
    pub(super) fn receive(&mut self, response: Response) {
        let client = response.client as usize;
        let op = response.op;
        if matches!(response.result, ClientResult::Done(..)) && !self.world.history.is_read(op) {
            self.acknowledged = self.acknowledged.max(Some(op));
        }

        if !matches!(response.result, ClientResult::Refused(_) | ClientResult::Superseded) {
            self.world.on_response(response);
            // A client may decide to repeat a write whose outcome is unknown.
            self.world.clients.cancel_repeats(client);
            return;
        }

        if self.world.clients.pending(client).is_some() {
            let kind = if self.world.history.is_read(op) { "read" } else { "proposal" };
            self.print(vec![format!("n{} rejected a {kind}", response.node + 1)]);
            self.world.withdraw(client);
        }
    }
}
