//! Calls that only ask, and that the tracer answers itself. So no file is fetched for them, and a program gets the attributes,
//! the paths and the order of entries that it would get on the other machine.

use std::fs;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD, Stat, Statx, StatxFlags, accessat, statat, statx};
use rustix::io::{Errno, Result};

use super::super::calls::{Follow, Named};
use super::paths::{Entry, Resolved};
use super::{Call, Outcome, Sequel, errno};
use crate::attributes::{Attributes, Form, Moment};
use crate::viewing::{Identity, Listed};

/// Length of an entry in the answer to `getdents64` before its name, in bytes.
const HEAD_BYTES: usize = 19;
/// Minimum length of such an entry, in bytes.
const LEAST_BYTES: usize = 24;
/// Maximum length of such an answer, in bytes.
const LISTING_BYTES: usize = 64 << 10;

/// Entry whose attributes a call asks for.
struct Subject {
    /// Place whose attributes the answer begins with.
    place: PathBuf,
    flags: AtFlags,
    /// Facts of the other machine that replace some of them.
    identity: Option<Identity>,
}

/// Returns the bytes of a structure of the kernel.
#[allow(unsafe_code, reason = "the kernel has written all bytes of the structure")]
fn bytes_of<T: Copy>(structure: &T) -> &[u8] {
    // SAFETY: the structures in this file consist of numbers, and have no gaps between them.
    unsafe { std::slice::from_raw_parts(std::ptr::from_ref(structure).cast(), size_of::<T>()) }
}

fn mode_of(attributes: Attributes) -> u32 {
    let form = match attributes.form {
        Form::File => libc::S_IFREG,
        Form::Folder => libc::S_IFDIR,
        Form::Link => libc::S_IFLNK,
    };
    form | u32::from(attributes.mode & 0o777)
}

/// Returns a time as seconds and nanoseconds.
fn parts_of(Moment(nanos): Moment) -> (i64, u32) {
    (nanos.div_euclid(1_000_000_000), nanos.rem_euclid(1_000_000_000) as u32)
}

#[allow(
    clippy::useless_conversion,
    reason = "the processors differ in the type of a count of links"
)]
fn correct_stat(stat: &mut Stat, Identity { inode, attributes }: Identity) {
    stat.st_ino = inode.number;
    stat.st_nlink = inode.links.into();
    stat.st_blocks = inode.blocks as _;
    let Some(attributes) = attributes else { return };
    let modified = parts_of(attributes.modified);
    let changed = parts_of(attributes.changed);
    stat.st_mode = mode_of(attributes);
    stat.st_size = attributes.len as _;
    (stat.st_atime, stat.st_atime_nsec) = (modified.0, modified.1.into());
    (stat.st_mtime, stat.st_mtime_nsec) = (modified.0, modified.1.into());
    (stat.st_ctime, stat.st_ctime_nsec) = (changed.0, changed.1.into());
}

fn correct_statx(stat: &mut Statx, Identity { inode, attributes }: Identity) {
    stat.stx_ino = inode.number;
    stat.stx_nlink = inode.links;
    stat.stx_blocks = inode.blocks;
    let Some(attributes) = attributes else { return };
    stat.stx_mask &= !StatxFlags::BTIME.bits();
    stat.stx_mode = mode_of(attributes) as u16;
    stat.stx_size = attributes.len;
    (stat.stx_mtime.tv_sec, stat.stx_mtime.tv_nsec) = parts_of(attributes.modified);
    (stat.stx_ctime.tv_sec, stat.stx_ctime.tv_nsec) = parts_of(attributes.changed);
    stat.stx_atime = stat.stx_mtime;
}

