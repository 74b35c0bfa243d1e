//! The requests and responses that carry values of the state machine. `docs/reference/client-protocol.md` specifies them.
//!
//! All calls into the serde implementations of those values are contained by this module's functions.

use bytes::BytesMut;
use raft_core::{
    client::{
        Answer, Never, Request, Tag,
        protocol::{Frame, FrameOf},
    },
    rsm::{FormatError, Machine, Response, Syntax, Write, serde_format::Role},
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    batch,
    frame::{self, HEADER_BYTES, kind, write_frame},
};
use crate::{Message, Replicated, boundary::contain};

pub(crate) type RequestOf<M> = Request<<M as Machine>::Command, <M as Machine>::Query>;
pub(crate) type AnswerOf<M> = Answer<<M as Machine>::Reply, <M as Machine>::Answer>;

/// The last bytes of a request that ends with a [`Stamp`].
const STAMP_MAGIC: [u8; 7] = *b"\xffstamp\xfe";

/// The variant numbers that precede the value in a response.
const REPLY: &[u8] = &[0, 0];
const REPLAYED: &[u8] = &[0, 1];
const READ: &[u8] = &[1];
const BATCH: &[u8] = &[13];
/// An upper bound on the size of a response without its value.
pub(super) const HEAD_BYTES_MAX: usize = 32;

/// A client's statement of how it has encoded a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    /// The id of the server's interface, against which the client has checked its own types.
    pub(crate) interface: u64,
    pub(crate) encoding: Syntax,
    /// Whether that interface is the client's own.
    pub(crate) is_own: bool,
}

impl Stamp {
    pub(super) const BYTES: usize = 16;
    const CBOR: u8 = 1;
    const OWN: u8 = 2;
    /// Accompanies `CBOR` if the client reads and writes [`Syntax::Cbor`].
    const PLAIN: u8 = 4;

    /// Returns the stamp of a request that has not been checked against any interface.
    pub(crate) const fn unchecked(encoding: Syntax) -> Self {
        Self { interface: 0, encoding, is_own: false }
    }

    pub(super) fn write(self, out: &mut Vec<u8>) {
        let cbor = match self.encoding {
            Syntax::Postcard => 0,
            Syntax::PrefixedCbor => Self::CBOR,
            Syntax::Cbor => Self::CBOR | Self::PLAIN,
        };
        let own = if self.is_own { Self::OWN } else { 0 };

        out.extend_from_slice(&self.interface.to_le_bytes());
        out.push(cbor | own);
        out.extend_from_slice(&STAMP_MAGIC);
    }

    /// Splits the body of a request into its content and its stamp, if it has one.
    pub(crate) fn split(body: &[u8]) -> (&[u8], Option<Self>) {
        let stamped = || {
            let (flags, rest) = body.strip_suffix(&STAMP_MAGIC)?.split_last()?;
            let (content, interface) = rest.split_last_chunk()?;
            let stamp = Self {
                interface: u64::from_le_bytes(*interface),
                encoding: match (flags & Self::CBOR, flags & Self::PLAIN) {
                    (0, _) => Syntax::Postcard,
                    (_, 0) => Syntax::PrefixedCbor,
                    _ => Syntax::Cbor,
                },
                is_own: flags & Self::OWN != 0,
            };
            Some((content, Some(stamp)))
        };
        stamped().unwrap_or((body, None))
    }
}

/// Appends the frame of a request, except a batch, to `out`. A request with a command or a query gets
/// `stamp`.
pub(crate) fn encode_request<C: Message + Clone, Q: Message + Clone>(
    tag: Tag,
    request: &Request<C, Q>,
    stamp: Stamp,
    out: &mut Vec<u8>,
) -> Result<(), Never> {
    let mut result = Ok(());
    write_frame(out, kind::ASK, |out| {
        result = match *request {
            Request::Write(Write::Run(ref command)) => {
                write_stamped(tag, Request::Write(Write::Run(())), command, stamp, out)
            }
            Request::Write(Write::InSession { session, serial, acknowledged, ref command }) => {
                let write = Write::InSession { session, serial, acknowledged, command: () };
                write_stamped(tag, Request::Write(write), command, stamp, out)
            }
            Request::Write(Write::Keyed(ref key, ref command)) => write_stamped(
                tag,
                Request::Write(Write::Keyed(key.clone(), ())),
                command,
                stamp,
                out,
            ),
            Request::Read(read, ref query) => {
                write_stamped(tag, Request::Read(read, ()), query, stamp, out)
            }
            Request::Watch(watch, ref query) => {
                write_stamped(tag, Request::Watch(watch, ()), query, stamp, out)
            }
            // The protocol has this request as a `Close` that a number follows.
            Request::Write(Write::CloseOwn { session, acknowledged }) => {
                let close: Request<(), ()> = Request::Write(Write::Close { session });
                write_head(&(tag, close, acknowledged), out)
            }
            // The other requests have no value, so they need no encoder for the application's types.
            _ => {
                let head = request.clone().try_map(|_| Ok(()), |_| Ok(()));
                head.and_then(|head: Request<(), ()>| write_head(&(tag, head), out))
            }
        };
        result.is_ok()
    });
    result
}

