//! The systems that ship with the `raft-sim` command.

pub mod layer;
pub mod naive;

use crate::{process::core::Core, system::System};

/// Returns the built-in systems: `raft-core`, the state machine layer and the runtime if the
/// features `layer` and `runtime` are enabled, and a naive Raft with and without planted bugs.
#[must_use]
pub fn systems() -> Vec<System> {
    let mut systems = vec![System::of::<Core>()];
    if cfg!(feature = "layer") {
        let mut layer = System::variant::<Core>("layer", Core::LAYER);
        layer.profile = "mixed";
        systems.push(layer);
    }
    #[cfg(feature = "runtime")]
    systems.push(crate::runtime::system());
    systems.extend(naive::systems());
    systems
}
