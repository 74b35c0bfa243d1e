//! Describes a violation using the names, values and line numbers of the history file.
//!
//! The checker replaces names and values with numbers. This module translates them back, to produce
//! messages like `key "beta": read "pear" after "plum" was written` that point to the relevant
//! lines.

use core::fmt::Write;

use super::{
    codec::format_value, datum::Datum, decoded::DecodedHistory, events::Lines, fields::Clients,
};
use crate::{
    Contradiction, Explanation, Illegal, Level, Verdict, check_level,
    erased::{Erased, Op, State},
    explain::{DEAD_END, NO_ORDER, TOO_EARLY, bars, budget_for},
    hash::FixedMap,
    initial::Starting,
    model::Model,
};

/// A description of why a history file violates the requested consistency level.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// The affected key, formatted for display and truncated after 120 characters, or `None` if the
    /// operations are transactions or have no key.
    pub key: Option<String>,
    /// A one-sentence summary that omits the key, such as `read "pear" after "plum" was written`.
    pub sentence: String,
    /// The id of the operation that cannot be placed in the order, if a single one was identified.
    pub stuck: Option<u64>,
    /// The conflicting operations, in order of invocation. If the conflict was not narrowed down to a
    /// small set, this may hold only the blamed operation, and a hint then reports the conflict's size.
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
    decoded: &'a dyn DecodedHistory,
    model: &'a Starting<Erased<'m>>,
    history: &'a [Op],
    lines: &'a [Lines],
    clients: &'a Clients,
    /// Whether operation ids are ascending, as in most files. This allows binary search by id.
    in_order: bool,
}

/// The state that the blamed operation met in a valid order of the whole earlier history.
struct EncounteredState<'a> {
    state: &'a State,
    /// The index of the operation that produced this state, if known.
    since: Option<usize>,
}

/// The diagnosis of a violation.
#[derive(Debug, Default)]
struct Diagnosis {
    sentence: String,
    /// The index of the operation that the blamed operation conflicts with.
    before: Option<usize>,
    hint: Option<String>,
}

impl Diagnosis {
    fn of(sentence: String) -> Self {
        Self { sentence, ..Self::default() }
    }
}

/// The qualification of a state that depends on the order of concurrent operations.
pub(super) const ONE_ORDER: &str = " in one valid order of the earlier operations";
/// The largest conflict whose operations are all listed individually.
const LISTED_MAX: usize = 12;
/// The maximum number of operations in a text timeline. The last ones are kept, because they show
/// the violation.
const LINES_MAX: usize = 60;

impl<'a, 'm> Explainer<'a, 'm> {
    pub(super) fn new(
        decoded: &'a dyn DecodedHistory,
        model: &'a Starting<Erased<'m>>,
        history: &'a [Op],
        lines: &'a [Lines],
        clients: &'a Clients,
    ) -> Self {
        let in_order = history.is_sorted_by_key(|operation| operation.op);
        Self { decoded, model, history, lines, clients, in_order }
    }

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
        let core = self.find(core);
        let prefix = self.find_in_order(prefix);

        let position_of = |op: u64| self.find(&[op]).first().copied();
        let met = (found.filter(|found| found.met)).map(|found| EncounteredState {
            state: &found.state,
            since: found.since.and_then(position_of),
        });
        let stuck = position_of(found.map_or(illegal.stuck, |found| found.stuck));
        let Diagnosis { sentence, before, hint } = match stuck {
            Some(stuck) => self.diagnose(&core, &prefix, stuck, met),
            None => Diagnosis::of(format!("these {} operations have no valid order", core.len())),
        };

        let mut listed: Vec<usize> = before.into_iter().chain(stuck).collect();
        if core.len() <= LISTED_MAX {
            listed.extend(&core);
        } else if let Some(found) = found.filter(|found| found.facts.len() <= LISTED_MAX) {
            listed.extend(self.find(&found.facts));
        }
        listed.sort();
        listed.dedup();

