//! Weights by which other authors share this node's cores and its places for jobs: who gives, gets.
//!
//! Nine tenths are for authors whose machines have worked for this node's user, in proportion to
//! that work. One tenth is for newcomers, as in BitTorrent's optimistic unchoking (Cohen, 2003).
//! Authors who have given so little that newcomers would get more share that tenth, too, so nobody
//! gains by a new key. Newcomers in one network count as one, and so do those at one node.

use std::collections::BTreeMap;

use essaim_jobs::{AuthorId, NodeId};
use essaim_store::Given;

/// Sum of the weights of the authors who have given, and of the newcomers.
const GIVERS: u32 = 900_000;
const NEWCOMERS: u32 = 100_000;
/// Maximum number of authors who count as givers. Each has given at least this part of everything.
/// Others are newcomers: many keys with a little work each are cheap.
const MOST_GIVERS: u64 = 64;
/// Scale of the numbers that [`loads`] returns. It exceeds the weights.
const LOAD: u64 = 1 << 40;

/// Place of an author's node. Places are compared only to find those that are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AuthorPlace {
    /// Number of the network, as returned by [`network_of`](crate::authoring::own_nodes::network_of).
    pub network: u64,
    /// Identifier of the node.
    pub node: NodeId,
}

impl AuthorPlace {
    /// Place of authors whose nodes have not announced their jobs here, for example because the
    /// authors are absent.
    pub const NOWHERE: AuthorPlace = AuthorPlace { network: u64::MAX, node: NodeId([u8::MAX; 32]) };
}

/// Claim of an author with jobs at this node.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    /// CPU time that the author's machines have given to this node's user, in milliseconds. Zero
    /// for a newcomer.
    given: u64,
    place: AuthorPlace,
    /// Number of the author's jobs.
    jobs: u32,
}

/// Authors who may be one person: one author who has given, or all newcomers in one network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Party {
    Giver(AuthorId),
    Newcomers(u64),
}

impl Party {
    fn of(author: AuthorId, claim: &Claim) -> Party {
        if claim.given > 0 { Party::Giver(author) } else { Party::Newcomers(claim.place.network) }
    }
}

/// Removes the people who have given only a small part of all CPU time in an account.
pub fn givers(mut given: Given) -> Given {
    let least = given.values().sum::<u64>() / MOST_GIVERS;
    given.retain(|_, millis| *millis >= least);
    given
}

/// Returns the claims of the authors of some jobs. Each job has an author, and the place of the
/// author's node. `given` returns the CPU time that an author has given.
pub fn claims(
    jobs: impl IntoIterator<Item = (AuthorId, AuthorPlace)>,
    given: impl Fn(&AuthorId) -> u64,
) -> BTreeMap<AuthorId, Claim> {
    let mut claims = BTreeMap::<AuthorId, Claim>::new();
    for (author, place) in jobs {
        let new = || Claim { given: given(&author), place, jobs: 0 };
        let claim = claims.entry(author).or_insert_with(new);
        claim.place = claim.place.min(place);
        claim.jobs += 1;
    }
    claims
}

/// Returns the weight of each author. All are equal if nobody has given anything, and no two
/// authors are in one network.
pub fn weights(claims: &BTreeMap<AuthorId, Claim>) -> BTreeMap<AuthorId, u32> {
    // Given time, and number of authors at each node.
    let mut parties = BTreeMap::<Party, (u64, BTreeMap<NodeId, u32>)>::new();
    for (author, claim) in claims {
        let (given, nodes) = parties.entry(Party::of(*author, claim)).or_default();
        *given += claim.given;
        *nodes.entry(claim.place.node).or_default() += 1;
    }
    let total = parties.values().map(|(given, _)| u128::from(*given)).sum::<u128>().max(1);
    let part = |given: u64| (u128::from(given) * u128::from(GIVERS) / total) as u32;
    let mut parts: Vec<u32> = parties.values().map(|(given, _)| part(*given)).collect();
    parts.sort_unstable();
    // Number of parties that get less by their work than by an equal part of the tenth.
    let few = (1..).zip(&parts).take_while(|(count, part)| **part < NEWCOMERS / count).count();
    let least = NEWCOMERS / few.max(1) as u32;
    let weight = |(author, claim): (&AuthorId, &Claim)| {
        let (given, nodes) = &parties[&Party::of(*author, claim)];
        let authors = nodes.len() as u32 * nodes[&claim.place.node];
        (*author, (part(*given).max(least) / authors).max(1))
    };
    claims.iter().map(weight).collect()
}