fn write_stamped<T: Serialize + DeserializeOwned>(
    tag: Tag,
    head: Request<(), ()>,
    value: &T,
    stamp: Stamp,
    out: &mut Vec<u8>,
) -> Result<(), Never> {
    write_head(&(tag, head), out)?;
    write_value(|| stamp.encoding.write_request(Role::Request, value, out))?;
    stamp.write(out);
    Ok(())
}

pub(super) fn write_head(head: &impl Serialize, out: &mut Vec<u8>) -> Result<(), Never> {
    postcard::to_extend(head, out).map_err(|_| Never::Unwritable)
}

pub(super) fn write_value(write: impl FnOnce() -> Result<(), FormatError>) -> Result<(), Never> {
    contain(write)?.map_err(|_| Never::Unwritable)
}

pub(super) fn read_value<T: Serialize + DeserializeOwned>(
    encoding: Syntax,
    role: Role,
    bytes: &[u8],
) -> Result<T, Never> {
    contain(|| encoding.read(role, bytes))?.map_err(|_| Never::Unreadable)
}

/// Splits the content of a request into the request without its command or query, and the rest.
fn read_head(content: &[u8]) -> Result<(Request<(), ()>, &[u8]), Never> {
    let head = postcard::take_from_bytes::<(Tag, Request<(), ()>)>(content);
    let ((_, head), value) = head.map_err(|_| Never::Unreadable)?;

    // The protocol has `CloseOwn` as a `Close` that a number follows.
    if let Request::Write(Write::Close { session }) = head
        && !value.is_empty()
    {
        let acknowledged = postcard::from_bytes(value).map_err(|_| Never::Unreadable)?;
        return Ok((Request::Write(Write::CloseOwn { session, acknowledged }), &[]));
    }
    Ok((head, value))
}

/// Decodes the content of a request, without its stamp. A command or a query must fill all of it.
pub(crate) fn decode_request<M: Replicated>(
    content: &[u8],
    encoding: Syntax,
) -> Result<RequestOf<M>, Never> {
    let (head, value) = read_head(content)?;
    let is_batch = matches!(head, Request::Write(Write::Batch { .. }));
    let mut items = value;
    head.try_map(
        |()| {
            if is_batch {
                batch::read_item(encoding, Role::Request, &mut items)
            } else {
                read_value(encoding, Role::Request, value)
            }
        },
        |()| read_value(encoding, Role::Request, value),
    )
}

/// Returns the reason for rejecting the undecodable request `content`, which has `stamp`.
pub(crate) fn blame(never: Never, content: &[u8], stamp: Option<Stamp>) -> Never {
    let head = postcard::from_bytes::<(Tag, Request<(), ()>)>(content);
    let is_write = matches!(head, Ok((_, Request::Write(_))));
    let has_equal_types = stamp.is_some_and(|stamp| stamp.is_own);

    if never == Never::Unreadable && is_write && has_equal_types { Never::Malformed } else { never }
}

/// Returns the commands of the request `frame`, as a server would decode them.
#[cfg(feature = "io")]
pub(crate) fn commands_of<M: Replicated>(frame: &[u8]) -> Vec<M::Command> {
    let (Some(kind::ASK), body) = frame::split(frame) else { return Vec::new() };
    let (content, stamp) = Stamp::split(body);
    let encoding = stamp.map_or(Syntax::Postcard, |stamp| stamp.encoding);

    match decode_request::<M>(content, encoding) {
        Ok(Request::Write(
            Write::Run(command) | Write::InSession { command, .. } | Write::Keyed(_, command),
        )) => vec![command],
        Ok(Request::Write(Write::Batch { commands, .. })) => commands,
        _ => Vec::new(),
    }
}

