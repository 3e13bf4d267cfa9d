//! Decoding of text that a person has typed or saved.

use std::io;

use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use essaim_jobs::Diagnostic;

/// Byte order mark in UTF-8.
pub const MARK: &[u8] = b"\xef\xbb\xbf";
/// Byte with which old programs for DOS and Windows end a text.
const END_OF_FILE: u8 = 0x1a;
/// Number of bytes in which a line end of UTF-16 is searched.
const SAMPLE_BYTES: usize = 4 << 10;

/// Returns a saved text with `\n` as its only line end, and without byte order marks.
///
/// The result is UTF-8 if the text has a mark or is UTF-16, or if `encoding` is given. Any other
/// bytes stay as they are: file names need not be UTF-8.
///
/// # Errors
/// Returns an error if the text is UTF-32, or has bytes that its encoding does not allow.
pub fn decode(saved: Vec<u8>, encoding: Option<&'static Encoding>) -> Result<Vec<u8>, Diagnostic> {
    if is_utf32(&saved) {
        return Err(Diagnostic::new("it is saved as UTF-32", "save it as UTF-8"));
    }
    let marked = Encoding::for_bom(&saved).map(|(encoding, _)| encoding);
    let text = match marked.or(encoding).or_else(|| utf16(&saved)) {
        Some(encoding) if encoding != UTF_8 => to_utf8(&saved, encoding)?,
        _ => saved,
    };
    Ok(with_line_feeds(text))
}

/// Decodes a text that must be UTF-8 in the end. Otherwise works as [`decode`] does.
///
/// # Errors
/// Returns the errors of [`decode`], and an error if the result is not UTF-8.
pub fn decode_string(saved: Vec<u8>) -> Result<String, Diagnostic> {
    String::from_utf8(decode(saved, None)?).map_err(|error| {
        let line = line_at(error.as_bytes(), error.utf8_error().valid_up_to());
        Diagnostic::new(format!("line {line} is not UTF-8"), "save the file as UTF-8")
    })
}

/// Reads a short text file as any editor may have saved it.
///
/// # Errors
/// Returns an error if the file cannot be read, is no text, or has more than `most` bytes.
pub fn read_short(path: &std::path::Path, most: u64) -> io::Result<String> {
    decode_string(super::whole::read(path, most)?).map_err(|wrong| io::Error::other(wrong.message))
}

/// Returns the number of the line that contains the byte at `offset`, counted from 1.
#[must_use]
pub fn line_at(text: &[u8], offset: usize) -> usize {
    1 + memchr::memchr_iter(b'\n', &text[..offset]).count()
}

/// Removes the white space around a text. Spreadsheets and web pages also have spaces that do not
/// break a line.
#[must_use]
pub fn trim(text: &[u8]) -> &[u8] {
    str::from_utf8(text).map_or(text.trim_ascii(), |text| text.trim().as_bytes())
}

/// True if a text that begins with these bytes has more than one byte for a line end.
#[must_use]
pub fn is_wide(start: &[u8]) -> bool {
    let is_marked = Encoding::for_bom(start).is_some_and(|(encoding, _)| encoding != UTF_8);
    is_marked || is_utf32(start) || utf16(start).is_some()
}

fn is_utf32(start: &[u8]) -> bool {
    start.starts_with(b"\xff\xfe\0\0") || start.starts_with(b"\0\0\xfe\xff")
}

/// Recognises UTF-16 without a mark: it has a line end, and mostly characters of ASCII.
fn utf16(start: &[u8]) -> Option<&'static Encoding> {
    let pairs = start[..start.len().min(SAMPLE_BYTES)].as_chunks::<2>().0;
    let fits = |unit: fn([u8; 2]) -> u16| {
        let units = || pairs.iter().copied().map(unit);
        let plain = units().filter(|unit| matches!(unit, 9 | 10 | 13 | 32..127)).count();
        plain > 1 && 4 * plain >= 3 * pairs.len() && units().any(|unit| matches!(unit, 10 | 13))
    };
    let little = fits(u16::from_le_bytes).then_some(UTF_16LE);
    little.or_else(|| fits(u16::from_be_bytes).then_some(UTF_16BE))
}

fn to_utf8(mut saved: &[u8], encoding: &'static Encoding) -> Result<Vec<u8>, Diagnostic> {
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let mut text = Vec::with_capacity(saved.len());
    let mut piece = [0; 4_096];
    loop {
        let (result, read, written) =
            decoder.decode_to_utf8_without_replacement(saved, &mut piece, true);
        saved = &saved[read..];
        text.extend_from_slice(&piece[..written]);
        match result {
            DecoderResult::InputEmpty => return Ok(text),
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(..) => {
                let line = line_at(&text, text.len());
                let name = encoding.name();
                let message = format!("line {line} is not {name}");
                return Err(Diagnostic::new(message, "save the file as UTF-8"));
            }
        }
    }
}

/// Replaces each line end by `\n`, and removes the byte order mark from each line. Joined files
/// have several marks, and a text that was converted twice has `\r\r\n`.
#[must_use]
pub fn with_line_feeds(mut text: Vec<u8>) -> Vec<u8> {
    let end = text.len() - usize::from(text.last() == Some(&END_OF_FILE));
    let mut from = 0;
    let mut to = 0;
    while from < end {
        while text[from..end].starts_with(MARK) {
            from += MARK.len();
        }
        let len = memchr::memchr2(b'\n', b'\r', &text[from..end]).unwrap_or(end - from);
        text.copy_within(from..from + len, to);
        from += len;
        to += len;
        if from < end {
            from += match text[from..end] {
                [b'\r', b'\r', b'\n', ..] => 3,
                [b'\r', b'\n', ..] => 2,
                _ => 1,
            };
            text[to] = b'\n';
            to += 1;
        }
    }
    text.truncate(to);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_of_a_text_are_decoded_alike() {
        let clean = "name\n\nZoë Lyon\n";
        let wide = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(bytes).collect()
        };
        let mut forms = vec![format!("{clean}\x1a").into_bytes()];
        for end in ["\n", "\r\n", "\r", "\r\r\n"] {
            for mark in ["", "\u{feff}"] {
                let text = mark.to_owned() + &clean.replace('\n', end);
                forms.extend([wide(&text, u16::to_le_bytes), wide(&text, u16::to_be_bytes)]);
                forms.push(text.into_bytes());
            }
        }
        for form in forms {
            assert_eq!(decode_string(form.clone()).unwrap(), clean, "{}", form.escape_ascii());
        }
        let latin = b"name\n\nZo\xeb Lyon\n".to_vec();
        let given = decode(latin.clone(), Some(encoding_rs::WINDOWS_1252));
        assert_eq!(given.unwrap(), clean.as_bytes());
        assert_eq!(decode_string(latin).unwrap_err().message, "line 3 is not UTF-8");
    }

    #[test]
    fn names_that_end_with_zero_bytes_are_not_utf16() {
        assert_eq!(decode(b"a\0b\0".to_vec(), None).unwrap(), b"a\0b\0");
    }

    #[test]
    fn a_damaged_text_is_refused() {
        let error = |saved: &[u8]| decode(saved.to_vec(), None).unwrap_err().message;
        assert_eq!(error(b"\xff\xfea\0\n\0b"), "line 2 is not UTF-16LE");
        assert_eq!(error(b"\xff\xfe\0\0a\0\0\0"), "it is saved as UTF-32");
    }
}
