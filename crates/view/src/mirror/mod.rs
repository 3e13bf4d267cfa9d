//! View in a sandbox process, for the mount and the tracer alike. A folder stands for the root of the author's machine, and gets an
//! entry just before the kernel needs it.
//!
//! The author's facts are the truth about each path until a call may have changed it. The path is then *touched*, and the folder
//! has the truth. At the end of a chunk, the touched paths are compared and restored. All other copies serve later chunks.

mod copies;
mod imprints;
mod intents;
mod originals;
mod patchy;
mod resident;
mod search;
mod state;

use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use essaim_os::file::{Form, identity_of};
use essaim_os::native::{Deed, Found, Holdings, Identity, Listed, Need, Source, Tree};

use self::originals::Originals;
use self::resident::Resident;
use self::state::State;
use crate::changes::Changes;
use crate::locked;
use crate::reason::{Reason, Text};
use crate::relay::{Beginning, Relay, Trouble, Wish};

pub use self::originals::Prepared;
pub use self::search::{Ended, Findings, Part};

/// Number of the times that a file may change between a chunk's look at it and its reading.
const CORRECTIONS: u32 = 16;

type Result<T> = std::result::Result<T, Trouble>;

/// Returns the names in a folder, in their order.
fn names(folder: &Path) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort_unstable();
    Ok(names)
}

/// Folder that mirrors the views of one author, one after another.
pub struct Mirror {
    relay: Arc<Relay>,
    /// The state is locked while a file is fetched.
    state: Mutex<State>,
    /// Space that all copies take, in bytes.
    copied_bytes: AtomicU64,
    /// First reason why the running chunk must stop.
    doubt: Mutex<Option<Reason>>,
    /// Function that is called once there is such a reason.
    alarm: Box<dyn Fn() + Send + Sync>,
    /// True if the running chunk has connected to another machine.
    has_connected: AtomicBool,
    /// Program that has paused after its latest chunk, if there is one.
    resident: Mutex<Option<Resident>>,
}

impl std::fmt::Debug for Mirror {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Mirror")
    }
}

impl Mirror {
    /// Begins a mirror in the empty folder `root`, with another one for its own use. Their paths have no links.
    pub fn new(
        relay: Arc<Relay>,
        root: PathBuf,
        pins: PathBuf,
        alarm: Box<dyn Fn() + Send + Sync>,
    ) -> Mirror {
        let originals = Originals::new(Arc::clone(&relay), Prepared::default());
        let state = Mutex::new(State::new(originals, root, pins));
        Mirror {
            relay,
            state,
            copied_bytes: 0.into(),
            doubt: Mutex::default(),
            alarm,
            has_connected: false.into(),
            resident: Mutex::default(),
        }
    }

    /// Begins a chunk. Another view needs the entries that this machine has `prepared` for it.
    pub fn begin(&self, beginning: Beginning, prepared: Option<Prepared>) {
        let state = &mut *locked(&self.state);
        if let Some(prepared) = prepared {
            state.originals = Originals::new(Arc::clone(&self.relay), prepared);
            state.copies.doubt(|_| false);
        }
        state.originals.begin(beginning.ground, beginning.at_hand);
        state.copies.doubt(|path| state.originals.is_steady(path));
    }

    /// True if the program that has paused may serve the chunk that has begun. May wait for the fate of its previous one.
    pub fn resumes(&self) -> bool {
        let mut paused = locked(&self.resident);
        let resumes = paused.as_ref().is_some_and(|resident| {
            resident.is_current(&mut locked(&self.state))
                && (!resident.has_changes || self.relay.was_committed())
                && (!resident.is_connected || self.witness(Deed::Remote))
        });
        paused.take_if(|_| !resumes);
        resumes
    }

    /// Says that each call which reads or writes a copy [prepares](Tree::prepare) that.
    pub fn expect_ranges(&self) {
        locked(&self.state).copies.sees_ranges = true;
    }

    /// Returns the space that all copies take, in bytes.
    pub fn copied_bytes(&self) -> u64 {
        self.copied_bytes.load(Ordering::Relaxed)
    }

    /// Lets the running chunk stop for a reason, unless it has an earlier one.
    pub fn stop(&self, reason: Reason) {
        locked(&self.doubt).get_or_insert(reason);
        (self.alarm)();
    }

    /// Puts all at and below a path into the folder, with the folders on its way and all contents, and counts that as touched.
    pub fn provide_all(&self, path: &Path) -> io::Result<()> {
        let path: PathBuf = path.components().collect();
        self.serve(None, |state| {
            for above in Vec::from_iter(path.ancestors()).into_iter().rev() {
                let is_folder = state
                    .originals
                    .entry(above)?
                    .is_some_and(|found| found.attributes.form == Form::Folder);
                if above == path || !is_folder {
                    return state
                        .provide(above, Need::Move)
                        .and_then(|()| state.provide_contents(above));
                }
            }
            Ok(())
        })
    }

