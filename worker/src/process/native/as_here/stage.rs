//! Place in which the chunks of a sandbox process find their author's files: the real ones, a mount, or the mirror of a tracer.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use essaim_os::native::{
    self as system, Act, Confined, Deed, Holdings, MountedRoot, Need, Presentation, Rules, Running,
    TracedRoot, Tree, path_of,
};
use essaim_view::places::{LOCAL, Trail, below};
use essaim_view::reason::Reason;
use essaim_view::relay::{Line, Relay};
use essaim_wasi::ProgramSpec;

use super::super::site::Site;
use super::backstage::{Alarm, Backstage, Crew, Intercom, MEMORY, Scene};
use super::root::{ThisMachine, allowed_files};

/// Name of the mount point in the folder of a sandbox process.
const MOUNT: &str = "view";

/// State that the chunks of a sandbox process share.
pub(super) enum Stage {
    /// This is the author's machine.
    Real(Confined, Arc<Relay>),
    /// Each program runs in a copy of this process, or in this one, which confines itself to the mount.
    Mounted(Arc<Intercom>, Alarm),
    /// This process is confined, and traces its chunks.
    Traced(Confined, Box<Backstage>, Alarm),
}

/// Files of one chunk.
pub(super) enum Room<'a> {
    /// The relay is there if the chunk is observed.
    Real(&'a Confined, Option<Arc<Relay>>),
    /// The root folder of this process is the mount. The file is the folder of the mirror and its neighbours, which is outside it.
    Mounted(Box<Confined>, File),
    Traced(&'a Confined, TracedRoot),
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

/// Returns the parts of this machine's files in a scene that the owner lets programs change.
fn writable(rules: &Rules, scene: &Scene) -> Vec<PathBuf> {
    let mut parts = Vec::new();
    for (shown, _) in scene.shown.iter().filter(|(file, path)| file == path) {
        for allowed in allowed_files(rules) {
            if shown.starts_with(allowed) {
                parts.push(shown.clone());
            } else if allowed.starts_with(shown) {
                parts.push(allowed.clone());
            }
        }
    }
    parts
}

impl Stage {
    /// Sets a new process up, which has a `connection` to its node's desk. For a mount, the process splits, and the one that
    /// answers for the mount gets `None` when the other one has ended.
    pub(super) fn new(site: &Site, connection: File) -> io::Result<Option<Stage>> {
        let Site { rules, commands, .. } = site;
        let Some(presentation) = commands.host.presentation else {
            let confined = Confined::not_at_all().map_err(io::Error::other)?;
            return Ok(Some(Stage::Real(confined, Arc::new(Relay::new(connection)))));
        };
        let support = commands.host.support;
        let alarm = Alarm::new(rules)?;
        let machine = ThisMachine::new(rules, &commands.native);
        let read = machine.shown().chain(["/proc", "/sys"].map(PathBuf::from)).collect();
        let files = allowed_files(rules).filter(|_| !commands.native.has_authors_software());
        let write = allowed_devices(rules).chain(files).cloned().collect();
        let rules = Rules { read, write, ..rules.clone() };
        if presentation == Presentation::Tracer {
            let confined = Confined::with_tracer(&rules, support).map_err(io::Error::other)?;
            let backstage = Backstage::new(&rules, machine, connection, alarm.clone())?;
            return Ok(Some(Stage::Traced(confined, backstage.into(), alarm)));
        }
        system::own_mounts()?;
        let mount = rules.folder.join(MOUNT);
        fs::create_dir(&mount)?;
        let device = system::mount_view(&mount)?;
        let (front, back) = system::socket_pair()?;
        if system::split()? {
            return Ok(Some(Stage::Mounted(Arc::new(Intercom(Line(front).into())), alarm)));
        }
        drop(front);
        let _confined = Confined::as_server(&rules, support).map_err(io::Error::other)?;
        Backstage::new(&rules, machine, connection, alarm)?
            .serve(device, &Line(back))
            .map(|()| None)
    }

    pub(super) fn is_mounted(&self) -> bool {
        matches!(self, Stage::Mounted(..))
    }

    /// Returns the way to the work behind the view, if there is one.
    pub(super) fn crew(&self) -> Option<&dyn Crew> {
        match self {
            Stage::Real(..) => None,
            Stage::Mounted(intercom, _) => Some(&**intercom),
            Stage::Traced(_, backstage, _) => Some(&**backstage),
        }
    }

    /// True if the running chunk must stop, as nobody could vouch for it.
    pub(super) fn is_alarmed(&self) -> bool {
        matches!(self, Stage::Mounted(_, alarm) | Stage::Traced(_, _, alarm) if alarm.is_raised())
    }

    /// Begins the chunk that the node has sent last.
    pub(super) fn begin(&self) -> Result<Scene, Reason> {
        match self {
            Stage::Real(_, relay) => {
                let beginning = relay.begin()?;
                Ok(Scene {
                    ground: beginning.ground,
                    shown: Vec::new(),
                    is_other_view: false,
                    is_observed: beginning.is_observed,
                    resumes: true,
                })
            }
            Stage::Mounted(intercom, _) => intercom.begin(),
            Stage::Traced(_, backstage, _) => backstage.begin(),
        }
    }

    /// Prepares the files of a chunk of a job, which gets some `devices`. With a mount, this process is then confined to them.
    pub(super) fn enter(
        &self,
        site: &Site,
        scene: &Scene,
        job: &ProgramSpec,
        devices: &[PathBuf],
    ) -> io::Result<Room<'_>> {
        let Site { rules, commands, .. } = site;
        let account = scene.ground.terms.account;
        let folder = &scene.ground.setting.folder;
        match self {
            Stage::Real(confined, relay) => {
                Ok(Room::Real(confined, scene.is_observed.then(|| Arc::clone(relay))))
            }
            Stage::Mounted(intercom, _) => {
                let devices = devices.iter().chain(allowed_devices(rules)).cloned().collect();
                let root = MountedRoot {
                    folder: rules.folder.join(MOUNT),
                    shown: scene.shown.clone(),
                    writable: writable(rules, scene),
                    account,
                };
                let work = File::open(&rules.work)?;
                let intercom = Arc::clone(intercom);
                let allowed = root.writable.clone();
                let witness = Arc::new(move |deed| match &deed {
                    // A lock on a file of this machine means nothing to the author's.
                    Deed::Lock(file, _)
                        if allowed.iter().any(|it| Path::new(file).starts_with(it)) =>
                    {
                        true
                    }
                    _ => intercom.witness(deed),
                });
                let confined = Confined::in_view(
                    &Rules { devices, ..rules.clone() },
                    commands.host.support,
                    &root,
                    &work,
                    witness,
                );
                Ok(Room::Mounted(confined.map_err(io::Error::other)?.into(), work))
            }
            Stage::Traced(confined, backstage, _) => {
                // The saver of checkpoints uses the mirror's folder itself.
                if !job.program.has_own_folder() {
                    let mut paths = job.program.checkpoint().iter();
                    paths.try_for_each(|path| backstage.mirror.provide_all(&folder.join(path)))?;
                }
                backstage.mirror.provide(folder, Need::Read)?;
                let local = LOCAL.map(|path| (path.into(), path.into()));
                let memory = (rules.temporary.clone(), MEMORY.into());
                let root = TracedRoot {
                    tree: Arc::clone(&backstage.mirror) as _,
                    folder: backstage.root.clone(),
                    spare: backstage.spare.clone(),
                    shown: [memory].into_iter().chain(local).chain(scene.shown.clone()).collect(),
                    writable: writable(rules, scene),
                    account,
                };
                Ok(Room::Traced(confined, root))
            }
        }
    }
}

impl Room<'_> {
    pub(super) fn is_real(&self) -> bool {
        matches!(self, Room::Real(..))
    }

    /// True if a program that has started here can serve a chunk. One that is to be observed needs an observer from its start.
    pub(super) fn can_resume(&self, scene: &Scene) -> bool {
        scene.resumes && !(scene.is_observed && matches!(self, Room::Real(_, None)))
    }

    /// Returns what the suspended program holds, by the paths of its author's machine.
    pub(super) fn holdings(&self) -> Holdings {
        let mut holdings = system::holdings();
        if let Room::Traced(_, root) = self {
            holdings.entries.retain_mut(|held| {
                let Ok(inner) = Path::new(&held.path).strip_prefix(&root.folder) else {
                    return false;
                };
                held.path = Path::new("/").join(inner).into();
                true
            });
        }
        holdings
    }

    pub(super) fn confined(&self) -> &Confined {
        match self {
            Room::Real(confined, _) | Room::Traced(confined, _) => confined,
            Room::Mounted(confined, _) => confined,
        }
    }

    pub(super) fn start(
        &self,
        site: &Site,
        command: Command,
        name: &str,
        devices: &[PathBuf],
    ) -> io::Result<Running> {
        match self {
            Room::Traced(confined, root) => {
                confined.start_traced(command, name, devices, root.clone())
            }
            Room::Real(confined, Some(relay)) => {
                let relay = Arc::clone(relay);
                let own = site.rules.folder.clone();
                let observer = move |path: &Path, act| {
                    // The files in the folder of this process come with the chunk, or go with its output.
                    if !path.starts_with(&own) {
                        relay.observe(path, act);
                    } else if let Some(Trail { end, .. }) = Trail::of(path)
                        && !end.starts_with(&own)
                    {
                        relay.observe(&end, act);
                    }
                };
                confined.start_observed(command, name, Box::new(observer))
            }
            _ => self.confined().start(command, name, devices),
        }
    }

    /// Tells an observing author that the result of the chunk rests on more than its program reads.
    pub(super) fn report_gap(&self) {
        if let Room::Real(_, Some(relay)) = self {
            relay.observe(Path::new("/"), Act::Unknown);
        }
    }

    /// Returns the path at which this process finds a file of the author's.
    pub(super) fn place(&self, path: &Path) -> PathBuf {
        if let Room::Traced(_, root) = self { below(&root.folder, path) } else { path.to_owned() }
    }

    /// Opens a file of the author's for reading, as a program would. Its path has no links.
    pub(super) fn open(&self, path: &Path) -> io::Result<File> {
        match self {
            Room::Traced(_, root) => root.tree.provide(path, Need::Read)?,
            Room::Real(_, Some(relay)) => relay.observe(path, Act::Look),
            Room::Real(_, None) | Room::Mounted(..) => {}
        }
        File::open(self.place(path))
    }

    /// Returns the path at which this process finds a file of the mirror.
    pub(super) fn reach(&self, site: &Site, file: &Path) -> PathBuf {
        match (self, file.strip_prefix(&site.rules.work)) {
            (Room::Mounted(_, work), Ok(inner)) => Path::new(&path_of(work)).join(inner),
            _ => file.to_owned(),
        }
    }

    /// Returns the path at which the program finds the [temporary](Room::temporary) folder.
    pub(super) fn temporary_for_program<'a>(&self, site: &'a Site) -> &'a Path {
        if self.is_real() { &site.rules.temporary } else { Path::new(MEMORY) }
    }

    /// Returns the chunk's own folder for temporary files.
    pub(super) fn temporary<'a>(&self, site: &'a Site) -> &'a Path {
        if matches!(self, Room::Mounted(..)) { Path::new(MEMORY) } else { &site.rules.temporary }
    }
}
