//! A bounded buffer that keeps the head and tail of the command's output and drops the middle.

use std::collections::VecDeque;

use crate::model::{EventCode, SAVED_OUTPUT_BYTES};
use crate::sys::Tick;
use crate::text::secrets::KnownSecrets;
use crate::text::{Excerpt, last_line};

const HEAD_BYTES: usize = 64 << 10;
const TAIL_BYTES: usize = 1 << 20;

#[derive(Clone, Default)]
pub(super) struct OutputBuffer {
    head: Vec<u8>,
    tail: VecDeque<u8>,
    /// How many bytes were dropped between the head and the tail.
    omitted: usize,
    written_at: Option<Tick>,
}

impl OutputBuffer {
    pub fn push(&mut self, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.written_at = Some(Tick::now());
        }

        let room = HEAD_BYTES - self.head.len();
        let (for_head, for_tail) = bytes.split_at(room.min(bytes.len()));
        self.head.extend_from_slice(for_head);
        self.tail.extend(for_tail);

        let excess = self.tail.len().saturating_sub(TAIL_BYTES);
        self.tail.drain(..excess);
        self.omitted += excess;
    }

    /// Returns the buffered output. If bytes were dropped, a message takes their place.
    pub fn contents(&self, format_message: fn(EventCode, &str) -> String) -> Vec<u8> {
        let mut contents = self.head.clone();
        if self.omitted > 0 {
            let kib = self.omitted.div_ceil(1024);
            let message = format!("{kib} KiB of the output are missing here");
            let gap = format!("\n{}\n", format_message(EventCode::OutputOmitted, &message));
            contents.extend_from_slice(gap.as_bytes());
        }
        contents.extend(&self.tail);
        contents
    }

    pub fn total_bytes(&self) -> u64 {
        (self.head.len() + self.omitted + self.tail.len()) as u64
    }

    /// When the last output arrived.
    pub fn written_at(&self) -> Option<Tick> {
        self.written_at
    }

    /// Returns the end of the output, back to where bytes were dropped.
    fn end(&self) -> Vec<u8> {
        let (older, newer) = self.tail.as_slices();
        if self.omitted == 0 {
            return [&self.head, older, newer].concat();
        }

        // Leave out the word that was cut in half, because it may be the rest of a secret.
        let mut end = [older, newer].concat();
        let word_end = end.iter().position(|byte| b" \t\r\n\"".contains(byte));
        end.split_off(word_end.unwrap_or(0))
    }

    /// Returns as much of the end of the output as can be saved, with `secrets` masked.
    pub fn excerpt(&self, secrets: &KnownSecrets) -> Excerpt {
        let mut excerpt = Excerpt::of(&self.end(), secrets, SAVED_OUTPUT_BYTES);
        excerpt.is_cut |= self.omitted > 0;
        excerpt
    }

    pub fn last_line(&self, secrets: &KnownSecrets) -> Option<String> {
        last_line(&self.end(), secrets)
    }
}
