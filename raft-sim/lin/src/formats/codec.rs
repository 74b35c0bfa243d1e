//! Codecs: what the names and values of a file mean to a model.
//!
//! A file says "write 3"; a model wants a call. The mapping is total and strict:
//! an unknown name or a value of the wrong kind is an error with a reason, never a guess.

use std::sync::OnceLock;

use super::datum::Datum;
use crate::{hash::FixedMap, model::Model};

pub use super::codecs::{kv::KvCodec, register::RegisterCodec, strings::StringsCodec};

/// Gives meaning to the values of a file.
pub trait Codec {
    /// The model whose calls come out.
    type Model: Model;

    /// The call named `f`.
    ///
    /// # Errors
    /// An unknown name, or a key or argument of the wrong kind; the reason in words.
    fn call(
        &mut self,
        f: &str,
        key: &Datum,
        arg: &Datum,
    ) -> Result<<Self::Model as Model>::Call, String>;

    /// The answer to `call`.
    ///
    /// # Errors
    /// A value of the wrong kind; the reason in words.
    fn reply(
        &mut self,
        call: &<Self::Model as Model>::Call,
        ret: &Datum,
    ) -> Result<<Self::Model as Model>::Reply, String>;

    /// What a definite failure of `call` says about the state; `None`: nothing, the operation did
    /// not happen and is dropped.
    fn refusal(
        &self,
        _call: &<Self::Model as Model>::Call,
    ) -> Option<<Self::Model as Model>::Reply> {
        None
    }

    /// The key of `call` as the file has it; nil if there are none.
    fn key_of(&self, _call: &<Self::Model as Model>::Call) -> Datum {
        Datum::Nil
    }

    /// What was asked and answered, in the words of the file. `reply` is `None` where nobody saw
    /// the outcome.
    fn words(
        &self,
        call: &<Self::Model as Model>::Call,
        reply: Option<&<Self::Model as Model>::Reply>,
    ) -> String {
        match reply {
            Some(reply) => format!("{call:?} -> {reply:?}"),
            None => format!("{call:?}, outcome unknown"),
        }
    }

    /// What `call` would find in `state`, as a clause: "it held 3".
    fn finds(
        &self,
        state: &<Self::Model as Model>::State,
        _call: &<Self::Model as Model>::Call,
    ) -> String {
        format!("the state was {state:?}")
    }

    /// One sentence on `reply`, which is wrong in `state`.
    fn contradiction(
        &self,
        state: &<Self::Model as Model>::State,
        call: &<Self::Model as Model>::Call,
        reply: Option<&<Self::Model as Model>::Reply>,
    ) -> String {
        format!("{}, but {}", self.words(call, reply), self.finds(state, call))
    }

    /// The state that `value` stands for, of an object that begins with it.
    ///
    /// # Errors
    /// A value of the wrong kind, or an object that always begins empty; the reason in words.
    fn begin(&mut self, _value: &Datum) -> Result<<Self::Model as Model>::State, String> {
        Err("this model always starts empty; remove the initial value".to_owned())
    }

    /// The value that [`Codec::begin`] takes for `state`, if there is one.
    fn begun(&self, _state: &<Self::Model as Model>::State) -> Option<Datum> {
        None
    }

    /// What `call` puts where others can read it, or take it.
    fn puts(&self, _call: &<Self::Model as Model>::Call) -> Option<Datum> {
        None
    }

    /// The value that the answer shows to be gone from there, so that nobody else can have it.
    fn takes(
        &self,
        _call: &<Self::Model as Model>::Call,
        _reply: &<Self::Model as Model>::Reply,
    ) -> Option<Datum> {
        None
    }

    /// Which value the answer shows to have been there; nil if there was none.
    fn saw(
        &self,
        _call: &<Self::Model as Model>::Call,
        _reply: &<Self::Model as Model>::Reply,
    ) -> Option<Datum> {
        None
    }
}

/// The longest that a value is told in words.
const VALUE_MAX: usize = 120;

/// A value in the middle of a sentence.
#[must_use]
pub(super) fn format_value(value: &Datum) -> String {
    if *value == Datum::Nil {
        return "nothing".to_owned();
    }
    let text = value.to_string();
    match text.char_indices().nth(VALUE_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// `text` in a sentence that tells it from `other`: of a long one, what is around the difference.
pub(super) fn format_near_difference(text: &str, other: &str) -> String {
    /// Characters before the difference, and in all.
    const SHOWN: (usize, usize) = (20, 60);
    if text.chars().count().max(other.chars().count()) <= VALUE_MAX {
        return format!("{text:?}");
    }
    let same = text.chars().zip(other.chars()).take_while(|(one, two)| one == two).count();
    let from = same.saturating_sub(SHOWN.0);
    let shown: String = text.chars().skip(from).take(SHOWN.1).collect();
    let before = if from > 0 { "…" } else { "" };
    let behind = if text.chars().count() > from + SHOWN.1 { "…" } else { "" };
    format!("{before}{shown:?}{behind}")
}

/// An operation in words: its name, what was asked, and whether anybody knows how it ended.
pub(super) fn asked(f: &str, arg: &Datum, known: bool) -> String {
    let arg = if *arg == Datum::Nil { String::new() } else { format!(" {}", format_value(arg)) };
    format!("{f}{arg}{}", if known { "" } else { ", outcome unknown" })
}

/// An error for an unknown name.
pub fn unknown_name(f: &str, known: &str) -> String {
    format!("unknown operation {f:?}; this model supports: {known}")
}

/// An error for a value of the wrong kind.
pub fn wrong_kind(what: &str, wanted: &str, found: &Datum) -> String {
    format!("{what} must be {wanted}, found {found}")
}

/// Numbers for values: small numbers keep their own, everything else gets one as it appears; nil
/// is 0 unless the number 0 came first.
#[derive(Debug, Default)]
pub struct Tokens {
    others: FixedMap<Datum, u64>,
    zero: Option<Datum>,
    /// The other way round, once somebody asks.
    names: OnceLock<FixedMap<u64, Datum>>,
}

impl Tokens {
    /// From here on for values that are no small numbers.
    const OTHERS: u64 = 1 << 62;

    /// The number of `value`, the same whenever it is asked for.
    pub fn number(&mut self, value: &Datum) -> u64 {
        match value.unsigned() {
            Some(small @ 1..Self::OTHERS) => return small,
            None if *value != Datum::Nil => {}
            _ if self.zero.get_or_insert_with(|| value.clone()) == value => return 0,
            _ => {}
        }
        if let Some(&number) = self.others.get(value) {
            return number;
        }
        let number = Self::OTHERS + self.others.len() as u64;
        self.others.insert(value.clone(), number);
        self.names.take();
        number
    }

    /// The value that has this number.
    #[must_use]
    pub fn name(&self, number: u64) -> Datum {
        match number {
            0 => self.zero.clone().unwrap_or(Datum::Int(0)),
            1..Self::OTHERS => Datum::Int(number.into()),
            _ => {
                let turned = || self.others.iter().map(|(name, &at)| (at, name.clone())).collect();
                let names = self.names.get_or_init(turned);
                names.get(&number).cloned().unwrap_or(Datum::Nil)
            }
        }
    }
}
