//! Decoding of text that a person has typed or saved.

use std::io;
use std::ops::Range;

use encoding_rs::{Encoding, UTF_8};
use essaim_jobs::Diagnostic;

/// Byte order mark in UTF-8.
pub const MARK: &[u8] = b"\xef\xbb\xbf";
const CTRL_Z: u8 = 0x1a;
const SAVE_AS_UTF_8: &str = "save the file as UTF-8";

/// Returns a saved text with `\n` as its only line end, and without byte order marks.
///
/// The result is UTF-8 if the text has a mark, or if `encoding` is given. Any other bytes stay as
/// they are: file names need not be UTF-8.
///
/// # Errors
/// Returns an error if the text has bytes that its encoding does not allow, or ends with Ctrl-Z.
pub fn decode(saved: Vec<u8>, encoding: Option<&'static Encoding>) -> Result<Vec<u8>, Diagnostic> {
    let marked = Encoding::for_bom(&saved).map(|(encoding, _)| encoding);
    let text = with_line_feeds(match marked.or(encoding) {
        Some(encoding) => to_utf8(&saved, encoding)?.into_bytes(),
        None => saved,
    });
    if text.ends_with(&[CTRL_Z]) {
        let hint = "DOS marks the end of a file so: delete that last character";
        return Err(Diagnostic::new("it ends with Ctrl-Z", hint));
    }
    Ok(text)
}

/// Decodes a text that is UTF-8 unless it has a mark. Otherwise works as [`decode`] does.
///
/// # Errors
/// Returns the errors of [`decode`], and an error if the text has a zero byte.
pub fn decode_string(saved: Vec<u8>) -> Result<String, Diagnostic> {
    let text = decode(saved, None)?;
    if let Some(zero) = memchr::memchr(0, &text) {
        let line = line_at(&text, zero);
        let message =
            format!("line {line} has a zero byte, as in UTF-32, or in UTF-16 without a mark");
        return Err(Diagnostic::new(message, SAVE_AS_UTF_8));
    }
    to_utf8(&text, UTF_8)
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

/// True if a text begins with the mark of an encoding that has more than one byte for a line end.
#[must_use]
pub fn is_wide(start: &[u8]) -> bool {
    Encoding::for_bom(start).is_some_and(|(encoding, _)| encoding != UTF_8)
}

fn to_utf8(saved: &[u8], encoding: &'static Encoding) -> Result<String, Diagnostic> {
    let (text, has_errors) = encoding.decode_with_bom_removal(saved);
    if has_errors {
        let line = line_at(text.as_bytes(), text.find(char::REPLACEMENT_CHARACTER).unwrap_or(0));
        let message = format!("line {line} is not {}", encoding.name());
        return Err(Diagnostic::new(message, SAVE_AS_UTF_8));
    }
    Ok(text.into_owned())
}

/// Bytes that end the lines of a saved text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineEnds {
    /// `\n`, `\r\n` and `\r`, in any mixture.
    Any,
    /// `\n` alone. A `\r` is a part of its line, as in the name of a file.
    Unix,
    /// `\n` with all `\r` before it.
    Windows,
}

impl LineEnds {
    /// Returns the ends that a text shows up to its first `\n`, or in all if it has none. A reader of
    /// a pipe cannot wait for more.
    #[must_use]
    pub fn of_start(start: &[u8]) -> LineEnds {
        match start {
            [.., b'\r', b'\n'] => LineEnds::Windows,
            [.., b'\n'] => LineEnds::Unix,
            _ if start.trim_ascii_end().contains(&b'\r') => LineEnds::Any,
            _ => LineEnds::Unix,
        }
    }

    /// Finds the first line of a text. Returns its range without its end and its byte order marks,
    /// and the offset of the next line. Joined files have marks on later lines, too.
    #[must_use]
    pub fn first_line(self, text: &[u8]) -> (Range<usize>, usize) {
        let mut start = 0;
        while text[start..].starts_with(MARK) {
            start += MARK.len();
        }
        let found = match self {
            LineEnds::Any => memchr::memchr2(b'\n', b'\r', text),
            LineEnds::Unix | LineEnds::Windows => memchr::memchr(b'\n', text),
        };
        let mut end = found.unwrap_or(text.len());
        let next = if text[end..].starts_with(b"\r\n") { end + 2 } else { text.len().min(end + 1) };
        while self == LineEnds::Windows && text[start..end].ends_with(b"\r") {
            end -= 1;
        }
        (start..end, next)
    }
}

/// Replaces each line end by `\n`, and removes the byte order marks from each line.
#[must_use]
pub fn with_line_feeds(mut text: Vec<u8>) -> Vec<u8> {
    let mut from = 0;
    let mut to = 0;
    while from < text.len() {
        let (line, next) = LineEnds::Any.first_line(&text[from..]);
        text.copy_within(from + line.start..from + line.end, to);
        to += line.len();
        if line.end < next {
            text[to] = b'\n';
            to += 1;
        }
        from += next;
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
        let mut forms = Vec::new();
        for end in ["\n", "\r\n", "\r"] {
            let plain = clean.replace('\n', end);
            let marked = format!("\u{feff}{plain}");
            forms.extend([wide(&marked, u16::to_le_bytes), wide(&marked, u16::to_be_bytes)]);
            forms.extend([plain.into_bytes(), marked.into_bytes()]);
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
    fn no_encoding_is_guessed() {
        let unmarked = b"a\0b\0\n\0c\0\n\0";
        assert_eq!(decode(unmarked.to_vec(), None).unwrap(), unmarked);
        assert_eq!(decode(unmarked.to_vec(), Some(encoding_rs::UTF_16LE)).unwrap(), b"ab\nc\n");
    }

    #[test]
    fn a_text_that_cannot_be_read_is_refused_with_the_cause() {
        for (saved, cause) in [
            (&b"\xff\xfea\0\n\0b"[..], "line 2 is not UTF-16LE"),
            (b"\xef\xbb\xbfa\nZo\xeb\n", "line 2 is not UTF-8"),
            (b"\xff\xfe\0\0a\0\0\0", "line 1 has a zero byte, as in UTF-32"),
            (b"a\0\n\0", "UTF-16 without a mark"),
            (b"a\r\n\x1a", "it ends with Ctrl-Z"),
        ] {
            let message = decode_string(saved.to_vec()).unwrap_err().message;
            assert!(message.contains(cause), "{message}");
        }
    }
}
