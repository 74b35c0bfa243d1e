//! Codecs, which translate between the names and values in a file and the calls and replies of a
//! model.
//!
//! For example, a codec turns `write 3` into a put call. An unknown name or a value of the wrong
//! type is always an error with a reason.

use core::fmt::{self, Write};
use std::sync::OnceLock;

use super::datum::Datum;
use crate::{hash::FixedMap, model::Model};

/// A translation between the contents of a history file and a model.
///
/// `call` and `reply` parse operations. The other methods let messages use the file's own names
/// and values.
pub(super) trait Codec {
    /// The model whose calls and replies this codec produces.
    type Model: Model;

    /// Parses the invocation of the operation named `f`.
    ///
    /// # Errors
    /// Returns a message if the name is unknown, or if the key or the argument has the wrong type.
    fn call(
        &mut self,
        f: &str,
        key: &Datum,
        arg: &Datum,
    ) -> Result<<Self::Model as Model>::Call, String>;

    /// Parses `ret` as the reply to `call`.
    ///
    /// # Errors
    /// Returns a message if the value is not a possible reply to that call.
    fn reply(
        &mut self,
        call: &<Self::Model as Model>::Call,
        ret: &Datum,
    ) -> Result<<Self::Model as Model>::Reply, String>;

    /// Returns the reply implied by a definite failure of `call`. With the default, `None`, the
    /// failure reveals nothing and the operation is dropped from the history.
    fn refusal(
        &self,
        _call: &<Self::Model as Model>::Call,
    ) -> Option<<Self::Model as Model>::Reply> {
        None
    }

    /// Returns the key of `call` as written in the file, or nil if the model has no keys.
    fn key_of(&self, _call: &<Self::Model as Model>::Call) -> Datum {
        Datum::Nil
    }

    /// Describes an operation using the file's names and values. `reply` is `None` if the outcome
    /// is unknown.
    fn words(
        &self,
        call: &<Self::Model as Model>::Call,
        reply: Option<&<Self::Model as Model>::Reply>,
    ) -> String;

    /// Returns a clause that describes the part of `state` that is relevant to `call`, such as "it
    /// held 3".
    fn finds(
        &self,
        state: &<Self::Model as Model>::State,
        call: &<Self::Model as Model>::Call,
    ) -> String;

    /// Returns a sentence that explains why `reply` is wrong in `state`.
    fn contradiction(
        &self,
        state: &<Self::Model as Model>::State,
        call: &<Self::Model as Model>::Call,
        reply: Option<&<Self::Model as Model>::Reply>,
    ) -> String {
        format!("{}, but {}", self.words(call, reply), self.finds(state, call))
    }

    /// Parses `value` as the initial state of an object.
    ///
    /// # Errors
    /// Returns a message if the value has the wrong type.
    fn begin(&mut self, value: &Datum) -> Result<<Self::Model as Model>::State, String>;

    /// Returns the value that [`Codec::begin`] would parse into `state`, if there is one.
    fn begun(&self, state: &<Self::Model as Model>::State) -> Option<Datum>;

    /// Returns the value that `call` writes or enqueues, if any.
    fn puts(&self, _call: &<Self::Model as Model>::Call) -> Option<Datum> {
        None
    }

    /// Returns the value that the operation removed, such as a dequeued element, which no other
    /// operation can then take.
    fn takes(
        &self,
        _call: &<Self::Model as Model>::Call,
        _reply: &<Self::Model as Model>::Reply,
    ) -> Option<Datum> {
        None
    }

    /// Returns the value that the reply shows the object to have held, with nil for an empty
    /// object. Returns `None` if the reply shows no value.
    fn saw(
        &self,
        _call: &<Self::Model as Model>::Call,
        _reply: &<Self::Model as Model>::Reply,
    ) -> Option<Datum> {
        None
    }
}

/// The end of the description of an operation that has no reply.
pub(super) const OUTCOME_UNKNOWN: &str = ", outcome unknown";

/// The maximum number of characters of a value shown in a message.
const VALUE_MAX: usize = 120;

/// Formats a value for use in a sentence, truncating it if it is long.
#[must_use]
pub(super) fn format_value(value: &Datum) -> String {
    if *value == Datum::Nil {
        return "nothing".to_owned();
    }
    start_of(value)
}

