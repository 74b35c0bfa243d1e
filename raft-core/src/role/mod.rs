//! The state that belongs to each role (thesis Fig. 3.3, and §9.6 for the pre-candidate).

pub(crate) mod answer;
pub(crate) mod clock;
pub(crate) mod heard;
pub(crate) mod state;
pub(crate) mod transfer;