/// Returns an entry as `linux_dirent64`.
fn encode_entry(Listed { number, next, name, form }: &Listed) -> Vec<u8> {
    let len = (HEAD_BYTES + name.len() + 1).next_multiple_of(8);
    let kind = match form {
        Some(Form::File) => libc::DT_REG,
        Some(Form::Folder) => libc::DT_DIR,
        Some(Form::Link) => libc::DT_LNK,
        None => libc::DT_UNKNOWN,
    };
    let head =
        [&number.to_ne_bytes()[..], &next.to_ne_bytes(), &(len as u16).to_ne_bytes(), &[kind]];
    let mut entry = [&head.concat(), name.as_bytes()].concat();
    entry.resize(len, 0);
    entry
}

impl Call<'_> {
    /// Follows a path among the arguments. Returns `None` if the call means its open file.
    fn named(&self, named: Named) -> Result<Option<Resolved>> {
        let given = self.given(named)?;
        let may_be_empty = match named.follows {
            Follow::UnlessFlag(at, _) => self.arguments[at] as i32 & libc::AT_EMPTY_PATH != 0,
            _ => false,
        };
        if given.is_empty() && may_be_empty {
            return Ok(None);
        }
        self.resolve(self.folder_of(named), &given, named.follows).map(Some)
    }

    fn subject(&self, named: Named) -> Result<Subject> {
        let Some(Resolved { path, entry, .. }) = self.named(named)? else {
            return self.open_subject(self.folder_of(named));
        };
        match entry {
            Entry::Missing => Err(Errno::NOENT),
            Entry::Original(original) => Ok(Subject {
                place: self.root.folder.clone(),
                flags: AtFlags::empty(),
                identity: Some(Identity {
                    inode: original.inode,
                    attributes: Some(original.attributes),
                }),
            }),
            Entry::Local(about) => Ok(self.local_subject(self.root.place(&path), &about)),
        }
    }

    fn local_subject(&self, place: PathBuf, about: &fs::Metadata) -> Subject {
        let flags = if about.is_symlink() { AtFlags::SYMLINK_NOFOLLOW } else { AtFlags::empty() };
        let is_entry = Attributes::of(about).is_some();
        Subject { place, flags, identity: is_entry.then(|| self.root.tree.identify(about)) }
    }

    fn open_subject(&self, file: i32) -> Result<Subject> {
        let link = self.link_to(file);
        let about = fs::metadata(&link).map_err(|_| Errno::BADF)?;
        // The kernel follows no further link behind one to an open file.
        Ok(Subject { flags: AtFlags::empty(), ..self.local_subject(link, &about) })
    }

    fn answer_stat(&self, Subject { place, flags, identity }: Subject, to: u64) -> Result<Outcome> {
        let mut stat = statat(CWD, place, flags)?;
        identity.into_iter().for_each(|identity| correct_stat(&mut stat, identity));
        (stat.st_uid, stat.st_gid) = self.seeming_owner((stat.st_uid, stat.st_gid));
        self.tracee.write(to, bytes_of(&stat)).map(|()| Outcome::Answered(0))
    }

    pub(super) fn stat(&self, named: Named) -> Result<Outcome> {
        self.answer_stat(self.subject(named)?, self.arguments[named.at + 1])
    }

    pub(super) fn stat_open(&self, file: i32, to: u64) -> Result<Outcome> {
        if file < 0 { Err(Errno::BADF) } else { self.answer_stat(self.open_subject(file)?, to) }
    }

    pub(super) fn statx(&self, named: Named) -> Result<Outcome> {
        let [.., wanted, to, _] = self.arguments;
        // The standard library of Rust looks for the call in this way.
        if to == 0 {
            return Err(Errno::FAULT);
        }
        let Subject { place, flags, identity } = self.subject(named)?;
        let mut stat = statx(CWD, place, flags, StatxFlags::from_bits_truncate(wanted as u32))?;
        identity.into_iter().for_each(|identity| correct_statx(&mut stat, identity));
        (stat.stx_uid, stat.stx_gid) = self.seeming_owner((stat.stx_uid, stat.stx_gid));
        self.tracee.write(to, bytes_of(&stat)).map(|()| Outcome::Answered(0))
    }

    pub(super) fn access(&self, named: Named) -> Result<Outcome> {
        let wanted = Access::from_bits(self.arguments[named.at + 1] as u32).ok_or(Errno::INVAL)?;
        let open = || self.resolve_open(self.folder_of(named));
        let Resolved { path, entry, .. } = self.named(named)?.map_or_else(open, Ok)?;
        match entry {
            Entry::Missing => return Err(Errno::NOENT),
            // All files belong to the program's user.
            Entry::Original(original)
                if wanted.bits() & !u32::from(original.attributes.mode >> 6) != 0 =>
            {
                return Err(Errno::ACCESS);
            }
            Entry::Local(about) if !about.is_symlink() => {
                accessat(CWD, self.root.place(&path), wanted, AtFlags::empty())?;
            }
            _ => {}
        }
        Ok(Outcome::Answered(0))
    }

    pub(super) fn read_link(&self, named: Named) -> Result<Outcome> {
        let to = self.arguments[named.at + 1];
        let most =
            usize::try_from(self.arguments[named.at + 2] as i32).map_err(|_| Errno::INVAL)?;
        let given = self.given(named)?;
        if given.is_empty() && named.has_folder {
            // The open file is a link, whose target the kernel has right.
            return Ok(Outcome::Passed(Sequel::Nothing));
        }
        let Resolved { path, entry, .. } =
            self.resolve(self.folder_of(named), &given, named.follows)?;
        if matches!(entry, Entry::Missing) {
            return Err(Errno::NOENT);
        } else if entry.form() != Some(Form::Link) || most == 0 {
            return Err(Errno::INVAL);
        }
        let mut target = self.target(&path, &entry)?.into_os_string().into_vec();
        target.truncate(most);
        self.tracee.write(to, &target).map(|()| Outcome::Answered(target.len() as u64))
    }

    pub(super) fn working_folder(&self) -> Result<Outcome> {
        let [to, most, ..] = self.arguments;
        let folder = self.path_of_open(libc::AT_FDCWD)?.ok_or(Errno::NOENT)?;
        let text = [folder.as_os_str().as_bytes(), &[0]].concat();
        if text.len() as u64 > most {
            return Err(Errno::RANGE);
        }
        self.tracee.write(to, &text).map(|()| Outcome::Answered(text.len() as u64))
    }

    /// Answers `getdents64`, unless the folder is one of this machine. The open folder keeps the position.
    pub(super) fn list(&mut self, file: i32) -> Result<Outcome> {
        let [_, to, most, ..] = self.arguments;
        let most = (most as u32 as usize).min(LISTING_BYTES);
        let is_in_tree = |folder: &PathBuf| self.root.shown_place(folder).is_none();
        let entries = |folder: &Path| {
            let at = self.tracee.number_in(&format!("fdinfo/{file}"), "pos:").ok_or(Errno::BADF)?;
            self.root.tree.entries(folder, at, (most / LEAST_BYTES).max(1)).map_err(errno)
        };
        let folder = self.path_of_open(file)?.filter(is_in_tree);
        let Some(entries) = folder.as_deref().map(entries).transpose()? else {
            return Ok(Outcome::Passed(Sequel::Nothing));
        };
        let mut bytes = Vec::new();
        let mut position = None;
        for entry in &entries {
            let encoded = encode_entry(entry);
            if bytes.len() + encoded.len() > most {
                break;
            }
            bytes.extend(encoded);
            position = Some(entry.next);
        }
        let Some(position) = position else {
            return if entries.is_empty() { Ok(Outcome::Answered(0)) } else { Err(Errno::INVAL) };
        };
        self.tracee.write(to, &bytes)?;
        self.arguments[1..3].copy_from_slice(&[position, libc::SEEK_SET as u64]);
        Ok(Outcome::Passed(Sequel::Seek(bytes.len() as u64)))
    }
}
