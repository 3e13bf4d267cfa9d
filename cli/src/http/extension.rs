//! Ending of the name of a download, by its first bytes. It is never one that a browser or a system would run.

use serde::de::IgnoredAny;

const SIGNATURES: [(&[u8], &str); 11] = [
    (b"\x89PNG\r\n", "png"),
    (b"\xff\xd8\xff", "jpg"),
    (b"GIF87a", "gif"),
    (b"GIF89a", "gif"),
    (b"P6\n", "ppm"),
    (b"%PDF-", "pdf"),
    (b"PK\x03\x04", "zip"),
    (b"\x1f\x8b", "gz"),
    (b"\xfd7zXZ", "xz"),
    (b"\x28\xb5\x2f\xfd", "zst"),
    (b"PAR1", "parquet"),
];
/// Number of lines by which a table is recognized.
const LINES: usize = 20;

/// Returns the ending for a file that begins with `start`.
pub fn of(start: &[u8]) -> &'static str {
    if let Some((_, ending)) = SIGNATURES.iter().find(|(signature, _)| start.starts_with(signature))
    {
        return ending;
    }
    let text = start.utf8_chunks().next().map_or("", |part| part.valid());
    // The last character may be cut.
    if text.is_empty() || text.len() + 3 < start.len() || text.contains('\0') {
        return "out";
    }
    let outside_quotes: String = text.split('"').step_by(2).collect();
    let is_table = |text: &str, sign| {
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n')).take(LINES);
        let signs: Vec<_> = lines.map(|line| line.matches(sign).count()).collect();
        signs.len() > 1 && signs[0] > 0 && signs.iter().all(|count| *count == signs[0])
    };
    let is_json = |text: &str| {
        text.starts_with(['{', '['])
            && serde_json::from_str::<IgnoredAny>(text).err().is_none_or(|error| error.is_eof())
    };
    match () {
        () if is_json(text) => "json",
        () if text.lines().take(LINES).all(is_json) => "jsonl",
        () if is_table(text, '\t') => "tsv",
        () if is_table(&outside_quotes, ',') => "csv",
        () => "txt",
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_ending_fits_the_content_and_is_never_that_of_a_page() {
        for (start, ending) in [
            (&b"\x89PNG\r\n\x1a\n"[..], "png"),
            (b"a,b\r\n\"1,\n5\",2\r\n3", "csv"),
            (b"bee\t3\n5\"\t2\n", "tsv"),
            (b"{\"a\": [1,", "json"),
            (b"{\"a\":1,\"b\":2}\n{\"a\":1,\"b\":2}\n", "jsonl"),
            (b"one, two\nthree\n\xc3", "txt"),
            (b"<!doctype html><script>", "txt"),
            (b"a\0b", "out"),
            (b"", "out"),
        ] {
            assert_eq!(super::of(start), ending, "{}", start.escape_ascii());
        }
    }
}
