//! Everything that is replicated, and what one entry does to it.
//!
//! Time, then expiry, then the command: entry by entry, never batch by batch, because each replica
//! gets its log in other batches.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{
    codec::Reader,
    error::Stop,
    format::Format,
    limits::Limits,
    machine::{Applying, ChangedKeys, SessionId},
    response::{Refusal, Response},
    sessions::{Admission, CachedReply, Sessions},
    watch::{Cause, Effects, Ended},
    write::{EncodedCommand, Record, RecordError, Write, calls_machine, plain_command},
};
use crate::{
    log::{Entry, EntryKind, EntryRef},
    snapshot::meta::SnapshotMeta,
    types::LogIndex,
};

/// The version that every group begins at.
pub(super) const FIRST_VERSION: u32 = 1;

/// The replicated state at one index.
#[derive(Clone, Debug)]
pub(super) struct State<M> {
    pub(super) machine: M,
    /// The last entry that it holds.
    pub(super) index: LogIndex,
    pub(super) clock: u64,
    /// The version that the group works at.
    pub(super) version: u32,
    pub(super) limits: Limits,
    pub(super) sessions: Sessions,
    pub(super) effects: Effects,
    /// The index of the backup that this cluster was restored from, if this replica has loaded
    /// that backup since it started; otherwise 0. Not replicated.
    pub(super) restored_at: LogIndex,
}

impl<M: Format> State<M> {
    /// Before the first entry.
    pub(super) fn new(machine: M) -> Self {
        Self {
            machine,
            index: LogIndex::ZERO,
            clock: 0,
            version: FIRST_VERSION,
            limits: Limits::default(),
            sessions: Sessions::default(),
            effects: Effects::default(),
            restored_at: LogIndex::ZERO,
        }
    }

    /// The log begins behind a snapshot that has no data.
    pub(super) fn begin_at(&mut self, meta: &SnapshotMeta) {
        (self.index, self.clock) = (meta.index(), self.clock.max(meta.stamp));
    }

    /// Applies the next entry. The response is of a write; other entries have none.
    pub(super) fn apply(
        &mut self,
        entry: EntryRef<'_>,
        skipped: bool,
    ) -> Result<Option<Response<M::Reply>>, Stop> {
        let index = entry.position.index;
        if index != self.index.next() {
            return Err(Stop::Gap { expected: self.index.next(), found: index });
        }
        let mut response = None;
        // A read through the log changes nothing anywhere, not even the time.
        if entry.entry.kind != EntryKind::QUERY {
            let before = self.clock;
            self.clock = self.clock.max(entry.entry.stamp);
            let mut at = Applying {
                index,
                term: entry.position.term,
                now_ns: self.clock,
                version: self.version,
                ..Applying::default()
            };
            if self.is_due(self.clock) {
                if skipped {
                    self.expire_at_skipped_entry(entry.entry, before);
                } else {
                    self.expire(&at, before);
                }
            }
            if entry.entry.kind == EntryKind::COMMAND {
                response = self.record(&mut at, &entry.entry.payload, skipped)?;
            }
        }
        self.index = index;
        Ok(response)
    }

    /// Applies the next entry if it is what nearly all are: a command of no session, while no session is
    /// over and nobody watches. `None` leaves it to [`apply`](Self::apply), which would do the same. `at`
    /// serves many calls.
    #[inline]
    pub(super) fn apply_fast(
        &mut self,
        entry: EntryRef<'_>,
        at: &mut Applying,
    ) -> Option<Result<M::Reply, Stop>> {
        let (index, clock) = (entry.position.index, self.clock.max(entry.entry.stamp));
        let next = index == self.index.next() && entry.entry.kind == EntryKind::COMMAND;
        if !next || self.effects.watched || self.is_due(clock) {
            return None;
        }
        let mut command = plain_command(&entry.entry.payload)?;
        if command.needs > self.version {
            return None;
        }
        let command = M::read_command(&mut command.from).ok()?;
        self.clock = clock;
        (at.index, at.term, at.now_ns) = (index, entry.position.term, clock);
        at.version = self.version;
        let reply = self.machine.try_apply(at, command);
        if reply.is_ok() {
            self.index = index;
        }
        Some(reply.map_err(|failure| Stop::Host { index, failure }))
    }

