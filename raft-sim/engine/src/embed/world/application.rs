//! Gives orders to a driver with its own application, and follows its reports.

use super::World;
use crate::{
    embed::{Order, Report},
    evidence::Topic,
    oracle::{About, Defect},
};

impl World<'_> {
    /// Gives `order` to the process on server `index`. Returns whether there is one that takes orders.
    pub(super) fn order(&mut self, index: usize, order: Order) -> bool {
        let (Some(running), Some(_)) = (&self.servers[index].running, self.application) else {
            return false;
        };
        running.process.host.state().orders.push(order);
        self.wake_at(index, self.now());
        true
    }

    pub(super) fn on_report(&mut self, index: usize, report: Report) {
        let id = self.servers[index].id;
        match report {
            Report::Ran { index, command } => {
                if let check @ Err(_) = self.ledger.on_ran(id, index, &command) {
                    self.begin_event("driver", id);
                    self.record(Defect::UnknownCommand, check);
                }
            }
            Report::Checked(rule, check) => {
                if check.is_err() {
                    self.begin_event("driver", id);
                }
                self.watch.record(rule, check);
            }
            Report::Met(point) => self.count(point),
            Report::Note(event) => {
                self.begin_event("driver", id);
                self.watch.note(|| format!("{id} reports: {event}").about(&[&id, &Topic::Session]));
            }
        }
    }
}
