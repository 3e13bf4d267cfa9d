//! People who have asked this machine for work: their names, and who of them is blocked.
//!
//! Anybody can choose any name. So a person's *label* begins with as many digits of the key as no other known person
//! shares, and only these digits select somebody.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use essaim_jobs::{AuthorId, Diagnostic, printable_line};
use essaim_store::{History, PeopleFiles};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::admission::Admission;
use crate::since_1970;

const NAMES: &str = "names";
const BLOCKED: &str = "blocked";
/// Maximum number of people who have only asked. The one who has not asked for longest is forgotten first.
const ASKERS: usize = 256;
/// Minimum number of the digits in a label.
const DIGITS: usize = 8;

/// Person who has asked this machine for work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Person {
    /// Public key, in hexadecimal.
    pub key: String,
    /// Beginning of the key, and the name that the person has chosen, as in `1a2b3c4d@Prof. Ada`.
    pub label: String,
    /// True if this machine refuses the person's jobs.
    pub is_blocked: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Known {
    name: String,
    /// Time at which the person last asked, in hours since 1970.
    hour: u64,
    /// True if the person was in the history, or was blocked, so that no crowd can push the name out.
    #[serde(skip)]
    stays: bool,
}

/// People who are known in a home folder.
#[derive(Clone, Debug)]
pub struct People {
    files: PeopleFiles,
    known: BTreeMap<AuthorId, Known>,
    me: Option<AuthorId>,
}

impl People {
    /// Reads the people of a home folder, in which a node may be running. Damaged files have no names.
    #[must_use]
    pub fn read(home: &Path) -> People {
        let files = PeopleFiles::of(home);
        let known = files.read::<Vec<_>>(NAMES).unwrap_or_default().into_iter().collect();
        let mut people = People { me: files.user(), files, known };
        let days = History::read(home).unwrap_or_default().days;
        let served = days.iter().flat_map(|day| &day.entries).map(|(author, ..)| *author);
        for person in served.chain(people.blocked().unwrap_or_default()) {
            people.known.entry(person).or_default().stays = true;
        }
        people
    }

    /// Saves the names, beside those that other nodes have saved. Blocks.
    pub(crate) fn write(mut self) -> io::Result<()> {
        for (person, known) in self.files.read::<Vec<(AuthorId, Known)>>(NAMES).unwrap_or_default()
        {
            self.known.entry(person).or_insert(known);
        }
        self.trim();
        self.files.write(NAMES, &Vec::from_iter(&self.known))
    }

    /// Notes that a person asks for work, perhaps with a name. Returns true if that is news.
    pub(crate) fn meet(&mut self, person: AuthorId, name: Option<String>) -> bool {
        let known = self.known.entry(person).or_default();
        let name = name.map_or_else(|| known.name.clone(), |name| printable_line(&name));
        let now = Known { name, hour: since_1970().as_secs() / 3_600, stays: known.stays };
        let is_news = std::mem::replace(known, now.clone()) != now;
        if is_news {
            self.trim();
        }
        is_news
    }

    fn trim(&mut self) {
        let askers = self.known.iter().filter(|(_, known)| !known.stays);
        let mut askers: Vec<_> = askers.map(|(person, known)| (known.hour, *person)).collect();
        askers.sort_unstable();
        askers.iter().rev().skip(ASKERS).for_each(|(_, person)| _ = self.known.remove(person));
    }

    /// Returns the people whom the user has blocked on the page.
    pub fn blocked(&self) -> io::Result<Vec<AuthorId>> {
        self.files.read(BLOCKED)
    }

    /// Saves whether a person is blocked, for all later nodes. Waits for the disk.
    pub(crate) fn block(&mut self, person: AuthorId, is_blocked: bool) -> io::Result<()> {
        self.known.entry(person).or_default().stays = true;
        let others = self.blocked()?.into_iter().filter(|other| *other != person);
        self.files.write(BLOCKED, &Vec::from_iter(others.chain(is_blocked.then_some(person))))
    }

