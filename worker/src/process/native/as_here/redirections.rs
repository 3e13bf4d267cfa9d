//! Standard streams of a step that stands for a [`Process`]. They are of the kinds that it has on its author's machine.

use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use essaim_jobs::output::STDERR_BYTES;
use essaim_jobs::step::{Outlet, Process, ProcessEnd};
use essaim_os::file::AtOffset;
use essaim_os::native::{Running, open_terminal, redirect};
use essaim_os::process::signal_of;

use super::super::watch::Streams;
use super::stage::Room;

/// This process's ends of the streams that are no pipes.
#[derive(Default)]
pub(super) struct Redirections {
    input: Option<File>,
    output: Option<File>,
    /// Readers of the terminals for standard output and standard error.
    terminals: [Option<File>; 2],
}

impl Redirections {
    /// Opens the streams of a command. The file for its output lies in the folder `temporary`.
    pub(super) fn open(
        process: &Process,
        command: &mut Command,
        room: &Room<'_>,
        temporary: &Path,
    ) -> io::Result<Redirections> {
        let mut ours = Redirections::default();
        if let Some((path, offset)) = &process.input {
            let file = ours.input.insert(room.open(path.as_str().as_ref())?);
            file.seek(SeekFrom::Start(*offset))?;
        }
        if process.output == Outlet::File {
            ours.output = Some(tempfile::tempfile_in(temporary)?);
        }
        // A machine that allows no terminals gives a pipe.
        let terminal = |outlet| match outlet {
            Some(Outlet::Terminal) => open_terminal().ok().unzip(),
            _ => (None, None),
        };
        let (of_output, output) = terminal(Some(process.output));
        let (of_errors, errors) = terminal(process.errors);
        ours.terminals = [of_output, of_errors];
        let copy = |file: &Option<File>| file.as_ref().map(File::try_clone).transpose();
        let theirs = [copy(&ours.input)?, copy(&ours.output)?.or(output), errors];
        redirect(command, theirs, process.errors.is_none());
        Ok(ours)
    }

    /// Lets the watch over a program read its terminals.
    pub(super) fn connect(&mut self, program: &mut Running) {
        let pipes = [&mut program.stdout, &mut program.stderr];
        for (pipe, terminal) in pipes.into_iter().zip(&mut self.terminals) {
            *pipe = terminal.take().or(pipe.take());
        }
    }

    /// Completes the streams of a program that has ended with a status, after some processor time.
    pub(super) fn finish(
        self,
        status: ExitStatus,
        cpu: Duration,
        streams: &mut Streams,
    ) -> io::Result<()> {
        if let Some(file) = &self.output {
            let len = file.metadata()?.len();
            streams.stdout.copy(len, |into, at| file.read_exact_at(into, at))?;
            let mut end = vec![0; len.min(STDERR_BYTES as u64) as usize];
            let at = len - end.len() as u64;
            file.read_exact_at(&mut end, at)?;
            streams.note_printed(&end);
        }
        let offset = self.input.map(|mut file| file.stream_position()).transpose()?;
        streams.process_end = Some(ProcessEnd { signal: signal_of(status), offset, cpu });
        Ok(())
    }
}
