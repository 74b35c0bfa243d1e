//! A key-value server whose data may be larger than memory.
//!
//! The first argument is the directory of the database, and the others are a server's usual flags:
//!
//! ```sh
//! cargo run -p raft-runtime --features redb --example disk_kv -- state1 --id 1 --data n1
//! ```

use raft_runtime::{Config, DiskKv, Error};

const CACHE_BYTES: usize = 64 << 20;

fn main() -> raft_runtime::Result<()> {
    let mut arguments = std::env::args_os().skip(1).peekable();
    let Some(directory) = arguments.next_if(|it| !it.as_encoded_bytes().starts_with(b"-")) else {
        return Err(Error::Config("usage: disk_kv DATABASE_DIRECTORY [FLAGS]".into()));
    };
    let config = Config::from_arg_list(arguments)?;
    raft_runtime::log_to_stderr()?;
    let server = raft_runtime::start_on_disk(config, DiskKv::open(directory, CACHE_BYTES)?)?;
    pollster::block_on(server.run_until_signal())
}
