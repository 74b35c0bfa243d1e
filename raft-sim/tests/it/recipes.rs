//! Runs the CI recipes in docs/simulate/ci.md and `examples/ci` as the CI systems would run them.

use std::{fs, path::Path, process::Command};

use raft_json::Value;

use crate::cli_run::{CommandOutput, at, program};

/// The number of runs that replaces the thousands in each recipe.
const RUNS: u64 = 24;

/// Reads a file, given by its path relative to this package.
fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect(path)
}

/// Returns the `cargo` commands in a CI configuration.
fn steps(block: &str) -> Vec<String> {
    let lines = block.lines().map(str::trim_start);
    let commands =
        lines.filter_map(|line| line.strip_prefix("- run: ").or(line.strip_prefix("- ")));
    commands.filter(|line| line.starts_with("cargo")).map(str::to_owned).collect()
}

/// Runs `script` in `dir` with a reduced number of runs. The environment has only `variables`,
/// `PATH`, and the choice of a fast system and profile.
fn shell(dir: &Path, script: &str, variables: &[(&str, &str)]) -> CommandOutput {
    let binary = program(dir).get_program().to_string_lossy().into_owned();
    let mut words: Vec<String> = Vec::new();
    for word in script.split(' ') {
        let after_runs = words.last().is_some_and(|last| last == "--runs");
        words.push(if after_runs { RUNS.to_string() } else { word.to_owned() });
    }
    let script = words
        .join(" ")
        .replace("cargo run --release --bin sim --", &binary)
        .replace("cargo build --release --bin sim\n", "")
        .replace("target/release/sim", &binary);
    assert!(script.contains(&binary), "{script}");

    let output = Command::new("sh")
        .args(["-c", &script])
        .current_dir(dir)
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
        .envs([("RAFT_SIM_SYSTEM", "naive"), ("RAFT_SIM_PROFILE", "smoke")])
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    let ran = CommandOutput::of(&output);
    assert_eq!(ran.code, Some(0), "{script}: {ran:?}");
    ran
}

/// Asserts that the merged report covers every seed from `first` exactly once.
fn assert_complete(dir: &Path, first: u64) {
    let report = fs::read(dir.join("whole/report.json")).unwrap();
    let report: Value = raft_json::from_slice(&report).unwrap();
    assert_eq!(at(&report, "/complete"), true);
    assert_eq!(at(&report, "/runs"), RUNS);
    assert_eq!(at(&report, "/seeds"), &raft_json::json!([[first, first + RUNS]]));
}

#[test]
fn the_github_actions_matrix_covers_every_seed() {
    let dir = tempfile::tempdir().unwrap();
    let page = read("../docs/simulate/ci.md");
    let (block, _) = page.split_once("```yaml\n").unwrap().1.split_once("```").unwrap();
    let [fuzz, merge] = &steps(block)[..] else { panic!("{block}") };
    let summary = dir.path().join("summary.md");
    let variables = [
        ("GITHUB_ACTIONS", "true"),
        ("GITHUB_SHA", "00000000000003e8aaaaaaaaaaaaaaaaaaaaaaaa"),
        ("GITHUB_STEP_SUMMARY", summary.to_str().unwrap()),
    ];
    assert!(block.contains("shard: [1, 2, 3, 4]"));

    for shard in ["1", "2", "3", "4"] {
        let machine = dir.path().join(format!("machine-{shard}"));
        fs::create_dir(&machine).unwrap();
        shell(&machine, &fuzz.replace("${{ matrix.shard }}", shard), &variables);
        // Move the files as `upload-artifact` and `download-artifact` would.
        fs::create_dir_all(dir.path().join("parts")).unwrap();
        let artifact = dir.path().join(format!("parts/fuzz-{shard}"));
        fs::rename(machine.join("fuzz"), artifact).unwrap();
    }

    shell(dir.path(), merge, &variables);
    assert_complete(dir.path(), 1_000);
    let summary = fs::read_to_string(summary).unwrap();
    assert_eq!(summary.matches("### naive: clean").count(), 5, "{summary}");
}

#[test]
fn the_parallel_gitlab_jobs_cover_every_seed() {
    let dir = tempfile::tempdir().unwrap();
    let block = &read("examples/ci/gitlab-ci.yml");
    let [fuzz, merge] = &steps(block)[..] else { panic!("{block}") };
    let commit = ("CI_COMMIT_SHA", "00000000000003e8aaaaaaaaaaaaaaaaaaaaaaaa");
    assert!(block.contains("parallel: 4"));

    for shard in ["1", "2", "3", "4"] {
        shell(dir.path(), fuzz, &[commit, ("CI_NODE_INDEX", shard), ("CI_NODE_TOTAL", "4")]);
    }

    shell(dir.path(), merge, &[commit, ("CI_NODE_TOTAL", "1")]);
    assert_complete(dir.path(), 1_000);
    let junit = fs::read_to_string(dir.path().join("whole/junit.xml")).unwrap();
    assert!(junit.contains("failures=\"0\" errors=\"0\""), "{junit}");
}

#[test]
fn several_processes_on_one_host_cover_every_seed() {
    let dir = tempfile::tempdir().unwrap();
    let block = &read("examples/ci/processes.sh");
    shell(dir.path(), block, &[]);
    assert_complete(dir.path(), 0);
}

#[test]
fn the_slurm_array_covers_every_seed() {
    let dir = tempfile::tempdir().unwrap();
    let batch = &read("examples/ci/fuzz.sbatch");
    let submit = read("examples/ci/slurm-submit.sh");
    assert!(batch.contains("#SBATCH --array=1-16"));

    for task in 1..=16 {
        shell(
            dir.path(),
            batch,
            &[
                ("SLURM_ARRAY_TASK_ID", &task.to_string()),
                ("SLURM_ARRAY_TASK_MIN", "1"),
                ("SLURM_ARRAY_TASK_MAX", "16"),
                ("SLURM_ARRAY_TASK_STEP", "1"),
                ("SLURM_ARRAY_TASK_COUNT", "16"),
            ],
        );
    }

    let merge = submit.split('"').nth(1).expect("--wrap has a command in quotes");
    shell(dir.path(), merge, &[]);
    assert_complete(dir.path(), 0);
}
