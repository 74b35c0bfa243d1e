//! The encoding of steps.
//!
//! The inputs and outputs of every write and read have compact forms, which build on the wire format.
//! All others are rare, and are stored as CBOR. CBOR names each field and variant, so those types can
//! grow without a new version of the format.

use alloc::{boxed::Box, vec::Vec};

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use super::{entries::KnownEntries, state};
use crate::{
    AppendEntries, Apply, DiskId, Entries, Entry, Envelope, Incarnation, Input, Instant,
    LogPosition, Message, NodeId, Origin, Output, Persist, PersistAck, Priority, Proposal,
    PublishSnapshot, ReadLevel, ReadRequest, ReadTicket, Ticket,
    base::cursor::{Cursor, CursorError, put_bytes},
    driver::{LogChange, NodeState, Step},
    output::PersistExtra,
    wire::{
        VERSION_MAX, message,
        part::{Part, choice, number, parts},
    },
};

/// The tag of an input or output that is stored as CBOR.
const BY_NAME: u8 = 0;

const NO_INPUT: u8 = 1;
const TICK: u8 = 2;
const RECEIVE: u8 = 3;
const PERSISTED: u8 = 4;
const APPLIED: u8 = 5;
const PROPOSE: u8 = 6;
const PROPOSE_WITH: u8 = 7;
const READ_WITH: u8 = 8;

const PERSIST: u8 = 1;
const SEND: u8 = 2;
const APPLY: u8 = 3;
const READ_READY: u8 = 4;

/// The number of routes that a part remembers. Further ones are stored with each message.
const ROUTES_MAX: usize = 127;

/// The tag of a new route, and of one that is followed by the id of the sender's disk.
const NEW_ROUTE: u8 = 0;
const NEW_ROUTE_WITH_DISK: u8 = u8::MAX;

/// The fields of an envelope that stay the same from message to message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Route {
    /// The wire version in which the message is stored.
    version: u8,
    origin: Origin,
    from: NodeId,
    from_incarnation: Incarnation,
    to: NodeId,
    to_incarnation: Incarnation,
}

/// Encodes or decodes the steps of one part. A step refers to what the earlier ones have stored.
#[derive(Clone, Debug)]
pub(super) struct Coder {
    now: Instant,
    state: NodeState,
    routes: Vec<(Route, DiskId)>,
    known: KnownEntries,
}

impl Coder {
    /// Starts after a checkpoint with the time `now` and this `state`.
    pub(super) fn new(now: Instant, state: NodeState) -> Self {
        Self { now, state, routes: Vec::new(), known: KnownEntries::default() }
    }

    pub(super) fn put_step(&mut self, step: &Step, out: &mut Vec<u8>) {
        let Step { now, input, outputs, log, state } = step;
        now.0.wrapping_sub(self.now.0).put(out);
        self.now = *now;

        log.as_ref().map(|log| log.from).put(out);
        if let Some(log) = log {
            self.known.put(log.entries.iter().map(|(at, entry)| (*at, entry)), out);
        }

        self.put_input(input.as_ref(), last_payload(log.as_ref()), out);
        (outputs.len() as u64).put(out);
        outputs.iter().for_each(|output| self.put_output(output, out));

        state::put(state, Some(&self.state), out);
        self.state = state.clone();
    }

    pub(super) fn get_step(&mut self, cursor: &mut Cursor) -> Result<Step, CursorError> {
        self.now = Instant(self.now.0.wrapping_add(cursor.u64()?));
        let log = match Part::get(cursor)? {
            Some(from) => Some(LogChange { from, entries: self.known.get(cursor)? }),
            None => None,
        };

        let input = self.get_input(last_payload(log.as_ref()), cursor)?;
        let outputs = (0..cursor.u64()?).map(|_| self.get_output(cursor));
        let outputs = outputs.collect::<Result<_, _>>()?;

        self.state = state::get(Some(&self.state), cursor)?;
        Ok(Step { now: self.now, input, outputs, log, state: self.state.clone() })
    }

