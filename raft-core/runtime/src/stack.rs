//! The stack size of the threads that run the application's code.

use std::{panic::resume_unwind, thread};

use crate::{Error, Result};

/// The stack size of threads that may encode or decode a state of 4,096 nested levels. It allows
/// 4 KiB per level, and 16 KiB in an unoptimised build. Only the used part takes memory.
pub(crate) const STACK_BYTES: usize = if cfg!(debug_assertions) { 64 << 20 } else { 16 << 20 };

/// Calls `function` on a thread with a stack of [`STACK_BYTES`], and waits for its result.
pub(crate) fn with_large_stack<T: Send>(function: impl FnOnce() -> T + Send) -> Result<T> {
    let mut result = None;
    run(Box::new(|| result = Some(function())))?;
    Ok(result.expect("the thread has finished"))
}

/// This function is not generic, because much code is compiled for each type that a thread runs.
fn run(function: Box<dyn FnOnce() + Send + '_>) -> Result<()> {
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("raft-start".into()).stack_size(STACK_BYTES);
        let spawned = builder.spawn_scoped(scope, function);
        let thread = spawned.map_err(|error| Error::io("start the thread raft-start", error))?;
        thread.join().unwrap_or_else(|panic| resume_unwind(panic));
        Ok(())
    })
}
