//! Standard output and standard error of a step. They are printed while it runs, as far as they arrive without a gap, and
//! the rest comes from its output.

use std::io::{self, IsTerminal, Write};

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_base::terminal_filter::TerminalFilter;
use essaim_jobs::logs::{Piece, Pieces, STDERR, STDOUT};
use essaim_jobs::output::STDERR_BYTES;
use essaim_service::report::{Error, Reporter, Writer};
use essaim_store::SealedOutput;

use crate::output::{OutputError, copy, not_written, unreadable};

/// Both streams of a step.
pub struct Streams {
    out: Stream,
    errors: Stream,
}

/// Receiver of one stream.
struct Stream {
    to: Writer,
    /// Filter for the bytes, if `to` is a terminal.
    filter: Option<TerminalFilter>,
    /// Run whose bytes were printed, and their hash.
    run: Option<u32>,
    printed: blake3::Hasher,
    has_gap: bool,
    /// Bytes that a run has printed which may be dropped.
    tentative: Vec<u8>,
    /// Those of a dropped run, and the number of them that the next one has repeated so far. They are not shown again.
    shown: (Vec<u8>, usize),
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (shown, repeated) = &mut self.shown;
        let same = shown[*repeated..].iter().zip(bytes).take_while(|(old, new)| old == new).count();
        *repeated += same;
        let mut line = Vec::new();
        if same < bytes.len() && *repeated < shown.len() {
            // The line that differs is shown whole.
            shown.truncate(*repeated);
            line = shown.rsplit(|byte| *byte == b'\n').next().unwrap_or_default().to_vec();
        }
        for new in [&line, &bytes[same..]] {
            match &mut self.filter {
                Some(filter) => self.to.write_all(filter.filter(new).as_bytes())?,
                None => self.to.write_all(new)?,
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.filter
            .iter_mut()
            .try_for_each(|filter| self.to.write_all(filter.finish().as_bytes()))?;
        self.to.flush()
    }
}

impl Stream {
    fn new(to: Writer, is_terminal: bool) -> Stream {
        let filter = is_terminal.then(TerminalFilter::default);
        let printed = blake3::Hasher::new();
        Stream {
            to,
            filter,
            run: None,
            printed,
            has_gap: false,
            tentative: Vec::new(),
            shown: Default::default(),
        }
    }

    /// Prints a piece if it continues what was printed.
    fn add(&mut self, run: u32, Piece { at, bytes, .. }: &Piece) -> Result<(), OutputError> {
        self.has_gap |= *self.run.get_or_insert(run) != run || *at != self.printed.count();
        if !self.has_gap {
            self.printed.update(bytes);
            self.write_all(bytes).map_err(not_written)?;
        }
        Ok(())
    }

    /// Returns the rest of the `whole` stream, or `None` if what was printed is not its beginning.
    fn rest(&self, whole: &Blob) -> Result<Option<Blob>, OutputError> {
        let start =
            whole.part(0, self.printed.count()).name().map_err(|error| unreadable(&error))?;
        Ok((start.id.0 == *self.printed.finalize().as_bytes())
            .then(|| whole.part(start.len, u64::MAX)))
    }

    fn end(&mut self, rest: &Blob) -> Result<(), OutputError> {
        copy(rest, self).and_then(|()| self.flush().map_err(not_written))
    }
}

impl Streams {
    /// Prints standard output where `reporter` says, and standard error to that of this process.
    pub fn new(reporter: &Reporter) -> Result<Streams, Error> {
        let errors: Writer = Box::new(essaim_os::stdio::Writer::stderr());
        let (out, is_terminal) = reporter.0.output()?;
        Ok(Streams::to(out, is_terminal, errors))
    }

    /// Prints to writers, of which `errors` leads to the standard error of this process.
    pub fn to(out: Writer, is_terminal: bool, errors: Writer) -> Streams {
        Streams {
            out: Stream::new(out, is_terminal),
            errors: Stream::new(errors, io::stderr().is_terminal()),
        }
    }

    /// Prints what a run has printed. Only the first run that does so gets standard output.
    pub fn add(&mut self, run: u32, pieces: &Pieces) -> Result<(), OutputError> {
        for piece in &pieces.0 {
            if piece.stream == STDOUT {
                self.out.add(run, piece)?;
            } else if piece.stream == STDERR {
                if self.errors.run.is_some_and(|earlier| earlier < run) {
                    self.errors.run = None;
                    self.errors.has_gap = false;
                    self.errors.printed.reset();
                }
                self.errors.add(run, piece)?;
            }
        }
        Ok(())
    }

    /// Works as [`Streams::add`] does, for a run that may be dropped. Only a terminal gets its standard output: a file or a pipe
    /// must get that of one run.
    pub fn add_tentative(&mut self, run: u32, mut pieces: Pieces) -> Result<(), OutputError> {
        pieces.0.retain(|piece| piece.stream != STDOUT || self.out.filter.is_some());
        for piece in pieces.0 {
            let pieces = Pieces(vec![piece]);
            self.add(run, &pieces)?;
            let Piece { stream, bytes, .. } = &pieces.0[0];
            let stream = if *stream == STDOUT { &mut self.out } else { &mut self.errors };
            if !stream.has_gap {
                stream.tentative.extend_from_slice(bytes);
            }
        }
        Ok(())
    }

    /// Lets the next run take the place of one that has been dropped.
    pub fn begin_again(&mut self) {
        for stream in [&mut self.out, &mut self.errors] {
            stream.shown = (std::mem::take(&mut stream.tentative), 0);
            (stream.run, stream.has_gap) = (None, false);
            stream.printed.reset();
        }
    }

    /// Prints the rest of both streams from the output of a step, and returns its exit status.
    pub fn finish(&mut self, output: &SealedOutput) -> Result<u8, OutputError> {
        let unread = |error| unreadable(&error);
        let (status, errors) = match output.ending().map_err(unread)? {
            Some(ending) => ending,
            // WebAssembly has succeeded, and its output has only the end of standard error.
            None => match Bytes::from(output.stderr()) {
                end if end.len() < STDERR_BYTES
                    || self.errors.has_gap
                    || self.errors.run.is_none() =>
                {
                    (0, Blob::Memory(end))
                }
                _ => (0, Blob::Memory(Bytes::new())),
            },
        };
        let rest = self.out.rest(&output.printed().map_err(unread)?)?.ok_or_else(|| {
            let message =
                "it has run again, and its standard output differs from what was printed already";
            OutputError::Failed(Error::new(
                message,
                "run the command again; a file of --out is always from one run",
            ))
        })?;
        self.out.end(&rest)?;
        let rest = self.errors.rest(&errors)?.unwrap_or(errors);
        self.errors.end(&rest).map(|()| status)
    }

    /// Ends both streams of a step without an output. Returns true if all of its standard error was printed, as far as is known.
    pub fn fail(&mut self) -> Result<bool, OutputError> {
        self.out.flush().and_then(|()| self.errors.flush()).map_err(not_written)?;
        Ok(self.errors.run.is_some() && !self.errors.has_gap && !self.out.has_gap)
    }
}
