//! The vocabulary of explanations: the [`words`] for faults and the descriptions of the [`rules`].
//!
//! Nothing in this package uses it. It is here because only this package can match the enums of rules and
//! faults exhaustively, so that a new variant without words does not compile.

pub mod rules;
pub mod words;
