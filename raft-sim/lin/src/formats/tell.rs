//! Describes a violation using the names, values and line numbers of the history file.
//!
//! The checker replaces names and values with numbers. This module translates them back, to produce
//! messages like `key "beta": read "pear" after "plum" was written` that point to the relevant
//! lines.

use core::fmt::Write;

use super::{
    codec::format_value, datum::Datum, events::Lines, fields::Clients, meaning::DecodedHistory,
};
use crate::{
    Contradiction, Explanation, Illegal,
    erased::{Erased, Op, State},
    explain::bars,
    hash::FixedMap,
    initial::Starting,
    model::Model,
};

/// A description of why a history file violates the requested consistency level.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// The affected key as written in the file, or `None` if the file has no keys.
    pub key: Option<String>,
    /// A one-sentence summary that omits the key, such as `read "pear" after "plum" was written`.
    pub sentence: String,
    /// The id of the operation that cannot be placed in the order, if a single one was identified.
    pub stuck: Option<u64>,
    /// The conflicting operations, in order of invocation. If the conflict was not narrowed down to
    /// a small set, this holds only the operations that `sentence` refers to.
    pub operations: Vec<ToldOperation>,
    /// The operations in [`Explanation::drawn`]. Empty if there is no explanation.
    pub drawn: Vec<ToldOperation>,
}

/// An operation as it appears in its history file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ToldOperation {
    /// The id of the operation.
    pub op: u64,
    /// The name of the client that invoked the operation.
    pub client: String,
    /// The line number of the invocation.
    pub asked: usize,
    /// The line number of the completion (a reply or a timeout), or `None` if the file has none.
    pub answered: Option<usize>,
    /// A description of the call and its reply.
    pub text: String,
}

impl ToldOperation {
    /// Returns the operation's location in the file, such as "line 3" or "lines 3 and 7".
    #[must_use]
    pub fn place(&self) -> String {
        match self.answered {
            Some(answered) if answered != self.asked => {
                format!("lines {} and {answered}", self.asked)
            }
            _ => format!("line {}", self.asked),
        }
    }
}

/// The context needed to describe violations in one history file.
pub(super) struct Explainer<'a, 'm> {
    pub(super) meaning: &'a dyn DecodedHistory,
    pub(super) model: &'a Starting<Erased<'m>>,
    pub(super) history: &'a [Op],
    pub(super) lines: &'a [Lines],
    pub(super) clients: &'a Clients,
    /// Whether operation ids are ascending, as in most files. This allows binary search by id.
    pub(super) in_order: bool,
}

/// The state of a key after the longest valid order.
struct PrefixOutcome {
    state: State,
    /// The index of the operation that produced this state, if known.
    since: Option<usize>,
    /// The index of the operation that cannot be placed, if known.
    stuck: Option<usize>,
    /// Whether the operation that cannot be placed could have run in this state.
    met: bool,
}

/// The diagnosis of a violation.
#[derive(Debug, Default)]
struct Diagnosis {
    sentence: String,
    /// The index of the operation whose reply cannot be correct.
    stuck: Option<usize>,
    /// The index of the operation that it conflicts with.
    before: Option<usize>,
    hint: Option<String>,
}

/// The largest conflict whose operations are all listed individually.
const TOLD_MAX: usize = 12;
/// The maximum number of operations in a text timeline. The last ones are kept, because they show
/// the violation.
const LINES_MAX: usize = 60;

