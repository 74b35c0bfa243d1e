//! Black-box tests of the wire format: frames, versions, records, and the detection of corruption.

use bytes::Bytes;
use raft_core::{
    AppendEntries, ClusterId, Configuration, DiskBinding, DiskId, Entries, Entry, EntryKind,
    Envelope, GroupId, HardState, Incarnation, LogIndex, LogPosition, Message, NodeId, Origin,
    RecoveryEpoch, RequestVote, Run, SnapshotMeta, Term,
    chunk::{ChunkMessage, ChunkRefusal, StreamId},
    wire::{
        self, CursorError, DecodeError, EncodeError, FrameError, Limits, NotInVersion, Peers,
        RecordError, Refusal, Versions,
    },
};

use crate::{
    messages::at,
    wire::golden::{entries, envelope_of, every_kind, further_shapes, hard_state, meta},
};

fn samples() -> Vec<Message> {
    every_kind()
        .into_iter()
        .chain(further_shapes().into_iter().map(|(_, message)| message))
        .collect()
}

fn vote_reply() -> Envelope {
    envelope_of(every_kind().swap_remove(3))
}

fn frame(envelope: &Envelope, version: u8) -> Vec<u8> {
    let mut out = Vec::new();
    wire::encode(envelope, version, &mut out).unwrap();
    out
}

/// Computes a frame checksum, implemented independently from the specification in
/// `docs/reference/wire.md`.
pub(crate) fn checksum(head: &[u8], body: &[u8]) -> u64 {
    const FIRST: u64 = 0x9e37_79b9_7f4a_7c15;
    const SECOND: u64 = 0xd1b5_4a32_d192_ed03;

    let step = |state: u64, word: u64| {
        let mixed = (state ^ word).wrapping_mul(FIRST);
        (mixed ^ (mixed >> 32)).wrapping_mul(SECOND)
    };
    let word = |bytes: &[u8]| {
        let mut word = [0; 8];
        word[..bytes.len()].copy_from_slice(bytes);
        u64::from_le_bytes(word)
    };

    let seed = [word(&head[..8]), word(&head[8..]), body.len() as u64].into_iter().fold(0, step);
    let mut lanes = [seed, step(seed, 1), step(seed, 2), step(seed, 3)];
    let padded = body.len().next_multiple_of(32);
    let words = body.chunks(8).map(word).chain(core::iter::repeat(0)).take(padded / 8);
    for (at, word) in words.enumerate() {
        lanes[at % 4] = step(lanes[at % 4], word);
    }

    let sum = step(step(step(lanes[0], lanes[1]), lanes[2]), lanes[3]);
    sum ^ (sum >> 32)
}

/// Recomputes the checksum of a frame that has been modified.
fn seal(frame: &mut [u8]) {
    let sum = checksum(&frame[..16], &frame[24..]);
    frame[16..24].copy_from_slice(&sum.to_le_bytes());
}

/// Encodes `envelope`, modifies the frame with `modify`, repairs its length and checksum, and
/// decodes it.
fn decode_modified(
    envelope: &Envelope,
    modify: impl FnOnce(&mut Vec<u8>),
) -> Result<(), DecodeError> {
    let mut bytes = frame(envelope, 1);
    modify(&mut bytes);
    let body = u32::try_from(bytes.len() - 24).unwrap();
    bytes[8..12].copy_from_slice(&body.to_le_bytes());
    seal(&mut bytes);
    wire::decode(bytes.into()).map(drop)
}

#[test]
fn every_message_round_trips_in_version_1() {
    for message in samples() {
        let envelope = envelope_of(message);
        let decoded = wire::decode(frame(&envelope, 1).into()).unwrap();
        assert_eq!(decoded.version, 1);
        assert_eq!(decoded.speaks, 1);
        assert_eq!(decoded.envelope, envelope);
        assert!(decoded.rest.is_empty());
    }
}

