//! Releases whose types differ, in one data directory and in one cluster.

use raft_runtime::{Applying, Config, Encoding, Handle, Machine, ReadLevel, Replicated, Result};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::harness::{LONG_TIMEOUT, Network, Site, quick_elections};

/// Returns a site for `size` servers, which may run different releases.
fn new_site(size: u64) -> Site {
    Site::new(size, Network::Virtual).with(quick_elections)
}

/// Like [`new_site`], for a test that has an executor of its own.
fn site_in_real_time(size: u64) -> Site {
    Site::new(size, Network::InProcess).with(quick_elections)
}

impl Site {
    fn start<M>(&self, id: u64) -> Result<Handle<M>>
    where
        M: Replicated + Default + Serialize + DeserializeOwned + Send,
    {
        raft_runtime::start(self.config(id), M::default())
    }

    /// Returns the configuration of a server whose log a `Log` on this thread collects.
    fn logged(&self, id: u64) -> Config {
        self.config(id).executor(tokio::runtime::Handle::current())
    }
}

async fn await_local_balance<M: Replicated<Query = (), Answer = i64>>(
    server: &Handle<M>,
    cents: i64,
) {
    let mut attempts = 0..3_000;
    while server.read(()).level(ReadLevel::Local).await.ok() != Some(cents) {
        assert!(attempts.next().is_some(), "the balance did not become {cents}");
        server.sleep(LONG_TIMEOUT / 3_000).await.unwrap();
    }
}

fn take_snapshot<M: Replicated>(server: &Handle<M>) {
    server.admin().backup_to(Vec::new()).wait().unwrap();
}

#[track_caller]
fn assert_error<T>(result: Result<T>, expected: &str) {
    let Err(error) = result else { panic!("there is no error with {expected:?}") };
    assert!(error.to_string().contains(expected), "{error}");
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Deposit(i64),
    Withdraw(i64),
}

#[derive(Clone, Serialize, Deserialize)]
enum Appended {
    Deposit(i64),
    Withdraw(i64),
    Refund { cents: i64 },
}

#[derive(Clone, Serialize, Deserialize)]
enum Reordered {
    Withdraw(i64),
    Deposit(i64),
}

fn amount(command: Command) -> i64 {
    match command {
        Command::Deposit(cents) => cents,
        Command::Withdraw(cents) => -cents,
    }
}

fn reordered_amount(command: Reordered) -> i64 {
    match command {
        Reordered::Deposit(cents) => cents,
        Reordered::Withdraw(cents) => -cents,
    }
}

/// Defines a release of an account. The state has the given fields, which include `balance`.
macro_rules! release {
    ($name:ident { $($field:ident),* }, $command:ty, $amount:expr; $($item:item)*) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name { $($field: i64),* }

        impl Machine for $name {
            type Command = $command;
            type Reply = i64;
            type Query = ();
            type Answer = i64;

            fn apply(&mut self, _: &Applying, command: $command) -> i64 {
                self.balance += $amount(command);
                self.balance
            }

            fn query(&self, (): ()) -> i64 {
                self.balance
            }

            $($item)*
        }
    };
}

// The modules follow the macro, so that they can use it.
mod defaults;
mod rejections;
mod replays;
mod versions;
mod warnings;

release!(Usual { balance, limit }, Command, amount;);
release!(First { balance, limit }, Command, amount;
    const ENCODING: Encoding = Encoding::Postcard;
);
release!(SwappedFields { limit, balance }, Command, amount;
    const ENCODING: Encoding = Encoding::Postcard;
);
release!(SwappedCommands { balance, limit }, Reordered, reordered_amount;
    const ENCODING: Encoding = Encoding::Postcard;
);
release!(ForgetsNeeds { balance, limit }, Appended, |command| match command {
    Appended::Deposit(cents) | Appended::Refund { cents } => cents,
    Appended::Withdraw(cents) => -cents,
};
    const VERSION: u32 = 2;
    const ENCODING: Encoding = Encoding::Postcard;
);
release!(Dated { balance, limit }, Command, amount;
    const VERSION: u32 = 2;
    fn calendar_since(&self) -> Option<u32> {
        Some(2)
    }
    fn calendar_tick(&mut self, _: &Applying, _: u64) {
        self.balance |= 1 << 10;
    }
);
release!(Backdated { balance, limit }, Command, amount;
    const VERSION: u32 = 2;
    fn calendar_since(&self) -> Option<u32> {
        Some(1)
    }
    fn calendar_tick(&mut self, _: &Applying, _: u64) {
        self.balance |= 1 << 10;
    }
);
release!(Moving { balance, limit }, Command, amount;
    const VERSION: u32 = 2;
    const ENCODING: Encoding = Encoding::CborSince(2);
    fn to_older(&self, _: u32) -> Option<Vec<u8>> {
        Encoding::Postcard.encode(self).ok()
    }
);
release!(MovedAndReordered { limit, balance }, Reordered, reordered_amount;
    const VERSION: u32 = 3;
    const ENCODING: Encoding = Encoding::CborSince(2);
);
release!(ForgetsFromOlder { limit, balance }, Command, amount;
    const VERSION: u32 = 2;
    const ENCODING: Encoding = Encoding::Postcard;
);
release!(WrongToOlder { limit, balance }, Command, amount;
    const VERSION: u32 = 2;
    const ENCODING: Encoding = Encoding::Postcard;
    fn from_older(_: u32, state: &[u8]) -> Option<Self> {
        let First { balance, limit } = Encoding::Postcard.decode(state).ok()?;
        Some(Self { limit, balance })
    }
    fn to_older(&self, _: u32) -> Option<Vec<u8>> {
        Encoding::Postcard.encode(self).ok()
    }
);
release!(LossyToOlder { balance, limit }, Command, amount;
    const VERSION: u32 = 2;
    const ENCODING: Encoding = Encoding::Cbor;
    fn to_older(&self, _: u32) -> Option<Vec<u8>> {
        Encoding::Cbor.encode(&First { balance: 0, limit: self.limit }).ok()
    }
);
release!(LossyInPostcard { balance, limit }, Command, amount;
    const VERSION: u32 = 2;
    const ENCODING: Encoding = Encoding::Postcard;
    fn to_older(&self, _: u32) -> Option<Vec<u8>> {
        Encoding::Postcard.encode(&First { balance: 0, limit: self.limit }).ok()
    }
);
release!(Jumping { balance, limit }, Command, amount;
    const ENCODING: Encoding = Encoding::Cbor;
);
