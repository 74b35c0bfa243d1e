//! Client operations that the schedule starts at listed times and nodes.

use crate::world::World;

impl World<'_> {
    /// Starts operation `number` of `client` and delivers it to node `n`. Returns whether the
    /// operation exists and a running process received it.
    pub(crate) fn request_listed(&mut self, client: u32, number: u32, n: usize) -> bool {
        let client = client as usize;
        if !self.manual.is_active() || !self.is_responsive(n) || self.recovery.is_abandoned(n) {
            return false;
        }
        let Some(op) = self.clients.skip_to(client, number, &self.schedule.ops) else {
            return false;
        };

        self.give_up(client);
        self.clients.cancel_repeats(client);
        self.invoke(client, op.call.clone(), op.how, op.with);

        let padding = self.schedule.plan.work.padding;
        let Some(request) = self.clients.next_attempt_at(client, n as u8, padding) else {
            return false;
        };
        self.on_request(request)
    }

    /// Lets the clients retry their pending operations and time out by themselves again.
    pub(crate) fn release_clients(&mut self) {
        for client in 0..self.clients.probe() {
            self.schedule_timeout(client, self.timeout_of(client));
            self.wake_after(client, 0);
        }
    }
}
