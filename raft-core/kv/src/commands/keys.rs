//! The commands that read and write keys.

use std::{
    ffi::OsString,
    fs::File,
    io::{self, IsTerminal, Read, Seek, Write},
    path::{Path, PathBuf},
    process::ExitCode,
};

use bytes::Bytes;
use clap::{ArgGroup, Args};
use pollster::block_on;
use raft_core::rsm::machines::{Changed, KvReply};
use raft_runtime::EventId;

use super::{Group, Trouble, bytes_of, exit_code, output, print, print_change, printable, stream};
use crate::{
    api::{Api, VALUE_BYTES_MAX, parse_limit, parse_ttl},
    json::{self, Conditions},
    machine::{Keys, Listing, Operation, Outcome, Page, Request, Transaction},
    quota,
    settings::parse_size,
};

/// The size of a list's output beyond which it waits in a temporary file.
const LIST_MEMORY_BYTES: usize = 64 << 20;
const LIST_PIECE_BYTES: usize = 64 << 10;

/// The subcommands that use the key space.
#[derive(clap::Subcommand)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the subcommand's description covers its key")]
pub enum KeyCommand {
    /// Write a key
    Put(Put),
    /// Read a key; exit code 1 if it does not exist
    Get {
        key: OsString,
        /// Print exactly the value, without a newline, and without escapes on a terminal
        #[arg(long)]
        raw: bool,
    },
    /// Delete a key; exit code 1 if it does not exist or is not as expected
    Delete {
        key: OsString,
        #[command(flatten)]
        expect: Expectation,
        #[command(flatten)]
        retry: Retry,
    },
    /// Write a key if it is as expected; exit code 1 if it is not
    #[command(group = ArgGroup::new("expect").required(true).multiple(true)
        .args(["value_is", "version_is", "modified_is", "absent", "present"]))]
    Cas {
        #[command(flatten)]
        put: Put,
        #[command(flatten)]
        expect: Expectation,
        /// Expect that the key does not exist
        #[arg(long, conflicts_with_all = ["value_is", "version_is", "modified_is", "present"])]
        absent: bool,
        /// Expect that the key exists
        #[arg(long)]
        present: bool,
    },
    /// Print the keys with a prefix in order, each with a tab and its value
    List(List),
    /// Apply a transaction, given as JSON; exit code 1 if a condition has failed
    ///
    /// For example: {"if": [{"key": "a", "version_is": 3}], "then": [{"op": "put", "key": "a",
    /// "value": "x"}], "else": [{"op": "delete", "key": "b"}]}
    Txn {
        /// The transaction [default: standard input]
        #[arg(value_name = "JSON")]
        transaction: Option<OsString>,
        /// Read the transaction from this file
        #[arg(long, conflicts_with = "transaction")]
        file: Option<PathBuf>,
        #[command(flatten)]
        retry: Retry,
    },
    /// Print the value of a key and then every change, or every change of the keys with a prefix
    Watch {
        key: OsString,
        /// Watch all keys that start with KEY
        #[arg(long)]
        prefix: bool,
        /// Start with the first change after this revision or event id
        #[arg(long, value_name = "ID")]
        after: Option<EventId>,
        /// Exit after this number of values and changes
        #[arg(long)]
        count: Option<u64>,
    },
    /// Print the size of the data and its quota, or set the quota
    Quota {
        /// The new quota, such as 500MB or 8GiB
        #[arg(value_parser = parse_size)]
        size: Option<u64>,
    },
}

/// The arguments of a write.
#[derive(Args)]
pub struct Put {
    key: OsString,
    /// The value [default: standard input]
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Read the value from this file, or with `-` from standard input
    #[arg(long, conflicts_with = "value")]
    file: Option<PathBuf>,
    /// Delete the key after this time, such as 30s or 2h, unless it is written again
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    ttl: Option<u64>,
    #[command(flatten)]
    retry: Retry,
}

/// The conditions of a write or delete.
#[derive(Args, Default)]
pub struct Expectation {
    /// Expect this value
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    value_is: Option<OsString>,
    /// Expect this version, which increases with each write and is never repeated
    #[arg(long, value_name = "VERSION")]
    version_is: Option<u64>,
    /// Expect that the key was last written at this revision
    #[arg(long, value_name = "REVISION")]
    modified_is: Option<u64>,
}

/// The flag that makes a command safe to repeat.
#[derive(Args)]
pub struct Retry {
    /// Apply the command once, however often it is run with this key within 10 minutes
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<OsString>,
}

