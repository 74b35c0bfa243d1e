//! The frames that the runtime adds to the core's protocol. `docs/reference/client-protocol.md` specifies them.
//!
//! Each side appends an [`Extension`] to its `Hello`, and may then send [`Control`] frames.

use bytes::{Bytes, BytesMut};
use raft_core::{
    ClusterId, GroupId, Incarnation, LogIndex, LogPosition, NodeId, Term,
    client::{
        Tag,
        protocol::{Frame, Hello, Operate, Stranger},
    },
    rsm::Adoption,
};
use serde::{Deserialize, Serialize};

use super::{
    Failure, FailureKind,
    comparison::ComparisonFrame,
    entries::EntriesFrame,
    removal::{PendingRemovals, Removal, with_extensions},
};
use crate::{
    engine::{Settings, host::Replaced},
    request::command::{Command, CommandReply},
};

/// The first bytes in each direction of a connection.
pub(in crate::engine) const PREFACE: &[u8; 8] = b"raft-kv1";
/// One byte for the kind of a frame, and four for the length of its body.
pub(in crate::engine) const HEADER_BYTES: usize = 5;

/// The zeros that stand for the last fields of a greeting or a comparison, which 0.2.0 omits.
const OMITTED_FIELDS: [u8; 16] = [0; 16];
/// The variant numbers of [`Control::Greeting`] and [`Control::Comparison`].
const GREETING: u8 = 2;
const COMPARISON: u8 = 12;

/// The kind bytes of the frames that the engine inspects without the state machine's types.
pub(in crate::engine) mod kind {
    pub(in crate::engine) const HELLO: u8 = 0;
    pub(in crate::engine) const RAFT: u8 = 2;
    pub(in crate::engine) const ASK: u8 = 4;
    pub(in crate::engine) const ANSWER: u8 = 5;
    pub(in crate::engine) const OPERATE: u8 = 6;
    pub(in crate::engine) const OPERATED: u8 = 7;
    pub(in crate::engine) const CONTROL: u8 = 8;
    pub(in crate::engine) const ROUTED: u8 = 9;
    pub(in crate::engine) const SIGNAL: u8 = 10;
}

/// The variant numbers of `Request` and `Write` in `docs/reference/client-protocol.md`.
pub(in crate::engine) mod variant {
    pub(in crate::engine) const WRITE: u32 = 0;
    pub(in crate::engine) const CHANGE: u32 = 4;
    pub(in crate::engine) const MEMBERS: u32 = 6;
    pub(in crate::engine) const AWAIT_EVENTS: u32 = 8;
    /// `Read`, `Watch`, `Unwatch`, `CheckWatches`, `Members`, `Events` and `AwaitEvents`.
    pub(in crate::engine) const READS: [u32; 7] = [1, 2, 3, 5, 6, 7, 8];
    /// The writes `Run`, `InSession`, `Batch` and `Keyed`.
    pub(in crate::engine) const COMMANDS: [u32; 4] = [0, 1, BATCH, KEYED];
    /// The last of the writes `Run`, `InSession`, `Open`, `KeepAlive` and `Close`.
    pub(in crate::engine) const CLOSE: u32 = 4;
    pub(in crate::engine) const CLOSE_OWN: u32 = 8;
    pub(in crate::engine) const BATCH: u32 = 9;
    pub(in crate::engine) const KEYED: u32 = 10;
}

/// A core frame that carries no value of the state machine.
pub(in crate::engine) type UntypedFrame = Frame<(), (), (), ()>;

/// The description that one side of a connection gives of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Greeting {
    pub(in crate::engine) hello: Hello,
    #[serde(with = "always_some")]
    pub(in crate::engine) extension: Extension,
}

/// Encodes a field that the protocol has as an option, but that every supported release sends.
mod always_some {
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    pub(super) fn serialize<T: Serialize, S: Serializer>(
        value: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_some(value)
    }

