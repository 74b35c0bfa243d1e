//! Reads history files, checks them and converts them between formats.
//!
//! All formats encode the same kind of events, and a model gives meaning to the operation names and
//! values in them. A file is decoded to text, its format is detected from the content, and it is
//! parsed strictly into events. The events are then paired into operations and checked. Start with
//! [`check_file`], and see docs/reference/files.md for the formats.
//!
//! A file whose meaning is ambiguous is rejected with an error that names the entry of
//! [`ReadOptions`] which settles it.
//!
//! | module | purpose |
//! | --- | --- |
//! | `text` | decodes bytes to text |
//! | `edn`, `datum`, `fields` | parse EDN and JSON into values and maps |
//! | `jsonl`, `jepsen`, `jepsen_log` | convert the individual formats to events |
//! | `classify` | recognises unset values, acknowledgements and errors |
//! | `clock`, `order` | parse timestamps, and compare their order with that of the lines |
//! | `unused`, `limits` | report ignored input, and bound the memory and time for reading |
//! | `recognise`, `keyed` | detect the format, the model, and `[key value]` pairs |
//! | `events` | pairs invocations with replies |
//! | `codec`, `codecs/` | translate names and values for each model |
//! | `decoded` | exposes a codec to model-independent code |
//! | `initial` | handles the state before the first operation |
//! | `survey` | distinguishes histories from other files |
//! | `check`, `describe` | reach the verdict and report it in the file's own terms |
//! | `failed` | finds failed operations whose effect was observed |
//! | `write` | writes a history in another format |

mod check;
mod classify;
mod clock;
mod codec;
mod codecs;
pub mod datum;
mod decoded;
mod describe;
pub mod edn;
mod events;
mod failed;
mod fields;
mod file;
mod initial;
mod jepsen;
mod jepsen_log;
mod jsonl;
mod keyed;
mod limits;
mod names;
mod order;
mod recognise;
#[doc(hidden)]
pub mod survey;
#[doc(hidden)]
pub mod text;
mod unused;
mod write;

#[cfg(test)]
mod input_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod truth_tests;

use codec::Codec;
use codecs::{
    bank::BankCodec, counter::CounterCodec, kv::KvCodec, list_append::ListAppendCodec,
    lists::ListsCodec, lock::LockCodec, queue::QueueCodec, register::RegisterCodec,
    rw_register::RwRegisterCodec, set::SetCodec, strings::StringsCodec,
};
use datum::Datum;
use decoded::{DecodedHistory, Recorder, TypedHistory};
use events::{Event, History, PairedEvents, check_time_order, pair, pair_all};
use fields::Clients;
use file::File;
use order::Order;

pub use check::{FileAnswer, ReadOptions, check_file_as};
pub use describe::{ToldOperation, Violation};
pub use initial::Initial;
pub use names::{Assumption, Format, ModelName};
pub use unused::Unused;

use super::{
    Budget, Explanation, Level, Report,
    history::{HistoryError, Operation},
    model::Model,
    models::{
        bank::Bank, counter::Counter, kv::Kv, lock::Lock, queue::Queue, rw_register::RwRegister,
        set::Set, strings::Strings, txn::ListAppend,
    },
};

/// Options that select how a history file is read and checked.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileOptions {
    /// The file format, or `None` to detect it from the content.
    pub format: Option<Format>,
    /// The model to check against, or `None` to infer it from the operation names and values.
    pub model: Option<ModelName>,
    /// The consistency level to check.
    pub level: Level,
    /// The search budget for each key. Its memory limit also bounds the reading of the file.
    pub budget: Budget,
    /// Whether to compute an explanation of a violation. Only violations of linearizability are
    /// explained.
    pub explain: bool,
}

/// The result of checking a history file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileReport {
    /// The format that the file was read as.
    pub format: Format,
    /// The model that the history was checked against.
    pub model: ModelName,
    /// The verdict and statistics of the check.
    pub report: Report,
    /// The explanation of the violation. This is `None` if there is no violation, the level is not
    /// linearizability, no explanation was requested, or none was found within the separate budget
    /// for explanations.
    pub explanation: Option<Explanation>,
}

/// A file that has been parsed into events, and the model chosen for it.
struct ParsedFile {
    format: Format,
    model: ModelName,
    events: Vec<Event>,
    clients: Clients,
}

