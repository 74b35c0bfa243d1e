//! Property tests of the wire codec: every encodable value decodes to itself, and invalid input is
//! rejected.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::{collection::vec, prelude::*, strategy::ValueTree, test_runner::TestRunner};
use raft_core::{Envelope, LogIndex, Message, wire};
use raft_proptest::{
    bytes::{
        arbitrary::{Around, entry, envelope, hard_state, meta, position},
        source::Source,
        wire::fuzz_wire,
    },
    strategy::message::any_envelope,
};

use crate::{config, rerun};

#[track_caller]
fn check_property<T: std::fmt::Debug>(
    cases: u32,
    inputs: impl Strategy<Value = T>,
    test: impl Fn(T) -> Result<(), TestCaseError>,
) {
    if let Err(failure) = TestRunner::new(config(cases)).run(&inputs, test) {
        panic!("{failure}\n{}", rerun("wire"));
    }
}

/// Returns `envelope` without the fields that wire version 0 cannot represent.
fn in_version_0(mut envelope: Envelope) -> Envelope {
    match &mut envelope.message {
        Message::RequestVote(request) => request.authorised_by = None,
        Message::AppendReply(reply) => {
            reply.promise_ns = 0;
            reply.applied = LogIndex(0);
        }
        _ => {}
    }
    envelope
}

#[test]
fn every_envelope_round_trips() {
    check_property(4_000, any_envelope(), |envelope| {
        for version in [0, 1] {
            let mut frame = Vec::new();
            if wire::encode(&envelope, version, &mut frame).is_err() {
                prop_assert_eq!(version, 0);
                prop_assert!(frame.is_empty());
                continue;
            }

            let decoded = wire::decode(frame.clone().into())
                .map_err(|error| TestCaseError::fail(format!("version {version}: {error}")))?;
            let wanted =
                if version == 0 { in_version_0(envelope.clone()) } else { envelope.clone() };
            prop_assert_eq!(&decoded.envelope, &wanted);

            let mut encoded = Vec::new();
            wire::encode(&decoded.envelope, version, &mut encoded)
                .expect("a decoded envelope encodes");
            prop_assert_eq!(encoded, frame);
        }
        Ok(())
    });
}

#[test]
fn every_kind_of_message_is_generated() {
    let mut seen = BTreeSet::new();
    let mut runner = TestRunner::new(config(400));
    let strategy = any_envelope();
    for _ in 0..400 {
        let tree = strategy.new_tree(&mut runner).expect("the strategy has no filter");
        seen.insert(tree.current().message.name());
    }

    let all: BTreeSet<_> = wire::MESSAGE_KINDS.iter().map(|(_, name, _)| *name).collect();
    assert_eq!(seen, all);
}

#[test]
fn a_changed_frame_is_rejected_or_has_a_unique_encoding() {
    let change = (any::<prop::sample::Index>(), any::<u8>());
    check_property(
        4_000,
        (any_envelope(), vec(change, 1..4), any::<bool>()),
        |(envelope, changes, seal)| {
            let mut frame = Vec::new();
            wire::encode(&envelope, 1, &mut frame).expect("version 1 encodes every message");
            let good = frame.clone();
            for (at, byte) in changes {
                let at = at.index(frame.len());
                frame[at] = byte;
            }

            if seal {
                wire::reseal(&mut frame);
                fuzz_wire(&frame); // Panics if the frame decodes but re-encodes to different bytes.
            } else if frame != good {
                prop_assert!(wire::decode(frame.into()).is_err());
            }
            Ok(())
        },
    );
}

#[test]
fn storage_records_round_trip() {
    check_property(2_000, vec(any::<u8>(), 0..120), |choices| {
        let mut source = Source::new(&choices);
        let base = Around::default().last;
        let hard = hard_state(&mut source);
        prop_assert_eq!(raft_core::HardState::decode(hard.encode()), Ok(hard));

        let meta = meta(&mut source, base);
        prop_assert_eq!(raft_core::SnapshotMeta::decode(meta.encode()), Ok(meta));

        let at = position(&mut source, base);
        let entry = entry(&mut source, 5);
        let mut log = Vec::new();
        wire::encode_entry(at, &entry, &mut log);
        let mut log = Bytes::from(log);
        prop_assert_eq!(wire::decode_entry(&mut log), Ok((at, entry)));
        prop_assert!(log.is_empty());
        Ok(())
    });
}

#[test]
fn a_stream_splits_at_frame_boundaries() {
    check_property(500, vec(any_envelope(), 1..6), |envelopes| {
        let mut stream = Vec::new();
        for envelope in &envelopes {
            wire::encode(envelope, 1, &mut stream).expect("version 1 encodes every message");
        }

        let mut stream = Bytes::from(stream);
        let mut read = Vec::new();
        while let Ok(Some(len)) = wire::frame_bytes(&stream, 1 << 20) {
            read.push(
                wire::decode(stream.split_to(len)).expect("an unchanged frame decodes").envelope,
            );
        }

        prop_assert!(stream.is_empty());
        prop_assert_eq!(read, envelopes);
        Ok(())
    });
}

#[test]
fn the_same_bytes_generate_the_same_envelope() {
    check_property(500, vec(any::<u8>(), 0..64), |choices| {
        let generated = envelope(&mut Source::new(&choices), &Around::default());
        prop_assert_eq!(&generated, &envelope(&mut Source::new(&choices), &Around::default()));
        Ok(())
    });
}
