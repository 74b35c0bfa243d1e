//! Reports: what a campaign did, for people and for tools (`json`).
//!
//! Both are made from the same sums, so they cannot disagree.
//!
//! | file | job |
//! | --- | --- |
//! | `account` | what all of them are made of |
//! | `json`, `read` | `report.json`, written and read again |
//! | `merge` | reports of parts joined into one |
//! | `brief` | the final lines |
//! | `text` | the same as tables |
//! | `junit`, `github` | for CI services |
//! | `rate` | rates and seconds |
//! | `view` | one run as a page |

pub mod account;
#[doc(hidden)]
pub mod brief;
#[doc(hidden)]
pub mod github;
pub mod json;
pub mod junit;
pub mod merge;
#[doc(hidden)]
pub mod rate;
pub mod read;
mod schema;
pub mod text;
#[doc(hidden)]
pub mod view;

#[doc(hidden)]
pub use crate::{files, fuzz::summary, story};
