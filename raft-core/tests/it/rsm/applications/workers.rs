//! An example lock service. One worker holds the lock at a time, and the next worker is notified
//! when its turn comes.

use std::collections::{BTreeMap, VecDeque};

use raft_core::{
    Options,
    rsm::{Applying, Fired, Machine, Serde, SessionId},
};
use serde::{Deserialize, Serialize};

use crate::{
    rig::MS,
    rsm::service::{Firing, Service},
};

#[derive(Default, Serialize, Deserialize)]
struct Devices(BTreeMap<String, Device>);

#[derive(Default, Serialize, Deserialize)]
struct Device {
    /// The session that holds the device, followed by the waiting sessions.
    users: VecDeque<SessionId>,
    /// A fencing token that increases with each holder. The device rejects a token that is lower
    /// than the last one it has seen.
    token: u64,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Use(String),
    Leave(String),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Place {
    Yours { token: u64 },
    Behind(usize),
    None,
}

impl Device {
    fn leave(&mut self, user: SessionId) {
        self.token += u64::from(self.users.front() == Some(&user));
        self.users.retain(|other| *other != user);
    }
}

impl Machine for Devices {
    type Command = Command;
    type Reply = Place;
    type Query = String;
    type Answer = Option<SessionId>;

    fn apply(&mut self, at: &Applying, command: Command) -> Place {
        let Some(user) = at.session else { return Place::None };
        match command {
            Command::Use(name) => {
                let device = self.0.entry(name).or_default();
                if !device.users.contains(&user) {
                    device.users.push_back(user);
                }
                match device.users.iter().position(|other| *other == user) {
                    Some(0) => Place::Yours { token: device.token },
                    place => Place::Behind(place.unwrap_or_default()),
                }
            }
            Command::Leave(name) => {
                self.0.entry(name).or_default().leave(user);
                Place::None
            }
        }
    }

    fn query(&self, name: String) -> Option<SessionId> {
        self.0.get(&name)?.users.front().copied()
    }

    fn session_ended(&mut self, _: &Applying, user: SessionId) {
        self.0.values_mut().for_each(|device| device.leave(user));
    }
}

fn printer(command: fn(String) -> Command) -> Command {
    command("printer".to_owned())
}

#[test]
fn the_lock_passes_to_the_next_worker_with_a_higher_fencing_token() {
    let mut service = Service::new(Options::default(), 3, || Serde(Devices::default()));
    service.open();
    assert_eq!(service.call(0, printer(Command::Use)), Place::Yours { token: 0 });
    assert_eq!(service.call(1, printer(Command::Use)), Place::Behind(1));
    assert_eq!(service.call(2, printer(Command::Use)), Place::Behind(2));

    let (armed, user) = service.watch(1, "printer".to_owned());
    assert_eq!(user, service.clients[0].session());

    // The holder becomes unresponsive while it still believes that it holds the printer.
    service.paused.insert(0);
    service.fired.clear();
    service.wait(11_000 * MS);
    let [Firing { client: 1, watch, event: Fired::Changed { .. } }] = service.fired[..] else {
        panic!("{:?}", service.fired)
    };
    assert_eq!(watch, armed);

    // The next holder gets a higher fencing token, so the printer would reject requests from the
    // old holder.
    assert_eq!(service.call(1, printer(Command::Use)), Place::Yours { token: 1 });
    service.call(1, printer(Command::Leave));
    assert_eq!(service.call(2, printer(Command::Use)), Place::Yours { token: 2 });
}
