//! Names of swarms, keys of private ones, and the text and files in which people pass them on.
//!
//! Everything that a private swarm has of its own is derived from its name and key: the proof of
//! membership (`swarm_proof`), the names of protocols and gossip topics, the keys of the DHT, and
//! the folder in which nodes of one machine meet. In a public swarm, only the name is used.
//!
//! The key of a new swarm is the public half of an ed25519 key pair. So every member can check a
//! signature of the *manager*, which has the other half. When the manager removes a machine, the
//! others get a new [`Pass`]. The key stays, and with it the swarm's names and jobs.

use std::borrow::Cow;
use std::ffi::OsStr;
use std::path::{Path, is_separator};
use std::str::FromStr;
use std::{fmt, io};

use data_encoding::BASE32_NOPAD_NOCASE as BASE32;
use essaim_base::private_files;
use essaim_base::saved::text::read_short;
use essaim_jobs::Keypair;
use libp2p::kad;

use super::addr::AddrError;
use super::pass::{Edition, Pass};

/// Beginning of the text that contains a key. The digit is the version of the form.
const PREFIX: &str = "essaim1-";
/// Number of bytes that detect a typing error in the text.
const CHECKSUM_BYTES: usize = 4;
/// Number of base32 characters that encode a key and its checksum.
const CODE_CHARS: usize = 58;
/// Number of base32 characters that encode a key, a pass and their checksum.
const LONG_CODE_CHARS: usize = 218;
/// Ending of a file name that always means a key file, even if the file is missing.
const EXTENSION: &str = ".swarm";
/// Maximum number of bytes read from a key file.
const FILE_BYTES: u64 = 4_096;

/// The name of a swarm: 1 to 64 characters of `a-z 0-9 - _ .`. Peers of different swarms never
/// meet. The name of a private swarm comes with the swarm's secret key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SwarmName {
    name: String,
    /// Secret key of a private swarm. `None` if the swarm is public.
    key: Option<SwarmKey>,
    /// Further secret of a private swarm from which a machine was removed.
    pass: Option<Pass>,
}

impl SwarmName {
    /// Returns the name under which the two sides of a pairing meet. No user's swarm has it,
    /// since it contains a space.
    pub(crate) fn of_pairing(number: impl fmt::Display) -> SwarmName {
        SwarmName { name: format!("pair {number}"), key: None, pass: None }
    }

    /// Returns the swarm's name as text, without its key.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.name
    }

    /// Returns the swarm's identifier, which signed statements contain. It is a hash of the swarm's
    /// name and key, and reveals neither.
    #[must_use]
    pub fn id(&self) -> [u8; 32] {
        blake3::derive_key("essaim 2026 swarm v1", self.scope().as_bytes())
    }
}

/// Returns the private swarm in which the holders of a link meet. It has no manager.
#[must_use]
pub fn swarm_of_link(secret: &[u8]) -> SwarmName {
    let key = SwarmKey(blake3::derive_key("essaim 2026 swarm of a link v1", secret));
    SwarmName { name: "link".to_owned(), key: Some(key), pass: None }
}

/// The default swarm name is `public`.
impl Default for SwarmName {
    fn default() -> SwarmName {
        SwarmName { name: "public".to_owned(), key: None, pass: None }
    }
}

impl fmt::Display for SwarmName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl FromStr for SwarmName {
    type Err = AddrError;

    fn from_str(text: &str) -> Result<SwarmName, AddrError> {
        if SwarmName::is_secret(text) {
            return parse(text).ok_or(AddrError::SwarmKey);
        }
        let fits = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || b"-_.".contains(&c);
        // "." and ".." are excluded, since a swarm's name is also the name of a folder.
        if (1..=64).contains(&text.len())
            && text.bytes().all(fits)
            && text.bytes().any(|c| c != b'.')
        {
            Ok(SwarmName { name: text.to_owned(), key: None, pass: None })
        } else {
            Err(AddrError::SwarmName(text.to_owned()))
        }
    }
}

/// Secret key of a private swarm. Its debug output does not contain the secret.
#[derive(Clone, PartialEq, Eq, Hash)]
struct SwarmKey([u8; 32]);

