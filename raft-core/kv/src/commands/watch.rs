//! The command `kv watch`.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use bytes::Bytes;
use pollster::block_on;
use raft_core::rsm::machines::{KvAnswer, KvQuery};
use raft_json::Value;
use raft_runtime::Error;
use raft_runtime::EventId;

use super::{Trouble, exit_code, keys::Run, printable, stream};
use crate::{
    api::{Api, Failure, check_key, unexpected},
    json,
    machine::{Changes, Entry, Event, Extended::Base, Keys, Position},
};

impl Run<'_> {
    /// Prints the changes of `keys`. Without a position, the watch of one key starts with its value.
    pub(super) fn watch(
        &self,
        keys: &Keys,
        after: Option<EventId>,
        count: Option<u64>,
    ) -> Result<ExitCode, Trouble> {
        let mut remaining = count.unwrap_or(u64::MAX);
        check_key(keys.start())?;

        self.group.with_api(|api| {
            let has_history = block_on(api.try_activate())?;
            if remaining == 0 {
                return Ok(());
            }

            let mut cursor = match (keys, after) {
                (Keys::One(key), None) if !has_history => {
                    return self.watch_latest_value(api, key, remaining);
                }
                _ if !has_history => {
                    return Err(Failure::NeedsUpgrade("a watch with --prefix or --after").into());
                }
                (_, Some(after)) => block_on(api.own_id(after))?,
                (Keys::One(key), None) => {
                    let page = block_on(api.get(key.clone()))?;
                    let start = page.revision.map(Position::end_of).ok_or_else(unexpected)?;
                    let start = block_on(api.own_id(start))?;
                    stream(&self.state_line(key, page.entries.first(), Some(start)))?;
                    remaining -= 1;
                    start
                }
                (Keys::Prefix(_), None) => {
                    let start = block_on(api.head())?;
                    let _only_a_hint =
                        writeln!(io::stderr(), "kv: watching after revision {start}");
                    block_on(api.own_id(start))?
                }
            };

            while remaining > 0 {
                let changes = await_changes(api, keys, cursor.position)?;
                let events = changes.events.iter().take(remaining.try_into().unwrap_or(usize::MAX));
                let lines: Vec<_> = events
                    .map(|event| self.change_line(keys, event, cursor.at(event.position)))
                    .collect();
                stream(&lines.concat())?;

                cursor.position = changes.until;
                remaining -= lines.len() as u64;
            }
            Ok(())
        })?;
        Ok(exit_code(true))
    }

    /// Watches a key on a cluster at version 1, which has no history.
    fn watch_latest_value(&self, api: &Api, key: &Bytes, count: u64) -> Result<(), Trouble> {
        let _only_a_hint = writeln!(
            io::stderr(),
            "kv: the cluster runs version 1, so this watch may skip changes; run `kv raise-version`"
        );

        let mut watch = api.handle.watch(Base(KvQuery::get(key.clone())));
        for _ in 0..count {
            let Base(KvAnswer::Item(item)) = watch.next().wait()? else {
                return Err(unexpected().into());
            };
            let entry = item.map(|item| Entry { key: key.clone(), item, ttl_seconds: None });
            stream(&self.state_line(key, entry.as_ref(), None))?;
        }
        Ok(())
    }

    fn state_line(&self, key: &Bytes, entry: Option<&Entry>, at: Option<EventId>) -> Vec<u8> {
        let written = entry.map(|entry| (entry.item.version, entry.item.value.clone()));
        if self.json {
            json_line(&json::state(key, written.as_ref(), at))
        } else {
            line(written.as_ref())
        }
    }

    fn change_line(&self, keys: &Keys, event: &Event, id: EventId) -> Vec<u8> {
        match keys {
            _ if self.json => json_line(&json::event(event, id)),
            Keys::One(_) => line(event.written.as_ref()),
            Keys::Prefix(_) => {
                [&printable(&event.key)[..], b"\t", &line(event.written.as_ref())].concat()
            }
        }
    }
}

/// Waits through an outage of any length, and reports it once.
fn await_changes(api: &Api, keys: &Keys, after: Position) -> Result<Changes, Failure> {
    let mut has_reported = false;
    loop {
        match block_on(api.await_changes(keys, after)) {
            Err(Failure::Cluster(Error::TimedOut(_))) if has_reported => {}
            Err(Failure::Cluster(Error::TimedOut(reason))) => {
                let _only_a_hint =
                    writeln!(io::stderr(), "kv: the watch waits after {after}: {reason}");
                has_reported = true;
            }
            result => return result,
        }
    }
}

fn json_line(object: &Value) -> Vec<u8> {
    format!("{object}\n").into()
}

fn line(written: Option<&(u64, Bytes)>) -> Vec<u8> {
    match written {
        Some((version, value)) => {
            [format!("{version}: ").as_bytes(), &printable(value), b"\n"].concat()
        }
        None => b"it is not there\n".into(),
    }
}
