//! Lists of values (`::::`) and of file names (`--files-from`), read from files or from standard
//! input.

use std::ffi::{OsStr, OsString};

use essaim_os::file::name_of_bytes;

use crate::report::Error;
use crate::run::files::{OpenInput, check, shown};

/// Maximum length of a list, in bytes.
const MAX_LIST_BYTES: u64 = 256 << 20;
/// Maximum length of a path, in bytes (`PATH_MAX` of Linux).
const MAX_PATH_BYTES: usize = 4_096;

/// Returns the values in a list. The name `-` stands for standard input. Each value ends with a
/// zero byte if `by_null`, and otherwise with a line end.
///
/// # Errors
/// Returns an error if the list cannot be read, is too long, or contains no value.
pub fn values(list: &OsStr, by_null: bool) -> Result<Vec<Vec<u8>>, Error> {
    let hint = "`::::` is followed by files with one value per line; write the values themselves \
                after `:::`";
    let values = entries(list, by_null, hint)?;
    if values.is_empty() {
        return Err(empty("values", list, "write one value per line"));
    }
    Ok(values)
}

/// Returns the file names in a list, without empty ones. Otherwise works as [`values`] does.
///
/// # Errors
/// Returns an error if the list cannot be read, is too long, or contains no name, or if its names
/// end in another way.
pub fn file_names(list: &OsStr, by_null: bool) -> Result<Vec<OsString>, Error> {
    let hint = "--files-from takes a file with one name per line, or `-` for standard input";
    let mut names = entries(list, by_null, hint)?;
    names.retain(|name| !name.is_empty());
    if names.is_empty() {
        return Err(empty("names", list, "write one file name per line"));
    }
    let shown = shown(list);
    if by_null && names.iter().any(|name| name.len() > MAX_PATH_BYTES) {
        let message = format!("{shown} has a name of more than {MAX_PATH_BYTES} bytes");
        return Err(Error::new(message, "without --null, each line is a name").wrong_use());
    }
    if names.iter().any(|name| name.contains(&0)) {
        let message = format!("the names in {shown} end with zero bytes");
        return Err(Error::new(message, "add --null").wrong_use());
    }
    Ok(names.iter().map(|name| name_of_bytes(name)).collect())
}

fn empty(what: &str, list: &OsStr, hint: &str) -> Error {
    Error::new(format!("there are no {what} in {}", shown(list)), hint).wrong_use()
}

/// Returns the entries of a list without their ends. `hint` helps if there is no such file.
fn entries(list: &OsStr, by_null: bool, hint: &str) -> Result<Vec<Vec<u8>>, Error> {
    if list != "-" {
        check(list, hint)?;
    }
    let text = OpenInput::open(list)?.read_all(MAX_LIST_BYTES)?;
    if text.len() as u64 > MAX_LIST_BYTES {
        let message = format!("the list {} has more than {MAX_LIST_BYTES} bytes", shown(list));
        return Err(Error::new(message, "give it as INPUT, with --lines 1 for one chunk per line"));
    }
    if text.is_empty() {
        return Ok(Vec::new());
    }
    let end = if by_null { 0 } else { b'\n' };
    let text = text.strip_suffix(&[end]).unwrap_or(&text);
    let entry = |entry: &[u8]| match entry {
        [line @ .., b'\r'] if !by_null => line.to_vec(),
        entry => entry.to_vec(),
    };
    Ok(text.split(|byte| *byte == end).map(entry).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_of_a_list_are_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let list = dir.path().join("list");
        let read = |text: &[u8], by_null| {
            std::fs::write(&list, text).unwrap();
            (
                values(list.as_os_str(), by_null).map_err(|fail| fail.to_string()),
                file_names(list.as_os_str(), by_null).map_err(|fail| fail.to_string()),
            )
        };
        let (values, names) = read(b"a\xe9 b\r\n\nc", false);
        assert_eq!(values.unwrap(), [&b"a\xe9 b"[..], b"", b"c"]);
        let expected = [&b"a\xe9 b"[..], b"c"].map(name_of_bytes);
        assert_eq!(names.unwrap(), expected);
        let (values, names) = read(b"a\nb\r\0c\0", true);
        assert_eq!(values.unwrap(), [&b"a\nb\r"[..], b"c"]);
        assert_eq!(names.unwrap(), ["a\nb\r", "c"]);
        assert!(read(b"a\0b\0", false).1.unwrap_err().contains("add --null"));
        assert!(read(&b"name\n".repeat(1_000), true).1.unwrap_err().contains("without --null"));
        for (text, by_null) in [(&b""[..], false), (b"\n\n", false), (b"\0", true)] {
            assert!(read(text, by_null).1.unwrap_err().contains("there are no names in"));
        }
    }
}