#[test]
fn version_0_omits_only_the_fields_that_carry_a_guarantee() {
    // A field that version 0 omits decodes to the value that guarantees the least.
    for message in samples() {
        let envelope = envelope_of(message);
        let mut out = vec![7];
        let Ok(()) = wire::encode(&envelope, 0, &mut out) else {
            assert_eq!(out, [7], "a failed encoding leaves the buffer unchanged");
            continue;
        };

        let mut expected = envelope.clone();
        match &mut expected.message {
            Message::RequestVote(request) => request.authorised_by = None,
            Message::AppendReply(reply) => {
                reply.promise_ns = 0;
                reply.applied = LogIndex(0);
            }
            _ => {}
        }

        let decoded = wire::decode(Bytes::from(out).slice(1..)).unwrap();
        assert_eq!(decoded.version, 0);
        assert_eq!(decoded.speaks, 1);
        assert_eq!(decoded.envelope, expected);
    }
}

#[test]
fn messages_and_entries_that_version_0_lacks_are_rejected() {
    for (kind, name, since) in wire::MESSAGE_KINDS {
        let message = every_kind().into_iter().find(|message| message.name() == *name).unwrap();
        let result = wire::encode(&envelope_of(message), 0, &mut Vec::new());
        let unsupported = NotInVersion::Message { kind: *kind, version: 0 };
        assert_eq!(result.err(), (*since > 0).then_some(EncodeError::NotInVersion(unsupported)));
    }

    let append_with = |kind| {
        envelope_of(Message::AppendEntries(AppendEntries {
            entries: entries(&[EntryKind::COMMAND, kind]),
            ..AppendEntries::default()
        }))
    };
    let unsupported = NotInVersion::Entry { index: LogIndex(42), kind: 5, version: 0 };
    let result = wire::encode(&append_with(EntryKind::SKIP), 0, &mut Vec::new());
    assert_eq!(result, Err(EncodeError::NotInVersion(unsupported)));

    // A version 0 frame that contains such an entry anyway is rejected.
    let mut bytes = frame(&append_with(EntryKind::SKIP), 1);
    bytes[4] = 0;
    seal(&mut bytes);
    assert_eq!(wire::decode(bytes.into()), Err(DecodeError::NotInVersion(unsupported)));
}

#[test]
fn an_unknown_entry_kind_round_trips() {
    // The node must see the unknown entry and stop at it. If the codec skipped it, the replicas
    // would diverge.
    for version in [0, 1] {
        let message = AppendEntries {
            entries: entries(&[EntryKind::COMMAND, EntryKind(77), EntryKind::NOOP]),
            ..AppendEntries::default()
        };
        let envelope = envelope_of(Message::AppendEntries(message));
        let decoded = wire::decode(frame(&envelope, version).into()).unwrap();
        assert_eq!(decoded.envelope, envelope);
    }
}

#[test]
fn every_bit_flip_and_truncation_of_a_frame_is_detected() {
    // See YugabyteDB #22344.
    for message in samples() {
        let good = frame(&envelope_of(message), 1);
        for at in 0..good.len() {
            for bit in 0..8 {
                let mut bytes = good.clone();
                bytes[at] ^= 1 << bit;
                let result = wire::decode(bytes.into());
                assert!(
                    matches!(result, Err(DecodeError::Frame(_))),
                    "byte {at} bit {bit}: {result:?}"
                );
            }

            let truncated = wire::decode(Bytes::copy_from_slice(&good[..at]));
            assert!(
                matches!(truncated, Err(DecodeError::Frame(FrameError::Short { .. }))),
                "truncated at {at}"
            );
        }
    }
}

#[test]
fn nothing_shorter_or_longer_is_accepted_under_a_good_checksum() {
    for message in samples() {
        let envelope = envelope_of(message);
        let good = frame(&envelope, 1);
        for end in 24..good.len() {
            let result = decode_modified(&envelope, |bytes| bytes.truncate(end));
            assert!(result.is_err(), "frame truncated at {end}");

            // Also repair the envelope's length, so that the only fault is a missing field.
            let shorter = |bytes: &mut Vec<u8>| {
                bytes.truncate(end.max(28));
                let len = u32::try_from(bytes.len() - 28).unwrap();
                bytes[24..28].copy_from_slice(&len.to_le_bytes());
            };
            assert!(decode_modified(&envelope, shorter).is_err(), "envelope truncated at {end}");
        }

        assert!(decode_modified(&envelope, |bytes| bytes.push(0)).is_err());
        let longer = |bytes: &mut Vec<u8>| {
            bytes.push(0);
            let len = u32::try_from(bytes.len() - 28).unwrap();
            bytes[24..28].copy_from_slice(&len.to_le_bytes());
        };
        assert!(matches!(
            decode_modified(&envelope, longer),
            Err(DecodeError::Field { part: "Envelope.length", fault: CursorError::Trailing, .. })
        ));

        // Trailing bytes from a sender with a newer version are ignored.
        let newer = |bytes: &mut Vec<u8>| {
            longer(bytes);
            bytes[5] = 2;
        };
        assert_eq!(decode_modified(&envelope, newer), Ok(()));
    }
}