impl fmt::Debug for SwarmKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SwarmKey")
    }
}

/// Purpose of a secret that is derived from a swarm's name and key.
#[derive(Clone, Copy, Debug)]
pub enum Purpose {
    /// Proof of membership at the start of each connection.
    Proof,
    /// Names of protocols, gossip topics and folders.
    Names,
    /// Keys of the records on the DHT.
    DhtKeys,
    /// Digits by which people compare keys.
    Fingerprint,
    /// Bytes that detect a typing error.
    Checksum,
    /// Encryption of files on a member's disk.
    Storage,
}

impl Purpose {
    /// Returns the context string for the derivation. Each must be unique in the world.
    fn context(self) -> &'static str {
        match self {
            Purpose::Proof => "essaim 2026 swarm proof of membership v1",
            Purpose::Names => "essaim 2026 swarm names of protocols v1",
            Purpose::DhtKeys => "essaim 2026 swarm keys of the DHT v1",
            Purpose::Fingerprint => "essaim 2026 swarm fingerprint v1",
            Purpose::Checksum => "essaim 2026 swarm checksum of the text v1",
            Purpose::Storage => "essaim 2027 swarm encryption of stored jobs v1",
        }
    }
}

impl SwarmName {
    /// Returns the private swarm of this name with a new random key.
    #[must_use]
    pub fn with_new_key(&self) -> SwarmName {
        self.with_key(rand::random())
    }

    fn with_key(&self, key: [u8; 32]) -> SwarmName {
        SwarmName { name: self.name.clone(), key: Some(SwarmKey(key)), pass: None }
    }

    /// Returns the private swarm of this name whose manager has the key pair `manager`.
    #[must_use]
    pub fn managed_by(&self, manager: &Keypair) -> SwarmName {
        self.with_key(manager.public())
    }

    /// True if `signer` is the public key of the swarm's manager.
    #[must_use]
    pub fn is_manager(&self, signer: &[u8; 32]) -> bool {
        self.key.as_ref().is_some_and(|SwarmKey(key)| key == signer)
    }

    /// Returns the number of removals from the swarm that this value knows of.
    #[must_use]
    pub fn removals(&self) -> u32 {
        self.pass.map_or(0, |pass| pass.edition.number)
    }

    /// True if the swarm's manager has signed `edition`, and this value has an earlier pass.
    pub(crate) fn is_replaced_by(&self, edition: Edition) -> bool {
        let is_signed = |SwarmKey(manager): &SwarmKey| edition.is_signed(self.id(), manager);
        edition.number > self.removals() && self.key.as_ref().is_some_and(is_signed)
    }

    pub(crate) fn edition(&self) -> Option<Edition> {
        self.pass.map(|pass| pass.edition)
    }

    pub(crate) fn with_pass(&self, pass: Pass) -> SwarmName {
        SwarmName { pass: Some(pass), ..self.clone() }
    }

    /// Derives a secret like [`SwarmName::derive`], but from the pass, too, if there is one.
    pub(crate) fn derive_with_pass(&self, purpose: Purpose) -> Option<[u8; 32]> {
        let of_key = self.derive(purpose)?;
        Some(self.pass.map_or(of_key, |_| blake3::keyed_hash(&of_key, &self.pass_bytes()).into()))
    }

    fn pass_bytes(&self) -> Vec<u8> {
        let bytes = |Pass { edition, secret }| [&secret[..], &edition.to_bytes()].concat();
        self.pass.map(bytes).unwrap_or_default()
    }

