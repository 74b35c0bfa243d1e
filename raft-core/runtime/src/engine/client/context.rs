//! The shared state that the parts of a client need in order to send a request.

use std::time::Duration;

use raft_core::{
    Instant, NodeId,
    client::{self, Never, Tag, protocol::Frame},
    rsm::Refusal,
};
use serde::Serialize;

use super::{
    links::{Links, Origin, Sender},
    rejection::Rejection,
};
use crate::{
    Error,
    engine::{
        Decision,
        network::{Network, routed::Route},
    },
    request::call::Timeout,
};

pub(super) struct Context<'a> {
    pub(super) now: Instant,
    pub(super) links: &'a mut Links,
    pub(super) network: &'a mut Network,
    /// The address of a named group.
    pub(super) route: Option<Route>,
    pub(super) call_timeout: Duration,
    /// The server that is most likely the leader.
    pub(super) leader: Option<NodeId>,
    pub(super) rejection: Rejection,
}

impl Context<'_> {
    pub(super) fn deadline(&self, timeout: Timeout) -> Instant {
        timeout.deadline(self.now, self.call_timeout)
    }

    /// Encodes and sends a request, or returns the reason why the server `to` could never accept it.
    pub(super) fn send<C: Serialize, Q: Serialize>(
        &mut self,
        to: NodeId,
        tag: Tag,
        request: client::Request<C, Q>,
    ) -> Result<(), Never> {
        let bytes_max = self.links.frame_bytes_max(to);
        let frame = Frame::<C, Q, (), ()>::Ask(tag, Box::new(request)).encode(bytes_max);
        let frame = frame.map_err(|error| match error {
            client::protocol::Garbage::TooLong(_) => Never::TooLarge { max: bytes_max as u64 },
            _ => Never::Unwritable,
        })?;
        self.send_frame(to, Sender::Call(tag), frame);
        Ok(())
    }

    pub(super) fn send_frame(&mut self, to: NodeId, sender: Sender, mut frame: Vec<u8>) {
        if let Some(route) = self.route {
            frame = route.wrap(&frame);
        }
        self.links.send(self.now, self.network, to, Origin { route: self.route, sender }, frame);
    }

    pub(super) fn decide(&mut self, decision: &Decision) {
        self.links.decisions.add(None, decision);
    }

    pub(super) fn timed_out(&self) -> Error {
        Error::TimedOut(self.diagnosis())
    }

    /// Describes the most likely reason why a request has not completed.
    pub(super) fn diagnosis(&self) -> String {
        if !self.links.is_connected() {
            return self.links.diagnosis();
        }

        match (self.rejection.describe(|node| self.links.reaches(node)), self.route) {
            (Some(cause), _) => cause.into(),
            (None, Some(_)) => {
                "no leader responded; check the group's name, and that its members are running and \
                 have opened it"
                    .into()
            }
            (None, None) => self.links.diagnosis(),
        }
    }

    /// Converts the failure of a request into the error for its caller.
    pub(super) fn error(&self, failure: client::Failure) -> Error {
        match failure {
            client::Failure::TimedOut | client::Failure::AllFailed(_) => self.timed_out(),
            // The leader's own handle gets this result through the log.
            client::Failure::Never(Never::Malformed) => Error::Refused(Refusal::Malformed),
            client::Failure::Never(never) => Error::Rejected(never),
            client::Failure::QueueFull => Error::Overloaded,
            _ => Error::Unknown(self.diagnosis()),
        }
    }
}