#[test]
fn decode_errors_name_the_fault_and_its_offset() {
    let vote = vote_reply();
    let field = |part, at, fault| Err(DecodeError::Field { part, at, fault });

    assert_eq!(
        decode_modified(&vote, |bytes| bytes[28] = 99),
        Err(DecodeError::UnknownMessage { kind: 99, at: 28 })
    );
    assert_eq!(
        decode_modified(&vote, |bytes| bytes[6] = 4),
        Err(DecodeError::Flags { unknown: 4 })
    );
    assert_eq!(
        decode_modified(&vote, |bytes| bytes[7] = 0x80),
        Err(DecodeError::Flags { unknown: 0x8000 })
    );

    let last = frame(&vote, 1).len() - 1;
    assert_eq!(
        decode_modified(&vote, |bytes| bytes[last] = 2),
        field("VoteReply.granted", last, CursorError::Tag(2))
    );
    assert_eq!(
        decode_modified(&vote, |bytes| bytes[last - 1] |= 0x80),
        field("VoteReply.granted", last + 1, CursorError::Short),
        "the term's varint consumes the last byte"
    );

    assert_eq!(
        decode_modified(&vote, |bytes| bytes[12] = 0),
        field("Header.envelopes", 12, CursorError::Count)
    );
    assert_eq!(
        decode_modified(&vote, |bytes| bytes[15] = 9),
        field("Header.envelopes", 12, CursorError::Count)
    );

    let versions = |version: u8, speaks: u8| {
        decode_modified(&vote, |bytes| {
            bytes[4] = version;
            bytes[5] = speaks;
        })
    };
    assert_eq!(versions(2, 3), Err(DecodeError::Version { found: 2, speaks: 3 }));
    let inconsistent = FrameError::Versions { version: 1, speaks: 0 };
    assert_eq!(versions(1, 0), Err(DecodeError::Frame(inconsistent)));
    assert_eq!(versions(1, 200), Ok(()));
}

#[test]
fn a_length_is_validated_before_memory_is_allocated() {
    let good = frame(&envelope_of(every_kind().swap_remove(4)), 1);
    let body = u32::try_from(good.len() - 24).unwrap();
    let tight = Limits { body_bytes_max: body - 1, ..Limits::default() };
    let refused = FrameError::TooLong { body, max: body - 1 };
    let result = wire::decode_within(good.clone().into(), &tight);
    assert_eq!(result, Err(DecodeError::Frame(refused)));

    assert_eq!(wire::frame_bytes(&good, body - 1), Err(refused));
    assert_eq!(wire::frame_bytes(&good, body), Ok(Some(good.len())));
    for seen in 0..24 {
        assert_eq!(wire::frame_bytes(&good[..seen], body), Ok(None), "{seen} bytes");
    }
    assert_eq!(wire::frame_bytes(b"rafts", 9), Ok(None));
    assert_eq!(wire::frame_bytes(b"rat", 9), Err(FrameError::Magic));

    let two = [good.clone(), good.clone()].concat();
    assert_eq!(wire::frame_bytes(&two, body), Ok(Some(good.len())));
    let trailing = FrameError::Trailing { frame: good.len(), found: two.len() };
    assert_eq!(wire::decode(two.into()), Err(DecodeError::Frame(trailing)));

    let few = Limits { envelopes_max: 0, ..Limits::default() };
    assert!(wire::decode_within(good.into(), &few).is_err());
}

