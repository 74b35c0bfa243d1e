//! A group on crowded hosts. The engines run on simulated time, with links that the test controls.

use std::{collections::BTreeMap, sync::Arc};

use raft_runtime::{
    GroupConfig, NodeId, Role, Runtime,
    engine::{Action, ConnectionId, Engine, Entropy, Event, Identity, ServerSettings, Settings},
    raft_core::{Instant, Term},
    store::{MemoryFs, Storage, StorageOptions},
};

use crate::machines::ledger::Ledger;

const STEP_MS: u64 = 10;
/// The kind of the frames with Raft messages, and the size of a frame's header.
const RAFT_FRAME: u8 = 2;
const HEADER_BYTES: usize = 5;

/// Values of `ServerSettings::crowded_above` with which a host of one group is crowded, or is not.
const CROWDED: u64 = 0;
const ORDINARY: u64 = 1;

/// A host, and its id for one of its connections.
type Endpoint = (u64, ConnectionId);

struct Hosts {
    engines: BTreeMap<u64, (Engine, Runtime)>,
    links: BTreeMap<Endpoint, Endpoint>,
    now_ms: u64,
    /// Whether Raft messages are lost, while the signals between the hosts still arrive.
    loses_messages: bool,
    sent_bytes: usize,
}

fn start_host(id: u64, crowded_above: u64) -> (Engine, Runtime) {
    let mut server = ServerSettings::new(NodeId(id), format!("host:{id}"));
    server.peers = (1..=3).map(|id| (NodeId(id), format!("host:{id}"))).collect();
    server.crowded_above = crowded_above;

    let mut options = StorageOptions::default();
    options.may_create = true;
    options.reserve_bytes = 0;
    options.segment_bytes = 16 << 10;
    let storage = Storage::open(Arc::new(MemoryFs::new()), None, options).unwrap();

    let entropy = Entropy { seed: [id as u8; 32], unix_ms: 1_000 };
    let (engine, host) = Engine::runtime(Settings::default(), server, storage, entropy).unwrap();
    host.group(GroupConfig::new("a").never_idle(), Ledger::default()).unwrap();
    (engine, host)
}

fn without_messages(mut frames: &[u8]) -> Vec<u8> {
    let mut kept = Vec::new();
    while let Some([kind, length @ ..]) = frames.first_chunk::<HEADER_BYTES>() {
        let (frame, rest) = frames.split_at(HEADER_BYTES + u32::from_le_bytes(*length) as usize);
        if *kind != RAFT_FRAME {
            kept.extend_from_slice(frame);
        }
        frames = rest;
    }
    kept
}

impl Hosts {
    /// Starts three hosts, whose group has a leader.
    fn start(crowded_above: u64) -> Self {
        let engines = (1..=3).map(|id| (id, start_host(id, crowded_above))).collect();
        let links = BTreeMap::new();
        let mut hosts = Self { engines, links, now_ms: 0, loses_messages: false, sent_bytes: 0 };
        hosts.run(5_000);
        assert!(hosts.leader().is_some());
        hosts
    }

    fn now(&self) -> Instant {
        Instant(self.now_ms * 1_000_000)
    }

    fn deliver(&mut self, id: u64, event: Event) {
        let now = self.now();
        if let Some((engine, _)) = self.engines.get_mut(&id) {
            engine.handle(now, event);
        }
    }

    fn act(&mut self, id: u64, action: Action) {
        match action {
            Action::Dial { connection, node: Some(NodeId(to)), .. } => {
                let accepted = ConnectionId::Accepted(self.links.len() as u64);
                self.links.insert((id, connection), (to, accepted));
                self.links.insert((to, accepted), (id, connection));

                let identity = Identity::Unverified;
                self.deliver(
                    to,
                    Event::Accepted { connection: accepted, identity, from: "".into() },
                );
                self.deliver(id, Event::Connected { connection, identity });
            }
            Action::Send { connection, bytes } => {
                self.sent_bytes += bytes.len();
                self.deliver(id, Event::Sent { connection, bytes: bytes.len() });

                let bytes =
                    if self.loses_messages { without_messages(&bytes).into() } else { bytes };
                let (to, connection) = self.links[&(id, connection)];
                self.deliver(to, Event::Received { connection, bytes });
            }
            Action::Run(work) => self.deliver(id, Event::Finished(work.run())),
            _ => {}
        }
    }

    fn run(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.now_ms += STEP_MS;
            let now = self.now();
            for id in 1..=3 {
                while let Some((engine, _)) = self.engines.get_mut(&id)
                    && let Some(action) = engine.poll(now)
                {
                    self.act(id, action);
                }
            }
        }
    }

    /// Returns the leader and its term, if all running replicas follow it.
    fn leader(&self) -> Option<(NodeId, Term)> {
        let nodes = || self.engines.values().filter_map(|(engine, _)| engine.group_node("a"));
        let (leader, _) = nodes().find(|(node, _)| node.role() == Role::Leader)?;
        let is_followed = nodes().all(|(node, _)| node.leader_hint() == Some(leader.id()));
        is_followed.then(|| (leader.id(), leader.term()))
    }
}

#[test]
fn a_crowded_leader_sends_fewer_heartbeats_and_keeps_its_followers() {
    let [crowded, ordinary] = [CROWDED, ORDINARY].map(|crowded_above| {
        let mut hosts = Hosts::start(crowded_above);
        let leader = hosts.leader();
        let before = hosts.sent_bytes;

        hosts.run(10_000);
        assert_eq!(hosts.leader(), leader);
        hosts.sent_bytes - before
    });
    // The group of all hosts and the pulses make up more than half of the ordinary traffic.
    assert!(crowded < ordinary * 4 / 5, "{crowded} and {ordinary} bytes");
}

#[test]
fn crowded_hosts_tolerate_silent_replicas_for_a_limited_time() {
    for (crowded_above, keeps_leader) in [(CROWDED, true), (ORDINARY, false)] {
        let mut hosts = Hosts::start(crowded_above);
        let leader = hosts.leader();

        hosts.loses_messages = true;
        hosts.run(4_000);
        assert_eq!(hosts.leader() == leader, keeps_leader);

        hosts.run(4_000);
        for (engine, _) in hosts.engines.values() {
            assert_eq!(engine.group_node("a").unwrap().0.leader_hint(), None);
        }
    }
}

#[test]
fn the_loss_of_a_crowded_host_is_noticed_within_an_election_timeout() {
    let mut hosts = Hosts::start(CROWDED);
    let (NodeId(lost), term) = hosts.leader().unwrap();

    hosts.engines.remove(&lost);
    hosts.run(1_200);
    assert!(hosts.leader().is_some_and(|(_, new)| new > term));
}
