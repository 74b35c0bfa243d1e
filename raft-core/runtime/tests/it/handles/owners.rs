//! Data that belongs to a session.

use raft_core::rsm::SessionId;
use raft_runtime::{Applying, Machine};
use serde::{Deserialize, Serialize};

use crate::harness::{LONG_TIMEOUT, single};

/// Records the owner of each command, and each session that has ended.
#[derive(Default, Serialize, Deserialize)]
struct Owners {
    ended: Vec<SessionId>,
}

impl Machine for Owners {
    type Command = ();
    type Reply = Option<SessionId>;
    type Query = ();
    type Answer = Vec<SessionId>;

    fn apply(&mut self, at: &Applying, (): ()) -> Option<SessionId> {
        at.session
    }

    fn query(&self, (): ()) -> Vec<SessionId> {
        self.ended.clone()
    }

    fn session_ended(&mut self, _: &Applying, session: SessionId) {
        self.ended.push(session);
    }
}

#[test]
fn the_state_machine_sees_only_explicit_sessions() {
    let server = raft_runtime::start(single(), Owners::default()).unwrap();
    server.read(()).wait().unwrap();
    let client = raft_runtime::connect::<Owners>(server.address()).unwrap();

    assert_eq!(client.write(()).wait().unwrap(), None);
    let session = client.session(LONG_TIMEOUT).wait().unwrap();
    let owner = session.write(()).wait().unwrap().expect("an explicit session can own data");

    client.shutdown().wait().unwrap();
    assert_eq!(server.write(()).wait().unwrap(), None);
    assert_eq!(server.read(()).wait().unwrap(), [owner]);
}
