//! A JSON formatter that hides secrets in string values, and leaves keys and numbers alone.
//!
//! Converting to a `Value` and changing its strings would be simpler, but would sort the fields.

use std::io::{self, Write};

use serde_json::ser::{CharEscape, CompactFormatter, Formatter};

/// Writes compact JSON in which each string value has gone through `mask`.
pub(super) struct MaskingFormatter<F> {
    mask: F,
    is_in_key: bool,
    /// The current string, which serde_json passes on in pieces.
    text: String,
}

impl<F> MaskingFormatter<F> {
    pub fn new(mask: F) -> Self {
        MaskingFormatter {
            mask,
            is_in_key: false,
            text: String::new(),
        }
    }
}

impl<F: Fn(&str) -> String> Formatter for MaskingFormatter<F> {
    fn begin_object_key<W: ?Sized + Write>(
        &mut self,
        writer: &mut W,
        is_first: bool,
    ) -> io::Result<()> {
        self.is_in_key = true;
        CompactFormatter.begin_object_key(writer, is_first)
    }

    fn end_object_key<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        self.is_in_key = false;
        Ok(())
    }

    fn begin_string<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        self.text.clear();
        Ok(())
    }

    fn write_string_fragment<W: ?Sized + Write>(
        &mut self,
        _: &mut W,
        fragment: &str,
    ) -> io::Result<()> {
        self.text += fragment;
        Ok(())
    }

    fn write_char_escape<W: ?Sized + Write>(
        &mut self,
        _: &mut W,
        escape: CharEscape,
    ) -> io::Result<()> {
        self.text.push(match escape {
            CharEscape::Quote => '"',
            CharEscape::ReverseSolidus => '\\',
            CharEscape::Solidus => '/',
            CharEscape::Backspace => '\u{8}',
            CharEscape::FormFeed => '\u{c}',
            CharEscape::LineFeed => '\n',
            CharEscape::CarriageReturn => '\r',
            CharEscape::Tab => '\t',
            CharEscape::AsciiControl(byte) => byte.into(),
        });
        Ok(())
    }

    fn end_string<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        if !self.is_in_key {
            self.text = (self.mask)(&self.text);
        }
        Ok(serde_json::to_writer(writer, &self.text)?)
    }
}
