//! Reading of a file as a whole. Any file can be the wrong one, or damaged, so each has a bound.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use bytesize::ByteSize;

/// Maximum length of a file with settings, a key or a few lines, in bytes.
pub const SHORT_BYTES: u64 = 1 << 20;
/// Maximum length of a job's file with an entry per chunk or per input, in bytes. That is a
/// kilobyte for each of the million chunks that a job can have.
pub const TABLE_BYTES: u64 = 1 << 30;

/// Returns the content of a file.
///
/// # Errors
/// Returns the system's error, or [`ErrorKind::InvalidData`] if the file has more than `most` bytes.
pub fn read(path: impl AsRef<Path>, most: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut content = Vec::new();
    let len = file.metadata()?.len();
    if len <= most {
        content.try_reserve_exact(len as usize)?;
        // A pipe or a device states no length.
        if file.take(most + 1).read_to_end(&mut content)? as u64 <= most {
            return Ok(content);
        }
    }
    let message = format!("it has more than {}", ByteSize(most).display().iec());
    Err(io::Error::new(ErrorKind::InvalidData, message))
}

/// Returns a short text that essaim or the system has written, if its file can be read.
pub fn text(path: impl AsRef<Path>) -> Option<String> {
    String::from_utf8(read(path, SHORT_BYTES).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_may_be_as_long_as_its_bound() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(5).unwrap();
        assert_eq!(read(&file, 5).unwrap(), [0; 5]);
        assert_eq!(read(&file, 4).unwrap_err().to_string(), "it has more than 4 B");
        #[cfg(unix)]
        assert_eq!(read("/dev/zero", 4).unwrap_err().kind(), ErrorKind::InvalidData);
    }

    #[test]
    fn the_library_and_the_command_read_no_file_without_a_bound() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let layers = ["base", "net", "store", "node", "service", "run"];
        let mut paths = Vec::from(layers.map(|name| root.join("crates").join(name)));
        paths.extend([root.join("src"), root.join("cli/src")]);
        let mut modules = 0;
        while let Some(path) = paths.pop() {
            let name = path.file_stem().unwrap().to_str().unwrap();
            if name.ends_with("tests") || name == "module_graph" {
                continue;
            } else if path.is_dir() {
                paths.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
                continue;
            }
            let source = fs::read_to_string(&path).unwrap();
            let code = source.split("\nmod tests {").next().unwrap();
            let is_unbounded =
                ["fs::read(", "fs::read)", "fs::read_to_string"].iter().any(|it| code.contains(it));
            assert!(!is_unbounded, "{}: use saved::whole", path.display());
            modules += 1;
        }
        assert!(modules > 300, "{modules} modules");
    }
}
