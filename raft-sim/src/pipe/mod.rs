//! Runs a Raft implementation written in any language as a child process.
//!
//! One process serves all nodes of a run, and exchanges JSON lines with the simulator over stdin
//! and stdout. The simulator's host drives it like any other core. `docs/YOUR-OWN-RAFT.md`
//! specifies the protocol.

mod child;
mod frozen;
mod parse;

use std::{
    cell::RefCell,
    rc::{Rc, Weak},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use self::{
    child::ChildProcess,
    frozen::REQUEST,
    parse::{Fields, Parsed, list, object},
};
pub(crate) use self::{child::end_all, frozen::frozen_wording};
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
    let (name, version, promises, liberties) = parse_response(&line, parse::handshake)?;
    let maker = Maker::leak(move |from| Ok(Box::new(PipeNode::boot(&words, from)?)));
    let kind = Kind { variant: 0, promises, liberties, maker: Some(maker) };
    Ok(System::of_kind::<Hosted>(name.leak(), kind).run_by(command, version.leak()))
}

fn parse_response<T>(line: &[u8], read: impl FnOnce(&mut Fields) -> Parsed<T>) -> Parsed<T> {
    let value = serde_json::from_slice(line).map_err(|error| error.to_string());
    let read = value.and_then(|value| object(value, read));
    read.map_err(|why| format!("{why}, in the response {:.300}", String::from_utf8_lossy(line)))
}

thread_local! {
    /// The child process of this thread's current run, the number of nodes started in it, and
    /// whether it has failed. Only the first node to see a failure reports it. The process is
    /// killed when its last node is dropped.
    static RUN: RefCell<Weak<RefCell<(ChildProcess, u64, bool)>>> = const { RefCell::new(Weak::new()) };
}

/// One node that runs inside the child process.
struct PipeNode {
    run: Rc<RefCell<(ChildProcess, u64, bool)>>,
    /// The instance number that identifies this node in the protocol. It differs from the node id
    /// because a node may restart, or run twice for the determinism check.
    core: u64,
    now: Ns,
    work: Vec<Work>,
    status: Status,
}

impl PipeNode {
    fn boot(words: &[String], from: &Restart<'_>) -> Result<Self, String> {
        let mut run = RUN.with_borrow(Weak::upgrade);
        if run.is_none() {
            let mut process = ChildProcess::start(words)?;
            process.request("")?;
            run = Some(Rc::new(RefCell::new((process, 0, false))));
        }
        let run = run.ok_or("there is no process")?;
        RUN.set(Rc::downgrade(&run));
        run.borrow_mut().1 += 1;
        let core = run.borrow().1;
        let mut new =
            Self { run, core, now: from.now, work: Vec::new(), status: Status::default() };
        new.request(boot(from), "", Ok);
        Ok(new)
    }

    /// Sends the request `what`, stores the work and status from the response, and returns the
    /// response's field `name`.
    fn request<T>(
        &mut self,
        mut what: Value,
        name: &str,
        read: fn(Value) -> Parsed<T>,
    ) -> Option<T> {
        what["core"] = self.core.into();
        what["now"] = self.now.to_string().into();
        let request_line = format!("{what}\n");
        let (process, _, failed) = &mut *self.run.borrow_mut();
        let raw = (!*failed).then(|| process.request(&request_line))?;
        let mut take = |of: &mut Fields| {
            let work = of.optional("work", |work| list(work, |it| object(it, parse::work)))?;
            self.work.extend(work.unwrap_or_default());
            self.status = of.get("status", |status| object(status, parse::status))?;
            of.optional(name, read)
        };
        let response = raw.and_then(|line| parse_response(&line, &mut take));
        response.unwrap_or_else(|why| {
            *failed = true;
            // The IDs of stored findings were computed from requests without a time.
            what.as_object_mut().and_then(|fields| fields.shift_remove("now"));
            self.work.push(Work::Halt(format!("{why}{REQUEST}{:.300}", what.to_string())));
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
        self.request(json!({ "do": "receive", "from": from.0, "body": body }), "", Ok);
    }

    fn timeout(&mut self) {
        self.request(json!({ "do": "timeout" }), "", Ok);
    }

    fn propose(&mut self, command: Bytes) -> Option<LogPosition> {
        let what = json!({ "do": "propose", "command": STANDARD.encode(command) });
        self.request(what, "proposed", |at| object(at, parse::at))
    }

    fn read(&mut self, ticket: u64) -> Read {
        let what = json!({ "do": "read", "ticket": ticket.to_string() });
        self.request(what, "read", parse::read).unwrap_or(Read::Refused)
    }

    fn compact(&mut self, snapshot: &Snapshot) -> bool {
        let what = json!({ "do": "compact", "snapshot": snapshot_json(snapshot) });
        self.request(what, "compacted", Ok).is_some_and(|compacted| compacted == true)
    }

    fn reconfigure(&mut self, voters: &[NodeId]) {
        self.request(json!({ "do": "reconfigure", "voters": ids(voters) }), "", Ok);
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        work.append(&mut self.work);
    }

    fn status(&self) -> Status {
        self.status.clone()
    }
}

fn ids(of: &[NodeId]) -> Vec<u64> {
    of.iter().map(|node| node.0).collect()
}

fn position_json(at: LogPosition) -> Value {
    json!({ "term": at.term.0.to_string(), "index": at.index.0.to_string() })
}

fn snapshot_json(of: &Snapshot) -> Value {
    let (voters, outgoing) = (ids(&of.voters), ids(&of.outgoing));
    let data = STANDARD.encode(&of.data);
    json!({ "last": position_json(of.last), "voters": voters, "outgoing": outgoing, "data": data })
}

fn entry(entry: &Entry) -> Value {
    let mut row = position_json(entry.position);
    if entry.kind == Entry::COMMAND {
        row["command"] = STANDARD.encode(&entry.payload).into();
    } else if let Some((voters, outgoing)) = entry.members() {
        (row["voters"], row["outgoing"]) = (ids(&voters).into(), ids(&outgoing).into());
    }
    row
}

fn boot(from: &Restart<'_>) -> Value {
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
        "log": from.log.iter().map(entry).collect::<Vec<_>>(),
        "election_ns": knobs.election_ns.to_string(),
        "heartbeat_ns": knobs.heartbeat_ns.to_string(),
        "pre_vote": knobs.pre_vote,
        "check_quorum": knobs.check_quorum,
    })
}