    pub(super) fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        Option::deserialize(deserializer)?.ok_or_else(|| D::Error::custom("a field is absent"))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Extension {
    /// The id of the sender's cluster, or 0 if the sender does not know it yet.
    pub(in crate::engine) cluster: ClusterId,
    /// The index of the sender's configuration, which tells the newer of two address books.
    pub(in crate::engine) configuration_index: LogIndex,
    /// The cluster that the sender waits to bootstrap.
    pub(in crate::engine) proposal: Option<Proposal>,
    /// Allows a leader of 0.2.0 to write the first address book into the log.
    pub(in crate::engine) replicates_addresses: bool,
    pub(in crate::engine) is_disk_low: bool,
    pub(in crate::engine) damage: Option<Damage>,
    /// The clusters from which the sender's cluster was recovered.
    pub(in crate::engine) replaced: Vec<Replaced>,
    /// The encoded schema of a server's state machine. It is empty from a client.
    pub(in crate::engine) schema: Bytes,
    #[serde(with = "always_some")]
    pub(in crate::engine) limits: LinkLimits,
    /// The server in the sender's process, if the sender is that server's handle.
    pub(in crate::engine) handle_of: Option<NodeId>,
    pub(in crate::engine) timeouts: Option<ConfiguredTimeouts>,
    /// The role for which the sender has asked in order to join, until it has that role.
    pub(in crate::engine) claim: Option<Seat>,
    pub(in crate::engine) pending_removals: Option<PendingRemovals>,
    /// `None` from a client.
    pub(in crate::engine) serial: Option<GreetingSerial>,
    /// The index of the configuration in which the sender's repair was granted its role, or 0.
    pub(in crate::engine) granted_at: LogIndex,
    /// Whether the sender is being repaired, and asks the leader for a role despite earlier removals.
    pub(in crate::engine) may_enter: bool,
    /// Identifies the sender's directory across repairs, or is 0 while that record is lost.
    pub(in crate::engine) first_disk: Incarnation,
    /// The terms on which the cluster adopts the rules, if all its initial members have known them.
    pub(in crate::engine) founding: Option<Adoption>,
    /// If the cluster is older than its catalogue, the hosts that cannot have lost an unlisted group.
    pub(in crate::engine) listed_hosts: Option<Vec<NodeId>>,
}

/// Orders the greetings of one run of a server, which can overtake each other on its two connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct GreetingSerial {
    /// A random id, because a count of the starts would go back with a disk.
    pub(in crate::engine) run: u64,
    pub(in crate::engine) number: u64,
}

/// The settings of one side of a connection to which the other side adapts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct LinkLimits {
    pub(in crate::engine) frame_bytes_max: u32,
    pub(in crate::engine) timeout_ns: u64,
}

/// The timeouts in a server's configuration, which may differ from those that its cluster uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct ConfiguredTimeouts {
    /// `None` if the configuration sets no timeouts.
    pub(in crate::engine) timeouts: Option<Timeouts>,
    /// The version of the cluster's settings when the server first ran with these timeouts, or 0 if the
    /// server had no record of an earlier configuration.
    pub(in crate::engine) since_version: u64,
}

/// The timeouts among a group's [`raft_core::Settings`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Timeouts {
    pub(in crate::engine) election_min_ns: u64,
    pub(in crate::engine) election_max_ns: u64,
    pub(in crate::engine) heartbeat_ns: u64,
    pub(in crate::engine) check_quorum_ns: u64,
}

/// A server's report that its data is corrupt or lost, until its repair is complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Damage {
    /// The file and the cause, for the operator.
    pub(in crate::engine) description: String,
    pub(in crate::engine) stage: RepairStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) enum RepairStage {
    /// The server is stopping its node.
    Stopping,
    /// The server has not touched its files, and waits for [`Control::Rebuild`].
    Waiting,
    /// The server has a new, durable incarnation, which should get this role.
    Rebuilding(Option<Seat>),
}

/// The roles that a member knows for a damaged peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Roles {
    /// The role that the peer has claimed during an earlier repair or join, or else its listed one.
    pub(in crate::engine) former: Option<Seat>,
    /// The role in the leader's configuration. Followers do not state it.
    pub(in crate::engine) listed: Option<Seat>,
    /// The index of the sender's configuration.
    pub(in crate::engine) index: LogIndex,
    /// The `first_disk` of the listed member, for a peer that has lost it, or 0 if it is unknown.
    pub(in crate::engine) first_disk: Incarnation,
}

/// The role of a member in a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Seat {
    pub(in crate::engine) is_voter: bool,
    pub(in crate::engine) is_witness: bool,
}

impl Seat {
    pub(in crate::engine) const VOTER: Self = Self { is_voter: true, is_witness: false };