    /// `appended` is the payload of the step's last new entry, which a proposal does not repeat.
    fn put_input(&mut self, input: Option<&Input>, appended: Option<&Bytes>, out: &mut Vec<u8>) {
        let unless_appended =
            |payload: &Bytes| (Some(payload) != appended).then(|| payload.clone());
        match input {
            None => out.push(NO_INPUT),
            Some(Input::Tick) => out.push(TICK),
            Some(Input::Receive(envelope)) => {
                out.push(RECEIVE);
                self.put_envelope(envelope, out);
            }
            Some(Input::Persisted(ack)) => put_tagged(PERSISTED, ack, out),
            Some(Input::Applied(upto)) => put_tagged(APPLIED, upto, out),
            Some(Input::Propose(payload)) => put_tagged(PROPOSE, &unless_appended(payload), out),
            Some(Input::ProposeWith(proposal)) => {
                put_tagged(PROPOSE_WITH, &unless_appended(&proposal.payload), out);
                proposal.priority.put(out);
                proposal.deadline.put(out);
                proposal.label.put(out);
            }
            Some(Input::ReadWith(request)) => put_tagged(READ_WITH, request, out),
            Some(other) => {
                out.push(BY_NAME);
                put_by_name(other, out);
            }
        }
    }

    fn get_input(
        &mut self,
        appended: Option<&Bytes>,
        cursor: &mut Cursor,
    ) -> Result<Option<Input>, CursorError> {
        let payload = |cursor: &mut Cursor| {
            Option::<Bytes>::get(cursor)?.or_else(|| appended.cloned()).ok_or(CursorError::Value)
        };

        Ok(Some(match cursor.u8()? {
            NO_INPUT => return Ok(None),
            TICK => Input::Tick,
            RECEIVE => Input::Receive(self.get_envelope(cursor)?),
            PERSISTED => Input::Persisted(Part::get(cursor)?),
            APPLIED => Input::Applied(Part::get(cursor)?),
            PROPOSE => Input::Propose(payload(cursor)?),
            PROPOSE_WITH => Input::ProposeWith(Box::new(Proposal {
                payload: payload(cursor)?,
                priority: Part::get(cursor)?,
                deadline: Part::get(cursor)?,
                label: Part::get(cursor)?,
            })),
            READ_WITH => Input::ReadWith(Part::get(cursor)?),
            BY_NAME => get_by_name(cursor)?,
            other => return Err(CursorError::Tag(other)),
        }))
    }

    fn put_output(&mut self, output: &Output, out: &mut Vec<u8>) {
        match output {
            Output::Persist(Persist { ack, entries, extra }) => {
                put_tagged(PERSIST, ack, out);
                put_entries(&mut self.known, entries, out);
                extra.as_deref().cloned().put(out);
            }
            Output::Send(envelope) => {
                out.push(SEND);
                self.put_envelope(envelope, out);
            }
            Output::Apply(Apply { entries, first_ticket, skipped }) => {
                out.push(APPLY);
                put_entries(&mut self.known, entries, out);
                first_ticket.put(out);
                skipped.put(out);
            }
            Output::ReadReady { ticket, index, term, level, staleness_ns } => {
                put_tagged(READ_READY, ticket, out);
                index.put(out);
                term.put(out);
                level.put(out);
                staleness_ns.put(out);
            }
            other => {
                out.push(BY_NAME);
                put_by_name(other, out);
            }
        }
    }

    fn get_output(&mut self, cursor: &mut Cursor) -> Result<Output, CursorError> {
        Ok(match cursor.u8()? {
            PERSIST => Output::Persist(Persist {
                ack: Part::get(cursor)?,
                entries: get_entries(&mut self.known, cursor)?,
                extra: Option::<PersistExtra>::get(cursor)?.map(Box::new),
            }),
            SEND => Output::Send(self.get_envelope(cursor)?),
            APPLY => Output::Apply(Apply {
                entries: get_entries(&mut self.known, cursor)?,
                first_ticket: Part::get(cursor)?,
                skipped: Part::get(cursor)?,
            }),
            READ_READY => Output::ReadReady {
                ticket: Part::get(cursor)?,
                index: Part::get(cursor)?,
                term: Part::get(cursor)?,
                level: Part::get(cursor)?,
                staleness_ns: Part::get(cursor)?,
            },
            BY_NAME => get_by_name(cursor)?,
            other => return Err(CursorError::Tag(other)),
        })
    }

    fn put_envelope(&mut self, envelope: &Envelope, out: &mut Vec<u8>) {
        let Envelope { cluster, group, epoch, from, from_incarnation, to, to_incarnation, .. } =
            *envelope;
        let origin = Origin { cluster, group, epoch };
        let version = VERSION_MAX;
        let route = Route { version, origin, from, from_incarnation, to, to_incarnation };
        self.put_route(route, envelope.from_disk, out);
        envelope.term.put(out);

        out.push(message::kind(&envelope.message));
        if let Message::AppendEntries(append) = &envelope.message {
            let head = AppendEntries { entries: Entries::EMPTY, ..*append };
            message::put(&Message::AppendEntries(head), version, out);
            put_entries(&mut self.known, &append.entries, out);
        } else {
            message::put(&envelope.message, version, out);
        }
    }

