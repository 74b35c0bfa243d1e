//! A log with vector clocks for ShiViz.
//!
//! The page reads a file whose first line is the regular expression for its entries, whose second
//! line separates several runs (there is one), and whose rest is the log. The clock of a host begins
//! at 1 and rises by 1 with each of its entries; a message makes its receiver know all that its
//! sender knew. Faults and what clients do have a column of their own.

use std::{collections::BTreeMap, fmt::Write};

use crate::{
    outcome::Line,
    schedule::Schedule,
    story::{self, words},
};

/// Reads an entry, which is two lines.
const ENTRY: &str = r"(?<time>\S+) (?<event>.*)\n(?<host>\S+) (?<clock>\{.*\})";

/// By host: how many of its entries are known.
type Clock = BTreeMap<String, u64>;

/// The log of a run.
pub(super) fn log(schedule: &Schedule, lines: &[Line]) -> String {
    let mut text = format!("{ENTRY}\n\n");
    let mut now: BTreeMap<String, Clock> = BTreeMap::new();
    // What a sender knew is asked for when its message arrives.
    let mut then: Vec<Clock> = Vec::with_capacity(lines.len());
    story::steps(schedule, lines, &mut |place, step| {
        let line = &lines[place];
        let host = if line.n == 0 { "world".to_owned() } else { format!("n{}", line.n) };
        let mut clock = now.remove(&host).unwrap_or_default();
        for (other, known) in
            step.sent.and_then(|sent| then.get(sent)).into_iter().flat_map(Clock::iter)
        {
            let own = clock.entry(other.clone()).or_default();
            *own = (*own).max(*known);
        }
        *clock.entry(host.clone()).or_default() += 1;
        let what = if step.text.is_empty() { &line.ev } else { &step.text };
        let what = words::printable(what).replace('\n', "\\n");
        let known: Vec<String> =
            clock.iter().map(|(host, at)| format!("\"{host}\":{at}")).collect();
        let _ = writeln!(text, "{} {what}\n{host} {{{}}}", story::ms(line.t), known.join(","));
        then.push(clock.clone());
        now.insert(host, clock);
    });
    text
}
