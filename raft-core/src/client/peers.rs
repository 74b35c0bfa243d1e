//! A client's view of the servers, used to select the server to try next.
//!
//! A server that is not the leader is tracked separately from a server that has failed, and each
//! state has its own backoff period. An election therefore never makes a client conclude that all
//! servers have failed.

use alloc::vec::Vec;
use core::fmt;

use crate::{Instant, NodeId, Term};

/// The way in which a server failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// A request could not be sent to the server.
    Unreachable,
    /// The server did not answer in time.
    Silent,
    /// The server reported that it is out of service.
    OutOfService,
}

/// The server selection returned by [`Peers::target`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// Send the request to this server.
    Use(NodeId),
    /// Wait until this time. Some servers are working, but each of them recently reported that it
    /// is not the leader.
    Wait(Instant),
    /// Every server has recently failed.
    AllFailed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Peer {
    id: NodeId,
    failed_until: Option<Instant>,
    not_leader_until: Option<Instant>,
    last_failure: Option<Trouble>,
    busy_until: Option<Instant>,
    /// Since when the server has responded only with `Busy`.
    rejects_since: Option<Instant>,
    /// The server that was last tried in place of this one, because this one was busy.
    last_detour: Option<NodeId>,
}

impl Peer {
    const fn new(id: NodeId) -> Self {
        Self {
            id,
            failed_until: None,
            not_leader_until: None,
            last_failure: None,
            busy_until: None,
            rejects_since: None,
            last_detour: None,
        }
    }

    fn usable_at(&self) -> Instant {
        self.failed_until.unwrap_or_default().max(self.not_leader_until.unwrap_or_default())
    }

    fn has_failed(&self, now: Instant) -> bool {
        self.failed_until.is_some_and(|until| until > now)
    }
}

/// A client's view of a group's servers: the one that is probably the leader, and those to avoid
/// for a while.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peers {
    /// The servers in the order given, which are tried round-robin.
    ring: Vec<Peer>,
    current: usize,
    /// The term of the newest accepted leader hint.
    term: Term,
    fail_window_ns: u64,
    election_window_ns: u64,
}

/// The error returned when a client is created with an empty list of servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoPeers;

impl fmt::Display for NoPeers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the list of servers is empty; specify at least one server")
    }
}

impl core::error::Error for NoPeers {}

impl Peers {
    /// Creates a list of servers, which are tried in the given order.
    ///
    /// `election_ns` is the group's maximum election timeout, in nanoseconds. A server that reports
    /// that it is not the leader is avoided for that long, and a server that fails is avoided for
    /// twice as long.
    ///
    /// # Errors
    /// Returns [`NoPeers`] if `peers` is empty.
    pub fn new(peers: impl IntoIterator<Item = NodeId>, election_ns: u64) -> Result<Self, NoPeers> {
        // With a backoff of zero, the same server would be retried endlessly without any time
        // passing.
        let election_ns = election_ns.max(1);
        let mut known = Self {
            ring: Vec::new(),
            current: 0,
            term: Term::ZERO,
            fail_window_ns: election_ns.saturating_mul(2),
            election_window_ns: election_ns,
        };

        for id in peers {
            known.position_or_insert(id);
        }
        if known.ring.is_empty() { Err(NoPeers) } else { Ok(known) }
    }

    /// Returns the server to try at time `now`, or the reason why there is none. This does not
    /// change any state.
    #[must_use]
    pub fn target(&self, now: Instant) -> Target {
        if let Some(id) = self.usable_from(self.current, now).next() {
            return Target::Use(id);
        }
        if self.ring.iter().all(|peer| peer.has_failed(now)) {
            return Target::AllFailed;
        }
        Target::Wait(self.next_usable())
    }

