//! Detailed inspection of the nodes at one event of a run.

use raft_json::{Map, Value};

use super::World;

impl World<'_> {
    /// Adds the `Debug` output of every running process to the current trace line.
    #[cold]
    pub(super) fn show_processes(&mut self) {
        let running = self.hosts.iter().filter_map(|host| Some((host.id, host.process.as_ref()?)));
        let shown: Map<String, Value> =
            running.map(|(id, process)| (id.to_string(), format!("{process:#?}").into())).collect();
        self.watch.field("debug", || Value::Object(shown));
    }
}
