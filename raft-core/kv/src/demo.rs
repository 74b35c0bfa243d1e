//! The command `kv demo`.

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use raft_core::rsm::machines::{Item, KvAnswer, KvCommand, KvQuery};

use crate::{children::Children, commands::print, error::Trouble};

const WRITES: u32 = 1_000;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Starts three servers in a temporary directory, and kills the leader while a client writes.
pub fn demo() -> Result<ExitCode, Trouble> {
    let began = Instant::now();
    let dir = tempfile::Builder::new().prefix("kv-demo-").tempdir()?;
    let mut servers = Children::new(std::env::current_exe()?, dir.path(), 3)?;
    let book = servers.book.clone();

    print(format!("three servers, each with a directory in {}:", dir.path().display()))?;
    for (id, address) in &book {
        servers.start(*id, &book, &["--new"])?;
        print(format!("  kv serve --id {id} at {address}", id = id.0))?;
    }
    let (first, kv) = servers.connect(TIMEOUT)?;
    print(format!("{first} leads; a client writes {WRITES} keys, one after the other"))?;

    for number in 0..WRITES {
        if number == WRITES / 2 {
            servers.kill(first)?;
            print(format!("after {number} of them {first} is killed (SIGKILL)"))?;
        }

        let sent_at = Instant::now();
        kv.write(KvCommand::put(format!("key {number}"), format!("value {number}"))).wait()?;
        if number == WRITES / 2 {
            print(format!(
                "the next write is acknowledged {} ms later",
                sent_at.elapsed().as_millis()
            ))?;
        }
    }
    let (second, _) = servers.connect(TIMEOUT)?;
    print(format!("{second} leads; all {WRITES} writes are acknowledged"))?;

    servers.start(first, &book, &[])?;
    print(format!("{first} is started again; everything is read back"))?;
    for number in 0..WRITES {
        let found = kv.read(KvQuery::get(format!("key {number}"))).wait()?;
        let is_written_once =
            |item: &Item| item.value == format!("value {number}") && item.version == 1;
        if !matches!(&found, KvAnswer::Item(Some(item)) if is_written_once(item)) {
            return Err(format!("key {number} was lost, or not written once").into());
        }
    }

    print("nothing is lost, and nothing was written twice")?;
    let count = servers.running.len();
    let seconds = began.elapsed().as_secs_f64();
    print(format!("{count} servers end after {seconds:.1} s"))?;
    Ok(ExitCode::SUCCESS)
}
