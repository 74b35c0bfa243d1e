//! The names of formats, models and assumptions, as used on the command line and in reports.

use core::fmt;

macro_rules! names {
    ($(#[$doc:meta])* $type:ident { $($(#[$vdoc:meta])* $variant:ident => $name:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum $type { $($(#[$vdoc])* $variant),+ }

        impl $type {
            /// All variants.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// Returns the name used on the command line and in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),+ }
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
    /// A file format for histories. See docs/reference/files.md.
    Format {
        /// The native format, with one JSON object per line.
        Jsonl => "jsonl",
        /// The operation lines of a `jepsen.log` file.
        JepsenLog => "jepsen-log",
        /// Jepsen operations as EDN maps.
        Edn => "edn",
        /// Porcupine's test format: EDN maps for get, put and append, with string keys and values.
        Porcupine => "porcupine",
        /// Elle transactions, such as list-append, as EDN maps.
        Elle => "elle",
        /// Elle transactions as JSON objects.
        ElleJson => "elle-json",
        /// Jepsen operations as JSON objects, with the same fields as the EDN maps.
        Json => "json",
        /// The `history.txt` file that Jepsen writes next to `history.edn`.
        HistoryTxt => "history-txt",
    }
}

impl Format {
    /// Returns whether the format uses one field for both the argument of an invocation and the
    /// result of its completion.
    pub(super) const fn shares_value_field(self) -> bool {
        !matches!(self, Self::Jsonl)
    }
}

names! {
    /// A built-in model that a history file can be checked against.
    ModelName {
        /// The simulator's key-value store, whose values are lists: get, put, delete, compare-and-set
        /// and append.
        Kv => "kv",
        /// A register with read and write.
        Register => "register",
        /// A register with read, write and compare-and-set.
        CasRegister => "cas-register",
        /// A key-value store of initially empty strings, with get, put and append.
        KvString => "kv-string",
        /// A counter with add and read.
        Counter => "counter",
        /// A set with add, remove, contains and read.
        Set => "set",
        /// A queue with enqueue and dequeue.
        Queue => "queue",
        /// A lock with acquire and release.
        Lock => "lock",
        /// Transactions that append to and read lists.
        ListAppend => "list-append",
        /// Transactions that write and read registers.
        RwRegister => "rw-register",
        /// A bank with transfers between accounts and reads of all balances.
        Bank => "bank",
        /// A bank whose account balances may be negative.
        BankOverdrawn => "bank-overdrawn",
    }
}

impl ModelName {
    /// Returns whether one operation can use several keys, so that the state is a map of all keys.
    pub(super) const fn has_transactions(self) -> bool {
        matches!(self, Self::RwRegister | Self::ListAppend)
    }
}

names! {
    /// A statement about a file that settles what an ambiguous part of it means.
    Assumption {
        /// A write or a read without a value has the value nil.
        MissingValueIsNil => "missing-value-is-nil",
        /// An operation without a success flag succeeded.
        MissingOkIsTrue => "missing-ok-is-true",
        /// An operation without a success flag was rejected. A plain write may still have taken
        /// effect.
        MissingOkIsFalse => "missing-ok-is-false",
        /// A read with an unfamiliar error found no value.
        ReadErrorIsAbsent => "read-error-is-absent",
        /// A read with an unfamiliar error has an unknown outcome.
        ReadErrorIsUnknown => "read-error-is-unknown",
    }
}

impl Assumption {
    /// Returns whether no file can satisfy both this assumption and `other`.
    pub(super) const fn contradicts(self, other: Self) -> bool {
        matches!(
            (self, other),
            (Self::MissingOkIsTrue, Self::MissingOkIsFalse)
                | (Self::ReadErrorIsAbsent, Self::ReadErrorIsUnknown)
        )
    }
}
