//! Generates the local inputs of a node, which are all inputs except messages and ticks.
//!
//! They include disk and state machine reports (some of them false), client requests and operator
//! requests. Their fields are chosen close to the node's current state.

use bytes::Bytes;
use raft_cluster::Server;
use raft_core::{
    Bootstrap, Capacity, ConfigAction, ConfigChange, ConfigExpect, DisableReason, FetchFailure,
    Incarnation, Input, Instant, LogIndex, LogPosition, NodeId, Priority, Proposal, ReadLevel,
    ReadRequest, ReceivedSnapshot, RecoveryEpoch, RecoveryPlan, SendFailure, SnapshotTaken,
    StageId, Term, TransferRequest,
};

use super::{SERVERS, World, or_panic};
use crate::bytes::{arbitrary, source::Source};

/// The number of sent snapshots that are kept for building `SnapshotReceived` inputs.
const SENT_SNAPSHOTS_MAX: usize = 8;

/// Generators of valid and invalid inputs from drivers, operators and clients.
impl World {
    pub(super) fn local_input(&mut self, source: &mut Source<'_>, at: usize) -> Option<Input> {
        match source.byte() % 24 {
            0 | 1 => {
                self.acknowledge(at, 0);
                None
            }
            2 => {
                let nth = source.below(self.cluster.servers[at].disk.pending.len());
                self.acknowledge(at, nth);
                None
            }
            3..=5 => self.disk_report(source, at),
            6..=8 => Some(Self::client_request(source, self.clock(at))),
            9 | 10 => self.apply_report(source, at),
            11..=14 => self.snapshot_report(source, at),
            _ => Some(self.operator_request(source, at)),
        }
    }

    fn disk_report(&mut self, source: &mut Source<'_>, at: usize) -> Option<Input> {
        let server = &mut self.cluster.servers[at];
        let is_foreign = source.flag();
        let other_server = source.below(SERVERS);

        match source.byte() % 16 {
            0 => {
                // Repeat an earlier acknowledgement, which may belong to another node or an earlier
                // boot.
                let acks = &self.acks[if is_foreign { other_server } else { at }];
                acks.get(source.below(acks.len())).copied().map(Input::Persisted)
            }
            1 if source.rarely(8) => {
                let (write, _) = server.disk.pending.front()?;
                Some(Input::PersistFailed(write.ack))
            }
            _ => Self::read_report(source, server),
        }
    }

    /// Responds to one of the server's requests to read entries. The request occasionally stays
    /// pending, so that it gets a second response.
    fn read_report(source: &mut Source<'_>, server: &mut Server) -> Option<Input> {
        let nth = source.below(server.fetches.len());
        let read = *server.fetches.get(nth)?;
        if !source.rarely(8) {
            server.fetches.swap_remove(nth);
        }

        let id = read.id;
        let entries = match source.byte() % 16 {
            0 => return Some(Input::EntriesReadFailed { id, failure: FetchFailure::Busy }),
            1 if source.rarely(4) => {
                return Some(Input::EntriesReadFailed { id, failure: FetchFailure::Broken });
            }
            2 => arbitrary::entries(source, LogPosition::new(Term(1), read.first.prev()), 3),
            3 => server.disk.read(read.first, read.first, u64::MAX),
            _ => server.disk.read(read.first, read.last, u64::MAX),
        };
        Some(Input::EntriesRead { id, entries })
    }

    fn client_request(source: &mut Source<'_>, now: Instant) -> Input {
        let deadline = source.rarely(4).then(|| now.plus(source.number()));
        let payload = Bytes::from(vec![source.byte(); source.below(64)]);

        match source.byte() % 8 {
            0..=3 => Input::Propose(payload),
            4 => Input::ProposeWith(Box::new(Proposal {
                payload,
                priority: if source.flag() { Priority::High } else { Priority::Low },
                deadline,
                label: u64::from(source.byte()),
            })),
            5 => Input::Read,
            _ => Input::ReadWith(ReadRequest {
                level: source
                    .pick(&[
                        ReadLevel::Linearizable,
                        ReadLevel::Lease,
                        ReadLevel::ThroughLog,
                        ReadLevel::Local,
                    ])
                    .unwrap_or_default(),
                min_index: LogIndex(source.number()),
                deadline,
            }),
        }
    }

    fn apply_report(&mut self, source: &mut Source<'_>, at: usize) -> Option<Input> {
        let server = &mut self.cluster.servers[at];
        match source.byte() % 8 {
            0 => Some(Input::Applied(LogIndex(source.near(server.node.applied().0)))),
            1 if source.rarely(4) => {
                Some(Input::ApplyFailed(LogIndex(source.near(server.node.applied().0 + 1))))
            }
            _ => or_panic(server.execute_next()),
        }
    }

