//! Generates the plan, the client operations and the faults of a run from its seed.
//!
//! # A seed token keeps its meaning
//!
//! A token such as `rs1:harsh:00c0ffee` generates the same plan, operations and faults in every
//! release. The test `seed_tokens` pins them for every profile. Do not change a weight, a range or
//! the order of samples in this directory, and do not add a fault to an existing profile.
//!
//! # Adding a kind of fault
//!
//! 1. Add a variant to [`Fault`](super::Fault) or [`Operation`](super::Operation), and its name to
//!    `KINDS`. Both enums are `non_exhaustive`, but their existing variants cannot gain fields. If
//!    the variant names nodes, list them in `target.rs`, so that it can name the leader.
//! 2. Add an [`AxisId`](super::plan::AxisId) to the list `added` in `axis.rs`.
//! 3. Add its settings to [`PlanExtension`](super::plan::PlanExtension), and sample them in
//!    `swarm::sample_extension` from a new [`Purpose`](crate::random::stream::Purpose). The axis and
//!    the setting named `example` show each place. The world reads the settings with
//!    [`Schedule::plan_extension`](super::Schedule::plan_extension).
//! 4. Generate the faults in [`swarm::extended_schedule`] from another new `Purpose`, and only if
//!    the axis is on.
//! 5. Switch the axis on in a new [`swarm::ProfileId`], and add that profile to `seed_tokens`.
//!
//! Each profile belongs to one generator, whose number is in its tokens. The profiles of `rs2` mix the
//! broad plans of `rs1` with the focused plans of `theme.rs`.

mod admission;
mod biases;
pub(crate) mod driver;
mod episodes;
mod focus;
mod harsh;
mod injection;
mod operate;
mod ops;
mod partition;
mod profile;
pub(crate) mod quiet;
mod runtime;
pub mod swarm;
pub(crate) mod theme;
pub(super) mod timed;
mod upgrade;
