//! The complete replicated state, and how one log entry changes it.
//!
//! Applying an entry first advances the replicated clock, then expires sessions, then runs the
//! state machine's timer, and then executes the command. These steps run for each entry rather than
//! for each batch, because replicas receive the same log in different batches and must still reach
//! the same state.

use alloc::{collections::BTreeMap, string::String, sync::Arc};

use bytes::Bytes;

use super::{
    calendar::Calendar,
    calls::Calls,
    encoding::Syntax,
    error::Stop,
    feed::EventLog,
    format::Format,
    image::Provenance,
    keyed::KeyedReplies,
    limits::Limits,
    machine::{Applying, ChangedKeys, SessionId},
    replies::{CachedReply, ReplyEncoder},
    response::{Refusal, Response},
    rules::{Adopt, Past, Rules, syntax_of},
    sessions::{Session, Sessions},
    timer::{Suspension, Timer},
    watch::{Cause, Effects, Ended},
    write::{
        EncodedCommand, NotDecoded, Record, RecordError, SessionCommand, Write, calls_machine,
    },
};
use crate::{
    log::{Entry, EntryKind, EntryRef},
    snapshot::meta::SnapshotMeta,
    types::{LogIndex, NodeId},
};

/// The application version of a new group.
pub(super) const FIRST_VERSION: u32 = 1;

/// The replicated state as of one log index: the state machine, clock, application version,
/// limits, sessions and address book.
#[derive(Clone, Debug)]
pub(super) struct State<M> {
    pub(super) machine: M,
    /// The index of the last applied entry.
    pub(super) index: LogIndex,
    pub(super) clock: u64,
    /// The group's current application version.
    pub(super) version: u32,
    pub(super) limits: Limits,
    pub(super) sessions: Sessions,
    pub(super) addresses: Arc<BTreeMap<NodeId, String>>,
    pub(super) timer: Timer,
    /// `None` until the group has adopted the rules.
    pub(super) rules: Option<Rules>,
    pub(super) calls: Calls,
    pub(super) keys: KeyedReplies<Bytes>,
    pub(super) feed: EventLog<Bytes>,
    pub(super) calendar: Calendar,
    pub(super) effects: Effects,
    /// The index of the backup that this cluster was restored from, if this replica has loaded
    /// that backup since it started; otherwise 0. Not replicated.
    pub(super) restored_at: LogIndex,
    /// Whether a load has failed after it began to replace `machine`.
    pub(super) is_torn: bool,
    /// Whether `machine` has a database with the state of an earlier incarnation, which must not be
    /// used until a snapshot has replaced it.
    pub(super) is_stale: bool,
    /// How the latest snapshot was loaded, if this replica has loaded one. Not replicated.
    pub(super) provenance: Option<Provenance>,
    /// The description of the state's type that snapshots include. Not replicated.
    pub(super) description: Option<Bytes>,
    pub(super) encoder: ReplyEncoder,
}

impl<M: Format> State<M> {
    /// Creates the state as it is before the first entry is applied.
    pub(super) fn new(machine: M) -> Self {
        Self {
            timer: Timer::new(&machine, Suspension::None),
            calendar: Calendar::new(&machine, 0, None),
            machine,
            index: LogIndex::ZERO,
            clock: 0,
            version: FIRST_VERSION,
            limits: Limits::before_adoption(),
            rules: None,
            calls: Calls::default(),
            keys: KeyedReplies::default(),
            feed: EventLog::default(),
            sessions: Sessions::default(),
            addresses: Arc::default(),
            effects: Effects::default(),
            restored_at: LogIndex::ZERO,
            is_torn: false,
            is_stale: false,
            provenance: None,
            description: None,
            encoder: ReplyEncoder::new(),
        }
    }

    /// Returns the syntax in which the group writes the values of application `version`.
    pub(super) fn syntax_at(&self, version: u32) -> Syntax {
        syntax_of(self.rules.as_ref().map(Rules::summary), M::ENCODING, version)
    }

    /// Advances the index and the clock to those of a snapshot that has no data, so that applying
    /// continues after it.
    pub(super) fn begin_at(&mut self, meta: &SnapshotMeta) {
        self.index = meta.index();
        self.clock = self.clock.max(meta.stamp);
    }