    /// Returns whether a promotion turns this role into `other`.
    pub(in crate::engine) const fn precedes(self, other: Self) -> bool {
        !self.is_voter && other.is_voter && self.is_witness == other.is_witness
    }
}

/// The log that one disk has acknowledged as durable to the leader of `term`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Acknowledged {
    pub(in crate::engine) group: GroupId,
    pub(in crate::engine) incarnation: Incarnation,
    pub(in crate::engine) term: Term,
    pub(in crate::engine) matched: LogIndex,
    /// The part of `matched` that is committed, so that no later leader truncates it.
    pub(in crate::engine) committed: LogIndex,
    /// The term of the entry at `matched`, or 0 if the sender has compacted it.
    pub(in crate::engine) matched_term: Term,
    /// The term of the entry at `committed`, or 0 likewise.
    pub(in crate::engine) committed_term: Term,
}

/// Everything that the initial members must agree on before they bootstrap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Proposal {
    pub(in crate::engine) members: Vec<NodeId>,
    /// The position of the initial data, and a value that identifies the data, usually its digest.
    pub(in crate::engine) data: (LogPosition, u64),
    /// The encoding of the initial settings.
    pub(in crate::engine) settings: Bytes,
}

/// A frame of the runtime. Variants are only ever appended, and unknown ones are ignored.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::engine) enum Control {
    /// Makes the receiver send something soon, which proves that the connection works.
    Ping,
    /// Acknowledges received bytes when there is nothing else to send.
    Pong,
    /// Replaces the sender's earlier greeting.
    Greeting(Box<Greeting>),
    /// Gives the reason why the sender closes the connection.
    Rejected(String),
    Command(u64, Command),
    Reply(u64, CommandReply),
    /// Reminds a node of what it has acknowledged, so that it notices if its disk has lost that.
    Acknowledged(Acknowledged),
    /// Notifies the damaged server with this incarnation of its former role, if that is known. A server
    /// that still waits also learns that the others have a quorum without it.
    Rebuild(Incarnation, Roles),
    /// Asks the leader for an entry after this index, at which the sender can take a snapshot.
    NeedsEntryAfter(LogIndex),
    /// Lists some of the nodes that operators have removed.
    Removed(#[serde(with = "with_extensions")] Vec<Removal>),
    /// Responds to the request with this tag, which has named another interface, with the encoded one
    /// of the server. The request has had no effect.
    Interface(Tag, Bytes),
    /// Notifies a client that its requests are queued and advancing, or are being evaluated, so that a
    /// retry would not help.
    Busy,
    /// A step in the comparison of a group's replicas.
    Comparison(ComparisonFrame),
    /// Precedes a `Rejected` with the same reason if another attempt would fail too.
    Forbidden(String),
    /// A step in the repair of corrupt entries.
    Entries(EntriesFrame),
    /// Follows the response to a request for a named group that the sender's copy of the catalogue lacks.
    Unlisted,
    /// Asks a peer for a [`Control::Clock`].
    AskClock,
    /// The sender's wall clock, in milliseconds since 1970.
    Clock(u64),
}

/// Appends a frame of the given kind to `out`, unless `write_body` returns `false`.
pub(in crate::engine) fn write_frame(
    out: &mut Vec<u8>,
    kind: u8,
    write_body: impl FnOnce(&mut Vec<u8>) -> bool,
) -> bool {
    let start = out.len();
    out.extend_from_slice(&[kind, 0, 0, 0, 0]);

    if write_body(out)
        && let Ok(length) = u32::try_from(out.len() - start - HEADER_BYTES)
    {
        out[start + 1..start + HEADER_BYTES].copy_from_slice(&length.to_le_bytes());
        true
    } else {
        out.truncate(start);
        false
    }
}

pub(super) fn encode(kind: u8, body: &impl Serialize) -> Vec<u8> {
    let mut out = Vec::new();
    write_frame(&mut out, kind, |out| {
        let Ok(bytes) = postcard::to_vec(body) else { return false };
        out.extend(bytes);
        true
    });
    out
}

/// Returns the kind and the body of a complete frame.
pub(in crate::engine) fn split(frame: &[u8]) -> (Option<u8>, &[u8]) {
    (frame.first().copied(), frame.get(HEADER_BYTES..).unwrap_or_default())
}

