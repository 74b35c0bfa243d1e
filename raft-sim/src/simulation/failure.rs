//! The mistakes that a simulation can name, and the advice for each.

use crate::fuzz::guard;

/// Something that the application's code could not do.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    /// A sentence about the symptom, which starts in lower case.
    pub(super) text: String,
    pub(super) cause: Cause,
}

pub(super) type Checked<T = ()> = Result<T, Failure>;

/// Runs a part of the application's code, which `name` names in the message about a panic.
pub(super) fn call<T>(name: &str, code: impl FnOnce() -> T) -> Checked<T> {
    guard::catch(code).map_err(|panic| Cause::Panic.shown_by(format!("{name} {panic}")))
}

impl Failure {
    pub(super) fn caused_by(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }

    pub(super) fn with_advice(&self) -> String {
        format!("{}\n\n{}", self.text, self.cause.advice())
    }
}

/// The most likely reason for a failure or a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Panic,
    Invariant,
    ReturnedError,
    UnreadableInPostcard,
    Unreadable,
    EarlyCbor,

    HashOrder,
    HashChoice,
    Clock,
    OutsideInput,

    IncompleteSnapshot,

    MixedVersions,
    MissingNeeds,
    MissingVersion,
    ChangedFields,
    ChangedPositions,
    ChangedShape,
    ChangedEncoding,
    ChangedState,
    MissingFromOlder,
    Conversion,
    DatabaseConversion,

    Checkpoint,
    IncompleteCommit,
    OutsideTransaction,
    UncommittedExport,
    IncompleteExport,
    ImportKeepsState,
    ImportOutsideTransaction,
}

impl Cause {
    pub(super) const fn shown_by(self, text: String) -> Failure {
        Failure { text, cause: self }
    }

    /// Returns whether this can be a consequence of an earlier mistake, such as a bad restore.
    pub(super) const fn may_be_consequence(self) -> bool {
        matches!(self, Self::Panic | Self::Invariant | Self::ReturnedError)
    }

    /// Returns whether the old code has met a variant or a field that only the new code has.
    pub(super) const fn is_unknown_request(self) -> bool {
        matches!(self, Self::MissingNeeds | Self::MissingVersion)
    }