/// How responses are encoded for one caller.
#[derive(Clone, Copy)]
pub(crate) struct Delivery {
    pub(crate) encoding: Syntax,
    pub(crate) frame_bytes_max: usize,
}

impl Delivery {
    /// Returns the frame of a response. If its value cannot be sent, the frame says so instead.
    pub(crate) fn encode_answer<M: Replicated>(
        self,
        tag: Tag,
        answer: AnswerOf<M>,
    ) -> Option<Vec<u8>> {
        if let Answer::Batch { ref responses, window, is_rest_unknown } = answer {
            return self.encode_batch(tag, responses, window, is_rest_unknown);
        }

        let mut out = Vec::with_capacity(2 * HEAD_BYTES_MAX);
        let untyped = match self.write_answer::<M>(tag, &answer, &mut out) {
            Some(Ok(())) => return Some(out),
            Some(Err(never)) => substitute(&answer, never),
            None => answer,
        };
        FrameOf::<M>::Answer(tag, untyped.into()).encode(self.frame_bytes_max).ok()
    }

    /// Replaces `answer` with what a client in another process would receive. `scratch` is a reusable
    /// buffer.
    pub(crate) fn pass_answer<M: Replicated>(
        self,
        tag: Tag,
        answer: &mut AnswerOf<M>,
        scratch: &mut Vec<u8>,
    ) {
        let mut passed = match answer {
            Answer::Written(Response::Reply(reply) | Response::Replayed(reply)) => {
                self.pass_value(reply, scratch)
            }
            Answer::Read { answer, .. } => self.pass_value(answer, scratch),
            Answer::Batch { responses, .. } => {
                for response in responses {
                    if let Response::Reply(reply) | Response::Replayed(reply) = response
                        && self.pass_value(reply, scratch).is_err()
                    {
                        *response = Response::ReplyLost { digest: 0 };
                    }
                }
                return;
            }
            _ => return,
        };

        // Only the whole frame shows whether a value near the limit fits.
        if passed.is_ok() && scratch.len() + HEAD_BYTES_MAX > self.frame_bytes_max {
            scratch.clear();
            passed = self.write_answer::<M>(tag, answer, scratch).unwrap_or(passed);
        }
        if let Err(never) = passed {
            *answer = substitute(answer, never);
        }
    }

    /// Encodes `value` into `scratch`, and replaces it with its decoded copy.
    fn pass_value<T: Serialize + DeserializeOwned>(
        self,
        value: &mut T,
        scratch: &mut Vec<u8>,
    ) -> Result<(), Never> {
        scratch.clear();
        write_value(|| self.encoding.write(Role::Result, value, scratch))?;
        if scratch.len() > self.frame_bytes_max {
            return Err(Never::TooLarge { max: self.frame_bytes_max as u64 });
        }

        *value = read_value(self.encoding, Role::Result, scratch)?;
        Ok(())
    }

    /// Writes the frame of a response that has a value.
    fn write_answer<M: Replicated>(
        self,
        tag: Tag,
        answer: &AnswerOf<M>,
        out: &mut Vec<u8>,
    ) -> Option<Result<(), Never>> {
        Some(match answer {
            Answer::Written(Response::Reply(reply)) => self.write(tag, REPLY, reply, &(), out),
            Answer::Written(Response::Replayed(reply)) => {
                self.write(tag, REPLAYED, reply, &(), out)
            }
            Answer::Read { answer, index } => self.write(tag, READ, answer, index, out),
            _ => return None,
        })
    }

    fn write(
        self,
        tag: Tag,
        variant: &[u8],
        value: &impl Serialize,
        tail: &impl Serialize,
        out: &mut Vec<u8>,
    ) -> Result<(), Never> {
        out.extend_from_slice(&[kind::ANSWER, 0, 0, 0, 0]);
        write_head(&tag, out)?;
        out.extend_from_slice(variant);

        // Postcard's values follow in place. CBOR comes after the tail, because it has no length.
        let is_in_place = self.encoding == Syntax::Postcard;
        if !is_in_place {
            write_head(tail, out)?;
        }
        write_value(|| self.encoding.write(Role::Result, value, out))?;
        if is_in_place {
            write_head(tail, out)?;
        }

        let length = match u32::try_from(out.len() - HEADER_BYTES) {
            Ok(length) if length as usize <= self.frame_bytes_max => length,
            _ => return Err(Never::TooLarge { max: self.frame_bytes_max as u64 }),
        };
        out[1..HEADER_BYTES].copy_from_slice(&length.to_le_bytes());
        Ok(())
    }
}

