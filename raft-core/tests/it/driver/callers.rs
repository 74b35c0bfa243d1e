//! Tests that each caller gets exactly one response, whatever happens to its request.

use raft_core::{
    Apply, DeferredRefusal, Entries, Entry, EntryKind, HaltReason, LogIndex, LogPosition,
    OperationFailure, OperationTicket, Options, Outcome, Output, ReadFailure, ReadLevel,
    ReadTicket, Term, Ticket, UnknownReason,
    driver::{Callers, End},
};

use crate::driver::world::World;

/// Runs a real cluster with random events. Each accepted request must get exactly one response,
/// each acknowledged command must be in every state machine, and no read may miss an acknowledged
/// command.
#[test]
fn every_caller_gets_one_response_and_acknowledged_writes_persist() {
    let mut ends = std::collections::BTreeMap::new();
    let mut crashes = 0;
    let mut torn = 0;
    let mut installed = 0;
    let mut written = 0;

    for seed in 0..28 {
        let mut world = World::new(seed);
        for _ in 0..3_000 {
            world.one_event();
        }
        world.settle();

        let machine = &world.hosts[0].machine;
        assert!(world.hosts.iter().all(|host| host.machine == *machine), "seed {seed}");
        for command in &world.replies.written {
            let times = machine.iter().filter(|applied| *applied == command).count();
            assert_eq!(times, 1, "seed {seed}: acknowledged command {command}");
        }
        for host in &world.hosts {
            // At most three snapshots are kept: the newest, one that may still be sent to a peer,
            // and the last one received.
            assert!(host.files.snapshots.len() <= 3, "{:?}", host.files.snapshots.keys());
        }

        world.shut_down();
        for request in 1..=world.requests() {
            let times = world.replies.times.get(&request);
            assert_eq!(times, Some(&1), "seed {seed}: request {request}");
        }
        assert!(world.hosts.iter().all(|host| host.callers.is_empty()));

        crashes += world.crashes;
        torn += world.torn;
        installed += world.installed;
        written += world.replies.written.len();
        for (end, times) in &world.replies.ends {
            *ends.entry(*end).or_insert(0) += times;
        }
    }

    // Check that the runs covered each kind of outcome, because the test would otherwise prove
    // little.
    for end in ["readable", "unreadable", "not applied", "gone"] {
        assert!(ends.get(end).is_some_and(|times| *times > 5), "{end}: {ends:?}");
    }
    assert!(crashes > 50, "only {crashes} crashes");
    assert!(torn > 10, "only {torn} torn writes");
    assert!(installed > 10, "only {installed} snapshots were installed");
    assert!(written > 500, "only {written} writes were acknowledged");
}

#[test]
fn a_duplicate_ticket_or_one_beyond_the_limit_is_rejected() {
    let mut options = Options::default();
    options.proposals_max = 1;
    options.apply_inflight_entries_max = 1;
    options.deferred_max = 1;
    options.reads_max = 1;
    let mut callers = Callers::new(&options);

    callers.wait(Ticket(1), "Ann").unwrap();
    let rejected = callers.wait(Ticket(1), "Bob").unwrap_err();
    assert_eq!((rejected.caller, rejected.taken), ("Bob", true));

    let mut next = 2;
    while callers.wait(Ticket(next), "Eve").is_ok() {
        next += 1;
    }
    let rejected = callers.wait(Ticket(next), "Bob").unwrap_err();
    assert_eq!((rejected.caller, rejected.taken), ("Bob", false));
    assert_eq!(callers.len(), 4 + 255);
    assert_eq!(callers.take(Ticket(1)), Some("Ann"));
    assert_eq!(callers.take(Ticket(1)), None);
}

/// Returns an apply batch of three commands at indexes 5 to 7, proposed locally with tickets 7 to
/// 9.
fn apply(skipped: bool) -> Apply {
    let command = |index| {
        let entry = Entry { kind: EntryKind::COMMAND, ..Entry::default() };
        (LogPosition::new(Term(1), LogIndex(index)), entry)
    };
    let entries = Entries::collect((5..=7).map(command)).unwrap();
    Apply { entries, first_ticket: Some(Ticket(7)), skipped }
}

