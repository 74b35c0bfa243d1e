//! The names of formats and models, as the command line and reports use them.

use core::fmt;

macro_rules! names {
    ($(#[$doc:meta])* $type:ident { $($(#[$vdoc:meta])* $variant:ident => $name:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum $type { $($(#[$vdoc])* $variant),+ }

        impl $type {
            /// All of them.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// The name used on the command line and in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),+ }
            }

            /// The one with this name.
            #[must_use]
            pub fn from_name(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|known| known.name() == name)
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

names! {
    /// Spellings of histories.
    Format {
        /// One JSON object a line.
        Jsonl => "jsonl",
        /// Lines of a `jepsen.log`.
        JepsenLog => "jepsen-log",
        /// EDN maps.
        Edn => "edn",
        /// EDN maps with string keys and values: get, put, append.
        Porcupine => "porcupine",
        /// EDN maps with list-append transactions.
        Elle => "elle",
        /// The same as JSON.
        ElleJson => "elle-json",
        /// Jepsen's operations as JSON: what EDN maps say.
        Json => "json",
        /// The `history.txt` that Jepsen writes beside its EDN.
        HistoryTxt => "history-txt",
    }
}

impl Format {
    /// Whether one entry holds the argument and later the result.
    pub(super) const fn has_one_value(self) -> bool {
        !matches!(self, Self::Jsonl)
    }
}

names! {
    /// Models a file can be checked against.
    ModelName {
        /// The simulator's key-value machine: get, put, delete, cas, append of number tokens.
        Kv => "kv",
        /// Read and write.
        Register => "register",
        /// Read, write and compare-and-set.
        CasRegister => "cas-register",
        /// String values, empty at first: get, put, append.
        KvString => "kv-string",
        /// Add and read.
        Counter => "counter",
        /// Add, remove, contains and read.
        Set => "set",
        /// Enqueue and dequeue.
        Queue => "queue",
        /// Acquire and release.
        Lock => "lock",
        /// Transactions that append to lists and read them.
        ListAppend => "list-append",
        /// Transactions that write registers and read them.
        RwRegister => "rw-register",
        /// Transfers between accounts, and reads of all balances.
        Bank => "bank",
        /// The same where accounts may be below zero.
        BankOverdrawn => "bank-overdrawn",
    }
}
