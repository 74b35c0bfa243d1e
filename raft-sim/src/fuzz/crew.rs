//! Threads over numbered runs, of which any may never end.
//!
//! Results are handed back in order. Whoever hangs keeps its thread, its processor and its memory for
//! good, so not much is done after that: as many runs as other threads may have made by then, always the
//! same ones. A campaign that is stopped tells what hangs at that moment.

use core::{ops::ControlFlow, time::Duration};
use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
};

use super::{
    guard::Crash,
    inbox::{Deserted, Inbox},
    watched::{LOOK, PATIENCE, Stillness, spawn},
};
use crate::{
    collections::OrderedMap,
    world::observe::{self, Place},
};

/// Runs that may be made ahead of the oldest one that is not over, for each thread.
const AHEAD: u64 = 64;
/// Runs that are still made after one that hangs, unless another does.
const AFTER_HANG: u64 = AHEAD;
/// How often whoever stops a campaign looks up: runs that do not hang are seen to move at once.
const LAST_LOOK: Duration = Duration::from_millis(10);
/// Such looks without any progress after which a run hangs.
const LAST_PATIENCE: u32 = 200;

/// What came of a piece of work.
pub(super) enum Came<T> {
    /// Its number and its result.
    Result(u64, T),
    /// It hangs.
    Hangs(u64, Crash),
    /// Nothing yet.
    Nothing,
}

/// Why nothing more is wanted.
pub(super) enum Over {
    /// All is there that was looked for.
    Enough,
    /// Somebody asked to stop, or the time is over.
    Stopped,
}

struct Desk {
    next: u64,
    taken: u64,
    /// The number after the last.
    end: Option<u64>,
    /// What each thread works at.
    at: Vec<Option<(u64, Arc<Place>)>>,
}

/// Does `work(0)`, `work(1)`, … below `count` on `jobs` threads and gives the results to `take` in that
/// order, until it breaks or the numbers end. `take` is also asked ten times a second while nothing
/// comes. After it was stopped it still gets what hangs, and what was done beside that.
pub(super) fn in_order<T: Send + 'static>(
    jobs: usize,
    count: Option<u64>,
    work: Arc<dyn Fn(u64) -> T + Send + Sync>,
    take: &mut dyn FnMut(Came<T>) -> ControlFlow<Over>,
) {
    let jobs = jobs.max(1);
    let desk = Arc::new(Mutex::new(Desk { next: 0, taken: 0, end: count, at: Vec::new() }));
    let results = Inbox::new();
    let hire = || {
        let (results, desk, work) = (results.clone(), desk.clone(), work.clone());
        let worker = lock(&desk).add();
        spawn(move || {
            while let Some(number) = draw(&desk, worker, AHEAD * jobs as u64) {
                let result = work(number);
                lock(&desk).at[worker] = None;
                results.put((number, result));
            }
        });
    };
    (0..jobs).for_each(|_| hire());
    let mut early = OrderedMap::new();
    let mut eyes = Eyes::default();
    let mut due = 0;
    let mut hung = false;
    while lock(&desk).end.is_none_or(|end| due < end) {
        let came = match early.remove(&due) {
            Some(result) => Came::Result(due, result),
            None => match results.take(LOOK) {
                Ok(Some((number, result))) => {
                    early.insert(number, result);
                    if number == due {
                        continue;
                    }
                    Came::Nothing
                }
                Ok(None) => match eyes.look(&desk, due) {
                    Some(crash) => Came::Hangs(due, crash),
                    None => Came::Nothing,
                },
                Err(Deserted) => break,
            },
        };
        let (is_over, hangs) = (!matches!(came, Came::Nothing), matches!(came, Came::Hangs(..)));
        let flow = take(came);
        due += u64::from(is_over);
        lock(&desk).taken = due;
        if hangs && flow.is_continue() {
            lock(&desk).end_by(due + if hung { 0 } else { AFTER_HANG });
            hung = true;
            hire();
        }
        if let ControlFlow::Break(why) = flow {
            // Threads end by themselves as soon as they see it, but for those that hang.
            lock(&desk).end_by(0);
            if matches!(why, Over::Stopped) {
                let hanging = hanging(&desk, due);
                while let Ok(Some((number, result))) = results.take(Duration::ZERO) {
                    early.insert(number, result);
                }
                wind_up(&hanging, early, take);
            }
            return;
        }
    }
}

