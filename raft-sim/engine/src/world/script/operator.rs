//! The commands that pass requests of operators and inject the faults of a schedule.

use raft_cluster::script::{Fields, interpreter::Runner};
use raft_core::Input;
use raft_json::json;

use super::{Halt, PlayResult, Player, host_index, support};
use crate::{
    schedule::{Fault, Operation, TimedFault, script_fields},
    world::Event,
};

impl Player<'_, '_> {
    /// Passes an operator's request to `id`, and records the request as a schedule's would be.
    pub(super) fn operate(&mut self, id: u64, request: &Input) -> PlayResult {
        self.require_awake(id)?;
        let n = host_index(id);
        let world = &mut *self.world;
        let rejected = || vec![format!("n{id} rejected the request")];

        let view = &world.hosts[n].view;
        let mut operation = support::operation(request, view, &world.kind).map_err(Halt::from)?;
        if let Operation::Campaign { ahead: ahead @ 1.. } = &mut operation {
            *ahead = ahead.saturating_sub(view.term.0);
            // A node rejects a minimum term that it has reached, which no operation can express.
            if *ahead == 0 {
                self.print(rejected());
                return Ok(());
            }
        }

        let last_old_write = world.hosts[n].disk.sequence;
        world.event_code = Event::Fault { at: 0 }.code();
        world.begin("fault", n);
        let fault = || json!(Fault::Operate { node: id, what: operation.clone() });
        world.watch.field("fault", fault);
        if !world.perform_operation(n, &operation) {
            self.print(rejected());
        }

        self.end_event()?;
        if operation == Operation::Shutdown {
            let was_restarting = self.cancel_restart(n);
            self.servers[n].has_halted = was_restarting;
        } else {
            self.servers[n].has_halted = false;
        }
        self.finish_work(n, last_old_write)
    }

    pub(super) fn inject(&mut self, kind: &str, fields: &Fields) -> PlayResult {
        let fault = script_fields::fault(kind, fields).map_err(Halt::from)?;
        let timed = TimedFault { id: self.world.watch.events, at_ns: self.world.watch.now, fault };

        let missed_before = self.world.faults.refused();
        self.with_work(|player| {
            player.world.event_code = Event::Fault { at: 0 }.code();
            player.world.inject(&timed);
            player.end_event()
        })?;

        if self.world.faults.refused() > missed_before {
            let why = "the fault does not apply now, for example because its node is down or there \
                       is no leader";
            return Err(Halt::NoMatch(why.to_owned()));
        }
        Ok(())
    }
}
