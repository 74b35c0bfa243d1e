//! Lays out the bars above the timeline, which show faults and outages.

use serde::Serialize;

use super::field;
use crate::{
    explain::evidence,
    outcome::Line,
    story::{Explanation, faults::Effect, words},
    units::Ns,
};

/// The number of rows for overlapping faults. Any further faults share the last row.
const ROWS: usize = 6;

#[derive(Default, Serialize)]
pub(super) struct Band {
    /// The indexes of the events at which the bar starts and ends.
    from: usize,
    to: usize,
    /// The exact start and end, which may lie between events.
    times: Option<[Ns; 2]>,
    row: usize,
    /// The nodes whose lines are shaded.
    nodes: Vec<u64>,
    text: String,
}

/// Gives each fault a free row, or else the last row.
pub(super) fn of_faults(lines: &[Line], effects: &[Effect], nodes: &[u64]) -> Vec<Band> {
    let of_effect = |effect: &Effect| Band {
        from: effect.first,
        to: effect.after,
        times: Some([effect.from, effect.until]),
        row: 0,
        nodes: effect.nodes.iter().copied().filter(|node| nodes.contains(node)).collect(),
        text: effect.text.clone(),
    };
    let mut bands: Vec<Band> = effects.iter().map(of_effect).collect();
    bands.extend((0..lines.len()).filter_map(|position| script_partition_at(lines, position)));
    bands.sort_by_key(|band| band.from);

    let mut free_from = [0; ROWS];
    for band in &mut bands {
        band.row = free_from.iter().position(|from| *from <= band.from).unwrap_or(ROWS - 1);
        free_from[band.row] = band.to;
    }
    bands
}

/// Returns the number of rows that `bands` occupy.
pub(super) fn row_count(bands: &[Band]) -> usize {
    bands.iter().map(|band| band.row + 1).max().unwrap_or(0)
}

/// Returns the partition that a script starts at `position`. It lasts until one of its links heals.
fn script_partition_at(lines: &[Line], position: usize) -> Option<Band> {
    let blocked_links = |at: usize| lines[at].rest.get("cut")?.as_array();
    let text = field(&lines[position], "step")?.to_owned();
    let links = blocked_links(position).filter(|links| !links.is_empty())?;

    let heals = |at: &usize| match blocked_links(*at) {
        Some(later) => links.iter().any(|link| !later.contains(link)),
        None => evidence::of_kind(&lines[*at].rest, "healing").count() > 0,
    };
    let to = (position + 1..lines.len()).find(heals).unwrap_or(lines.len());
    Some(Band { from: position, to, text, ..Band::default() })
}

pub(super) fn of_outages(explanation: &Explanation<'_>, row: usize) -> Vec<Band> {
    let lines = &explanation.lines;
    let mut bands = Vec::new();

    for outage in &explanation.outages {
        let from = lines.partition_point(|line| line.t <= outage.from).saturating_sub(1);
        let to = lines.partition_point(|line| line.t < outage.until || !outage.is_over);
        let times = Some([outage.from, outage.until]);
        let text = format!("no write could commit for {}", words::time(outage.length()));
        bands.push(Band { from, to, times, row, nodes: Vec::new(), text });
    }
    bands
}
