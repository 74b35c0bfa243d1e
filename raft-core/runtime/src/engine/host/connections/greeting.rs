//! The greeting with which a server describes itself, and its distribution when it changes.

use std::mem;

use raft_core::client::protocol::Hello;

use super::clients::Clients;
use crate::engine::{
    host::services::Services,
    network::frame::{Control, Extension, Greeting, GreetingSerial},
};

pub(in crate::engine::host) struct Greeter {
    current: Greeting,
    /// The serial of `current`.
    serial: GreetingSerial,
    /// Whether the greeting has changed since this process's client last read it.
    is_new: bool,
}

impl Greeter {
    pub(in crate::engine::host) fn new(cluster: String, run: u64) -> Self {
        let hello = Hello { cluster, ..Hello::default() };
        let serial = GreetingSerial { run, number: 0 };
        Self { current: Greeting { hello, extension: Extension::default() }, serial, is_new: false }
    }

    pub(in crate::engine::host) const fn current(&self) -> &Greeting {
        &self.current
    }

    /// Returns the greeting if it has changed since the last call.
    pub(in crate::engine::host) fn take_new(&mut self) -> Option<&Greeting> {
        mem::take(&mut self.is_new).then_some(&self.current)
    }

    /// Adopts `greeting`, and sends it to the peers and clients that the change concerns.
    pub(in crate::engine::host) fn publish(
        &mut self,
        mut greeting: Greeting,
        clients: &Clients,
        services: &mut Services<'_>,
    ) {
        // A greeting gets a new serial only if it differs in something else.
        greeting.extension.serial = Some(self.serial);
        if greeting == self.current {
            return;
        }
        self.serial.number += 1;
        greeting.extension.serial = Some(self.serial);

        for (node, _) in services.peers.connected() {
            services.peers.update(services.now, services.network, node, &greeting);
        }

        if self.concerns_clients(&greeting) {
            let frame = Control::Greeting(greeting.clone().into()).encode();
            for client in clients.served() {
                services.network.respond(services.now, client, &frame);
            }
        }

        self.current = greeting;
        self.is_new = true;
    }

    fn concerns_clients(&self, new: &Greeting) -> bool {
        // A client ranks books by their configuration index, so it needs a new index even if the book
        // is unchanged. For example, a server is already listed as a visitor before it is added.
        new.hello.book != self.current.hello.book
            || new.extension.configuration_index != self.current.extension.configuration_index
            || new.cluster_id() != self.current.cluster_id()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raft_core::{Instant, NodeId, client::protocol::Book};

    use super::*;
    use crate::{
        engine::{ConnectionId, Engine, Entropy, Event, Identity, ServerSettings, Settings},
        machines::Kv,
        store::{MemoryFs, Storage, StorageOptions},
    };

    const PEER: NodeId = NodeId(2);

    fn greeting(run: u64, number: u64, address: &str) -> Greeting {
        let cluster = Settings::default().cluster;
        let book = Book::from([(PEER, address.into())]);
        let serial = Some(GreetingSerial { run, number });
        let limits = Settings::default().link_limits();
        Greeting {
            hello: Hello { cluster, node: Some(PEER), book, ..Hello::default() },
            extension: Extension { limits, serial, ..Extension::default() },
        }
    }

    /// Delivers `bytes`, and returns the address that the server then has for the peer.
    fn receive(engine: &mut Engine, connection: u64, bytes: Vec<u8>) -> String {
        let connection = ConnectionId::Accepted(connection);
        engine.handle(Instant(0), Event::Received { connection, bytes: bytes.into() });
        engine.host.as_ref().unwrap().claimed_addresses()[&PEER].clone()
    }

    fn connect(engine: &mut Engine, number: u64, greeting: &Greeting) -> String {
        let connection = ConnectionId::Accepted(number);
        let identity = Identity::Unverified;
        engine.handle(Instant(0), Event::Accepted { connection, identity, from: "n2".into() });
        receive(engine, number, greeting.handshake())
    }

    #[test]
    fn an_older_greeting_does_not_replace_a_newer_one() {
        let mut server = ServerSettings::new(NodeId(1), "n1:1".into());
        server.peers = Book::from([(NodeId(1), "n1:1".into())]);
        let options = StorageOptions { may_create: true, reserve_bytes: 0, ..Default::default() };
        let storage = Storage::open(Arc::new(MemoryFs::new()), None, options).unwrap();
        let entropy = Entropy { seed: [1; 32], unix_ms: 1_000 };
        let (mut engine, _handle) =
            Engine::server::<Kv, _>(Settings::default(), server, storage, Kv::default(), entropy)
                .unwrap();
        let update = |greeting: Greeting| Control::Greeting(greeting.into()).encode();

        assert_eq!(connect(&mut engine, 1, &greeting(7, 2, "second:1")), "second:1");
        assert_eq!(receive(&mut engine, 1, update(greeting(7, 1, "first:1"))), "second:1");
        assert_eq!(connect(&mut engine, 2, &greeting(7, 1, "first:1")), "second:1");
        assert_eq!(receive(&mut engine, 2, update(greeting(7, 3, "third:1"))), "third:1");
        assert_eq!(connect(&mut engine, 3, &greeting(8, 1, "restarted:1")), "restarted:1");
    }
}
