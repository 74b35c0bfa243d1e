//! Flags of `check`.

use std::path::PathBuf;

use clap::{Args, builder::FalseyValueParser};

use super::OutputArgs;

/// Arguments of `raft-sim check`.
#[derive(Clone, Debug, Args)]
pub struct CheckArgs {
    /// History files from Jepsen, Knossos, Elle, Porcupine or your own test, optionally compressed
    /// with gzip. A directory, such as Jepsen's store, is searched for histories. Use - to read
    /// standard input.
    #[arg(required_unless_present = "twin", value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Data model to check against, such as cas-register or kv. By default the model is inferred
    /// from the names of the operations.
    #[arg(long, env = "RAFT_SIM_MODEL", value_name = "NAME")]
    pub model: Option<String>,
    /// File format, such as edn or jsonl. By default the format is detected from the content.
    #[arg(long, env = "RAFT_SIM_FORMAT", value_name = "NAME")]
    pub format: Option<String>,
    /// Treat each value as a [key value] pair, as written by jepsen.independent. This is detected
    /// automatically unless the file is ambiguous.
    #[arg(long, env = "RAFT_SIM_KEYED", value_parser = FalseyValueParser::new(), conflicts_with = "whole")]
    pub keyed: bool,
    /// Treat a list as a single value, even if it looks like a [key value] pair.
    #[arg(long, env = "RAFT_SIM_WHOLE", value_parser = FalseyValueParser::new())]
    pub whole: bool,
    /// Value stored before the first operation. If keys start with different values, repeat the
    /// flag with KEY=VALUE.
    #[arg(long, env = "RAFT_SIM_INITIAL", value_name = "VALUE", allow_hyphen_values = true)]
    pub initial: Vec<String>,
    /// Ignore an unknown field even if it may hold a value, a key or an outcome. The name "time"
    /// ignores all timestamps, and "delete-result" the results of deletes. The flag can be
    /// repeated.
    #[arg(long, env = "RAFT_SIM_IGNORE_FIELD", value_name = "NAME", value_delimiter = ',')]
    pub ignore_field: Vec<String>,
    /// State what an ambiguous part of the file means: missing-value-is-nil, missing-ok-is-true,
    /// missing-ok-is-false, read-error-is-absent or read-error-is-unknown. The flag can be repeated.
    #[arg(long, env = "RAFT_SIM_ASSUME", value_name = "NAME", value_delimiter = ',')]
    pub assume: Vec<String>,
    /// Consistency model to check: linearizable, or a weaker one such as sequential or session.
    #[arg(long, env = "RAFT_SIM_LEVEL", value_name = "NAME", default_value = "linearizable")]
    pub level: String,
    /// Time limit for reading and checking each file, such as 90s or 10m. The verdict is "unknown"
    /// if the limit is reached.
    #[arg(long, env = "RAFT_SIM_TIME", value_name = "DURATION", default_value = "10s")]
    pub time: String,
    /// Maximum number of search states for each key. The verdict is "unknown" if the limit is
    /// reached. For long histories the default limit grows to 200 states per operation.
    #[arg(long, env = "RAFT_SIM_CONFIGURATIONS", value_name = "N", default_value_t = 5_000_000)]
    pub configurations: u64,
    /// Memory limit for reading a file, and for the search of each key, such as 8GiB. A number
    /// without a unit counts MiB. The verdict is "unknown" if the limit is reached. For large files
    /// the default limit for reading grows.
    #[arg(long, env = "RAFT_SIM_MEMORY", value_name = "SIZE", default_value = "512MiB")]
    pub memory: String,
    /// Print a small set of operations that demonstrates the violation, and the reason why they
    /// cannot be ordered.
    #[arg(long, env = "RAFT_SIM_EXPLAIN", value_parser = FalseyValueParser::new())]
    pub explain: bool,
    /// Write an HTML page that explains the first violation to this file.
    #[arg(long, env = "RAFT_SIM_HTML", value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Convert one history to this format and print it, instead of checking it.
    #[arg(long, env = "RAFT_SIM_CONVERT", value_name = "FORMAT", conflicts_with_all = ["html", "explain", "json", "twin"])]
    pub convert: Option<String>,
    /// Test the checker itself: compare its verdicts with a brute-force reference implementation on
    /// N small random histories.
    #[arg(long, env = "RAFT_SIM_TWIN", value_name = "N", conflicts_with = "files")]
    pub twin: Option<u64>,
    /// Number of worker threads for --twin (default: one per CPU core). The results do not depend
    /// on this number.
    #[arg(long, short, env = "RAFT_SIM_JOBS", value_name = "N")]
    pub jobs: Option<usize>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}
