//! The replicated state: a map of strings.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::Result;

/// A key-value store. A command is `KEY=VALUE`, and a query is a key.
#[derive(Default)]
pub struct Machine(BTreeMap<String, String>);

impl Machine {
    /// Sets a key, and returns its previous value. A command without `=` sets the empty value,
    /// because a committed command cannot be rejected.
    pub fn apply(&mut self, command: &[u8]) -> Bytes {
        let command = String::from_utf8_lossy(command);
        let (key, value) = command.split_once('=').unwrap_or((&command, ""));
        self.0.insert(key.into(), value.into()).unwrap_or_default().into()
    }

    /// Returns the value of a key, which is empty if the key was never set.
    pub fn query(&self, key: &[u8]) -> Bytes {
        self.0.get(&*String::from_utf8_lossy(key)).cloned().unwrap_or_default().into()
    }

    pub(crate) fn snapshot(&self) -> Result<Bytes> {
        Ok(postcard::to_vec(&self.0)?.into())
    }

    pub(crate) fn restore(data: &[u8]) -> Result<Self> {
        // A group that is bootstrapped without data starts from an empty snapshot.
        if data.is_empty() { Ok(Self::default()) } else { Ok(Self(postcard::from_bytes(data)?)) }
    }
}
