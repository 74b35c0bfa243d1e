//! The systems of bare nodes that ship with the `raft-sim` command.

pub mod layer;
pub mod naive;

use crate::{process::core::Core, system::System};

/// Returns the system `core`, and the system `layer` if the feature `layer` is enabled.
#[must_use]
pub fn core_systems() -> Vec<System> {
    let mut systems = vec![System::of::<Core>()];
    if cfg!(feature = "layer") {
        let mut layer = System::variant::<Core>("layer", Core::LAYER);
        layer.profile = "mixed";
        systems.push(layer);
    }
    systems
}
