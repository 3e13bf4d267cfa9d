//! Files that come home although no view has recorded them, and no option has chosen their places: what a native program
//! has written beside its output files, and the checkpoint of a chunk that has not come to its end.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_jobs::tree::{Kind, Tree};
use essaim_jobs::{Diagnostic, JobId};
use essaim_node::Returned;
use essaim_os::file::{Attributes, Form, Moment, umask};
use essaim_service::report::Reporter;
use essaim_store::SealedOutput;
use essaim_store::checkpoints::{ChunkCheckpoints, chunks_with_checkpoints, remains_of};
use essaim_view::changes::{Arrival, Extents, Manner, New, Time};
use essaim_view::homecoming::Homecoming;
use essaim_view::places::Trail;
use essaim_view::scope::{Role, Scope};
use essaim_worker::native::saved_in;
use essaim_worker::{Handle, Input, Stretch};
use serde_json::json;

use super::home::Home;
use super::{Contents, OutputError, not_written, rejection, unreadable};

/// Folder in which a command has begun, as a place for such files.
#[derive(Debug)]
pub struct Loose {
    /// Home folder of the node.
    home: PathBuf,
    /// The folder, without links.
    folder: PathBuf,
    /// Outputs of the command. It may write files with the same stem beside them.
    named: Vec<PathBuf>,
    /// Run of a job with a view.
    run: Option<Arc<Mutex<Home>>>,
}

/// Entries for this machine by their paths, each with the entry that it may replace, and with its content.
#[derive(Default)]
struct Entries(BTreeMap<PathBuf, (Option<Attributes>, New, Option<Blob>)>);

fn real(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(Path::new(".").join(path)).unwrap_or_default();
    Trail::of(&absolute).map_or(absolute, |trail| trail.end)
}

impl Entries {
    /// Adds the folders that the entries lack here. `mode_of` returns their permissions.
    fn with_folders(mut self, mode_of: impl Fn(&Path) -> u16) -> Entries {
        let folders = self.0.keys().flat_map(|path| {
            path.ancestors().skip(1).take_while(|folder| folder.symlink_metadata().is_err())
        });
        for folder in folders.map(Path::to_owned).collect::<Vec<_>>() {
            let left = New::Folder { mode: mode_of(&folder), time: Time::Ago(0) };
            self.0.entry(folder).or_insert((None, left, None));
        }
        self
    }

    /// Returns the entries as changes, and the contents of their files.
    fn into_changes(self) -> Returned {
        let mut returned = Returned::default();
        let changes = &mut returned.transaction.changes;
        for (path, (before, entry, content)) in self.0 {
            let is_kept = matches!(entry, New::Folder { .. })
                && before.is_some_and(|found| found.form == Form::Folder);
            if !is_kept {
                changes.departures.extend(before.map(|found| ((&path).into(), found)));
                changes.arrivals.push(Arrival {
                    path: (&path).into(),
                    entry,
                    manner: Manner::Agrees,
                });
                returned.files.extend(content.filter(|content| !content.is_empty()));
            }
        }
        returned
    }

    /// Calls a function with the entries on their way to their places.
    fn on_their_way<T>(self, home: &Path, act: impl FnOnce(&Homecoming<'_>) -> T) -> T {
        self.into_changes().on_its_way(home, Vec::new(), &|| true, act)
    }
}

impl Loose {
    /// `folder` may be empty, for the working folder. The `named` paths begin there.
    pub fn new<'a>(home: &Path, folder: &Path, named: impl Iterator<Item = &'a Path>) -> Loose {
        let named = named.map(|path| folder.join(path)).collect();
        Loose { home: home.to_owned(), folder: real(folder), named, run: None }
    }

    /// Returns the place for a job with a view.
    pub fn of_run(home: &Path, run: Arc<Mutex<Home>>) -> Loose {
        let folder = run.locked().working_folder().to_owned();
        Loose { home: home.to_owned(), folder, named: Vec::new(), run: Some(run) }
    }

