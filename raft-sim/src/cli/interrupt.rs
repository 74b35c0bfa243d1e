//! Being stopped politely: the first signal ends a campaign after its report, a later one at once.
//!
//! A signal only sets a flag; whoever loops looks at it between two runs, so a
//! partial report is always whole. `timeout` and process managers send one stop twice, to the
//! process and to its group, so only a signal well after the first ends the process at once.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use signal_hook::consts::{SIGINT, SIGTERM};

use crate::{cli::print, exit::Exit};

/// A flag that SIGINT or SIGTERM raises. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Interrupt {
    signal: Arc<AtomicUsize>,
}

impl Interrupt {
    /// Listens from now on. Where signals cannot be caught, nothing ever raises the flag.
    #[must_use]
    pub fn listen() -> Self {
        let interrupt = Self::default();
        if let Err(error) = raise_on_signals(&interrupt.signal) {
            print::note(&format!(
                "raft-sim: cannot install signal handlers, so an interrupt will not write a \
                 partial report: {error}"
            ));
        }
        interrupt
    }

    /// Which exit code the signal asks for, if one came.
    #[must_use]
    pub fn exit(&self) -> Option<Exit> {
        exit_of(self.signal.load(Ordering::Relaxed))
    }

    /// Whether a signal came.
    #[must_use]
    pub fn raised(&self) -> bool {
        self.exit().is_some()
    }
}

const fn exit_of(signal: usize) -> Option<Exit> {
    match signal {
        signal if signal == SIGINT as usize => Some(Exit::Interrupted),
        signal if signal == SIGTERM as usize => Some(Exit::Terminated),
        _ => None,
    }
}

/// Ends children and process at the first signal, for commands that do not [`Interrupt::listen`].
pub(super) fn exit_on_first_signal() {
    #[cfg(unix)]
    if let Ok(mut signals) = signal_hook::iterator::Signals::new([SIGINT, SIGTERM]) {
        let wait = move || {
            let signal = signals.forever().next().and_then(|signal| usize::try_from(signal).ok());
            crate::pipe::end_all();
            std::process::exit(signal.and_then(exit_of).map_or(130, |exit| i32::from(exit.code())))
        };
        #[expect(clippy::disallowed_methods, reason = "waits for a signal, outside any run")]
        drop(std::thread::spawn(wait));
    }
}

/// Raises the flag at the first signal and ends the process at a later one: whoever asks again
/// does not want to wait for a run that does not end.
#[cfg(unix)]
fn raise_on_signals(flag: &Arc<AtomicUsize>) -> std::io::Result<()> {
    use std::time::Duration;

    use crate::cli::progress::Stopwatch;

    /// A signal this soon after the first is the same stop, told twice.
    const DUPLICATE_WINDOW: Duration = Duration::from_millis(300);

    let mut signals = signal_hook::iterator::Signals::new([SIGINT, SIGTERM])?;
    let flag = flag.clone();
    let wait = move || {
        let mut first: Option<Stopwatch> = None;
        for signal in signals.forever().filter_map(|signal| usize::try_from(signal).ok()) {
            match &first {
                None => {
                    flag.store(signal, Ordering::Relaxed);
                    first = Some(Stopwatch::start());
                }
                Some(watch) if watch.elapsed() < DUPLICATE_WINDOW => {}
                Some(_) => {
                    crate::pipe::end_all();
                    std::process::exit(exit_of(signal).map_or(130, |exit| i32::from(exit.code())))
                }
            }
        }
    };
    #[expect(clippy::disallowed_methods, reason = "waits for signals, outside any run")]
    let _listener = std::thread::spawn(wait);
    Ok(())
}

/// The same where signals cannot be waited for: the second one ends the process.
#[cfg(not(unix))]
fn raise_on_signals(flag: &Arc<AtomicUsize>) -> std::io::Result<()> {
    use std::sync::atomic::AtomicBool;

    let again = Arc::new(AtomicBool::new(false));
    for (signal, exit) in [(SIGINT, Exit::Interrupted), (SIGTERM, Exit::Terminated)] {
        signal_hook::flag::register_conditional_shutdown(
            signal,
            exit.code().into(),
            again.clone(),
        )?;
        signal_hook::flag::register(signal, again.clone())?;
        signal_hook::flag::register_usize(signal, flag.clone(), signal as usize)?;
    }
    Ok(())
}
