//! Parts of a value that placeholders stand for, such as the file name for `{/}`.

/// Part of a value, which is seen as a path. It need not be UTF-8; a part of a text is a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The value without a number of extensions: `{}` for 0, and `{.}` for 1.
    Path(usize),
    /// The file name without a number of extensions: `{/}` for 0, and `{/.}` for 1.
    Name(usize),
    /// The folder, as the command `dirname` prints it: `{//}`.
    Folder,
    /// All before the last slash: `{+/}`.
    BeforeName,
    /// A number of extensions, without the first dot: `{+.}` for 1.
    Extensions(usize),
}

impl Part {
    /// The whole value: `{}`.
    pub const WHOLE: Part = Part::Path(0);

    /// Returns this part of a value.
    #[must_use]
    pub fn of(self, value: &[u8]) -> &[u8] {
        match self {
            Part::Path(count) => without_extensions(value, count),
            Part::Name(count) => without_extensions(file_name(value), count),
            Part::Folder => folder(value),
            Part::BeforeName => &value[..memchr::memrchr(b'/', value).unwrap_or(0)],
            Part::Extensions(count) => {
                // For one extension, GNU parallel also takes a dot in the name of a folder.
                let dot = match count {
                    1 => memchr::memrchr(b'.', value),
                    _ => start_of_extensions(value, count),
                };
                dot.and_then(|dot| value.get(dot + 1..)).unwrap_or_default()
            }
        }
    }
}

fn file_name(path: &[u8]) -> &[u8] {
    memchr::memrchr(b'/', path).map_or(path, |slash| &path[slash + 1..])
}

fn without_extensions(path: &[u8], count: usize) -> &[u8] {
    &path[..start_of_extensions(path, count).unwrap_or(path.len())]
}

/// Returns the position of the dot before the last `count` extensions. None of several is empty.
fn start_of_extensions(path: &[u8], count: usize) -> Option<usize> {
    (0..count).try_fold(path.len(), |end, _| {
        let dot = memchr::memrchr2(b'.', b'/', &path[..end])?;
        let is_empty = dot + 1 == end;
        (path[dot] == b'.' && (count == 1 || !is_empty)).then_some(dot)
    })
}

fn folder(path: &[u8]) -> &[u8] {
    let path = without_last_slashes(path);
    memchr::memrchr(b'/', path).map_or(b".", |slash| without_last_slashes(&path[..=slash]))
}

/// Removes the slashes from the end of a path. The root keeps one.
fn without_last_slashes(path: &[u8]) -> &[u8] {
    let last = path.iter().rposition(|byte| *byte != b'/');
    &path[..last.map_or(path.len().min(1), |last| last + 1)]
}
