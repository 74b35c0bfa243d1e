//! The frames for named groups. `docs/reference/client-protocol.md` specifies them.

use bytes::{Buf, Bytes, BytesMut};
use raft_core::{ClusterId, GroupId, Incarnation, LogIndex, LogPosition};
use serde::{Deserialize, Serialize};

use super::frame::{self, Acknowledged, HEADER_BYTES, Seat, kind, write_frame};

/// The number of bytes by which a [`Route`] lengthens the body of a frame.
pub(in crate::engine) const ROUTE_BYTES: usize = 16 + HEADER_BYTES;

/// The address of a frame that belongs to a named group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) struct Route {
    pub(in crate::engine) group: GroupId,
    /// The client's number for the handle that sends a request. The response repeats it. A frame of a
    /// snapshot transfer has 0.
    pub(in crate::engine) channel: u64,
}

impl Route {
    /// Returns a frame that carries `inner` to this address.
    pub(in crate::engine) fn wrap(self, inner: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(ROUTE_BYTES + inner.len());
        write_frame(&mut out, kind::ROUTED, |out| {
            out.extend_from_slice(&self.group.0.to_le_bytes());
            out.extend_from_slice(&self.channel.to_le_bytes());
            out.extend_from_slice(inner);
            true
        });
        out
    }

    /// Returns the address of `frame`, if it has one, and the frame without it.
    pub(in crate::engine) fn split(frame: &[u8]) -> (Option<Self>, &[u8]) {
        if frame.first() != Some(&kind::ROUTED) || frame.len() < HEADER_BYTES + ROUTE_BYTES {
            return (None, frame);
        }
        let mut rest = &frame[HEADER_BYTES..];
        let route = Self { group: GroupId(rest.get_u64_le()), channel: rest.get_u64_le() };
        (Some(route), rest)
    }

    /// Removes the address from `frame`, if it has one.
    pub(in crate::engine) fn take(frame: &mut BytesMut) -> Option<Self> {
        let route = Self::split(frame).0?;
        frame.advance(ROUTE_BYTES);
        Some(route)
    }
}

/// A message between two hosts. Variants are only ever appended, and unknown ones are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) enum Signal {
    /// Shows that the sender is running.
    Pulse,
    /// A signal about one group.
    Group(GroupId, GroupSignal),
    /// Replaces the pulse while the sender has many groups awake.
    CrowdedPulse,
    /// Asks the leader of the hosts to propose this encoded batch of changes to the catalogue.
    Batch(Bytes),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) enum GroupSignal {
    /// The sender's empty replica, which has this incarnation, asks for the receiver's schema.
    Inquiry(Incarnation),
    /// A further response of 0.2.0 to an inquiry, which is ignored with all its fields.
    Report,
    /// The leader, whose log ends at `last`, offers to go idle.
    Sleep { offer: u64, last: LogPosition },
    /// The follower has accepted this offer, and has stopped its timer.
    Asleep(u64),
    /// The sender has no running replica that could accept this offer.
    Absent(u64),
    /// The sender is awake, and the receiver must not rely on an earlier offer or acceptance.
    Wake,
    /// The sender's replica, which has this incarnation, asks the leader to make it a voter.
    Join(Incarnation),
    /// The encoded schema and the cluster id of the sender's replica, for a replica that wants to enter
    /// the group.
    Schema(Bytes, ClusterId),
    /// The sender's empty replica, which has this incarnation, asks the leader for an invitation.
    Application(Incarnation),
    /// The response to an application, with the encoded schema of the leader's replica.
    Invitation(Invitation, Bytes),
    /// Like `Join`, for any other role.
    Claim(Incarnation, Seat),
    /// A reminder of what the receiver's replica has acknowledged to the sender.
    Acknowledged(Acknowledged),
    /// The sender must replace its corrupt snapshot at this index, and needs a later entry for that.
    NeedsEntryAfter(LogIndex),
    /// The sender's host has been configured with the hosts' timeouts after this version of the settings
    /// of the group with this cluster id.
    ConfiguredSince(u64, ClusterId),
    /// The response to the claim of the replica with this incarnation, which the group has removed.
    Removed(Incarnation),
    /// The sender's replica was a learner at the committed `index` in the log of `cluster`.
    Listed { incarnation: Incarnation, cluster: ClusterId, index: LogIndex },
    /// The sender's replica asks the leader of the group with this cluster id for the leadership.
    Handover(ClusterId),
}

/// A leader's response to an empty replica, which may then enter the group's row in the catalogue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Invitation {
    pub(in crate::engine) applicant: Incarnation,
    pub(in crate::engine) generation: LogIndex,
    pub(in crate::engine) cluster: ClusterId,
    /// The member that the leader's configuration has on the applicant's host.
    pub(in crate::engine) listed: Option<(Incarnation, Seat)>,
}

impl Signal {
    /// Encodes the signal with the sender's current `epoch` for the receiver.
    pub(in crate::engine) fn encode(&self, epoch: u64) -> Vec<u8> {
        frame::encode(kind::SIGNAL, &(epoch, self))
    }

    pub(in crate::engine) fn decode(body: &[u8]) -> Option<(u64, Self)> {
        postcard::from_bytes(body).ok()
    }
}