#[test]
fn an_unencodable_envelope_does_not_corrupt_its_batch() {
    let mut peers = Peers::new(1);
    let mut out = Vec::new();
    let mut batch = peers.batch(NodeId(3), &mut out).unwrap();
    let mut pushed = Vec::new();
    for message in samples() {
        let envelope = envelope_of(message);
        if batch.push(&envelope).is_ok() {
            pushed.push(envelope.message.name());
        }
    }
    batch.finish().unwrap();

    let decoded = wire::decode(out.into()).unwrap();
    let names: Vec<&str> = decoded.into_iter().map(|envelope| envelope.message.name()).collect();
    assert_eq!(names, pushed);
    assert!(names.len() > 10);

    let mut out = vec![1];
    assert_eq!(peers.batch(NodeId(3), &mut out).unwrap().finish(), Err(EncodeError::Empty));
    drop(peers.batch(NodeId(3), &mut out).unwrap());
    assert_eq!(out, [1], "an unfinished frame leaves the buffer unchanged");
}

#[test]
fn a_batch_respects_the_limits_of_its_receiver() {
    let heartbeat = envelope_of(every_kind().swap_remove(4));
    let one = frame(&heartbeat, 0).len() - 24;
    // The cases hit the envelope count limit, hit the byte limit, and have a single envelope that
    // is too large.
    let limits = |envelopes_max, bytes| Limits { envelopes_max, body_bytes_max: bytes as u32 };
    for (limits, fits) in [(limits(3, 1 << 20), 3), (limits(9, 2 * one + 1), 2), (limits(9, 9), 0)]
    {
        let mut peers = Peers::new(1).with_limits(limits);
        let mut out = Vec::new();
        let mut batch = peers.batch(NodeId(3), &mut out).unwrap();
        let taken = (0..9).take_while(|_| batch.push(&heartbeat).is_ok()).count();
        assert_eq!(taken, fits);
        assert_eq!(batch.push(&heartbeat), Err(EncodeError::TooLarge));
        if fits > 0 {
            batch.finish().unwrap();
            assert_eq!(peers.decode(out.into()).unwrap().into_iter().count(), fits);
        }
    }
}

#[test]
fn a_batch_without_peers_respects_the_default_limits() {
    let mut out = Vec::new();
    let mut batch = wire::Batch::begin(0, 1, &mut out).unwrap();
    let vote = vote_reply();
    assert_eq!((0..9_999).take_while(|_| batch.push(&vote).is_ok()).count(), 4_096);
    batch.finish().unwrap();
    assert_eq!(wire::decode(out.into()).unwrap().into_iter().count(), 4_096);
}

#[test]
fn an_unknown_peer_gets_the_oldest_version_that_represents_the_whole_message() {
    let request_vote = |authorised_by| {
        let last = LogPosition::new(Term(4), LogIndex(9));
        envelope_of(Message::RequestVote(RequestVote { last, authorised_by }))
    };
    let version = |peers: &mut Peers, envelope: &Envelope| {
        let mut out = Vec::new();
        peers.encode(envelope, &mut out).unwrap();
        wire::decode(out.into()).unwrap().version
    };

    let mut peers = Peers::new(1);
    for message in every_kind() {
        let kind = format!("{message:?}");
        assert!(peers.encode(&envelope_of(message), &mut Vec::new()).is_ok(), "rejected: {kind}");
    }

    assert_eq!(version(&mut peers, &request_vote(None)), 0);
    let authorised = request_vote(Some(Term(4)));
    assert_eq!(version(&mut peers, &authorised), 1, "version 0 would omit the authorisation");
    peers.learn(NodeId(3), 0);
    assert_eq!(version(&mut peers, &authorised), 0, "the peer reads only version 0");
    assert_eq!(version(&mut Peers::new(0), &authorised), 0, "the sender writes only version 0");
}

#[test]
fn two_nodes_use_the_newest_version_that_both_read() {
    for own in 0..=3 {
        for theirs in [None, Some(0), Some(1), Some(2), Some(255)] {
            let mut versions = Versions::new(own);
            if let Some(speaks) = theirs {
                versions.learn(speaks);
            }
            assert_eq!(versions.speak(), theirs.map_or(0, |speaks| speaks.min(own).min(1)));
        }
    }
}

