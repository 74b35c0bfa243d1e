//! Reports on a fuzz campaign, as text for people and as JSON or XML for tools.
//!
//! All formats are generated from the same data, so they always agree.
//!
//! | module | purpose |
//! | --- | --- |
//! | `campaign` | the [`Report`] from which all formats are generated |
//! | `json` | its form in `report.json` |
//! | `merge` | merging the reports of shards |
//! | `brief` | the short summary |
//! | `text` | the detailed tables |
//! | `junit`, `github` | output for CI services |
//! | `rate` | formatting of rates and durations |
//! | `view` | one run as an HTML page |

#[doc(hidden)]
pub mod brief;
mod campaign;
#[doc(hidden)]
pub mod github;
pub mod json;
pub mod junit;
pub mod merge;
#[doc(hidden)]
pub mod rate;
pub mod text;
#[doc(hidden)]
pub mod view;

pub use campaign::{Asked, Parts, Report, Subject};
