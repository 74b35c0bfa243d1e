//! Generates the plan, the client operations and the faults of a run from its seed.
//!
//! # A seed belongs to its release
//!
//! The test `seed_tokens` pins the plan, the operations and the faults that each profile generates.
//! Many other tests name a seed, so keep the weights, the ranges and the order of samples in this
//! directory unless a change is worth finding new seeds.
//!
//! # Adding a kind of fault
//!
//! 1. Add a variant to [`Fault`](super::Fault) or [`Operation`](super::Operation), and its name to
//!    `KINDS`. If the variant names nodes, list them in `target.rs`, so that it can name the leader.
//! 2. Add an [`AxisId`](super::plan::AxisId) in `axis.rs`.
//! 3. Add its settings to [`Plan`](super::plan::Plan) with defaults that switch it off, so that stored
//!    schedules keep their runs. List them in `Plan::with_all_fields`, and sample them from a new
//!    [`Purpose`](crate::random::stream::Purpose).
//! 4. Generate the faults in [`swarm::schedule`] from another new `Purpose`, and only if the axis is
//!    on.
//! 5. Switch the axis on in a [`swarm::ProfileId`], and name that profile in the changelog.
//!
//! Each profile belongs to one generator, whose number is in its tokens. The profiles of `rs2` mix the
//! broad plans of `rs1` with the focused plans of `theme.rs`.

mod admission;
mod biases;
#[doc(hidden)]
pub mod driver;
mod embed;
mod episodes;
mod focus;
mod harsh;
mod injection;
mod operate;
mod ops;
mod partition;
mod profile;
#[doc(hidden)]
pub mod quiet;
mod runtime;
pub mod swarm;
pub(crate) mod theme;
pub(super) mod timed;
mod upgrade;
