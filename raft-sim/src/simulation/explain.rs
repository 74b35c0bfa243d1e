//! Describes a failed experiment, and names its most likely cause.

use std::{collections::BTreeSet, fmt::Write as _};

use serde_json::Value;

use super::{
    difference::{self, Part},
    experiment::{Experiment, Finding, Symptom, pause},
    instance::{Observation, Transcript, Versions},
    script::Step,
};

/// The number of further runs whose values show which kind of nondeterminism is at work.
const SAMPLES: usize = 24;
/// The maximum number of characters that are shown of one value.
const VALUE_CHARS_MAX: usize = 300;
/// The maximum number of steps that are listed.
const STEPS_MAX: usize = 30;

const HASH_ORDER: &str = "Both have the same elements in a different order. This is what iterating \
    over a `HashMap` or a `HashSet` does, because each one has its own random order. Use a \
    `BTreeMap` or a `BTreeSet`.";
const HASH_CHOICE: &str = "Repeated runs choose among a few values, so the code most likely \
    iterates over a `HashMap` or a `HashSet`, each of which has its own random order. Use a \
    `BTreeMap` or a `BTreeSet`. A random number would have the same effect.";
const CLOCK: &str = "The value depends on when the step runs, so the code most likely reads the \
    clock, or a global counter. Use the replicated time `Applying::now_ns`, or put the time into \
    the command.";
const OUTSIDE: &str = "The code uses something other than the state, the command and `Applying`: \
    a random number, a clock, the order of a `HashMap`, or a global variable. Put such values \
    into the command.";
const INCOMPLETE_SNAPSHOT: &str = "The snapshot omits or changes a part of the state. Look for a \
    field with `#[serde(skip)]`, or for one that `capture` or `restore` leaves out.";
const UNREADABLE_SNAPSHOT: &str = "The state does not survive its snapshot. Look for a field with \
    `#[serde(skip)]`, and for the attributes that postcard does not support: \
    `skip_serializing_if`, `untagged` and `tag`.";
const MIXED_VERSIONS: &str = "Until the cluster's version is raised, old and new code must behave \
    alike. Make new behaviour depend on `Applying::version`, return the new version from \
    `Machine::needs` for new commands, and add enum variants only at the end.";
const CONVERSION: &str = "The state does not survive the change of code. If its format has \
    changed, raise `Machine::VERSION`, and convert all of it in `Machine::from_older` and \
    `Machine::to_older`. A new field must get the value that a replay of the log would give it.";

