//! An axis with round, labelled ticks: linear, logarithmic, or with one tick for each name.

use core::ops::Range;

use plotters::coord::ranged1d::{KeyPointHint, NoDefaultFormatting, Ranged, ValueFormatter};

/// The mapping from values to positions along one axis.
#[derive(Clone, Debug)]
pub(super) struct Scale {
    range: Range<f64>,
    is_logarithmic: bool,
    ticks: Vec<(f64, String)>,
}

impl Scale {
    /// Returns a scale from 0 to at least `max`.
    pub(super) fn linear(max: f64) -> Self {
        let max = max.max(0.001);
        let step = round_numbers().find(|step| step * 6.0 >= max).unwrap_or(max);
        let ticks = (0..=(max / step).ceil() as u32).map(|nth| f64::from(nth) * step);
        Self::with_ticks(ticks.collect(), false)
    }

    /// Returns a scale for the values from `min` to `max`. It is logarithmic if `min` is positive and
    /// values as small as `typical` would be hard to read otherwise.
    pub(super) fn fitting(min: f64, typical: f64, max: f64) -> Self {
        if min <= 0.0 || max < 12.0 * typical {
            return Self::linear(max);
        }

        let stride = if max / min > 2_000.0 { 3 } else { 1 };
        let all: Vec<f64> = round_numbers().step_by(stride).collect();
        let first = all.iter().rposition(|tick| *tick <= min).unwrap_or(0);
        let last = all.iter().position(|tick| *tick >= max).unwrap_or(all.len() - 1);
        Self::with_ticks(all[first..=last].to_vec(), true)
    }

    /// Returns a scale on which the names are at 0, 1, 2 and so on.
    pub(super) fn of_names(names: Vec<String>) -> Self {
        let range = -0.5..names.len() as f64 - 0.5;
        let ticks = (0_u32..).map(f64::from).zip(names).collect();
        Self { range, is_logarithmic: false, ticks }
    }

    fn with_ticks(ticks: Vec<f64>, is_logarithmic: bool) -> Self {
        let label =
            |tick: f64| format!("{tick:.6}").trim_end_matches('0').trim_end_matches('.').to_owned();
        let range = ticks[0]..ticks[ticks.len() - 1];
        let ticks = ticks.into_iter().map(|tick| (tick, label(tick))).collect();
        Self { range, is_logarithmic, ticks }
    }

    /// Returns the title of an axis with this scale.
    pub(super) fn title(&self, quantity: &str, unit: &str) -> String {
        format!("{quantity} ({unit}{})", if self.is_logarithmic { ", log scale" } else { "" })
    }
}

/// Returns the numbers that start with 1, 2 or 5, from a millionth upwards.
fn round_numbers() -> impl Iterator<Item = f64> {
    (0..20).flat_map(|power| [1, 2, 5].map(|digit| (digit * 10_u128.pow(power)) as f64 / 1e6))
}

impl Ranged for Scale {
    type FormatOption = NoDefaultFormatting;
    type ValueType = f64;

    fn map(&self, value: &f64, pixels: (i32, i32)) -> i32 {
        let (from, to) = pixels;
        let position = |value: f64| if self.is_logarithmic { value.ln() } else { value };
        let start = position(self.range.start);
        let end = position(self.range.end);
        from + ((position(*value) - start) / (end - start) * f64::from(to - from)).round() as i32
    }

    fn key_points<Hint: KeyPointHint>(&self, _: Hint) -> Vec<f64> {
        self.ticks.iter().map(|(tick, _)| *tick).collect()
    }

    fn range(&self) -> Range<f64> {
        self.range.clone()
    }
}

impl ValueFormatter<f64> for Scale {
    fn format_ext(&self, value: &f64) -> String {
        let tick = self.ticks.iter().find(|(tick, _)| tick == value);
        tick.map(|(_, label)| label.clone()).unwrap_or_default()
    }
}
