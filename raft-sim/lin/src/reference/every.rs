//! Enumerates all small histories of a register.
//!
//! The histories have two clients and two values, with every possible overlap and every possible
//! reply. Operations that are still pending at the end have an unknown outcome. Renaming clients or
//! values changes nothing, so the first of each to appear is fixed.

use super::{Disagreement, Tally, subjects::judge};
use crate::{
    history::Operation,
    models::kv::{Call, Kv, Reply},
};

/// Compares every decision procedure with brute force on all histories of up to `ops_max` reads and
/// writes, with two clients and two values.
///
/// # Errors
/// Returns the first disagreement.
pub fn every_register_history(ops_max: usize) -> Result<Tally, Box<Disagreement>> {
    let mut every = Enumerator { history: Vec::new(), tally: Tally::default() };
    every.extend([None, None], 0, ops_max, 0)?;
    Ok(every.tally)
}

struct Enumerator {
    history: Vec<Operation>,
    tally: Tally,
}

impl Enumerator {
    /// Checks the current history, then recursively extends it with every possible invocation or
    /// return of either client. `values` is the number of distinct values that have appeared.
    fn extend(
        &mut self,
        open: [Option<usize>; 2],
        clock: u64,
        left: usize,
        values: u64,
    ) -> Result<(), Box<Disagreement>> {
        let (legal, _) = judge(Kv, self.history.clone())?;
        self.tally.add(Tally {
            histories: 1,
            illegal: u64::from(!legal),
            unknown: u64::from(open != [None, None]),
        });
        let known = (values + 1).min(2);
        for client in 0..if self.history.is_empty() { 1 } else { 2 } {
            let mut next = open;
            if let Some(position) = next[client].take() {
                let get = matches!(self.history[position].call, Call::Get { .. });
                let answers = if get { known } else { 0 };
                for answer in 0..=answers {
                    let value = (answer > 0).then(|| vec![answer]);
                    let reply = if get { Reply::Value { value } } else { Reply::Done };
                    self.history[position].returned = Some(clock);
                    self.history[position].reply = Some(reply);
                    self.extend(next, clock + 1, left, values.max(answer))?;
                    self.history[position].returned = None;
                    self.history[position].reply = None;
                }
            } else if left > 0 {
                let position = self.history.len();
                next[client] = Some(position);
                for value in 0..=known {
                    let call = match value {
                        0 => Call::Get { key: 0 },
                        value => Call::Put { key: 0, value },
                    };
                    self.history.push(Operation {
                        op: position as u64,
                        client: position as u64,
                        invoked: clock,
                        returned: None,
                        call,
                        reply: None,
                        index: None,
                    });
                    self.extend(next, clock + 1, left - 1, values.max(value))?;
                    self.history.pop();
                }
            }
        }
        Ok(())
    }
}