    /// Applies the next entry. Returns a response if the entry is a client write, and `None` for
    /// any other entry.
    pub(super) fn apply(
        &mut self,
        entry: EntryRef<'_>,
        skipped: bool,
    ) -> Result<Option<Response<M::Reply>>, Stop> {
        let index = entry.position.index;
        if index != self.index.next() {
            return Err(Stop::Gap { expected: self.index.next(), found: index });
        }

        // A read that goes through the log must not change any replicated state, including the
        // clock.
        if entry.entry.kind == EntryKind::QUERY {
            self.index = index;
            return Ok(None);
        }

        let previous_clock = self.clock;
        self.clock = self.clock.max(entry.entry.stamp);
        let mut at = Applying {
            entry: index,
            term: entry.position.term,
            now_ns: self.clock,
            version: self.version,
            ..Applying::default()
        };

        let has_expired_session = self.has_expired_session(self.clock);
        if has_expired_session {
            if skipped {
                self.expire_at_skipped_entry(entry.entry, previous_clock);
            } else {
                self.expire(&mut at, previous_clock);
            }
        }
        if let Some(deadline) = self.due_tick(self.clock) {
            let is_alone = !has_expired_session && !calls_machine(entry.entry);
            self.tick(&mut at, deadline, is_alone, skipped);
        }

        let mut response = None;
        if entry.entry.kind == EntryKind::COMMAND {
            response = self.apply_payload(&mut at, &entry.entry.payload, skipped)?;
        }
        if M::IS_ON_DISK
            && let Some(database) = self.machine.on_disk_database()
            && let Some(failure) = database.entry_failure()
        {
            return Err(Stop::Host { index, failure });
        }

        self.timer.update(self.machine.replicated_deadline_ns(), self.clock);
        self.calendar.follow(&self.machine);
        self.collect_events(&mut at);
        self.index = index;
        Ok(response)
    }

    /// Returns the replicated time until a session or the timer needs another entry.
    pub(super) fn wait_ns(&self) -> Option<u64> {
        let session = self.sessions.next_deadline().map(|at| at.saturating_sub(self.clock));
        session.into_iter().chain(self.timer.wait_ns(self.clock)).min()
    }

    /// Returns whether any session has expired at replicated time `clock`.
    pub(super) fn has_expired_session(&self, clock: u64) -> bool {
        self.sessions.next_deadline().is_some_and(|deadline| deadline <= clock)
    }

    /// Ends the sessions that have expired. If some were already overdue at `previous_clock`, a
    /// skipped entry deferred them, and only one is ended per entry.
    #[inline(never)]
    fn expire(&mut self, at: &mut Applying, previous_clock: u64) {
        let has_backlog = self.has_expired_session(previous_clock);
        while let Some((id, session)) = self.sessions.expire(self.clock) {
            self.session_ended(at, id, &session, Ended::Expired);
            if has_backlog {
                return;
            }
        }
    }

    /// Handles expired sessions at a skipped entry without calling the state machine, which would
    /// panic again if ending a session was the cause of the original panic.
    ///
    /// The expired sessions are normally deferred to the following entries, one session per entry,
    /// which isolates the session that causes a panic, if any. When the skipped entry has no
    /// command or tick and only one session would end at it, that session must be the cause, so it
    /// is removed without notifying the state machine.
    #[cold]
    fn expire_at_skipped_entry(&mut self, entry: &Entry, previous_clock: u64) {
        let is_tick_due =
            self.timer.suspension == Suspension::None && self.due_tick(self.clock).is_some();
        let is_only_session = self.has_expired_session(previous_clock)
            || self.sessions.count_expired(self.clock) == 1;

        if !calls_machine(entry)
            && !is_tick_due
            && is_only_session
            && let Some((session, _)) = self.sessions.expire(self.clock)
        {
            self.effects.ended.push((session, Ended::Expired));
        }
    }

    #[inline(never)]
    fn apply_payload(
        &mut self,
        at: &mut Applying,
        payload: &Bytes,
        skipped: bool,
    ) -> Result<Option<Response<M::Reply>>, Stop> {
        match Record::read(payload) {
            Ok(Record::Write(write)) => self.apply_write(at, write, skipped).map(Some),
            // Keys expire only at these two records and at a keyed write, so that other writes pay nothing for them.
            Ok(Record::Clock) => {
                self.keys.expire(self.clock);
                Ok(None)
            }
            Ok(Record::Calendar(unix_ms)) => {
                self.check_calendar(at.entry)?;
                self.keys.expire(self.clock);
                self.advance_calendar(at, unix_ms, skipped);
                Ok(None)
            }
            // A skip does not affect these records, because they do not call the state machine.
            Ok(Record::Adopt(adopt)) => self.adopt(at.entry, adopt).map(|()| None),
            Ok(Record::Types { version, types }) => {
                self.record_types(version, &types);
                Ok(None)
            }
            Err(RecordError::Malformed) => Ok(Some(Response::Refused(Refusal::Malformed))),
            Err(RecordError::Unknown(kind)) => Err(Stop::UnknownEntry { index: at.entry, kind }),
        }
    }

