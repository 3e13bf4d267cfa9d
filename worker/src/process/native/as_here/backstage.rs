//! Work behind a view: its mirror, and the files that this machine adds. A tracer's process does it itself. For a mount, a
//! process of its own does, since a process that waits for its own mount could not be ended.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use essaim_os::native::{Deed, Holdings, Rules, Server, Tree};
use essaim_view::mirror::{self, Ended, Findings, Mirror};
use essaim_view::reason::{Reason, Text};
use essaim_view::relay::{Line, Relay};
use essaim_view::wire::Ground;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::super::scratch;
use super::root::{Prepared, ThisMachine};

/// Folder of a view that stands for the chunk's folder for temporary files.
pub(super) const MEMORY: &str = "/dev/shm";
/// Beginnings of the names there that no later program needs: essaim's own, and those of semaphores and of OpenMP.
const FLEETING: [&str; 3] = ["tmp", "sem.", "__KMP"];

/// Sign that the running chunk must stop. The processes of a sandbox share it, as the length of a file.
#[derive(Clone)]
pub(super) struct Alarm(Arc<File>);

impl Alarm {
    pub(super) fn new(rules: &Rules) -> io::Result<Alarm> {
        tempfile::tempfile_in(&rules.folder).map(Arc::new).map(Alarm)
    }

    pub(super) fn is_raised(&self) -> bool {
        self.0.metadata().is_ok_and(|about| about.len() > 0)
    }
}

/// Facts with which a chunk begins.
#[derive(Serialize, Deserialize)]
pub(super) struct Scene {
    pub(super) ground: Ground,
    /// Files of this machine that the view shows, each with its path there.
    pub(super) shown: Vec<(PathBuf, PathBuf)>,
    /// True if the facts about software are not those of the previous chunk.
    pub(super) is_other_view: bool,
    /// True if the author's node wants to hear of the paths that the chunk uses on its machine.
    pub(super) is_observed: bool,
    /// True if the program that has served the previous chunk may serve this one.
    pub(super) resumes: bool,
}

/// Way in which a chunk asks for this work.
pub(super) trait Crew {
    /// Begins the chunk that the node has sent last.
    fn begin(&self) -> Result<Scene, Reason>;
    /// Returns the space that the chunk has taken on the disk, in bytes.
    fn written_bytes(&self) -> u64;
    /// Works as [`Mirror::search`] does.
    fn search(&self, ended: Ended, holdings: Option<Holdings>) -> Findings;
    /// Removes what a chunk has left. After false, the process is of no further use.
    fn restore(&self) -> bool;
}

fn of_host(error: io::Error) -> Reason {
    Reason::Host(Text::of(error))
}

/// State of this work, in the process that does it.
pub(super) struct Backstage {
    machine: ThisMachine,
    relay: Arc<Relay>,
    pub(super) mirror: Arc<Mirror>,
    alarm: Alarm,
    /// Folder of the mirror.
    pub(super) root: PathBuf,
    /// Folder for the files of a tracer.
    pub(super) spare: PathBuf,
    prepared: PathBuf,
    temporary: PathBuf,
    shown: RefCell<Vec<(PathBuf, PathBuf)>>,
}

impl Backstage {
    /// Creates the folders. The process is confined by its `rules` already.
    pub(super) fn new(
        rules: &Rules,
        machine: ThisMachine,
        connection: File,
        alarm: Alarm,
    ) -> io::Result<Backstage> {
        let [root, spare, prepared, pins] =
            ["root", "spare", "prepared", "pins"].map(|name| rules.work.join(name));
        [&root, &spare, &prepared, &pins].into_iter().try_for_each(fs::create_dir)?;
        let relay = Arc::new(Relay::new(connection));
        let Alarm(sign) = alarm.clone();
        // Without the sign, the chunk is dropped at its end.
        let raise = Box::new(move || drop(sign.set_len(1)));
        let mirror = Arc::new(Mirror::new(Arc::clone(&relay), root.clone(), pins, raise));
        let temporary = rules.temporary.clone();
        Ok(Backstage {
            machine,
            relay,
            mirror,
            alarm,
            root,
            spare,
            prepared,
            temporary,
            shown: RefCell::default(),
        })
    }

