//! The state machines that the tests of several modules share.

mod hooked;
pub(crate) mod ledger;
pub(crate) mod texts;

pub(crate) use self::hooked::Hooked;
