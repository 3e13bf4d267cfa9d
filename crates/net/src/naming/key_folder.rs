//! Folder in which a machine keeps what it knows about private swarms beyond their key files: the
//! latest pass of each, and the manager's key of those that it has created.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER_PERMISSIVE as HEX;
use essaim_base::private_files;
use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_jobs::Keypair;

use super::pass::Edition;
use super::swarm_key::SwarmName;

/// Name of the file whose random content tells this folder from all others.
const MARK: &str = "machine";

/// Folder with secrets of private swarms. All nodes of one user on one machine share it.
#[derive(Clone, Debug, Default)]
pub struct KeyFolder {
    /// Possible paths of the folder. All are read, and the first writable one is written.
    places: Vec<PathBuf>,
}

impl KeyFolder {
    /// Describes a folder that is at the first of `places` at which it can be written.
    pub fn new(places: impl IntoIterator<Item = PathBuf>) -> KeyFolder {
        KeyFolder { places: places.into_iter().collect() }
    }

    /// Returns `swarm` with the latest pass that this machine has.
    #[must_use]
    pub fn latest(&self, swarm: &SwarmName) -> SwarmName {
        let saved = self.paths(swarm, "swarm").filter_map(|path| SwarmName::read(&path).ok());
        let later = saved.filter(|key| key.id() == swarm.id() && key.removals() > swarm.removals());
        later.max_by_key(SwarmName::removals).unwrap_or_else(|| swarm.clone())
    }

    /// Saves the key and the pass of a swarm, and returns the path of this key file.
    ///
    /// # Errors
    /// Returns the system's error if the folder cannot be written.
    pub fn save(&self, swarm: &SwarmName) -> io::Result<PathBuf> {
        write_first(self.paths(swarm, "swarm"), |path| swarm.write(path))
    }

    /// True if a node of this machine has learnt of a later pass than the latest that it has.
    #[must_use]
    pub fn is_outdated(&self, swarm: &SwarmName) -> bool {
        let mut missed = self
            .paths(swarm, "missed")
            .filter_map(|path| Edition::from_bytes(&whole::read(path, SHORT_BYTES).ok()?));
        missed.any(|edition| self.latest(swarm).is_replaced_by(edition))
    }

    /// Records that a swarm has a pass which this machine has missed.
    pub(crate) fn save_missed(&self, swarm: &SwarmName, edition: Edition) -> io::Result<()> {
        let write = |path: &Path| private_files::replace(path, &edition.to_bytes());
        write_first(self.paths(swarm, "missed"), write).map(drop)
    }

    /// Creates a private swarm with the name of `name`, and saves its manager's key.
    ///
    /// # Errors
    /// Returns the system's error if the folder cannot be written.
    pub fn create(&self, name: &SwarmName) -> io::Result<SwarmName> {
        let seed = rand::random();
        let swarm = name.managed_by(&Keypair::from_seed(&seed));
        let text = HEX.encode(&seed) + "\n";
        let write = |path: &Path| private_files::replace(path, text.as_bytes());
        write_first(self.paths(&swarm, "manager"), write).map(|_| swarm)
    }

    /// Returns the path of the file with the manager's key of a swarm, if this machine has it.
    #[must_use]
    pub fn manager_file(&self, swarm: &SwarmName) -> Option<PathBuf> {
        self.paths(swarm, "manager").find(|path| path.is_file())
    }

    /// Reads the manager's key of a swarm from a file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, or has another content.
    pub fn read_manager(path: &Path, swarm: &SwarmName) -> io::Result<Keypair> {
        let text = essaim_base::saved::text::read_short(path, 4_096)?;
        let seed = HEX.decode(text.trim().as_bytes()).ok().and_then(|seed| seed.try_into().ok());
        let manager = seed.map(|seed| Keypair::from_seed(&seed));
        let wrong =
            || io::Error::other(format!("it is not the manager's key of the swarm `{swarm}`"));
        manager.filter(|manager| swarm.is_manager(&manager.public())).ok_or_else(wrong)
    }

    /// Returns bytes that two nodes have in common exactly if they share this folder.
    pub(crate) fn mark(&self) -> [u8; 16] {
        let new: [u8; 16] = rand::random();
        let paths = self.places.iter().map(|place| place.join(MARK));
        let saved = write_first(paths, |path| private_files::create(path, &new));
        let saved = saved.and_then(|path| whole::read(path, SHORT_BYTES));
        saved.ok().and_then(|saved| saved.try_into().ok()).unwrap_or(new)
    }

    /// Returns the possible paths of a swarm's file. A public swarm has none.
    fn paths(&self, swarm: &SwarmName, ending: &str) -> impl Iterator<Item = PathBuf> {
        let name = swarm.fingerprint().map(|digits| format!("{swarm}-{digits}.{ending}"));
        self.places.iter().filter_map(move |place| Some(place.join(name.as_ref()?)))
    }
}

/// Writes a file at the first of `paths` at which that is possible, and returns this path.
fn write_first(
    paths: impl Iterator<Item = PathBuf>,
    write: impl Fn(&Path) -> io::Result<()>,
) -> io::Result<PathBuf> {
    let mut first_error = None;
    for path in paths {
        match path.parent().map_or(Ok(()), private_files::folder).and_then(|()| write(&path)) {
            Ok(()) => return Ok(path),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or_else(|| ErrorKind::NotFound.into()))
}