/// The arguments of `kv list`.
#[derive(Args)]
pub struct List {
    /// The prefix [default: all keys]
    prefix: Option<OsString>,
    /// Start at this key
    #[arg(long, value_name = "KEY")]
    from: Option<OsString>,
    /// Stop before this key
    #[arg(long, value_name = "KEY")]
    to: Option<OsString>,
    /// Print at most this number of keys
    #[arg(long, value_parser = parse_limit)]
    limit: Option<u64>,
    /// Leave the values out
    #[arg(long)]
    keys_only: bool,
}

impl KeyCommand {
    /// Runs the command, and prints its result as text or as lines of JSON.
    pub fn run(self, group: &Group, json: bool) -> Result<ExitCode, Trouble> {
        let run = Run { group, json };
        match self {
            Self::Put(put) => run.put(put, Expectation::default(), None),
            Self::Cas { put, expect, absent, present } => {
                run.put(put, expect, (absent || present).then_some(present))
            }
            Self::Delete { key, expect, retry } => {
                run.write(Operation::Delete(bytes_of(key)), expect, None, retry)
            }
            Self::Get { raw: true, .. } if json => Err("pass --raw or --json, not both".into()),
            Self::Get { key, raw } => run.get(bytes_of(key), raw),
            Self::List(list) => run.list(list),
            Self::Txn { transaction, file, retry } => {
                let text = input("transaction", transaction, file, json::TEXT_BYTES_MAX)?;
                run.transact(json::parse_transaction(&text)?, retry)
            }
            Self::Watch { key, prefix, after, count } => {
                let keys = if prefix { Keys::Prefix } else { Keys::One };
                run.watch(&keys(bytes_of(key)), after, count)
            }
            Self::Quota { size } => run.quota(size),
        }
    }
}

/// Returns `argument`, or else the contents of `file` or of standard input.
fn input(
    name: &str,
    argument: Option<OsString>,
    file: Option<PathBuf>,
    bytes_max: usize,
) -> Result<Bytes, Trouble> {
    if let Some(argument) = argument {
        return Ok(bytes_of(argument));
    }
    let missing =
        || format!("no {name} was given: pass it as an argument, with --file or in a pipe");
    if file.is_none() && io::stdin().is_terminal() {
        return Err(missing().into());
    }

    let limit = bytes_max as u64 + 1;
    let mut bytes = Vec::new();
    if let Some(path) = &file
        && path != Path::new("-")
    {
        File::open(path)
            .and_then(|file| file.take(limit).read_to_end(&mut bytes))
            .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    } else {
        io::stdin()
            .take(limit)
            .read_to_end(&mut bytes)
            .map_err(|error| format!("cannot read standard input: {error}"))?;
    }

    if bytes.is_empty() && file.is_none() {
        // The usual cause is an unquoted, empty variable in a script.
        return Err(format!("{}; to accept empty input, use --file -", missing()).into());
    }
    if bytes.len() > bytes_max {
        return Err(
            format!("the {name} is larger than the limit of {bytes_max} bytes; split it").into()
        );
    }
    Ok(bytes.into())
}

/// The context of one command.
pub(super) struct Run<'a> {
    pub(super) group: &'a Group,
    pub(super) json: bool,
}

