//! Keeps a client with [`Access::Client`](crate::Access) from administering the cluster.

use bytes::BytesMut;
use raft_core::client::{
    Answer, Never,
    protocol::{Frame, Operate, Operated},
};

use crate::{
    engine::{
        network::{
            Failure,
            frame::{self, Control, UntypedFrame, kind, request_head, variant},
            routed::{ROUTE_BYTES, Route},
        },
        settings::FrameTest,
    },
    request::command::{CatalogueCommand, Command, CommandReply},
};

/// Returns whether `frame` asks for a change of membership or settings.
pub(in crate::engine::host) fn is_change(frame: &[u8]) -> bool {
    matches!(request_head(frame), Some((_, variant::CHANGE, _)))
}

/// Lists the requests that are allowed, so that any new kind is administrative by default.
fn is_for_all(frame: &[u8]) -> bool {
    match (frame::split(frame), request_head(frame)) {
        (_, Some((_, variant::WRITE, write))) => {
            matches!(
                postcard::from_bytes(write),
                Ok(..=variant::CLOSE | variant::CLOSE_OWN | variant::BATCH | variant::KEYED)
            )
        }
        (_, Some((_, request, _))) => variant::READS.contains(&request),
        ((Some(kind::OPERATE), body), _) => {
            let operation = postcard::from_bytes::<(u64, Operate)>(body);
            matches!(operation, Ok((_, Operate::Status | Operate::Disk(_))))
        }
        ((Some(kind::CONTROL), body), _) => {
            matches!(Control::decode(body), Some(Control::Command(_, Command::Status)))
        }
        _ => false,
    }
}

/// Returns the response that rejects the request `frame`, or `None` if it is not a request.
fn rejection(frame: &[u8]) -> Option<Vec<u8>> {
    let reason = || Never::Forbidden.to_string();
    let response: UntypedFrame = match frame::split(frame) {
        (Some(kind::CONTROL), body) => {
            let Control::Command(number, _) = Control::decode(body)? else { return None };
            return Some(Control::Reply(number, CommandReply::Declined(reason())).encode());
        }
        (Some(kind::OPERATE), body) => {
            Frame::Operated(postcard::from_bytes(body).ok()?, Operated::Refused(reason()).into())
        }
        _ => Frame::Answer(frame::tag(frame, kind::ASK)?, Answer::Never(Never::Forbidden).into()),
    };
    response.encode(usize::MAX).ok()
}

pub(in crate::engine::host) struct AccessControl {
    /// The application's own test for administrative requests to the main group.
    is_administrative: Option<FrameTest>,
}

impl AccessControl {
    pub(in crate::engine::host) const fn new(is_administrative: Option<FrameTest>) -> Self {
        Self { is_administrative }
    }

    /// Returns whether every client may send `frame`, which `is_routed` if it is for a named group.
    pub(in crate::engine::host) fn is_for_all(&self, frame: &[u8], is_routed: bool) -> bool {
        if is_routed {
            return frame.get(ROUTE_BYTES..).is_some_and(is_for_all);
        }
        is_for_all(frame) && !self.is_administrative.as_ref().is_some_and(|test| test(frame))
    }
}

/// Returns whether every client may send `command`.
pub(in crate::engine::host) const fn is_public(command: &Command) -> bool {
    matches!(
        command,
        Command::Status
            | Command::ImplicitOwner
            | Command::HasOpened(_)
            | Command::Catalogue(CatalogueCommand::List(_) | CatalogueCommand::Find(_))
    )
}

/// Returns the response to an administrative request from a client that may not make it.
pub(in crate::engine::host) fn forbid(mut frame: BytesMut) -> Result<Vec<u8>, Failure> {
    let route = Route::take(&mut frame);
    let response = rejection(&frame)
        .ok_or_else(|| Failure::garbage("a client sent a frame that is not a request"))?;
    Ok(route.map(|route| route.wrap(&response)).unwrap_or(response))
}

#[cfg(test)]
mod tests {
    use raft_core::client::{CallId, Request, Tag};

    use super::*;

    #[test]
    fn an_unusual_encoding_does_not_hide_a_change() {
        let tag = Tag { call: CallId(1), attempt: 1 };
        let members = UntypedFrame::Ask(tag, Request::Members.into()).encode(99).unwrap();
        assert!(is_for_all(&members));

        let (_, head) = members.split_last().unwrap();
        // A varint may have needless bytes, in the variant of a request or a write, or in the kind.
        assert!(!is_for_all(&[head, &[0x84, 0]].concat()));
        assert!(!is_for_all(&[head, &[0x80, 0, 0x85, 0]].concat()));
        assert!(!is_for_all(&[&[0x84], &members[1..]].concat()));
    }
}
