//! Tests of the handles, against servers on loopback sockets and real files.

mod admin;
mod calls;
mod cluster;
mod crowding;
mod groups;
mod machine_types;
mod recovery;
mod sessions;
mod timers;
mod walkthroughs;