        let drawn = explanation.map_or(&[][..], |explanation| &explanation.drawn);
        let drawn: Vec<u64> = drawn.iter().map(|drawn| drawn.op).collect();
        let describe =
            |positions: Vec<usize>| positions.into_iter().map(|at| self.operation(at)).collect();
        let violation = Violation {
            key: core.first().and_then(|&at| self.key(at)),
            sentence,
            stuck: stuck.map(|at| self.history[at].op),
            operations: describe(listed),
            drawn: describe(self.find(&drawn)),
        };
        (violation, hint)
    }

    /// Reduces the operations of `violation` to the blamed one if they are an excerpt from a conflict
    /// of `size` operations, and no violation of `level` by themselves. Returns a hint if it does.
    pub(super) fn drop_valid_excerpt(
        &self,
        violation: &mut Violation,
        size: usize,
        level: Level,
    ) -> Option<String> {
        if size <= LISTED_MAX {
            return None;
        }

        let ids: Vec<u64> = violation.operations.iter().map(|operation| operation.op).collect();
        let excerpt: Vec<Op> = self.find(&ids).iter().map(|&at| self.history[at].clone()).collect();
        let report =
            check_level(self.model, &excerpt, level, &budget_for(ids.len()), &mut || false);
        if report.is_ok_and(|report| matches!(report.verdict, Verdict::Illegal(_))) {
            return None;
        }

        violation.operations.retain(|operation| Some(operation.op) == violation.stuck);
        Some(format!(
            "the conflict involves up to {size} operations, so only the blamed one is listed"
        ))
    }

    /// Translates `key` from the model's debug representation to its name in the file.
    pub(super) fn key_named(&self, key: &str) -> Option<String> {
        let has_key = |operation: &Op| format!("{:?}", self.model.key(&operation.call)) == key;
        self.key(self.history.iter().position(has_key)?)
    }

    /// Returns the explanation in `found`, rewritten with the file's names, values and line
    /// numbers.
    pub(super) fn reword(&self, found: Contradiction<State>) -> Explanation {
        let Contradiction { mut explanation, state, since, met, .. } = found;
        let core = self.find(&explanation.core);
        let placed = self.find(&explanation.prefix);
        let unplaced: Vec<usize> =
            core.iter().copied().filter(|at| placed.binary_search(at).is_err()).collect();
        let first_return = unplaced.iter().filter_map(|&at| self.history[at].returned).min();

        let since = if let Some(op) = since
            && !explanation.core.contains(&op)
            && let Some(&at) = self.find(&[op]).first()
        {
            self.since(at)
        } else {
            String::new()
        };

        explanation.candidates = unplaced
            .iter()
            .map(|&at| {
                let operation = &self.history[at];
                let reason = if first_return.is_some_and(|end| end < operation.invoked) {
                    TOO_EARLY.to_owned()
                } else if !met {
                    NO_ORDER.to_owned()
                } else if self.is_valid_in(&state, at) {
                    DEAD_END.to_owned()
                } else {
                    format!("is impossible: {}{since}", self.decoded.finds(&state, at))
                };
                (operation.op, reason)
            })
            .collect();

        for drawn in &mut explanation.drawn {
            if let Some(&at) = self.find(&[drawn.op]).first() {
                let operation = self.operation(at);
                drawn.text = format!("{} ({})", operation.text, operation.place());
            }
        }
        explanation.timeline = self.timeline(&core);
        explanation
    }

    fn since(&self, at: usize) -> String {
        format!(" since line {}", self.lines[at].invocation)
    }

    /// Describes why the operation at index `culprit` conflicts with the others in `core`, of which
    /// those in `prefix` have a valid order.
    fn diagnose(
        &self,
        core: &[usize],
        prefix: &[usize],
        culprit: usize,
        met: Option<EncounteredState<'_>>,
    ) -> Diagnosis {
        let text = self.decoded.words(culprit);
        let seen = self.decoded.saw(culprit);
        let specific = (seen.and_then(|seen| self.diagnose_register(core, culprit, &text, &seen)))
            .or_else(|| self.diagnose_queue(prefix, culprit, &text));

        specific.unwrap_or_else(|| match met {
            Some(EncounteredState { state, since }) => {
                let mut sentence = self.decoded.contradiction(state, culprit);
                if let Some(since) = since {
                    sentence += &self.since(since);
                }
                if self.has_concurrent_writes(culprit) {
                    sentence += ONE_ORDER;
                }
                let before = since.or(prefix.last().copied());
                Diagnosis { sentence, before, hint: None }
            }
            None => Diagnosis::of(format!(
                "{text}, which is impossible in every order of the other operations"
            )),
        })
    }

    /// Returns the indexes of the operations on the same key as the operation at index `at`.
    fn on_key_of(&self, at: usize) -> impl Iterator<Item = usize> {
        let key = self.model.key(&self.history[at].call);
        (0..self.history.len()).filter(move |&at| self.model.key(&self.history[at].call) == key)
    }

    fn is_write(&self, at: usize) -> bool {
        !self.model.is_read(&self.history[at].call, self.history[at].reply.as_ref())
    }

    /// Returns whether an earlier write overlaps another write or the operation at index `culprit`.
    /// If none does, that operation can have met only one state.
    fn has_concurrent_writes(&self, culprit: usize) -> bool {
        let end = |at: usize| self.history[at].returned.unwrap_or(u64::MAX);
        let earlier: Vec<usize> = (self.on_key_of(culprit))
            .filter(|&at| at == culprit || self.is_write(at))
            .filter(|&at| self.history[at].invoked <= end(culprit))
            .collect();
        earlier.array_windows().any(|&[first, next]| self.history[next].invoked <= end(first))
    }

    /// Diagnoses the removal, by the operation at index `culprit`, of a value that was never added
    /// or was removed before.
    fn diagnose_queue(&self, prefix: &[usize], culprit: usize, text: &str) -> Option<Diagnosis> {
        let taken = Some(self.decoded.takes(culprit)?);
        let added = self.on_key_of(culprit).filter(|&at| self.decoded.puts(at) == taken).count();
        let before = prefix.iter().copied().find(|&at| self.decoded.takes(at) == taken);

        let sentence = match (added, before) {
            (0 | 1, Some(before)) => format!(
                "{text}, but the operation on line {} also removed that value",
                self.lines[before].invocation
            ),
            (0, None) => format!("{text}, but no operation added that value"),
            _ => return None,
        };
        Some(Diagnosis { sentence, before, hint: None })
    }

    /// Diagnoses a conflict on a single-valued object such as a register, where the operation at
    /// index `culprit` observed `seen`.
    fn diagnose_register(
        &self,
        core: &[usize],
        culprit: usize,
        text: &str,
        seen: &Datum,
    ) -> Option<Diagnosis> {
        if *seen != Datum::Nil
            && !self.is_valid_initially(culprit)
            && let Some(diagnosis) = self.diagnose_unwritten(culprit, text, seen)
        {
            return Some(diagnosis);
        }

        // Find the last different value that was written or read before this operation was invoked.
        let reader = &self.history[culprit];
        let shown = |at: usize| {
            let (value, verb) = match self.decoded.puts(at) {
                Some(value) if self.is_write(at) => (value, "written"),
                _ => (self.decoded.saw(at)?, "read"),
            };
            (value != *seen).then_some((value, verb))
        };
        let before = core
            .iter()
            .copied()
            .filter(|&at| self.history[at].returned.is_some_and(|end| end < reader.invoked))
            .filter(|&at| shown(at).is_some())
            .max_by_key(|&at| self.history[at].returned)?;

        let (value, verb) = shown(before)?;
        let sentence = format!("{text} after {} was {verb}", format_value(&value));
        Some(Diagnosis { sentence, before: Some(before), ..Diagnosis::default() })
    }

    /// Diagnoses the observation of `seen` if no write of that value was invoked in time.
    fn diagnose_unwritten(&self, culprit: usize, text: &str, seen: &Datum) -> Option<Diagnosis> {
        let mut rejected_write = None;
        let mut lookalike = None;
        for at in self.on_key_of(culprit).filter(|&at| at != culprit) {
            let Some(written) = self.decoded.puts(at) else { continue };
            if written == *seen {
                if self.is_write(at) {
                    return self.diagnose_early_read(culprit, text, seen, at);
                }
                rejected_write.get_or_insert(at);
            } else if lookalike.is_none() && is_spelled_alike(&written, seen) {
                lookalike = Some(written);
            }
        }

        if let Some(write) = rejected_write {
            let sentence = failed_write(text, self.lines[write].invocation);
            return Some(Diagnosis { sentence, before: Some(write), hint: None });
        }

        let hint = lookalike.map(|written| {
            format!(
                "the read returned {}, but the write had {}; use the same type in both",
                kind(seen),
                kind(&written)
            )
        });
        let sentence = if self.is_write(culprit) {
            format!("{text}, but no other operation wrote {}", format_value(seen))
        } else {
            format!("{text}, but no operation wrote that value")
        };
        Some(Diagnosis { sentence, before: None, hint })
    }

    /// Diagnoses the observation of `seen` if it ended before `first_write` was invoked.
    fn diagnose_early_read(
        &self,
        culprit: usize,
        text: &str,
        seen: &Datum,
        first_write: usize,
    ) -> Option<Diagnosis> {
        if self.history[culprit].returned? >= self.history[first_write].invoked {
            return None;
        }

        let value =
            if self.is_write(culprit) { format_value(seen) } else { "that value".to_owned() };
        let sentence = format!("{text} before {value} was written");
        Some(Diagnosis { sentence, before: Some(first_write), hint: None })
    }

    /// Returns whether the reply of the operation at index `at` is correct in `state`.
    fn is_valid_in(&self, state: &State, at: usize) -> bool {
        let operation = &self.history[at];
        self.model.apply(&mut state.clone(), &operation.call, operation.reply.as_ref())
    }

    /// Returns whether the reply of the operation at index `at` is correct in the initial state.
    pub(super) fn is_valid_initially(&self, at: usize) -> bool {
        self.is_valid_in(&self.model.initial_of(&self.model.key(&self.history[at].call)), at)
    }

    /// Returns the history indexes of the operations with these ids, in order of invocation.
    fn find(&self, ids: &[u64]) -> Vec<usize> {
        let mut positions = self.find_in_order(ids);
        positions.sort();
        positions
    }

    fn find_in_order(&self, ids: &[u64]) -> Vec<usize> {
        let history = self.history;
        if self.in_order {
            let position_of =
                |id: &u64| history.binary_search_by_key(id, |operation| operation.op).ok();
            return ids.iter().filter_map(position_of).collect();
        }

        let wanted: FixedMap<u64, usize> = ids.iter().copied().zip(0..).collect();
        let mut positions = vec![None; ids.len()];
        for (at, operation) in history.iter().enumerate() {
            if let Some(&number) = wanted.get(&operation.op) {
                positions[number] = Some(at);
            }
        }
        positions.into_iter().flatten().collect()
    }

    fn key(&self, at: usize) -> Option<String> {
        let key = self.decoded.key_of(at);
        (key != Datum::Nil).then(|| format_value(&key))
    }

    pub(super) fn operation(&self, at: usize) -> ToldOperation {
        let operation = &self.history[at];
        let Lines { invocation, completion } = self.lines[at];
        ToldOperation {
            op: operation.op,
            client: self.clients.name(operation.client),
            asked: invocation as usize,
            answered: (completion != Lines::NO_COMPLETION).then_some(completion as usize),
            text: self.decoded.words(at),
        }
    }

    /// Draws a text timeline with one row per operation: its line number, its interval and its
    /// description. The time axis shows the order of events and is not to scale.
    fn timeline(&self, core: &[usize]) -> String {
        const COLUMNS: usize = 40;

        let shown = &core[core.len().saturating_sub(LINES_MAX)..];
        let operations: Vec<&Op> = shown.iter().map(|&at| &self.history[at]).collect();

        let mut text = String::new();
        if shown.len() < core.len() {
            let _ =
                writeln!(text, "… {} earlier operations are not shown", core.len() - shown.len());
        }
        for (&at, bar) in shown.iter().zip(bars(COLUMNS, &operations)) {
            let ToldOperation { client, asked, text: description, .. } = self.operation(at);
            let _ = writeln!(text, "line {asked:>6} {bar} {client}: {description}");
        }
        text
    }
}

/// Describes an operation, given as `text`, that observed the value of the failed write on `line`.
pub(super) fn failed_write(text: &str, line: u32) -> String {
    format!("{text}, but the write of the value that it saw, on line {line}, failed")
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
pub(super) fn is_spelled_alike(value: &Datum, other: &Datum) -> bool {
    value != other && spelled(value).is_some_and(|text| spelled(other).as_ref() == Some(&text))
}

pub(super) fn spelled(value: &Datum) -> Option<String> {
    match value {
        Datum::Text(text) | Datum::Keyword(text) => Some(text.trim().to_lowercase()),
        Datum::Int(_) | Datum::Bool(_) => Some(value.to_string()),
        Datum::Nil | Datum::List(_) | Datum::Map(_) => value.as_atom().map(str::to_owned),
    }
}