/// Returns the tag of a request or a response, if `frame` has the given kind.
pub(in crate::engine) fn tag(frame: &[u8], kind: u8) -> Option<Tag> {
    let (found, body) = split(frame);
    if found != Some(kind) {
        return None;
    }
    postcard::from_bytes(body).ok()
}

/// Returns the tag and the variant number of the request in an `Ask` frame, and the bytes after them.
pub(in crate::engine) fn request_head(frame: &[u8]) -> Option<(Tag, u32, &[u8])> {
    let (Some(kind::ASK), body) = split(frame) else { return None };
    let ((tag, variant), rest) = postcard::take_from_bytes(body).ok()?;
    Some((tag, variant, rest))
}

/// Returns the tag of the request to which `frame` responds, and the number of the state machine's
/// replies or answers in `frame`.
pub(in crate::engine) fn response_head(frame: &[u8]) -> Option<(Tag, usize)> {
    match split(frame) {
        (Some(kind::ANSWER), body) => {
            let (tag, answer) = postcard::take_from_bytes(body).ok()?;
            let results = match answer {
                // `Written` with `Reply` or `Replayed`, `Read` and `Events`.
                [0, 0 | 1, ..] | [1 | 14, ..] => 1,
                // `Batch`, which begins with the length of its list.
                [13, list @ ..] => postcard::from_bytes(list).ok()?,
                _ => 0,
            };
            Some((tag, results))
        }
        (Some(kind::CONTROL), body) => match Control::decode(body)? {
            Control::Interface(tag, _) => Some((tag, 0)),
            _ => None,
        },
        _ => None,
    }
}

pub(in crate::engine) fn decode_untyped(mut frame: BytesMut) -> Option<UntypedFrame> {
    UntypedFrame::cut(&mut frame, usize::MAX).ok().flatten()
}

/// Returns the number and the request of an `Operate` frame.
pub(in crate::engine) fn as_operation(frame: &[u8]) -> Option<(u64, Operate)> {
    if frame.first() != Some(&kind::OPERATE) {
        return None;
    }
    match decode_untyped(frame.into())? {
        Frame::Operate(number, operation) => Some((number, operation)),
        _ => None,
    }
}

impl Greeting {
    /// Returns the id of the sender's cluster, if the sender knows it.
    pub(in crate::engine) fn cluster_id(&self) -> Option<ClusterId> {
        Some(self.extension.cluster).filter(|id| *id != ClusterId(0))
    }

    /// Returns whether the sender states a configuration that is newer than the one at `index`.
    pub(in crate::engine) fn has_configuration_after(&self, index: LogIndex) -> bool {
        self.extension.configuration_index > index
    }

    /// Returns whether this greeting is older than `other`, or `None` unless one run has numbered both.
    pub(in crate::engine) fn precedes(&self, other: &Self) -> Option<bool> {
        let own = self.extension.serial?;
        let other = other.extension.serial?;
        (own.run == other.run).then_some(own.number < other.number)
    }

    /// Returns the id of the sender's run, unless the sender is a client.
    pub(in crate::engine) fn run(&self) -> Option<u64> {
        Some(self.extension.serial?.run)
    }

    /// Checks that `theirs` comes from the same cluster as this greeting.
    pub(in crate::engine) fn check_same_cluster(&self, theirs: &Self) -> Result<(), Failure> {
        let reason = if theirs.hello.cluster != self.hello.cluster {
            Stranger::OtherCluster(theirs.hello.cluster.clone()).to_string()
        } else if let Some(own) = self.cluster_id()
            && let Some(other) = theirs.cluster_id()
            && own != other
        {
            "the other side belongs to a cluster of the same name that was bootstrapped separately, \
             for example from a backup; check the address, or restart the client"
                .into()
        } else {
            return Ok(());
        };
        Err(Failure::new(FailureKind::Foreign, reason))
    }

    pub(super) fn with_defaults(hello: Hello) -> Self {
        let limits = Settings::default().link_limits();
        Self { hello, extension: Extension { limits, ..Extension::default() } }
    }

    /// Returns the first bytes of a connection: the preface, and this greeting as a frame.
    pub(in crate::engine) fn handshake(&self) -> Vec<u8> {
        [PREFACE, &encode(kind::HELLO, self)[..]].concat()
    }

    pub(in crate::engine) fn decode(body: &[u8]) -> Option<Self> {
        postcard::from_bytes(&[body, &OMITTED_FIELDS].concat()).ok()
    }
}

