//! Values in postcard, the encoding without names.

use core::cell::Cell;

use postcard::{DecodeError, ser_flavors::Flavor};
use serde::{Serialize, de::DeserializeOwned};

use super::sink::Sink;
use crate::{
    rsm::{
        FormatError,
        nesting::{self, LOGGED_DEPTH_MAX, Nesting, Observer, ReadError},
    },
    wire::CursorError,
};

/// The most fields in a row that [`was_never_readable`] assumes a writer to have left out.
const OMITTED_FIELDS_MAX: usize = 4;
/// The number of leading bytes in which [`was_never_readable`] looks for those fields.
const SEARCHED_BYTES_MAX: usize = 256;

#[inline]
pub(super) fn write(
    value: &impl Serialize,
    out: &mut impl Sink,
    levels: u32,
) -> Result<(), FormatError> {
    let value = Nesting { levels, observer: () }.wrap(value);
    postcard::serialize_with_flavor(&value, Output(out)).map_err(|_| FormatError::Unsupported)
}

/// Returns the value of `item`, which must be a `u8`. Generic code can get it only through a serializer.
#[inline]
pub(super) fn byte_of(item: &impl Serialize) -> u8 {
    struct LastByte(u8);

    impl Sink for LastByte {
        #[inline]
        fn put(&mut self, bytes: &[u8]) {
            self.0 = bytes.last().copied().unwrap_or(self.0);
        }
    }

    let mut last = LastByte(0);
    let written = postcard::serialize_with_flavor(item, Output(&mut last));
    debug_assert!(written.is_ok(), "postcard writes a `u8` as itself");
    last.0
}

struct Output<'a, S>(&'a mut S);

impl<S: Sink> Flavor for Output<'_, S> {
    type Output = ();
    type PushError = !;
    type FinalizeError = !;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), !> {
        self.0.put_byte(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), !> {
        self.0.put(bytes);
        Ok(())
    }

    fn finalize(self) -> Result<(), !> {
        Ok(())
    }
}

#[inline]
pub(super) fn read<T: DeserializeOwned>(bytes: &[u8], levels: u32) -> Result<T, FormatError> {
    match nesting::take_from_bytes(bytes, levels) {
        Ok((value, [])) => Ok(value),
        Ok(_) => Err(CursorError::Trailing.into()),
        Err(ReadError::Decode(DecodeError::Pop(_))) => Err(CursorError::Short.into()),
        Err(error) if needs_self_description(&error) => Err(FormatError::Unsupported),
        Err(_) => Err(CursorError::Value.into()),
    }
}

/// Returns whether a type has failed because it needs an encoding that describes itself.
fn needs_self_description(error: &ReadError) -> bool {
    matches!(
        error,
        ReadError::UnsupportedDeserAny
            | ReadError::UnsupportedDeserIdent
            | ReadError::UnsupportedDeserIgnoredAny
    )
}

/// Returns whether the type `T` itself may have written the command `bytes`, which it cannot read.
/// Otherwise, other types have written the command, and may have applied it.
#[must_use]
pub fn was_never_readable<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> bool {
    let has_unknown_variant = Cell::new(false);
    let nesting = Nesting { levels: LOGGED_DEPTH_MAX, observer: &has_unknown_variant };

    match nesting::take_observed::<T>(bytes, nesting) {
        Err(error) if needs_self_description(&error) => true,
        // The value is nested too deeply, or the type's own validation has rejected it.
        Err(ReadError::Custom(_)) if !has_unknown_variant.get() => true,
        _ => is_written_with_omitted_fields::<T>(bytes),
    }
}

/// Records whether an enum has met a variant that it does not know.
impl Observer for &Cell<bool> {
    fn on_unknown_variant(self) {
        self.set(true);
    }
}

/// Returns whether `bytes` is a `T` from which `skip_serializing_if` has dropped fields. Such a
/// field is `None`, zero or empty, each of which is one zero byte.
fn is_written_with_omitted_fields<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> bool {
    let zeros = [0; OMITTED_FIELDS_MAX];
    let writes_as_bytes = |completed: &[u8]| {
        let Ok((value, _)) = nesting::take_from_bytes::<T>(completed, LOGGED_DEPTH_MAX) else {
            return false;
        };
        nesting::to_vec(&value, LOGGED_DEPTH_MAX).is_ok_and(|written| written == bytes)
    };

    (0..=bytes.len().min(SEARCHED_BYTES_MAX)).any(|position| {
        let (head, tail) = bytes.split_at(position);
        (0..=OMITTED_FIELDS_MAX).any(|count| {
            let (omitted, _) = zeros.split_at(count);
            writes_as_bytes(&[head, omitted, tail, &zeros].concat())
        })
    })
}
