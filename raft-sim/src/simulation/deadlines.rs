//! Continues the log of a cluster until the state machine's deadlines have passed.
//!
//! A cluster covers only seconds, because it simulates every heartbeat. An idle cluster shows its
//! state machine nothing but an entry at each deadline, so these entries are appended directly.

use raft_runtime::SessionId;

use super::{
    failure::Checked,
    instance::Versions,
    run::{Run, Side},
    script::{Context, Script, Step},
    value::Encoded,
};

/// A deadline after 100 years stands for "never", as `u64::MAX` does.
const HORIZON_NS: u64 = 100 * 365 * 24 * 3_600 * 1_000_000_000;

/// The number of ticks after which a timer is taken to repeat forever.
const TICKS: u64 = 2_000;
/// The limit on ticks in the first run, with which a timer of one second reaches a day.
const THOROUGH_TICKS: u64 = 100_000;
/// The limit for a state machine on disk, whose ticks take much longer.
const DISK_TICKS: u64 = 200;

/// The limit on the calendar ticks, each of which is a step.
const CALENDAR_TICKS: usize = 32;

/// The number of ticks that each get a step of their own. Later steps have more and more.
const SINGLE_TICKS: u64 = 4;
/// The number of commands that are repeated between deadlines.
const COMMANDS: usize = 12;
const COMMAND_INTERVAL_NS: u64 = 1_000_000;

struct Continuation<'a> {
    run: Run<'a>,
    steps: Vec<Step>,
}

impl Versions {
    /// Appends steps to `log` in which its deadlines pass, and commands that follow them. Does
    /// nothing for a state machine that never has a deadline.
    pub(super) fn pass_deadlines(&self, log: &mut Script, is_thorough: bool) {
        let ticks = if self.new.is_on_disk {
            DISK_TICKS
        } else if is_thorough {
            THOROUGH_TICKS
        } else {
            TICKS
        };

        let mut continuation =
            Continuation { run: Run::new(self, log, Side::A), steps: Vec::new() };
        // The last step is then the one that fails, and the experiments explain it.
        let _failure = continuation.follow(log, ticks);
        let steps = continuation.steps;
        log.steps.extend(steps);
    }
}

impl Continuation<'_> {
    fn follow(&mut self, log: &Script, ticks: u64) -> Checked {
        let mut has_timer = self.run.machine()?.deadline()?.is_some();
        for step in &log.steps {
            self.run.step(step)?;
            has_timer |= self.run.machine()?.deadline()?.is_some();
        }
        self.pass_dates(log)?;
        if !has_timer {
            return Ok(());
        }

        self.idle(ticks)?;

        // The sessions of the log have ended, which may have cancelled their deadlines. This session
        // stays open.
        self.run.position.at.index += 1;
        let session = SessionId(self.run.position.at.index);
        for (number, command) in log.commands().take(COMMANDS).enumerate() {
            self.write(command, session)?;
            if number % 3 == 0 {
                self.wait(1)?;
            }
        }

        self.idle(ticks.min(TICKS))
    }

    /// Advances the calendar to each of its deadlines. Replicated time stays, as it does in an outage.
    fn pass_dates(&mut self, log: &Script) -> Checked {
        let latest = log.steps.iter().rev().find_map(|step| match step {
            Step::Calendar(_, unix_ms) => Some(*unix_ms),
            _ => None,
        });
        let Some(mut unix_ms) = latest else { return Ok(()) };
        let horizon_ms = unix_ms + HORIZON_NS / 1_000_000;

        for _ in 0..CALENDAR_TICKS {
            let deadline = self.run.machine()?.calendar_deadline()?;
            let Some(deadline) = deadline.filter(|deadline| *deadline <= horizon_ms) else { break };
            unix_ms = deadline.max(unix_ms + 1);

            let last = self.run.position.at;
            let step =
                Step::Calendar(Context { index: last.index + 1, session: None, ..last }, unix_ms);
            self.steps.push(step.clone());
            self.run.step(&step)?;
        }
        Ok(())
    }

    fn write(&mut self, command: &Encoded, session: SessionId) -> Checked {
        let last = self.run.position.at;
        let now_ns = last.now_ns + COMMAND_INTERVAL_NS;
        let at = Context { index: last.index + 1, now_ns, session: Some(session), ..last };

        let step = Step::Command(at, command.clone());
        self.steps.push(step.clone());
        self.run.step(&step).map(drop)
    }

    /// Lets deadlines pass until none is left, or for `ticks` ticks.
    fn idle(&mut self, ticks: u64) -> Checked {
        let mut done = 0;
        while done < ticks {
            let batch = if done < SINGLE_TICKS { 1 } else { done.min(ticks - done) };
            if !self.wait(batch)? {
                break;
            }
            done += batch;
        }
        Ok(())
    }

    /// Appends one step with about `ticks` ticks. Returns `false` if no deadline is within the horizon.
    fn wait(&mut self, ticks: u64) -> Checked<bool> {
        let start = self.run.position.at;
        let horizon = Context { index: u64::MAX, now_ns: HORIZON_NS, session: None, ..start };
        let result = self.run.wait(horizon, self.run.transcript.ticks + ticks);

        let end = self.run.position.at;
        if end != start {
            self.steps.push(Step::Wait(end));
        }
        result.map(|()| end != start)
    }
}