impl ParsedFile {
    /// Chooses the model for `file`, and also returns the parts of the file that are not used.
    fn new(mut file: File, options: &FileOptions) -> Result<(Self, Unused), HistoryError> {
        let model = file.select_model(options)?;
        let File { format, events, clients, unused, .. } = file;
        Ok((Self { format, model, events, clients }, unused))
    }
}

/// A file whose events have been paired into operations of its model.
struct PairedFile {
    format: Format,
    model: ModelName,
    clients: Clients,
    paired: PairedEvents,
    decoded: Box<dyn DecodedHistory>,
}

/// The events of a file, ready to be paired into the operations of any model.
struct Decoder<'a> {
    events: &'a mut dyn Iterator<Item = Result<Event, HistoryError>>,
    clients: &'a Clients,
    expected_operations: usize,
}

impl Decoder<'_> {
    /// Decodes the events with `codec`. `model` builds the model from the resulting history.
    fn decode<C: Codec<Model: Model<State: 'static> + 'static> + 'static>(
        self,
        mut codec: C,
        model: impl FnOnce(&History<C::Model>) -> C::Model,
    ) -> Result<(PairedEvents, Box<dyn DecodedHistory>), HistoryError> {
        let mut record = Recorder::new(&mut codec, self.expected_operations);
        let paired = pair_all(&mut record, self.events, &|client| self.clients.name(client))?;

        let history = record.history;
        let model = model(&history);
        Ok((paired, Box::new(TypedHistory::new(codec, model, history))))
    }
}

impl PairedFile {
    fn new(file: ParsedFile) -> Result<Self, HistoryError> {
        let ParsedFile { format, model, events, .. } = &file;
        let is_native = *format == Format::Jsonl && *model == ModelName::Kv;
        let numbered = is_native && recognise::numbered(events);
        Self::with(file, numbered)
    }

    /// Pairs the events into operations. If `numbered` is set, the key-value model uses the file's
    /// numeric keys and values directly instead of treating them as arbitrary names.
    fn with(file: ParsedFile, numbered: bool) -> Result<Self, HistoryError> {
        let ParsedFile { format, model, events, clients } = file;
        let is_native = format == Format::Jsonl;
        let expected_operations = events.len() / 2 + 1;
        let mut events = check_time_order(events.into_iter().map(Ok), is_native);
        let decoder = Decoder { events: &mut events, clients: &clients, expected_operations };

        let (paired, decoded) = match model {
            ModelName::Kv if numbered => decoder.decode(KvCodec, |_| Kv),
            ModelName::Kv => decoder.decode(ListsCodec::default(), |_| Kv),
            ModelName::Register | ModelName::CasRegister => {
                let failure_is_reply = format == Format::JepsenLog;
                let codec = RegisterCodec::new(model == ModelName::CasRegister, failure_is_reply);
                decoder.decode(codec, |_| Kv)
            }
            ModelName::KvString => decoder.decode(StringsCodec, |_| Strings),
            ModelName::Counter => decoder.decode(CounterCodec::new(is_native), |_| Counter),
            ModelName::Set => decoder.decode(SetCodec::new(!is_native), |all| Set::of(all)),
            ModelName::Queue => decoder.decode(QueueCodec::default(), |_| Queue),
            ModelName::Lock => decoder.decode(LockCodec::default(), |_| Lock),
            ModelName::ListAppend => decoder.decode(ListAppendCodec::default(), |_| ListAppend),
            ModelName::RwRegister => {
                decoder.decode(RwRegisterCodec::default(), |all| RwRegister::of(all))
            }
            ModelName::Bank | ModelName::BankOverdrawn => {
                let overdrawn = model == ModelName::BankOverdrawn;
                let bank = |all: &History<Bank>| match Bank::of(all) {
                    bank if overdrawn => bank.with_negative_balances(),
                    bank => bank,
                };
                decoder.decode(BankCodec::default(), bank)
            }
        }?;
        Ok(Self { format, model, clients, paired, decoded })
    }
}