    /// Finds the changes of a chunk that has ended. If its program has only paused, that has some `holdings`.
    pub fn search(&self, ended: Ended, holdings: Option<Holdings>) -> Findings {
        let earlier = locked(&self.resident).take().unwrap_or_default();
        let mut state = locked(&self.state);
        let resident =
            holdings.as_ref().map(|held| Resident::of(&held.entries, &earlier, &mut state));
        let resident = resident.transpose();
        let doubt =
            locked(&self.doubt).clone().or(resident.as_ref().err().cloned().map(Into::into));
        // The search looks at further paths.
        let read = if ended.is_observed { state.originals.imprints() } else { None };
        let reported = state.originals.report_use();
        let is_needless = state.originals.ground.terms.can_run_here
            && !self.has_connected.load(Ordering::Relaxed);
        let found = match doubt {
            Some(_) if is_needless => Ok(Findings::default()),
            _ => reported.and_then(|()| search::run(&mut state, ended)),
        };
        let found = found.unwrap_or_else(|trouble| Findings {
            doubt: Some(trouble.into()),
            ..Findings::default()
        });
        drop(state);
        let doubt = doubt.or(found.doubt);
        if let (Some(read), None, false) =
            (read, &doubt, self.has_connected.load(Ordering::Relaxed))
        {
            self.relay
                .report_footprint(read.into_iter().chain(imprints::of_changes(&found.changes)));
        }
        if let (Ok(Some(mut resident)), None) = (resident, &doubt) {
            resident.has_changes = found.changes != Changes::default();
            resident.is_connected = self.has_connected.load(Ordering::Relaxed)
                && holdings.is_some_and(|held| held.has_connection);
            *locked(&self.resident) = Some(resident);
        }
        Findings { doubt, has_connected: self.has_connected.load(Ordering::Relaxed), ..found }
    }

    /// Undoes all changes of a chunk that has ended. After an error, the mirror is of no further use.
    pub fn restore(&self) -> io::Result<()> {
        let mut state = locked(&self.state);
        *locked(&self.doubt) = None;
        self.has_connected.store(false, Ordering::Relaxed);
        state.restore()?;
        self.copied_bytes.store(state.copies.bytes(), Ordering::Relaxed);
        Ok(())
    }

    /// Works on the state for a call of a program. That may ignore an error, so the chunk stops unless it would get the same at
    /// home. If the file at the call's `path` has changed before the chunk has touched it, the chunk gets the new version.
    fn serve<T>(
        &self,
        path: Option<&Path>,
        work: impl FnOnce(&mut State) -> Result<T>,
    ) -> io::Result<T> {
        let mut state = locked(&self.state);
        let mut done = work(&mut state);
        self.copied_bytes.store(state.copies.bytes(), Ordering::Relaxed);
        if let Err(Trouble::Changed(changed)) = &done
            && path == Some(changed)
            && !state.is_on_disk(changed)
            && state.corrections < CORRECTIONS
        {
            state.corrections += 1;
            match state.originals.ask(changed, Wish::New) {
                Ok(_) => return Err(io::ErrorKind::StaleNetworkFileHandle.into()),
                Err(trouble) => done = Err(trouble),
            }
        }
        done.map_err(|trouble| match trouble {
            Trouble::Denied => io::ErrorKind::PermissionDenied.into(),
            trouble => {
                self.stop(trouble.into());
                io::ErrorKind::Other.into()
            }
        })
    }
}

impl Tree for Mirror {
    fn look(&self, path: &Path) -> io::Result<Found> {
        self.serve(None, |state| state.look(path, true))
    }

    fn recall(&self, path: &Path) -> io::Result<Found> {
        self.serve(None, |state| state.look(path, false))
    }

    fn provide(&self, path: &Path, need: Need) -> io::Result<()> {
        self.serve(Some(path), |state| state.provide(path, need))
    }

    fn open(&self, file: &Path) -> io::Result<Option<Source>> {
        self.serve(Some(file), |state| state.open(file))
    }

    fn read(&self, source: &Source, at: u64, len: u32) -> io::Result<Vec<u8>> {
        let in_reading = |trouble| match trouble {
            Trouble::Changed(path) => Trouble::Doubt(Reason::Rewritten(path)),
            trouble => trouble,
        };
        self.serve(None, |state| state.originals.read(source, at, len).map_err(in_reading))
    }

    fn prepare(&self, copy: &File, range: Range<u64>) -> io::Result<()> {
        self.serve(None, |State { copies, originals, .. }| {
            if copies.patchy.is_empty() {
                return Ok(());
            }
            let patchy = copies.patchy.get_mut(&identity_of(&copy.metadata()?));
            patchy.map_or(Ok(()), |patchy| patchy.fill(range, originals))
        })
    }

    fn identify(&self, about: &Metadata) -> Identity {
        locked(&self.state).identify(about)
    }

    fn entries(&self, folder: &Path, at: u64, most: usize) -> io::Result<Vec<Listed>> {
        self.serve(None, |state| state.entries(folder, at, most))
    }

    fn is_steady(&self, path: &Path) -> bool {
        locked(&self.state).originals.is_steady(path)
    }

    fn leads_to_steady(&self, path: &Path) -> bool {
        locked(&self.state)
            .originals
            .ground
            .terms
            .steady
            .iter()
            .any(|folder| folder.starts_with(path))
    }

    fn witness(&self, deed: Deed) -> bool {
        let reason = match deed {
            Deed::Lock(path, lock) => {
                locked(&self.state).intents.locks.insert((path.into(), lock));
                return true;
            }
            // A program may go on for a moment after its chunk has been stopped.
            Deed::Remote if locked(&self.doubt).is_some() => return false,
            Deed::Remote if self.has_connected.load(Ordering::Relaxed) => return true,
            Deed::Remote => match self.relay.connect() {
                Ok(()) => {
                    self.has_connected.store(true, Ordering::Relaxed);
                    return true;
                }
                Err(trouble) => trouble.into(),
            },
            Deed::Local(address) => Reason::Local(Text::of(address)),
            Deed::Refused(call) if call == "socket" => Reason::Offline,
            Deed::Refused(call) => Reason::Call(Text::of(call)),
            Deed::Failed(number) => Reason::Host(Text::of(io::Error::from_raw_os_error(number))),
        };
        self.stop(reason);
        false
    }
}
