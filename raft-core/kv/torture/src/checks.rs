//! The checks of the torture. Each returns a description of the violation that it has found.

use std::{collections::BTreeMap, time::Instant};

use bytes::Bytes;
use raft_kv::machine::{DeletedVersions, Position};
use raft_lin::{FileOptions, Verdict, check_file};

/// Checks that a history in the format of `raft-sim check` is linearizable.
pub(super) fn check_history(history: &[u8]) -> Result<(), String> {
    let file = check_file(history, &FileOptions::default(), &mut || false);
    match file.map_err(|error| format!("the history cannot be read: {error}"))?.report.verdict {
        Verdict::Ok { .. } => Ok(()),
        Verdict::Illegal(illegal) => {
            Err(format!("the history of the key {} is not linearizable", illegal.key))
        }
        Verdict::Unknown { key, .. } => {
            Err(format!("the history of the key {key} is too hard to check; use fewer clients"))
        }
    }
}

/// Checks that the version of a key equals the number of writes to it that were acknowledged.
pub(super) fn check_count(key: &str, acknowledged: u64, version: u64) -> Result<(), String> {
    if version == acknowledged {
        return Ok(());
    }

    let fault = if version < acknowledged { "lost" } else { "applied twice" };
    Err(format!("a write was {fault}: {key} has version {version} after {acknowledged} writes"))
}

/// A time during which a client was sure that it held the lock.
#[derive(Clone, Copy)]
pub(super) struct Grant {
    pub(super) token: u64,
    pub(super) from: Instant,
    pub(super) until: Instant,
}

/// Checks that no two grants overlap, and that their tokens increase.
pub(super) fn check_grants(grants: &mut [Grant]) -> Result<(), String> {
    grants.sort_by_key(|grant| grant.from);
    grants.array_windows().try_for_each(|[earlier, later]| {
        let first = earlier.token;
        let second = later.token;
        if later.from < earlier.until {
            Err(format!("the lock had two holders, with the tokens {first} and {second}"))
        } else if second <= first {
            Err(format!("the lock's token went from {first} to {second}, and must increase"))
        } else {
            Ok(())
        }
    })
}

/// The versions of all keys, as a watcher has learned them since the store was empty.
#[derive(Default)]
pub(super) struct Mirror {
    /// The version of each key, which is 0 after a deletion.
    versions: BTreeMap<Bytes, u64>,
    /// The deletions since the latest gap.
    deleted: DeletedVersions,
    /// The position of the latest change.
    latest: Position,
    pub(super) changes: u64,
    /// The number of gaps that the server has announced.
    pub(super) gaps: u64,
}

impl Mirror {
    /// Returns the version of `key`, or `None` if a gap has made it unknown.
    fn version(&self, key: &Bytes) -> Option<u64> {
        match self.versions.get(key) {
            Some(version) => Some(*version),
            None if self.gaps == 0 => Some(0),
            None => None,
        }
    }

    /// Checks that a change is the next one of its key. `version` is 0 for a deletion.
    pub(super) fn see(&mut self, at: Position, key: Bytes, version: u64) -> Result<(), String> {
        if at <= self.latest {
            return Err(format!("a watch delivered the change {at} after {}", self.latest));
        }

        let first = self.deleted.first_version(&key);
        let is_next = |old: &u64| match (*old, version) {
            (old, 0) => old > 0,
            // A gap may hide deletions, which raise the first version.
            (0, _) if self.gaps > 0 => version >= first,
            (0, _) => version == first,
            (old, _) => version == old + 1,
        };
        if let Some(old) = self.version(&key).filter(|old| !is_next(old)) {
            let key = key.escape_ascii();
            return Err(format!(
                "a watch missed a change: {key} went from version {old} to {version}"
            ));
        }

        if let Some(old) = self.versions.insert(key.clone(), version)
            && version == 0
        {
            self.deleted.on_deleted(&key, old);
        }
        self.latest = at;
        self.changes += 1;
        Ok(())
    }

    pub(super) fn announce_gap(&mut self) {
        *self = Self { changes: self.changes, gaps: self.gaps + 1, ..Self::default() };
    }

    /// Checks that the watcher has seen `version` of a key that is never deleted.
    pub(super) fn check_reached(&self, key: &Bytes, version: u64) -> Result<(), String> {
        match self.version(key) {
            Some(seen) if seen < version => Err(format!(
                "a watch ended at version {seen} of {}, which has {version}",
                key.escape_ascii()
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_stale_read_is_found() {
        let history = |read: u64| {
            let steps = [("write", 1), ("write", 2), ("read", read)].map(|(f, value)| {
                let line = |kind| {
                    format!(
                        r#"{{"process":0,"type":"{kind}","f":"{f}","key":"k0","value":{value}}}"#
                    )
                };
                format!("{}\n{}\n", line("invoke"), line("ok"))
            });
            check_history(steps.concat().as_bytes())
        };
        assert_eq!(history(2), Ok(()));
        assert!(history(1).unwrap_err().contains("not linearizable"));
    }

    #[test]
    fn a_lost_or_repeated_write_is_found() {
        assert_eq!(check_count("a", 5, 5), Ok(()));
        assert!(check_count("a", 5, 4).unwrap_err().contains("lost"));
        assert!(check_count("a", 5, 6).unwrap_err().contains("twice"));
    }

    #[test]
    fn two_holders_and_a_falling_token_are_found() {
        let start = Instant::now();
        let check = |grants: [(u64, u64, u64); 2]| {
            let at = |seconds| start + Duration::from_secs(seconds);
            check_grants(&mut grants.map(|(token, a, b)| Grant {
                token,
                from: at(a),
                until: at(b),
            }))
        };

        assert_eq!(check([(9, 3, 4), (7, 0, 2)]), Ok(()));
        assert!(check([(7, 0, 5), (9, 3, 4)]).unwrap_err().contains("two holders"));
        assert!(check([(9, 0, 2), (9, 3, 4)]).unwrap_err().contains("must increase"));
    }

    #[test]
    fn a_missed_change_is_found_unless_it_was_announced() {
        let mut mirror = Mirror::default();
        let key = Bytes::from("a");
        let at = Position::end_of;

        assert!(mirror.see(at(1), key.clone(), 0).unwrap_err().contains("missed"));
        assert_eq!(mirror.see(at(1), key.clone(), 1), Ok(()));
        assert!(mirror.see(at(1), key.clone(), 2).unwrap_err().contains("after"));
        assert!(mirror.see(at(2), key.clone(), 3).unwrap_err().contains("missed"));
        assert!(mirror.check_reached(&key, 2).unwrap_err().contains("ended at version 1"));

        assert_eq!(mirror.see(at(2), key.clone(), 0), Ok(()));
        assert!([1, 3].iter().all(|version| mirror.see(at(3), key.clone(), *version).is_err()));
        assert_eq!(mirror.see(at(3), key.clone(), 2), Ok(()));

        mirror.announce_gap();
        assert_eq!(mirror.see(at(2), key.clone(), 3), Ok(()));
        assert!(mirror.see(at(3), key, 5).is_err());
    }
}