    pub(super) const fn headline(self) -> &'static str {
        match self {
            Self::Panic | Self::Invariant | Self::ReturnedError => "the state machine fails",
            Self::UnreadableInPostcard | Self::Unreadable | Self::EarlyCbor => {
                "a value cannot be read back"
            }
            Self::HashOrder | Self::HashChoice | Self::Clock | Self::OutsideInput => {
                "the state machine is not deterministic"
            }
            Self::IncompleteSnapshot => "a snapshot does not restore the whole state",
            Self::MixedVersions
            | Self::MissingNeeds
            | Self::MissingVersion
            | Self::ChangedFields
            | Self::ChangedPositions
            | Self::ChangedShape
            | Self::ChangedEncoding
            | Self::ChangedState
            | Self::MissingFromOlder
            | Self::Conversion
            | Self::DatabaseConversion => "the upgrade is not safe",
            Self::Checkpoint
            | Self::IncompleteCommit
            | Self::OutsideTransaction
            | Self::ImportOutsideTransaction => "the database does not restart at its last commit",
            Self::UncommittedExport | Self::IncompleteExport | Self::ImportKeepsState => {
                "an export does not transfer the committed state"
            }
        }
    }

    pub(super) const fn advice(self) -> &'static str {
        match self {
            Self::Panic => {
                "No method of a state machine may panic, whatever a client sends. Report an \
                 invalid command in the reply, and an invalid query in the answer."
            }
            Self::Invariant => {
                "Clients send commands in any order, and sessions and deadlines end between any \
                 two of them. The invariant must hold for every such sequence."
            }
            Self::ReturnedError => {
                "Return an error only if the database or the host fails. Report an invalid command \
                 in the reply, and an invalid query in the answer."
            }
            Self::UnreadableInPostcard => {
                "Postcard does not support `serde_json::Value`, or the serde attributes `flatten`, \
                 `untagged`, `tag` and `skip_serializing_if`. Remove them, or remove the state \
                 machine's `ENCODING`, which selects `Encoding::Cbor`. A cluster that already has data needs \
                 `Encoding::CborSince` instead."
            }
            Self::Unreadable => {
                "Decoding must return the value that was encoded. Check the type's serde \
                 attributes and its nesting depth, and any serialization that you wrote yourself."
            }
            Self::EarlyCbor => {
                "The cluster uses postcard until it reaches the version in `Encoding::CborSince`. \
                 Return that version from `Machine::needs` for a command that needs CBOR, or whose \
                 reply does."
            }
            Self::HashOrder => {
                "Both have the same elements in a different order. This is what iterating over a \
                 `HashMap` or a `HashSet` does, because each one has its own random order. Sort \
                 the elements, or use a `BTreeMap` or a `BTreeSet`."
            }
            Self::HashChoice => {
                "Repeated runs choose among a few values, so the code most likely iterates over a \
                 `HashMap` or a `HashSet`, each of which has its own random order. Use a \
                 `BTreeMap` or a `BTreeSet`. A random number would have the same effect."
            }
            Self::Clock => {
                "The value depends on when the step runs, so the code most likely reads the clock, \
                 or a global counter. Use the replicated time `Applying::now_ns`, or put the time \
                 into the command."
            }
            Self::OutsideInput => {
                "The code uses something other than the state, the command and `Applying`: a \
                 random number, a clock, the order of a `HashMap`, or a global variable. Put such \
                 values into the command."
            }
            Self::IncompleteSnapshot => {
                "The snapshot omits or changes a part of the state. Look for a field with \
                 `#[serde(skip)]`, or for one that `capture` or `restore` leaves out."
            }
            Self::MixedVersions => {
                "Until the cluster's version is raised, old and new code must behave alike. Raise \
                 `VERSION` above the old one, and make new behaviour depend on \
                 `Applying::version`, or on a new command for which `Machine::needs` returns the \
                 new version."
            }
            Self::MissingNeeds => {
                "The cluster accepts this command while some servers still run the old code. \
                 Return the new version for it from `Machine::needs`, so that it is rejected until \
                 the cluster's version has been raised. If you have only renamed something in \
                 CBOR, keep its old name with `#[serde(rename)]`."
            }
            Self::MissingVersion => {
                "A changed type needs a new version. Raise `Machine::VERSION` above the old one, \
                 and return that version for a new command from `Machine::needs`. If you have only \
                 renamed something, keep its old name with `#[serde(rename)]`."
            }
            Self::ChangedFields => {
                "A field was added or removed, or has another type. Logs and running processes \
                 still use the old form, so keep it, and append a variant with the new form. Raise \
                 `Machine::VERSION`, and return it for a new command from `Machine::needs`. With \
                 `Encoding::Cbor`, you can also add a field that has `#[serde(default)]`."
            }
            Self::ChangedPositions => {
                "Postcard identifies variants and fields by their position, so they must not be \
                 reordered, inserted, removed or given another type, even in a new version. \
                 Restore the old order, and add variants only at the end."
            }
            Self::ChangedShape => {
                "Postcard identifies variants and fields by their position, so a server rejects \
                 stored data, peers and clients of the other version. Restore the old order and \
                 the old fields, and append a variant for each new form."
            }
            Self::ChangedEncoding => {
                "Logs and running processes still use the old encoding. To move from postcard to \
                 CBOR, raise `Machine::VERSION`, and set `ENCODING` to `Encoding::CborSince` with \
                 that version."
            }
            Self::ChangedState => {
                "The format of the state has changed, but its version has not. Raise \
                 `Machine::VERSION`, and convert the old format in `Machine::from_older`. With \
                 CBOR, `#[serde(default)]` on a new field replaces the conversion."
            }
            Self::MissingFromOlder => {
                "The format of the state has changed, but `Machine::from_older` is missing or \
                 returns `None`, so the old snapshot is decoded as the new format. Decode it as \
                 the old type in `from_older`, and convert it. With CBOR, `#[serde(default)]` on a \
                 new field is enough."
            }
            Self::Conversion => {
                "The state does not survive the change of format. Convert all of it in \
                 `Machine::from_older` and `Machine::to_older`, or in `restore` and `capture_as` \
                 of your own `Format`. A new field must get the value that a replay of the log \
                 would give it, so change it only once `Applying::version` has been raised."
            }
            Self::DatabaseConversion => {
                "The state does not survive the change of code. The new code must open the old \
                 code's database, and `export` and `import` must use the format of the version \
                 that they are given."
            }
            Self::Checkpoint => {
                "`commit` must store the checkpoint durably, in the same transaction as the state. \
                 `checkpoint` must return those bytes, or `None` for a new database. Also check \
                 that the database is in the directory that the simulation passes to your function."
            }
            Self::IncompleteCommit => {
                "`commit` must store every change, and opening the database must load everything \
                 that the state machine keeps in memory, such as a counter or its deadline."
            }
            Self::OutsideTransaction => {
                "A change reached the database without a commit, so it is applied twice after a \
                 crash. Make every change in the open transaction, and end that only in `commit`."
            }
            Self::UncommittedExport => {
                "An export must show the state as of the latest commit before `export` was called. \
                 Read it from a read transaction or a copy, which neither the open transaction nor \
                 later commits affect."
            }
            Self::IncompleteExport => {
                "`export` or `import` leaves out a part of the state. Check that both cover every \
                 table, and that `import` also sets what the state machine keeps in memory, such \
                 as a counter or its deadline."
            }
            Self::ImportKeepsState => {
                "`import` must replace the whole state. Delete the old contents first, including \
                 the changes in the open transaction."
            }
            Self::ImportOutsideTransaction => {
                "`import` must work in the open transaction, so that a crash before the next \
                 `commit` leaves the old state with the old checkpoint."
            }
        }
    }
}