    /// Returns the servers that may be tried at `now`, round-robin from `position`.
    fn usable_from(&self, position: usize, now: Instant) -> impl Iterator<Item = NodeId> + '_ {
        let (before, from) = self.ring.split_at_checked(position).unwrap_or((&[], &self.ring));
        from.iter().chain(before).filter(move |peer| peer.usable_at() <= now).map(|peer| peer.id)
    }

    /// Returns the earliest time at which any server may be tried again.
    pub(super) fn next_usable(&self) -> Instant {
        self.ring.iter().map(Peer::usable_at).min().unwrap_or_default()
    }

    /// Records that server `id` served a request. This clears its backoff and makes it the
    /// preferred server.
    pub fn success(&mut self, id: NodeId) {
        let position = self.position_or_insert(id);
        self.current = position;
        if let Some(peer) = self.ring.get_mut(position) {
            *peer = Peer::new(id);
        }
    }

    /// Records that server `id` is not the leader. `leader` is that server's hint about the leader
    /// and its term, if it gave one. A hint with a lower term than one accepted earlier only adds
    /// its server to the list.
    pub fn redirect(&mut self, now: Instant, id: NodeId, leader: Option<(NodeId, Term)>) {
        let until = now.plus(self.election_window_ns);
        let position = self.position_or_insert(id);
        if let Some(peer) = self.ring.get_mut(position) {
            peer.failed_until = None;
            peer.not_leader_until = Some(until);
        }

        let Some((leader, term)) = leader.filter(|(leader, _)| *leader != id) else { return };
        // Even an outdated leader hint adds its server to the list of servers to try, because terms
        // start again from 1 when the cluster is bootstrapped again.
        let position = self.position_or_insert(leader);
        if term < self.term {
            return;
        }
        let Some(peer) = self.ring.get_mut(position) else { return };

        // The hinted server won a newer term, so its own earlier "not the leader" answer is
        // obsolete.
        if term > self.term {
            peer.not_leader_until = None;
        }
        self.term = term;
        if peer.usable_at() <= now {
            self.current = position;
        }
    }

    /// Records that server `id` is unreachable, unresponsive or out of service, so that it is
    /// avoided for a while.
    pub fn failure(&mut self, now: Instant, id: NodeId, trouble: Trouble) {
        let until = now.plus(self.fail_window_ns);
        let position = self.position_or_insert(id);
        if let Some(peer) = self.ring.get_mut(position) {
            peer.failed_until = Some(until);
            peer.last_failure = Some(trouble);
        }
        self.skip(id);
    }

    /// Records that the connection to server `id` is busy but advancing, for example with large
    /// responses. The requests in flight to `id` are then not retried before `until`, because a
    /// retry would only join the same queue. A session's keep-alives are still retried.
    ///
    /// The next response of `id` may clear this record, so repeat the call before each poll.
    pub fn busy(&mut self, id: NodeId, until: Instant) {
        if let Some(peer) = self.ring.iter_mut().find(|peer| peer.id == id) {
            peer.busy_until = Some(until);
        }
    }

    /// Returns the time until which server `id` was reported as [busy](Peers::busy).
    pub(super) fn busy_until(&self, id: NodeId) -> Option<Instant> {
        self.ring.iter().find(|peer| peer.id == id)?.busy_until
    }

    /// Records that server `id` has responded with `Busy`. After an election timeout without any
    /// success, it may be stalled or deposed without knowing it, so this returns another server to try.
    /// `id` stays preferred until that succeeds, because the fault may lie with the request.
    pub(super) fn on_rejected_as_busy(&mut self, now: Instant, id: NodeId) -> Option<NodeId> {
        let position = self.position(id)?;
        let peer = self.ring.get_mut(position)?;
        let since = *peer.rejects_since.get_or_insert(now);
        if now.since(since) < self.election_window_ns {
            return None;
        }
        peer.rejects_since = None;

        // The others take turns, because the backoff of one that could not help may have ended by now.
        let last_detour = peer.last_detour;
        let previous = last_detour.and_then(|last| self.position(last)).unwrap_or(position);
        let detour =
            self.usable_from(previous.saturating_add(1), now).find(|other| *other != id)?;

        self.ring.get_mut(position)?.last_detour = Some(detour);
        Some(detour)
    }

    /// Tries the other servers before `id`, without marking `id` as failed.
    pub(super) fn skip(&mut self, id: NodeId) {
        let position = self.position_or_insert(id);
        // Move on to the next server. Otherwise this one's backoff could end while others time out,
        // and it would be retried before the rest were tried.
        if self.current == position {
            self.current =
                position.saturating_add(1).checked_rem(self.ring.len()).unwrap_or_default();
        }
    }

    /// Clears all backoffs and leader hints, and makes the server with the lowest id the next one
    /// to try.
    pub fn reset(&mut self) {
        for peer in &mut self.ring {
            *peer = Peer::new(peer.id);
        }

        let smallest = self.ring.iter().enumerate().min_by_key(|(_, peer)| peer.id);
        self.current = smallest.map_or(0, |(position, _)| position);
        self.term = Term::ZERO;
    }

    /// Replaces the set of servers with `members`, keeping the state of those that were already
    /// known. Does nothing if `members` is empty.
    pub fn members(&mut self, members: &[NodeId]) {
        if members.is_empty() {
            return;
        }

        let current = self.ring.get(self.current).map(|peer| peer.id);
        self.ring.retain(|peer| members.contains(&peer.id));
        for id in members {
            self.position_or_insert(*id);
        }

        let position = self.ring.iter().position(|peer| Some(peer.id) == current);
        self.current = position.unwrap_or_default();
    }

    /// Returns the servers that are considered failed at time `now`, each with the kind of failure.
    #[must_use]
    pub fn troubles(&self, now: Instant) -> Vec<(NodeId, Trouble)> {
        let failed = self.ring.iter().filter(|peer| peer.has_failed(now));
        failed.filter_map(|peer| Some((peer.id, peer.last_failure?))).collect()
    }

    /// Returns the highest term in which this client has accepted a server's report of which node
    /// is the leader.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.term
    }

    /// Returns an iterator over the ids of all known servers.
    pub fn iter(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.ring.iter().map(|peer| peer.id)
    }

    fn position(&self, id: NodeId) -> Option<usize> {
        self.ring.iter().position(|peer| peer.id == id)
    }

    /// Returns the position of server `id` in the list, and appends the server first if it is
    /// unknown.
    fn position_or_insert(&mut self, id: NodeId) -> usize {
        if let Some(position) = self.position(id) {
            return position;
        }
        self.ring.push(Peer::new(id));
        self.ring.len().saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION_NS: u64 = 100;

    fn ids(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn a_hint_is_followed_unless_it_is_old_or_its_node_has_failed() {
        let mut peers = Peers::new(ids(&[1, 2, 3]), ELECTION_NS).unwrap();
        let now = Instant(1_000);
        assert_eq!(peers.target(now), Target::Use(NodeId(1)));

        peers.redirect(now, NodeId(1), Some((NodeId(3), Term(5))));
        assert_eq!(peers.target(now), Target::Use(NodeId(3)));

        peers.redirect(now, NodeId(3), Some((NodeId(1), Term(4))));
        assert_eq!(peers.target(now), Target::Use(NodeId(2)), "an old hint is ignored");

        peers.failure(now, NodeId(1), Trouble::Silent);
        peers.redirect(now, NodeId(2), Some((NodeId(1), Term(6))));
        assert_eq!(peers.target(now), Target::Wait(now.plus(ELECTION_NS)), "n1 does not answer");
        assert_eq!(
            peers.target(now.plus(ELECTION_NS)),
            Target::Use(NodeId(3)),
            "the backoff has ended"
        );

        peers.redirect(now, NodeId(2), Some((NodeId(9), Term(7))));
        assert_eq!(peers.target(now), Target::Use(NodeId(9)), "a newcomer");

        peers.failure(now, NodeId(9), Trouble::Silent);
        peers.reset();
        assert_eq!(peers.target(now), Target::Use(NodeId(1)), "a reset clears the backoffs");
    }

    #[test]
    fn another_server_is_tried_once_one_has_only_been_busy_for_an_election_timeout() {
        let mut peers = Peers::new(ids(&[1, 2]), ELECTION_NS).unwrap();
        let busy = |peers: &mut Peers, now| peers.on_rejected_as_busy(Instant(now), NodeId(1));
        assert_eq!(busy(&mut peers, 0), None);
        peers.success(NodeId(1));

        assert_eq!(busy(&mut peers, 100), None);
        assert_eq!(busy(&mut peers, 199), None);
        assert_eq!(busy(&mut peers, 200), Some(NodeId(2)));
        assert_eq!(peers.target(Instant(200)), Target::Use(NodeId(1)), "other calls stay");
    }

    #[test]
    fn every_other_server_is_tried_in_turn_while_one_stays_busy() {
        let mut peers = Peers::new(ids(&[1, 2, 3, 4]), ELECTION_NS).unwrap();
        let mut detours = Vec::new();

        for step in 0..8 {
            let now = Instant(step * ELECTION_NS);
            if let Some(detour) = peers.on_rejected_as_busy(now, NodeId(1)) {
                peers.redirect(now, detour, None);
                detours.push(detour);
            }
        }

        assert_eq!(detours, ids(&[2, 3, 4, 2]));
    }

    #[test]
    fn an_empty_list_of_servers_is_rejected() {
        assert_eq!(Peers::new([], ELECTION_NS), Err(NoPeers));
    }

    /// Checks every sequence of six redirects and failures from three servers. `AllFailed` must be
    /// reported only when all servers have failed, never because of an election alone.
    #[test]
    fn all_failed_is_reported_only_when_every_server_has_failed() {
        let events = |peer: u64| {
            [None, Some(peer % 3 + 1)].map(|to| (peer, to.map(|to| (NodeId(to), Term(1)))))
        };
        let redirects: Vec<_> = (1..=3).flat_map(events).collect();
        let mut steps = 0_u64;
        let mut waits = 0_u64;

        // Each base-9 digit selects one of six redirects or one of three failures.
        for sequence in 0..9_u64.pow(6) {
            let mut peers = Peers::new(ids(&[1, 2, 3]), ELECTION_NS).unwrap();
            let mut now = Instant(0);
            let mut rest = sequence;
            let mut failed = [Instant(0); 3];
            for _ in 0..6 {
                let event = usize::try_from(rest % 9).unwrap();
                rest /= 9;
                now = now.plus(7);
                if let Some((peer, hint)) = redirects.get(event) {
                    peers.redirect(now, NodeId(*peer), *hint);
                    failed[usize::try_from(*peer).unwrap() - 1] = Instant(0);
                } else {
                    peers.failure(now, NodeId(event as u64 - 5), Trouble::Silent);
                    failed[event - 6] = now.plus(2 * ELECTION_NS);
                }

                let all_failed = failed.iter().all(|until| *until > now);
                match peers.target(now) {
                    Target::AllFailed => assert!(all_failed, "{sequence}"),
                    Target::Wait(until) => {
                        waits += 1;
                        assert!(
                            !all_failed && until > now && until <= now.plus(2 * ELECTION_NS),
                            "{sequence}"
                        );
                        assert!(matches!(peers.target(until), Target::Use(_)));
                    }
                    Target::Use(id) => {
                        let position = usize::try_from(id.0).unwrap() - 1;
                        assert!(failed[position] <= now, "{sequence}");
                    }
                }
                steps += 1;
            }
        }

        assert!(steps > 3_000_000, "{steps} steps");
        assert!(waits > 100_000, "{waits} waits");
    }

    /// Timing out on several unresponsive servers takes longer than the backoff of any one of them.
    /// The client must still reach the server that works.
    #[test]
    fn a_working_server_is_reached_after_several_time_out() {
        let mut peers = Peers::new(ids(&[1, 2, 3, 4, 5]), ELECTION_NS).unwrap();
        let mut now = Instant(0);

        for dead in 1..=4 {
            assert_eq!(peers.target(now), Target::Use(NodeId(dead)));
            now = now.plus(ELECTION_NS);
            peers.failure(now, NodeId(dead), Trouble::Silent);
        }

        assert_eq!(peers.target(now), Target::Use(NodeId(5)));
    }

    #[test]
    fn replacing_the_members_keeps_the_preferred_server() {
        let mut peers = Peers::new(ids(&[1, 2, 3]), ELECTION_NS).unwrap();
        peers.success(NodeId(3));

        peers.members(&ids(&[3, 4]));
        assert!(peers.iter().eq(ids(&[3, 4])));
        assert_eq!(peers.target(Instant(0)), Target::Use(NodeId(3)));

        peers.members(&[]);
        peers.members(&ids(&[5]));
        assert_eq!(peers.target(Instant(0)), Target::Use(NodeId(5)));
    }
}
