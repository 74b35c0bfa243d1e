//! A replicated queue. This starts a cluster of three nodes, and then adds a fourth:
//!
//! ```sh
//! peers=1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003
//! for n in 1 2 3; do queue --id $n --data n$n --peers $peers & done
//! queue --id 4 --data n4 --listen 127.0.0.1:7004 --join 127.0.0.1:7001
//! ```

use raft_runtime::{Applying, Config, Machine};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Queue(std::collections::VecDeque<String>);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    Enqueue { item: String },
    Dequeue,
}

impl Machine for Queue {
    type Command = Command;
    type Reply = Option<String>;
    type Query = ();
    type Answer = usize;
    fn apply(&mut self, _: &Applying, command: Command) -> Option<String> {
        let Command::Enqueue { item } = command else { return self.0.pop_front() };
        self.0.push_back(item);
        None
    }
    fn query(&self, (): ()) -> usize {
        self.0.len()
    }
}

#[tokio::main]
async fn main() -> raft_runtime::Result<()> {
    let queue = raft_runtime::start(Config::from_args()?, Queue::default())?;
    queue.write(Command::Enqueue { item: "a".into() }).await?; // at any node, exactly once
    println!("{} waiting", queue.read(()).await?); // linearizable
    queue.run_until_signal().await // transfers leadership, then exits
}
