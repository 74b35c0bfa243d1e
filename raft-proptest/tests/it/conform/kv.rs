//! The core's state machine `Kv` under the conformance kit.

use proptest::{collection::vec, prelude::*};
use raft_core::rsm::{
    Machine as _,
    machines::{Change, Expect, Guard, Kv, KvCommand, KvQuery},
};
use raft_proptest::conform::{Kit, machine::Typed};

fn change() -> impl Strategy<Value = Change> {
    let key = || prop::sample::select(vec!["a", "b", "c"]);
    prop_oneof![
        3 => (key(), "[a-z]{0,3}").prop_map(|(key, value)| Change::put(key, value)),
        1 => key().prop_map(|key| Change::Delete(key.into())),
        1 => (key(), "[a-z]{0,3}").prop_map(|(key, value)| Change::put_ephemeral(key, value)),
    ]
}

fn command() -> impl Strategy<Value = KvCommand> {
    let expect = || {
        let version = (1..4_u64).prop_map(Expect::Version);
        prop_oneof![Just(Expect::Absent), Just(Expect::Present), version]
    };
    let transact = (change(), expect(), vec(change(), 0..3), vec(change(), 0..3));
    prop_oneof![
        4 => change().prop_map(KvCommand::Set),
        2 => (expect(), change()).prop_map(|(expect, change)| KvCommand::cas(expect, change)),
        1 => transact.prop_map(|(on, expect, then, otherwise)| {
            let guards = vec![Guard { key: on.key().clone(), expect }];
            KvCommand::Transact { guards, then, otherwise }
        }),
    ]
}

#[test]
fn the_machine_keeps_all_promises() {
    let everything = |kv: &Kv| {
        format!("{:?}", kv.query(KvQuery::Range { from: "".into(), to: None, limit: u64::MAX }))
    };
    Kit::default().machine(|| Typed(Kv::default(), everything), command()).unwrap();
}
