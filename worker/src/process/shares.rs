//! Fair sharing of the cores among authors: weighted fair queueing (Demers, Keshav and Shenker,
//! 1989), with CPU time instead of packet lengths.
//!
//! Authors with chunks get CPU time in proportion to their weights. Nobody knows in advance how
//! long a chunk runs, so its CPU time is counted afterwards, and the author who has used the least
//! comes next. The time of new authors counts half, so a short job does not wait for long ones. All
//! new authors share one head start, and nobody is suspended for long because of it. So many keys,
//! each for a short time, get no more than one key that stays.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use essaim_jobs::AuthorId;
use essaim_wasi::Author;

/// Maximum time that a worker runs one program while others of the same author wait. Also the CPU
/// time that a core at work counts in advance for its author.
pub(super) const TURN: Duration = Duration::from_secs(1);
/// CPU time per core that new authors get in addition to their shares. Half of an author's time is
/// free until the author has used twice as much as this. So a job of one minute beside a long one
/// takes 100 s instead of two minutes. All new authors together get the head start once.
const HEAD_START: Duration = Duration::from_secs(20);
/// Part of the CPU time of an author that is alone by which the head start is renewed, written as a
/// divisor. New keys that come again and again after pauses gain at most half of this part.
const RENEWAL: u32 = 10;

/// CPU time that authors have used, and their weights.
///
/// Used time is divided by the weight of its author, relative to the highest weight. Only
/// differences between authors matter.
#[derive(Debug, Default)]
pub(super) struct Shares {
    /// Weighted CPU time of the authors that want more cores, or are ahead of the average.
    used: HashMap<Author, Duration>,
    /// Weighted CPU time of an author that has always had chunks, and always got its share: the
    /// virtual time of WF²Q+ (Bennett and Zhang, 1997). All others begin here.
    average: Duration,
    /// Weighted CPU time that each author has used while it was new.
    ages: HashMap<Author, Duration>,
    /// Head start that new authors have got, and that was not renewed since.
    spent: Duration,
    weights: BTreeMap<AuthorId, u32>,
    highest_weight: u32,
}

impl Shares {
    /// Sets the weights of the authors. An author without a weight has the highest one. Other
    /// authors have left. They are forgotten, because new keys would free them of their debts
    /// anyway.
    pub(super) fn set_weights(&mut self, weights: BTreeMap<AuthorId, u32>) {
        let is_here = |author: &Author| match author {
            Author::Own => false,
            Author::Other(id) => weights.contains_key(id),
        };
        self.used.retain(|author, _| is_here(author));
        self.ages.retain(|author, _| is_here(author));
        self.highest_weight = weights.values().max().copied().unwrap_or_default();
        self.weights = weights;
    }

    fn weight(&self, author: Author) -> u32 {
        let weight = match author {
            Author::Own => None,
            Author::Other(id) => self.weights.get(&id).copied(),
        };
        weight.unwrap_or(self.highest_weight).max(1)
    }

    /// Converts the CPU time `time` of an author to weighted CPU time, which is longer for an
    /// author with a low weight. For the author with the highest weight, it is the CPU time itself.
    pub(super) fn weigh(&self, author: Author, time: Duration) -> Duration {
        time * self.highest_weight.max(1) / self.weight(author)
    }

    /// Counts the CPU time that an author has used on one of `cores` cores. `wanted` contains the
    /// number of cores for which each author has chunks, `cores` if there are more.
    pub(super) fn charge(
        &mut self,
        author: Author,
        used: Duration,
        wanted: &HashMap<Author, u32>,
        cores: u32,
    ) {
        let weights: u32 = wanted.keys().map(|other| self.weight(*other)).sum();
        let wants_more = |other: &Author| {
            let share = u64::from(cores) * u64::from(self.weight(*other));
            u64::from(wanted[other]) * u64::from(weights) > share
        };
        let short: HashSet<Author> = wanted.keys().copied().filter(wants_more).collect();
        for other in short.iter().chain([&author]) {
            self.used.entry(*other).or_insert(self.average);
        }
        let time = self.counted(author, used, wanted.len() == 1, cores);
        let own = self.used(author) + time;
        self.used.insert(author, own);
        let average = self.average + time * self.weight(author) / weights.max(1);
        // If some authors need less than their shares, the others get more.
        let least = short.iter().map(|other| self.used(*other)).min().unwrap_or(own);
        self.average = average.max(least);
        self.used.retain(|other, used| short.contains(other) || *used > self.average);
    }

