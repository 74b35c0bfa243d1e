//! Runs a fuzz harness on many generated inputs and collects statistics.
//!
//! Inputs are numbered, so ranges of them can run independently and their statistics can be added
//! up. A fuzz campaign is reported as vacuous if too few inputs passed the first validation step,
//! because it has then tested almost nothing.

use std::{
    any::Any,
    collections::BTreeMap,
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
};

use raft_core::Role;

use super::{
    boot::fuzz_boot,
    mutate,
    steps::{Tally, fuzz_steps},
    wire::{Reached, fuzz_wire},
};

/// The fuzz harness to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Decode frames and records with [`fuzz_wire`].
    Wire,
    /// Boot a node from arbitrary disk contents with [`fuzz_boot`].
    Boot,
    /// Run a sequence of hostile inputs against a cluster with [`fuzz_steps`].
    Steps,
}

/// The maximum length of an input in `boot` mode, in bytes.
const BOOT_BYTES_MAX: usize = 160;
/// The maximum length of an input in `steps` mode, in bytes.
const STEPS_BYTES_MAX: usize = 1_600;
/// The length that shorter inputs count as when memory use is compared with input length.
const MEMORY_BASE_BYTES_MIN: u64 = 64;

impl Mode {
    /// Returns the mode called `name` (`wire`, `boot` or `steps`), or `None` for any other name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "wire" => Some(Self::Wire),
            "boot" => Some(Self::Boot),
            "steps" => Some(Self::Steps),
            _ => None,
        }
    }

    /// Generates input `number` for `seed`. The same arguments always yield the same bytes.
    #[must_use]
    pub fn input(self, seed: u64, number: u64) -> Vec<u8> {
        match self {
            Self::Wire => mutate::wire_input(seed, number),
            Self::Boot => mutate::choices(seed, number, BOOT_BYTES_MAX),
            Self::Steps => mutate::choices(seed, number, STEPS_BYTES_MAX),
        }
    }
}

/// An input that made a harness panic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    /// The number of the input within its seed.
    pub number: u64,
    /// The bytes of the input.
    pub input: Vec<u8>,
    /// The panic message.
    pub what: String,
}

/// Statistics for a range of fuzz inputs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The number of inputs that were run.
    pub inputs: u64,
    /// The number of inputs that passed the first validation step: the frame was intact (`wire`),
    /// the node booted (`boot`), or a leader was elected (`steps`).
    pub past: u64,
    /// The number of inputs that were fully processed: the frame decoded (`wire`), the node booted
    /// (`boot`), or an entry was emitted for apply (`steps`).
    pub meant: u64,
    /// The number of envelopes that were decoded.
    pub envelopes: u64,
    /// The number of rejected inputs for each kind of error. The map is empty in `steps` mode.
    pub errors: BTreeMap<String, u64>,
    /// The counters of `steps` mode, summed over all inputs.
    pub tally: Tally,
    /// The highest peak allocation for any input in `wire` mode, as a percentage of the input's
    /// length. Inputs shorter than 64 bytes count as 64 bytes.
    pub memory_percent: u64,
    /// The first input that caused a failure, if any.
    pub broken: Option<Broken>,
}

impl Figures {
    /// Adds the statistics of a later range of inputs. The earliest failure is kept.
    pub fn add(&mut self, later: Self) {
        self.inputs += later.inputs;
        self.past += later.past;
        self.meant += later.meant;
        self.envelopes += later.envelopes;
        for (error, count) in later.errors {
            *self.errors.entry(error).or_default() += count;
        }
        self.tally = self.tally.and(later.tally);
        self.memory_percent = self.memory_percent.max(later.memory_percent);
        if self.broken.is_none() {
            self.broken = later.broken;
        }
    }

    /// Returns `part` as a percentage of the number of inputs, or 0 if there were no inputs.
    #[must_use]
    pub fn percent(&self, part: u64) -> u64 {
        (part * 100).checked_div(self.inputs).unwrap_or(0)
    }

