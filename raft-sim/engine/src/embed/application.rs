//! The further interface of a driver that brings its own application and clients, as the system
//! `layer` does.
//!
//! The clients of such a driver retry, so only its state machine knows which commands of the log run.
//! In return, the driver injects the faults that a [`Host`] cannot, and may have witnesses.

use core::{fmt::Display, future::poll_fn};

use bytes::Bytes;
use raft_core::LogIndex;

use super::{Host, state::Deed};
use crate::{
    oracle::{Check, Rule, coverage::Point},
    schedule::{Operation, strike::Hanging},
    units::Ns,
};

/// The part of an application that outlives its processes.
pub(crate) trait Application {
    /// Checks the goals that the application must reach after the faults are healed.
    fn check_goals(&self) -> Check;
}

/// A fault that a process must inject into itself.
pub(crate) enum Order {
    /// Pass this request of the operator to the node. It changes no members.
    Operate(Operation),
    /// Replace the next write with a command on which every state machine fails, and skip that.
    Poison,
    /// Make this state machine alone fail at its next command.
    BreakMachine,
    Hang(Hanging, Ns),
    /// End the effects of all orders, including those to earlier processes.
    Heal,
}

/// Something that only the application can observe.
pub(crate) enum Report {
    /// The state machine has executed a client's `command`.
    Ran {
        index: LogIndex,
        command: Bytes,
    },
    Checked(Rule, Check),
    Met(Point),
    /// An event of the sessions, which a trace quotes. It is only worded if the run records one.
    Note(Box<dyn Display + Send>),
}

impl Host {
    /// Waits for an order. Dropping the future loses no order.
    pub(crate) async fn order(&self) -> Order {
        poll_fn(|context| self.state().orders.poll(context)).await
    }

    pub(crate) fn report(&self, report: Report) {
        self.state().record(Deed::Reported(report));
    }
}