    /// Returns the label of a person.
    #[must_use]
    pub fn label(&self, person: AuthorId) -> String {
        if self.me == Some(person) {
            return "you".to_owned();
        }
        let key = person.to_string();
        let next = self.known.range(person..).find(|(other, _)| **other != person);
        let shared = |other: &AuthorId| {
            other.to_string().bytes().zip(key.bytes()).take_while(|(a, b)| a == b).count()
        };
        let neighbours = self.known.range(..person).next_back().into_iter().chain(next);
        let digits = neighbours.map(|(other, _)| shared(other) + 1).fold(DIGITS, usize::max);
        let name = self.known.get(&person).filter(|known| !known.name.is_empty());
        format!(
            "{}{}",
            &key[..digits],
            name.map(|known| format!("@{}", known.name)).unwrap_or_default()
        )
    }

    /// Returns the person with a label or a whole key.
    ///
    /// # Errors
    /// Returns an error unless exactly one of the people in `homes` has it.
    pub fn find(homes: &[People], label: &str) -> Result<AuthorId, Diagnostic> {
        let digits = label.split('@').next().unwrap_or_default().trim().to_ascii_lowercase();
        let all = || {
            homes.iter().flat_map(|home| {
                home.known.iter().map(move |(person, known)| (home, *person, known))
            })
        };
        let mut keys = all()
            .map(|(_, key, _)| key)
            .filter(|key| digits.len() >= DIGITS && key.to_string().starts_with(&digits));
        let me = if label == "you" { homes.iter().find_map(|home| home.me) } else { None };
        let shown = "give a person with the digits, as `essaim status` shows, or the whole key that `essaim run -v` prints";
        match AuthorId::parse(&digits).or(me).or_else(|| keys.next()) {
            Some(person) if keys.all(|other| other == person) => Ok(person),
            Some(_) => Err(Diagnostic::new(
                format!("the keys of several people begin with {digits}"),
                shown,
            )),
            None if let Some((home, person, _)) =
                all().find(|(.., known)| known.name == label && !label.is_empty()) =>
            {
                let hint = format!("add the digits before it, as in '{}'", home.label(person));
                Err(Diagnostic::new(format!("anybody can choose the name {label}"), hint))
            }
            None => Err(Diagnostic::new(
                format!("this machine knows no person `{}`", printable_line(label)),
                shown,
            )),
        }
    }

    /// Describes all other people as a node with the given rules treats them, the latest to ask first.
    #[must_use]
    pub fn list(&self, admission: &Admission) -> Vec<Person> {
        let mut all: Vec<_> =
            self.known.iter().filter(|(person, _)| self.me != Some(**person)).collect();
        all.sort_by_key(|(_, known)| std::cmp::Reverse(known.hour));
        let described = |(person, _): (&AuthorId, _)| Person {
            key: person.to_string(),
            label: self.label(*person),
            is_blocked: !admission.serves(person),
        };
        all.into_iter().map(described).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_name_nor_a_similar_key_passes_for_another_person() {
        let home = tempfile::tempdir().unwrap();
        let ada = AuthorId([0xab; 32]);
        let mut twin = AuthorId([0xab; 32]);
        let mut people = People::read(home.path());
        twin.0[5] = 0;
        people.meet(ada, Some("Ada".into()));
        assert_eq!(people.label(ada), "abababab@Ada");
        people.meet(twin, Some("Ada\u{202e}\n".into()));
        people.write().unwrap();
        let all = [People::read(home.path())];
        let labels = [ada, twin].map(|person| all[0].label(person));
        assert_eq!(labels, ["abababababa@Ada", r"ababababab0@Ada\u202e\n"]);
        assert_eq!(labels.map(|label| People::find(&all, &label)), [Ok(ada), Ok(twin)]);
        for (label, said) in
            [("abababab@Ada", "several"), ("Ada", "anybody"), ("@Ada", "no person")]
        {
            assert!(People::find(&all, label).unwrap_err().message.contains(said), "{label}");
        }
    }
}
