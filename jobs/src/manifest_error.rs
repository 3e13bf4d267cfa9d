//! Error of a manifest, or of a part of one.

/// Reason for rejecting a decoded manifest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The manifest was signed by someone other than the job's author.
    #[error("the manifest is not signed by its author")]
    NotTheAuthor,
    /// A field of the manifest is outside its allowed range.
    #[error("the manifest's {0} is out of bounds")]
    OutOfBounds(&'static str),
}

impl ManifestError {
    /// Returns the error for the first field that does not fit. Each comes with its name.
    pub(crate) fn unless_all(fits: &[(&'static str, bool)]) -> Result<(), ManifestError> {
        match fits.iter().find(|(_, fits)| !fits) {
            Some((field, _)) => Err(ManifestError::OutOfBounds(field)),
            None => Ok(()),
        }
    }
}