    /// Returns whether too few inputs passed the first validation step for the run to be
    /// meaningful: less than 5 % in `boot` mode, or less than 30 % in the other modes.
    #[must_use]
    pub fn is_vacuous(&self, mode: Mode) -> bool {
        let percent_min = match mode {
            Mode::Wire | Mode::Steps => 30,
            Mode::Boot => 5,
        };
        self.percent(self.past) < percent_min
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "inputs {}", self.inputs)?;
        writeln!(
            f,
            "inputs that passed the first check {} ({}%)",
            self.past,
            self.percent(self.past)
        )?;
        writeln!(
            f,
            "inputs that decoded, booted or applied {} ({}%)",
            self.meant,
            self.percent(self.meant)
        )?;

        if self.envelopes > 0 {
            writeln!(f, "envelopes {}", self.envelopes)?;
        }
        if self.tally.steps > 0 {
            let Tally { steps, refused, by_role, restarts, halts, applied } = self.tally;
            writeln!(f, "steps {steps}, rejected {refused}, restarts {restarts}, halts {halts}")?;
            writeln!(f, "entries emitted for apply {applied}")?;
            let [follower, pre, candidate, leader] = by_role;
            writeln!(
                f,
                "steps as follower {follower}, pre-candidate {pre}, candidate {candidate}, leader \
                 {leader}"
            )?;
        }

        if self.memory_percent > 0 {
            let whole = self.memory_percent / 100;
            let hundredths = self.memory_percent % 100;
            writeln!(f, "peak memory {whole}.{hundredths:02} times the input length")?;
        }

        writeln!(f, "distinct errors {}", self.errors.len())?;
        for (error, count) in &self.errors {
            writeln!(f, "  {count:>12} {error}")?;
        }
        Ok(())
    }
}

/// Formats `error` with every number replaced by `#`, so that errors of the same kind are counted
/// together.
fn kind_of(error: &(dyn fmt::Debug + '_)) -> String {
    let text = format!("{error:?}");
    let mut out = String::with_capacity(text.len());
    let mut in_number = false;
    for c in text.chars() {
        if !c.is_ascii_digit() {
            out.push(c);
        } else if !in_number {
            out.push('#');
        }
        in_number = c.is_ascii_digit();
    }
    out
}

/// Runs one input and returns its statistics. `measure` must call the closure that it is passed and
/// return the closure's peak allocation in bytes.
fn run_one(mode: Mode, input: &[u8], measure: impl FnOnce(&mut dyn FnMut()) -> u64) -> Figures {
    let mut figures = Figures { inputs: 1, ..Figures::default() };
    match mode {
        Mode::Wire => {
            let mut reached = None;
            let bytes = measure(&mut || reached = Some(fuzz_wire(input)));
            let input_bytes = (input.len() as u64).max(MEMORY_BASE_BYTES_MIN);
            figures.memory_percent = bytes.saturating_mul(100) / input_bytes;

            match reached {
                Some(Reached::Decoded { envelopes }) => {
                    figures.past = 1;
                    figures.meant = 1;
                    figures.envelopes = envelopes as u64;
                }
                Some(refused @ Reached::Refused(error)) => {
                    if refused.past_frame() {
                        figures.past = 1;
                    }
                    figures.errors.insert(kind_of(&error), 1);
                }
                None => {}
            }
        }
        Mode::Boot => match fuzz_boot(input) {
            None => {
                figures.past = 1;
                figures.meant = 1;
            }
            Some(error) => {
                figures.errors.insert(kind_of(&error), 1);
            }
        },
        Mode::Steps => {
            figures.tally = fuzz_steps(input);
            if figures.tally.by_role[Role::Leader as usize] > 0 {
                figures.past = 1;
            }
            if figures.tally.applied > 0 {
                figures.meant = 1;
            }
        }
    }
    figures
}

/// Runs the inputs numbered `from..to` of `seed`, stopping at the first failure. `measure` must
/// call the closure that it is passed and return the closure's peak allocation in bytes.
pub fn run(
    mode: Mode,
    seed: u64,
    from: u64,
    to: u64,
    measure: impl Fn(&mut dyn FnMut()) -> u64,
) -> Figures {
    let mut figures = Figures::default();
    for number in from..to {
        let input = mode.input(seed, number);
        match catch_unwind(AssertUnwindSafe(|| run_one(mode, &input, &measure))) {
            Ok(more) => figures.add(more),
            Err(panic) => {
                figures.inputs += 1;
                figures.broken =
                    Some(Broken { number, input, what: panic_message(panic.as_ref()) });
                break;
            }
        }
    }
    figures
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("a panic without a message")
        .to_owned()
}