    fn snapshot_report(&mut self, source: &mut Source<'_>, at: usize) -> Option<Input> {
        let server = &mut self.cluster.servers[at];
        match source.byte() % 8 {
            0..=2 => {
                let (id, mut image) = server.takes.pop_back()?;
                if source.rarely(4) {
                    return Some(Input::SnapshotFailed(id));
                }

                let digest = source.number();
                let size_bytes = source.number();
                image.meta.digest = digest;
                image.meta.size_bytes = size_bytes;
                server.disk.keep(image);
                Some(Input::SnapshotTaken(SnapshotTaken { id, digest, size_bytes }))
            }
            3..=5 => {
                let parcels = &mut self.cluster.parcels;
                let newest = parcels.iter().rposition(|parcel| parcel.from == server.id)?;
                let send = parcels.remove(newest).send;
                let id = send.id;
                self.sent_snapshots.truncate(SENT_SNAPSHOTS_MAX - 1);
                self.sent_snapshots.push(send);

                Some(match source.byte() % 4 {
                    0 => Input::SnapshotSendFailed { id, failure: SendFailure::Failed },
                    1 => Input::SnapshotSendFailed { id, failure: SendFailure::Overloaded },
                    _ => Input::SnapshotSent(id),
                })
            }
            _ => {
                let nth = source.below(self.sent_snapshots.len());
                let sent = self.sent_snapshots.get(nth);
                let mut received = ReceivedSnapshot {
                    stage: StageId(u64::from(source.byte())),
                    meta: match sent {
                        Some(send) => send.meta.clone(),
                        None => arbitrary::meta(source, server.node.last()),
                    },
                    from: NodeId(1 + source.below(4) as u64),
                    term: sent.map_or_else(|| server.node.term(), |send| send.term),
                    origin: sent.map_or_else(|| server.node.origin(), |send| send.origin),
                    from_disk: sent.and_then(|send| send.from_disk),
                };

                if source.rarely(4) {
                    received.meta = arbitrary::meta(source, server.node.last());
                    received.term = Term(source.near(server.node.term().0));
                }
                Some(Input::SnapshotReceived(Box::new(received)))
            }
        }
    }

    fn operator_request(&self, source: &mut Source<'_>, at: usize) -> Input {
        let server = &self.cluster.servers[at];
        let node = NodeId(1 + source.below(5) as u64);
        let epoch = RecoveryEpoch { number: source.near(1), plan_id: source.near(7) };

        match source.byte() % 16 {
            0..=4 => Input::ChangeConfig(Box::new(config_change(
                source,
                node,
                server.options.settings(),
            ))),
            5 => {
                let to = source.flag().then_some(node);
                Input::TransferLeader(TransferRequest { to, replace: source.flag() })
            }
            6 => Input::CancelTransfer,
            7 => Input::Campaign { min_term: Term(source.near(server.node.term().0)) },
            8 => Input::ForgetLeader,
            9 => Input::SetEligibility { priority: source.byte() % 12, can_lead: source.flag() },
            10 => Input::Bootstrap(Box::new(Bootstrap {
                configuration: arbitrary::configuration(source),
                position: arbitrary::position(source, LogPosition::new(Term(1), LogIndex(1))),
                settings: source.rarely(4).then(|| arbitrary::settings(source)),
                stage: source.flag().then(|| StageId(source.number())),
                digest: source.number(),
                size_bytes: source.number(),
            })),
            11 => Input::Unreachable(node),
            12 => Input::Capacity(
                source
                    .pick(&[Capacity::All, Capacity::ConfigOnly, Capacity::None])
                    .unwrap_or_default(),
            ),
            13 if source.rarely(3) => Input::Disable(DisableReason::Operator(source.number())),
            13 => Input::Enable,
            14 => {
                let plan = Box::new(RecoveryPlan {
                    data_may_be_lost: !source.rarely(8),
                    survivors: vec![server.node.id(), node],
                    keep: server.node.id(),
                    last: arbitrary::position(source, server.node.last()),
                    term: Term(source.near(server.node.term().0)),
                    epoch,
                });
                if source.rarely(4) {
                    Input::UnsafeRecover(plan)
                } else {
                    Input::AcceptRecovery(plan)
                }
            }
            _ if source.rarely(16) => Input::Shutdown,
            _ => Input::StepDown,
        }
    }
}

fn config_change(
    source: &mut Source<'_>,
    node: NodeId,
    settings: raft_core::Settings,
) -> ConfigChange {
    let expect = match source.byte() % 8 {
        0 => Some(ConfigExpect::Index(LogIndex(source.number()))),
        1 => Some(ConfigExpect::Voters(vec![node])),
        _ => None,
    };
    let incarnation = Incarnation(source.near(1));
    let witness = source.rarely(4);

    let action = match source.byte() % 12 {
        0 => ConfigAction::AddLearner { node, incarnation, witness },
        1 => ConfigAction::Promote { node, if_ready: source.flag() },
        2 | 3 => ConfigAction::AddVoter { node, incarnation, witness },
        4 => ConfigAction::Demote { node },
        5 | 6 => ConfigAction::Remove { node },
        7 => ConfigAction::ToWitness { node },
        8 => {
            let mut voters = vec![node, NodeId(1 + source.below(5) as u64), NodeId(1)];
            voters.sort_unstable();
            voters.dedup();
            ConfigAction::ReplaceVoters { voters, explicit_leave: source.flag() }
        }
        9 => ConfigAction::LeaveJoint,
        10 => ConfigAction::Refresh,
        _ if source.flag() => ConfigAction::SetSettings(arbitrary::settings(source)),
        _ => ConfigAction::SetSettings(settings),
    };

    ConfigChange { expect, action, force: source.rarely(4) }
}
