//! The tests of `raft-json`.

mod features;
mod values;