impl Explainer<'_, '_> {
    /// Describes the violation `illegal`, using the minimized conflict `found` if there is one.
    /// Also returns a hint if the value read only looks like one that was written, such as `"1"`
    /// and `1`.
    pub(super) fn violation(
        &self,
        illegal: &Illegal,
        found: Option<&Contradiction<State>>,
    ) -> (Violation, Option<String>) {
        let explanation = found.map(|found| &found.explanation);
        let (core, prefix) = match explanation {
            Some(explanation) => (&explanation.core, &explanation.prefix),
            None => (&illegal.ops, &illegal.prefix),
        };
        let (core, prefix) = (self.find(core), self.find_in_order(prefix));
        let place = |op: u64| self.find(&[op]).first().copied();
        let behind = match found {
            Some(found) => PrefixOutcome {
                state: found.state.clone(),
                since: found.since.and_then(place),
                stuck: place(found.stuck),
                met: found.met,
            },
            None => {
                let state = self.state_after(&core, &prefix);
                PrefixOutcome { state, since: None, stuck: None, met: false }
            }
        };
        let Diagnosis { sentence, stuck, before, hint } = self.why(&core, &prefix, &behind);
        let mut few: Vec<usize> = before.into_iter().chain(stuck).collect();
        if core.len() <= TOLD_MAX {
            few.extend(&core);
        }
        few.sort();
        few.dedup();
        let drawn = explanation.map_or(&[][..], |explanation| &explanation.drawn);
        let drawn: Vec<u64> = drawn.iter().map(|drawn| drawn.op).collect();
        let tell = |places: Vec<usize>| places.into_iter().map(|at| self.operation(at)).collect();
        let violation = Violation {
            key: core.first().and_then(|&at| self.key(at)),
            sentence,
            stuck: stuck.map(|at| self.history[at].op),
            operations: tell(few),
            drawn: tell(self.find(&drawn)),
        };
        (violation, hint)
    }

    /// Translates `key` from the model's debug representation to its name in the file.
    pub(super) fn key_named(&self, key: &str) -> Option<String> {
        let is = |operation: &Op| format!("{:?}", self.model.key(&operation.call)) == key;
        self.key(self.history.iter().position(is)?)
    }

    /// Returns the explanation in `found`, rewritten with the file's names, values and line
    /// numbers.
    pub(super) fn reword(&self, found: Contradiction<State>) -> Explanation {
        let Contradiction { mut explanation, state, since, .. } = found;
        let core = self.find(&explanation.core);
        let placed = self.find(&explanation.prefix);
        let open: Vec<usize> =
            core.iter().copied().filter(|at| placed.binary_search(at).is_err()).collect();
        let first_return = open.iter().filter_map(|&at| self.history[at].returned).min();
        let since = since.filter(|op| !explanation.core.contains(op));
        let since = since.and_then(|op| self.find(&[op]).first().copied());
        let since = since.map_or_else(String::new, |at| self.since(at));
        explanation.candidates = open
            .iter()
            .map(|&at| {
                let operation = &self.history[at];
                let reason = if first_return.is_some_and(|end| end < operation.invoked) {
                    "is too early: it was invoked after another remaining operation had \
                     returned"
                        .to_owned()
                } else if self.is_valid_in(&state, at) {
                    "leaves no valid order for the remaining operations".to_owned()
                } else {
                    format!("is impossible: {}{since}", self.meaning.finds(&state, at))
                };
                (operation.op, reason)
            })
            .collect();
        for drawn in &mut explanation.drawn {
            if let Some(&at) = self.find(&[drawn.op]).first() {
                let told = self.operation(at);
                drawn.text = format!("{} ({})", told.text, told.place());
            }
        }
        explanation.timeline = self.timeline(&core);
        explanation
    }

    fn since(&self, at: usize) -> String {
        format!(" since line {}", self.lines[at].asked)
    }