/// Gives what hangs at the end to `take`, and if anything does also the results `beside`, in order.
fn wind_up<T>(
    hanging: &[(u64, Crash)],
    beside: OrderedMap<u64, T>,
    take: &mut dyn FnMut(Came<T>) -> ControlFlow<Over>,
) {
    if hanging.is_empty() {
        return;
    }
    let results = beside.into_iter().map(|(number, result)| (number, Came::Result(number, result)));
    let mut all: OrderedMap<u64, Came<T>> = results.collect();
    let hangs = |(number, crash): &(u64, Crash)| (*number, Came::Hangs(*number, crash.clone()));
    all.extend(hanging.iter().map(hangs));
    for came in all.into_values() {
        // It has said already that this is the end.
        let _: ControlFlow<Over> = take(came);
    }
}

/// The runs from `due` on that stand still, though nobody waits for them any more.
fn hanging(desk: &Mutex<Desk>, due: u64) -> Vec<(u64, Crash)> {
    let under_way =
        lock(desk).at.clone().into_iter().flatten().filter(|(number, _)| *number >= due);
    let mut under_way: Vec<_> =
        under_way.map(|(number, place)| (number, place, Stillness::default())).collect();
    for looks in 0..=LAST_PATIENCE {
        under_way.retain_mut(|(_, place, still)| still.look(place) >= looks);
        if under_way.is_empty() {
            break;
        }
        thread::park_timeout(LAST_LOOK);
    }
    let hangs =
        |(number, _, still): (u64, _, Stillness)| (number, still.hangs(LAST_LOOK * LAST_PATIENCE));
    under_way.into_iter().map(hangs).collect()
}

/// Counts for each thread how long it stands still.
#[derive(Default)]
struct Eyes {
    threads: Vec<Stillness>,
}

impl Eyes {
    /// Looks at all threads; what the run that is `due` hangs in, if it does.
    fn look(&mut self, desk: &Mutex<Desk>, due: u64) -> Option<Crash> {
        let at = lock(desk).at.clone();
        self.threads.resize_with(at.len(), Stillness::default);
        let mut found = None;
        for (at, still) in at.iter().zip(&mut self.threads) {
            let Some((number, place)) = at else { continue };
            if still.look(place) >= PATIENCE && *number == due {
                found = Some(still.hangs(LOOK * PATIENCE));
            }
        }
        found
    }
}

impl Desk {
    /// A place for another thread.
    fn add(&mut self) -> usize {
        self.at.push(None);
        self.at.len() - 1
    }

    /// No piece of work from `number` on is begun any more.
    fn end_by(&mut self, number: u64) {
        self.end = Some(self.end.map_or(number, |end| end.min(number)));
    }
}

/// The next piece of work. Whoever is too far ahead waits, so that nothing piles up behind a slow one.
fn draw(desk: &Mutex<Desk>, worker: usize, window: u64) -> Option<u64> {
    loop {
        let mut desk = lock(desk);
        if desk.end.is_some_and(|end| desk.next >= end) {
            return None;
        }
        if desk.next < desk.taken + window {
            desk.next += 1;
            let number = desk.next - 1;
            desk.at[worker] = Some((number, observe::place()));
            return Some(number);
        }
        drop(desk);
        thread::park_timeout(LOOK / 10);
    }
}

fn lock(desk: &Mutex<Desk>) -> MutexGuard<'_, Desk> {
    desk.lock().unwrap_or_else(PoisonError::into_inner)
}
