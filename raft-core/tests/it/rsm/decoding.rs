//! Values that are too large or too deeply nested for a frame, a log entry or a snapshot.

use bytes::{Bytes, BytesMut};
use raft_core::{
    LogIndex,
    client::{
        Answer, CallId, Never, Request, Tag,
        protocol::{Frame, FrameOf, Garbage},
    },
    rsm::{Applying, Codec, Encoding, Format, Machine, Reader, Response, Serde, Write},
    wire::CursorError,
};
use serde::{Deserialize, Serialize};

use crate::rsm::{servers::Cluster, stack::with_large_stack};

const TAG: Tag = Tag { call: CallId(1), attempt: 1 };

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
enum Chain {
    #[default]
    End,
    Link(Box<Self>),
}

impl Chain {
    fn of_depth(depth: usize) -> Self {
        (1..depth).fold(Self::End, |chain, _| Self::Link(chain.into()))
    }
}

/// The encoding of `Chain::of_depth(depth)`, by postcard and by [`Codec`].
fn encoded(depth: usize) -> Bytes {
    [vec![1; depth - 1], vec![0]].concat().into()
}

impl Codec for Chain {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend(postcard::to_vec(self).unwrap());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        Ok(if from.tag()? == 0 { Self::End } else { Self::Link(Box::new(from.read()?)) })
    }
}

impl Machine for Chain {
    type Command = Self;
    type Reply = ();
    type Query = ();
    type Answer = ();
    const ENCODING: Encoding = Encoding::Postcard;
    fn apply(&mut self, _: &Applying, _: Self) {}
    fn query(&self, (): ()) {}
}

#[test]
fn a_deeply_nested_command_is_rejected_before_it_enters_the_log() {
    with_large_stack(|| {
        let mut cluster = Cluster::<Serde<Chain>>::new();
        let write = |depth| Request::Write(Write::Run(Chain::of_depth(depth)));
        assert_eq!(cluster.ask(write(256)), Answer::Written(Response::Reply(())));

        let last = cluster.host(1).server.node().last();
        assert_eq!(cluster.ask(write(257)), Answer::Never(Never::Unwritable));
        assert_eq!(cluster.host(1).server.node().last(), last);
    });
}

#[test]
fn every_decoder_rejects_excessive_nesting() {
    with_large_stack(decode_deep_values);
}

#[test]
#[ignore = "needs an optimised build; .ci/nightly/campaigns runs it"]
fn no_decoder_overflows_the_default_stack() {
    decode_deep_values();
}

fn decode_deep_values() {
    let deep = encoded(200_000);
    let read = |bytes: &Bytes| Serde::<Chain>::read_command(&mut Reader::new(bytes));
    assert!(read(&deep).is_err());
    assert!(read(&encoded(1_024)).is_ok(), "earlier releases may have logged this");
    assert!(Serde(Chain::End).restore(1, deep.clone()).is_err());
    assert!(Chain::from_bytes(&deep).is_err());

    let shallow = FrameOf::<Chain>::Ask(TAG, Request::Write(Write::Run(Chain::End)).into());
    let shallow = shallow.encode(100).unwrap();
    let body = [&shallow[5..shallow.len() - 1], &deep].concat();
    let frame = [&shallow[..1], &u32::try_from(body.len()).unwrap().to_le_bytes(), &body].concat();
    let cut = FrameOf::<Chain>::cut(&mut BytesMut::from(&frame[..]), 1 << 20);
    assert_eq!(cut, Err(Garbage::Meaningless));
}

#[test]
fn a_response_that_does_not_fit_never_denies_that_a_write_was_applied() {
    with_large_stack(|| {
        type ChainFrame = Frame<(), (), Chain, Chain>;
        let round_trip = |answer: Answer<Chain, Chain>, max| {
            let bytes = ChainFrame::Answer(TAG, answer.into()).encode(max).unwrap();
            match ChainFrame::cut(&mut BytesMut::from(&bytes[..]), max) {
                Ok(Some(Frame::Answer(TAG, answer))) => *answer,
                other => panic!("{other:?}"),
            }
        };

        for (depth, max) in [(100, 50), (1_100, 2_000)] {
            let reply = Answer::Written(Response::Reply(Chain::of_depth(depth)));
            assert_eq!(round_trip(reply, max), Answer::Written(Response::ReplyLost { digest: 0 }));
        }

        let deep = || Answer::Read { answer: Chain::of_depth(1_000), index: LogIndex(1) };
        assert_eq!(round_trip(deep(), 2_000), deep());
        let read = Answer::Read { answer: Chain::of_depth(100), index: LogIndex(1) };
        assert_eq!(round_trip(read, 50), Answer::Never(Never::TooLarge { max: 50 }));
    });
}

#[test]
fn a_raft_frame_does_not_keep_the_stream_buffer_alive() {
    let bytes = FrameOf::<Chain>::Raft("message".into()).encode(100).unwrap();
    let mut stream = BytesMut::from(&bytes[..]);
    let buffer = stream.as_ptr_range();

    let Ok(Some(Frame::Raft(message))) = FrameOf::<Chain>::cut(&mut stream, 100) else { panic!() };
    assert!(message == "message" && !buffer.contains(&message.as_ptr()));
}