    fn is_due(&self, clock: u64) -> bool {
        self.sessions.next_deadline().is_some_and(|deadline| deadline <= clock)
    }

    /// Ends the sessions that are over; one alone if a skipped entry left them, see below.
    #[inline(never)]
    fn expire(&mut self, at: &Applying, before: u64) {
        let left = self.is_due(before);
        while let Some(session) = self.sessions.expire(self.clock) {
            self.session_ended(at, session, Ended::Expired);
            if left {
                return;
            }
        }
    }

    /// At a skipped entry the machine is not called: it would panic again if a session's end made it.
    /// So sessions that are over are left to the entries behind, one to each. That shows which one is
    /// to blame, if any is: the only one at a skipped entry without a command. It ends without the
    /// machine.
    #[cold]
    fn expire_at_skipped_entry(&mut self, entry: &Entry, before: u64) {
        let command = entry.kind == EntryKind::COMMAND && calls_machine(&entry.payload);
        let alone = self.is_due(before) || self.sessions.due(self.clock) == 1;
        if !command
            && alone
            && let Some(session) = self.sessions.expire(self.clock)
        {
            self.effects.ended.push((session, Ended::Expired));
        }
    }

    #[inline(never)]
    fn record(
        &mut self,
        at: &mut Applying,
        payload: &Bytes,
        skipped: bool,
    ) -> Result<Option<Response<M::Reply>>, Stop> {
        match Record::read(payload) {
            Ok(Record::Write(write)) => self.write(at, write, skipped).map(Some),
            Ok(Record::Clock) => Ok(None),
            Err(RecordError::Malformed) => Ok(Some(Response::Refused(Refusal::Malformed))),
            Err(RecordError::Unknown(kind)) => Err(Stop::UnknownEntry { index: at.index, kind }),
        }
    }

    fn write(
        &mut self,
        at: &mut Applying,
        write: Write<EncodedCommand<'_>>,
        skipped: bool,
    ) -> Result<Response<M::Reply>, Stop> {
        let result = match write {
            Write::InSession { session, serial, acknowledged, command } => {
                return self.write_in_session(
                    at,
                    session,
                    (serial, acknowledged),
                    command,
                    skipped,
                );
            }
            // Only the end of this session can have made the machine panic.
            Write::Close { session } if skipped && !self.is_due(self.clock) => {
                if self.sessions.close(session) {
                    self.effects.ended.push((session, Ended::Closed));
                }
                return Ok(Response::Skipped);
            }
            _ if skipped => return Ok(Response::Skipped),
            Write::Run(command) => self.run(at, command)?.map(Response::Reply),
            Write::Open { nonce, ttl_ns } => self
                .sessions
                .open((at.index, self.clock), (nonce, ttl_ns), &self.limits)
                .map(|(session, ttl_ns)| {
                    let window = self.limits.window;
                    Response::Opened { session, ttl_ns, window }
                }),
            Write::KeepAlive { session, acknowledged } => {
                self.renew_session(session, acknowledged).map(|()| {
                    self.sessions.acknowledge(session, acknowledged);
                    Response::KeptAlive
                })
            }
            Write::Close { session } => {
                let was_live = self.sessions.close(session);
                if was_live {
                    self.session_ended(at, session, Ended::Closed);
                }
                Ok(Response::Closed { was_live })
            }
            Write::RaiseVersion(version) if version > M::VERSION => {
                return Err(Stop::NewerVersion { version, known: M::VERSION });
            }
            Write::RaiseVersion(version) => {
                self.version = self.version.max(version);
                Ok(Response::Set)
            }
            Write::SetLimits(limits) => limits.check().map_err(Refusal::Limits).map(|()| {
                self.limits = limits;
                Response::Set
            }),
        };
        Ok(result.unwrap_or_else(Response::Refused))
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId, why: Ended) {
        self.begin(at);
        self.machine.session_ended(at, session);
        let mut touched = at.touched.take();
        if let ChangedKeys::Keys(keys) = &mut touched {
            keys.iter_mut().for_each(|(_, cause)| *cause = Cause::OwnerEnded);
        }
        self.effects.add(touched);
        self.effects.ended.push((session, why));
    }

