//! The encoded text of large changes, which all watchers share.
//!
//! Watchers that stop reading at the same change therefore hold one copy, and none of them holds memory
//! that other responses need.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::machine::Position;

pub(super) struct Texts {
    unsent: Mutex<BTreeMap<Position, Weak<Text>>>,
    bytes: Arc<Semaphore>,
}

/// The memory for a text is used up. The field is the size of that text.
#[derive(Debug)]
pub(super) struct NoRoom(u32);

/// Memory that is reserved for one text.
pub(super) struct Room(OwnedSemaphorePermit);

struct Text {
    text: String,
    position: Position,
    owner: Arc<Texts>,
    _room: Room,
}

/// One watcher's reference to a text.
struct Share(Arc<Text>);

impl Texts {
    pub(super) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { unsent: Mutex::default(), bytes: Arc::new(Semaphore::new(bytes_max)) })
    }

    /// Returns the text of the change at `position`. Calls `encode` only if no watcher has that text.
    pub(super) fn get(
        self: &Arc<Self>,
        position: Position,
        room: Option<Room>,
        encode: impl FnOnce() -> String,
    ) -> Result<Bytes, NoRoom> {
        let existing = self.unsent().get(&position).and_then(Weak::upgrade);
        if let Some(text) = existing {
            return Ok(Bytes::from_owner(Share(text)));
        }

        let mut text = encode();
        text.shrink_to_fit();
        let bytes = text.len() as u32;
        let _room = room
            .filter(|room| room.0.num_permits() >= text.len())
            .or_else(|| Arc::clone(&self.bytes).try_acquire_many_owned(bytes).ok().map(Room))
            .ok_or(NoRoom(bytes))?;

        let text = Arc::new(Text { text, position, owner: Arc::clone(self), _room });
        self.unsent().insert(position, Arc::downgrade(&text));
        Ok(Bytes::from_owner(Share(text)))
    }

    /// Waits, in order of arrival, until other texts have been sent or their clients have timed out.
    pub(super) async fn wait_for(&self, NoRoom(bytes): NoRoom) -> Option<Room> {
        Arc::clone(&self.bytes).acquire_many_owned(bytes).await.ok().map(Room)
    }

    fn unsent(&self) -> MutexGuard<'_, BTreeMap<Position, Weak<Text>>> {
        self.unsent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Text {
    fn drop(&mut self) {
        let mut unsent = self.owner.unsent();
        // Another thread may have encoded the same change again.
        if unsent.get(&self.position).is_some_and(|text| text.strong_count() == 0) {
            unsent.remove(&self.position);
        }
    }
}

impl AsRef<[u8]> for Share {
    fn as_ref(&self) -> &[u8] {
        self.0.text.as_bytes()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn watchers_share_a_text_and_wait_for_the_room_of_another() {
        let texts = Texts::new(8);
        let [first, second] = [1, 2].map(Position::end_of);
        let one = texts.get(first, None, || "first".into()).unwrap();
        let other = texts.get(first, None, || unreachable!("the text exists")).unwrap();
        assert_eq!(one.as_ptr(), other.as_ptr());

        let no_room = texts.get(second, None, || "second".into()).unwrap_err();
        let mut room = Box::pin(texts.wait_for(no_room));
        drop(one);
        assert!(room.as_mut().now_or_never().is_none());

        drop(other);
        let room = room.now_or_never().unwrap();
        assert_eq!(texts.get(second, room, || "second".into()).unwrap(), "second");
        assert!(texts.unsent().is_empty());
    }
}
