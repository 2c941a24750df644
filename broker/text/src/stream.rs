//! Converts a stream that may be text or binary data, piece by piece.

use super::NotText;
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

const MAX_MARK_BYTES: usize = 3;

/// Drops a byte order mark, and converts UTF-16 with such a mark to UTF-8. Other bytes are not changed.
#[derive(Default)]
pub struct Transcoder {
    /// The first bytes, until they show whether there is a mark.
    start: Vec<u8>,
    has_started: bool,
    utf16: Option<Decoder>,
}

impl Transcoder {
    /// Returns the bytes that `piece` completes. An empty piece ends the stream.
    pub fn convert(&mut self, mut piece: Vec<u8>) -> Result<Vec<u8>, NotText> {
        let is_last = piece.is_empty();
        if !self.has_started {
            self.start.append(&mut piece);
            // A short line that somebody types must not wait for the next one.
            if self.start.len() < MAX_MARK_BYTES && !self.start.contains(&b'\n') && !is_last {
                return Ok(Vec::new());
            }
            let (encoding, mark_bytes) = Encoding::for_bom(&self.start).unwrap_or((UTF_8, 0));
            self.utf16 = (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling());
            self.has_started = true;
            piece = self.start.split_off(mark_bytes);
        }
        let Some(decoder) = &mut self.utf16 else { return Ok(piece) };
        let capacity = decoder.max_utf8_buffer_length_without_replacement(piece.len()).ok_or(NotText)?;
        let mut text = String::with_capacity(capacity);
        let (result, _) = decoder.decode_to_string_without_replacement(&piece, &mut text, is_last);
        // The mark of UTF-32 begins like that of UTF-16.
        let is_text = result == DecoderResult::InputEmpty && !text.contains('\0');
        if is_text { Ok(text.into_bytes()) } else { Err(NotText) }
    }
}