    /// Diagnoses the conflict among the operations `core`, of which `prefix` is the longest valid
    /// order.
    fn why(&self, core: &[usize], prefix: &[usize], behind: &PrefixOutcome) -> Diagnosis {
        let PrefixOutcome { state, since, stuck, met } = behind;
        let mut placed = prefix.to_vec();
        placed.sort();
        let open = || core.iter().copied().filter(|at| placed.binary_search(at).is_err());
        let returned = |at: usize| self.history[at].returned;
        let first_return = open().filter_map(returned).min();
        // Among the operations that could come next, pick the first to return whose reply is wrong
        // in this state.
        let wrong = stuck.filter(|&at| !self.is_valid_in(state, at)).or_else(|| {
            open()
                .filter(|&at| first_return.is_none_or(|end| self.history[at].invoked <= end))
                .filter(|&at| !self.is_valid_in(state, at))
                .min_by_key(|&at| (returned(at).is_none(), returned(at)))
        });
        let Some(wrong) = wrong else {
            let sentence = format!("these {} operations have no valid order", core.len());
            return Diagnosis { sentence, ..Diagnosis::default() };
        };
        let words = self.meaning.words(wrong);
        let seen = self.meaning.saw(wrong);
        let why = seen.and_then(|seen| self.diagnose_register(core, wrong, &words, &seen));
        let why = why.unwrap_or_else(|| {
            // This operation is impossible by itself, whatever the others did.
            if core == [wrong] && !met {
                let sentence =
                    format!("{words}, which is impossible in every order of the other operations");
                return Diagnosis { sentence, ..Diagnosis::default() };
            }
            if let Some(taken) = self.meaning.takes(wrong) {
                let takes = |&at: &usize| self.meaning.takes(at).as_ref() == Some(&taken);
                if let Some(before) = prefix.iter().copied().find(takes) {
                    let line = self.lines[before].asked;
                    let sentence = format!(
                        "{words}, but the operation on line {line} had already removed that value"
                    );
                    return Diagnosis { sentence, before: Some(before), ..Diagnosis::default() };
                }
                if (0..self.history.len()).all(|at| self.meaning.puts(at).as_ref() != Some(&taken))
                {
                    let sentence = format!("{words}, but no operation added that value");
                    return Diagnosis { sentence, ..Diagnosis::default() };
                }
            }
            let mut sentence = self.meaning.contradiction(state, wrong);
            if let Some(since) = *since {
                sentence += &self.since(since);
            }
            let before = since.or(prefix.last().copied());
            Diagnosis { sentence, before, ..Diagnosis::default() }
        });
        Diagnosis { stuck: Some(wrong), ..why }
    }

    /// Diagnoses a conflict on a single-valued object such as a register, where the operation at
    /// index `wrong` observed `seen`.
    fn diagnose_register(
        &self,
        core: &[usize],
        wrong: usize,
        words: &str,
        seen: &Datum,
    ) -> Option<Diagnosis> {
        let reader = &self.history[wrong];
        let key = self.model.key(&reader.call);
        if *seen != Datum::Nil {
            let (mut first, mut alike) = (None, None);
            for (at, operation) in self.history.iter().enumerate() {
                if self.model.key(&operation.call) != key {
                    continue;
                }
                match self.meaning.puts(at) {
                    Some(put) if put == *seen => {
                        first = Some(at);
                        break;
                    }
                    Some(put) if alike.is_none() && is_spelled_alike(&put, seen) => {
                        alike = Some(put)
                    }
                    _ => {}
                }
            }
            let Some(first) = first else {
                let hint = alike.map(|written| {
                    format!(
                        "the read returned {}, but the write had {}; use the same type in both",
                        kind(seen),
                        kind(&written)
                    )
                });
                let seen = format_value(seen);
                let sentence = if words.ends_with(&seen) {
                    format!("{words}, but no operation wrote that value")
                } else {
                    format!("{words}, but no operation wrote {seen}")
                };
                return Some(Diagnosis { sentence, hint, ..Diagnosis::default() });
            };
            if reader.returned.is_some_and(|end| end < self.history[first].invoked) {
                let sentence = format!("{words} before that value was written");
                return Some(Diagnosis { sentence, before: Some(first), ..Diagnosis::default() });
            }
        }
        // Find the last different value that was written or read before this operation was invoked.
        let shown = |at: usize| {
            let put = self.meaning.puts(at).map(|value| (value, "written"));
            let saw = || self.meaning.saw(at).map(|value| (value, "read"));
            put.or_else(saw).filter(|(value, _)| value != seen)
        };
        let before = core
            .iter()
            .copied()
            .filter(|&at| self.history[at].returned.is_some_and(|end| end < reader.invoked))
            .filter(|&at| shown(at).is_some())
            .max_by_key(|&at| self.history[at].returned)?;
        let (value, how) = shown(before)?;
        let sentence = format!("{words} after {} was {how}", format_value(&value));
        Some(Diagnosis { sentence, before: Some(before), ..Diagnosis::default() })
    }

