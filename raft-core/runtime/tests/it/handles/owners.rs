//! Data that belongs to a session.

use crate::{
    harness::{LONG_TIMEOUT, single},
    machines::ledger::{Command, Ledger, Query},
};

#[test]
fn the_state_machine_sees_only_explicit_sessions() {
    let server = raft_runtime::start(single(), Ledger::default()).unwrap();
    let read = |query| server.read(query).wait().unwrap();
    read(Query::Present);
    let client = raft_runtime::connect::<Ledger>(server.address()).unwrap();

    client.write(Command::Enter).wait().unwrap();
    assert_eq!(read(Query::Present), 0);
    let session = client.session(LONG_TIMEOUT).wait().unwrap();
    session.write(Command::Enter).wait().unwrap();
    assert_eq!(read(Query::Present), 1, "an explicit session can own data");

    client.shutdown().wait().unwrap();
    server.write(Command::Enter).wait().unwrap();
    assert_eq!([Query::Present, Query::Ended].map(read), [0, 1]);
}