    /// True if the swarm is private: only nodes with its key can connect to its nodes.
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.key.is_some()
    }

    /// True if `text` is meant as the key of a private swarm or as a part of it, even if it contains a
    /// typing error. Such a text is secret, and must not appear in messages.
    #[must_use]
    pub fn is_secret(text: &str) -> bool {
        let code = text.trim().rsplit('-').next().unwrap_or_default();
        let start = text.trim_start().get(..PREFIX.len() - 1).unwrap_or_default();
        start.eq_ignore_ascii_case(PREFIX.trim_end_matches('-')) || is_code(code)
    }

    /// Returns the text that contains the name and the secret key of a private swarm. The text can
    /// be stored in a file or sent in a chat. Returns `None` for a public swarm.
    #[must_use]
    pub fn key_text(&self) -> Option<String> {
        let SwarmKey(key) = self.key.as_ref()?;
        let bytes = [&key[..], &self.pass_bytes(), &self.checksum()?].concat();
        Some(format!("{PREFIX}{}-{}", self.name, BASE32.encode(&bytes).to_ascii_lowercase()))
    }

    /// Returns 16 hexadecimal digits by which people can compare keys. They do not reveal the key.
    /// Returns `None` for a public swarm.
    #[must_use]
    pub fn fingerprint(&self) -> Option<String> {
        self.derive(Purpose::Fingerprint).map(|hash| hex(&hash)[..16].to_owned())
    }

    /// Returns the text that makes names unique to the swarm, such as those of protocols and gossip
    /// topics. The text is the name of a public swarm. For a private swarm, it is derived from the
    /// name and the key, and longer than any name.
    #[must_use]
    pub fn scope(&self) -> Cow<'_, str> {
        match self.derive(Purpose::Names) {
            Some(hash) => Cow::Owned(format!("private-{}", hex(&hash))),
            None => Cow::Borrowed(&self.name),
        }
    }

    /// Returns the key under which the swarm's DHT stores a record. In a public swarm, it is `key`.
    pub(crate) fn record_key(&self, key: kad::RecordKey) -> kad::RecordKey {
        match self.derive(Purpose::DhtKeys) {
            Some(secret) => {
                kad::RecordKey::new(blake3::keyed_hash(&secret, key.as_ref()).as_bytes())
            }
            None => key,
        }
    }

    /// Returns the key with which the members of a private swarm encrypt files. Returns `None` for a public swarm.
    #[must_use]
    pub fn storage_key(&self) -> Option<[u8; 32]> {
        self.derive(Purpose::Storage)
    }

    /// Derives a secret from the name and the key of a private swarm. Returns `None` for a public
    /// swarm.
    pub(crate) fn derive(&self, purpose: Purpose) -> Option<[u8; 32]> {
        let SwarmKey(key) = self.key.as_ref()?;
        // The key has a fixed length, so no other pair of key and name gives the same bytes.
        let material = [&key[..], self.name.as_bytes()].concat();
        Some(blake3::derive_key(purpose.context(), &material))
    }

    fn checksum(&self) -> Option<[u8; CHECKSUM_BYTES]> {
        self.derive_with_pass(Purpose::Checksum)?.first_chunk().copied()
    }

    /// Parses the value of the option `--swarm`: the name of a public swarm, the text with the key
    /// of a private swarm, or the path of a file that contains this text.
    ///
    /// A value that could be meant as a key or as a file is never taken for a name. Otherwise, a
    /// typing error would lead into a public swarm.
    ///
    /// # Errors
    /// Returns [`AddrError::SwarmFile`] if the file cannot be used, and the errors of parsing a
    /// [`SwarmName`].
    pub fn open(value: impl AsRef<OsStr>) -> Result<SwarmName, AddrError> {
        let path = Path::new(&value);
        // Names and keys are ASCII, so any other value is the path of a file.
        let Some(value) = path.to_str() else { return SwarmName::read(path) };
        // A path can have the length of a key. A message about a missing file would show a real one.
        let is_path = value.contains(is_separator) || value.ends_with(EXTENSION);
        let is_file = path.is_file() || is_path && !SwarmName::is_secret(value);
        if value == SwarmName::default().as_str() || !is_file {
            return value.parse();
        }
        SwarmName::read(path)
    }

    /// Reads the key of a private swarm from a file.
    ///
    /// # Errors
    /// Returns [`AddrError::SwarmFile`] if the file cannot be read, or contains no key.
    pub fn read(path: &Path) -> Result<SwarmName, AddrError> {
        let failed = |reason: String| {
            let path = path.display().to_string();
            AddrError::SwarmFile { path, reason }
        };
        let text = read_short(path, FILE_BYTES).map_err(|error| failed(error.to_string()))?;
        // The shell of Windows keeps the quotation marks of `echo "KEY" > FILE`.
        parse(text.trim().trim_matches(['"', '\'']))
            .ok_or_else(|| failed("it does not contain the key of a swarm".to_owned()))
    }

    /// Writes the key of a private swarm to a file that only its owner can read. An existing file
    /// is replaced as a whole. Its folder is created if necessary.
    ///
    /// # Errors
    /// Returns the operating system's error. A public swarm has no key to write, which is an error
    /// of the kind [`io::ErrorKind::InvalidInput`].
    pub fn write(&self, path: &Path) -> io::Result<()> {
        let text = self.key_text().ok_or(io::ErrorKind::InvalidInput)?;
        // An empty path means the current folder, which exists.
        private_files::new_folder(path.parent().unwrap_or(Path::new("")))?;
        private_files::replace(path, format!("{text}\n").as_bytes())
    }
}

