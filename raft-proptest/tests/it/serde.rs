//! Tests that the public types round-trip through JSON, and that deserialisation rejects values
//! that the constructors would reject.

use std::fmt::Debug;

use bytes::Bytes;
use raft_core::{
    Accepted, Apply, Boot, BootId, Bootstrap, Capacity, ClusterId, ConfigAction, ConfigChange,
    ConfigChanged, ConfigExpect, Configuration, DisableReason, Entries, Entry, EntryKind, GroupId,
    HaltReason, HardState, Incarnation, Input, Instant, LogIndex, LogPosition, Node, NodeId,
    NotContiguous, Options, Origin, Outcome, Output, Priority, Proposal, ReadLevel, ReadRequest,
    ReceivedSnapshot, RecoveryEpoch, RecoveryPlan, Rejected, Role, Run, SendFailure, StageId, Term,
    TermRun, Ticket, TransferRequest, UnknownReason, types, wire,
};
use raft_proptest::bytes::{
    arbitrary::{Around, envelope, hard_state, meta, settings},
    mutate::choices,
    source::Source,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

#[track_caller]
fn assert_round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let text = serde_json::to_string(value).unwrap();
    let decoded: T = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
    assert_eq!(&decoded, value, "{text}");
}

fn run(term: u64, first: u64, count: u8) -> Run {
    let entry = |n| Entry {
        kind: EntryKind::COMMAND,
        payload: Bytes::copy_from_slice(&[n]),
        ..Entry::default()
    };
    Run::seal(Term(term), LogIndex(first), (0..count).map(entry).collect()).unwrap()
}

fn entries() -> Entries {
    let mut entries = Entries::from(run(2, 5, 3));
    entries.push(run(2, 8, 1)).unwrap();
    entries.push(run(4, 9, 2)).unwrap();
    entries
}

#[test]
fn ids_and_plain_values_round_trip() {
    for number in [0, 1, u64::MAX] {
        assert_round_trip(&NodeId(number));
        assert_round_trip(&Term(number));
        assert_round_trip(&LogIndex(number));
        assert_round_trip(&ClusterId(number));
        assert_round_trip(&GroupId(number));
        assert_round_trip(&Incarnation(number));
        assert_round_trip(&BootId(number));
        assert_round_trip(&Ticket(number));
        assert_round_trip(&types::ReadTicket(number));
        assert_round_trip(&types::OperationTicket(number));
        assert_round_trip(&StageId(number));
        assert_round_trip(&Instant(number));
        assert_round_trip(&LogPosition::new(Term(number), LogIndex(number)));
        assert_round_trip(&RecoveryEpoch { number, plan_id: number });
    }

    for role in [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader] {
        assert_round_trip(&role);
    }
    assert_round_trip(&types::Membership::Witness);
    assert_round_trip(&types::Lifecycle::Quarantined);
}

#[test]
fn an_id_is_serialised_as_a_bare_number() {
    assert_eq!(serde_json::to_value(NodeId(5)).unwrap(), json!(5));
}

#[test]
fn entries_and_logs_round_trip() {
    assert_round_trip(&run(3, 7, 2));
    assert_round_trip(&run(3, 7, 5).as_slice().to_vec());
    assert_round_trip(&entries());
    assert_round_trip(&Entries::EMPTY);
    assert_round_trip(&TermRun { first: LogIndex(3), term: Term(2) });
    let at = LogPosition::new(Term(1), LogIndex(2));
    assert_round_trip(&NotContiguous { after: at, found: at });
}

#[test]
fn a_slice_of_entries_serialises_only_its_own_entries() {
    // The slice 6..=7 shares its storage with the whole run 5..=9.
    let whole = run(2, 5, 5);
    let slice = whole.suffix(LogIndex(6)).unwrap().prefix(LogIndex(7)).unwrap();
    let middle = Entries::from(slice);

    let expected = json!([{"term": 2, "first": 6, "entries": whole.as_slice()[1..3]}]);
    assert_eq!(serde_json::to_value(&middle).unwrap(), expected);
    assert_round_trip(&middle);
}

#[test]
fn invalid_entries_are_rejected() {
    let good = serde_json::to_value(entries()).unwrap();
    assert!(serde_json::from_value::<Entries>(good.clone()).is_ok());

    let decode_corrupted = |corrupt: &dyn Fn(&mut Value)| {
        let mut value = good.clone();
        corrupt(&mut value);
        serde_json::from_value::<Entries>(value).map_err(|error| error.to_string())
    };
    let rejected = [
        decode_corrupted(&|value| value[1]["first"] = json!(9)),
        decode_corrupted(&|value| value[1]["term"] = json!(1)),
        decode_corrupted(&|value| value[0]["first"] = json!(0)),
        decode_corrupted(&|value| value[2]["first"] = json!(u64::MAX)),
        decode_corrupted(&|value| value[0]["entries"] = json!([])),
    ];

    for (number, result) in rejected.iter().enumerate() {
        assert!(result.is_err(), "case {number}: {result:?}");
    }

    let gap = decode_corrupted(&|value| drop(value.as_array_mut().unwrap().remove(1))).unwrap_err();
    assert!(gap.contains("entry 4/9 cannot follow entry 2/7"), "{gap}");

    let run: Result<Run, _> = serde_json::from_value(json!({"term": 1, "first": 1, "entries": []}));
    assert!(run.is_err());
}

