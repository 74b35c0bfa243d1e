//! The end of a soak run: all faults are healed, and the cluster must recover.

use raft_core::{Capacity, ConfigAction, ConfigLevel, Input, Lifecycle, Membership};

use super::{Soak, Verdict, profiles::Recovery, set_slow};
use crate::rig::SECOND;

/// A busy cluster that has converged keeps running until this many seconds have passed or its time is
/// up, so that a removed node has time to disrupt it.
const STABLE_SECONDS: u64 = 5;

impl Soak {
    pub(super) fn heal(&mut self) -> Verdict {
        self.repair()?;
        match self.profile.recovery {
            Recovery::Idle(seconds) => {
                self.cluster.run(seconds * SECOND)?;
                self.cluster.leader().ok_or(format!("there is no leader after {seconds} s"))?;
                for id in self.cluster.ids() {
                    self.cluster.check_requests_ended(id)?;
                }
                self.work_for_a_second()?;
            }
            Recovery::Busy(seconds) => {
                for second in 1..=seconds {
                    self.work_for_a_second()?;
                    if second >= STABLE_SECONDS && self.check_convergence().is_ok() {
                        break;
                    }
                }
            }
        }

        self.cluster.check_logs()?;
        if !self.wiped {
            self.check_convergence()?;
        }
        if let Some(command) = self.record.refused.intersection(&self.record.applied).next() {
            return Err(format!("the command {command:?} was refused, but a node applied it"));
        }

        for id in self.cluster.ids() {
            let membership = self.server(id).node.membership();
            self.count("witness at the end", (membership == Membership::Witness).into());
            self.count("removed at the end", (membership == Membership::Removed).into());
            self.report(id, Input::Shutdown)?;
            self.cluster.check_requests_ended(id)?;
        }
        Ok(())
    }

    fn repair(&mut self) -> Verdict {
        self.cluster.slow_parcels = false;
        // All clocks jump forward to the one that is furthest ahead.
        let offset = self.cluster.servers.iter().map(|server| server.clock.offset_ns).max();
        for (id, input) in std::mem::take(&mut self.unreported) {
            self.step(id, input)?;
        }

        for id in self.cluster.ids() {
            self.server(id).clock.offset_ns = offset.unwrap_or(0);
            if !self.server(id).up {
                self.cluster.restart(id)?;
            }

            self.cluster.drain(id)?;
            set_slow(self.server(id), false);
            self.resume(id)?;
            self.finish_snapshots(id)?;

            self.report(id, Input::Capacity(Capacity::All))?;
            self.report(id, Input::SetEligibility { priority: 10, can_lead: true })?;
            let disabled = self.server(id).node.lifecycle() == Lifecycle::Disabled;
            self.count("disabled at the end", disabled.into());
            self.step(id, Input::Enable)?;
        }
        Ok(())
    }

    fn work_for_a_second(&mut self) -> Verdict {
        if let Some(leader) = self.cluster.leader() {
            self.request_change(leader, ConfigAction::LeaveJoint)?;
            let command = self.record.next_command();
            self.submit(leader, command.clone(), Input::Propose(command))?;
        }
        self.cluster.run(SECOND)?;
        self.check()
    }

    /// All members of the final configuration have committed and applied the leader's whole log.
    fn check_convergence(&self) -> Verdict {
        let leader = self.cluster.server(self.cluster.leader().ok_or("there is no leader")?)?;
        let last = leader.node.last().index;
        let (configuration, index, committed) = leader.node.configuration(ConfigLevel::InForce);
        if !committed || configuration.is_joint() {
            return Err(format!("the configuration at index {index} is joint or uncommitted"));
        }
        if leader.machine.applied != last.0 || leader.machine.hash == 0 {
            return Err(format!("the leader has {:?}, expected data up to {last}", leader.machine));
        }

        for member in configuration.members() {
            let server = self.cluster.server(member.0)?;
            let commit = server.node.commit();
            let applied = server.node.applied();
            let has_data = configuration.is_witness(member) || server.machine == leader.machine;
            if commit != last || applied != last || !has_data {
                return Err(format!(
                    "{member} has commit index {commit}, applied index {applied} and {:?}; expected \
                     index {last} and {:?}",
                    server.machine, leader.machine
                ));
            }
        }
        Ok(())
    }
}