    fn apply_write(
        &mut self,
        at: &mut Applying,
        write: Write<EncodedCommand<'_>>,
        skipped: bool,
    ) -> Result<Response<M::Reply>, Stop> {
        let result = match write {
            Write::InSession { session, serial, acknowledged, command } => {
                let write = SessionCommand { session, serial, acknowledged, command };
                return self.apply_in_session(at, write, skipped);
            }
            Write::Keyed(key, command) => return self.apply_keyed(at, *key, command, skipped),
            Write::CloseOwn { session, acknowledged }
                if self.sessions.get(session).is_some_and(|open| open.is_foreign(acknowledged)) =>
            {
                Ok(Response::Closed { was_live: false })
            }
            // No session or tick is due, so only closing this session can have made the state
            // machine panic. Close it without notifying the state machine.
            Write::Close { session } | Write::CloseOwn { session, .. }
                if skipped
                    && !self.has_expired_session(self.clock)
                    && self.timer.suspension != Suspension::Suspected =>
            {
                if self.sessions.close(session).is_some() {
                    self.effects.ended.push((session, Ended::Closed));
                }
                return Ok(Response::Skipped);
            }
            _ if skipped => return Ok(Response::Skipped),
            Write::Run(command) => {
                run(&mut self.machine, &mut self.calls, &mut self.effects, at, command)?
                    .map(Response::Reply)
            }
            Write::Open { nonce, ttl_ns } => self.open_session(at.entry, nonce, ttl_ns),
            Write::KeepAlive { session, acknowledged } => {
                self.keep_alive(at.entry, session, acknowledged)
            }
            Write::Close { session } | Write::CloseOwn { session, .. } => {
                let closed = self.sessions.close(session);
                if let Some(closed) = &closed {
                    self.session_ended(at, session, closed, Ended::Closed);
                }
                Ok(Response::Closed { was_live: closed.is_some() })
            }
            Write::RaiseVersion(version) => {
                self.raise_version(version)?;
                // The new code may have fixed a tick that was skipped.
                self.timer.suspension = Suspension::None;
                self.calendar.skipped = None;
                Ok(Response::Set)
            }
            Write::SetLimits(limits) => self.set_limits(limits),
            Write::Batch { .. } => Err(Refusal::Malformed), // No record is read as a batch.
            Write::SetAddresses(addresses) => {
                self.addresses = Arc::new(addresses);
                Ok(Response::Set)
            }
        };

        Ok(result.unwrap_or_else(Response::Refused))
    }

    fn raise_version(&mut self, version: u32) -> Result<(), Stop> {
        if version > M::VERSION {
            return Err(Stop::NewerVersion { version, known: M::VERSION });
        }

        if version > self.version {
            self.version = version;
            if let Some(rules) = &mut self.rules {
                rules.types = Bytes::new();
            }
        }
        Ok(())
    }

    pub(super) fn adopt(&mut self, index: LogIndex, adopt: Adopt) -> Result<(), Stop> {
        self.raise_version(adopt.version)?;

        if self.rules.is_none() {
            let has_only_cbor = adopt.has_only_cbor();
            self.rules = Some(Rules { since: index, has_only_cbor, types: Bytes::new() });
            self.calls = Calls::numbered_after(index);
            self.limits.on_adoption();
            // No replica knows whether events have been dropped, because older snapshots cannot record it.
            if adopt.past == Past::Existing {
                self.feed = EventLog::starting_after(index);
            }
        }
        Ok(())
    }

    /// Records the types of the group's version, unless an earlier entry has done so.
    fn record_types(&mut self, version: u32, types: &[u8]) {
        if let Some(rules) = &mut self.rules
            && version == self.version
            && rules.types.is_empty()
        {
            // A slice would keep a whole network message alive.
            rules.types = Bytes::copy_from_slice(types);
        }
    }

    fn open_session(
        &mut self,
        index: LogIndex,
        nonce: u128,
        ttl_ns: u64,
    ) -> Result<Response<M::Reply>, Refusal> {
        let (session, ttl_ns) =
            self.sessions.open(index, self.clock, nonce, ttl_ns, &self.limits)?;
        Ok(Response::Opened { session, ttl_ns, window: self.limits.window })
    }

