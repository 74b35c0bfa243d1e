//! Metrics as plain data, and the text format of Prometheus.
//!
//! The `metrics` facade needs these samples anyway, and passing them to `prometheus-client` would take more
//! code than writing their text.

use std::fmt::Write;

use raft_core::{NodeId, server::Figure};

const SECOND_NS: u64 = 1_000_000_000;
/// The upper bounds of a histogram's buckets are this time and its doubles, up to 16.384 s.
const FIRST_BOUND_NS: u64 = 125_000;
const BOUNDS: usize = 18;

/// A family of samples that share a name.
pub struct Metric {
    /// The name, without the server's prefix.
    pub name: String,
    /// A sentence for the operator.
    pub help: &'static str,
    /// The type of the metric.
    pub kind: MetricKind,
    /// The current values.
    pub samples: Vec<Sample>,
}

/// The type of a [`Metric`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// A value that rises and falls.
    Gauge,
    /// A value that only rises.
    Counter,
    /// A distribution of times.
    Histogram,
}

/// One value of a [`Metric`].
pub struct Sample {
    /// The text that follows the name of the metric.
    pub suffix: &'static str,
    /// The name and value of a label.
    pub label: Option<(&'static str, String)>,
    /// The value.
    pub value: u64,
    /// Whether `value` is in nanoseconds, and is to be shown in seconds.
    pub is_ns: bool,
}

impl Sample {
    const fn new(suffix: &'static str, label: Option<(&'static str, String)>, value: u64) -> Self {
        Self { suffix, label, value, is_ns: false }
    }
}

#[derive(Default)]
pub(super) struct Histogram {
    /// The observations in each bucket alone. The last bucket has no upper bound.
    counts: [u64; BOUNDS + 1],
    sum_ns: u64,
}

impl Histogram {
    /// Records `count` events that each took `time_ns`.
    pub(super) fn observe(&mut self, time_ns: u64, count: u64) {
        let bucket = (0..BOUNDS).find(|bucket| time_ns <= FIRST_BOUND_NS << bucket);
        self.counts[bucket.unwrap_or(BOUNDS)] += count;
        self.sum_ns = self.sum_ns.saturating_add(time_ns.saturating_mul(count));
    }

    pub(super) fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    #[cfg(test)]
    pub(super) const fn sum_ns(&self) -> u64 {
        self.sum_ns
    }
}

impl Metric {
    fn single(name: String, help: &'static str, kind: MetricKind, value: u64) -> Self {
        Self { name, help, kind, samples: vec![Sample::new("", None, value)] }
    }

    /// Creates a gauge without labels.
    #[must_use]
    pub fn gauge(name: &str, help: &'static str, value: u64) -> Self {
        Self::single(name.into(), help, MetricKind::Gauge, value)
    }

    pub(super) fn counter(name: &str, help: &'static str, value: u64) -> Self {
        Self::single(format!("{name}_total"), help, MetricKind::Counter, value)
    }

    pub(super) fn per_peer(
        name: &str,
        help: &'static str,
        values: impl Iterator<Item = (NodeId, u64)>,
    ) -> Self {
        let samples =
            values.map(|(peer, value)| Sample::new("", Some(("peer", peer.0.to_string())), value));
        Self { name: name.into(), help, kind: MetricKind::Gauge, samples: samples.collect() }
    }

    pub(super) fn histogram(name: &str, help: &'static str, histogram: &Histogram) -> Self {
        let bounds = (0..BOUNDS).map(|bucket| seconds(FIRST_BOUND_NS << bucket));
        let mut samples = Vec::new();
        let mut count = 0;
        for (bound, in_bucket) in bounds.chain(["+Inf".into()]).zip(histogram.counts) {
            count += in_bucket;
            samples.push(Sample::new("_bucket", Some(("le", bound)), count));
        }

        samples.push(Sample { is_ns: true, ..Sample::new("_sum", None, histogram.sum_ns) });
        samples.push(Sample::new("_count", None, count));
        Self { name: name.into(), help, kind: MetricKind::Histogram, samples }
    }

    /// Returns the lines of this metric in the text format of Prometheus, or nothing if it has no samples.
    #[must_use]
    pub fn to_text(&self, prefix: &str) -> String {
        let Self { name, help, kind, samples } = self;
        if samples.is_empty() {
            return String::new();
        }

        let kind = match kind {
            MetricKind::Gauge => "gauge",
            MetricKind::Counter => "counter",
            MetricKind::Histogram => "histogram",
        };
        let name = format!("{prefix}_{name}");
        let mut text = format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");

        for Sample { suffix, label, value, is_ns } in samples {
            let label = label.as_ref().map(|(name, value)| format!("{{{name}=\"{value}\"}}"));
            let value = if *is_ns { seconds(*value) } else { value.to_string() };
            let _infallible = writeln!(text, "{name}{suffix}{} {value}", label.unwrap_or_default());
        }
        text
    }
}

impl From<Figure> for Metric {
    fn from(Figure { name, help, grows, value }: Figure) -> Self {
        if grows { Self::counter(name, help, value) } else { Self::gauge(name, help, value) }
    }
}

fn seconds(ns: u64) -> String {
    let text = format!("{}.{:09}", ns / SECOND_NS, ns % SECOND_NS);
    text.trim_end_matches('0').trim_end_matches('.').into()
}
