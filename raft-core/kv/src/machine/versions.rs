//! The versions of deleted keys, which a key that is created again must not repeat.

use std::{collections::BTreeMap, num::NonZeroU64};

use bytes::Bytes;
use raft_core::rsm::machines::{Changed, Kv, shard};
use serde::{Deserialize, Serialize};

const BUCKETS: NonZeroU64 = NonZeroU64::new(4_096).unwrap();

/// The highest version of any deleted key, by a hash of the key. A record for each key would grow
/// forever, and would keep the names of deleted keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DeletedVersions(BTreeMap<u64, u64>);

impl DeletedVersions {
    /// Records that `key` was deleted at `version`.
    pub fn on_deleted(&mut self, key: &[u8], version: u64) {
        let highest = self.0.entry(shard(key, BUCKETS)).or_default();
        *highest = version.max(*highest);
    }

    /// Returns the version with which `key` is created.
    pub fn first_version(&self, key: &[u8]) -> u64 {
        self.0.get(&shard(key, BUCKETS)).map_or(1, |highest| highest.saturating_add(1))
    }

    /// Corrects the `effects` of one command and the items in `kv`, which starts each key at version 1.
    pub(super) fn renumber<'a>(
        &mut self,
        kv: &mut Kv,
        effects: impl Iterator<Item = (&'a Bytes, &'a mut Changed)>,
    ) {
        // The number of versions that each key has skipped when this command has created it.
        let mut skipped = BTreeMap::new();
        for (key, changed) in effects {
            if let Changed::Put { previous: None, .. } = changed {
                skipped.insert(key, self.first_version(key) - 1);
            }

            let offset = skipped.get(key).copied().unwrap_or(0);
            match changed {
                Changed::Put { previous, version, .. } if offset > 0 => {
                    *previous = previous.map(|previous| previous + offset);
                    *version += offset;
                    kv.set_version(key, *version);
                }
                Changed::Deleted { previous: Some(previous) } => {
                    *previous += offset;
                    self.on_deleted(key, *previous);
                }
                _ => {}
            }
        }
    }
}