/// Encodes a vote reply with `from` and decodes it with `to`. Returns the version of the frame.
fn transmit(from: &mut Peers, to: &mut Peers) -> Result<u8, DecodeError> {
    let mut out = Vec::new();
    from.encode(&vote_reply(), &mut out).unwrap();
    to.decode(out.into()).map(|decoded| decoded.version)
}

#[test]
fn the_version_follows_a_peers_upgrade_and_downgrade() {
    let mut ours = Peers::new(1);
    let mut theirs = Peers::new(0);
    // The test envelope is always from n2 to n3. It serves for both directions, because only the
    // versions matter.
    assert_eq!(transmit(&mut ours, &mut theirs), Ok(0), "an unknown peer gets the oldest version");
    assert_eq!(transmit(&mut theirs, &mut ours), Ok(0));
    ours.learn(NodeId(3), 0);
    assert_eq!(transmit(&mut ours, &mut theirs), Ok(0));

    // The peer is upgraded and announces the new version in its next frame.
    let mut theirs = Peers::new(1);
    ours.learn(NodeId(3), 1);
    assert_eq!(transmit(&mut ours, &mut theirs), Ok(1));

    // The peer is downgraded. It rejects and counts version 1 frames until the sender learns of the
    // downgrade.
    let mut theirs = Peers::new(0);
    let refused = Err(DecodeError::Version { found: 1, speaks: 1 });
    assert_eq!(transmit(&mut ours, &mut theirs), refused);
    assert_eq!(transmit(&mut ours, &mut theirs), refused);
    assert_eq!(theirs.refused().collect::<Vec<_>>(), [(Refusal::Version, 2)]);

    ours.learn(NodeId(3), 0);
    assert_eq!(transmit(&mut ours, &mut theirs), Ok(0));
    ours.forget(NodeId(3));
    assert_eq!(ours.versions(NodeId(3)).speak(), 0);
}

#[test]
fn a_silent_peer_is_probed_with_an_older_version() {
    let mut ours = Peers::new(1);
    let mut theirs = Peers::new(0);
    ours.learn(NodeId(3), 1);
    let decoded: Vec<bool> = (0..15).map(|_| transmit(&mut ours, &mut theirs).is_ok()).collect();
    let (before_probing, probing) = decoded.split_at(Peers::PATIENCE as usize);
    assert!(!before_probing.contains(&true), "a short silence causes no probe");
    let probes = probing.iter().filter(|is_decoded| **is_decoded).count();
    assert_eq!(probes, 3, "every third frame is a probe: {decoded:?}");

    // A peer that was only offline can decode both versions, and gets version 1 again once it
    // responds.
    let mut theirs = Peers::new(1);
    let versions: Vec<u8> = (0..3).map(|_| transmit(&mut ours, &mut theirs).unwrap()).collect();
    assert!(versions.contains(&0) && versions.contains(&1), "{versions:?}");
    ours.learn(NodeId(3), 1);
    assert_eq!(transmit(&mut ours, &mut theirs), Ok(1));
}

#[test]
fn peers_learn_from_every_frame_count_refusals_and_stay_bounded() {
    let mut peers = Peers::new(1);
    let vote = vote_reply();
    for speaks in [1, 0] {
        let mut out = Vec::new();
        let mut batch = wire::Batch::begin(0, speaks, &mut out).unwrap();
        batch.push(&vote).unwrap();
        batch.finish().unwrap();
        peers.decode(out.into()).unwrap();
        assert_eq!(peers.versions(NodeId(2)).speak(), speaks);
    }

    let mut corrupt = frame(&vote, 1);
    corrupt[30] ^= 1;
    let result = peers.decode(corrupt.into()).unwrap_err();
    assert!(result.loses_the_stream());
    assert!(peers.decode(Bytes::from_static(b"GET / HTTP/1.1")).is_err());
    let counts: Vec<_> = peers.refused().collect();
    assert_eq!(counts, [(Refusal::Frame, 1), (Refusal::Checksum, 1)]);

    for node in 0..2 * Peers::MAX as u64 {
        peers.learn(NodeId(node), 1);
    }
    assert_eq!(peers.versions(NodeId(Peers::MAX as u64 - 1)).speak(), 1);
    assert_eq!(peers.versions(NodeId(2 * Peers::MAX as u64 - 1)).speak(), 0);
}

