//! The state that belongs to each role (thesis Fig. 3.3, and §9.6 for the pre-candidate).

pub(crate) mod answer;
pub(crate) mod clock;
pub(crate) mod election;
pub(crate) mod heard;
pub(crate) mod notice;
pub(crate) mod promise;
pub(crate) mod rivalry;
pub(crate) mod rounds;
pub(crate) mod state;
pub(crate) mod transfer;
