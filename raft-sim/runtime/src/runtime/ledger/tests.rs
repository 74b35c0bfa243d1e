//! Each check of the ledger fires for a history that breaks its rule, and only then.

use raft_core::{
    ConfigAction, Configuration, LogIndex, LogPosition, NodeId, Term,
    rsm::{Applying, Machine, Serde, SessionId},
};
use raft_runtime::Error;
use serde::{Deserialize, Serialize};

use super::{CallId, Purpose, SharedLedger, encode};
use crate::{
    oracle::Defect,
    runtime::{Application, probe::Probe},
    schedule::ClientOp,
};

/// Adds up its commands, and must stay below 100.
#[derive(Default, Serialize, Deserialize)]
struct Total(u64);

impl Machine for Total {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, _: &Applying, amount: u64) -> u64 {
        self.0 = self.0.checked_add(amount).expect("overflow");
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

impl Application for Total {
    type Machine = Serde<Self>;
    type OldMachine = Serde<Self>;

    fn machine(&self) -> Serde<Self> {
        Serde(Self(self.0))
    }

    fn old_machine(&self) -> Serde<Self> {
        self.machine()
    }

    fn command(&self, _: &ClientOp, word: u64) -> u64 {
        word
    }

    fn query(&self, _: &ClientOp, _: u64) -> Option<()> {
        Some(())
    }

    fn invariant(&self, Serde(total): &Serde<Self>) -> Result<(), String> {
        if total.0 < 100 { Ok(()) } else { Err("too much".to_owned()) }
    }
}

const SESSION: SessionId = SessionId(1);
const TIMEOUT_NS: u64 = 10;

/// A ledger with two state machines.
struct History {
    ledger: SharedLedger,
    nodes: [Probe<Serde<Total>>; 2],
}

impl History {
    /// The state machines start with the given totals, whereas a replay starts with 0.
    fn starting_at(totals: [u64; 2]) -> Self {
        let ledger = SharedLedger::new::<Total>(true);
        let node = |n: usize| Probe::new(Serde(Total(totals[n])), NodeId(n as u64), ledger.clone());
        Self { nodes: [node(0), node(1)], ledger }
    }

    fn begin(&self, purpose: &Purpose<'_>) -> CallId {
        self.ledger.lock().begin(0, "a client", purpose, TIMEOUT_NS)
    }

    fn apply(&mut self, node: usize, index: u64, command: (CallId, u64)) -> Vec<u8> {
        encode(&self.nodes[node].apply(&Applying::at(LogIndex(index), 0).by(SESSION), command))
    }

    /// Starts a write, and applies it on node 0.
    fn write(&mut self, index: u64, amount: u64) -> (CallId, Vec<u8>) {
        let id = self.begin(&Purpose::Write(&encode(&amount)));
        (id, self.apply(0, index, (id, amount)))
    }

    fn acknowledged_write(&mut self, index: u64, amount: u64) -> CallId {
        let (id, reply) = self.write(index, amount);
        self.ledger.lock().end_write(id, &Ok(reply));
        id
    }

    fn read(&self, node: usize, purpose: &Purpose<'_>) {
        let id = self.begin(purpose);
        let answer = encode(&self.nodes[node].query((id, ())));
        self.ledger.lock().end_read(id, &Ok(answer), matches!(purpose, Purpose::Read(_)));
    }

    fn notify(&self, node: usize, watch: CallId) {
        let answer = encode(&self.nodes[node].query((watch, ())));
        self.ledger.lock().on_watch_answer(watch, answer);
    }

    fn end_session(&mut self, index: u64) {
        self.nodes[0].session_ended(&Applying::at(LogIndex(index), 0), SESSION);
    }

