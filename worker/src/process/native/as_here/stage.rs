//! Place in which the chunks of a sandbox process find their author's files: the real ones, a mount, or the mirror of a tracer.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use essaim_os::channel::ToParent;
use essaim_os::file::{AtOffset, Attributes};
use essaim_os::native::{
    self as system, Confined, Mount, Need, Overlay, Presentation, Rules, Running, TracedRoot, Tree,
    Viewed, path_of, send_file,
};
use essaim_view::changes::Search;
use essaim_view::mirror::Mirror;
use essaim_view::places::{LOCAL, below};
use essaim_view::relay::Relayed;
use essaim_view::wire::Setting;
use essaim_wasi::ProgramSpec;

use super::super::scratch;
use super::super::site::Site;
use super::root::{Prepared, ThisMachine};
use crate::process::child::Message;
use crate::process::frame;

/// Folder of a view that stands for the chunk's folder for temporary files.
const MEMORY: &str = "/dev/shm";

/// State that the chunks of a sandbox process share.
pub(super) enum Stage {
    /// This is the author's machine.
    Real(Confined),
    /// Each chunk runs in a copy of this process, which lays an overlay over the mount, and confines itself.
    Mounted(ThisMachine, Option<Mount>),
    /// This process is confined, and traces its chunks.
    Traced(Box<Traced>),
}

pub(super) struct Traced {
    machine: ThisMachine,
    confined: Confined,
    mirror: Arc<Mirror>,
    /// Way to the view that the next chunk is the first to see.
    next: RefCell<Option<File>>,
    files: RefCell<Option<Arc<Relayed>>>,
    root: RefCell<TracedRoot>,
}

/// Files of one chunk.
pub(super) enum Room<'a> {
    Real(&'a Confined),
    /// The root folder of this process is an overlay. The open folders are outside it.
    Overlay {
        confined: Box<Confined>,
        lower: File,
        files: File,
        prepared: Vec<PathBuf>,
    },
    Traced(&'a Traced),
}

/// Returns the devices of the owner's choice that a view has.
fn allowed_devices(rules: &Rules) -> impl Iterator<Item = &PathBuf> {
    let is_device = |path: &&PathBuf| {
        path.starts_with("/dev")
            && !path.starts_with(MEMORY)
            && path.parent() != Some(Path::new("/"))
    };
    rules.write.iter().filter(is_device)
}

impl Stage {
    /// Sets a new process up. A mount is made for each view.
    pub(super) fn new(site: &Site) -> io::Result<Stage> {
        let Site { rules, commands, .. } = site;
        let machine = || ThisMachine::new(rules, commands.native.as_here.as_ref());
        match commands.host.presentation {
            None => Confined::not_at_all().map(Stage::Real).map_err(io::Error::other),
            Some(Presentation::Mount) => {
                system::own_mounts().map(|()| Stage::Mounted(machine(), None))
            }
            Some(Presentation::Tracer) => {
                Traced::new(site, machine()).map(|traced| Stage::Traced(traced.into()))
            }
        }
    }

    pub(super) fn is_mounted(&self) -> bool {
        matches!(self, Stage::Mounted(..))
    }

    /// Ends the present view. If there `is_next`, gives the node the file through which it answers for that.
    pub(super) fn begin_view(
        &mut self,
        site: &Site,
        is_next: bool,
        node: &ToParent,
    ) -> io::Result<()> {
        if let Stage::Mounted(_, mount) = self {
            *mount = None;
        }
        let file = match self {
            Stage::Mounted(_, mount) if is_next => {
                let lower = site.rules.folder.join("view");
                fs::create_dir_all(&lower)?;
                let (new, device) = Mount::new(&lower)?;
                *mount = Some(new);
                device
            }
            Stage::Traced(traced) if is_next => {
                let (ours, theirs) = system::socket_pair()?;
                traced.next.replace(Some(ours));
                theirs
            }
            _ => return Ok(()),
        };
        send_file(node, &frame::frame(&Message::Viewing { is_mounted: self.is_mounted() })?, &file)
    }

    /// Prepares the files of a chunk of a job, which gets some `devices`. With a mount, this process is then confined to them.
    pub(super) fn enter(
        &self,
        site: &Site,
        setting: &Setting,
        job: &ProgramSpec,
        is_step: bool,
        devices: &[PathBuf],
    ) -> io::Result<Room<'_>> {
        let Site { rules, commands, .. } = site;
        let machine = match self {
            Stage::Real(confined) => return Ok(Room::Real(confined)),
            Stage::Traced(traced) => {
                return traced.enter(rules, setting, job).map(|()| Room::Traced(traced));
            }
            Stage::Mounted(machine, _) => machine,
        };
        let lower = rules.folder.join("view");
        let [files, upper, temporary, spare] =
            ["own/files", "own/files/upper", "own/files/shm", "own/spare"]
                .map(|name| rules.folder.join(name));
        [&upper, &temporary, &spare].into_iter().try_for_each(fs::create_dir_all)?;
        let Prepared { paths, shown } =
            machine.prepare(&upper, setting, &|path| Attributes::at(&below(&lower, path)))?;
        system::hand_over(&files)?;
        let devices = devices.iter().chain(allowed_devices(rules)).cloned().collect();
        let rules = Rules { temporary, devices, notes_appends: is_step, ..rules.clone() };
        let overlay = Overlay { lower: lower.clone(), upper, spare, shown };
        let lower = File::open(lower)?;
        let files = File::open(files)?;
        let confined =
            Confined::in_view(&rules, commands.host.support, &overlay, &[&lower, &files]);
        Ok(Room::Overlay {
            confined: confined.map_err(io::Error::other)?.into(),
            lower,
            files,
            prepared: paths,
        })
    }

    /// Removes what a chunk has left, unless it has run in a copy of this process. After an error, this one is of no further use.
    pub(super) fn clean(&self, site: &Site) -> io::Result<()> {
        match self {
            Stage::Traced(traced) => {
                traced.confined.end_program();
                traced.mirror.restore()?;
                scratch::empty(&traced.root.borrow().spare)?;
                scratch::empty(&site.rules.temporary)
            }
            Stage::Real(_) | Stage::Mounted(..) => Ok(()),
        }
    }
}