    /// Returns the weighted CPU time that counts for an author who has used the CPU time `used`.
    /// This is half of it while the author is new, and the head start is not used up.
    fn counted(&mut self, author: Author, used: Duration, is_alone: bool, cores: u32) -> Duration {
        let time = self.weigh(author, used);
        let most = HEAD_START * cores;
        let age = self.ages.entry(author).or_default();
        let new = time.min((2 * most).saturating_sub(*age));
        *age += new;
        if is_alone {
            self.spent = self.spent.saturating_sub(used / RENEWAL);
            return time;
        }
        let free = (new / 2).min(most.saturating_sub(self.spent));
        self.spent += free;
        time - free
    }

    /// Returns the weighted CPU time that an author has used.
    pub(super) fn used(&self, author: Author) -> Duration {
        self.used.get(&author).copied().unwrap_or(self.average)
    }

    /// Returns the weighted CPU time that an author will have used after the next turn. The author
    /// with the least time comes next. So an author with a high weight does not wait for one turn
    /// of each of many others.
    pub(super) fn due(&self, author: Author) -> Duration {
        self.used(author) + self.weigh(author, TURN)
    }

    /// Returns the rank of an author whose next turn ends at the weighted CPU time `due`. The
    /// lowest rank comes next. Authors who have had more than their share come last. So many
    /// authors with low weights have their turns one by one, and not all at once.
    pub(super) fn rank(&self, author: Author, due: Duration) -> (bool, Duration) {
        (due > self.average + self.weigh(author, TURN), due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn author(number: u8) -> Author {
        Author::Other(AuthorId([number; 32]))
    }

    impl Shares {
        /// Charges an author for CPU time on the only core, which the authors `waiting` want, too.
        fn run(&mut self, author: Author, seconds: u32, waiting: &[Author]) {
            let wanted = waiting.iter().chain([&author]).map(|other| (*other, 1)).collect();
            self.charge(author, seconds * SECOND, &wanted, 1);
        }

        /// Returns the time by which an author is behind the average, in seconds.
        fn behind(&self, author: Author) -> f32 {
            self.average.as_secs_f32() - self.used(author).as_secs_f32()
        }
    }

    #[test]
    fn only_time_that_others_have_not_used_counts() {
        let [one, two, late] = [1, 2, 3].map(author);
        let mut shares = Shares::default();
        let behind = |shares: &Shares| [one, two, late].map(|author| shares.behind(author));
        // Nobody is new any more.
        for author in [one, two, late] {
            shares.run(author, 100, &[]);
        }
        assert_eq!(behind(&shares), [0.0; 3], "nobody else wanted the time");
        shares.run(one, 6, &[two]);
        assert_eq!(behind(&shares), [-3.0, 3.0, 0.0]);
        shares.run(two, 6, &[one]);
        assert_eq!(behind(&shares), [0.0; 3]);
    }

    #[test]
    fn all_new_authors_share_one_head_start() {
        let mut shares = Shares::default();
        let mut counted = |number, seconds, is_alone| {
            shares.counted(author(number), seconds * SECOND, is_alone, 1).as_secs()
        };
        assert_eq!([counted(1, 30, false), counted(2, 30, false)], [15, 25]);
        assert_eq!(counted(3, 30, false), 30, "the head start is used up");
        // Time of an author that is alone renews it.
        assert_eq!([counted(1, 100, true), counted(4, 30, false)], [100, 20]);
        assert_eq!([counted(1, 10_000, true), counted(5, 100, false)], [10_000, 80]);
        assert_eq!(counted(5, 10, false), 10, "the author is no longer new");
    }

    #[test]
    fn authors_who_come_and_go_are_charged_together() {
        let one = author(1);
        let mut shares = Shares::default();
        for number in 100..200 {
            let weights = [number, 1].map(|number| (AuthorId([number; 32]), 1));
            shares.set_weights(weights.into());
            shares.run(author(number), 1, &[one]);
        }
        // The author who has waited may use as much time as all others together, except that new
        // authors have a head start.
        assert_eq!(shares.behind(one), (100.0 - 20.0) / 2.0);
        assert_eq!(shares.used.len(), 2);
        assert_eq!(shares.ages.len(), 1, "authors who have left are forgotten");
    }

    #[test]
    fn time_counts_more_for_an_author_with_a_low_weight() {
        let mut shares = Shares::default();
        let weights = [(AuthorId([1; 32]), 900_000), (AuthorId([2; 32]), 100_000)];
        shares.set_weights(weights.into());
        let authors = [author(1), author(2), author(3), Author::Own];
        let weighed = authors.map(|author| shares.weigh(author, SECOND));
        assert_eq!(weighed, [SECOND, 9 * SECOND, SECOND, SECOND]);
    }
}
