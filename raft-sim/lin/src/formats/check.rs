//! Checks a history file, and describes the result using the file's own names and values.

use std::collections::BTreeMap;

use super::{
    Assumption, FileOptions, FileReport, Initial, ModelName, PairedFile, ParsedFile,
    codec::format_value,
    datum::Datum,
    decoded::DecodedHistory,
    describe::{Explainer, Violation, is_spelled_alike, spelled},
    events::{Event, Lines, PairedEvents},
    failed::{self, Finding},
    fields::is_among,
    file::File,
    initial::initial_flag_value,
    limits::{reported, shorten},
    order::Order,
    unused::Unused,
};
use crate::{
    Budget, Contradiction, Illegal, Level, Report, Verdict, check_level, check_model,
    contradiction,
    erased::{Erased, Op, State},
    history::HistoryError,
    initial::{Starting, suspect},
};

/// Options for interpreting a history file where its contents are ambiguous.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ReadOptions {
    /// Whether values are `[key value]` pairs, as `jepsen.independent` writes them. With `None`,
    /// this is inferred from the file.
    pub keyed: Option<bool>,
    /// The state of the objects before the first operation.
    pub initial: Initial,
    /// The names of fields that do not matter. Without this, a file is rejected if an unknown field
    /// may hold a value, a key or an outcome. The name `time` stands for all timestamps of events,
    /// and `delete-result` for the results of deletes.
    pub ignored_fields: Vec<String>,
    /// The meaning of missing values, missing success flags and errors of reads.
    pub assumptions: Vec<Assumption>,
}

impl ReadOptions {
    pub(super) fn ignores(&self, name: &str) -> bool {
        is_among(name, &self.ignored_fields)
    }

    pub(super) fn assumes(&self, assumption: Assumption) -> bool {
        self.assumptions.contains(&assumption)
    }

    /// Returns two of the assumptions that contradict each other.
    pub(super) fn contradiction(&self) -> Option<(Assumption, Assumption)> {
        self.assumptions.iter().find_map(|&one| {
            let other = self.assumptions.iter().find(|&&other| one.contradicts(other))?;
            Some((one, *other))
        })
    }
}

/// The result of checking a history file, with a description of any violation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileAnswer {
    /// The detected format and model, and the verdict.
    pub file: FileReport,
    /// The number of operations invoked. This includes those that definitely failed, which are not
    /// checked.
    pub asked: usize,
    /// A description of the violation, if there is one.
    pub violation: Option<Violation>,
    /// Suggestions about possible causes of the verdict and how to address them.
    pub hints: Vec<String>,
    /// The parts of the file that the check did not use.
    pub unused: Unused,
}

impl FileAnswer {
    /// Shortens the texts that quote a huge key or value.
    fn shortened(mut self) -> Self {
        self.hints.iter_mut().for_each(shorten);
        if let Verdict::Illegal(Illegal { key, .. }) | Verdict::Unknown { key, .. } =
            &mut self.file.report.verdict
        {
            shorten(key);
        }
        if let Some(Violation { key, sentence, operations, drawn, .. }) = &mut self.violation {
            let texts = operations.iter_mut().chain(drawn).map(|operation| &mut operation.text);
            texts.chain(key).chain([sentence]).for_each(shorten);
        }
        self
    }
}