    /// The machine is about to be called.
    fn begin(&self, at: &Applying) {
        if self.effects.watched {
            at.touched.replace(ChangedKeys::Unspecified);
        }
    }

    /// A session's entry reached the machine: it lives on, if it is live.
    fn renew_session(&mut self, session: SessionId, acknowledged: u64) -> Result<(), Refusal> {
        if self.sessions.is_foreign(session, acknowledged) {
            return Err(Refusal::NoSuchSession);
        }
        let never = session.0 > self.index.0 || session.0 == 0;
        let ended = if never { Refusal::NoSuchSession } else { Refusal::SessionEnded };
        self.sessions.renew(session, self.clock).map(drop).ok_or(ended)
    }

    fn write_in_session(
        &mut self,
        at: &mut Applying,
        session: SessionId,
        (serial, acknowledged): (u64, u64),
        command: EncodedCommand<'_>,
        skipped: bool,
    ) -> Result<Response<M::Reply>, Stop> {
        let admission = self
            .renew_session(session, acknowledged)
            .and_then(|()| self.sessions.admit(session, serial, acknowledged, &self.limits));
        let (response, cached) = match admission {
            Err(refusal) => return Ok(Response::Refused(refusal)),
            Ok(Admission::Replay(cached)) => return Ok(replay::<M>(cached)),
            Ok(Admission::Run) if skipped => (Response::Skipped, CachedReply::Skipped),
            Ok(Admission::Run) => {
                at.session = Some(session);
                match self.run(at, command)? {
                    // Another copy of it, later in the log, must not run either.
                    Err(refusal) => (Response::Refused(refusal), CachedReply::refused(refusal)),
                    Ok(reply) => {
                        let mut bytes = Vec::new();
                        let written = M::write_reply(&reply, &mut bytes);
                        let cached = CachedReply::Reply(bytes.into());
                        (Response::Reply(reply), written.map_or(CachedReply::Lost(0), |()| cached))
                    }
                }
            }
        };
        self.sessions.cache_reply(session, (serial, acknowledged), cached, &self.limits);
        Ok(response)
    }

    fn run(
        &mut self,
        at: &Applying,
        mut command: EncodedCommand<'_>,
    ) -> Result<Result<M::Reply, Refusal>, Stop> {
        let (needs, version) = (command.needs, self.version);
        if needs > version {
            return Ok(Err(Refusal::NeedsVersion { needs, version }));
        }
        let Ok(command) = M::read_command(&mut command.from) else {
            return Ok(Err(Refusal::Malformed));
        };
        self.begin(at);
        let reply = self.machine.try_apply(at, command);
        if self.effects.watched {
            self.effects.add(at.touched.take());
        }
        reply.map(Ok).map_err(|failure| Stop::Host { index: at.index, failure })
    }
}

fn replay<M: Format>(cached: CachedReply) -> Response<M::Reply> {
    match cached {
        CachedReply::Reply(bytes) => M::read_reply(&mut Reader::new(&bytes))
            .map_or(Response::ReplyLost { digest: 0 }, Response::Replayed),
        CachedReply::Lost(digest) => Response::ReplyLost { digest },
        CachedReply::Skipped => Response::Skipped,
        CachedReply::Malformed => Response::Refused(Refusal::Malformed),
        CachedReply::NeedsVersion { needs, version } => {
            Response::Refused(Refusal::NeedsVersion { needs, version })
        }
    }
}
