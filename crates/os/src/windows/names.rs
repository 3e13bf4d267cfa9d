//! Names of files: their encoding, separators, letter case, wildcards, and those that are reserved.
//! The rules are those of Microsoft's "Naming Files, Paths, and Namespaces".

use std::borrow::Cow;
use std::ffi::{OsStr, OsString};
use std::os::windows::ffi::OsStringExt;

use glob::MatchOptions;

/// True if paths and shells are those of Unix, as on the machines that run native programs.
pub const IS_LIKE_WORKERS: bool = false;
/// True if two names that differ only in letter case usually lead to the same file.
pub const IGNORES_CASE: bool = true;

/// Names that lead to a device in every folder, with any extension.
const DEVICES: [&str; 6] = ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"];

/// Returns the bytes of a file name or a command-line argument. They need not be UTF-8.
pub fn bytes_of_name(name: &OsStr) -> &[u8] {
    name.as_encoded_bytes()
}

/// Returns the name whose [`bytes_of_name`] are given. Other bytes are replaced by U+FFFD.
pub fn name_of_bytes(mut bytes: &[u8]) -> OsString {
    let mut units = Vec::new();
    while let Some(text) = bytes.utf8_chunks().next().map(|chunk| chunk.valid()) {
        units.extend(text.encode_utf16());
        let unit;
        (unit, bytes) = match &bytes[text.len()..] {
            [] => break,
            // Half of a surrogate pair, in WTF-8.
            [0xed, high @ 0xa0..=0xbf, low @ 0x80..=0xbf, rest @ ..] => {
                (0xd000 | u16::from(high & 0x3f) << 6 | u16::from(low & 0x3f), rest)
            }
            [_, rest @ ..] => (0xfffd, rest),
        };
        units.push(unit);
    }
    OsString::from_wide(&units)
}

/// Returns a path of this machine with slashes between its names, as programs and peers expect it.
pub fn with_slashes(path: &str) -> Cow<'_, str> {
    path.replacen(r"\\?\UNC\", r"\\", 1).trim_start_matches(r"\\?\").replace('\\', "/").into()
}

/// Returns a word as a person types it in a shell of this system.
pub fn quoted(word: &str) -> Cow<'_, str> {
    if !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || r"\/:._-=+*?~".contains(c)) {
        return word.into();
    }
    // A backslash before the last quotation mark would make it a part of the word.
    let end = &word[word.trim_end_matches('\\').len()..];
    format!("\"{}{end}\"", word.replace('"', "\"\"")).into()
}

/// Returns the reason why no file can have a name, if there is one.
pub fn refusal(name: &str) -> Option<&'static str> {
    let stem = name.split('.').next().unwrap_or(name).trim_end_matches(' ').to_ascii_uppercase();
    let port = stem.strip_prefix("COM").or_else(|| stem.strip_prefix("LPT"));
    let is_digit = |c: char| c.is_ascii_digit() || "¹²³".contains(c);
    if name.contains(|c| c < ' ' || r#"<>:"/\|?*"#.contains(c)) {
        Some(r#"Windows allows none of < > : " \ | ? * and no control character in a name"#)
    } else if name.ends_with(['.', ' ']) {
        Some("Windows allows no dot and no space at the end of a name")
    } else if DEVICES.contains(&&*stem)
        || port.is_some_and(|number| number.parse().is_ok_and(is_digit))
    {
        Some("on Windows, this name stands for a device")
    } else {
        None
    }
}

/// Returns the files that a word with `*` or `?` stands for, sorted by their bytes. The shells of
/// Windows leave that to each program.
pub fn wildcard_matches(word: &OsStr) -> Vec<OsString> {
    let Some(word) = word.to_str().filter(|word| word.contains(['*', '?'])) else {
        return Vec::new();
    };
    // Names may contain brackets, and the library ignores the case only of ASCII.
    let piece = |c: char| match (c.to_lowercase().to_string(), c.to_uppercase().to_string()) {
        _ if c == '[' => "[[]".to_owned(),
        (lower, upper) if !c.is_ascii() && lower != upper && upper.chars().count() == 1 => {
            format!("[{lower}{upper}]")
        }
        _ => c.to_string(),
    };
    // `*.*` stands for all files, even those without a dot.
    let word = word.strip_suffix(".*").filter(|rest| rest.ends_with('*')).unwrap_or(word);
    let options = MatchOptions { case_sensitive: false, ..<_>::default() };
    let found = glob::glob_with(&word.chars().map(piece).collect::<String>(), options);
    let found = found.into_iter().flatten();
    // A folder that cannot be read stays in the list, so that the caller reports it.
    let found = found.map(|path| path.unwrap_or_else(|error| error.path().to_owned()));
    let mut found: Vec<OsString> = found.map(Into::into).collect();
    found.sort_unstable();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_devices_streams_and_other_folders_are_refused() {
        let devices = ["CON", "nul", "Nul.txt", "aux .tar.gz", "COM1", "lpt²", "conout$"];
        let others = ["a:b", r"..\x", "C:", "a.", "a ", "a?", "a\n"];
        for name in devices.into_iter().chain(others) {
            assert!(refusal(name).is_some(), "{name}");
        }
        for name in ["CONE", "a.CON", "COM", "COM10", ".a", "a b", "é~1"] {
            assert_eq!(refusal(name), None, "{name}");
        }
    }

    #[test]
    fn wildcards_match_what_windows_matches() {
        let dir = tempfile::tempdir().unwrap();
        for name in [".a.txt", "README", "Été.txt", "été2.TXT"] {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        let count = |word| wildcard_matches(dir.path().join(word).as_os_str()).len();
        assert_eq!(["*.*", "*.txt", "ÉtÉ*", "?", "README"].map(count), [4, 3, 2, 0, 0]);
        assert_eq!([r"\\?\C:\a", r"\\?\UNC\b\c"].map(with_slashes), ["C:/a", "//b/c"]);
    }

    #[test]
    fn a_name_that_is_no_unicode_survives_as_bytes() {
        let name = OsString::from_wide(&[0x61, 0xd800, 0xe9, 0xdfff]);
        assert_eq!(name_of_bytes(bytes_of_name(&name)), name);
        assert_eq!(name_of_bytes(b"a\xffb\xed"), "a\u{fffd}b\u{fffd}");
    }
}
