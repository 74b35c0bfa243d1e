//! Converts between runs and traces of the Quint model in `raft-sim/model`.
//!
//! The traces use the Informal Trace Format (ITF) of Quint and Apalache, which is specified at
//! <https://apalache-mc.org/docs/adr/015adr-trace.html>.
//!
//! | module | purpose |
//! | --- | --- |
//! | `step` | the steps of the model, and their form in ITF |
//! | `node` | the steps that explain a change of one node's state |
//! | `events` | the steps that explain the events of a run |
//! | `moves` | the script that repeats a trace of the model's search |

mod events;
mod moves;
mod node;
mod step;

use raft_json::json;

pub(crate) use self::moves::script;
use self::{events::Translator, step::Step};
use super::Refused;
use crate::outcome::{Line, WINDOW_START};

/// Returns an ITF trace with one state for each event that takes steps of the model.
pub(super) fn trace(lines: &[Line]) -> Result<String, Refused> {
    if lines.first().is_none_or(|line| line.i != 0 || line.ev == WINDOW_START) {
        return Err(Refused(
            "the trace lacks the start of its run; export the run's schedule instead".to_owned(),
        ));
    }

    let mut end = None;
    let mut translator = Translator::default();
    let mut events = Vec::new();
    for line in lines {
        match translator.steps_of(line) {
            Ok(steps) if steps.is_empty() => {}
            Ok(steps) => events.push((line.i, steps)),
            Err(why) => {
                end = Some(format!("at event {}, {why}", line.i));
                break;
            }
        }
    }
    let Some(start) = translator.start() else {
        let no_voters = || "no node shows the voters with which the cluster starts".to_owned();
        return Err(Refused(end.unwrap_or_else(no_voters)));
    };
    let mut meta = json!({"format": "ITF", "source": "raft.qnt"});
    if let Some(end) = end {
        meta["truncated"] = end.into();
    }

    let states = [(0, vec![start])].into_iter().chain(events).enumerate();
    let states: Vec<String> = states
        .map(|(index, (event, steps))| {
            let steps: Vec<_> = steps.iter().map(Step::to_itf).collect();
            json!({"#meta": {"index": index, "event": event}, "steps": steps}).to_string()
        })
        .collect();
    let states = states.join(",\n");
    Ok(format!("{{\"#meta\":{meta},\"vars\":[\"steps\"],\"states\":[\n{states}\n]}}\n"))
}
