//! Link as it is saved in the user's home. It outlives the nodes that serve it.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use essaim_jobs::printable_line;
use essaim_node::{Card, Giver, Givers};
use essaim_store::PeopleFiles;
use serde::{Deserialize, Serialize};

use super::link::{Link, Listening, Terms};
use super::thanks::{self, Picture};
use crate::fail::{Fail, cannot};

const FILE: &str = "link";
/// Time for which a link is valid by default.
const LIFETIME: Duration = Duration::from_hours(8);

/// Latest link of a user, which may have ended.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// Secret key of the link's gate.
    pub seed: [u8; 32],
    /// Public key of the user.
    pub author: [u8; 32],
    pub card: Card,
    /// Secret of the short address.
    pub code: String,
    /// Address at which the link was served last.
    pub address: SocketAddr,
    pub at: Option<Listening>,
    pub proxy: Option<String>,
    pub is_local: bool,
    /// True if the user has agreed that the link is announced on BitTorrent's DHT.
    #[serde(default)]
    pub is_agreed: bool,
    /// Numbers of the volunteers whose names the user has hidden.
    pub hidden: BTreeSet<u32>,
}

impl Record {
    /// Makes a link. It has the name and the port of the one `before`, whose pages thus learn of its end.
    pub fn new(author: [u8; 32], before: Option<Record>) -> Record {
        let seed = rand::random();
        let code = [(); 2].map(|()| format!("{:04}", rand::random_range(0..10_000))).join("-");
        let mut card = Card::new(&seed);
        let address =
            before.as_ref().map_or((Ipv4Addr::LOCALHOST, 0).into(), |record| record.address);
        card.name = before.map(|record| record.card.name).unwrap_or_default();
        card.last(LIFETIME);
        Record {
            seed,
            author,
            card,
            code,
            address,
            at: None,
            proxy: None,
            is_local: false,
            is_agreed: false,
            hidden: BTreeSet::new(),
        }
    }

    pub fn read(files: &PeopleFiles) -> Result<Option<Record>, Fail> {
        files.read(FILE).map_err(|error| Fail::of(&error, "delete it; you then get a new link"))
    }

    pub fn write(&self, files: &PeopleFiles) -> Result<(), Fail> {
        let hint = "make room there, or name another folder with --home DIR";
        files.write(FILE, self).map_err(|error| cannot("write", &files.path(FILE), error, hint))
    }

    /// Changes the valid link, unless a node serves it. Returns it if there is one.
    pub fn change(
        files: &PeopleFiles,
        change: impl FnOnce(&mut Record),
    ) -> Result<Option<Record>, Fail> {
        let Some(mut record) = Record::read(files)?.filter(Record::is_valid) else {
            return Ok(None);
        };
        let Ok(Some(_lock)) = files.lock() else {
            let hint = "run `essaim invite` without --home, or end the command with --invite first";
            return Err(Fail::new(
                "another running essaim serves your link, and has not answered",
                hint,
            ));
        };
        change(&mut record);
        record.write(files).map(|()| Some(record))
    }

    pub fn is_valid(&self) -> bool {
        !self.card.left().is_zero()
    }

    pub fn end(&mut self) {
        self.card.until = 0;
        self.card.edition += 1;
    }

    /// Returns the number by which nodes know the link.
    pub fn number(&self) -> u64 {
        u64::from_le_bytes(std::array::from_fn(|at| self.card.gate.0[at]))
    }

    pub fn givers(&self, files: &PeopleFiles) -> Result<Givers, Fail> {
        Givers::read(files, self.number())
            .map_err(|error| Fail::of(&error, "delete it; the counts then begin anew"))
    }

    /// Returns the volunteers as others may see them. A hidden name is empty.
    pub fn shown(&self, givers: &Givers) -> Vec<Giver> {
        let hide = |giver: Giver| Giver { name: String::new(), is_named: false, ..giver };
        givers
            .ranked()
            .into_iter()
            .map(|giver| if self.hidden.contains(&giver.number) { hide(giver) } else { giver })
            .collect()
    }

    /// Returns the page of thanks, unless nobody has helped.
    pub fn thanks(&self, files: &PeopleFiles) -> Result<Option<String>, Fail> {
        let givers = self.givers(files)?;
        let picture = Picture::read(files, self.number());
        Ok(thanks::page(&self.link(), &self.shown(&givers), &givers, picture.as_ref()))
    }

    /// Takes the conditions that are given. Returns true if the link has to be served in another way now.
    pub fn apply(&mut self, terms: &Terms) -> bool {
        let before = self.clone();
        let card = &mut self.card;
        terms.lifetime.inspect(|time| card.last(*time));
        terms.name.iter().for_each(|name| card.name.clone_from(name));
        terms.about.iter().for_each(|about| card.about.clone_from(about));
        card.edition += u32::from(*card != before.card);
        if terms.at.is_some() {
            self.at = terms.at;
            self.proxy = terms.url.clone();
        }
        self.is_local |= terms.is_local;
        self.is_agreed |= terms.is_agreed;
        (self.at, &self.proxy, self.is_local, self.is_agreed)
            != (before.at, &before.proxy, before.is_local, before.is_agreed)
    }

    pub fn url(&self) -> String {
        let base = self.proxy.clone().unwrap_or_else(|| format!("http://{}", self.address));
        format!("{base}/{:032x}/", self.card.secret(&self.author))
    }

    pub fn link(&self) -> Link {
        let address = self.address;
        let is_direct = self.proxy.is_none();
        let is_chosen = self.at.and_then(|(ip, _)| ip) == Some(address.ip());
        Link {
            seconds_left: self.card.left().as_secs(),
            is_local: is_direct && address.ip().is_loopback() && !is_chosen,
            short_url: is_direct.then(|| format!("{address}/{}", self.code)),
            name: printable_line(&self.card.name),
            about: printable_line(&self.card.about),
            ..Link::new(self.url())
        }
    }
}