#[test]
fn configurations_options_and_settings_round_trip() {
    let options = Options::default();
    assert_round_trip(&options);
    assert_round_trip(&options.settings());
    assert_round_trip(&Configuration::new([1, 2, 3].map(NodeId)).unwrap());
    assert_round_trip(&Configuration::default());

    for number in 0..200 {
        let bytes = choices(3, number, 60);
        assert_round_trip(&settings(&mut Source::new(&bytes)));
    }
}

#[test]
fn a_configuration_in_which_a_voter_is_also_a_learner_is_rejected() {
    let decoded: Result<Configuration, _> = serde_json::from_value(json!({
        "voters": [1, 2, 3], "outgoing": [], "learners": [2], "learners_next": [],
        "witnesses": [], "incarnations": [], "explicit_leave": false, "recoveries": []
    }));
    assert!(decoded.is_err());
}

#[test]
fn messages_and_frames_round_trip() {
    for number in 0..600 {
        let bytes = choices(4, number, 80);
        let envelope = envelope(&mut Source::new(&bytes), &Around::default());
        assert_round_trip(&envelope);

        let mut frame = Vec::new();
        if wire::encode(&envelope, 1, &mut frame).is_ok() {
            assert_round_trip(&wire::decode(frame.into()).unwrap());
        }
    }

    let mut peers = wire::Peers::new(1);
    peers.learn(NodeId(4), 1);
    assert!(peers.decode(Bytes::from_static(b"nothing")).is_err());
    assert_round_trip(&peers);
    assert_round_trip(&peers.versions(NodeId(4)));
    assert_round_trip(&wire::Limits::default());
    assert_round_trip(&wire::NotInVersion::Message { kind: 9, version: 0 });
    assert_round_trip(&wire::Refusal::Checksum);
}

#[test]
fn disks_and_snapshots_round_trip() {
    for number in 0..200 {
        let bytes = choices(5, number, 80);
        let mut source = Source::new(&bytes);
        let hard: HardState = hard_state(&mut source);
        let meta = meta(&mut source, LogPosition::new(Term(2), LogIndex(5)));
        assert_round_trip(&hard);
        assert_round_trip(&meta);

        let term = meta.position.term;
        let (members, snapshot) = (Configuration::default(), Some(meta.clone()));
        assert_round_trip(&Boot::from_log::<Entry>(BootId(2), 3, hard, members, snapshot, []));
        let epoch = RecoveryEpoch { number, plan_id: 5 };
        let origin = Origin { cluster: ClusterId(7), group: GroupId(1), epoch };
        assert_round_trip(&ReceivedSnapshot {
            stage: StageId(1),
            meta,
            from: NodeId(2),
            term,
            origin,
            from_disk: None,
        });
    }

    for reason in [
        DisableReason::Operator(7),
        DisableReason::UnsupportedEntry { index: LogIndex(3), kind: 9 },
        DisableReason::SkipAfterApply { index: LogIndex(3) },
    ] {
        assert_round_trip(&reason);
    }
}

#[test]
fn inputs_round_trip() {
    let change = ConfigChange {
        expect: Some(ConfigExpect::Voters(vec![NodeId(1)])),
        action: ConfigAction::ReplaceVoters { voters: vec![NodeId(2)], explicit_leave: true },
        force: true,
    };
    let plan = RecoveryPlan {
        data_may_be_lost: true,
        survivors: vec![NodeId(1)],
        keep: NodeId(1),
        last: LogPosition::ZERO,
        term: Term(3),
        epoch: RecoveryEpoch { number: 1, plan_id: 2 },
    };
    let bootstrap = Bootstrap {
        configuration: Configuration::new([NodeId(1)]).unwrap(),
        position: LogPosition::new(Term(1), LogIndex(1)),
        settings: Some(Options::default().settings()),
        stage: Some(StageId(4)),
        digest: 5,
        size_bytes: 6,
    };
    let proposal = Proposal {
        payload: "x".into(),
        priority: Priority::Low,
        deadline: Some(Instant(4)),
        label: 9,
    };
    let read =
        ReadRequest { level: ReadLevel::Lease, min_index: LogIndex(4), deadline: Some(Instant(1)) };

    for input in [
        Input::Tick,
        Input::Propose("x".into()),
        Input::Read,
        Input::Applied(LogIndex(4)),
        Input::ProposeWith(Box::new(proposal)),
        Input::ReadWith(read),
        Input::ChangeConfig(Box::new(change)),
        Input::TransferLeader(TransferRequest { to: Some(NodeId(2)), replace: true }),
        Input::Campaign { min_term: Term(5) },
        Input::SetEligibility { priority: 3, can_lead: false },
        Input::Bootstrap(Box::new(bootstrap)),
        Input::Unreachable(NodeId(3)),
        Input::Capacity(Capacity::ConfigOnly),
        Input::Disable(DisableReason::Operator(1)),
        Input::UnsafeRecover(Box::new(plan.clone())),
        Input::AcceptRecovery(Box::new(plan)),
        Input::Shutdown,
    ] {
        assert_round_trip(&input);
    }
}

