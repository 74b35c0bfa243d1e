//! The next release of the example `queue`, with an added field and an added variant. Restart the
//! servers with it one at a time, and then call `Admin::raise_version`.

use raft_runtime::{Applying, Config, Encoding, Machine};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Queue(std::collections::VecDeque<String>);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    Enqueue { item: String, position: Option<usize> }, // `position` is new in version 2
    Dequeue,
    Clear, // new in version 2
}

impl Machine for Queue {
    type Command = Command;
    type Reply = Option<String>;
    type Query = ();
    type Answer = usize;
    const VERSION: u32 = 2;

    fn apply(&mut self, _: &Applying, command: Command) -> Option<String> {
        match command {
            Command::Enqueue { item, position } => {
                let end = self.0.len();
                self.0.insert(position.unwrap_or(end).min(end), item);
            }
            Command::Dequeue => return self.0.pop_front(),
            Command::Clear => self.0.clear(),
        }
        None
    }

    fn query(&self, (): ()) -> usize {
        self.0.len()
    }

    fn needs(command: &Command) -> u32 {
        match command {
            Command::Enqueue { position: None, .. } | Command::Dequeue => 1,
            Command::Enqueue { .. } | Command::Clear => 2,
        }
    }

    /// The state is unchanged, so version 1 can read the snapshots until the version is raised.
    fn to_older(&self, _: u32) -> Option<Vec<u8>> {
        Encoding::Cbor.encode(self).ok()
    }
}

#[tokio::main]
async fn main() -> raft_runtime::Result<()> {
    let queue = raft_runtime::start(Config::from_args()?, Queue::default())?;
    queue.write(Command::Enqueue { item: "a".into(), position: None }).await?;
    println!("{} waiting", queue.read(()).await?);
    queue.run_until_signal().await
}
