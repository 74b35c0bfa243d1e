//! The requests and responses for batches of commands. `docs/reference/client-protocol.md` specifies them.
//!
//! Each is the core's message without the state machine's values, which follow with their lengths.

use raft_core::{
    client::{Answer, Never, Request, Tag},
    rsm::{FormatError, Response, Syntax, Write, serde_format::Role},
};

use super::{
    frame::{HEADER_BYTES, kind, write_frame},
    typed::{Delivery, HEAD_BYTES_MAX, Stamp, read_value, write_head, write_value},
};
use crate::{Message, engine::Settings};

/// The size at which a batch or its replies are cut, so that they delay other frames only briefly.
const BATCH_BYTES: usize = 256 << 10;
/// The most bytes of replies in a response: what a client accepts from a server, less room for the heads.
const REPLIES_BYTES_MAX: usize = Settings::FRAME_BYTES_MAX as usize - (1 << 20);

/// Returns the size that the frame of a batch should not exceed, given the limit of its receiver.
pub(crate) fn bytes_max(frame_bytes_max: usize) -> usize {
    BATCH_BYTES.min(frame_bytes_max)
}

/// Appends the value that `write` encodes to `out`, after its length. Returns that length.
fn write_item(
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), FormatError>,
) -> Option<usize> {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    write_value(|| write(out)).ok()?;

    let length = out.len() - start - 4;
    out[start..start + 4].copy_from_slice(&u32::try_from(length).ok()?.to_le_bytes());
    Some(length)
}

/// Removes the first value from `items`, and decodes it.
pub(super) fn read_item<T: Message>(
    encoding: Syntax,
    role: Role,
    items: &mut &[u8],
) -> Result<T, Never> {
    let (length, rest) = items.split_first_chunk().ok_or(Never::Unreadable)?;
    *items = rest;
    let item = items.split_off(..u32::from_le_bytes(*length) as usize);
    read_value(encoding, role, item.ok_or(Never::Unreadable)?)
}

/// Returns the frame for `write`, a batch whose commands are `commands`. If they do not all fit, returns the
/// number of commands that do, which may be 0.
pub(crate) fn encode_request<C: Message>(
    tag: Tag,
    write: Write<()>,
    commands: &[C],
    stamp: Stamp,
    frame_bytes_max: usize,
) -> Result<Vec<u8>, usize> {
    let limit = HEADER_BYTES + bytes_max(frame_bytes_max).saturating_sub(Stamp::BYTES);
    let mut out = Vec::with_capacity(HEAD_BYTES_MAX * commands.len());
    let mut count = 0;

    let is_complete = write_frame(&mut out, kind::ASK, |out| {
        if write_head(&(tag, Request::<(), ()>::Write(write)), out).is_err() {
            return false;
        }
        for command in commands {
            let write = |out: &mut _| stamp.encoding.write_request(Role::Request, command, out);
            if write_item(out, write).is_none() || out.len() > limit {
                return false;
            }
            count += 1;
        }
        stamp.write(out);
        true
    });
    if is_complete { Ok(out) } else { Err(count) }
}

impl Delivery {
    /// Returns the frame of an [`Answer::Batch`]. The frame limit applies to each reply and not to their sum,
    /// because the session may not have cached a reply that is left for a retry.
    pub(super) fn encode_batch<R: Message>(
        self,
        tag: Tag,
        responses: &[Response<R>],
        window: u64,
        is_rest_unknown: bool,
    ) -> Option<Vec<u8>> {
        let mut heads = Vec::with_capacity(responses.len());
        let mut items = Vec::new();
        for response in responses {
            let start = items.len();
            let head = response.convert(|reply| {
                let write = |out: &mut _| self.encoding.write(Role::Result, reply, out);
                let length = write_item(&mut items, write)?;
                (length <= self.frame_bytes_max).then_some(())
            });
            if matches!(head, Response::ReplyLost { .. }) {
                items.truncate(start);
            }

            if !heads.is_empty() && items.len() > REPLIES_BYTES_MAX {
                items.truncate(start);
                break;
            }
            heads.push(head);
        }

        let is_rest_unknown = is_rest_unknown || heads.len() < responses.len();
        let mut out = Vec::with_capacity(HEAD_BYTES_MAX + heads.len() + items.len());
        let head = Answer::<(), ()>::Batch { responses: heads, window, is_rest_unknown };
        let is_written = write_frame(&mut out, kind::ANSWER, |out| {
            let is_written = write_head(&(tag, head), out).is_ok();
            out.extend_from_slice(&items);
            is_written
        });
        is_written.then_some(out)
    }
}

/// Decodes the `content` of a response after its tag, if it is an [`Answer::Batch`].
pub(super) fn decode_answer<R: Message, A>(
    content: &[u8],
    encoding: Syntax,
) -> Option<Answer<R, A>> {
    let (head, mut items) = postcard::take_from_bytes::<Answer<(), ()>>(content).ok()?;
    let Answer::Batch { responses, window, is_rest_unknown } = head else { return None };

    let decode =
        |head: &Response<()>| head.convert(|()| read_item(encoding, Role::Result, &mut items).ok());
    Some(Answer::Batch {
        responses: responses.iter().map(decode).collect(),
        window,
        is_rest_unknown,
    })
}

#[cfg(test)]
mod tests {
    use raft_core::{client::CallId, rsm::SessionId};

    use super::*;
    use crate::engine::network::frame;

    const TAG: Tag = Tag { call: CallId(1), attempt: 1 };

    fn head(commands: usize) -> Write<()> {
        let commands = vec![(); commands];
        Write::Batch { session: SessionId(7), serial: 1, acknowledged: 0, commands }
    }

    #[test]
    fn a_batch_that_exceeds_a_frame_reports_how_many_commands_fit() {
        let commands = vec!["x".repeat(100); 5];
        let stamp = Stamp::unchecked(Syntax::Cbor);
        let encode = |bytes_max| encode_request(TAG, head(5), &commands, stamp, bytes_max);

        let body_bytes = encode(1_000).unwrap().len() - HEADER_BYTES;
        assert!(encode(body_bytes).is_ok());
        assert_eq!(encode(body_bytes - 1), Err(4));
        assert_eq!(encode(100), Err(0));
    }

    #[test]
    fn a_batch_with_too_many_commands_is_not_decoded() {
        let decodes =
            |count| postcard::from_bytes::<Write<()>>(&postcard::to_vec(&head(count)).unwrap());
        assert!(decodes(1_024).is_ok());
        assert!(decodes(1_025).is_err());
    }

    #[test]
    fn an_oversized_reply_is_lost_alone_and_the_others_may_exceed_a_frame_together() {
        let reply = |bytes| Response::Reply("x".repeat(bytes));
        let responses = [reply(60), reply(200), Response::Skipped, reply(10), reply(60)];

        for encoding in [Syntax::Postcard, Syntax::Cbor] {
            let delivery = Delivery { encoding, frame_bytes_max: 100 };
            let frame = delivery.encode_batch(TAG, &responses, 9, false).unwrap();
            let (_, content) = postcard::take_from_bytes::<Tag>(frame::split(&frame).1).unwrap();

            let lost = Response::ReplyLost { digest: 0 };
            let responses = vec![reply(60), lost, Response::Skipped, reply(10), reply(60)];
            let expected =
                Answer::<String, ()>::Batch { responses, window: 9, is_rest_unknown: false };
            assert_eq!(decode_answer(content, encoding), Some(expected));
        }
    }
}