    /// Shows the mirror at the mount of a device, and answers on a line until that ends.
    pub(super) fn serve(&self, device: File, line: &Line) -> io::Result<()> {
        self.mirror.expect_ranges();
        let server = Server::start(device, Arc::clone(&self.mirror) as _, self.root.clone())?;
        while let Ok(cue) = line.receive(usize::MAX) {
            match cue {
                Cue::Begin => line.send(&self.begin().and_then(|scene| {
                    if scene.is_other_view {
                        server.forget(true).map_err(of_host)?;
                    }
                    Ok(scene)
                })),
                Cue::Witness(deed) => line.send(&self.mirror.witness(deed)),
                Cue::Measure => line.send(&self.written_bytes()),
                Cue::Search(ended, holdings) => line.send(&self.search(ended, holdings)),
                Cue::Restore => line.send(&(self.restore() && server.forget(false).is_ok())),
            }?;
        }
        Ok(())
    }
}

impl Crew for Backstage {
    fn begin(&self) -> Result<Scene, Reason> {
        let beginning = self.relay.begin()?;
        let ground = beginning.ground.clone();
        let is_other_view = beginning.is_other_view;
        let is_observed = beginning.is_observed;
        let prepare = || {
            scratch::empty(&self.prepared)?;
            let Prepared { paths, shown } =
                self.machine
                    .prepare(&self.prepared, &ground, &|path| self.relay.attributes(path))?;
            self.shown.replace(shown);
            Ok(mirror::Prepared {
                folder: self.prepared.clone(),
                paths: paths.into_iter().collect(),
            })
        };
        let prepared = is_other_view.then(prepare).transpose().map_err(of_host)?;
        self.mirror.begin(beginning, prepared);
        Ok(Scene {
            ground,
            shown: self.shown.borrow().clone(),
            is_other_view,
            is_observed,
            resumes: self.mirror.resumes(),
        })
    }

    fn written_bytes(&self) -> u64 {
        (scratch::size(&self.root) + scratch::size(&self.temporary))
            .saturating_sub(self.mirror.copied_bytes())
    }

    fn search(&self, ended: Ended, holdings: Option<Holdings>) -> Findings {
        let mut found = self.mirror.search(ended, holdings);
        let mut left = fs::read_dir(&self.temporary)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.file_name());
        let lasting = left
            .find(|name| !FLEETING.iter().any(|start| name.to_string_lossy().starts_with(start)));
        found.doubt = found
            .doubt
            .or(lasting.map(|name| Reason::Wrote((&Path::new(MEMORY).join(name)).into())));
        found
    }

    fn restore(&self) -> bool {
        let restore = || {
            self.mirror.restore()?;
            self.alarm.0.set_len(0)?;
            scratch::empty(&self.spare)?;
            scratch::empty(&self.temporary)
        };
        restore().is_ok()
    }
}

/// Call of a chunk to the process behind its mount.
#[derive(Serialize, Deserialize)]
enum Cue {
    Begin,
    Witness(Deed),
    Measure,
    Search(Ended, Option<Holdings>),
    Restore,
}

/// Connection to that process.
pub(super) struct Intercom(pub(super) Mutex<Line>);

impl Intercom {
    fn call<T: DeserializeOwned>(&self, cue: &Cue) -> io::Result<T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).call(cue)
    }

    /// Works as [`Tree::witness`] does.
    pub(super) fn witness(&self, deed: Deed) -> bool {
        self.call(&Cue::Witness(deed)).unwrap_or(false)
    }
}

impl Crew for Intercom {
    fn begin(&self) -> Result<Scene, Reason> {
        self.call(&Cue::Begin).map_err(of_host)?
    }

    fn written_bytes(&self) -> u64 {
        self.call(&Cue::Measure).unwrap_or(0)
    }

    fn search(&self, ended: Ended, holdings: Option<Holdings>) -> Findings {
        self.call(&Cue::Search(ended, holdings))
            .unwrap_or_else(|error| Findings { doubt: Some(of_host(error)), ..Findings::default() })
    }

    fn restore(&self) -> bool {
        self.call(&Cue::Restore).unwrap_or(false)
    }
}
