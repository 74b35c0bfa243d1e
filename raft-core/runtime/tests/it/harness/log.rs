//! The log of servers that run on the thread of a test.

use std::{
    fs::File,
    io::{Read, Seek},
    sync::Arc,
};

use tracing::{
    Dispatch,
    subscriber::{DefaultGuard, NoSubscriber},
};

pub(crate) struct Log {
    file: Arc<File>,
    /// With a single subscriber, the threads of other tests could switch a log statement off.
    _second: Dispatch,
    _installed: DefaultGuard,
}

impl Log {
    /// Collects the lines that this thread logs, until the result is dropped.
    pub(crate) fn capture() -> Self {
        let file = Arc::new(tempfile::tempfile().unwrap());
        let lines = tracing_subscriber::fmt().with_writer(Arc::clone(&file)).finish();
        Self {
            file,
            _second: Dispatch::new(NoSubscriber::new()),
            _installed: tracing::subscriber::set_default(lines),
        }
    }

    pub(crate) fn lines_with(&self, text: &str) -> Vec<String> {
        let mut log = String::new();
        (&*self.file).rewind().unwrap();
        (&*self.file).read_to_string(&mut log).unwrap();
        log.lines().filter(|line| line.contains(text)).map(String::from).collect()
    }
}
