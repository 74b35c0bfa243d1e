//! The baselines, which do the work of the servers without a cluster.

use std::{
    fs::File,
    io::{Seek, Write},
    path::Path,
    time::{Duration, Instant},
};

use perf_common::{Result, usage::processor_time};
use raft_runtime::{DiskKv, DiskMachine};
use redb::{Database, TableDefinition};

use super::{
    load::{Item, VALUE_BYTES},
    server::CACHE_BYTES,
};

const ITEMS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("items");
/// The size of the log after which a server commits its database.
const BATCH_BYTES: usize = 16 << 20;

/// Returns the processor time in which plain redb stores `keys` items, in the batches of a server.
pub(crate) fn fill_redb(directory: &Path, keys: u64) -> Result<Duration> {
    let before = processor_time(std::process::id())?;
    let file = tempfile::NamedTempFile::new_in(directory)?;
    let database = Database::builder().set_cache_size(CACHE_BYTES).create(file.path())?;

    let batch_len = BATCH_BYTES / VALUE_BYTES;
    for first in (0..keys).step_by(batch_len) {
        let transaction = database.begin_write()?;
        let mut table = transaction.open_table(ITEMS)?;
        for Item { key, value } in (first..keys).take(batch_len).map(Item::new) {
            table.insert(&*key, &*value)?;
        }
        drop(table);
        transaction.commit()?;
    }
    Ok(processor_time(std::process::id())? - before)
}

/// Returns the time to export `database` to a synced file, and to import that into a new database.
pub(crate) fn copy_locally(database: &Path) -> Result<Duration> {
    let source = DiskKv::open(database, CACHE_BYTES)?;
    let mut target = DiskKv::open(database.with_extension("copy"), CACHE_BYTES)?;
    let mut file = File::create_new(database.with_extension("export"))?;
    let started = Instant::now();

    for piece in source.export(DiskKv::VERSION)? {
        file.write_all(&piece?)?;
    }
    file.sync_data()?;

    file.rewind()?;
    target.import(DiskKv::VERSION, &mut file)?;
    target.commit(&[])?;
    Ok(started.elapsed())
}
