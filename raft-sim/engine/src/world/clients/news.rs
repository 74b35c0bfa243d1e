//! Handles events from a node's state machine layer (`rsm`): responses to clients, and the events
//! that the layer's oracles check.

use crate::{
    layer::{Answered, Deed, News, Outcome},
    oracle::{About, Observation},
    world::{World, clients::history::ClientResult, layer::mark_of},
};

impl World<'_> {
    /// Handles one event from the state machine layer of node `n`.
    pub(crate) fn on_news(&mut self, n: usize, news: News) {
        match &news {
            News::Answered(answered) => self.on_layer_response(n, answered),
            News::Met(sight) => self.watch.see(Observation::Met { mark: mark_of(*sight) }),
            &News::Did(Deed::Ran { op, index }) => {
                self.history.hint(op, index);
                self.watch.see(Observation::OpApplied { op, index });
            }
            _ => self.check_layer_event(n, news),
        }
    }

    fn check_layer_event(&mut self, n: usize, news: News) {
        self.watch.note(|| {
            format!("{} reports: {}", self.hosts[n].id, crate::evidence::plain::words(&news))
                .about(&[&self.hosts[n].id, &crate::evidence::Topic::Session])
        });
        let node = self.hosts[n].id;
        let Some(oracle) = &mut self.layer else { return };
        for (rule, problem) in oracle.observe(node, news) {
            self.record_layer_check(rule, Some(node), problem);
        }
    }

    fn on_layer_response(&mut self, n: usize, answered: &Answered) {
        let Answered { caller, read, how } = answered;
        let request =
            if *read { self.take_read(n, *caller) } else { self.take_proposal(n, *caller) };
        let Some(request) = request else { return };

        let client_result = match how {
            Outcome::Done(reply, index) => ClientResult::Done(reply.clone(), *index),
            Outcome::Superseded => ClientResult::Superseded,
            Outcome::Unknown => ClientResult::Unknown,
            Outcome::Refused => {
                if !read {
                    self.note_rejection(n, request.op, "no-effect");
                }
                ClientResult::Refused(None)
            }
        };
        self.respond(n, request, client_result);
    }
}
