//! Calendar time, which enters the state only through entries that the leader appends for it.
//!
//! The driver tells the leader the time that the clocks of a majority have reached. The leader appends
//! that time before commands, at the state machine's deadline, and now and then in a quiet log.

use super::{
    clock_entries::quiet_ns,
    error::Stop,
    format::Format,
    machine::{Applying, Machine},
    recorded_node::RecordedNode,
    state::State,
    timer::Suspension,
    write::calendar_entry,
};
use crate::{Instant, LogIndex, LogPosition, Node, ProposeError, Role, Term};

const MILLISECOND_NS: u64 = 1_000_000;
/// The least advance for which the leader appends an entry, which bounds their rate.
const STEP_MS: u64 = 10;
/// The time after which a tick is repeated that has not moved its deadline.
const STUCK_MS: u64 = 1_000;
/// The age up to which an entry whose command was rejected serves the next command.
const REUSE_MS: u64 = 2_000;
/// The age up to which the leader's own clock may extend the agreed time.
const AGREED_NS: u64 = 1_000_000_000;

/// The calendar time of a state.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Calendar {
    /// The milliseconds since 1970, or 0 before the first entry.
    pub(super) unix_ms: u64,
    /// The deadline at a tick that the group has skipped. No tick runs while it stays the same.
    pub(super) skipped: Option<Option<u64>>,
    /// [`Machine::calendar_since`] and the deadline after the last applied entry. Reports use these
    /// copies, because they must not call a state machine that may have panicked.
    since: Option<u32>,
    deadline: Option<u64>,
    /// The deadline that the latest tick has failed to move. Not replicated.
    stuck_at: Option<u64>,
}

/// The facts about the calendar that a leader needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CalendarReport {
    since: u32,
    unix_ms: u64,
    /// The time at which the state machine needs an entry.
    due_ms: Option<u64>,
}

impl Calendar {
    pub(super) fn new(machine: &impl Machine, unix_ms: u64, skipped: Option<Option<u64>>) -> Self {
        let mut calendar = Self { unix_ms, skipped, since: None, deadline: None, stuck_at: None };
        calendar.follow(machine);
        calendar
    }

    /// Records the state machine's deadline after an entry.
    #[inline(always)]
    pub(super) fn follow(&mut self, machine: &impl Machine) {
        if let Some(since) = machine.calendar_since() {
            self.since = Some(since);
            self.deadline = machine.calendar_deadline_ms();
        }
    }

    pub(super) fn report(&self) -> Option<CalendarReport> {
        let since = self.since?;
        let due_ms = match self.deadline {
            deadline if self.skipped == Some(deadline) => None,
            Some(deadline) if self.stuck_at == Some(deadline) => {
                Some(self.unix_ms.saturating_add(STUCK_MS))
            }
            deadline => deadline,
        };
        Some(CalendarReport { since, unix_ms: self.unix_ms, due_ms })
    }
}

impl<M: Format> State<M> {
    /// Fails if the group's version has no calendar. Newer code that has misstated its
    /// [`Machine::calendar_since`] has then appended the entry, and runs a tick that this code lacks.
    pub(super) fn check_calendar(&self, index: LogIndex) -> Result<(), Stop> {
        if self.version == M::VERSION && self.calendar.since.is_none() {
            return Err(Stop::NoCalendar { index, version: self.version });
        }
        Ok(())
    }

    #[inline(never)]
    pub(super) fn advance_calendar(&mut self, at: &mut Applying, unix_ms: u64, skipped: bool) {
        // The clocks of a new leader's majority may be behind those of the previous one.
        if unix_ms <= self.calendar.unix_ms {
            return;
        }
        self.calendar.unix_ms = unix_ms;

        let deadline = self.machine.calendar_deadline_ms();
        if skipped {
            // The next entry would run the tick again. It is innocent if another call was due.
            if !self.has_expired_session(self.clock)
                && self.timer.suspension != Suspension::Suspected
            {
                self.calendar.skipped = Some(deadline);
            }
            return;
        } else if self.calendar.skipped == Some(deadline) {
            return;
        }

        self.calendar.skipped = None;
        self.calls.begin(at);
        self.effects.begin(at);
        self.machine.calendar_tick(at, unix_ms);
        self.effects.add(at.touched.take());
        self.calendar.stuck_at = deadline.filter(|deadline| *deadline <= unix_ms);
    }
}

/// Decides when a leader appends the calendar time.
pub(super) struct CalendarEntries {
    /// `None` unless the state machine uses the calendar.
    report: Option<CalendarReport>,
    /// The time that the clocks of a majority had reached at an instant of the node's clock.
    agreed: Option<(Instant, u64)>,
    /// The latest time that this node has appended as the leader of a term.
    appended: (Term, u64),
    /// The latest entry that this node has appended for a command.
    for_command: Option<LogPosition>,
    /// The application version to which this node has proposed to raise the group as the leader of a term.
    raised: (Term, u32),
    /// When to try again after the node has rejected an entry.
    retry_at: Instant,
}

