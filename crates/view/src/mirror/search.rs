//! Comparison of the touched paths of a mirror with the author's entries.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use essaim_os::file::{AtOffset, Attributes, Form};
use essaim_os::native::Original;

use super::{State, Touch, is_alike};
use crate::changes::{Search, names};
use crate::relay::PIECE_BYTES;

impl State {
    pub(super) fn search(&mut self, search: &mut Search<'_>) -> io::Result<()> {
        // The root folder itself has no changes, as in a mount.
        for (path, touch) in
            self.outermost().into_iter().filter(|(path, _)| path.parent().is_some())
        {
            self.copies.check_way(&path)?;
            if touch == Touch::Whole {
                self.compare(search, &path)?;
            } else if !self.originals.is_prepared(&path) {
                let before = self.originals.entry(&path)?.map(|original| original.attributes);
                search.add(&path, &self.copies.place(&path), before)?;
            }
        }
        Ok(())
    }

    /// Adds the changes at and below a path of which the mirror's folder has all.
    fn compare(&mut self, search: &mut Search<'_>, path: &Path) -> io::Result<()> {
        // Each path, and true if the author has its folder.
        let mut left = vec![(path.to_owned(), true)];
        while let Some((path, may_exist)) = left.pop() {
            let original = if may_exist { self.originals.entry(&path)? } else { None };
            let before = original.as_ref().map(|original| original.attributes);
            let place = self.copies.place(&path);
            let is_folder = match place.symlink_metadata() {
                Ok(_) if original.is_some_and(|original| self.is_unchanged(&path, &original)) => {
                    continue;
                }
                Ok(_) => search.add(&path, &place, before)?,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    before.map_or(Ok(()), |before| search.add_removal(&path, before))?;
                    false
                }
                Err(error) => return Err(error),
            };
            let was_folder = before.is_some_and(|before| before.form == Form::Folder);
            let own = if is_folder { names(&place)? } else { Vec::new() };
            if was_folder {
                let all = self.originals.listing(&path)?;
                for (name, _) in all.iter().filter(|(name, _)| own.binary_search(name).is_err()) {
                    self.add_removals(search, &path.join(name))?;
                }
            }
            left.extend(own.into_iter().rev().map(|name| (path.join(name), was_folder)));
        }
        Ok(())
    }

    /// Adds the removal of all that the author has at a path.
    fn add_removals(&mut self, search: &mut Search<'_>, path: &Path) -> io::Result<()> {
        let Some(original) = self.originals.entry(path)? else { return Ok(()) };
        search.add_removal(path, original.attributes)?;
        if original.attributes.form == Form::Folder {
            for (name, _) in self.originals.listing(path)?.iter() {
                self.add_removals(search, &path.join(name))?;
            }
        }
        Ok(())
    }

    /// True if the file or link at a path is as its original. A write through a mapping may change no attribute.
    fn is_unchanged(&self, path: &Path, original: &Original) -> bool {
        let place = self.copies.place(path);
        let has_piece = |file: &File, at: u64| {
            let expected = self.originals.read(path, at, PIECE_BYTES)?;
            let mut piece = vec![0; expected.len()];
            file.read_exact_at(&mut piece, at).map(|()| piece == expected)
        };
        let has_content = |file: File| {
            let mut pieces = (0..original.attributes.len).step_by(PIECE_BYTES as usize);
            pieces.all(|at| has_piece(&file, at).unwrap_or(false))
        };
        Attributes::at(&place).is_some_and(|now| is_alike(now, original.attributes))
            && match original.attributes.form {
                Form::Folder => false,
                Form::Link => fs::read_link(&place).ok() == original.target,
                Form::File => File::open(&place).is_ok_and(has_content),
            }
    }
}
