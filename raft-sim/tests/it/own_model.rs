//! Tests the `own_model` example.

#[allow(unreachable_pub, reason = "it is a program of its own")]
#[path = "../../examples/own_model.rs"]
mod example;

use raft_sim::lin::reference;

#[test]
fn the_example_accepts_the_good_history_and_rejects_the_bad_one() {
    let [good, bad] = example::histories();
    assert_eq!(reference::compare(&example::Accounts, &good), Ok(true));
    assert_eq!(reference::compare(&example::Accounts, &bad), Ok(false));

    let report = example::check_histories();
    let lines: Vec<&str> = report.lines().collect();
    assert_eq!(lines[0], "linearizable");
    assert!(lines[1].starts_with("not linearizable: key 7:"), "{report}");
    assert!(report.contains("Withdraw(7, 10) -> Done"), "{report}");
    assert_eq!(lines[lines.len() - 1], "the streaming checker reports a violation at operation 2");
}