#[test]
fn a_hard_state_is_written_in_the_oldest_format_that_represents_it() {
    let mut hard = hard_state();
    let mut formats = Vec::new();
    let mut record_format = |hard: &HardState| {
        let bytes = hard.encode();
        assert_eq!(HardState::decode(bytes.clone()).as_ref(), Ok(hard));
        formats.push(bytes[1]);
    };

    record_format(&hard);
    hard.marker = at(7, 41);
    hard.committed = at(7, 40);
    record_format(&hard);
    hard.set_markers([12, 30].map(LogIndex).to_vec());
    record_format(&hard);
    hard.disk = DiskId(0xd15c);
    record_format(&hard);
    assert_eq!(formats, [1, 2, 3, 4]);
}

#[test]
fn a_disk_id_is_sent_in_every_version_in_a_form_that_earlier_releases_ignore() {
    let named = Envelope { from_disk: DiskId(0xd15c), ..vote_reply() };
    let encode = |peers: &mut Peers| {
        let mut out = Vec::new();
        peers.encode(&named, &mut out).unwrap();
        wire::decode(out.into()).unwrap()
    };

    // The first frame has version 0, and so have some frames to a peer that stays silent.
    let mut peers = Peers::new(1);
    let mut frames = vec![encode(&mut peers)];
    peers.learn(named.to, 1);
    frames.extend((0..=Peers::PATIENCE).map(|_| encode(&mut peers)));
    assert_eq!((frames[0].version, frames[1].version, frames[9].version), (0, 1, 0));
    assert!(frames.iter().all(|frame| frame.envelope == named && frame.speaks == 2));

    let at_level_0 = encode(&mut Peers::new(0));
    assert_eq!((at_level_0.speaks, at_level_0.envelope), (0, vote_reply()));
}

#[test]
fn a_corrupt_hard_state_is_rejected() {
    // A bit flip or truncation at any position must produce a decoding error.
    let fresh = HardState::new(hard_state().cluster, hard_state().group, NodeId(1), Incarnation(1));
    let mut highest_term = fresh.clone();
    highest_term.term = Term(u64::MAX);

    for hard in [hard_state(), fresh, highest_term] {
        let good = hard.encode();
        assert_eq!(HardState::decode(good.clone()), Ok(hard));

        for at in 0..good.len() {
            for xor in 1..=255 {
                let mut bytes = good.to_vec();
                bytes[at] ^= xor;
                assert!(HardState::decode(bytes.into()).is_err(), "byte {at} xor {xor}");
            }
            let result = HardState::decode(good.slice(..at));
            assert!(matches!(result, Err(RecordError::Short { .. })), "truncated at {at}");
        }

        let mut longer = good.to_vec();
        longer.push(0);
        let trailing = RecordError::Trailing { record: good.len(), found: longer.len() };
        assert_eq!(HardState::decode(longer.into()), Err(trailing));
    }
}

#[test]
fn corrupt_snapshot_metadata_is_rejected() {
    // The scenario comes from zraft_lib.
    let mut blank = meta();
    blank.configuration = Configuration::default();
    for meta in [meta(), blank] {
        let good = meta.encode();
        assert_eq!(SnapshotMeta::decode(good.clone()), Ok(meta));

        for at in 0..good.len() {
            let mut bytes = good.to_vec();
            bytes[at] ^= 1;
            assert!(SnapshotMeta::decode(bytes.into()).is_err(), "byte {at}");
            assert!(SnapshotMeta::decode(good.slice(..at)).is_err(), "truncated at {at}");
        }
        assert_eq!(HardState::decode(good), Err(RecordError::Tag { found: b's' }));
    }
}