    fn scope(&self) -> Scope {
        let mut scope = Scope::new(real(&std::env::home_dir().unwrap_or("/nonexistent".into())));
        scope.add(((&self.folder).into(), Role::Project));
        scope.add(((&real(&self.home)).into(), Role::Secret));
        self.named.iter().for_each(|path| scope.add(((&real(path)).into(), Role::Named)));
        scope
    }

    /// Saves the files in the output of a native program that are not at or below the `covered` paths. They replace nothing.
    /// The program has begun in the folder `start` of its tree.
    ///
    /// # Errors
    /// Returns an error if a place is taken. All files of the output are then kept elsewhere.
    pub fn bring_rest(
        &self,
        output: &SealedOutput,
        start: &str,
        covered: &[String],
    ) -> Result<(), OutputError> {
        let (written, tree) = output.written_tree().map_err(|error| unreadable(&error))?;
        let is_rest = |path: &str| !covered.iter().any(|named| Path::new(path).starts_with(named));
        let paths = written.files.iter().map(|(path, _)| path.as_str());
        if !paths.chain(tree.entries.iter().map(|entry| entry.path.as_str())).any(is_rest) {
            return Ok(());
        }
        let modes = output.modes().map_err(|error| unreadable(&error))?;
        let entries = |is_wanted: &dyn Fn(&str) -> bool| {
            self.entries(&written.files, &tree, &modes, start, is_wanted)
        };
        let made = entries(&is_rest).on_their_way(&self.home, |rest| rest.within(&self.scope()));
        made.map_err(|cause| {
            let rejection = entries(&|_| true).on_their_way(&self.home, |all| all.reject(cause));
            rejection::of_rest(&rejection, &self.folder)
        })
    }

