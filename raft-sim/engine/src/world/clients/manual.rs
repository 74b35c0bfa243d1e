//! Client operations that the schedule starts at listed times and nodes.

use crate::world::{Event, World, queue::Class};

impl World<'_> {
    /// Starts operation `number` of `client` and delivers it to node `n`. Returns whether the
    /// operation exists and a running process received it.
    pub(crate) fn request_listed(&mut self, client: u32, number: u32, n: usize) -> bool {
        let client = client as usize;
        let ops = &self.schedule.ops;
        let indexes = self.clients.get(client).map_or(&[][..], |state| &state.ops);
        let found = indexes.binary_search_by_key(&number, |index| ops[*index as usize].number);
        let Ok(at) = found else { return false };
        if !self.manual.is_active || !self.is_responsive(n) || self.is_abandoned(n) {
            return false;
        }

        let op = &ops[indexes[at] as usize];
        self.clients[client].ops_started = at + 1;
        self.give_up(client);
        self.clients[client].extra.clear();
        self.invoke(client, op.call.clone(), op.how, op.with);

        self.clients[client].attempt += 1;
        let Some(request) = self.attempt_at(client, n as u8) else { return false };
        self.on_request(request)
    }

    /// Lets the clients retry their pending operations and time out by themselves again.
    pub(crate) fn release_clients(&mut self) {
        for client in 0..self.probe_client() {
            let attempt = self.clients[client].attempt;
            let at = self.watch.now.saturating_add(self.timeout_of(client));
            let timeout = Event::ClientTimeout { client: client as u32, attempt };
            self.push(at, Class::Client, client as u64, attempt, timeout);
            self.wake_after(client, 0);
        }
    }
}
