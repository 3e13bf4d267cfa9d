//! Files that a program needs in order to start: its interpreter, and its libraries. They are found as the loader finds them
//! (`ld.so(8)`), and come with the program.

use std::collections::{HashSet, VecDeque};
use std::env;
use std::path::{Path, PathBuf};

use super::pieces::Motive;
use super::reply::Reply;
use crate::elf::{Needs, SYSTEM_LIBRARIES, behind_origin};
use crate::survey::interpreter;
use crate::wire::{PIECE_BYTES, Piece, Use};

/// Maximum number of the files of one program.
const FILES: usize = 1_024;
/// Length up to which all of such a file is sent, and the length up to which its rest follows while there is time, in bytes.
const WHOLE_BYTES: u64 = 2 * PIECE_BYTES as u64;
const FOLLOWED_BYTES: u64 = 64 << 20;
/// Files that the loader reads.
const OF_LOADER: [&str; 2] = ["/etc/ld.so.preload", "/etc/ld.so.cache"];
/// Names for which the loader looks in each folder, for the libraries of certain processors.
const VARIANTS: [&str; 6] = ["glibc-hwcaps", "tls", "haswell", "avx512_1", "x86_64", "aarch64"];

impl Reply<'_> {
    /// Adds a file, and those that it needs if it is a program or a library. Its path has no links.
    pub(super) fn offer_program(&mut self, program: &Path) {
        let variables = &self.run.setting.variables;
        let of_user = variables.iter().filter(|(name, _)| name.0 == "LD_LIBRARY_PATH");
        let of_user = Vec::from_iter(of_user.flat_map(|(_, folders)| env::split_paths(&folders.0)));
        // Each file, with the folders that it has inherited.
        let mut left = VecDeque::from([(program.to_owned(), Vec::new())]);
        let mut names = HashSet::new();
        let mut rest = Vec::new();
        for _ in 0..FILES {
            let Some((path, inherited)) = left.pop_front() else { break };
            let Ok((file, attributes)) = self.open(&path) else { continue };
            let needs = Needs::of(&file).unwrap_or_default();
            let is_code = !needs.loaded.is_empty();
            for piece in Piece::all(&path, attributes).take(if is_code { usize::MAX } else { 1 }) {
                let range = piece.range();
                let is_loaded = needs
                    .loaded
                    .iter()
                    .any(|part| part.start < range.end && range.start < part.end);
                if piece.index == 0 || attributes.len <= WHOLE_BYTES || is_loaded {
                    self.offer_piece(piece, Motive::Expected);
                } else if attributes.len <= FOLLOWED_BYTES {
                    rest.push(piece);
                }
            }
            let placed = |text: &String| match behind_origin(text) {
                Some(inner) => path.with_file_name(inner),
                None => self.run.setting.folder.join(text),
            };
            let own = Vec::from_iter(needs.folders.iter().map(placed));
            let (searched, inherited) = match needs.runpath_at {
                Some(_) => ([&of_user[..], &own].concat(), inherited),
                None => ([&own[..], &inherited, &of_user].concat(), [own, inherited].concat()),
            };
            let mut needed = Vec::from_iter(
                needs.libraries.iter().filter(|name| name.contains('/')).map(placed),
            );
            needed.extend(if is_code { None } else { interpreter(&path) });
            if let Some(loader) = needs.loader {
                needed.extend([loader.as_str()].into_iter().chain(OF_LOADER).map(PathBuf::from));
            }
            let mut found = Vec::from_iter(needed.iter().filter_map(|path| self.offer_way(path)));
            for name in needs.libraries {
                if !name.contains('/') && names.insert(name.clone()) {
                    found.extend(self.offer_library(&name, &searched));
                }
            }
            found.retain(|file| {
                self.visit.as_ref().is_some_and(|visit| !visit.has(file, Use::Read(0)))
            });
            left.extend(found.into_iter().map(|file| (file, inherited.clone())));
        }
        rest.into_iter().for_each(|piece| self.offer_unnamed(piece, Motive::Expected));
    }

    /// Adds the entries that the loader needs in order to find a library, at first in some folders. Returns its path.
    fn offer_library(&mut self, name: &str, folders: &[PathBuf]) -> Option<PathBuf> {
        for folder in folders.iter().filter(|folder| folder.is_absolute()) {
            let Some(real) = self.offer_way(folder) else { continue };
            VARIANTS.iter().for_each(|variant| self.offer_entry(&real.join(variant)));
            if let Some(file) = self.offer_way(&real.join(name)) {
                return Some(file);
            }
        }
        let mut of_system = SYSTEM_LIBRARIES.iter().map(|folder| folder.join(name));
        self.offer_way(&of_system.find(|file| file.exists())?)
    }
}