impl Run<'_> {
    pub(super) fn connected<T>(
        &self,
        command: impl FnOnce(&Api) -> Result<T, Trouble>,
    ) -> Result<T, Trouble> {
        self.group.with_api(|api| {
            if self.json {
                // A new cluster reports revisions only after its first command.
                block_on(api.try_activate())?;
            }
            command(api)
        })
    }

    fn put(
        &self,
        put: Put,
        expect: Expectation,
        exists: Option<bool>,
    ) -> Result<ExitCode, Trouble> {
        let Put { key, value, file, ttl: ttl_ms, retry } = put;
        let value = input("value", value, file, VALUE_BYTES_MAX)?;
        self.write(Operation::Put { key: bytes_of(key), value, ttl_ms }, expect, exists, retry)
    }

    fn apply(&self, transaction: Transaction, retry: Retry) -> Result<Outcome, Trouble> {
        let idempotency_key = retry.idempotency_key.map(bytes_of);
        let transaction = Transaction { idempotency_key, ..transaction };
        self.connected(|api| Ok(block_on(api.transact(transaction))?))
    }

    fn write(
        &self,
        operation: Operation,
        Expectation { value_is, version_is, modified_is }: Expectation,
        exists: Option<bool>,
        retry: Retry,
    ) -> Result<ExitCode, Trouble> {
        let conditions =
            Conditions { exists, version_is, modified_is, value_is: value_is.map(bytes_of) };
        let outcome =
            self.apply(Transaction::of(conditions.on(operation.key()), operation), retry)?;

        let changed = outcome.changed.first();
        print_change(match changed {
            _ if self.json => json::write_outcome(&outcome).to_string(),
            Some(changed) => changed.to_string(),
            None => KvReply::Mismatch { current: outcome.current }.to_string(),
        })?;
        Ok(exit_code(!matches!(changed, None | Some(Changed::Deleted { previous: None }))))
    }

    fn transact(&self, transaction: Transaction, retry: Retry) -> Result<ExitCode, Trouble> {
        let outcome = self.apply(transaction, retry)?;

        let text = if self.json {
            json::transaction_outcome(&outcome).to_string()
        } else {
            let verdict = if outcome.succeeded { "succeeded" } else { "a condition has failed" };
            let results = outcome.changed.iter().map(|changed| format!("\n{changed}"));
            verdict.to_owned() + &results.collect::<String>()
        };
        print_change(text)?;
        Ok(exit_code(outcome.succeeded))
    }

    pub(super) fn get(&self, key: Bytes, raw: bool) -> Result<ExitCode, Trouble> {
        let page = self.connected(|api| Ok(block_on(api.get(key))?))?;
        match page.entries.first() {
            None if self.json => print(json::not_found(page.revision).to_string())?,
            None => _ = writeln!(io::stderr(), "kv: there is no such key"),
            Some(entry) if self.json => {
                print(json::with_revision(json::entry(entry, false), page.revision).to_string())?;
            }
            Some(entry) if raw => output(&entry.item.value)?,
            Some(entry) => output(&[&printable(&entry.item.value)[..], b"\n"].concat())?,
        }
        Ok(exit_code(!page.entries.is_empty()))
    }

    fn list(&self, List { prefix, from, to, limit, keys_only }: List) -> Result<ExitCode, Trouble> {
        let prefix = prefix.map(bytes_of).unwrap_or_default();
        let range = Listing::new(prefix, from.map(bytes_of), to.map(bytes_of));
        let mut listing = Listing { limit: limit.unwrap_or(u64::MAX), keys_only, ..range };

        // All pages are read first, so that a slow reader cannot make the list expire.
        let mut lines = tempfile::spooled_tempfile(LIST_MEMORY_BYTES);
        let unbuffered = |error| format!("cannot keep the list in a temporary file: {error}");
        self.connected(|api| {
            let mut revision = None;
            while listing.limit > 0 {
                let page = block_on(api.list(listing.clone(), revision))?;
                lines.write_all(&self.format_page(&page, keys_only)).map_err(unbuffered)?;

                let Some(next) = page.next else { break };
                revision = page.revision;
                listing.from = next;
                listing.limit -= page.entries.len() as u64;
            }
            Ok(())
        })?;

        lines.rewind().map_err(unbuffered)?;
        let mut piece = vec![0; LIST_PIECE_BYTES];
        while let length @ 1.. = lines.read(&mut piece).map_err(unbuffered)? {
            stream(&piece[..length])?;
        }
        Ok(exit_code(true))
    }

    fn format_page(&self, page: &Page, keys_only: bool) -> Vec<u8> {
        let mut lines = Vec::new();
        for entry in &page.entries {
            if self.json {
                let object = json::with_revision(json::entry(entry, keys_only), page.revision);
                lines.extend(object.to_string().bytes());
            } else {
                lines.extend_from_slice(&printable(&entry.key));
                if !keys_only {
                    lines.push(b'\t');
                    lines.extend_from_slice(&printable(&entry.item.value));
                }
            }
            lines.push(b'\n');
        }
        lines
    }

    fn quota(&self, size: Option<u64>) -> Result<ExitCode, Trouble> {
        self.connected(|api| {
            let mut usage = block_on(api.usage())?;
            if let Some(size) = size.map(quota::as_chosen) {
                block_on(api.change_quota(Request::SetQuota(size)))?;
                usage.quota_bytes = size;
            }

            let keys = usage.keys;
            let used = usage.used_bytes;
            let quota = quota::as_shown(usage.quota_bytes);
            let line = if self.json {
                json::usage(&usage).to_string()
            } else {
                format!("{keys} keys use {used} bytes of a quota of {quota} bytes")
            };
            if size.is_some() { print_change(line) } else { print(line) }?;
            Ok(exit_code(true))
        })
    }
}
