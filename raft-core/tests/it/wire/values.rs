//! The records of the values that drivers and operators send to other hosts.

use std::fmt::Debug;

use bytes::Bytes;
use raft_core::{
    Bootstrap, ConfigAction, ConfigChange, ConfigExpect, Configuration, DiskBinding, DiskId,
    Incarnation, Input, Inspection, Instant, LogIndex, NodeId, Options, Output, ReceivedSnapshot,
    RecoveryPlan, SendSnapshot, StageId, Term, chunk::SnapshotDigest, driver::Journal,
    wire::RecordError,
};

use crate::{driver::host::Host, messages::at, rig::hard_state};

/// Checks that `value` survives a round trip, and that any damage to its `record` is detected.
fn check<T: Debug + PartialEq>(
    value: &T,
    record: Bytes,
    decode: fn(Bytes) -> Result<T, RecordError>,
) {
    assert_eq!(decode(record.clone()).as_ref(), Ok(value));
    for at in 0..record.len() {
        assert!(decode(record.slice(..at)).is_err(), "{value:?} truncated to {at} bytes");
        let mut corrupt = record.to_vec();
        corrupt[at] ^= 1;
        assert!(decode(corrupt.into()).is_err(), "{value:?} corrupt at byte {at}");
    }
}

fn leader() -> Host {
    let journal = Journal::new(hard_state(1), Configuration::new([NodeId(1)]).unwrap(), 7);
    let mut host = Host::start(journal, Options::default(), Instant(0));
    host.node.step(host.now, Input::Tick).unwrap();
    host.settle();
    host
}

#[test]
fn a_snapshot_offer_and_its_report_survive_encoding() {
    let mut host = leader();
    host.node.take_snapshot(host.now).unwrap();
    let Some(Output::TakeSnapshot { id, meta }) = host.node.poll() else { panic!("no request") };
    let origin = host.node.origin();
    let mut offer = SendSnapshot {
        id,
        to: NodeId(2),
        to_incarnation: Incarnation(3),
        term: Term(4),
        origin,
        from_disk: Some(DiskBinding {
            node: NodeId(5),
            incarnation: Incarnation(7),
            disk: DiskId(8),
        }),
        meta: *meta,
    };

    check(&offer, offer.encode(), SendSnapshot::decode);
    assert_eq!(ReceivedSnapshot::decode(offer.encode()), Err(RecordError::Tag { found: b'o' }));

    let data = Bytes::from("state");
    (offer.meta.digest, offer.meta.size_bytes) = (SnapshotDigest::of(&data), data.len() as u64);
    check(&(offer.clone(), data.clone()), offer.encode_with(&data), SendSnapshot::decode_with);

    let received = offer.received(NodeId(5), StageId(6));
    check(&received, received.encode(), ReceivedSnapshot::decode);
}

#[test]
fn an_inspection_and_its_recovery_plan_survive_encoding() {
    let inspection = leader().journal.log().inspect().unwrap();
    check(&inspection, inspection.encode(), Inspection::decode);

    let plan = RecoveryPlan::choose(&[inspection], 9).unwrap();
    check(&plan, plan.encode(), RecoveryPlan::decode);
}

#[test]
fn a_bootstrap_survives_encoding() {
    let bootstrap = Bootstrap {
        configuration: Configuration::with_lives([(NodeId(1), Incarnation(2))]).unwrap(),
        position: at(3, 4),
        settings: Some(Options::default().settings()),
        stage: Some(StageId(5)),
        digest: 6,
        size_bytes: 7,
    };
    check(&bootstrap, bootstrap.encode(), Bootstrap::decode);
}

#[test]
fn every_change_survives_encoding_under_its_documented_tag() {
    let node = NodeId(4);
    let incarnation = Incarnation(2);
    let actions = [
        ConfigAction::AddLearner { node, incarnation, witness: true },
        ConfigAction::Promote { node, if_ready: true },
        ConfigAction::AddVoter { node, incarnation, witness: false },
        ConfigAction::Demote { node },
        ConfigAction::Remove { node },
        ConfigAction::ToWitness { node },
        ConfigAction::ReplaceVoters { voters: vec![NodeId(1), node], explicit_leave: true },
        ConfigAction::LeaveJoint,
        ConfigAction::Refresh,
        ConfigAction::SetSettings(Options::default().settings()),
    ];

    for (tag, action) in (0..).zip(actions) {
        let change = ConfigChange { expect: None, action, force: true };
        assert_eq!(change.encode()[16..18], [0, tag]);
        for expect in [ConfigExpect::Index(LogIndex(8)), ConfigExpect::Voters(vec![node])] {
            let change = ConfigChange { expect: Some(expect), ..change.clone() };
            check(&change, change.encode(), ConfigChange::decode);
        }
    }
}