/// Returns the frame of a rejection with the reason `newer`, for which a client of 0.2.0 reads `older`.
pub(crate) fn encode_rejection(tag: Tag, older: Never, newer: Never) -> Vec<u8> {
    frame::encode(kind::ANSWER, &(tag, Answer::<(), ()>::Never(older), newer))
}

/// Returns the response that replaces `answer`, whose value cannot be delivered because of `never`.
fn substitute<R, A, S, B>(answer: &Answer<R, A>, never: Never) -> Answer<S, B> {
    match answer {
        // The command has been applied, so the caller must not take it for rejected.
        Answer::Written(_) => Answer::Written(Response::ReplyLost { digest: 0 }),
        _ => Answer::Never(never),
    }
}

/// Decodes the frame of a response. If only its value cannot be decoded, the result says so instead.
pub(crate) fn decode_answer<M: Replicated>(
    mut frame: BytesMut,
    encoding: Syntax,
) -> Option<(Tag, AnswerOf<M>)> {
    let (Some(kind::ANSWER), body) = frame::split(&frame) else { return None };
    let (tag, content) = postcard::take_from_bytes(body).ok()?;
    if content.starts_with(BATCH) {
        return Some((tag, batch::decode_answer(content, encoding)?));
    }
    let has_value = [REPLY, REPLAYED, READ].iter().any(|variant| content.starts_with(variant));

    if !has_value && let Ok((Answer::<(), ()>::Never(_), newer)) = postcard::from_bytes(content) {
        return Some((tag, Answer::Never(newer)));
    }

    let decoded = if has_value && encoding != Syntax::Postcard {
        decode_cbor_answer::<M>(content)
    } else {
        let is_read = content.starts_with(READ);
        match contain(|| FrameOf::<M>::cut(&mut frame, usize::MAX)) {
            Ok(Ok(Some(Frame::Answer(_, answer)))) => Ok(*answer),
            _ if !has_value => return None,
            Ok(_) if is_read => Err(Never::Unreadable),
            Err(panic) if is_read => Err(panic.into()),
            _ => Ok(Answer::Written(Response::ReplyLost { digest: 0 })),
        }
    };
    Some((tag, decoded.unwrap_or_else(Answer::Never)))
}

fn decode_cbor_answer<M: Replicated>(content: &[u8]) -> Result<AnswerOf<M>, Never> {
    let head = postcard::take_from_bytes::<Answer<(), ()>>(content);
    let (head, value) = head.map_err(|_| Never::Unreadable)?;
    let reply = || read_value(Syntax::Cbor, Role::Result, value);

    let answer = match head {
        Answer::Read { index, .. } => {
            let answer = read_value(Syntax::Cbor, Role::Result, value);
            answer.map(|answer| Answer::Read { answer, index })
        }
        Answer::Written(Response::Replayed(())) => {
            reply().map(|reply| Answer::Written(Response::Replayed(reply)))
        }
        _ => reply().map(|reply| Answer::Written(Response::Reply(reply))),
    };
    Ok(answer.unwrap_or_else(|never| substitute(&head, never)))
}

#[cfg(test)]
mod tests {
    use raft_core::{client::CallId, rsm::SessionId};

    use super::*;
    use crate::machines::Kv;

    #[test]
    fn a_close_with_proof_is_sent_as_a_plain_close_and_a_number() {
        let tag = Tag { call: CallId(1), attempt: 1 };
        let session = SessionId(7);
        let request: RequestOf<Kv> =
            Request::Write(Write::CloseOwn { session, acknowledged: u64::MAX });

        let mut frame = Vec::new();
        encode_request(tag, &request, Stamp::unchecked(Syntax::Postcard), &mut frame).unwrap();
        let (content, _) = Stamp::split(&frame[HEADER_BYTES..]);
        assert_eq!(decode_request::<Kv>(content, Syntax::Postcard), Ok(request));

        let sent: (Tag, RequestOf<Kv>, u64) = postcard::from_bytes(content).unwrap();
        assert_eq!(sent, (tag, Request::Write(Write::Close { session }), u64::MAX));
    }
}