impl Traced {
    fn new(site: &Site, machine: ThisMachine) -> io::Result<Traced> {
        let Site { rules, commands, .. } = site;
        let read = machine.shown().chain(["/proc", "/sys"].map(PathBuf::from)).collect();
        let rules =
            Rules { read, write: allowed_devices(rules).cloned().collect(), ..rules.clone() };
        let confined =
            Confined::with_tracer(&rules, commands.host.support).map_err(io::Error::other)?;
        let [folder, spare, prepared] =
            ["root", "spare", "prepared"].map(|name| rules.work.join(name));
        [&folder, &spare, &prepared].into_iter().try_for_each(fs::create_dir)?;
        let mirror = Arc::new(Mirror::new(folder.clone()));
        let root = TracedRoot { tree: Arc::clone(&mirror) as _, folder, spare, shown: Vec::new() };
        Ok(Traced {
            machine,
            confined,
            mirror,
            next: RefCell::default(),
            files: RefCell::default(),
            root: root.into(),
        })
    }

    fn enter(&self, rules: &Rules, setting: &Setting, job: &ProgramSpec) -> io::Result<()> {
        if let Some(connection) = self.next.take() {
            let files = Arc::new(Relayed::open(connection)?);
            self.files.replace(Some(Arc::clone(&files)));
            let folder = rules.work.join("prepared");
            scratch::empty(&folder)?;
            let Prepared { paths, shown } =
                self.machine.prepare(&folder, setting, &|path| files.look(path).ok()?)?;
            let local = LOCAL.map(|path| (path.into(), path.into()));
            let memory = (rules.temporary.clone(), MEMORY.into());
            self.root.borrow_mut().shown = [memory].into_iter().chain(local).chain(shown).collect();
            self.mirror.show(files, folder, paths);
        }
        // The saver of checkpoints uses the mirror's folder itself.
        for path in job.program.checkpoint() {
            self.mirror.provide_all(&setting.folder.join(path))?;
        }
        self.mirror.provide(&setting.folder, Need::Read).map(drop)
    }
}

impl Room<'_> {
    pub(super) fn confined(&self) -> &Confined {
        match self {
            Room::Real(confined) => confined,
            Room::Overlay { confined, .. } => confined,
            Room::Traced(traced) => &traced.confined,
        }
    }

    pub(super) fn start(
        &self,
        command: Command,
        name: &str,
        devices: &[PathBuf],
    ) -> io::Result<Running> {
        match self {
            Room::Traced(traced) => {
                traced.confined.start_traced(command, name, devices, traced.root.borrow().clone())
            }
            _ => self.confined().start(command, name, devices),
        }
    }

    /// Returns the path at which this process finds a file of the author's.
    pub(super) fn place(&self, path: &Path) -> PathBuf {
        if let Room::Traced(traced) = self {
            below(&traced.root.borrow().folder, path)
        } else {
            path.to_owned()
        }
    }

    /// Returns the chunk's own folder for temporary files.
    pub(super) fn temporary<'a>(&self, site: &'a Site) -> &'a Path {
        if matches!(self, Room::Overlay { .. }) { Path::new(MEMORY) } else { &site.rules.temporary }
    }

    /// Returns the space that the chunk has taken on the disk of its sandbox, in bytes.
    pub(super) fn written_bytes(&self, site: &Site) -> u64 {
        match self {
            Room::Real(_) => 0,
            Room::Overlay { files, .. } => scratch::size(path_of(files).as_ref()),
            Room::Traced(traced) => scratch::size(&site.rules.folder.join("own"))
                .saturating_sub(traced.mirror.copied_bytes()),
        }
    }

    /// Finds all changes of the program in a view, also among its temporary files.
    pub(super) fn search(&self, site: &Site, search: &mut Search<'_>) -> io::Result<()> {
        match self {
            Room::Real(_) => return Ok(()),
            Room::Overlay { lower, files, prepared, .. } => {
                let files = PathBuf::from(path_of(files));
                search.in_overlay(&files.join("upper"), path_of(lower).as_ref(), prepared)?;
                search.add_new(Path::new(MEMORY), &files.join("shm"))?;
            }
            Room::Traced(traced) => {
                traced.files.borrow().iter().try_for_each(|files| files.report_use())?;
                traced.mirror.search(search)?;
                search.add_new(Path::new(MEMORY), &site.rules.temporary)?;
            }
        }
        search.add_moved()
    }

    /// Replaces each changed file to which the program has only appended by its new bytes.
    pub(super) fn find_tails(&self, search: &mut Search<'_>) {
        match self {
            Room::Real(_) => {}
            Room::Overlay { lower, .. } => {
                let appended = system::appended_files();
                let read = |path: &Path, at, len| {
                    let mut bytes = vec![0; len as usize];
                    File::open(below(path_of(lower).as_ref(), path))?
                        .read_exact_at(&mut bytes, at)
                        .map(|()| bytes)
                };
                search.find_tails(|path| appended.get(path).copied(), read);
            }
            Room::Traced(Traced { mirror, .. }) => {
                search.find_tails(
                    |path| mirror.appended(path),
                    |path, at, len| mirror.read_original(path, at, len),
                );
            }
        }
    }
}
