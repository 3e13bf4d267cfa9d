//! File of `--joblog`, in the format of GNU parallel: a heading, and one line per chunk or command
//! that has ended. `essaim run` and `essaim parallel` both write and continue it through this module.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Read, Write};
use std::path::Path;
use std::time::Duration;

use essaim_base::saved::text::LineEnds;
use essaim_os::file::{AtOffset, persist};
use tempfile::NamedTempFile;

pub(crate) const HEADING: &str =
    "Seq\tHost\tStarttime\tJobRuntime\tSend\tReceive\tExitval\tSignal\tCommand\n";
/// Maximum length of a line in an existing log, in bytes. A line has a whole command.
const MAX_LINE_BYTES: u64 = 64 << 20;

/// Line that is to be written. An unknown value is `-`, which GNU parallel accepts.
#[derive(Debug)]
pub struct Line {
    /// Number of the chunk or command, counted from 1.
    pub seq: u64,
    /// Name of the machine.
    pub host: String,
    /// Time of the start, since the Unix epoch.
    pub began: Option<Duration>,
    /// Length of the run.
    pub runtime: Runtime,
    /// Length of the input, in bytes.
    pub sent: Option<u64>,
    /// Length of the output, in bytes.
    pub received: u64,
    /// Exit status; -1 for a program that has not ended by itself.
    pub status: i32,
    /// Signal that has ended the program, or 0.
    pub signal: u8,
    /// Command, which need not be UTF-8.
    pub command: Vec<u8>,
}

/// Time in the column `JobRuntime`.
#[derive(Clone, Copy, Debug)]
pub enum Runtime {
    /// Time on the clock, which is written as GNU parallel does.
    Elapsed(Duration),
    /// Processor time, if it is known. It has six digits, as a chunk may take microseconds.
    Processor(Option<Duration>),
}

impl Line {
    /// Returns the line with its end. A zero byte stands for a line end within the command.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let Line { seq, host, received, status, signal, .. } = self;
        let unknown = || "-".to_owned();
        let began = self.began.map_or_else(unknown, |time| format!("{:.3}", time.as_secs_f64()));
        let took = match self.runtime {
            Runtime::Elapsed(time) => format!("{:10.3}", time.as_secs_f64()),
            Runtime::Processor(Some(time)) => format!("{:.6}", time.as_secs_f64()),
            Runtime::Processor(None) => unknown(),
        };
        let sent = self.sent.map_or_else(unknown, |bytes| bytes.to_string());
        let start =
            format!("{seq}\t{host}\t{began}\t{took}\t{sent}\t{received}\t{status}\t{signal}\t");
        let mut line = start.into_bytes();
        line.extend(self.command.iter().map(|byte| if *byte == b'\n' { 0 } else { *byte }));
        line.push(b'\n');
        line
    }
}

/// Line of an existing log that has all columns.
#[derive(Debug)]
pub struct Entry<'a> {
    /// Number of the chunk or command, counted from 1.
    pub seq: u64,
    /// True if the exit status and the signal are 0.
    pub has_succeeded: bool,
    /// Bytes of the line, with its end if it has one.
    pub bytes: &'a [u8],
    /// Offset of the line in the file.
    at: u64,
}

impl<'a> Entry<'a> {
    /// Reads the line `bytes` at an offset. `text` is the same line without its mark and its end.
    fn parse(text: &[u8], bytes: &'a [u8], at: u64) -> Option<Entry<'a>> {
        let columns: Vec<&[u8]> = text.splitn(9, |byte| *byte == b'\t').collect();
        let [seq, _, _, _, _, _, status, signal, _] = columns[..] else { return None };
        let seq = str::from_utf8(seq).ok()?.parse().ok()?;
        Some(Entry { seq, has_succeeded: status == b"0" && signal == b"0", bytes, at })
    }
}

/// Calls `each` for the entries of a log, which an editor may have saved. Returns the offset of the
/// fragment that a crash has left at its end, if there is one. `parallel --joblog +FILE` writes logs
/// without a heading.
///
/// # Errors
/// Returns an error if the file cannot be read, or is no log.
pub fn read(path: &Path, mut each: impl FnMut(&Entry<'_>)) -> io::Result<Option<u64>> {
    let other = || io::Error::new(ErrorKind::InvalidData, "the file is no log of a job");
    let mut reader = BufReader::new(File::open(path)?);
    let mut line = Vec::new();
    let mut at = 0;
    while (&mut reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? > 0 {
        if line.len() as u64 == MAX_LINE_BYTES {
            return Err(other());
        }
        let text = &line[LineEnds::Windows.first_line(&line).0];
        let is_heading = at == 0 && text == HEADING.trim_end().as_bytes();
        // A short file of another kind must not be overwritten either.
        let may_be_fragment = at > 0 || HEADING.as_bytes().starts_with(text);
        match Entry::parse(text, &line, at) {
            Some(entry) => each(&entry),
            None if !line.ends_with(b"\n") && may_be_fragment => return Ok(Some(at)),
            None if is_heading || text.trim_ascii().is_empty() => {}
            None => return Err(other()),
        }
        at += line.len() as u64;
        line.clear();
    }
    Ok(None)
}

/// Log that is open for appending.
pub struct LogFile(BufWriter<Box<dyn Write + Send>>);

impl std::fmt::Debug for LogFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogFile").finish_non_exhaustive()
    }
}

impl LogFile {
    /// Begins a log in a stream, such as standard output.
    ///
    /// # Errors
    /// Returns an error if the stream cannot be written.
    pub fn printed(mut to: Box<dyn Write + Send>) -> io::Result<LogFile> {
        to.write_all(HEADING.as_bytes())?;
        Ok(LogFile(BufWriter::new(to)))
    }

