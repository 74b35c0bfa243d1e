//! Publishes a server's metrics to the `metrics` facade.
//!
//! The facade cannot remove a series, so a gauge would keep its last value after it has ended. Such a
//! gauge is set to NaN, for which no comparison in an alert holds. The value 0 would not do, because
//! it reports a removed member as disconnected, for example.

use std::{collections::BTreeMap, mem, time::Duration};

use metrics::Gauge;
use raft_core::NodeId;

use crate::engine::{Metric, MetricKind, Sample};

/// The gauges that are truly 0 for a server that has stopped, and that alerts test for that value.
const ZERO_AFTER_STOP: [&str; 4] = ["live", "ready", "leader", "has_leader"];

/// The name of a series without the prefix, and its own label.
type Series = (String, Option<(&'static str, String)>);

/// The series of one server. Dropping this value ends all its gauges.
pub(super) struct Facade {
    prefix: String,
    labels: [(&'static str, String); 2],
    /// The gauges of the latest publication.
    gauges: BTreeMap<Series, Gauge>,
}

impl Facade {
    pub(super) fn new(prefix: String, cluster: String, node: NodeId) -> Self {
        let labels = [("cluster", cluster), ("node", node.0.to_string())];
        Self { prefix, labels, gauges: BTreeMap::new() }
    }

    /// Publishes `metrics`, and ends the gauges that they lack. Each sample of a histogram is a series
    /// of its own, because the facade accepts only single observations.
    pub(super) fn publish(&mut self, metrics: Vec<Metric>) {
        let mut ended = mem::take(&mut self.gauges);

        for Metric { name, help, kind, samples } in metrics {
            for Sample { suffix, label, value, is_ns } in samples {
                let full_name = format!("{}_{name}{suffix}", self.prefix);
                let labels: Vec<_> = self.labels.iter().chain(&label).cloned().collect();

                // The application may install its recorder at any time, so each series is registered
                // again.
                if kind == MetricKind::Gauge || is_ns {
                    metrics::describe_gauge!(full_name.clone(), help);
                    let gauge = metrics::gauge!(full_name, &labels);
                    let seconds = Duration::from_nanos(value).as_secs_f64();
                    gauge.set(if is_ns { seconds } else { value as f64 });

                    let series = (format!("{name}{suffix}"), label);
                    ended.remove(&series);
                    self.gauges.insert(series, gauge);
                } else {
                    metrics::describe_counter!(full_name.clone(), help);
                    metrics::counter!(full_name, &labels).absolute(value);
                }
            }
        }

        ended.values().for_each(|gauge| gauge.set(f64::NAN));
    }
}

impl Drop for Facade {
    fn drop(&mut self) {
        for ((name, _), gauge) in &self.gauges {
            gauge.set(if ZERO_AFTER_STOP.contains(&name.as_str()) { 0.0 } else { f64::NAN });
        }
    }
}