    /// Returns the entries of an output that are wanted.
    fn entries(
        &self,
        files: &[(String, Blob)],
        tree: &Tree,
        modes: &BTreeMap<String, u16>,
        start: &str,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Entries {
        let depth = Path::new(start).components().count();
        let root = self.folder.ancestors().nth(depth).unwrap_or(&self.folder);
        let place = |path: &str| match Path::new(path).strip_prefix(start) {
            Ok(inner) => self.folder.join(inner),
            Err(_) => root.join(path),
        };
        let modes: BTreeMap<_, _> = modes.iter().map(|(path, mode)| (place(path), *mode)).collect();
        let usual = 0o777 & !umask();
        let mode_of = |path: &Path, most: u16| modes.get(path).copied().unwrap_or(usual & most);
        let files: BTreeMap<&str, &Blob> =
            files.iter().map(|(path, file)| (&**path, file)).collect();
        let mut entries = Entries::default();
        for entry in tree.entries.iter().filter(|entry| is_wanted(entry.path.as_str())) {
            let path = place(entry.path.as_str());
            let time = Time::Ago(entry.age.saturating_mul(1_000));
            let (left, content) = match (&entry.kind, files.get(entry.path.as_str())) {
                (Kind::File(_, may_run), Some(&content)) => {
                    let mode = mode_of(&path, if *may_run { 0o777 } else { 0o666 });
                    (
                        New::File { content: Extents::whole(content.len()), mode, time },
                        Some(content.clone()),
                    )
                }
                (Kind::Link(target), _) => {
                    (New::Link { target: target.as_str().into(), time }, None)
                }
                (Kind::Folder, _) if !path.is_dir() => {
                    (New::Folder { mode: mode_of(&path, 0o777), time }, None)
                }
                _ => continue,
            };
            entries.0.insert(path, (None, left, content));
        }
        entries.with_folders(|folder| mode_of(folder, 0o777))
    }

    /// Returns the chunks of a job that have checkpoints or remains in the node's home.
    pub fn chunks_with_saves(&self, job: JobId) -> BTreeSet<u32> {
        let names = [job, remains_of(job)].into_iter();
        names.flat_map(|name| chunks_with_checkpoints(&self.home, name)).collect()
    }

    /// Calls `save` for the remains of a failed chunk, if it has any, and removes them unless that fails.
    ///
    /// # Errors
    /// Returns the error of `save`, or that of the disk.
    pub fn with_remains<T>(
        &self,
        job: JobId,
        chunk: u32,
        save: impl FnOnce(&SealedOutput) -> Result<T, OutputError>,
    ) -> Result<Option<T>, OutputError> {
        let stored = ChunkCheckpoints::of(&self.home, remains_of(job), chunk);
        let read = stored.joined().and_then(|file| file.map(SealedOutput::in_file).transpose());
        let Some(remains) = read.map_err(|error| unreadable(&error))? else { return Ok(None) };
        let saved = save(&remains)?;
        stored.remove();
        Ok(Some(saved))
    }

    /// Keeps all files in an output of a native program in a folder of their own, and returns that.
    ///
    /// # Errors
    /// Returns an error if they cannot be read or written.
    pub fn set_aside(&self, output: &SealedOutput) -> Result<Option<PathBuf>, OutputError> {
        let Contents { files, tree, modes } = Contents::of(output, true)?;
        let all = self.entries(&files, &tree, &modes, "", &|_| true);
        all.on_their_way(&self.home, |all| all.set_aside()).map_err(not_written)
    }

    /// Saves the latest checkpoint of a chunk, if it has one, and says so. It replaces only files that have not changed since
    /// the chunk `began`. An error is only a warning: the reason why the chunk has ended matters more. Returns false after one.
    pub fn rescue(
        &self,
        job: JobId,
        chunk: u32,
        began: SystemTime,
        name: &str,
        reporter: &Reporter,
    ) -> bool {
        let bring = |all: &Homecoming<'_>| {
            let rejected = |cause| rejection::of_view(&all.reject(cause), &self.folder);
            all.within(&self.scope()).map_err(rejected)
        };
        let saved = match self.checkpoint(job, chunk, began.into()) {
            Ok(None) => return true,
            Ok(Some(entries)) => match &self.run {
                Some(run) => run.locked().bring_checkpoint(entries.into_changes()),
                None => entries.on_their_way(&self.home, bring),
            },
            Err(error) => Err(unreadable(&error)),
        };
        let Err(error) = saved.map_err(OutputError::of_step) else {
            let message = format!("essaim: the latest checkpoint of {name} has come home");
            reporter.report(message, "checkpoint", json!({ "chunk": chunk }));
            return true;
        };
        let (message, hint) = error.parts();
        let message = format!("the checkpoint of {name} is not at its place: {message}");
        reporter.warn(&Diagnostic::new(message, hint), "no-checkpoint");
        false
    }

    fn checkpoint(&self, job: JobId, chunk: u32, began: Moment) -> io::Result<Option<Entries>> {
        let Some(file) = ChunkCheckpoints::of(&self.home, job, chunk).joined()? else {
            return Ok(None);
        };
        let len = file.metadata()?.len();
        let file = Arc::new(file);
        let packed = Input::File(Stretch::of(Handle::new(Arc::clone(&file)), len));
        let mut entries = Entries::default();
        for saved in saved_in(&packed)? {
            let Attributes { form, mode, len, modified, .. } = saved.attributes;
            let time = Time::Set(modified);
            let (left, content) = match form {
                Form::File => {
                    let content = Blob::File { file: Arc::clone(&file), offset: saved.at, len };
                    (New::File { content: Extents::whole(len), mode, time }, Some(content))
                }
                Form::Folder => (New::Folder { mode, time }, None),
                Form::Link => (New::Link { target: saved.target.unwrap_or_default(), time }, None),
            };
            let names = saved.path.components().filter(|part| *part != Component::CurDir);
            let path = self.folder.join(names.collect::<PathBuf>());
            let before = Attributes::at(&path).filter(|found| found.changed < began);
            entries.0.insert(path, (before, left, content));
        }
        Ok(Some(entries.with_folders(|_| 0o777 & !umask())))
    }
}