    /// Returns the first defect that the ledger has seen, or that a replay finds.
    fn defect(self) -> Option<Defect> {
        drop(self.nodes);
        let ledger = self.ledger.lock();
        match ledger.checks.iter().find(|(_, check)| check.is_err()) {
            Some((defect, _)) => Some(*defect),
            None => ledger.replay(&Total(0)).err().map(|mismatch| mismatch.defect),
        }
    }
}

fn defect_of(play: impl FnOnce(&mut History)) -> Option<Defect> {
    let mut history = History::starting_at([0, 0]);
    play(&mut history);
    history.defect()
}

#[test]
fn a_correct_history_passes() {
    let defect = defect_of(|history| {
        let id = history.acknowledged_write(2, 5);
        history.read(1, &Purpose::LocalRead(&[]));
        history.apply(1, 2, (id, 5));
        history.read(1, &Purpose::Read(&[]));

        let (id, _) = history.write(3, 1);
        history.ledger.lock().end_write(id, &Err(Error::Unknown(String::new())));

        history.ledger.lock().trust(0, SESSION);
        history.ledger.lock().distrust(SESSION);
        history.end_session(4);
        assert_eq!(history.ledger.lock().open_session(), None);
    });
    assert_eq!(defect, None);
}

#[test]
fn an_acknowledged_write_must_have_been_applied() {
    let lost = defect_of(|history| {
        let id = history.begin(&Purpose::Write(&[1]));
        history.ledger.lock().end_write(id, &Ok(vec![1]));
    });
    assert_eq!(lost, Some(Defect::WriteNotApplied));
}

#[test]
fn a_write_must_not_be_applied_twice() {
    let twice = defect_of(|history| {
        let (id, _) = history.write(2, 1);
        history.apply(0, 3, (id, 1));
    });
    assert_eq!(twice, Some(Defect::WriteAppliedTwice));
}

#[test]
fn an_applied_write_must_not_be_rejected() {
    let before = defect_of(|history| {
        let (id, _) = history.write(2, 1);
        history.ledger.lock().end_write(id, &Err(Error::Overloaded));
    });
    assert_eq!(before, Some(Defect::FailedWriteApplied));
}

#[test]
fn a_rejected_write_must_not_be_applied_later() {
    let after = defect_of(|history| {
        let id = history.begin(&Purpose::Write(&[1]));
        history.ledger.lock().end_write(id, &Err(Error::TimedOut(String::new())));
        history.apply(0, 2, (id, 1));
    });
    assert_eq!(after, Some(Defect::FailedWriteApplied));
}

#[test]
fn a_write_must_return_the_reply_of_the_state_machine() {
    let wrong = defect_of(|history| {
        let (id, _) = history.write(2, 1);
        history.ledger.lock().end_write(id, &Ok(vec![7]));
    });
    assert_eq!(wrong, Some(Defect::WrongResult));
}

#[test]
fn a_read_must_reflect_a_completed_write() {
    let after_write = defect_of(|history| {
        history.acknowledged_write(2, 1);
        history.read(1, &Purpose::Read(&[]));
    });
    assert_eq!(after_write, Some(Defect::StaleRead));
}

#[test]
fn a_read_must_not_be_older_than_a_completed_read() {
    let after_read = defect_of(|history| {
        history.write(2, 1);
        history.read(0, &Purpose::Read(&[]));
        history.read(1, &Purpose::Read(&[]));
    });
    assert_eq!(after_read, Some(Defect::StaleRead));
}

#[test]
fn a_read_must_return_the_answer_of_a_state_machine() {
    let invented = defect_of(|history| {
        let id = history.begin(&Purpose::Read(&[]));
        history.ledger.lock().end_read(id, &Ok(vec![0]), true);
    });
    assert_eq!(invented, Some(Defect::WrongResult));
}

#[test]
fn a_watch_neither_repeats_nor_goes_back() {
    for second in [0, 1] {
        let defect = defect_of(|history| {
            let watch = history.begin(&Purpose::Watch(&[]));
            history.write(2, 1);
            history.notify(0, watch);
            history.notify(second, watch);
        });
        assert_eq!(defect, Some(Defect::WatchWrong));
    }
}

#[test]
fn state_machines_must_apply_the_same_commands() {
    let other_command = defect_of(|history| {
        let (id, _) = history.write(2, 1);
        history.apply(1, 2, (id + 1, 1));
    });
    assert_eq!(other_command, Some(Defect::ReplicasDiffer));
}

#[test]
fn state_machines_must_give_the_same_replies() {
    let mut other_reply = History::starting_at([0, 1]);
    let (id, _) = other_reply.write(2, 1);
    other_reply.apply(1, 2, (id, 1));
    assert_eq!(other_reply.defect(), Some(Defect::ReplicasDiffer));
}

#[test]
fn an_answer_must_match_a_replay() {
    let other_answer = History::starting_at([0, 1]);
    other_answer.read(1, &Purpose::Read(&[]));
    assert_eq!(other_answer.defect(), Some(Defect::ReplicasDiffer));
}

#[test]
fn a_final_state_must_match_a_replay() {
    assert_eq!(History::starting_at([0, 1]).defect(), Some(Defect::SnapshotsDiffer));
}

#[test]
fn a_replay_checks_the_invariant() {
    assert_eq!(defect_of(|history| _ = history.write(2, 100)), Some(Defect::InvariantBroken));
}

#[test]
fn a_panic_of_the_application_is_reported() {
    let defect = defect_of(|history| {
        history.write(2, 1);
        let write = core::panic::AssertUnwindSafe(|| history.write(3, u64::MAX));
        assert!(std::panic::catch_unwind(write).is_err());
    });
    assert_eq!(defect, Some(Defect::StateMachineStopped));
}

#[test]
fn a_session_must_not_end_while_its_holder_relies_on_it() {
    let early = defect_of(|history| {
        history.ledger.lock().trust(0, SESSION);
        history.end_session(2);
    });
    assert_eq!(early, Some(Defect::SessionEndedEarly));
}

#[test]
fn an_ended_session_must_not_run_a_command() {
    let used = defect_of(|history| {
        history.end_session(2);
        history.write(3, 1);
    });
    assert_eq!(used, Some(Defect::EndedSessionUsed));
}

#[test]
fn a_session_must_not_end_twice() {
    let again = defect_of(|history| (2..4).for_each(|index| history.end_session(index)));
    assert_eq!(again, Some(Defect::EndedSessionUsed));
}

#[test]
fn a_call_ends_by_its_timeout_unless_its_process_was_paused() {
    for (is_paused, expected) in [(false, Some(Defect::CallOverdue)), (true, None)] {
        let defect = defect_of(|history| {
            history.begin(&Purpose::Read(&[]));
            let mut ledger = history.ledger.lock();
            // The call belongs to process 0.
            let paused_process = if is_paused { 0 } else { 1 };
            ledger.excuse(paused_process);
            ledger.now = TIMEOUT_NS + 1;
            ledger.check_pending();
        });
        assert_eq!(defect, expected);
    }
}

#[test]
fn a_backup_has_the_writes_that_completed_before_it() {
    for (index, expected) in [(1, Some(Defect::BackupIncomplete)), (2, None)] {
        let defect = defect_of(|history| {
            history.acknowledged_write(2, 1);
            let id = history.begin(&Purpose::Other(&String::new));
            history.acknowledged_write(3, 1);
            history.ledger.lock().check_backup(id, LogIndex(index));
        });
        assert_eq!(defect, expected);
    }
}

#[test]
fn a_server_reports_each_new_command_once_and_in_order() {
    let wrong = Some(Defect::FalseStatus);
    for (reported, expected) in [([1, 2], None), ([0, 1], wrong), ([2, 1], wrong), ([1, 1], wrong)]
    {
        let defect = defect_of(|history| {
            history
                .ledger
                .lock()
                .on_subscription(NodeId(0), LogPosition::new(Term(9), LogIndex(2)));
            let writes = [2, 3, 4].map(|index| (LogIndex(index), history.write(index, 1)));
            for (index, (id, reply)) in reported.map(|nth: usize| &writes[nth]) {
                history.ledger.lock().on_reported(NodeId(0), *id, *index, reply);
            }
        });
        assert_eq!(defect, expected, "{reported:?}");
    }
}

#[test]
fn a_membership_change_must_take_effect_as_its_result_reports() {
    let timed_out = Error::TimedOut(String::new());
    let unknown = Error::Unknown(String::new());

    for (is_committed, error, is_right) in [
        (true, None, true),
        (true, Some(&unknown), true),
        (false, Some(&timed_out), true),
        (true, Some(&timed_out), false),
        (false, None, false),
    ] {
        let defect = defect_of(|history| {
            let commit = |index, voters: u64| {
                let configuration = Configuration::new((1..=voters).map(NodeId)).unwrap();
                history.ledger.lock().on_configuration(LogIndex(index), &configuration, |_| false);
            };
            commit(1, 3);

            let id = history.begin(&Purpose::Other(&String::new));
            history.ledger.lock().begin_change(id, &ConfigAction::Remove { node: NodeId(3) });
            commit(2, if is_committed { 2 } else { 3 });
            history.ledger.lock().end(id, error);
        });
        assert_eq!(defect, (!is_right).then_some(Defect::ChangeMisreported), "{error:?}");
    }
}

#[test]
fn a_closed_session_must_have_ended() {
    assert_eq!(
        defect_of(|history| history.ledger.lock().on_closed(SESSION)),
        Some(Defect::FalseStatus)
    );
}

#[test]
fn a_call_must_not_time_out_in_a_calm_run() {
    let defect = defect_of(|history| {
        history.ledger.lock().is_calm = true;
        let id = history.begin(&Purpose::Read(&[]));
        history.ledger.lock().end(id, Some(&Error::TimedOut(String::new())));
    });
    assert_eq!(defect, Some(Defect::FailureWithoutFault));
}

#[test]
fn two_handles_must_not_report_leadership_in_one_term() {
    let shared_term = defect_of(|history| {
        (1..3).for_each(|node| history.ledger.lock().on_leadership(NodeId(node), Term(2)));
    });
    assert_eq!(shared_term, Some(Defect::FalseStatus));
}

#[test]
fn a_handle_must_report_a_command_at_its_index() {
    for (index, expected) in [(2, None), (3, Some(Defect::FalseStatus))] {
        let defect = defect_of(|history| {
            let (id, reply) = history.write(2, 1);
            history.ledger.lock().on_reported(NodeId(1), id, LogIndex(index), &reply);
        });
        assert_eq!(defect, expected);
    }
}

#[test]
fn each_call_must_have_its_own_index() {
    for (index, expected) in [(3, None), (2, Some(Defect::IndexRepeated))] {
        let defect = defect_of(|history| {
            history.write(2, 1);
            history.end_session(index);
        });
        assert_eq!(defect, expected);
    }
}
