//! What a node says of itself in a strict run is true: how far behind it is, why it has no lease, and who
//! is to lead.

use raft_core::Role;

use super::World;
use crate::schedule::{Operation, strike::Demand};

impl World<'_> {
    /// Asks those that could have something untrue to say.
    pub(super) fn look_at_reports(&mut self) {
        if !self.strict.demands(Demand::Truth) {
            return;
        }
        let highest = self.at_work.highest_commit();
        for n in 0..self.hosts.len() {
            let host = &self.hosts[n];
            let (view, limit) = (&host.view, host.special.tuning.lagging_entries);
            let behind = limit > 0 && highest.since(view.applied) > limit;
            let past = |(term, told)| term == view.term && view.commit > told;
            let outdone = view.role == Role::Leader && host.special.called.is_some_and(past);
            let asked = host.process.as_ref().filter(|_| behind || outdone);
            let Some(standing) = asked.and_then(|it| it.standing()) else { continue };
            if behind && !standing.lagging && standing.known_commit.since(view.applied) > limit {
                self.broken(n, "it knows that it is far behind, and says that it is not");
            } else if outdone && standing.fears_a_target {
                self.broken(n, "it has no lease for a target that can win no more");
            }
        }
    }

    /// Node `n` has accepted `what`. If that is to keep the lead where it is, it goes nowhere else.
    pub(super) fn check_stays(&mut self, n: usize, what: &Operation) {
        let host = &self.hosts[n];
        let stays = matches!(what, Operation::Transfer { to, .. } if *to == host.id.0);
        let asked = host.process.as_ref().filter(|_| stays && self.strict.demands(Demand::Truth));
        if asked.and_then(|it| it.standing()).is_some_and(|standing| standing.hands_over) {
            self.broken(n, "it agrees to keep the lead, and hands it over");
        }
    }
}