/// Formats the start of `value` without formatting the rest.
pub(super) fn start_of(value: &impl fmt::Display) -> String {
    /// A buffer that fails when it is full, which ends the formatting.
    struct Bounded {
        text: String,
        chars_left: usize,
    }

    impl Write for Bounded {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            for c in text.chars() {
                self.chars_left = self.chars_left.checked_sub(1).ok_or(fmt::Error)?;
                self.text.push(c);
            }
            Ok(())
        }
    }

    let mut start = Bounded { text: String::new(), chars_left: VALUE_MAX };
    if write!(start, "{value}").is_err() {
        start.text.push('…');
    }
    start.text
}

/// Puts the start of `text` in quotes.
pub(super) fn quoted(text: &str) -> String {
    start_of(&format_args!("{text:?}"))
}

/// Returns the error message for a result `ret` that should have repeated the argument.
pub(super) fn mismatch(ret: &Datum) -> String {
    format!(
        "the response contains {}, which does not match its invocation; repeat the invocation's \
         value in the response",
        start_of(ret)
    )
}

/// Quotes `text`. If either string is long, shows only the part around its first difference from
/// `other`.
pub(super) fn format_near_difference(text: &str, other: &str) -> String {
    const CHARS_BEFORE: usize = 20;
    const CHARS_SHOWN: usize = 60;

    if text.chars().count().max(other.chars().count()) <= VALUE_MAX {
        return format!("{text:?}");
    }

    let common = text.chars().zip(other.chars()).take_while(|(a, b)| a == b).count();
    let from = common.saturating_sub(CHARS_BEFORE);
    let shown: String = text.chars().skip(from).take(CHARS_SHOWN).collect();
    let before = if from > 0 { "…" } else { "" };
    let after = if text.chars().count() > from + CHARS_SHOWN { "…" } else { "" };
    format!("{before}{shown:?}{after}")
}

/// Formats an operation's name and argument, with a note if its outcome is not `known`.
pub(super) fn describe_call(f: &str, arg: &Datum, known: bool) -> String {
    let arg = if *arg == Datum::Nil { String::new() } else { format!(" {}", format_value(arg)) };
    format!("{f}{arg}{}", if known { "" } else { OUTCOME_UNKNOWN })
}

/// Returns the error message for an unknown operation name `f`. `known` lists the valid names.
pub(super) fn unknown_name(f: &str, known: &str) -> String {
    format!("unknown operation {}; this model supports: {known}", quoted(f))
}

/// Returns the error message for `what` having the value `found` instead of the `wanted` type.
pub(super) fn wrong_kind(what: &str, wanted: &str, found: &Datum) -> String {
    format!("{what} must be {wanted}, found {}", start_of(found))
}

/// An interner that maps the values in a file to `u64` tokens and back.
///
/// A positive integer below 2^62 is its own token. Token 0 goes to the first value that is nil or
/// any other `u64`, such as 0. All other values are numbered in order of appearance.
#[derive(Debug, Default)]
pub(super) struct Tokens {
    others: FixedMap<Datum, u64>,
    zero: Option<Datum>,
    /// The mapping from numeric tokens back to the values that they represent, built on demand.
    names: OnceLock<FixedMap<u64, Datum>>,
}

impl Tokens {
    /// The first token for values that are not small integers.
    const OTHERS: u64 = 1 << 62;

    /// Returns the token for `value`, assigning one if the value is new.
    pub(super) fn number(&mut self, value: &Datum) -> u64 {
        if let Some(small @ 1..Self::OTHERS) = value.unsigned() {
            return small;
        }
        if *value == Datum::Nil || value.unsigned().is_some() {
            let zero = self.zero.get_or_insert_with(|| value.clone());
            if *zero == *value {
                return 0;
            }
        }
        if let Some(&number) = self.others.get(value) {
            return number;
        }

        let number = Self::OTHERS + self.others.len() as u64;
        self.others.insert(value.clone(), number);
        self.names = OnceLock::new();
        number
    }

    /// Returns the value for the token `number`.
    pub(super) fn name(&self, number: u64) -> Datum {
        match number {
            0 => self.zero.clone().unwrap_or(Datum::Int(0)),
            1..Self::OTHERS => Datum::Int(number.into()),
            _ => {
                let invert = || self.others.iter().map(|(name, &at)| (at, name.clone())).collect();
                let names = self.names.get_or_init(invert);
                names.get(&number).cloned().unwrap_or(Datum::Nil)
            }
        }
    }
}
