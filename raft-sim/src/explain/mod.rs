//! Explanations of runs. A traced run records [`evidence`], which [`story`] turns into sentences.

pub mod story;

pub(crate) use raft_sim_engine::evidence;