#[test]
fn outputs_and_step_results_round_trip() {
    for output in [
        Output::Apply(Apply { entries: entries(), first_ticket: Some(Ticket(4)), skipped: false }),
        Output::RoleChanged { role: Role::Leader, term: Term(3) },
        Output::Outcome {
            first: Ticket(1),
            count: 2,
            outcome: Outcome::Unknown(UnknownReason::Shutdown),
        },
        Output::CompactTo(LogIndex(4)),
        Output::DiscardSnapshot(StageId(2)),
        Output::ConfigChanged(Box::new(ConfigChanged {
            configuration: Configuration::default(),
            index: LogIndex(3),
            committed: true,
        })),
        Output::Halted(HaltReason::ReadMismatch { index: LogIndex(2) }),
    ] {
        assert_round_trip(&output);
    }

    assert_round_trip(&Accepted::default());
    assert_round_trip(&Rejected::WrongEpoch);
    assert_round_trip(&SendFailure::Overloaded);
}

#[test]
fn the_outputs_and_the_status_of_a_running_node_round_trip() {
    let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
    let voters = Configuration::new([NodeId(1)]).unwrap();
    let boot = Boot::new(BootId(1), 1, hard, voters);
    let mut node = Node::boot(Options::default(), boot, Instant(0)).unwrap();

    let mut now = Instant(0);
    for round in 0..40_u8 {
        now = node.deadline().unwrap_or(now).max(now);
        let _ = node.step(now, Input::Tick);
        let _ = node.propose(now, Bytes::copy_from_slice(&[round]));

        while let Some(output) = node.poll() {
            assert_round_trip(&output);
            match output {
                Output::Persist(write) => {
                    let _ = node.step(now, Input::Persisted(write.ack));
                }
                Output::Apply(apply) => {
                    let last = apply.entries.last().map(|at| at.index).unwrap_or_default();
                    let _ = node.step(now, Input::Applied(last));
                }
                _ => {}
            }
        }
    }

    assert!(node.applied() > LogIndex(20), "the node applied too few entries: {}", node.status());
    assert_round_trip(&node.status());
    assert_round_trip(&node.queues());
}

/// Tests that the error types round-trip through JSON, so that callers can log them or put them
/// into replies.
mod errors {
    use raft_core::{
        BootError, BootstrapError, CampaignError, CatalogueError, Change, ChangeError, ChooseError,
        ConfigLevel, ConfigurationError, DecodeConfigurationError, DecodeSettingsError, ForkError,
        Leftover, Lifecycle, LifecycleError, Look, NoLease, Note, OperationFailure, OptionsError,
        PlanError, ProposeError, ReadError, ReadFailure, Readiness, RecoveryError, SkipError,
        TakeSnapshotError, TransferError, TransferRefusal, Unfit,
        chunk::{ChunkOptions, ChunkOptionsError},
    };

    use super::*;

    const AT: LogPosition = LogPosition::new(Term(3), LogIndex(9));

    #[test]
    fn request_errors_round_trip() {
        let hint = Some(NodeId(2));
        let reason = Some(DisableReason::MustRejoin);
        for error in [
            ProposeError::NotLeader { hint },
            ProposeError::NotLeader { hint: None },
            ProposeError::ElectionInProgress { term: Term(4) },
            ProposeError::Disabled { reason },
            ProposeError::Transferring { to: hint },
            ProposeError::ApplyHalted { at: None },
            ProposeError::ApplyQueueFull { entries: 1, bytes: 2 },
            ProposeError::TooLarge { max: 7 },
            ProposeError::QueueFull { priority: Priority::Low },
            ProposeError::CommitStalled,
            ProposeError::Halted,
        ] {
            assert_round_trip(&error);
        }

        for error in [
            ReadError::LeaseUnavailable(NoLease::Expired { at: Instant(5) }),
            ReadError::LeaseUnavailable(NoLease::TransferAlive { to: NodeId(3) }),
            ReadError::IndexTooFarAhead { last: LogIndex(4) },
            ReadError::NoData,
        ] {
            assert_round_trip(&error);
        }

        assert_round_trip(&ReadFailure::Transferring { to: NodeId(1) });
        assert_round_trip(&OperationFailure::Refused(TransferRefusal::LogDiffers));
    }

