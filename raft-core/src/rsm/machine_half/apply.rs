//! Applies committed entries, and reports their commands to the application.

use alloc::boxed::Box;

use super::{Call, MachineHalf};
use crate::{
    Apply, EntryRef, LogIndex, LogPosition, Ticket,
    rsm::{error::Stop, event::Event, format::Format, ran::UnreportedCommands, response::Response},
};

impl<M: Format> MachineHalf<M> {
    pub(super) fn apply(&mut self, apply: Apply) {
        // Keep the batch, so that its proposals can be ended if the state machine panics.
        self.current_batch = Some(apply.clone());
        let result = self.apply_batch(&apply);

        self.active_call = None;
        match result {
            Ok(()) => self.current_batch = None,
            Err(stop) => self.stop(stop),
        }
    }

    fn apply_batch(&mut self, apply: &Apply) -> Result<(), Stop> {
        let Some(first) = apply.entries.first() else { return Ok(()) };
        let ticket_of = |index: LogIndex| {
            apply.first_ticket.map(|ticket| Ticket(ticket.0.saturating_add(index.since(first))))
        };
        if apply.first_ticket.is_some() {
            self.events.reserve(apply.entries.len().try_into().unwrap_or_default());
        }

        let may_use_fast_path = !apply.skipped && self.unreported.is_none();
        let mut entries = apply.entries.iter().peekable();
        while let Some(&entry) = entries.peek() {
            let index = entry.position.index;
            self.active_call = Some(Call::Apply(index));

            let on_reply = |index: LogIndex, reply| {
                if let Some(ticket) = ticket_of(index) {
                    self.events.push_written(ticket, index, Response::Reply(reply));
                } else {
                    drop(reply);
                }
                self.active_call = Some(Call::Apply(index.next()));
            };
            let has_applied = may_use_fast_path && self.state.apply_fast(&mut entries, on_reply)?;
            if !has_applied {
                self.apply_entry(entry, apply.skipped, ticket_of(index))?;
                entries.next();
            }
        }
        Ok(())
    }

    fn apply_entry(
        &mut self,
        entry: EntryRef<'_>,
        skipped: bool,
        ticket: Option<Ticket>,
    ) -> Result<(), Stop> {
        let index = entry.position.index;
        let response = self.state.apply(entry, skipped)?;

        if self.state.effects.any() {
            self.notify_watchers(index);
        }
        if self.state.effects.is_undecodable {
            self.state.effects.is_undecodable = false;
            self.events.push_back(Event::NeverReadable(index));
        }

        if let Some(unreported) = &mut self.unreported
            && let Some(Response::Reply(reply)) = &response
        {
            let is_leader = self.leader_term.is_some();
            let keep = || {
                unreported.keep::<M>(
                    entry.position,
                    &self.state.calls,
                    &entry.entry.payload,
                    reply,
                    is_leader,
                )
            };
            self.state.encoder.boundary.call(keep);
            self.emit_commands();
        }

        if let Some((ticket, response)) = ticket.zip(response) {
            self.events.push_written(ticket, index, response);
        }
        Ok(())
    }

    /// Enables an [`Event::Ran`] for each command applied while this node is leader, like
    /// [`Replica::tell_commands`](crate::rsm::Replica::tell_commands).
    ///
    /// A new leader also reports the last `again` commands that it applied as a follower. Commands
    /// up to `log_end`, which is normally [`Node::last`](crate::Node::last) at boot, are not
    /// reported.
    pub fn report_commands(&mut self, again: usize, log_end: LogPosition) {
        self.unreported = Some(Box::new(UnreportedCommands::new(again, log_end)));
    }

    #[cold]
    pub(super) fn emit_commands(&mut self) {
        let Some(term) = self.leader_term else { return };
        let Some(unreported) = &mut self.unreported else { return };

        let mut emit = || {
            while let Some(ran) = unreported.next(term) {
                self.events.push_back(Event::Ran(Box::new(ran)));
            }
        };
        // A command whose decoding panics is left out, and the next call continues after it.
        loop {
            let has_panicked = self.state.encoder.boundary.call(&mut emit).is_none();
            if !has_panicked {
                return;
            }
        }
    }
}