#[test]
fn each_output_ends_exactly_the_callers_that_it_names() {
    let all = || {
        let mut callers = Callers::new(&Options::default());
        (6..=10).for_each(|ticket| callers.wait(Ticket(ticket), ticket).unwrap());
        callers.wait(ReadTicket(7), 107).unwrap();
        callers.wait(OperationTicket(7), 207).unwrap();
        callers
    };
    let ended = |output: Output| all().ended(&output);

    let index = LogIndex(4);
    let level = ReadLevel::Local;
    let ready = Output::ReadReady {
        ticket: ReadTicket(7),
        index,
        term: Term(1),
        level,
        staleness_ns: None,
    };
    assert_eq!(ended(ready), [(107, End::Readable { index, level, staleness_ns: None })]);

    let reason = ReadFailure::DeadlinePassed;
    let failed = Output::ReadFailed { ticket: ReadTicket(7), reason };
    assert_eq!(ended(failed), [(107, End::Unreadable(reason))]);

    let end = |result| Output::OperationEnded { ticket: OperationTicket(7), result };
    assert_eq!(ended(end(Ok(index))), [(207, End::Done(index))]);
    let failure = OperationFailure::TimedOut;
    assert_eq!(ended(end(Err(failure))), [(207, End::Failed(failure))]);
    assert!(
        End::Failed(failure).is_unknown() && End::Failed(OperationFailure::Cancelled).is_unknown()
    );
    assert!(!End::Failed(OperationFailure::Superseded).is_unknown());

    let outcome = Outcome::Unknown(UnknownReason::LeadershipLost);
    let range = Output::Outcome { first: Ticket(9), count: 5, outcome };
    assert_eq!(ended(range), [9, 10].map(|caller| (caller, End::NotApplied(outcome))));
    assert_eq!(ended(Output::Apply(apply(true))), [7, 8, 9].map(|caller| (caller, End::Skipped)));
    assert_eq!(ended(Output::Halted(HaltReason::Shutdown)).len(), 7);

    // Applied commands are not ended here. The driver responds to them in log order with the state
    // machine's result.
    let mut callers = all();
    assert_eq!(callers.ended(&Output::Apply(apply(false))), []);
    let answered: Vec<_> =
        callers.applied(&apply(false)).map(|(at, caller)| (at.position.index.0, caller)).collect();
    assert_eq!(answered, [(5, Some(7)), (6, Some(8)), (7, Some(9))]);
    assert_eq!(callers.applied(&apply(false)).filter(|(_, caller)| caller.is_some()).count(), 0);
}

#[test]
fn a_deferred_caller_is_tracked_by_its_new_ticket() {
    let mut callers = Callers::new(&Options::default());
    // The tickets of deferred proposals have the highest bit set.
    let deferred = Ticket((1 << 63) | 1);
    callers.wait(deferred, "Ann").unwrap();
    callers.wait(Ticket(deferred.0 + 1), "Bob").unwrap();

    let admitted = Output::Admitted { deferred, ticket: Ticket(8), index: LogIndex(6) };
    assert_eq!(callers.ended(&admitted), []);
    let outcome = Outcome::Refused(DeferredRefusal::Halted);
    let refused = Output::Outcome { first: deferred, count: 2, outcome };
    assert_eq!(callers.ended(&refused), [("Bob", End::NotApplied(outcome))]);

    let ended: Vec<_> = callers.applied(&apply(false)).filter_map(|(_, caller)| caller).collect();
    assert_eq!(ended, ["Ann"]);
}

#[test]
fn the_caller_with_the_highest_ticket_gets_its_response() {
    let mut callers = Callers::new(&Options::default());
    let first = Ticket(u64::MAX);
    callers.wait(first, "Ann").unwrap();
    let outcome = Outcome::Superseded;
    assert!(callers.ended(&Output::Outcome { first, count: 0, outcome }).is_empty());
    let ended = callers.ended(&Output::Outcome { first, count: 1, outcome });
    assert_eq!(ended, [("Ann", End::NotApplied(outcome))]);
}