    /// Begins a log in place of whatever a file has.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn replaced(path: &Path) -> io::Result<LogFile> {
        LogFile::open(path, path.is_file().then_some(0))
    }

    /// Continues a log, or begins one if there is none. Only the entries stay that `keeps` accepts.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written. One that is no log stays as it is.
    pub fn continued(
        path: &Path,
        mut keeps: impl FnMut(&Entry<'_>) -> bool,
    ) -> io::Result<LogFile> {
        // Offset of the first entry that goes, and the entries behind it that stay.
        let mut cut = None;
        let mut moved = Vec::new();
        if path.is_file() {
            let fragment = read(path, |entry| {
                if !keeps(entry) {
                    cut.get_or_insert(entry.at);
                } else if cut.is_some() {
                    moved.extend(entry.bytes);
                }
            })?;
            // Another command may have been appending that line, and have completed it since.
            if cut.is_none() && ends_within_line(path)? {
                cut = fragment;
            }
        }
        match cut {
            Some(cut) if !moved.is_empty() => {
                replace_end(path, cut, &moved)?;
                LogFile::open(path, None)
            }
            _ => LogFile::open(path, cut),
        }
    }

    /// Opens a log, and removes all from the offset `cut` on.
    fn open(path: &Path, cut: Option<u64>) -> io::Result<LogFile> {
        let mut file = File::options().append(true).create(true).open(path)?;
        if let Some(cut) = cut {
            // On Windows, a handle that appends cannot do this.
            File::options().write(true).open(path)?.set_len(cut)?;
        }
        let is_empty = !path.is_file() || file.metadata()?.len() == 0;
        if is_empty {
            file.write_all(HEADING.as_bytes())?;
        } else if ends_within_line(path)? {
            file.write_all(b"\n")?;
        }
        Ok(LogFile(BufWriter::new(Box::new(file))))
    }

    /// Adds a line. It may wait in memory until [`LogFile::flush`].
    ///
    /// # Errors
    /// Returns an error if the log cannot be written.
    pub fn add(&mut self, line: &Line) -> io::Result<()> {
        self.0.write_all(&line.to_bytes())
    }

    /// Writes all lines to the file.
    ///
    /// # Errors
    /// Returns an error if the log cannot be written.
    pub fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// True if the last line of a file has no end.
fn ends_within_line(path: &Path) -> io::Result<bool> {
    let file = File::open(path)?;
    let mut last = *b"\n";
    file.read_at(&mut last, file.metadata()?.len().saturating_sub(1))?;
    Ok(last != *b"\n")
}

/// Puts `lines` in place of all from the offset `cut` on. A crash leaves the old log or the new one.
fn replace_end(path: &Path, cut: u64, lines: &[u8]) -> io::Result<()> {
    let path = path.canonicalize()?;
    let old = File::open(&path)?;
    let mut new = NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    new.as_file().set_permissions(old.metadata()?.permissions())?;
    io::copy(&mut old.take(cut).chain(lines), &mut new)?;
    new.as_file().sync_all()?;
    persist(new, &path)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn entries_behind_one_that_goes_are_never_off_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let log_of = |numbers: &[u8]| {
            let lines = numbers.iter().map(|seq| format!("{seq}\t:\t-\t-\t0\t0\t0\t0\tx\n"));
            HEADING.to_owned() + &lines.collect::<String>()
        };
        fs::write(&path, log_of(&[1, 3, 2])).unwrap();
        let old = File::open(&path).unwrap();
        LogFile::continued(&path, |entry| entry.seq < 3).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), log_of(&[1, 2]));
        assert_eq!(io::read_to_string(old).unwrap(), log_of(&[1, 3, 2]), "it was cut in place");
    }

    #[test]
    fn a_log_that_an_editor_has_saved_is_continued() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let lines = "1\t:\t-\t-\t0\t0\t0\t0\tx\n\n2\t:\t-\t-\t0\t0\t0\t9\ty";
        let saved = format!("\u{feff}{HEADING}{lines}").replace('\n', "\r\n");
        fs::write(&path, &saved).unwrap();
        let mut log = LogFile::continued(&path, |_| true).unwrap();
        let line = Line {
            seq: 3,
            host: ":".into(),
            began: None,
            runtime: Runtime::Elapsed(Duration::from_millis(1_500)),
            sent: Some(4),
            received: 5,
            status: 1,
            signal: 0,
            command: b"a\nb".into(),
        };
        log.add(&line).and_then(|()| log.flush()).unwrap();
        let added = "\n3\t:\t-\t     1.500\t4\t5\t1\t0\ta\0b\n";
        assert_eq!(fs::read_to_string(&path).unwrap(), saved + added);
        let mut entries = Vec::new();
        let fragment = read(&path, |entry| entries.push((entry.seq, entry.has_succeeded)));
        assert_eq!((entries, fragment.unwrap()), (vec![(1, true), (2, false), (3, false)], None));
    }
}