    fn get_envelope(&mut self, cursor: &mut Cursor) -> Result<Box<Envelope>, CursorError> {
        let (Route { version, origin, from, from_incarnation, to, to_incarnation }, from_disk) =
            self.get_route(cursor)?;
        let Origin { cluster, group, epoch } = origin;
        let term = Part::get(cursor)?;

        let kind = cursor.u8()?;
        let message = message::get(kind, version, cursor).ok_or(CursorError::Tag(kind))?;
        let mut message = message.map_err(|error| error.fault)?;
        if let Message::AppendEntries(append) = &mut message {
            append.entries = get_entries(&mut self.known, cursor)?;
        }

        Ok(Box::new(Envelope {
            cluster,
            group,
            epoch,
            from,
            from_incarnation,
            from_disk,
            to,
            to_incarnation,
            term,
            message,
        }))
    }

    /// Appends the number of a known route, counted from 1, or else a tag and the route.
    fn put_route(&mut self, route: Route, disk: DiskId, out: &mut Vec<u8>) {
        if let Some((number, _)) = (1_u8..).zip(&self.routes).find(|(_, it)| **it == (route, disk))
        {
            out.push(number);
            return;
        }

        if disk == DiskId::NONE {
            put_tagged(NEW_ROUTE, &route, out);
        } else {
            put_tagged(NEW_ROUTE_WITH_DISK, &route, out);
            disk.put(out);
        }
        self.remember_route(route, disk);
    }

    fn get_route(&mut self, cursor: &mut Cursor) -> Result<(Route, DiskId), CursorError> {
        let (route, disk) = match cursor.u8()? {
            NEW_ROUTE => (Route::get(cursor)?, DiskId::NONE),
            NEW_ROUTE_WITH_DISK => (Route::get(cursor)?, DiskId::get(cursor)?),
            number => {
                let known = self.routes.get(usize::from(number.saturating_sub(1)));
                return known.copied().ok_or(CursorError::Value);
            }
        };

        if route.version > VERSION_MAX {
            return Err(CursorError::Tag(route.version));
        }
        self.remember_route(route, disk);
        Ok((route, disk))
    }

    fn remember_route(&mut self, route: Route, disk: DiskId) {
        if self.routes.len() < ROUTES_MAX {
            self.routes.push((route, disk));
        }
    }
}

fn last_payload(log: Option<&LogChange>) -> Option<&Bytes> {
    log?.entries.last().map(|(_, entry)| &entry.payload)
}

fn put_tagged(tag: u8, value: &impl Part, out: &mut Vec<u8>) {
    out.push(tag);
    value.put(out);
}

pub(super) fn put_entries(known: &mut KnownEntries, entries: &Entries, out: &mut Vec<u8>) {
    known.put(entries.iter().map(|at| (at.position, at.entry)), out);
}

pub(super) fn get_entries(
    known: &mut KnownEntries,
    cursor: &mut Cursor,
) -> Result<Entries, CursorError> {
    let entries: Vec<(LogPosition, Entry)> = known.get(cursor)?;
    Entries::collect(entries).map_err(|_| CursorError::Value)
}

pub(super) fn put_by_name(value: &impl Serialize, out: &mut Vec<u8>) {
    // Serializing plain data into memory cannot fail.
    put_bytes(out, &cbor4ii::serde::to_vec(Vec::new(), value).unwrap_or_default());
}

pub(super) fn get_by_name<T: DeserializeOwned>(cursor: &mut Cursor) -> Result<T, CursorError> {
    cbor4ii::serde::from_slice(&cursor.bytes(usize::MAX)?).map_err(|_| CursorError::Value)
}

/// Implements [`Part`] for types that are stored as CBOR.
macro_rules! by_name {
    ($($type:ty),*) => {$(
        impl Part for $type {
            fn put(&self, out: &mut Vec<u8>) {
                put_by_name(self, out);
            }

            fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
                get_by_name(cursor)
            }
        }
    )*};
}
pub(super) use by_name;

by_name! { PublishSnapshot }
number! { Instant ReadTicket Ticket }

parts!(Route {
    version;
    origin;
    from;
    from_incarnation;
    to;
    to_incarnation;
});
parts!(PersistAck {
    tag;
    sequence;
});
parts!(PersistExtra {
    hard_state;
    truncate_from;
    snapshot;
});
parts!(ReadRequest {
    level;
    min_index;
    deadline;
});
choice!(ReadLevel {
    0 => Linearizable {},
    1 => Lease {},
    2 => ThroughLog {},
    3 => Local {},
});
choice!(Priority {
    0 => High {},
    1 => Low {},
});
