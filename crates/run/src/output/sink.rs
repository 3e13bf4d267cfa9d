//! Destination of the output: standard output, or a file. A new file gets its name only when it is
//! complete.

use std::fs::{self, File};
use std::io::{self, IsTerminal, LineWriter, Write};
use std::path::{Path, PathBuf};

use essaim_base::terminal_filter::TerminalFilter;
use essaim_os::file::{is_of_this_process, is_pipe, persist, successor, sync_open};
use essaim_service::report::{Error, Reporter, Writer};
use tempfile::NamedTempFile;

use super::{OutputError, not_written};
use crate::used_files::check_names;

/// Destination of the output.
pub enum Sink {
    /// Standard output, a pipe or a device, which receives the output directly.
    Stream(Stream<Writer>),
    /// Temporary file that is renamed to the given path when it is complete.
    New(NamedTempFile, PathBuf),
}

/// Standard output, a pipe or a device. A terminal receives the output without the control
/// sequences that a program could misuse. Any other receiver gets all bytes as they are.
#[derive(Debug)]
pub struct Stream<W: Write> {
    /// Writer for the output. It keeps back the beginning of a line, up to 1 KiB.
    to: LineWriter<W>,
    /// Filter for the output, if `to` is a terminal.
    filter: Option<TerminalFilter>,
}

impl<W: Write> Stream<W> {
    fn new(to: W, is_terminal: bool) -> Stream<W> {
        let to = LineWriter::new(to);
        Stream { to, filter: is_terminal.then(TerminalFilter::default) }
    }

    /// Writes all buffered bytes, and resets the colours of a terminal.
    fn finish(&mut self) -> io::Result<()> {
        if let Some(filter) = &mut self.filter {
            self.to.write_all(filter.finish().as_bytes())?;
        }
        self.to.flush()
    }
}

impl<W: Write> Write for Stream<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(filter) = &mut self.filter else { return self.to.write(bytes) };
        self.to.write_all(filter.filter(bytes).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

impl Sink {
    /// Returns standard output as the destination of the output.
    ///
    /// # Errors
    /// Returns an error if standard output is closed.
    pub fn stdout(reporter: &Reporter) -> Result<Sink, Error> {
        let (to, is_terminal) = reporter.0.output()?;
        Ok(Sink::stream(to, is_terminal, reporter))
    }

    fn stream(to: Writer, is_terminal: bool, reporter: &Reporter) -> Sink {
        Sink::Stream(Stream::new(if is_terminal { reporter.0.share(to) } else { to }, is_terminal))
    }

    /// Checks that a file can be the destination of the output. A pipe is not opened: its reader
    /// would take that for the end.
    ///
    /// # Errors
    /// Returns the error of [`Sink::file`].
    pub fn check(path: &Path) -> Result<(), Error> {
        if is_pipe(path) { Ok(()) } else { Sink::file(path, &Reporter::default()).map(drop) }
    }

    /// Opens a file as the destination of the output.
    ///
    /// # Errors
    /// Returns an error if the path is a folder, or if its folder cannot be written.
    pub fn file(path: &Path, reporter: &Reporter) -> Result<Sink, Error> {
        let shown = path.display();
        let refused = |error: io::Error| {
            Error::new(
                format!("cannot write {shown}: {error}"),
                "name a file with -o in a folder that you can write to",
            )
        };
        let stream = || {
            let to = File::options().write(true).open(path).map_err(refused)?;
            let is_terminal = to.is_terminal();
            Ok(Sink::stream(Box::new(to), is_terminal, reporter))
        };
        if is_pipe(path) {
            return stream();
        }
        match fs::metadata(path) {
            Ok(about) if about.is_dir() => {
                let hint = "-o takes the name of a file; --results DIR writes one file per chunk \
                            into a folder";
                Err(Error::new(format!("{shown} is a folder"), hint).wrong_use())
            }
            Ok(about) if !about.is_file() => stream(),
            Ok(_) => {
                // A symbolic link remains, and its target is replaced.
                let path = path.canonicalize().map_err(refused)?;
                // On macOS, `/dev/stdout` leads to no other path.
                if is_of_this_process(&path) {
                    return stream();
                }
                Ok(Sink::New(new_beside(&path).map_err(refused)?, path))
            }
            Err(_) => {
                check_names(path)?;
                Ok(Sink::New(new_beside(path).map_err(refused)?, path.to_owned()))
            }
        }
    }

    pub(super) fn is_terminal(&self) -> bool {
        matches!(self, Sink::Stream(to) if to.filter.is_some())
    }

    /// Writes all buffered bytes, and renames a new output file to its final name.
    ///
    /// # Errors
    /// Returns an error if the last bytes cannot be written.
    pub fn finish(self) -> Result<(), OutputError> {
        match self {
            Sink::Stream(mut to) => to.finish().map_err(not_written),
            Sink::New(mut file, path) => {
                file.flush().and_then(|()| sync_open(file.as_file())).map_err(not_written)?;
                persist(file, &path).map_err(not_written)
            }
        }
    }
}

/// Creates a temporary file in the same folder as `path`. The file is removed unless it is renamed
/// to `path`. It has the permissions of the file that it will replace, if there is one.
pub fn new_beside(path: &Path) -> io::Result<NamedTempFile> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // The error of the next line would name the temporary file.
    fs::metadata(dir)?;
    successor(path, dir, ".essaim-")
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Sink::Stream(to) => to.write(bytes),
            Sink::New(file, _) => file.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Sink::Stream(to) => to.flush(),
            Sink::New(file, _) => file.flush(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_terminal_receives_filtered_output() {
        let output = b"\x1b]52;c;aGk=\x07\x1b[31mred\xff\r\n";
        let written = |is_terminal| {
            let mut written = Vec::new();
            let mut stream = Stream::new(&mut written, is_terminal);
            stream.write_all(output).unwrap();
            stream.finish().unwrap();
            drop(stream);
            written
        };
        assert_eq!(written(false), output);
        assert_eq!(written(true), "\x1b[31mred\u{fffd}\n\x1b[0m".as_bytes());
    }
}
