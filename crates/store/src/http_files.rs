//! Files of a node's HTTP server: its address, its token, and the files that clients have uploaded.
//! Only the user can read them.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::bounds::NAME_BYTES;
use essaim_jobs::{BlobId, BlobRef};
use essaim_os::file::{persist, refusal, touched};
use tempfile::{NamedTempFile, TempDir};

use super::layout::HTTP;

const URL: &str = "url";
const TOKEN: &str = "token";
const REDIRECT: &str = "open.html";
pub(super) const UPLOADS: &str = "uploads";
/// Time after its last use at which an upload is deleted.
const UPLOADS_KEPT: Duration = Duration::from_secs(24 * 3_600);

/// Folder with the files of the HTTP server in a home.
#[derive(Clone, Debug)]
pub struct HttpFiles {
    dir: PathBuf,
}

impl HttpFiles {
    /// Returns the files of the server in the folder `home`. They need not exist.
    #[must_use]
    pub fn of(home: &Path) -> HttpFiles {
        HttpFiles { dir: home.join(HTTP) }
    }

    /// Writes the address of the server, such as `http://127.0.0.1:8000`, its token, and a web page
    /// that leads a browser to the server.
    ///
    /// # Errors
    /// Returns the system's error if a file cannot be written.
    pub fn publish(&self, url: &str, token: &str, redirect: &str) -> io::Result<()> {
        private_files::folder(&self.dir)?;
        let files = [(TOKEN, token), (REDIRECT, redirect), (URL, url)];
        files.iter().try_for_each(|(name, text)| {
            private_files::replace(&self.dir.join(name), text.as_bytes())
        })
    }

    /// Returns the address and the token of the server. Returns `None` if there is no server.
    #[must_use]
    pub fn published(&self) -> Option<(String, String)> {
        let read = |name| whole::text(self.dir.join(name));
        read(URL).zip(read(TOKEN))
    }

    /// Deletes the files of [`HttpFiles::publish`].
    pub fn withdraw(&self) {
        for name in [URL, TOKEN, REDIRECT] {
            // Most homes have no such files. A token that remains is of no use any more.
            let _ = fs::remove_file(self.dir.join(name));
        }
    }

    /// Returns the path of the file that contains the token.
    #[must_use]
    pub fn token_file(&self) -> PathBuf {
        self.dir.join(TOKEN)
    }

    /// Returns the path of the web page that leads a browser to the server.
    #[must_use]
    pub fn redirect_file(&self) -> PathBuf {
        self.dir.join(REDIRECT)
    }

    /// Begins an upload.
    ///
    /// # Errors
    /// Returns the system's error if the file cannot be created.
    pub fn upload(&self) -> io::Result<Upload> {
        let dir = self.uploads()?;
        Ok(Upload { file: NamedTempFile::new_in(&dir)?, hasher: blake3::Hasher::new(), dir })
    }

    /// Creates a temporary folder in which uploads get names.
    ///
    /// # Errors
    /// Returns the system's error if the folder cannot be created.
    pub fn names(&self) -> io::Result<UploadNames> {
        let uploads = self.uploads()?;
        Ok(UploadNames {
            dir: private_files::temporary_folder(&uploads, ".names-")?,
            uploads,
            count: 0,
        })
    }

    /// Deletes an upload. Jobs that use it have names of their own for it.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::NotFound`] if there is no such upload.
    pub fn remove_upload(&self, id: BlobId) -> io::Result<()> {
        fs::remove_file(self.dir.join(UPLOADS).join(id.to_string()))
    }

    /// Creates a file without a name, which is deleted when it is closed.
    ///
    /// # Errors
    /// Returns the system's error if the file cannot be created.
    pub fn scratch(&self) -> io::Result<fs::File> {
        tempfile::tempfile_in(&self.dir)
    }

