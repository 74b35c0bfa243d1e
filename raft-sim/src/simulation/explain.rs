//! Describes a failed experiment, and names its most likely cause.

use std::{collections::BTreeSet, fmt::Write as _};

use raft_json::Value;

use super::{
    difference::{self, Part},
    experiment::{Experiment, Finding, Symptom, pause},
    failure::Cause,
    instance::Versions,
    run::{Observation, Side, Transcript},
    script::Step,
    value::shortened,
};

/// The number of further runs whose values show which kind of nondeterminism is at work.
const SAMPLES: usize = 24;
/// The maximum number of steps that are listed.
const STEPS_MAX: usize = 30;

pub(super) struct Explanation {
    pub(super) headline: &'static str,
    pub(super) text: String,
}

impl Finding {
    pub(super) fn explain(&self, versions: &Versions) -> Explanation {
        let is_on_disk = versions.new.is_on_disk;
        let mut text = self.list_steps(is_on_disk);
        let mut cause = self.cause(is_on_disk);

        match &self.symptom {
            Symptom::Fails(failure) => {
                let place = if self.b.is_some() { " in B only" } else { "" };
                let _ = writeln!(text, "Then{place} {}", failure.text);
            }
            Symptom::Differs(part) => {
                let pointer = self.describe_difference(*part, &mut text);
                if self.experiment == Experiment::Repeated {
                    cause = self.classify(*part, &pointer, versions);
                }
            }
        }

        if cause == Cause::IncompleteSnapshot {
            self.describe_restore(&mut text);
        }
        let _ = writeln!(text, "\n{}", cause.advice());
        Explanation { headline: cause.headline(), text }
    }

    fn list_steps(&self, is_on_disk: bool) -> String {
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
            let mut line = shortened(step);
            if let Step::Restore { into_old } = step {
                if is_on_disk {
                    line += " (an export, in a new database)";
                }
                if self.experiment == Experiment::Upgraded && !into_old {
                    line += ", with the new code";
                }
            }
            let _ = writeln!(text, "{number:>4}.  {line}");
        }
        text
    }

    fn value<'a>(&self, run: &'a Transcript, part: Part) -> &'a Value {
        let encoded = run.observations.get(self.script.steps.len()).and_then(|last| part.of(last));
        encoded.map_or(&Value::Null, |encoded| &encoded.json)
    }

    /// Returns the values of A and B at `pointer`.
    fn values(&self, part: Part, pointer: &str) -> [&Value; 2] {
        [&self.a, self.b.as_ref().unwrap_or(&self.a)].map(|run| {
            let whole = self.value(run, part);
            whole.pointer(pointer).unwrap_or(whole)
        })
    }

    /// Appends the two values that differ, and returns their place as a JSON pointer.
    fn describe_difference(&self, part: Part, text: &mut String) -> String {
        let [a, b] = self.values(part, "");
        let pointer = difference::pointer(a, b);
        let [a, b] = self.values(part, &pointer);

        let path = pointer.trim_start_matches('/').replace('/', ".");
        let place = if path.is_empty() { path } else { format!(" at `{path}`") };
        let _ = writeln!(text, "Then their {} differ{place}:", part.plural_name(&self.script));
        let _ = writeln!(text, "   A:  {}\n   B:  {}", shortened(a), shortened(b));
        pointer
    }

    /// Returns the kind of nondeterminism that the values of further runs suggest.
    fn classify(&self, part: Part, pointer: &str, versions: &Versions) -> Cause {
        let [a, b] = self.values(part, pointer);
        if difference::is_same_in_any_order(a, b) {
            return Cause::HashOrder;
        }

        // Numbers without a sign, and timestamps, are ordered by their length and their text.
        let rank = |value: &Value| {
            let text = value.to_string();
            (text.len(), text)
        };
        let sample = |_| {
            pause(Experiment::Repeated);
            let run = versions.run(&self.script, Side::A);
            self.value(&run, part).pointer(pointer).map(rank)
        };
        let samples: Vec<_> = (0..SAMPLES).map(sample).collect();

        // A coarse clock may have ticked between A and B, and rarely does so again.
        let never_decreases = [Some(rank(a)), Some(rank(b))].iter().chain(&samples).is_sorted();
        // The fraction of a second can wrap around.
        let wraps = samples.array_windows().filter(|[earlier, later]| earlier >= later).count();
        if never_decreases || wraps <= 2 {
            Cause::Clock
        } else if samples.iter().collect::<BTreeSet<_>>().len() <= SAMPLES / 3 {
            Cause::HashChoice
        } else {
            Cause::OutsideInput
        }
    }

    /// Appends what the snapshot contains and, if it can be seen, what the restore has lost.
    fn describe_restore(&self, text: &mut String) {
        let Some(at) = self.script.steps.iter().rposition(|step| step.context().is_none()) else {
            return;
        };
        let Some(b) = &self.b else { return };

        if let Some(Observation { state: Some(state), .. }) = b.observations.get(at) {
            let _ = writeln!(text, "The snapshot of step {} is {}", at + 1, shortened(&state.json));
        }

        let debug = |at: usize| b.observations.get(at)?.debug.as_ref();
        match (debug(at), debug(at + 1)) {
            (Some(before), Some(after)) => {
                if let Some((before, after)) = only_in(before, after).zip(only_in(after, before)) {
                    let line = |line: &str| shortened(line.trim().trim_end_matches(','));
                    let _ = writeln!(
                        text,
                        "Restoring it turns `{}` into `{}`.",
                        line(before),
                        line(after)
                    );
                }
            }
            (Some(_), None) => {}
            (None, _) => text
                .push_str("To see which field changes, derive `Debug` and add `.debug_state()`.\n"),
        }
    }
}

/// Returns the first line that `text` has more often than `other`. The order of the lines does not
/// count, because they may be those of a hash table.
fn only_in<'a>(text: &'a str, other: &str) -> Option<&'a str> {
    let count = |text: &str, line: &str| text.lines().filter(|other| *other == line).count();
    text.lines().find(|line| count(text, line) > count(other, line))
}