/// Parses and checks the history in `content`, and describes any violation.
///
/// `stop` is polled while a large file is read and during the search, and ends either by returning
/// `true`. If `options` does not request an explanation, `enough` is polled instead while a
/// violation is minimized.
///
/// # Errors
/// Fails if the content cannot be parsed as a history, or if it is ambiguous and `read` does not
/// settle its meaning. Returns [`HistoryError::Limit`] if reading exceeds the memory budget or is
/// stopped.
pub fn check_file_as(
    content: &[u8],
    options: &FileOptions,
    read: &ReadOptions,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Result<FileAnswer, HistoryError> {
    let mut check_in = |order| check_in_order(content, options, read, order, stop, enough);
    check_both_orders(&mut check_in, options.level).map(FileAnswer::shortened).map_err(reported)
}

/// The result of checking the events of a file in one order.
struct Attempt {
    answer: FileAnswer,
    /// See [`File::doubtful_line`].
    doubtful_line: Option<usize>,
}

/// Checks a file in the order of its lines. If its times decrease, also checks it in the order of
/// the times, and fails unless the verdicts agree.
fn check_both_orders(
    check_in: &mut dyn FnMut(Order) -> Result<Attempt, HistoryError>,
    level: Level,
) -> Result<FileAnswer, HistoryError> {
    let by_line = check_in(Order::Lines)?;
    // The weaker levels ignore the order between clients.
    let Some(line) = by_line.doubtful_line.filter(|_| level == Level::Linearizable) else {
        return Ok(by_line.answer);
    };
    let by_time = check_in(Order::Times)?;

    let verdicts = [&by_line, &by_time].map(|attempt| &attempt.answer.file.report.verdict);
    let doubt = match (verdicts, by_time.doubtful_line) {
        ([Verdict::Ok { .. }, Verdict::Illegal(_)], _) => {
            "the history is valid only in the order of the lines; sort them by time".to_owned()
        }
        ([Verdict::Illegal(_), Verdict::Ok { .. }], _) => {
            "the history is valid only in the order of the times; sort the lines by time, with \
             invocations before other clients' completions of the same time"
                .to_owned()
        }
        ([Verdict::Illegal(_), Verdict::Illegal(_)], Some(tie)) => format!(
            "several clients begin their next operation at the time of line {tie}, in an unknown \
             order; record finer times"
        ),
        ([Verdict::Ok { .. } | Verdict::Illegal(_), Verdict::Unknown { .. }], _) => {
            return Ok(FileAnswer { unused: by_line.answer.unused, ..by_time.answer });
        }
        _ => return Ok(by_line.answer),
    };

    let reason = format!(
        "the times decrease, and {doubt}, or pass --ignore-field time if the order of the lines is \
         correct"
    );
    Err(HistoryError::Line { line, reason })
}

fn check_in_order(
    content: &[u8],
    options: &FileOptions,
    read: &ReadOptions,
    order: Order,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Result<Attempt, HistoryError> {
    let file = File::read(content, options, read, order, stop)?;
    let doubtful_line = file.doubtful_line;
    let (file, unused) = ParsedFile::new(file, options)?;
    let model = file.model;

    let mut hints: Vec<String> = similar_keys_hint(&file.events).into_iter().collect();
    let model_hint = match model {
        ModelName::Bank => overdraft_hint(&file.events),
        ModelName::Queue => Some("the model `queue` requires first-in, first-out order".to_owned()),
        _ => None,
    };

    let reread = || {
        let file = File::read(content, options, read, order, &mut || false).ok()?;
        ParsedFile::new(file, options).ok().map(|(file, _)| file)
    };
    let mut answer = check(PairedFile::new(file)?, &reread, options, read, stop, enough)?;

    hints.append(&mut answer.hints);
    if answer.violation.is_some() {
        hints.extend(model_hint);
    }
    Ok(Attempt { answer: FileAnswer { hints, unused, ..answer }, doubtful_line })
}

/// Returns a hint to use `bank-overdrawn` if some read shows a negative balance.
fn overdraft_hint(events: &[Event]) -> Option<String> {
    let negative =
        |(_, balance): &(Datum, Datum)| matches!(balance, Datum::Int(balance) if *balance < 0);
    let shows = |event: &&Event| matches!(&event.ret, Datum::Map(all) if all.iter().any(negative));
    events.iter().find(shows).map(|event| {
        format!(
            "line {}: an account has a negative balance; if overdrafts are allowed, pass \
             --model bank-overdrawn",
            event.line
        )
    })
}

/// Returns a hint if two keys differ only in type, such as `1` and `"1"`, which is probably
/// unintended.
fn similar_keys_hint(events: &[Event]) -> Option<String> {
    // Most files use keys of only one type, so rule that out before spelling every key.
    let type_bit = |event: &Event| match event.key {
        Datum::Int(_) => 1,
        Datum::Text(_) => 2,
        Datum::Keyword(_) => 4,
        _ => 0_u8,
    };
    let key_types = events.iter().fold(0, |types, event| types | type_bit(event));
    if key_types.count_ones() < 2 {
        return None;
    }

    let mut seen: BTreeMap<String, &Datum> = BTreeMap::new();
    events.iter().find_map(|event| {
        let first = *seen.entry(spelled(&event.key)?).or_insert(&event.key);
        is_spelled_alike(first, &event.key).then(|| {
            format!(
                "line {}: the keys {} and {first} count as different keys; if they are the same \
                 key, write them the same way",
                event.line, event.key
            )
        })
    })
}

/// Checks a parsed file and builds the description of the result. `reread` parses the file again.
fn check(
    file: PairedFile,
    reread: &dyn Fn() -> Option<ParsedFile>,
    options: &FileOptions,
    read: &ReadOptions,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Result<FileAnswer, HistoryError> {
    let PairedFile { format, model: name, clients, paired, mut decoded } = file;
    let PairedEvents { lines, invocations, failures } = paired;
    if invocations == 0 {
        return Err(HistoryError::Empty);
    }

    let initial = read.initial.for_model(name);
    let initial_states = initial.states(&mut *decoded)?;
    let history = decoded.operations();
    let model = initial_states.of(decoded.model(), &history);
    let CheckResult { report, found, guess } =
        check_and_explain(decoded.model(), &model, &history, options, read, stop, enough)
            .map_err(|error| with_line(error, &history, &lines))?;

    let explainer = Explainer::new(&*decoded, &model, &history, &lines, &clients);
    let file = FileReport { format, model: name, report, explanation: None };
    let mut answer = FileAnswer {
        file,
        asked: invocations,
        violation: None,
        hints: Vec::new(),
        unused: Unused::default(),
    };
    match &mut answer.file.report.verdict {
        Verdict::Ok { .. } => {}
        Verdict::Unknown { key, .. } => {
            if let Some(name) = explainer.key_named(key) {
                *key = name;
            }
        }
        Verdict::Illegal(illegal) => {
            let (mut violation, hint) = explainer.violation(illegal, found.as_ref());
            if !matches!(options.level, Level::Linearizable | Level::Sequential) {
                // A session guarantee violation has no single state to describe.
                let count = illegal.ops.len();
                violation.sentence =
                    format!("these {count} operations together violate the consistency model");
            }

            let size = found.as_ref().map_or(illegal.ops.len(), |it| it.explanation.core.len());
            let size_hint = explainer.drop_valid_excerpt(&mut violation, size, options.level);

            let failed = if options.level == Level::Linearizable
                && !failures.is_empty()
                && let Some(parsed) = reread()
            {
                failed::examine(parsed, &failures, &initial, &mut violation, stop)
            } else {
                None
            };

            if let Some(name) = &violation.key {
                illegal.key.clone_from(name);
            }
            if options.explain {
                answer.file.explanation = found.map(|found| explainer.reword(found));
            }
            answer.violation = Some(violation);

            // An initial value would hide the effect of a failed write, so suggest one only if
            // failed operations cannot be the cause.
            let hint = match failed {
                Some(Finding::Observed(hint)) => Some(hint),
                Some(Finding::Unrelated) | None => hint.or_else(|| initial_hint(&*decoded, guess?)),
                Some(Finding::Undecided) => hint,
            };
            answer.hints.extend(hint);

            // An explanation takes the place of the listed operations.
            if answer.file.explanation.is_none() {
                let can_explain = !options.explain && options.level == Level::Linearizable;
                let advice = if can_explain { "; pass --explain to see more" } else { "" };
                answer.hints.extend(size_hint.map(|hint| hint + advice));
            }
        }
    }
    Ok(answer)
}

/// Returns a hint to pass `--initial` with the value of `guess`.
fn initial_hint(decoded: &dyn DecodedHistory, guess: InitialValueGuess) -> Option<String> {
    let InitialValueGuess { state, reader, explains_all, explains_key } = guess;
    let value = decoded.begun(&state)?;
    // Name the key unless the initial value works for all keys, because the others may start empty.
    let name = Some(decoded.key_of(reader)).filter(|name| !explains_all && *name != Datum::Nil);
    let more = if explains_all || explains_key {
        ""
    } else {
        " (this alone does not make the history valid)"
    };
    Some(format!(
        "no operation wrote {}; if that is the initial value, pass --initial {}{more}",
        format_value(&value),
        initial_flag_value(name.as_ref(), &value)
    ))
}

/// The model-independent result of checking a history.
struct CheckResult {
    report: Report,
    /// The minimized conflict, if one was found.
    found: Option<Contradiction<State>>,
    guess: Option<InitialValueGuess>,
}

/// A value that was read but never written, and so may have been the initial state.
struct InitialValueGuess {
    state: State,
    /// The index of the operation that read the value.
    reader: usize,
    /// Whether the history is linearizable if every key starts with this state.
    explains_all: bool,
    /// Whether this key's operations are linearizable if it starts with this state.
    explains_key: bool,
}

/// Checks `history` and explains any violation. `model` is `plain` with the user's initial states.
fn check_and_explain(
    plain: Erased<'_>,
    model: &Starting<Erased<'_>>,
    history: &[Op],
    options: &FileOptions,
    read: &ReadOptions,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Result<CheckResult, HistoryError> {
    let report = check_level(model, history, options.level, &options.budget, stop)?;

    let mut found = None;
    let mut guess = None;
    if let Verdict::Illegal(illegal) = &report.verdict
        && options.level == Level::Linearizable
    {
        let mut until = || if options.explain { stop() } else { enough() };
        found = contradiction(model, history, illegal, &mut until);
        if read.initial == Initial::Empty {
            guess = infer_initial_state(plain, history, illegal, &mut until);
        }
    }
    Ok(CheckResult { report, found, guess })
}

fn infer_initial_state(
    model: Erased<'_>,
    history: &[Op],
    illegal: &Illegal,
    stop: &mut dyn FnMut() -> bool,
) -> Option<InitialValueGuess> {
    // Limit the cost of a hint to about that of checking a linearizable history.
    let budget = &Budget { configurations: 2 * history.len() as u64 + 5_000, ..Budget::default() };
    let found = suspect(&model, history, illegal, budget, stop)?;
    let reader = history.iter().position(|operation| operation.op == found.op)?;

    let everywhere = Starting::every(model, found.first.clone());
    let report = check_model(&everywhere, history, budget, stop).ok()?;
    let explains_all = matches!(report.verdict, Verdict::Ok { .. });
    Some(InitialValueGuess {
        state: found.first,
        reader,
        explains_all,
        explains_key: found.settles,
    })
}

/// Converts an error that refers to operation ids into one that refers to line numbers.
fn with_line(error: HistoryError, history: &[Op], lines: &[Lines]) -> HistoryError {
    let line = |op: u64| {
        let at = history.iter().position(|operation| operation.op == op);
        at.map_or(0, |at| lines[at].invocation as usize)
    };

    match error {
        HistoryError::NotARegister { op } => HistoryError::Line {
            line: line(op),
            reason: "this consistency model supports only reads and writes of unique values, and \
                 this operation is neither; use --level linearizable or --level sequential"
                .into(),
        },
        HistoryError::ClientOverlaps { op, other, .. } => HistoryError::Line {
            line: line(other),
            reason: format!(
                "the client's operation from line {} is still pending, so the order of its \
                 operations is unknown; give each concurrent caller its own client id",
                line(op)
            ),
        },
        other => other,
    }
}