/// Returns the number of jobs of each author, divided by the author's weight. If there is no place
/// for more jobs, the author with the highest load gives one up.
pub fn loads(claims: &BTreeMap<AuthorId, Claim>) -> BTreeMap<AuthorId, u64> {
    let load = |(author, weight): (AuthorId, u32)| {
        (author, u64::from(claims[&author].jobs) * LOAD / u64::from(weight))
    };
    weights(claims).into_iter().map(load).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates the place of an author's node.
    fn place(network: u64, node: u8) -> AuthorPlace {
        AuthorPlace { network, node: NodeId([node; 32]) }
    }

    /// Returns the weights of authors with the given work and places, in percent of the sum. An
    /// author without a place has one alone.
    fn percent(authors: &[(u64, Option<AuthorPlace>)]) -> Vec<u32> {
        let id = |number: usize| AuthorId([number as u8; 32]);
        let jobs = authors.iter().enumerate().map(|(number, (_, known))| {
            (id(number), known.unwrap_or(place(1_000 + number as u64, number as u8)))
        });
        let given = authors.iter().enumerate().map(|(number, (given, _))| (id(number), *given));
        let given = givers(given.filter(|(_, given)| *given > 0).collect());
        let claims = claims(jobs, |author| given.get(author).copied().unwrap_or_default());
        let weights = weights(&claims);
        let sum = weights.values().sum::<u32>();
        weights.values().map(|weight| (weight * 100 + sum / 2) / sum).collect()
    }

    #[test]
    fn newcomers_are_equal_and_share_a_tenth_with_those_who_have_given() {
        assert_eq!(percent(&[(0, None); 4]), [25; 4]);
        assert_eq!(percent(&[(50, None), (0, None)]), [90, 10]);
        assert_eq!(percent(&[(50, None), (100, None), (0, None), (0, None)]), [30, 60, 5, 5]);
        assert_eq!(percent(&[(u64::MAX / 2, None), (u64::MAX / 2, None)]), [50, 50]);
        assert!(percent(&[]).is_empty());
    }

    #[test]
    fn a_thousand_keys_in_one_network_count_as_one() {
        let [here, next, there] = [(1, 1), (1, 2), (2, 3)].map(|(n, node)| Some(place(n, node)));
        assert_eq!(percent(&[(0, here), (0, here), (0, there)]), [25, 25, 50]);
        assert_eq!(percent(&[(9, here), (0, here), (0, here), (0, there)]), [90, 3, 3, 5]);
        // Neighbours get the same, whatever the number of their keys.
        assert_eq!(percent(&[(0, here), (0, here), (0, next), (0, there)]), [13, 13, 25, 50]);
        // Authors who have given are known by their keys.
        assert_eq!(percent(&[(9, here), (9, here)]), [50, 50]);
    }

    #[test]
    fn a_little_work_for_each_of_many_keys_does_not_make_them_givers() {
        let hour = 3_600_000;
        let mut authors = vec![(1_000 * hour, None), (0, None)];
        authors.extend([(1, Some(place(1, 1))); 62]);
        let percent = percent(&authors);
        assert_eq!((percent[0], percent[1]), (90, 5));
    }

    #[test]
    fn nobody_gains_by_a_new_key() {
        assert_eq!(percent(&[(1_000_000, None), (1, None), (0, None)]), [90, 5, 5]);
        assert_eq!(percent(&[(1_000_000, None), (1, None)]), [90, 10]);
        let mut many = vec![(7, None); 19];
        many.push((0, None));
        assert_eq!(percent(&many), [5; 20]);
    }

    #[test]
    fn an_author_with_a_high_weight_may_have_more_jobs() {
        let [giver, newcomer] = [1, 2].map(|number| AuthorId([number; 32]));
        let jobs = |count| {
            let given = std::iter::repeat_n((giver, place(1, 1)), count);
            let claims = claims(given.chain([(newcomer, place(2, 2))]), |author| {
                u64::from(*author == giver)
            });
            let loads = loads(&claims);
            loads[&giver] > loads[&newcomer]
        };
        assert_eq!([1, 8, 10].map(jobs), [false, false, true]);
    }
}
