//! Reports on a fuzz campaign, as text for people and as JSON or XML for tools.
//!
//! All formats are generated from the same data, so they always agree.
//!
//! | module | purpose |
//! | --- | --- |
//! | `account` | the data from which all reports are generated |
//! | `json`, `read` | writing and parsing `report.json` |
//! | `merge` | merging the reports of shards |
//! | `brief` | the short summary |
//! | `text` | the detailed tables |
//! | `junit`, `github` | output for CI services |
//! | `rate` | formatting of rates and durations |
//! | `view` | one run as an HTML page |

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
