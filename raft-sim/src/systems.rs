//! The systems that ship with the `raft-sim` command.

use crate::{naive, system::System};

/// Returns the built-in systems: `raft-core`, the state machine layer and the runtime if the
/// features `layer` and `runtime` are enabled, and a naive Raft with and without planted bugs.
#[must_use]
pub fn systems() -> Vec<System> {
    // A call of `System::of` here would compile the system's adapter without optimisation.
    let mut systems = raft_sim_engine::core_systems();
    #[cfg(feature = "runtime")]
    systems.push(crate::runtime::system());
    systems.extend(naive::systems());
    systems
}
