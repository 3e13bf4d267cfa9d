//! Names, paths and other texts of the system in a message.

use std::ffi::{OsStr, OsString};
use std::ops::Deref;
use std::path::{Path, PathBuf};

use essaim_jobs::bounds;
use essaim_os::file::{bytes_of_name, name_of_bytes};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Text of the system with at most `N` bytes, which need not be UTF-8.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Raw<const N: usize>(pub OsString);

/// Path on the author's machine, or a name in a folder.
pub type RawPath = Raw<{ bounds::PATH_BYTES }>;

impl<const N: usize> Serialize for Raw<N> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes_of_name(&self.0))
    }
}

impl<'de, const N: usize> Deserialize<'de> for Raw<N> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Raw<N>, D::Error> {
        Ok(Raw(name_of_bytes(&bounds::blob::<D, N>(deserializer)?)))
    }
}

impl<const N: usize, T: AsRef<OsStr> + ?Sized> From<&T> for Raw<N> {
    fn from(text: &T) -> Raw<N> {
        Raw(text.as_ref().to_owned())
    }
}

impl Deref for RawPath {
    type Target = Path;

    fn deref(&self) -> &Path {
        Path::new(&self.0)
    }
}

impl From<RawPath> for PathBuf {
    fn from(path: RawPath) -> PathBuf {
        path.0.into()
    }
}