/// True if a word has the length of an encoded key.
fn is_code(word: &str) -> bool {
    [CODE_CHARS, LONG_CODE_CHARS].contains(&word.len())
}

/// Parses the text that contains the name and the key of a private swarm. Ignores upper case, and
/// white space at both ends. Returns `None` if a character is wrong or missing.
fn parse(text: &str) -> Option<SwarmName> {
    let text = text.trim().to_ascii_lowercase();
    let (name, code) = text.strip_prefix(PREFIX)?.rsplit_once('-')?;
    if !is_code(code) || SwarmName::is_secret(name) {
        return None;
    }
    let bytes = BASE32.decode(code.as_bytes()).ok()?;
    let (key, rest) = bytes.split_first_chunk()?;
    let (pass, checksum) = rest.split_last_chunk()?;
    let mut swarm = name.parse::<SwarmName>().ok()?.with_key(*key);
    if let Some((secret, edition)) = pass.split_first_chunk() {
        swarm = swarm.with_pass(Pass { edition: Edition::from_bytes(edition)?, secret: *secret });
    }
    (swarm.checksum()? == *checksum).then_some(swarm)
}

fn hex(hash: &[u8; 32]) -> String {
    blake3::Hash::from_bytes(*hash).to_hex().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lab() -> SwarmName {
        "my-lab.7".parse::<SwarmName>().expect("a name").with_key([7; 32])
    }

    #[test]
    fn swarm_names() {
        for text in ["a", "lab-7_b.c", &"x".repeat(64)] {
            assert_eq!(text.parse::<SwarmName>().map(|name| name.to_string()), Ok(text.to_owned()));
        }
        for text in ["", "A", "a/b", "é", "a b", ".", "..", &"x".repeat(65)] {
            assert!(text.parse::<SwarmName>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn the_identifier_of_a_swarm_follows_from_its_name() {
        let id = |name: &str| name.parse::<SwarmName>().expect("a name").id();
        assert_eq!(id("lab"), id("lab"));
        assert_ne!(id("lab"), id("lab2"));
    }

    #[test]
    fn the_text_of_a_key_is_one_word_that_can_be_parsed() {
        let text = lab().key_text().expect("a private swarm");
        assert!(text.starts_with("essaim1-my-lab.7-"), "{text}");
        assert_eq!(text.len(), "essaim1-my-lab.7-".len() + CODE_CHARS);
        for written in [text.clone(), format!(" {text}\r\n"), text.to_uppercase()] {
            assert_eq!(written.parse::<SwarmName>(), Ok(lab()), "{written:?}");
        }
        assert_eq!(SwarmName::default().key_text(), None);
        let one = lab().with_new_key();
        let other = lab().with_new_key();
        assert_ne!(one, other);
        let text = one.key_text().expect("a private swarm");
        assert_eq!(text.parse::<SwarmName>(), Ok(one));
    }

    #[test]
    fn no_typing_error_in_a_key_is_taken_for_a_name() {
        let text = lab().key_text().expect("a private swarm");
        for at in 0..text.len() {
            let mut changed = text.clone();
            let other = if &text[at..=at] == "q" { "r" } else { "q" };
            changed.replace_range(at..=at, other);
            assert_eq!(changed.parse::<SwarmName>(), Err(AddrError::SwarmKey), "{changed}");
            let mut shorter = text.clone();
            shorter.remove(at);
            assert_eq!(shorter.parse::<SwarmName>(), Err(AddrError::SwarmKey), "{shorter}");
        }
        let code = &text[text.len() - CODE_CHARS..];
        for part in ["essaim1", "essaim1-", "essaim1-lab", "Essaim1-lab", code] {
            assert_eq!(part.parse::<SwarmName>(), Err(AddrError::SwarmKey), "{part}");
        }
        for name in ["essaim", "essaim-1", "lab-1"] {
            assert!(name.parse::<SwarmName>().is_ok_and(|name| !name.is_private()), "{name}");
        }
    }

    #[test]
    fn a_pass_changes_the_text_and_the_proof_but_not_the_swarm() {
        let edition = Edition::new(lab().id(), 3, &Keypair::from_seed(&[1; 32]));
        assert!(!lab().is_replaced_by(edition), "another key than the manager's has signed it");
        let later = lab().with_pass(Pass { edition, secret: [9; 32] });
        let text = later.key_text().expect("a private swarm");
        assert_eq!(text.parse::<SwarmName>(), Ok(later.clone()));
        for at in 0..text.len() {
            let mut changed = text.clone();
            changed.replace_range(at..=at, if &text[at..=at] == "q" { "r" } else { "q" });
            assert_eq!(changed.parse::<SwarmName>(), Err(AddrError::SwarmKey), "{changed}");
        }
        assert_eq!((later.id(), later.removals()), (lab().id(), 3));
        assert_ne!(later.derive_with_pass(Purpose::Proof), lab().derive(Purpose::Proof));
        assert_eq!(lab().derive_with_pass(Purpose::Proof), lab().derive(Purpose::Proof));
    }

    #[test]
    fn a_value_is_a_name_a_key_or_a_file() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
        let text = lab().key_text().expect("a private swarm");
        lab().write(Path::new(&path("lab"))).expect("a file");
        std::fs::write(path("other"), "lab\n").expect("a file");
        assert_eq!(SwarmName::open(path("lab")), Ok(lab()));
        assert_eq!(SwarmName::open(&text), Ok(lab()));
        assert_eq!(SwarmName::open("public"), Ok(SwarmName::default()));
        assert_eq!(SwarmName::open("lab"), "lab".parse());
        for wrong in
            [path("other"), path("missing"), "missing.swarm".to_owned(), "./lab".to_owned()]
        {
            let opened = SwarmName::open(&wrong);
            assert!(matches!(opened, Err(AddrError::SwarmFile { .. })), "{wrong}: {opened:?}");
        }
    }

    #[test]
    fn everything_with_a_name_depends_on_the_name_and_the_key() {
        let same_key = "lab".parse::<SwarmName>().expect("a name").with_key([7; 32]);
        let same_name = lab().with_key([8; 32]);
        let record = || kad::RecordKey::new(b"record");
        for other in [&same_key, &same_name, &SwarmName::default()] {
            assert_ne!(other.scope(), lab().scope());
            assert_ne!(other.fingerprint(), lab().fingerprint());
            assert_ne!(other.record_key(record()), lab().record_key(record()));
            assert_ne!(other.derive(Purpose::Proof), lab().derive(Purpose::Proof));
        }
        // Nothing changes in a public swarm.
        assert_eq!(SwarmName::default().scope(), "public");
        assert_eq!(SwarmName::default().record_key(record()), record());
        // A private swarm's scope cannot be the name of a public one.
        assert!(lab().scope().parse::<SwarmName>().is_err());
        assert_eq!(format!("{:?}", lab().key), "Some(SwarmKey)");
    }

    #[test]
    fn a_key_file_is_read_whatever_the_length_of_its_path() {
        let dir = tempfile::tempdir().unwrap();
        for len in [CODE_CHARS, LONG_CODE_CHARS] {
            let path = dir.path().join(format!("my-{}", "k".repeat(len)));
            lab().write(&path).unwrap();
            assert_eq!(SwarmName::open(&path), Ok(lab()));
        }
    }
}