    #[test]
    fn an_unknown_reason_is_not_taken_for_a_known_one() {
        let decode = |reason: &str| serde_json::from_value::<ProposeError>(json!(reason));
        assert_eq!(decode("Halted").unwrap(), ProposeError::Halted);

        let error = decode("QuorumOfOne").unwrap_err().to_string();
        assert!(error.contains("unknown variant `QuorumOfOne`"), "{error}");
    }

    #[test]
    fn operator_errors_round_trip() {
        let lagging =
            Readiness::Lagging { matched: LogIndex(1), applied: LogIndex(2), needed: LogIndex(3) };
        let configuration = Configuration::new([1, 2].map(NodeId)).unwrap();
        for error in [
            ChangeError::ConfigMismatch { index: LogIndex(2), configuration },
            ChangeError::NotReady(lagging),
            ChangeError::WouldBreakQuorum { responsive: 1, needed: 2 },
            ChangeError::InvalidSettings(OptionsError::Zero("reads_max")),
            ChangeError::InvalidSettings(OptionsError::Priority),
            ChangeError::CommitStalled,
        ] {
            assert_round_trip(&error);
        }

        let empty = Configuration::new([]).unwrap_err();
        assert_round_trip::<ConfigurationError>(&empty);
        assert_round_trip(&ChangeError::InvalidConfiguration(empty));
        assert_round_trip(&Change::Unchanged(LogIndex(4)));
        assert_round_trip(&ConfigLevel::Committed);
        assert_round_trip(&TransferError::TargetLagging { behind: 4 });
        assert_round_trip(&CampaignError::WrongRole { role: Role::Leader });
        assert_round_trip(&CampaignError::LeaseHeld { until: Instant(9) });
        assert_round_trip(&LifecycleError::StillUnsupported { index: LogIndex(1), kind: 200 });
        assert_round_trip(&SkipError::DigestMismatch { actual: u64::MAX });
        assert_round_trip(&BootstrapError::NotEmpty(Leftover::Term(Term(3))));
        assert_round_trip(&BootstrapError::InvalidConfig(Unfit::Settings(OptionsError::Heartbeat)));
        assert_round_trip(&BootstrapError::WrongRole(Lifecycle::Halted));
        assert_round_trip(&RecoveryError::LogMoved { last: AT });
        assert_round_trip(&PlanError::Twice(NodeId(1)));
        assert_round_trip(&ForkError::Boot(BootError::Options(OptionsError::Level)));
        assert_round_trip(&TakeSnapshotError::NothingNew { newest: LogIndex(3) });
    }

    #[test]
    fn storage_errors_round_trip() {
        for error in [
            BootError::Options(OptionsError::Zero("tail_bytes_max")),
            BootError::SnapshotMismatch { snapshot: AT },
            BootError::TermRegression { hard_state: Term(1), log: Term(2) },
            BootError::TermRuns { run: 4 },
        ] {
            assert_round_trip(&error);
        }

        assert_round_trip(&ChooseError::Gap { first: LogIndex(5), below: LogIndex(3) });
        assert_round_trip(&CatalogueError::NameTaken { index: LogIndex(3) });
        assert_round_trip::<DecodeConfigurationError>(
            &Configuration::decode(Bytes::new()).unwrap_err(),
        );
        assert_round_trip::<DecodeSettingsError>(
            &raft_core::Settings::decode(Bytes::new()).unwrap_err(),
        );
        assert_round_trip(&Look::OnDisk { position: AT, committed: true });
        assert_round_trip(&Look::Entry { position: AT, entry: Entry::default(), committed: false });
        assert_round_trip(&Note::LogBehind { candidate: NodeId(2), ours: AT });
        assert_round_trip(&Note::TermsFull { runs: 3 });
    }

    #[test]
    fn an_unknown_limit_name_is_rejected() {
        let options = ChunkOptions { window: 0, ..ChunkOptions::default() };
        let error = options.validate().unwrap_err();
        assert_eq!(error, ChunkOptionsError::Zero("window"));
        assert_round_trip(&error);

        for made_up in [json!({"Zero": "no_such_limit"}), json!({"Zero": 5})] {
            assert!(serde_json::from_value::<OptionsError>(made_up.clone()).is_err(), "{made_up}");
            assert!(serde_json::from_value::<ChunkOptionsError>(made_up).is_err());
        }
    }
}