/// The scenario comes from another Raft implementation: braft #119, #132.
#[test]
fn a_log_is_read_up_to_a_torn_or_corrupt_record() {
    // Only a torn final write may be truncated. Any other damage is corruption.
    let all = entries(&[EntryKind::NOOP, EntryKind::COMMAND, EntryKind(200)]);
    let mut file = Vec::new();
    let mut ends = Vec::new();
    for at in all.iter() {
        wire::encode_entry(at.position, at.entry, &mut file);
        ends.push(file.len());
    }

    let read = |bytes: &[u8]| {
        let mut log = Bytes::copy_from_slice(bytes);
        let mut found: Vec<(LogPosition, Entry)> = Vec::new();
        while !log.is_empty() {
            match wire::decode_entry(&mut log) {
                Ok(entry) => found.push(entry),
                Err(error) => return (found, Some(error)),
            }
        }
        (found, None)
    };

    let (found, end) = read(&file);
    assert_eq!(Entries::collect(found).unwrap(), all);
    assert_eq!(end, None);

    for len in 0..file.len() {
        let (found, end) = read(&file[..len]);
        let whole = ends.iter().filter(|end| **end <= len).count();
        assert_eq!(found.len(), whole, "truncated at {len}");
        match end {
            None => assert!(len == 0 || ends.contains(&len)),
            Some(error) => assert!(matches!(error, RecordError::Short { .. })),
        }
    }

    for at in 0..file.len() {
        let mut bytes = file.clone();
        bytes[at] ^= 0x10;
        let (found, end) = read(&bytes);
        assert!(end.is_some(), "byte {at}");
        assert_eq!(found.len(), ends.iter().filter(|end| **end <= at).count());
    }
}

#[test]
fn entries_are_compared_by_content_and_not_by_runs() {
    let entry = |n: u8| Entry { payload: Bytes::copy_from_slice(&[n]), ..Entry::default() };
    let run = |first, of: &[u8]| {
        Run::seal(Term(2), LogIndex(first), of.iter().map(|n| entry(*n)).collect()).unwrap()
    };

    let whole = Entries::from(run(5, &[1, 2, 3]));
    let mut parts = Entries::from(run(5, &[1]));
    assert_ne!(whole, parts);
    parts.push(run(6, &[2, 3])).unwrap();
    assert_eq!(whole, parts);
    assert_ne!(Entries::from(run(6, &[1, 2, 3])), whole);
    assert_ne!(Entries::from(run(5, &[1, 2, 4])), whole);
}

/// Returns one message of each type that a chunked snapshot transfer uses.
fn every_chunk_message(from_disk: Option<DiskBinding>) -> Vec<ChunkMessage> {
    let epoch = RecoveryEpoch { number: 1, plan_id: 300 };
    let stream = StreamId {
        leader: NodeId(2),
        term: Term(9),
        position: LogPosition::new(Term(7), LogIndex(40)),
        origin: Origin { cluster: ClusterId(7), group: GroupId(1), epoch },
        from_disk,
    };
    let why = [
        ChunkRefusal::Overloaded,
        ChunkRefusal::StaleTerm,
        ChunkRefusal::TooLarge,
        ChunkRefusal::Broken,
        ChunkRefusal::Unknown,
    ];
    let bytes = Bytes::from_static(b"a piece");

    let mut all = vec![
        ChunkMessage::Offer { stream, meta: Box::new(meta()) },
        ChunkMessage::Data { stream, offset: 300, checksum: u64::MAX, bytes },
        ChunkMessage::Cancel { stream },
        ChunkMessage::Want { stream, session: 5, offset: 300 },
        ChunkMessage::Done { stream },
    ];
    all.extend(why.map(|why| ChunkMessage::Refuse { stream, why }));
    all
}

#[test]
fn every_chunk_message_round_trips_and_is_rejected_if_corrupt() {
    let disk = DiskBinding { node: NodeId(2), incarnation: Incarnation(3), disk: DiskId(77) };
    for message in [None, Some(disk)].into_iter().flat_map(every_chunk_message) {
        let good = message.encode();
        // Release 0.2.0 reads only format 1.
        assert_eq!(good[1], if message.stream().from_disk.is_some() { 2 } else { 1 });
        assert_eq!(ChunkMessage::decode(good.clone()), Ok(message));
        for at in 0..good.len() {
            let mut bytes = good.to_vec();
            bytes[at] ^= 0x11;
            assert!(ChunkMessage::decode(bytes.into()).is_err(), "byte {at}");
            assert!(ChunkMessage::decode(good.slice(..at)).is_err(), "truncated at {at}");
        }
        assert!(SnapshotMeta::decode(good).is_err());
    }
}
