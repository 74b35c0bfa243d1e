//! A small Raft on tokio under the simulator. `raft.rs` is the library, and `adapter.rs` connects it.
//!
//! ```sh
//! cargo run --release -p raft-sim-tokio --example small -- fuzz --runs 200
//! ```

mod adapter;
mod raft;

fn main() -> std::process::ExitCode {
    raft_sim::cli::main(&[raft_sim_tokio::system::<adapter::Small>("small")])
}
