//! The wire format.

pub(crate) mod format;
pub(crate) mod golden;
pub(crate) mod retention;
pub(crate) mod values;