impl CalendarEntries {
    pub(super) const fn new() -> Self {
        Self {
            report: None,
            agreed: None,
            appended: (Term::ZERO, 0),
            for_command: None,
            raised: (Term::ZERO, 0),
            retry_at: Instant(0),
        }
    }

    pub(super) const fn on_report(&mut self, report: Option<CalendarReport>) {
        self.report = report;
    }

    #[inline]
    pub(super) const fn is_used(&self) -> bool {
        self.report.is_some()
    }

    pub(super) fn on_raise_proposed(&mut self, term: Term, version: u32) {
        self.raised = self.raised.max((term, version));
    }

    /// Returns whether the next entry of the leader of `term` is applied at a version that has the calendar.
    /// The group has at least `version`.
    pub(super) fn has_begun(&self, term: Term, version: u32) -> bool {
        let (raised_in, raised) = self.raised;
        let version = if raised_in == term { version.max(raised) } else { version };
        self.report.is_some_and(|report| report.since <= version)
    }

    /// Returns the latest time that this node has appended, or 0.
    pub(super) const fn appended_ms(&self) -> u64 {
        self.appended.1
    }

    pub(super) fn has_deadline(&self) -> bool {
        self.report.is_some_and(|report| report.due_ms.is_some())
    }

    pub(super) fn set_agreed(&mut self, now: Instant, unix_ms: Option<u64>) {
        self.agreed = unix_ms.map(|unix_ms| (now, unix_ms));
    }

    /// Returns the agreed time, if it is known and recent.
    pub(super) fn agreed_ms(&self, now: Instant) -> Option<u64> {
        let (at, unix_ms) = self.agreed.filter(|(at, _)| now.since(*at) <= AGREED_NS)?;
        Some(unix_ms.saturating_add(now.since(at) / MILLISECOND_NS))
    }

    /// Returns the time at the end of the leader's log, or an earlier one.
    fn latest_ms(&self, node: &Node) -> u64 {
        let (term, appended) = self.appended;
        let applied = self.report.map_or(0, |report| report.unix_ms);
        if term == node.term() { applied.max(appended) } else { applied }
    }

    /// Appends the time for a command that the caller is about to propose.
    pub(super) fn append_for_command(
        &mut self,
        now: Instant,
        agreed_ms: u64,
        node: &mut RecordedNode,
    ) -> Result<(), ProposeError> {
        // On a busy leader, a new entry for each retry would always take the room that the command needs.
        let last = node.last();
        if self.for_command == Some(last) && agreed_ms < self.appended_ms().saturating_add(REUSE_MS)
        {
            return Ok(());
        }

        self.append(now, agreed_ms, node)?;
        if node.last() != last {
            self.for_command = Some(node.last());
        }
        Ok(())
    }

    /// Appends the `agreed_ms` time, unless the log has nearly reached it.
    fn append(
        &mut self,
        now: Instant,
        agreed_ms: u64,
        node: &mut RecordedNode,
    ) -> Result<(), ProposeError> {
        if agreed_ms >= self.latest_ms(node).saturating_add(STEP_MS) {
            node.propose(now, calendar_entry(agreed_ms))?;
            self.appended = (node.term(), agreed_ms);
        }
        Ok(())
    }

    /// Returns when to call [`CalendarEntries::tick`], on the leader only.
    #[inline]
    pub(super) fn deadline(&self, node: &Node, is_out_of_space: bool) -> Option<Instant> {
        let CalendarReport { unix_ms, due_ms, .. } = self.report?;
        let (at, agreed_ms) = self.agreed?;
        let is_in_flight = self.latest_ms(node) > unix_ms;
        if node.role() != Role::Leader || is_in_flight {
            return None;
        }

        let quiet_ms = unix_ms.saturating_add(quiet_ns(node) / MILLISECOND_NS);
        let due_ms = due_ms.into_iter().chain((!is_out_of_space).then_some(quiet_ms)).min()?;
        let wait_ms = due_ms.max(unix_ms.saturating_add(STEP_MS)).saturating_sub(agreed_ms);
        Some(at.plus(wait_ms.saturating_mul(MILLISECOND_NS)).max(self.retry_at))
    }

    /// Appends the time if the state machine's deadline has passed, or if the log has lacked it for long.
    pub(super) fn tick(&mut self, now: Instant, is_out_of_space: bool, node: &mut RecordedNode) {
        if self.deadline(node, is_out_of_space).is_none_or(|at| now < at) {
            return;
        }

        let appended = self.agreed_ms(now).map(|agreed_ms| self.append(now, agreed_ms, node));
        if appended != Some(Ok(())) {
            self.retry_at = now.plus(node.options().heartbeat_ns);
        }
    }
}
