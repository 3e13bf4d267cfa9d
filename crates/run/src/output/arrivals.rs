//! Handles each output as soon as it arrives, in whatever order the outputs are printed. The job
//! log gets a line, output files are written, and standard error is shown if the user wants to see
//! it.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, UNIX_EPOCH};
use std::{io, iter};

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_jobs::logs::{FIRST_FILE, Piece};
use essaim_jobs::output::archive_path;
use essaim_jobs::{Diagnostic, printable_line};
use essaim_node::{ChunkLabels, ChunkRun, Excerpt, LogReader, Lost, Segment};
use essaim_service::report::format::size;
use essaim_service::report::{Error, Reporter};
use essaim_store::SealedOutput;
use serde_json::json;

use super::OutputError;
use super::files::ChunkFiles;
use super::home::Home;
use super::job_log::JobLog;
use super::live::Logs;
use super::loose::Loose;
use essaim_view::spelling::shell_word;

/// Thread that handles the outputs as they arrive. Dropping the sender ends it. The sender waits
/// until the thread has handled all earlier segments; `None` only waits.
pub type Thread = (JoinHandle<Result<(), OutputError>>, SyncSender<Option<Segment>>);

/// Work to be done for each output that arrives.
pub struct Arrivals {
    /// Log with one line per chunk, if there is one.
    pub log: Option<JobLog>,
    /// Writer of output files, if they go to the paths that the user has chosen for them.
    pub out_files: Option<ChunkFiles>,
    /// Source of the log files of failed chunks, which go where output files do.
    pub logs: Option<Logs>,
    /// Way in which the chunks of a native job come home.
    pub home: Option<Arc<Mutex<Home>>>,
    /// Place for the checkpoints of a native job, and for the files that no option names.
    pub loose: Option<Loose>,
    /// False if those files are saved with the results of their chunks instead.
    pub saves_rest: bool,
    /// Settings for messages. With `--verbose`, standard error is shown.
    pub reporter: Reporter,
    /// First error that can concern a single chunk, such as a wrong output. The files of the others
    /// are written nevertheless, and the error is returned at the end.
    pub failure: Option<Error>,
}

impl Arrivals {
    /// Starts the thread that handles the outputs. Returns `None` if there is nothing to do.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be started.
    pub fn start(mut self) -> Result<Option<Thread>, OutputError> {
        if self.log.is_none()
            && self.out_files.is_none()
            && self.loose.is_none()
            && !self.reporter.0.wants().stderr
        {
            return Ok(None);
        }
        let (sender, segments) = sync_channel::<Option<Segment>>(0);
        let follow = move || {
            segments.iter().flatten().try_for_each(|segment| self.follow(&segment))?;
            self.failure.map_or(Ok(()), |fail| Err(OutputError::Failed(fail)))
        };
        let thread = Builder::new().name("arrivals".to_owned()).spawn(follow);
        Ok(Some((thread.map_err(|error| no_thread(&error))?, sender)))
    }

    /// Handles the outputs of a job. Returns when the job has no more outputs.
    fn follow(&mut self, segment: &Segment) -> Result<(), OutputError> {
        let mut labels = ChunkLabels::new(segment.clone());
        for nth in 0..segment.manifest.chunks as usize {
            if !segment.outputs.has_nth(nth) {
                self.flush()?;
            }
            let Some((chunk, sealed)) = segment.outputs.wait_nth(nth) else { break };
            let handled = self.handle(segment, &mut labels, chunk, &sealed);
            self.postpone(handled)?;
        }
        let logged = self.log.as_mut().map_or(Ok(()), |log| log.add_fatal(segment, &mut labels));
        self.postpone(logged)?;
        self.save_logs(segment, &mut labels);
        self.save_unfinished(segment);
        self.flush()
    }

