//! Decodes text files, including those that Windows tools such as PowerShell write.

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Decodes a file in UTF-8 or UTF-16, with or without a byte-order mark, and normalizes its line
/// endings. Returns `None` if the bytes aren't valid in the encoding that they appear to use.
pub fn decode(bytes: &[u8]) -> Option<String> {
    // Without a byte-order mark, we recognize UTF-16 by assuming that the first character is ASCII.
    // One of its two bytes is then zero, and the position of the zero reveals the byte order.
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=255, 0, ..] => decode_utf_16(bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, 1..=255, ..] => decode_utf_16(bytes, u16::from_be_bytes)?,
        _ => str::from_utf8(bytes).ok()?.to_owned(),
    };

    let text = text.trim_start_matches(BYTE_ORDER_MARK);
    Some(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn decode_utf_16(bytes: &[u8], decode_unit: fn([u8; 2]) -> u16) -> Option<String> {
    // Tolerate an odd byte at the end, such as a newline that a Unix tool has appended.
    let (pairs, _odd_byte) = bytes.as_chunks();
    let units: Vec<u16> = pairs.iter().copied().map(decode_unit).collect();
    String::from_utf16(&units).ok()
}