fn shortened(text: impl ToString) -> String {
    let text = text.to_string();
    match text.char_indices().nth(VALUE_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

impl Finding {
    pub(super) const fn headline(&self) -> &'static str {
        match self.experiment {
            Experiment::Alone => "the state machine fails",
            Experiment::Repeated | Experiment::Later => "the state machine is not deterministic",
            Experiment::Restored => "a snapshot does not restore the whole state",
            Experiment::Upgraded => "the upgrade is not safe",
        }
    }

    pub(super) fn explain(&self, versions: &Versions) -> String {
        let mut text = self.list_steps();
        let cause = match &self.symptom {
            Symptom::Fails(why) => {
                let place = if self.b.is_some() { " in B only" } else { "" };
                let _ = writeln!(text, "Then{place} {}", shortened(why));
                match self.experiment {
                    Experiment::Alone => None,
                    Experiment::Repeated | Experiment::Later => Some(OUTSIDE),
                    Experiment::Restored => Some(UNREADABLE_SNAPSHOT),
                    Experiment::Upgraded => Some(self.upgrade_cause()),
                }
            }
            Symptom::Differs(part) => Some(self.describe_difference(*part, versions, &mut text)),
        };
        if self.experiment == Experiment::Restored {
            self.describe_restore(&mut text);
        }
        if let Some(cause) = cause {
            let _ = writeln!(text, "\n{cause}");
        }
        text
    }

    fn list_steps(&self) -> String {
        let subject = match self.experiment {
            Experiment::Alone => "A new state machine runs",
            Experiment::Later => "State machine A, and B one second later, run",
            Experiment::Upgraded if self.script.starts_old => {
                "State machine A has the new code, and B starts with the old code. They run"
            }
            _ => "Two new state machines, A and B, run",
        };
        let steps = &self.script.steps;
        let mut text =
            format!("{subject} {}\n", if steps.is_empty() { "no steps." } else { "these steps:" });
        let hidden = steps.len().saturating_sub(STEPS_MAX);
        if hidden > 0 {
            let _ = writeln!(text, "       ({hidden} earlier steps are in the file)");
        }
        for (number, step) in (1..).zip(steps).skip(hidden) {
            let is_upgrade = self.experiment == Experiment::Upgraded
                && matches!(step, Step::Restore { into_old: false });
            let code = if is_upgrade { ", with the new code" } else { "" };
            let _ = writeln!(text, "{number:>4}.  {}{code}", shortened(step));
        }
        text
    }

    fn value<'a>(&self, run: &'a Transcript, part: Part) -> &'a Value {
        let encoded = run.observations.get(self.script.steps.len()).and_then(|it| part.of(it));
        encoded.map_or(&Value::Null, |encoded| &encoded.json)
    }

    /// Appends the two values, and returns the cause.
    fn describe_difference(
        &self,
        part: Part,
        versions: &Versions,
        text: &mut String,
    ) -> &'static str {
        let (a, b) =
            (self.value(&self.a, part), self.value(self.b.as_ref().unwrap_or(&self.a), part));
        let pointer = difference::pointer(a, b);
        let (a, b) = (a.pointer(&pointer).unwrap_or(a), b.pointer(&pointer).unwrap_or(b));
        let subject = match part {
            Part::Reply => "replies".to_owned(),
            Part::Answer(at) => format!("answers to {}", shortened(&self.script.queries[at].json)),
            Part::State => "states".to_owned(),
        };
        let path = pointer.trim_start_matches('/').replace('/', ".");
        let place = if path.is_empty() { path } else { format!(" at `{path}`") };
        let _ = writeln!(text, "Then their {subject} differ{place}:");
        let _ = writeln!(text, "   A:  {}\n   B:  {}", shortened(a), shortened(b));
        match self.experiment {
            Experiment::Restored => INCOMPLETE_SNAPSHOT,
            Experiment::Upgraded => self.upgrade_cause(),
            Experiment::Later => CLOCK,
            _ if difference::is_same_in_any_order(a, b) => HASH_ORDER,
            _ => self.classify_samples(part, &pointer, versions),
        }
    }

    fn classify_samples(&self, part: Part, pointer: &str, versions: &Versions) -> &'static str {
        let sample = |_| {
            pause(Experiment::Repeated);
            let run = versions.run(&self.script, true);
            let value = self.value(&run, part).pointer(pointer).map(Value::to_string);
            // Numbers without a sign, and timestamps, are ordered by their length and their text.
            value.map(|text| (text.len(), text))
        };
        let samples: Vec<_> = (0..SAMPLES).map(sample).collect();
        // The fraction of a second can wrap around.
        if samples.windows(2).filter(|pair| pair[0] >= pair[1]).count() <= 2 {
            CLOCK
        } else if samples.iter().collect::<BTreeSet<_>>().len() <= SAMPLES / 3 {
            HASH_CHOICE
        } else {
            OUTSIDE
        }
    }

    fn upgrade_cause(&self) -> &'static str {
        let is_restored = self
            .script
            .steps
            .iter()
            .any(|step| step.context().is_none_or(|context| context.version > 1));
        if is_restored { CONVERSION } else { MIXED_VERSIONS }
    }

    /// Appends what the snapshot contains and, if it can be seen, what the restore has lost.
    fn describe_restore(&self, text: &mut String) {
        let mut restores =
            self.script.steps.iter().enumerate().filter(|(_, it)| it.context().is_none());
        let (Some((at, _)), Some(b)) = (restores.next_back(), &self.b) else { return };
        let debug = |at: usize| b.observations.get(at).and_then(|it| it.debug.as_ref());
        if let Some(Observation { state: Some(state), .. }) = b.observations.get(at) {
            let _ = writeln!(text, "The snapshot of step {} is {}", at + 1, shortened(&state.json));
        }
        match (debug(at), debug(at + 1)) {
            (Some(before), Some(after)) => {
                let mut lines = before.lines().zip(after.lines());
                if let Some((before, after)) = lines.find(|(before, after)| before != after) {
                    let line = |line: &str| shortened(line.trim().trim_end_matches(','));
                    let (before, after) = (line(before), line(after));
                    let _ = writeln!(text, "Restoring it turns `{before}` into `{after}`.");
                }
            }
            (Some(_), None) => {}
            (None, _) => text
                .push_str("To see which field changes, derive `Debug` and add `.debug_state()`.\n"),
        }
    }
}