    /// Saves the files of the chunks that have failed, and the checkpoints of those and of the ones that a failure has ended.
    /// An interrupted job continues with its checkpoints. The same command without folders for its chunks is another job, and needs them in the
    /// project. An error is only a warning: the failures matter more.
    fn save_unfinished(&self, segment: &Segment) {
        let Some(loose) = &self.loose else { return };
        let job = segment.manifest.id();
        let began = UNIX_EPOCH + Duration::from_millis(segment.manifest.created_ms);
        let is_in_place = !segment.manifest.description.program.has_own_folder();
        let fatal = segment.outputs.runs().fatal().map(|fatal| fatal.chunk);
        for chunk in loose.chunks_with_saves(job) {
            let output = segment.outputs.get(chunk);
            if !output.as_ref().map_or(fatal.is_some() || is_in_place, |output| output.failed) {
                continue;
            }
            let number = segment.number(chunk);
            let mut has_checkpoint = false;
            if output.is_some() || fatal == Some(chunk) {
                let saved = loose.with_remains(job, chunk, |all| {
                    self.save_remains(loose, number, all, is_in_place)
                });
                has_checkpoint = matches!(saved, Ok(Some(()))) && is_in_place;
                if let Err(error) = saved.map_err(OutputError::of_step) {
                    let (message, hint) = error.parts();
                    let message = format!("after the failure of chunk {number}, {message}");
                    self.reporter.warn(&Diagnostic::new(message, hint), "no-remains");
                }
            }
            if !has_checkpoint {
                loose.rescue(job, chunk, began, &format!("chunk {number}"), &self.reporter);
            }
        }
    }

    /// Makes the changes of a failed chunk. Unless it `is_in_place`, the files in its own folder would look like results, and are
    /// set aside.
    fn save_remains(
        &self,
        loose: &Loose,
        chunk: u32,
        remains: &SealedOutput,
        is_in_place: bool,
    ) -> Result<(), OutputError> {
        if let Some(home) = &self.home {
            home.locked().bring_remains(remains)?;
        }
        if !is_in_place && let Some(folder) = loose.set_aside(remains)? {
            let message = format!(
                "essaim: what the failed chunk {chunk} has written is kept in {}",
                shell_word(&folder)
            );
            let fields = json!({ "chunk": chunk, "path": folder.to_string_lossy() });
            self.reporter.report(message, "remains", fields);
        }
        Ok(())
    }

    /// Saves the log files of the chunks that have failed. An error is only a warning: the failures matter more.
    fn save_logs(&self, segment: &Segment, labels: &mut ChunkLabels) {
        let paths = segment.manifest.description.program.logs();
        let Some(logs) = &self.logs else { return };
        let Some(to) = &self.out_files else { return };
        if paths.is_empty() {
            return;
        }
        for Excerpt { run: ChunkRun { chunk, .. }, pieces, .. } in
            logs.read(&mut LogReader::new(segment.manifest.id(), None))
        {
            for Piece { stream, at, bytes } in pieces.0 {
                if segment.outputs.get(chunk).is_some_and(|output| !output.failed) {
                    continue;
                }
                let path =
                    stream.checked_sub(FIRST_FILE).and_then(|nth| paths.get(usize::from(nth)));
                let Some(path) = path.and_then(|path| labels.replace_in_path(chunk, path).ok())
                else {
                    continue;
                };
                let gap = if at > 0 { format!("[{} left out]\n", size(at)) } else { String::new() };
                let log = Blob::Memory([gap.as_bytes(), &bytes].concat().into());
                self.report_log(labels.number(chunk), &path, to.write(&to.base.join(&path), &log));
            }
        }
    }

    /// Says where the log file of a failed chunk is, or why it was not saved.
    fn report_log(&self, chunk: u32, path: &str, saved: Result<(), OutputError>) {
        let path = printable_line(path);
        let warn = |hint: &str| {
            let message = format!("the log file {path} was not saved");
            self.reporter.warn(&Diagnostic::new(message, hint), "no-log");
        };
        match saved {
            Ok(()) => {
                let message = format!("essaim: the log of the failed chunk {chunk} is in {path}");
                self.reporter.report(message, "log", json!({ "chunk": chunk, "path": path }));
            }
            Err(OutputError::Refused(error)) => warn(error.parts().0),
            Err(_) => warn("`essaim logs` shows it"),
        }
    }

    /// Writes all lines of the log to its file.
    fn flush(&mut self) -> Result<(), OutputError> {
        let flushed = self.log.as_mut().map_or(Ok(()), JobLog::flush);
        self.postpone(flushed)
    }

    /// Keeps an error that can concern a single chunk for the end. Returns any other error.
    fn postpone(&mut self, done: Result<(), OutputError>) -> Result<(), OutputError> {
        match done {
            Err(OutputError::Failed(fail)) => {
                self.failure.get_or_insert(fail);
                Ok(())
            }
            done => done,
        }
    }

