//! Mistakes of the operator, which a cluster must survive.

use bytes::Bytes;
use raft_core::{ConfigAction, ConfigChange};
use raft_runtime::{
    Identity,
    engine::{ConnectionId, Event as EngineEvent},
};

use super::{Event, World, tasks::Duty};
use crate::{
    oracle::{About, coverage::Point},
    runtime::{Application, ledger::Purpose},
    units::Ns,
};

/// A setting with which a server cannot do its work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Misconfiguration {
    WrongCertificate,
    OneClient,
}

impl<A: Application> World<'_, A> {
    /// Starts the server on `host` on an empty directory with its usual command line, by mistake.
    pub(super) fn lose_volume(&mut self, host: usize) -> bool {
        // Servers whose initial peers have no data cannot tell this from their first start.
        let mut initial = self.servers[..self.schedule.plan.voters as usize].iter();
        let is_noticeable = initial.any(|peer| {
            peer.id != self.servers[host].id && self.servers.has_first_disk(peer.id, &self.reporter)
        });
        if !is_noticeable || !self.tolerates_loss_of(host) {
            return false;
        }

        self.power_off(host, 0);
        self.start_on_empty_volume(host);
        true
    }

    /// Starts the server on `host`, which is down, with its usual command line and without its data.
    pub(super) fn start_on_empty_volume(&mut self, host: usize) {
        let start = self.servers[host].start;
        self.replace_disk(host);

        self.count(Point::StartedOnEmptyVolume);
        self.servers[host].start = start;
        self.servers[host].replacement.release();
    }

    /// Deletes the directory of the running server on `host`. Its open files keep working.
    pub(super) fn delete_directory(&mut self, host: usize) -> bool {
        if self.hosts[host].node().is_none() || !self.tolerates_loss_of(host) {
            return false;
        }

        let server = &mut self.servers[host];
        server.disk.delete();
        server.damage.get_or_insert_default();
        self.servers.note_disk_fault();
        true
    }

    /// Restarts the server on `host` with wrong addresses, once it has stored the right ones.
    pub(super) fn swap_addresses(&mut self, host: usize, word: u64) -> bool {
        let peers: Vec<usize> = (0..self.servers.len()).filter(|peer| *peer != host).collect();
        if peers.len() < 2
            || self.hosts[host].node().is_none_or(|node| node.leader_hint().is_none())
        {
            return false;
        }

        let first = word as usize % peers.len();
        self.hosts[host].seeds.swap(peers[first], peers[(first + 1) % peers.len()]);
        self.shut_down(host, 0, None)
    }

    pub(super) fn change_frame_limit(&mut self, host: usize) -> bool {
        self.servers[host].has_larger_frames ^= true;
        self.shut_down(host, 0, None)
    }

    /// Runs the server on `host` with `mistake` for a while.
    pub(super) fn misconfigure(
        &mut self,
        host: usize,
        mistake: Misconfiguration,
        for_ns: Ns,
    ) -> bool {
        if mistake == Misconfiguration::WrongCertificate && !self.sizes.is_authenticated {
            return false;
        }

        self.reconfigure(host, Some(mistake));
        self.push_after(for_ns, Event::Reconfigure { host });
        true
    }

    pub(super) fn reconfigure(&mut self, host: usize, mistake: Option<Misconfiguration>) {
        if self.servers[host].misconfiguration != mistake && self.hosts[host].process.is_some() {
            let id = self.servers[host].id;
            self.begin_event("operator", host);
            self.note(|| format!("{id} is killed and started with other settings").about(&[&id]));
            self.kill(host, 0);
        }
        self.servers[host].misconfiguration = mistake;
    }

    /// Makes the client on `host` request a membership change that its certificate does not permit.
    /// Returns `false` instead if the client is not restricted, as in a run without authentication.
    pub(super) fn administer_as_client(&mut self, host: usize) -> bool {
        if !self.is_restricted(host) {
            return false;
        }

        self.spawn(host, Duty::Calls, |caller| async move {
            let phrase = || "asks for a membership change without the right to".to_owned();
            let id = caller.begin(&Purpose::Other(&phrase), None);
            let change = ConfigChange { expect: None, action: ConfigAction::Refresh, force: false };
            let result = caller.admin().change(change).await;
            caller.ledger.lock().end_forbidden(id, result.as_ref().err());
        })
    }

    /// Lets a program that never reads connect to the server on `host`.
    pub(super) fn connect_by_mistake(&mut self, host: usize, word: u64) -> bool {
        let now = self.now();
        if self.hosts[host].process.as_ref().is_none_or(|process| process.stalls.is_paused(now)) {
            return false;
        }

        // The network numbers its connections from 0, and ignores the actions for any other.
        let connection = ConnectionId::Accepted(word | (1 << 63));
        let from = "a stray program".to_owned();
        self.hosts[host].handle(
            now,
            EngineEvent::Accepted { connection, identity: Identity::Unverified, from },
        );

        let request = match word % 4 {
            0 => None,
            1 => Some(Bytes::from_static(b"GET /metrics HTTP/1.1\r\n\r\n")),
            _ => Some(word.to_be_bytes().repeat(8).into()),
        };
        if let Some(bytes) = request {
            self.hosts[host].handle(now, EngineEvent::Received { connection, bytes });
        }
        self.drive(host);
        true
    }
}