    fn keep_alive(
        &mut self,
        index: LogIndex,
        id: SessionId,
        acknowledged: u64,
    ) -> Result<Response<M::Reply>, Refusal> {
        let session = self.sessions.renew(id, acknowledged, index, self.clock)?;
        session.replies.acknowledge(acknowledged);
        Ok(Response::KeptAlive)
    }

    fn set_limits(&mut self, limits: Limits) -> Result<Response<M::Reply>, Refusal> {
        limits.check().map_err(Refusal::Limits)?;
        self.limits = limits;
        Ok(Response::Set)
    }

    fn session_ended(&mut self, at: &mut Applying, id: SessionId, session: &Session, why: Ended) {
        // An implicit session that precedes the rules may own data.
        let follows_rules = self.rules.as_ref().is_some_and(|rules| id.0 > rules.since.0);
        if follows_rules && session.is_implicit() {
            self.effects.ended.push((id, why));
            return;
        }

        self.calls.begin(at);
        at.touched.replace(ChangedKeys::Unspecified);
        self.machine.session_ended(at, id);
        let mut touched = at.touched.take();

        if let ChangedKeys::Keys(keys) = &mut touched {
            for (_, cause) in keys {
                *cause = Cause::OwnerEnded;
            }
        }
        if self.effects.watched {
            self.effects.add(touched);
        }
        self.effects.ended.push((id, why));
    }

    fn apply_in_session(
        &mut self,
        at: &mut Applying,
        write: SessionCommand<'_>,
        skipped: bool,
    ) -> Result<Response<M::Reply>, Stop> {
        let SessionCommand { session: id, serial, acknowledged, command } = write;
        let syntax = self.syntax_at(self.version);
        let session = self.sessions.renew(id, acknowledged, at.entry, self.clock);
        let admitted = session.and_then(|session| {
            session.admit(serial, acknowledged, &self.limits).map(|()| session)
        });
        let session = match admitted {
            Ok(session) => session,
            Err(refusal) => return Ok(Response::Refused(refusal)),
        };
        at.session = owner(self.rules.as_ref(), id, session);
        let replies = &mut session.replies;

        if let Some(response) = replies.replay::<M>(serial, self.encoder.boundary) {
            return Ok(response);
        }

        replies.acknowledge(acknowledged);
        if skipped {
            replies.insert(serial, CachedReply::Skipped, &[]);
            return Ok(Response::Skipped);
        }

        Ok(match run(&mut self.machine, &mut self.calls, &mut self.effects, at, command)? {
            Ok(reply) => {
                let bytes_max = self.limits.replies_bytes_max;
                replies.insert_reply::<M>(serial, &reply, syntax, bytes_max, &mut self.encoder);
                Response::Reply(reply)
            }
            // Cache the rejection, so that a duplicate of this write later in the log is not
            // executed either.
            Err(refusal) => {
                replies.insert(serial, CachedReply::refused(refusal), &[]);
                Response::Refused(refusal)
            }
        })
    }
}

/// Returns the session that the state machine sees for a command of `session`.
#[inline]
pub(super) const fn owner(
    rules: Option<&Rules>,
    id: SessionId,
    session: &Session,
) -> Option<SessionId> {
    if rules.is_some() && session.is_implicit() { None } else { Some(id) }
}

/// Decodes and executes a command. A [`Refusal`] rejects only the command, on every replica.
pub(super) fn run<M: Format>(
    machine: &mut M,
    calls: &mut Calls,
    effects: &mut Effects,
    at: &mut Applying,
    command: EncodedCommand<'_>,
) -> Result<Result<M::Reply, Refusal>, Stop> {
    let command = match command.decode::<M>(at.version) {
        Ok(command) => command,
        Err(NotDecoded::Refused(refusal)) => return Ok(Err(refusal)),
        Err(NotDecoded::NeverReadable) => {
            effects.is_undecodable = true;
            return Ok(Err(Refusal::Malformed));
        }
        Err(NotDecoded::OtherCode(error)) => {
            return Err(Stop::Undecodable { index: at.entry, error });
        }
    };

    calls.begin(at);
    effects.begin(at);
    let reply = machine.try_apply(at, command);
    if effects.watched {
        effects.add(at.touched.take());
    }
    reply.map(Ok).map_err(|failure| Stop::Host { index: at.entry, failure })
}