    /// Handles the output of a chunk.
    fn handle(
        &mut self,
        segment: &Segment,
        labels: &mut ChunkLabels,
        chunk: u32,
        sealed: &SealedOutput,
    ) -> Result<(), OutputError> {
        if self.reporter.0.wants().stderr {
            self.show(labels, chunk, &sealed.stderr());
        }
        let saved = self.save(segment, labels, chunk, sealed);
        // A later command saves the files after any other error, and then logs the chunk.
        if let Some(log) = &mut self.log
            && matches!(saved, Ok(()) | Err(OutputError::Failed(_)))
        {
            log.add(segment, chunk, sealed, saved.is_ok(), labels)?;
        }
        saved
    }

    /// Saves the files in the output of a chunk.
    fn save(
        &self,
        segment: &Segment,
        labels: &mut ChunkLabels,
        chunk: u32,
        sealed: &SealedOutput,
    ) -> Result<(), OutputError> {
        if let Some(home) = &self.home {
            home.locked().bring(labels.number(chunk), sealed)?;
        }
        let job = &segment.manifest.description;
        if sealed.failed {
            return Ok(());
        } else if let Some(home) = self.home.as_ref().filter(|_| !job.program.has_own_folder()) {
            let folder = home.locked().working_folder().to_owned();
            let mut paths = job
                .out_files
                .iter()
                .filter_map(|file| labels.replace_in_path(chunk, file.path.as_str()).ok());
            let Some(missing) = paths.find(|path| folder.join(path).symlink_metadata().is_err())
            else {
                return Ok(());
            };
            let message = format!(
                "chunk {} has not written `{}`",
                labels.number(chunk),
                printable_line(&missing)
            );
            return Err(OutputError::Failed(Error::new(message, "check the paths of --return")));
        }
        if let Some(loose) = self.loose.as_ref().filter(|_| self.saves_rest) {
            let paths =
                segment.manifest.description.out_files.iter().map(|file| file.path.as_str());
            let paths = paths.filter_map(|path| labels.replace_in_path(chunk, path).ok());
            let covered: Vec<String> = paths.map(|path| archive_path(&path)).collect();
            loose.bring_rest(sealed, "", &covered)?;
        }
        self.out_files.iter().try_for_each(|to| to.write_out_files(segment, labels, chunk, sealed))
    }

    /// Shows the end of a chunk's standard error. Each line begins as the lines of the output do
    /// with `--tag`.
    fn show(&self, labels: &mut ChunkLabels, chunk: u32, stderr: &str) {
        if stderr.is_empty() {
            return;
        }
        let number = labels.number(chunk);
        let tag = labels.tag(chunk);
        let tag = String::from_utf8_lossy(&tag);
        for line in stderr.lines() {
            let fields = json!({ "chunk": number, "input": tag, "line": line });
            self.reporter.report(format!("{tag}\t{line}"), "stderr", fields);
        }
    }
}

/// Passes the segments of a run on, and also sends them to the thread behind `sender`. If this
/// thread has failed, the other segments are lost: nothing would handle their outputs.
pub fn tee<T: Clone + Send + 'static>(
    sender: Option<SyncSender<Option<T>>>,
    mut segments: impl Iterator<Item = T> + Send + 'static,
) -> impl Iterator<Item = Result<T, Lost>> + Send + 'static {
    let send = move |segment| {
        sender.as_ref().map_or(Ok(()), |sender| sender.send(segment).map_err(|_| Lost))
    };
    iter::from_fn(move || {
        // A segment can be deleted as soon as the next one is requested.
        if send(None).is_err() {
            return Some(Err(Lost));
        }
        let segment = segments.next()?;
        Some(send(Some(segment.clone())).map(|()| segment))
    })
}

/// Returns the error for a thread that cannot be started.
pub fn no_thread(error: &io::Error) -> OutputError {
    OutputError::Failed(Error::no_thread(error))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;
    use std::sync::atomic::Ordering::Relaxed;
    use std::thread;

    use super::*;

    #[test]
    fn no_segment_is_requested_before_the_last_one_is_handled() {
        let (sender, segments) = sync_channel::<Option<u32>>(0);
        // This thread fails at the second segment.
        let thread = thread::spawn(move || segments.iter().flatten().find(|number| *number == 2));
        let requested = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&requested);
        let endless = iter::from_fn(move || Some(1 + counter.fetch_add(1, Relaxed)));
        let passed_on: Vec<_> = tee(Some(sender), endless).take(3).collect();
        assert_eq!(passed_on, [Ok(1), Ok(2), Err(Lost)]);
        assert_eq!(requested.load(Relaxed), 2);
        assert_eq!(thread.join().unwrap(), Some(2));
    }
}
