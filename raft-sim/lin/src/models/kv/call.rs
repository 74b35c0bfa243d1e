//! The calls and replies of the key-value store.

use serde::{Deserialize, Serialize};

/// What a client asks for. Values are unique tokens; a key that was never written or was deleted
/// is absent.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "f", rename_all = "kebab-case")]
pub enum Call {
    /// Read.
    Get {
        /// Key.
        key: u32,
    },
    /// Write.
    Put {
        /// Key.
        key: u32,
        /// New value.
        value: u64,
    },
    /// Remove.
    Delete {
        /// Key.
        key: u32,
    },
    /// Write `new` if the key holds `old` (`None`: is absent).
    Cas {
        /// Key.
        key: u32,
        /// Expected value.
        old: Option<u64>,
        /// New value.
        new: u64,
    },
    /// Append a token to the key's list of values.
    Append {
        /// Key.
        key: u32,
        /// Token.
        value: u64,
    },
}

/// What a client is told. A key's value is a list of tokens: `Put` makes it one token, `Append`
/// adds one.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "r", rename_all = "kebab-case")]
pub enum Reply {
    /// What a read saw; `None` for absent.
    Value {
        /// The list.
        value: Option<Vec<u64>>,
    },
    /// Put, delete or append was done.
    Done,
    /// Compare-and-set: whether it took effect.
    Swapped {
        /// Whether.
        ok: bool,
    },
}

impl Call {
    /// The key it is about.
    #[must_use]
    pub const fn key(&self) -> u32 {
        match self {
            Self::Get { key }
            | Self::Put { key, .. }
            | Self::Delete { key }
            | Self::Cas { key, .. }
            | Self::Append { key, .. } => *key,
        }
    }

    /// Whether it only reads.
    #[must_use]
    pub const fn is_read(&self) -> bool {
        matches!(self, Self::Get { .. })
    }
}
