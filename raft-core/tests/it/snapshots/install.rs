//! Between a snapshot's publication and its installation: a crash, or a driver that takes its time.

use raft_core::{
    Boot, BootId, ClusterId, Configuration, Entries, Entry, GroupId, HardState, Incarnation, Input,
    Instant, LogIndex, LogPosition, Node, NodeId, Options, Output, Rejected, SnapshotMeta, Term,
    TermRun,
};

/// A sole voter with a snapshot of index 3, entries up to 5, and a machine on disk at `applied`.
fn booted(applied: u64) -> Node {
    let mut hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
    hard.term = Term(2);
    let voters = Configuration::new([NodeId(1)]).unwrap();
    let position = LogPosition::new(Term(2), LogIndex(3));
    let settings = Options::default().settings();
    let mut meta = SnapshotMeta::empty(position, voters.clone(), settings, 0);
    (meta.digest, meta.size_bytes) = (7, 100);
    let terms = vec![TermRun { first: LogIndex(4), term: Term(2) }];
    let boot = Boot::new(BootId(1), 42, hard, voters)
        .with_snapshot(meta)
        .with_log(terms, LogIndex(5), 0)
        .with_applied(LogIndex(applied));
    Node::boot(Options::default(), boot, Instant(0)).unwrap()
}

/// Lets time pass, makes writes durable and gives entries back; says what the machine is handed.
fn run(node: &mut Node, ticks: usize) -> Vec<String> {
    let mut handed = Vec::new();
    for _ in 0..ticks {
        while let Some(output) = node.poll() {
            let now = node.status().now;
            match output {
                Output::Persist(write) => {
                    node.step(now, Input::Persisted(write.ack)).unwrap();
                }
                Output::ReadEntries(ask) => {
                    let at = |index| LogPosition::new(Term(2), LogIndex(index));
                    let entries = (ask.first.0..=ask.last.0).map(|i| (at(i), Entry::default()));
                    let entries = Entries::collect(entries).unwrap();
                    node.step(now, Input::EntriesRead { id: ask.id, entries }).unwrap();
                }
                Output::InstallSnapshot(meta) => handed.push(format!("install {}", meta.index())),
                Output::Apply(apply) => handed.push(format!("apply to {}", apply.last())),
                _ => {}
            }
        }
        let due = node.deadline().unwrap();
        node.step(due, Input::Tick).unwrap();
    }
    handed
}

#[test]
fn a_machine_that_a_crash_kept_from_its_snapshot_is_given_it_again() {
    let mut node = booted(1);
    assert_eq!(node.applied(), LogIndex(1));
    assert_eq!(run(&mut node, 5), ["install 3"], "and nothing above it before that is done");
    node.step(node.status().now, Input::Applied(LogIndex(3))).unwrap();
    let handed = run(&mut node, 2);
    assert_eq!(handed.last().unwrap(), "apply to 6", "{handed:?}");
    assert_eq!(node.check(), Ok(()));
}

#[test]
fn a_machine_at_its_snapshot_goes_on_from_there() {
    let handed = run(&mut booted(3), 5);
    assert!(handed[0].starts_with("apply"), "{handed:?}");
}

#[test]
fn an_install_that_failed_or_was_lost_is_handed_out_again() {
    let mut node = booted(1);
    assert_eq!(run(&mut node, 5), ["install 3"]);
    let now = node.status().now;
    for _ in 0..3 {
        // Told twice before anybody asks for it: handed out once.
        node.step(now, Input::ApplyFailed(LogIndex(3))).unwrap();
        node.step(now, Input::ApplyFailed(LogIndex(3))).unwrap();
        assert_eq!(run(&mut node, 1), ["install 3"]);
    }
    node.step(now, Input::ApplyFailed(LogIndex(2))).unwrap();
    assert_eq!(run(&mut node, 5), Vec::<String>::new(), "the machine before it matters no more");
    assert_eq!(node.apply_halted(), None);
    node.step(node.status().now, Input::Applied(LogIndex(3))).unwrap();
    let handed = run(&mut node, 2);
    assert_eq!(handed.last().unwrap(), "apply to 6", "{handed:?}");
    let late = node.step(node.status().now, Input::ApplyFailed(LogIndex(3)));
    assert_eq!(late, Err(Rejected::AppliedTooFar), "it is done");
}
