//! Runs a Raft implementation written in any language as a child process.
//!
//! One process serves all nodes of a run, and exchanges JSON lines with the simulator over stdin
//! and stdout. The simulator's host drives it like any other core. `docs/reference/pipe.md`
//! specifies the protocol.

mod child;
mod parse;

use std::{
    cell::RefCell,
    rc::{Rc, Weak},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use raft_json::{Value, json};

#[doc(hidden)]
pub use self::child::end_all;
use self::{
    child::ChildProcess,
    parse::{Fields, Greeting, Parsed, list, object},
};
use crate::{host::*, process::Kind, system::System, units::Ns};

/// Returns the system that runs `command` as a child process. The command is split into words by
/// shell rules, but no shell is started.
///
/// This starts the process once to read its name, guarantees and deviations.
///
/// # Errors
/// Returns a message if the command cannot be parsed or started, or if its first line is not a
/// valid greeting.
pub fn system(command: &str) -> Result<System, String> {
    let words = shlex::split(command).ok_or("the command has an unclosed quotation mark")?;
    let line = ChildProcess::start(&words)?.request("")?;
    let Greeting { name, version, promises, liberties, handles_failed_saves } =
        parse_response(&line, parse::handshake)?;

    let maker =
        Maker::leak(move |from| Ok(Box::new(PipeNode::boot(&words, handles_failed_saves, from)?)));
    let kind = Kind { variant: 0, promises, liberties, maker: Some(maker) };
    Ok(System::of_kind::<Hosted>(name.leak(), kind).run_by(command, version.leak()))
}

fn parse_response<T>(line: &[u8], read: impl FnOnce(&mut Fields) -> Parsed<T>) -> Parsed<T> {
    let value = raft_json::from_slice(line).map_err(|error| error.to_string());
    let parsed = value.and_then(|value| object(value, read));
    parsed.map_err(|reason| {
        format!("{reason}, in the response {:.300}", String::from_utf8_lossy(line))
    })
}

/// The child process that serves all nodes of one run. It is killed when its last node is dropped.
struct Run {
    process: ChildProcess,
    nodes_started: u64,
    /// Set by the first node that sees a failure, because only that node reports it.
    has_failed: bool,
}

thread_local! {
    static RUN: RefCell<Weak<RefCell<Run>>> = const { RefCell::new(Weak::new()) };
}

impl Run {
    /// Returns this thread's current run, or starts one with the command line `words`.
    fn current_or_start(words: &[String]) -> Result<Rc<RefCell<Self>>, String> {
        if let Some(run) = RUN.with_borrow(Weak::upgrade) {
            return Ok(run);
        }

        let mut process = ChildProcess::start(words)?;
        let _greeting = process.request("")?;

        let run = Rc::new(RefCell::new(Self { process, nodes_started: 0, has_failed: false }));
        RUN.set(Rc::downgrade(&run));
        Ok(run)
    }
}

/// One node that runs inside the child process.
struct PipeNode {
    run: Rc<RefCell<Run>>,
    /// The instance number that identifies this node in the protocol. It differs from the node id
    /// because a node may restart, or run twice for the determinism check.
    core: u64,
    handles_failed_saves: bool,
    now: Ns,
    work: Vec<Work>,
    status: Status,
}

impl PipeNode {
    fn boot(
        words: &[String],
        handles_failed_saves: bool,
        from: &Restart<'_>,
    ) -> Result<Self, String> {
        let run = Run::current_or_start(words)?;
        run.borrow_mut().nodes_started += 1;
        let core = run.borrow().nodes_started;

        let mut node = Self {
            run,
            core,
            handles_failed_saves,
            now: from.now,
            work: Vec::new(),
            status: Status::default(),
        };
        node.notify(boot_request(from));
        Ok(node)
    }

    /// Sends a `request` whose response has only work and a status.
    fn notify(&mut self, request: Value) {
        self.request(request, "", Ok);
    }

    /// Sends `request`, stores the work and status from the response, and returns the
    /// response's field `name`.
    fn request<T>(
        &mut self,
        mut request: Value,
        name: &str,
        read: fn(Value) -> Parsed<T>,
    ) -> Option<T> {
        let run = &mut *self.run.borrow_mut();
        if run.has_failed {
            return None;
        }

        request["core"] = self.core.into();
        request["now"] = self.now.to_string().into();
        let raw = run.process.request(&format!("{request}\n"));

        let mut take = |fields: &mut Fields| {
            let work =
                fields.optional("work", |work| list(work, |item| object(item, parse::work)))?;
            self.work.extend(work.unwrap_or_default());
            self.status = fields.get("status", |status| object(status, parse::status))?;
            fields.optional(name, read)
        };
        let response = raw.and_then(|line| parse_response(&line, &mut take));

        response.unwrap_or_else(|reason| {
            run.has_failed = true;
            // The IDs of stored findings were computed from requests without a time.
            if let Some(fields) = request.as_object_mut() {
                fields.shift_remove("now");
            }
            let reason = format!("{reason}; the request was {:.300}", request.to_string());
            self.work.push(Work::Halt(reason));
            None
        })
    }
}

impl Raft for PipeNode {
    fn start(_: &Restart<'_>) -> Result<Self, String> {
        Err("an external system must be started with --command".to_owned())
    }

    fn set_time(&mut self, now: Ns) {
        self.now = now;
    }

    fn receive(&mut self, from: NodeId, message: &Message) {
        let body = message.body::<String>();
        self.notify(json!({ "do": "receive", "from": from.0, "body": body }));
    }

    fn timeout(&mut self) {
        self.notify(json!({ "do": "timeout" }));
    }

    fn propose(&mut self, command: Bytes) -> Option<LogPosition> {
        let request = json!({ "do": "propose", "command": STANDARD.encode(command) });
        self.request(request, "proposed", |value| object(value, parse::position))
    }

    fn read(&mut self, ticket: u64) -> Read {
        let request = json!({ "do": "read", "ticket": ticket.to_string() });
        self.request(request, "read", parse::read).unwrap_or(Read::Refused)
    }

    fn compact(&mut self, snapshot: &Snapshot) -> bool {
        let request = json!({ "do": "compact", "snapshot": snapshot_json(snapshot) });
        self.request(request, "compacted", parse::boolean).unwrap_or(false)
    }

    fn reconfigure(&mut self, voters: &[NodeId]) {
        self.notify(json!({ "do": "reconfigure", "voters": ids(voters) }));
    }

    fn save_failed(&mut self) -> bool {
        if self.handles_failed_saves {
            self.notify(json!({ "do": "save-failed" }));
        }
        self.handles_failed_saves
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        work.append(&mut self.work);
    }

    fn status(&self) -> Status {
        self.status.clone()
    }
}

fn ids(nodes: &[NodeId]) -> Vec<u64> {
    nodes.iter().map(|node| node.0).collect()
}

fn position_json(at: LogPosition) -> Value {
    json!({ "term": at.term.0.to_string(), "index": at.index.0.to_string() })
}

fn snapshot_json(snapshot: &Snapshot) -> Value {
    json!({
        "last": position_json(snapshot.last),
        "voters": ids(&snapshot.voters),
        "outgoing": ids(&snapshot.outgoing),
        "data": STANDARD.encode(&snapshot.data),
    })
}

fn entry_json(entry: &Entry) -> Value {
    let mut row = position_json(entry.position);
    if entry.kind == Entry::COMMAND {
        row["command"] = STANDARD.encode(&entry.payload).into();
    } else if let Some((voters, outgoing)) = entry.members() {
        row["voters"] = ids(&voters).into();
        row["outgoing"] = ids(&outgoing).into();
    }
    row
}

fn boot_request(from: &Restart<'_>) -> Value {
    let knobs = &from.plan.knobs;
    json!({
        "do": "boot",
        "node": from.node.0,
        "voters": ids(from.voters),
        "seed": from.seed.to_string(),
        "term": from.term.0.to_string(),
        "vote": from.vote.map_or(0, |vote| vote.0),
        "words": String::from_utf8_lossy(&from.words),
        "snapshot": from.snapshot.as_ref().map(snapshot_json),
        "log": from.log.iter().map(entry_json).collect::<Vec<_>>(),
        "election_ns": knobs.election_ns.to_string(),
        "heartbeat_ns": knobs.heartbeat_ns.to_string(),
        "pre_vote": knobs.pre_vote,
        "check_quorum": knobs.check_quorum,
    })
}
