//! Describes the host that the benchmarks run on, and starts child processes with a tuned
//! allocator.

use std::{env, fs, process::Command};

use serde::de::DeserializeOwned;

/// How a child process's allocator treats freed memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Heap {
    /// Keep freed memory instead of returning it to the operating system. Only glibc honours this
    /// setting.
    Kept,
    /// Use the system's default behaviour.
    Untuned,
}

/// The environment variables that make glibc keep freed memory.
const KEEP_HEAP_VARIABLES: [(&str, &str); 3] = [
    ("MALLOC_MMAP_MAX_", "0"),
    ("MALLOC_TRIM_THRESHOLD_", "34359738368"),
    ("MALLOC_TOP_PAD_", "268435456"),
];

/// Runs this executable as a child process with `arguments`, and parses the JSON that it prints.
pub(crate) fn run_self<T: DeserializeOwned>(arguments: &[&str], heap: Heap) -> Result<T, String> {
    let program = env::current_exe()
        .map_err(|error| format!("cannot find the path of this program: {error}"))?;
    let mut command = Command::new(program);
    command.args(arguments);
    for (name, value) in KEEP_HEAP_VARIABLES {
        match heap {
            Heap::Kept => command.env(name, value),
            Heap::Untuned => command.env_remove(name),
        };
    }

    let output =
        command.output().map_err(|error| format!("cannot start a child process: {error}"))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{} failed: {why}", arguments.join(" ")));
    }
    serde_json::from_slice(&output.stdout)
        .map_err(|error| format!("the output of a child: {error}"))
}

/// Returns the number of minor page faults of this process so far, or 0 if the system does not
/// report it.
pub(crate) fn page_faults() -> u64 {
    let Ok(stat) = fs::read_to_string("/proc/self/stat") else { return 0 };
    // Count fields from after the process name, which may contain spaces. The first of them is the
    // process state.
    let fields = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    fields.split_whitespace().nth(7).and_then(|field| field.parse().ok()).unwrap_or(0)
}

fn first_line_of(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    text.lines().next().map(String::from)
}

/// Returns a one-line description of the CPU, operating system, compiler, load average and date.
pub(crate) fn describe() -> String {
    let processor = fs::read_to_string("/proc/cpuinfo").ok().and_then(|text| {
        let line = text.lines().find(|line| line.starts_with("model name"))?;
        line.split_once(": ").map(|(_, name)| String::from(name))
    });
    let load = fs::read_to_string("/proc/loadavg").ok();
    let load = load.as_deref().and_then(|text| text.split(' ').next());
    let unknown = || String::from("unknown");

    format!(
        "{}, {} processors; {}; {}; load {} at the end; {}",
        processor.unwrap_or_else(unknown),
        std::thread::available_parallelism().map_or(0, usize::from),
        first_line_of("uname", &["-sm"]).unwrap_or_else(unknown),
        first_line_of("rustc", &["--version"]).unwrap_or_else(unknown),
        load.unwrap_or("unknown"),
        first_line_of("date", &["-u", "+%Y-%m-%d"]).unwrap_or_else(unknown),
    )
}
