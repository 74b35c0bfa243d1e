//! Tests that simulator runs that are exported as scenario scripts run without errors.

use raft_proptest::script::{self, Verdict};
use raft_sim::{
    export::{self, Format, Run},
    outcome::RunOptions,
    process::core::Core,
    schedule::swarm,
    system::System,
};

#[test]
fn an_exported_script_runs_without_errors() {
    let system = System::of::<Core>();
    let options = RunOptions { trace: true, ..RunOptions::default() };

    let mut failed = Vec::new();
    for seed in 0..u64::from(crate::sized(20)) {
        let plan = swarm::plan("smoke", seed).unwrap();
        let schedule = swarm::schedule(plan, seed, system.name);
        let outcome = system.run(&schedule, &options);

        let run = Run { system: &system, schedule: &schedule, without: &[], outcome: &outcome };
        let text = export::run(&run, Format::Script).unwrap();
        if let Verdict::Failed(why) = script::run("exported/run", &text, true) {
            failed.push(format!("seed {seed}: {why}"));
        }
    }

    assert!(failed.is_empty(), "{}\n{}", failed.len(), failed.join("\n"));
}
