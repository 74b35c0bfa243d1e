//! The material for explanations: the [`evidence`] that a traced run records, the [`words`] for
//! faults and requests, and the descriptions of the [`rules`]. The package `raft-sim` makes the stories.

pub mod evidence;
pub mod rules;
pub mod words;