/// Parses `content` as a history file and checks it.
///
/// `stop` is polled during a search, and returning `true` ends the search with an unknown verdict. It
/// is also polled while a large file is read, where `true` causes an error. Use it to impose a time
/// limit.
///
/// # Errors
/// Returns an error if `content` cannot be read as a history. Malformed or ambiguous input is
/// rejected rather than repaired.
///
/// # Examples
///
/// ```
/// use raft_lin::{FileOptions, Verdict, check_file};
///
/// // A stale read: it returns 1 although the write of 2 had already completed.
/// let history = "
///     {:process 0, :type :invoke, :f :write, :value 1}
///     {:process 0, :type :ok, :f :write, :value 1}
///     {:process 0, :type :invoke, :f :write, :value 2}
///     {:process 0, :type :ok, :f :write, :value 2}
///     {:process 1, :type :invoke, :f :read, :value nil}
///     {:process 1, :type :ok, :f :read, :value 1}
/// ";
/// let options = FileOptions::default();
/// let file = check_file(history.as_bytes(), &options, &mut || false).unwrap();
/// assert!(matches!(file.report.verdict, Verdict::Illegal(_)));
/// ```
pub fn check_file(
    content: &[u8],
    options: &FileOptions,
    stop: &mut dyn FnMut() -> bool,
) -> Result<FileReport, HistoryError> {
    let read = ReadOptions::default();
    check_file_as(content, options, &read, stop, &mut || true).map(|answer| answer.file)
}

/// Parses a history of the key-value model from the native JSONL format.
///
/// # Errors
/// Returns an error for the first invalid line. Malformed input is never repaired.
pub fn read_jsonl(text: &str) -> Result<Vec<Operation>, HistoryError> {
    pair(&mut KvCodec, jsonl::events(text, usize::MAX, &[]))
}

/// Converts the history file `content` to the format `to`, and also returns the parts of `content`
/// that were left out. `stop` is polled while a large file is read.
///
/// The output is parsed again and compared with the input, so a successful conversion always
/// describes the same history.
///
/// # Errors
/// Fails if `content` cannot be read as a history within the limits, or if the history cannot be
/// expressed in `to`.
pub fn convert(
    content: &[u8],
    options: &FileOptions,
    read: &ReadOptions,
    to: Format,
    stop: &mut dyn FnMut() -> bool,
) -> Result<(String, Unused), HistoryError> {
    let (file, unused) = File::read(content, options, read, Order::Lines, stop)
        .and_then(|file| ParsedFile::new(file, options))
        .map_err(limits::reported)?;
    Ok((write_verified(file, read, to).map_err(limits::reported)?, unused))
}

fn write_verified(
    mut file: ParsedFile,
    read: &ReadOptions,
    to: Format,
) -> Result<String, HistoryError> {
    fields::number_from_zero(&mut file.events);
    if to == Format::Edn {
        write::retire_after_info(&mut file.events);
    }

    let ParsedFile { format: from, model, ref events, .. } = file;
    let failure_is_reply = from == Format::JepsenLog && model == ModelName::CasRegister;
    let text =
        write::write(to, model, events, from != Format::Jsonl, &|f| failure_is_reply && f == "cas");

    // Plain lists that needed `--whole` in the input still need it in the output.
    let is_whole = read.keyed == Some(false) && events.iter().all(|event| event.key == Datum::Nil);
    let read = ReadOptions { keyed: is_whole.then_some(false), ..ReadOptions::default() };
    let original = summarize(file)?;

    // The input was within the limits, and the output describes the same history.
    let budget = Budget { memory_bytes: u64::MAX, ..Budget::default() };
    let options =
        FileOptions { format: Some(to), model: Some(model), budget, ..Default::default() };
    let unrepresentable = |reason: &str| {
        Err(HistoryError::Format {
            reason: format!(
                "the format {to} cannot represent this history: {reason}; choose another format"
            ),
        })
    };

    let reread = File::read(text.as_bytes(), &options, &read, Order::Lines, &mut || false)
        .and_then(|file| ParsedFile::new(file, &options));
    match reread.and_then(|(file, _)| summarize(file)) {
        Ok(converted) => match write::difference(&original, &converted) {
            None => Ok(text),
            Some(reason) => unrepresentable(&reason),
        },
        Err(reason) => {
            unrepresentable(&format!("reading the converted history fails with \"{reason}\""))
        }
    }
}

/// Returns the history in a format-independent form, for comparing two parses of it.
fn summarize(file: ParsedFile) -> Result<Vec<write::OperationSummary>, HistoryError> {
    // Treat keys and values as arbitrary names even in the native format, so that parses of
    // different formats are comparable.
    let PairedFile { decoded, .. } = PairedFile::with(file, false)?;
    Ok(write::summarize(&decoded.operations(), &|at| decoded.plain(at)))
}
