//! Membership changes, learners and witnesses.

pub(crate) mod becoming_witness;
pub(crate) mod changes;
mod former_witness;
pub(crate) mod joint;
mod new_voters;
pub(crate) mod removal;
pub(crate) mod returning;
mod voter_without_data;
pub(crate) mod witness;
