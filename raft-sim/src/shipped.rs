//! The systems that the command `raft-sim` runs.

use crate::{naive, process::core::Core, system::System};

/// The core, and a naive Raft with and without planted bugs.
#[must_use]
pub fn systems() -> Vec<System> {
    let mut systems = vec![System::of::<Core>()];
    if cfg!(feature = "layer") {
        let mut layer = System::variant::<Core>("layer", Core::LAYER);
        // What the harsh profile demands it demands of a bare node.
        layer.profile = "default";
        systems.push(layer);
    }
    systems.extend(naive::systems());
    systems
}