    /// Deletes the uploads that no job has used for a day, and the remains of a crash. Jobs have
    /// names of their own for their files. Blocks.
    pub fn sweep(&self) {
        for entry in fs::read_dir(self.dir.join(UPLOADS)).into_iter().flatten().flatten() {
            let Ok(about) = entry.metadata() else { continue };
            if touched(&about).elapsed().is_ok_and(|since| since > UPLOADS_KEPT) {
                let remove = if about.is_dir() { fs::remove_dir_all } else { fs::remove_file };
                // The next sweep tries again.
                let _ = remove(entry.path());
            }
        }
    }

    /// True if `path` is that of an upload.
    pub(super) fn contain(&self, path: &Path) -> bool {
        path.starts_with(&self.dir)
    }

    fn uploads(&self) -> io::Result<PathBuf> {
        let dir = self.dir.join(UPLOADS);
        private_files::folder(&dir).map(|()| dir)
    }
}

/// File that is being uploaded. It is deleted unless it is finished.
#[derive(Debug)]
pub struct Upload {
    file: NamedTempFile,
    hasher: blake3::Hasher,
    dir: PathBuf,
}

impl Upload {
    /// Appends bytes to the file. Blocks.
    ///
    /// # Errors
    /// Returns the system's error if the disk is full.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hasher.update(bytes);
        self.file.write_all(bytes)
    }

    /// Stores the file under its hash, and returns the hash and the length. Blocks.
    ///
    /// # Errors
    /// Returns the system's error if the disk is full.
    pub fn finish(self) -> io::Result<BlobRef> {
        let blob =
            BlobRef { id: BlobId(*self.hasher.finalize().as_bytes()), len: self.hasher.count() };
        self.file.as_file().sync_all()?;
        persist(self.file, &self.dir.join(blob.id.to_string()))?;
        Ok(blob)
    }
}

/// Temporary folder in which the uploads for one job have the names that the client has chosen.
#[derive(Debug)]
pub struct UploadNames {
    dir: TempDir,
    uploads: PathBuf,
    count: usize,
}

impl UploadNames {
    /// Gives the upload with the hash `id` a name, and returns its path. The path ends with `/../`
    /// and the name, because a program sees only the part of a path behind the last `..`.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::NotFound`] if there is no such upload, and
    /// [`io::ErrorKind::InvalidFilename`] if `name` is not the name of a file without a folder.
    pub fn add(&mut self, id: BlobId, name: &str) -> io::Result<PathBuf> {
        let is_refused = name.contains('\0') || name.len() > NAME_BYTES || refusal(name).is_some();
        if is_refused || Path::new(name).file_name().is_none_or(|file| file != name) {
            return Err(io::ErrorKind::InvalidFilename.into());
        }
        // Several files may have the same name, so each has a folder. No file has a slash in its
        // name, but any other name is possible: the folder inside must differ from it.
        self.count += 1;
        let inner = if name == "a" { "b" } else { "a" };
        let folder = self.dir.path().join(self.count.to_string()).join(inner);
        private_files::new_folder(&folder)?;
        let path = folder.join("..").join(name);
        private_files::link(&self.uploads.join(id.to_string()), &path)?;
        Ok(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upload_gets_any_name_of_a_file_and_no_path() {
        let home = tempfile::tempdir().unwrap();
        let files = HttpFiles::of(home.path());
        let mut upload = files.upload().unwrap();
        upload.write(b"honey").unwrap();
        let blob = upload.finish().unwrap();
        assert_eq!(blob, BlobRef::of(b"honey"));
        let mut names = files.names().unwrap();
        for name in ["a", "b", "a", "-", "two words.txt"] {
            assert_eq!(fs::read(names.add(blob.id, name).unwrap()).unwrap(), b"honey");
        }
        for name in ["", ".", "..", "../x", "/etc/x", "x/", "x/.", "x\0", &"x".repeat(300)] {
            let refused = names.add(blob.id, name).unwrap_err();
            assert_eq!(refused.kind(), io::ErrorKind::InvalidFilename, "{name:?}");
        }
        assert_eq!(names.add(blob.id, "CON").is_ok(), cfg!(unix));
        assert_eq!(names.add(BlobId([0; 32]), "x").unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
