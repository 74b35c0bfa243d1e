//! The results of a measurement as CSV files and as a table for the terminal.

use super::{
    Measurement,
    metric::Labels,
    samples::{STEPS, Sample, Samples, decimal},
};
use crate::{outcome::Verdict, story::words::printable};

/// The number of decimal places in CSV files, which loses nothing of a sample.
const CSV_PLACES: u32 = 6;

/// The statistics of a summary, each with its percentile. The mean has none.
const STATISTICS: [(&str, Option<usize>); 7] = [
    ("mean", None),
    ("min", Some(0)),
    ("p5", Some(5)),
    ("p50", Some(50)),
    ("p95", Some(95)),
    ("p99", Some(99)),
    ("max", Some(100)),
];

fn statistics(samples: &Samples) -> [Option<Sample>; 7] {
    STATISTICS.map(|(_, percent)| match percent {
        Some(percent) => samples.percentile(percent),
        None => samples.mean(),
    })
}

/// Returns the names of the statistics whose `values` are only lower bounds, separated by spaces.
fn lower_bounds(values: &[Option<Sample>]) -> String {
    let mut names = Vec::new();
    for ((name, _), value) in STATISTICS.iter().zip(values) {
        if value.is_some_and(|sample| sample.is_lower_bound) {
            names.push(*name);
        }
    }
    names.join(" ")
}

/// A CSV file whose first columns are the swept parameters.
struct Csv<'a> {
    measurement: &'a Measurement,
    writer: csv::Writer<Vec<u8>>,
}

impl<'a> Csv<'a> {
    fn new(measurement: &'a Measurement, columns: &[&str]) -> csv::Result<Self> {
        let mut writer = csv::Writer::from_writer(Vec::new());
        let names = measurement.sweep.parameters.iter().map(|parameter| parameter.name.as_str());
        writer.write_record(names.chain(columns.iter().copied()))?;
        Ok(Self { measurement, writer })
    }

    fn row(&mut self, point: usize, cells: &[String]) -> csv::Result<()> {
        for value in &self.measurement.sweep.points[point].values {
            self.writer.write_field(as_text(value))?;
        }
        self.writer.write_record(cells)
    }

    fn finish(self) -> csv::Result<Vec<u8>> {
        self.writer.into_inner().map_err(|error| error.into_error().into())
    }
}

/// Keeps a spreadsheet from evaluating `value` as a formula, and a terminal from obeying it.
fn as_text(value: &str) -> String {
    let is_formula = value.trim_start().starts_with(['=', '+', '-', '@']);
    format!("{}{}", if is_formula { "'" } else { "" }, printable(value))
}

impl Measurement {
    /// Returns `summary.csv`, which has a row for each point and metric.
    pub(crate) fn summary_csv(&self) -> csv::Result<Vec<u8>> {
        let names = STATISTICS.map(|(name, _)| name);
        let counts = ["metric", "unit", "runs", "failed_runs", "samples", "unfinished"];
        let mut csv = Csv::new(self, &[&counts[..], &names, &["lower_bounds"]].concat())?;

        for (point, runs) in self.runs.iter().enumerate() {
            for (at, metric) in self.metrics.iter().enumerate() {
                let Labels { name, unit, .. } = metric.labels();
                let samples = self.samples(point, at);
                let failed = runs.iter().filter(|run| run.has_failed()).count();
                let counts = [runs.len(), failed, samples.all().len(), samples.unfinished()];
                let values = statistics(&samples);

                let mut cells = vec![name.to_owned(), unit.to_owned()];
                cells.extend(counts.map(|count| count.to_string()));
                cells.extend(values.map(|sample| match sample {
                    Some(sample) => decimal(sample.value, CSV_PLACES),
                    None => String::new(),
                }));
                cells.push(lower_bounds(&values));
                csv.row(point, &cells)?;
            }
        }
        csv.finish()
    }

    /// Returns `samples.csv`, which has a row for each sample.
    pub(crate) fn samples_csv(&self) -> csv::Result<Vec<u8>> {
        let mut csv = Csv::new(self, &["seed", "metric", "value", "finished"])?;
        for (point, runs) in self.runs.iter().enumerate() {
            for run in runs {
                for (metric, samples) in self.metrics.iter().zip(&run.samples) {
                    for Sample { value, is_lower_bound } in samples {
                        let cells = [
                            run.seed.to_string(),
                            metric.name().to_owned(),
                            decimal(*value, CSV_PLACES),
                            (!is_lower_bound).to_string(),
                        ];
                        csv.row(point, &cells)?;
                    }
                }
            }
        }
        csv.finish()
    }

    /// Returns `runs.csv`, which has a row for each run.
    pub(crate) fn runs_csv(&self) -> csv::Result<Vec<u8>> {
        let mut csv = Csv::new(self, &["seed", "verdict", "rule", "faults_not_applied"])?;
        for (point, runs) in self.runs.iter().enumerate() {
            for run in runs {
                let (verdict, rule) = match &run.verdict {
                    Verdict::Clean => ("clean", ""),
                    Verdict::Excused(_) => ("excused", ""),
                    Verdict::Violation(violation) => ("violation", violation.rule.id()),
                    Verdict::Panic { .. } => ("panic", ""),
                    Verdict::Inconclusive(_) => ("inconclusive", ""),
                    Verdict::Internal(_) => ("internal", ""),
                };
                let missed = run.faults_missed.to_string();
                csv.row(point, &[run.seed.to_string(), verdict.into(), rule.into(), missed])?;
            }
        }
        csv.finish()
    }

    /// Returns the summary as text, with a table for each metric.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        for (at, metric) in self.metrics.iter().enumerate() {
            let Labels { name, title, unit } = metric.labels();
            let all: Vec<_> = (0..self.runs.len()).map(|point| self.samples(point, at)).collect();
            if all.iter().all(|samples| samples.all().is_empty()) {
                text.push_str(&format!("{name}: no samples\n\n"));
                continue;
            }

            let table = aligned(&self.table_rows(&all));
            text.push_str(&format!("{name}: {title} ({unit})\n{table}\n"));
        }
        text.trim_end().to_owned()
    }

    /// Returns the header of a table, followed by a row for the samples of each point.
    fn table_rows(&self, all: &[Samples]) -> Vec<Vec<String>> {
        let mut header: Vec<String> =
            self.sweep.parameters.iter().map(|parameter| parameter.name.clone()).collect();
        header.extend(["samples", "unfinished"].map(str::to_owned));
        header.extend(STATISTICS.map(|(name, _)| name.to_owned()));

        let mut rows = vec![header];
        for (point, samples) in self.sweep.points.iter().zip(all) {
            let mut row = point.values.clone();
            row.push(samples.all().len().to_string());
            row.push(samples.unfinished().to_string());
            for value in statistics(samples) {
                row.push(value.map_or_else(|| "-".to_owned(), rounded));
            }
            rows.push(row);
        }
        rows
    }
}

fn rounded(Sample { value, is_lower_bound }: Sample) -> String {
    let places = if value < 100 * STEPS { 2 } else { 0 };
    format!("{}{}", if is_lower_bound { "≥" } else { "" }, decimal(value, places))
}

/// Formats `rows` as lines with right-aligned columns.
fn aligned(rows: &[Vec<String>]) -> String {
    let width = |at: usize| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0);

    let mut text = String::new();
    for row in rows {
        for (at, cell) in row.iter().enumerate() {
            text.push_str(&format!("  {cell:>width$}", width = width(at)));
        }
        text.push('\n');
    }
    text
}
