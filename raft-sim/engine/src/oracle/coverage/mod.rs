//! Coverage points: hard-to-reach states that a fuzz campaign must reach to be meaningful.
//!
//! For example, a campaign in which no vote was ever split has not tested split votes, however many
//! of its runs were clean. Each coverage point is a state that some bug needs. A campaign counts
//! the runs that reached each point, and is vacuous if a reachable point was hit too rarely.

mod purpose;
mod reach;
mod requests;
mod runtime;
mod tally;
mod watch;

#[doc(hidden)]
pub use purpose::Purpose;
pub use reach::Asks;
pub use tally::{GATE_RUNS, Gap, Tally, Unit};
pub(super) use watch::Coverage;

#[doc(hidden)]
pub use crate::point::POINTS;
pub use crate::point::Point;