/// Returns the first bytes that a process with the default settings would send if it had only `hello`
/// to state. Tests use them to speak the protocol without an engine.
#[must_use]
pub fn handshake(hello: Hello) -> Vec<u8> {
    Greeting::with_defaults(hello).handshake()
}

impl Control {
    pub(in crate::engine) fn encode(&self) -> Vec<u8> {
        encode(kind::CONTROL, self)
    }

    pub(in crate::engine) fn decode(body: &[u8]) -> Option<Self> {
        match body {
            [GREETING | COMPARISON, ..] => {
                postcard::from_bytes(&[body, &OMITTED_FIELDS].concat()).ok()
            }
            _ => postcard::from_bytes(body).ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Role, client::protocol::Book};

    use super::*;
    use crate::{Health, NodeStatus};

    /// The `Hello` of node 1 in the cluster `kv`, whose address is `a:1`.
    const HELLO: &[u8] = b"\x02kv\x01\x01\x01\x01\x03a:1\x00\x00";
    /// The extension of 0.1.2 for the cluster id 7, which ends after `replaced`.
    const FIRST_FIELDS: &[u8] = &[1, 7, 0, 0, 0, 0, 0, 0];
    /// The fields that 0.2.0 has added: no schema, the limits 8 and 9, and eight absent values.
    const FIELDS_OF_0_2_0: &[u8] = &[0, 1, 8, 9, 0, 0, 0, 0, 0, 0, 0, 0];

    fn hello() -> Hello {
        let book = Book::from([(NodeId(1), "a:1".into())]);
        Hello { cluster: "kv".into(), node: Some(NodeId(1)), book, ..Hello::default() }
    }

    #[test]
    fn a_greeting_is_that_of_0_2_0_with_two_more_fields() {
        let limits = LinkLimits { frame_bytes_max: 8, timeout_ns: 9 };
        let extension = Extension { cluster: ClusterId(7), limits, ..Extension::default() };
        let greeting = Greeting { hello: hello(), extension };
        let older = [HELLO, FIRST_FIELDS, FIELDS_OF_0_2_0].concat();

        let handshake = greeting.handshake();
        assert_eq!(split(&handshake[PREFACE.len()..]).1, [&older[..], &[0, 0]].concat());
        assert_eq!(Greeting::decode(&older).as_ref(), Some(&greeting));

        let update = Control::decode(&[&[GREETING], &older[..]].concat());
        assert!(matches!(update, Some(Control::Greeting(found)) if *found == greeting));
    }

    #[test]
    fn the_greetings_of_releases_before_0_2_0_are_not_read() {
        assert_eq!(Greeting::decode(HELLO), None);
        assert_eq!(Greeting::decode(&[HELLO, FIRST_FIELDS].concat()), None);
    }

    #[test]
    fn only_the_greetings_of_one_run_are_ordered() {
        let greeting = |serial| {
            let extension = Extension { serial, ..Extension::default() };
            Greeting { hello: hello(), extension }
        };
        let numbered = |run, number| greeting(Some(GreetingSerial { run, number }));

        assert_eq!(numbered(7, 1).precedes(&numbered(7, 2)), Some(true));
        assert_eq!(numbered(7, 2).precedes(&numbered(7, 2)), Some(false));
        assert_eq!(numbered(8, 1).precedes(&numbered(7, 2)), None);
        assert_eq!(greeting(None).precedes(&numbered(7, 2)), None);
    }

    #[test]
    fn the_health_of_a_server_of_0_2_0_is_taken_from_the_extension_of_its_status() {
        let status = |health| NodeStatus {
            role: Role::Follower,
            term: Term(3),
            summary: "n2".into(),
            health: Some(health),
            applied: Some(LogIndex(9)),
            version: Some(1),
            failed_entry: None,
            damage: None,
        };
        // The variant numbers of `Control::Reply` and `CommandReply::Status`, around request id 7.
        let head = [5_u8, 7, 0];
        let extension = Some(Some(Health::Diverged));
        let body = postcard::to_vec(&(head, status(Health::Damaged), extension)).unwrap();

        let Some(Control::Reply(7, reply)) = Control::decode(&body) else { panic!("{body:?}") };
        assert_eq!(reply.into_status(), Some(status(Health::Diverged)));
    }
}
