//! The systems that ship with the `raft-sim` command.

#[cfg(feature = "layer")]
pub mod layer;
pub mod naive;

use crate::{process::core::Core, system::System};

/// Returns the system `core`, and the system `layer` if the feature `layer` is enabled.
#[must_use]
pub fn core_systems() -> Vec<System> {
    vec![
        System::of::<Core>(),
        #[cfg(feature = "layer")]
        layer::system(),
    ]
}
