//! Plots a metric against the swept parameters, and as cumulative distributions.
#![expect(clippy::float_arithmetic, reason = "positions in a plot do not affect any run")]

mod figure;
mod scale;

use figure::{Axis, CHARACTER_WIDTH, Figure, Position, Series, shown};
use scale::Scale;

use super::{
    Measurement,
    metric::Labels,
    samples::{STEPS, Sample, Samples},
};

/// The minimum width of a plot without its legend.
const WIDTH: u32 = 1_200;
/// The number of steps that a distribution has at most, apart from its tail.
const CURVE_STEPS: usize = 300;
/// The number of the largest samples that each get a step of their own.
const TAIL_SAMPLES: usize = 20;

impl Measurement {
    /// Returns two SVG files for the metric at this index: its percentiles at each point, and its
    /// cumulative distributions. A metric without samples gets empty plots, which replace older ones.
    pub(crate) fn plots(&self, metric: usize) -> Result<[String; 2], String> {
        let all: Vec<_> = (0..self.runs.len()).map(|point| self.samples(point, metric)).collect();
        let Labels { title, unit, .. } = self.metrics[metric].labels();
        let axis = |low, high| {
            let scale = scale_for(&all, low, high);
            let title = scale.title(title, unit);
            Axis { scale, title }
        };

        let percentiles = self.percentiles(&all, axis(5, 95)).svg()?;
        Ok([percentiles, self.distributions(&all, axis(0, 100)).svg()?])
    }

    /// Plots the first parameter horizontally, with one series for each value of the second.
    fn percentiles(&self, all: &[Samples], y: Axis) -> Figure {
        let first = self.sweep.parameters.first();
        let second = self.sweep.parameters.get(1);
        let names =
            second.map_or_else(|| vec![String::new()], |parameter| parameter.values.clone());
        let count = names.len();
        let mut series: Vec<_> =
            names.into_iter().map(|name| Series { name, ..Series::default() }).collect();

        for (point, samples) in all.iter().enumerate() {
            // Move the series apart, so that their bars do not hide each other.
            let shift = ((point % count) as f64 + 0.5) / count as f64 - 0.5;
            let x = (point / count) as f64 + shift * 0.5;
            add_bar(&mut series[point % count], x, samples);
        }

        let values =
            first.map_or_else(|| vec![String::new()], |parameter| parameter.values.clone());
        let values: Vec<String> = values.iter().map(|value| shown(value)).collect();
        let longest = values.iter().map(|value| value.chars().count()).max().unwrap_or(0);
        let width = ((longest + 2) * values.len()) as u32 * CHARACTER_WIDTH + 220;

        let mut caption = "Median, and 5th to 95th percentile.".to_owned();
        if all.iter().any(|samples| samples.unfinished() > 0) {
            caption.push_str(" †n: n samples are lower bounds.");
        }

        let title = first.map(|parameter| parameter.name.clone()).unwrap_or_default();
        Figure {
            x: Axis { scale: Scale::of_names(values), title },
            y,
            width: width.max(WIDTH),
            legend: second.map(|parameter| parameter.name.clone()),
            series,
            caption: caption + &self.failures(),
        }
    }

    fn distributions(&self, all: &[Samples], x: Axis) -> Figure {
        let mut series = Vec::new();
        for (nth, (point, samples)) in self.sweep.points.iter().zip(all).enumerate() {
            let mut name = point.values.join(", ");
            let total = samples.all().len();
            let unfinished = samples.unfinished();
            if total == 0 {
                name.push_str(" (no samples)");
            } else if unfinished > 0 {
                name.push_str(&format!(" ({unfinished} of {total} unfinished)"));
            }

            let line = curve(samples);
            // Each series has its markers at other heights, so that equal curves remain visible.
            let heights =
                (0..4).map(|at| 25.0 * (f64::from(at) + (nth as f64 + 0.5) / all.len() as f64));
            let markers = heights.filter_map(|height| crossing(&line, height)).collect();
            series.push(Series { name, markers, lines: vec![line], remarks: Vec::new() });
        }

        let names: Vec<_> =
            self.sweep.parameters.iter().map(|parameter| parameter.name.as_str()).collect();
        let runs = self.runs.first().map_or(0, Vec::len);
        Figure {
            x,
            y: Axis { scale: Scale::linear(100.0), title: "Cumulative share (%)".to_owned() },
            width: WIDTH,
            legend: series.iter().any(|series| !series.name.is_empty()).then(|| names.join(", ")),
            series,
            caption: format!("Runs per line: {runs}.{}", self.failures()),
        }
    }

    fn failures(&self) -> String {
        match self.runs.iter().flatten().filter(|run| run.has_failed()).count() {
            0 => String::new(),
            failed => format!(" Failed runs: {failed}."),
        }
    }
}

/// Adds a bar at `x` from the 5th to the 95th percentile of `samples`, with a marker at the median.
fn add_bar(series: &mut Series, x: f64, samples: &Samples) {
    const CAP_HALF_WIDTH: f64 = 0.04;

    let percentiles = [5, 50, 95].map(|percent| samples.percentile(percent).map(number));
    let [Some(low), Some(median), Some(high)] = percentiles else { return };

    series.lines.push(vec![(x, low), (x, high)]);
    for y in [low, high] {
        series.lines.push(vec![(x - CAP_HALF_WIDTH, y), (x + CAP_HALF_WIDTH, y)]);
    }
    series.markers.push((x, median));
    if samples.unfinished() > 0 {
        series.remarks.push(((x, high), format!("†{}", samples.unfinished())));
    }
}

/// Returns the position at which the rising `curve` first reaches `height`.
fn crossing(curve: &[Position], height: f64) -> Option<Position> {
    let (x, _) = curve.iter().find(|(_, y)| *y >= height)?;
    Some((*x, height))
}

fn number(sample: Sample) -> f64 {
    sample.value as f64 / STEPS as f64
}

/// Returns a scale that shows all samples between two percentiles.
fn scale_for(all: &[Samples], low: usize, high: usize) -> Scale {
    let at = |percent| all.iter().filter_map(move |samples| samples.percentile(percent));
    // The lower quartile of the medians, so that a few slow points do not hide the fast ones.
    let typical = at(50).collect::<Samples>().percentile(25);
    let value = |sample: Option<Sample>| sample.map_or(0.0, number);
    Scale::fitting(value(at(low).min()), value(typical), value(at(high).max()))
}

/// Returns the share of all samples that have finished by each value, in percent. With unfinished
/// samples, the curve ends below 100.
fn curve(samples: &Samples) -> Vec<Position> {
    let total = samples.all().len();
    let finished: Vec<_> = samples.all().iter().filter(|sample| !sample.is_lower_bound).collect();

    let mut line = Vec::new();
    let mut share = 0.0;
    for (at, sample) in finished.iter().enumerate() {
        if at.is_multiple_of(total.div_ceil(CURVE_STEPS)) || at + TAIL_SAMPLES >= finished.len() {
            line.push((number(**sample), share));
            share = (at + 1) as f64 * 100.0 / total as f64;
            line.push((number(**sample), share));
        }
    }
    if let Some(last) = samples.all().last() {
        line.push((number(*last), share));
    }
    line
}
