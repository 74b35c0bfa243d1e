//! Decodes the bytes of a file into text.
//!
//! A file may be compressed with gzip. It is UTF-8, unless a byte-order mark declares UTF-16.

use std::{
    borrow::Cow,
    io::{self, Read},
};

use flate2::read::MultiGzDecoder;

use super::{
    limits::{self, Meter},
    recognise,
};
use crate::{Budget, history::HistoryError};

/// The maximum size of a history file after decompression, in bytes (4 GiB).
const TEXT_MAX: u64 = 4 << 30;
/// The number of bytes that are decompressed between two checks of the limits.
const CHUNK_BYTES: u64 = 1 << 20;
/// The number of bytes from which [`is_history`] decides.
const START_BYTES: u64 = 256 << 10;
/// The number of characters among which a NUL shows that a file is not text.
const BINARY_CHARS: usize = 256;

const GZIP: &[u8] = &[0x1f, 0x8b];

/// Reads `source` to the end, but stops early if it is not text or exceeds the memory that `budget`
/// allows. Checking the result then reports the reason. `expected` is an estimate of the size.
///
/// # Errors
/// Returns any I/O error from `source`, or [`io::ErrorKind::InvalidData`] for more than 4 GiB.
pub fn read_within(source: impl Read, expected: u64, budget: &Budget) -> io::Result<Vec<u8>> {
    let limit = limits::bytes_max(budget, TEXT_MAX).min(TEXT_MAX) + 1;
    if expected.min(limit) > TEXT_MAX {
        return Err(too_large());
    }

    let mut source = source.take(limit);
    let mut content = Vec::new();
    source.by_ref().take(START_BYTES).read_to_end(&mut content)?;
    if !content.starts_with(GZIP) && decode_plain(&content).is_err() {
        return Ok(content);
    }

    // One spare byte lets the reader find the end of the input without reallocating.
    content.try_reserve_exact((expected.min(limit) as usize + 1).saturating_sub(content.len()))?;
    source.read_to_end(&mut content)?;
    if content.len() as u64 > TEXT_MAX { Err(too_large()) } else { Ok(content) }
}

/// Returns whether `source`, which may be compressed, starts like a history.
///
/// # Errors
/// Returns any I/O error from `source`.
pub fn is_history(source: impl Read) -> io::Result<bool> {
    let mut start = Vec::new();
    source.take(START_BYTES).read_to_end(&mut start)?;
    if start.starts_with(GZIP) {
        let packed = core::mem::take(&mut start);
        // The input is cut off, so an error is expected after the part that can be decompressed.
        drop(MultiGzDecoder::new(&packed[..]).take(START_BYTES).read_to_end(&mut start));
    }
    Ok(decode_plain(&start).is_ok_and(|start| recognise::is_history(&start.text)))
}

fn too_large() -> io::Error {
    let reason = format!("the history is larger than {} GiB; split it by key", TEXT_MAX >> 30);
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// The decoded text of a file.
#[derive(Debug)]
pub(super) struct Text<'a> {
    pub(super) text: Cow<'a, str>,
    /// The error for the first malformed sequence, if any. Every such sequence is replaced by
    /// [`char::REPLACEMENT_CHARACTER`], which is harmless in unrelated log lines but makes a value
    /// invalid.
    pub(super) encoding_error: Option<HistoryError>,
}

/// Decompresses and decodes the content of a file.
///
/// # Errors
/// Returns an error if the content cannot be decompressed, is not text, or exceeds the limits of
/// `meter`.
pub(super) fn decode<'a>(
    content: &'a [u8],
    meter: &mut Meter<'_>,
) -> Result<Text<'a>, HistoryError> {
    meter.charge(0)?;
    if !content.starts_with(GZIP) {
        let decoded = decode_plain(content)?;
        meter.charge(if let Cow::Owned(copy) = &decoded.text { copy.len() } else { 0 })?;
        return Ok(decoded);
    }

    let plain = decompress(content, meter)?;
    let Text { text, encoding_error } = decode_plain(&plain)?;
    Ok(Text { text: Cow::Owned(text.into_owned()), encoding_error })
}

fn decompress(content: &[u8], meter: &mut Meter<'_>) -> Result<Vec<u8>, HistoryError> {
    let corrupt = |error| HistoryError::Format {
        reason: format!(
            "cannot decompress the gzip file: {error}; check whether it is truncated or corrupt"
        ),
    };

    let mut source = MultiGzDecoder::new(content);
    let mut plain = Vec::new();
    while plain.len() as u64 <= TEXT_MAX {
        let added = source.by_ref().take(CHUNK_BYTES).read_to_end(&mut plain).map_err(corrupt)?;
        if added == 0 {
            return Ok(plain);
        }
        // The text is copied once while it is decoded.
        meter.charge(2 * added)?;
    }
    Err(HistoryError::Format { reason: too_large().to_string() })
}

fn decode_plain(content: &[u8]) -> Result<Text<'_>, HistoryError> {
    let (mut text, encoding, is_malformed) = encoding_rs::UTF_8.decode(content);
    if text.chars().take(BINARY_CHARS).any(|c| c == '\0') {
        let reason = "the file is not text; extract an archive first, save UTF-16 with a \
                      byte-order mark, and use history.edn instead of Jepsen's test.jepsen";
        return Err(HistoryError::Format { reason: reason.into() });
    }

    // Spreadsheets on macOS can end a line with a carriage return alone.
    if text.contains('\r') && !text.contains('\n') {
        text = text.replace('\r', "\n").into();
    }
    // A log that was captured from a terminal has colour codes.
    if text.contains('\x1b') {
        text = anstream::adapter::strip_str(&text).to_string().into();
    }

    let mut encoding_error = None;
    if is_malformed {
        let valid = text.lines().take_while(|line| !line.contains(char::REPLACEMENT_CHARACTER));
        let reason = format!("the text is not valid {}; save the file as UTF-8", encoding.name());
        encoding_error = Some(HistoryError::Line { line: valid.count() + 1, reason });
    }
    Ok(Text { text, encoding_error })
}