    /// Returns whether the reply of the operation at index `at` is correct in `state`.
    fn is_valid_in(&self, state: &State, at: usize) -> bool {
        let operation = &self.history[at];
        self.model.apply(&mut state.clone(), &operation.call, operation.reply.as_ref())
    }

    /// Returns the state after applying the operations in `prefix`, for the key that the
    /// conflicting operations `core` access.
    fn state_after(&self, core: &[usize], prefix: &[usize]) -> State {
        let key = core.first().map(|&at| self.model.key(&self.history[at].call));
        let mut state = key.map_or_else(|| self.model.initial(), |key| self.model.initial_of(&key));
        for &at in prefix {
            let operation = &self.history[at];
            self.model.apply(&mut state, &operation.call, operation.reply.as_ref());
        }
        state
    }

    /// Returns the history indexes of the operations with these ids, in order of invocation.
    fn find(&self, ids: &[u64]) -> Vec<usize> {
        let mut places = self.find_in_order(ids);
        places.sort();
        places
    }

    fn find_in_order(&self, ids: &[u64]) -> Vec<usize> {
        let history = self.history;
        if self.in_order {
            let place = |id: &u64| history.binary_search_by_key(id, |operation| operation.op).ok();
            return ids.iter().filter_map(place).collect();
        }
        let wanted: FixedMap<u64, usize> = ids.iter().copied().zip(0..).collect();
        let mut places = vec![None; ids.len()];
        for (at, operation) in history.iter().enumerate() {
            if let Some(&number) = wanted.get(&operation.op) {
                places[number] = Some(at);
            }
        }
        places.into_iter().flatten().collect()
    }

    fn key(&self, at: usize) -> Option<String> {
        let key = self.meaning.key_of(at);
        (key != Datum::Nil).then(|| format_value(&key))
    }

    fn operation(&self, at: usize) -> ToldOperation {
        let operation = &self.history[at];
        let Lines { asked, answered } = self.lines[at];
        ToldOperation {
            op: operation.op,
            client: self.clients.name(operation.client),
            asked: asked as usize,
            answered: (answered != 0).then_some(answered as usize),
            text: self.meaning.words(at),
        }
    }

    /// Draws a text timeline with one row per operation: its line number, its interval and its
    /// description. The time axis shows the order of events and is not to scale.
    fn timeline(&self, core: &[usize]) -> String {
        const COLUMNS: usize = 40;
        let shown = &core[core.len().saturating_sub(LINES_MAX)..];
        let span = |&at: &usize| (self.history[at].invoked, self.history[at].returned);
        let spans: Vec<_> = shown.iter().map(span).collect();
        let mut text = String::new();
        if shown.len() < core.len() {
            let _ =
                writeln!(text, "… {} earlier operations are not shown", core.len() - shown.len());
        }
        for (&at, bar) in shown.iter().zip(bars(COLUMNS, &spans)) {
            let ToldOperation { client, asked, text: words, .. } = self.operation(at);
            let _ = writeln!(text, "line {asked:>6} {bar} {client}: {words}");
        }
        text
    }
}

/// Describes `value` together with its type, as in "the number 1".
fn kind(value: &Datum) -> String {
    let kind = match value {
        Datum::Text(_) => "the text ",
        Datum::Int(_) => "the number ",
        Datum::Keyword(_) => "the keyword ",
        _ => "",
    };
    format!("{kind}{}", format_value(value))
}

/// Returns whether two values differ but look alike, such as the number 1 and the string "1".
pub(super) fn is_spelled_alike(one: &Datum, other: &Datum) -> bool {
    one != other && spelled(one).is_some_and(|text| spelled(other).as_ref() == Some(&text))
}

pub(super) fn spelled(value: &Datum) -> Option<String> {
    match value {
        Datum::Text(text) | Datum::Keyword(text) => Some(text.trim().to_lowercase()),
        Datum::Int(_) | Datum::Bool(_) => Some(value.to_string()),
        Datum::Nil | Datum::List(_) | Datum::Map(_) => value.as_atom().map(str::to_owned),
    }
}
