//! Choice of the jobs that make room for those of other authors, in the table of jobs and while
//! their files are being fetched. Authors share these places by the same weights as the cores.

use std::cmp::Reverse;

use essaim_jobs::JobId;
use tokio::time::Instant;

use crate::tuning::TUNING;

/// Job of another person in the table.
#[derive(Clone, Copy)]
pub struct Open {
    pub job: JobId,
    /// Load of the author, as returned by [`loads`](crate::lending::weights::loads).
    pub load: u64,
    pub is_author_absent: bool,
    /// True if this node keeps results or files for the absent author.
    pub has_results: bool,
    /// Time of the latest contact with the author.
    pub heard: Instant,
}

/// Job of another person whose files are being fetched.
pub struct Expected {
    pub job: JobId,
    /// Load of the author, as returned by [`loads`](crate::lending::weights::loads).
    pub load: u64,
    /// True if this node has stored data for the author.
    pub has_begun: bool,
    pub since: Instant,
}

/// Returns the job that makes room for the first job of an author with the load `load`. Authors
/// with a higher load give up a job first, absent ones before others. Any other job is dropped only
/// while its author is absent, and only if this node keeps no results for the author.
pub fn to_drop(open: &[Open], load: u64) -> Option<JobId> {
    let rank = |job: &&Open| (job.load > load, job.is_author_absent, job.load, Reverse(job.heard));
    let may_go = |job: &&Open| job.load > load || job.is_author_absent && !job.has_results;
    open.iter().filter(may_go).max_by_key(rank).map(|job| job.job)
}

/// Returns the job whose files are given up for an announced job of an author with the load `load`.
/// It belongs to the author with the highest load. Jobs of which nothing has arrived go first, and
/// of these the oldest. A job gives way at once if its author has a higher load, and after
/// `TUNING.joining_for` if the load is equal. Authors with lower loads give up none.
pub fn to_give_up(expected: &[Expected], load: u64, now: Instant) -> Option<JobId> {
    let may_go = |job: &&Expected| {
        let had_time = now.saturating_duration_since(job.since) >= TUNING.joining_for;
        job.load > load || job.load == load && had_time
    };
    let rank = |job: &&Expected| (job.load, !job.has_begun, Reverse(job.since));
    expected.iter().filter(may_go).max_by_key(rank).map(|job| job.job)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use std::collections::{BTreeMap, BTreeSet};
    use std::time::Duration;

    use essaim_jobs::{AuthorId, NodeId};

    use super::*;
    use crate::lending::weights::{AuthorPlace, claims, loads};

    /// Number of jobs for which there is place.
    const JOBS: u8 = 64;
    /// Author in these tests who has given something to this node's user.
    const GIVER: u8 = 255;

    fn id(author: u8) -> AuthorId {
        AuthorId([author; 32])
    }

    fn place(network: u8, node: u8) -> AuthorPlace {
        AuthorPlace { network: network.into(), node: NodeId([node; 32]) }
    }

    fn loads_of(jobs: impl Iterator<Item = (u8, AuthorPlace)>) -> BTreeMap<AuthorId, u64> {
        let jobs = jobs.map(|(author, place)| (id(author), place));
        loads(&claims(jobs, |author| u64::from(*author == id(GIVER))))
    }

    /// Jobs in a table, each with its author and the place of the author's node.
    struct Jobs(Vec<(u8, AuthorPlace, Open)>);

    impl Jobs {
        /// Adds a job of a present author.
        fn add(&mut self, job: u8, author: u8, place: AuthorPlace) -> &mut Open {
            let job = JobId([job; 32]);
            let heard = Instant::now();
            let open = Open { job, load: 0, is_author_absent: false, has_results: false, heard };
            self.0.push((author, place, open));
            &mut self.0.last_mut().unwrap().2
        }

        /// Removes the job that makes room for the first job of an author. Returns its number.
        fn drop_for(&mut self, author: u8, place: AuthorPlace) -> Option<u8> {
            let jobs = self.0.iter().map(|(author, place, _)| (*author, *place));
            let loads = loads_of(jobs.chain([(author, place)]));
            let open = |(author, _, open): &(u8, AuthorPlace, Open)| Open {
                load: loads[&id(*author)],
                ..*open
            };
            let open: Vec<Open> = self.0.iter().map(open).collect();
            let dropped = to_drop(&open, loads[&id(author)])?;
            self.0.retain(|(_, _, open)| open.job != dropped);
            Some(dropped.0[0])
        }
    }

    #[test]
    fn authors_with_many_jobs_leave_a_place_to_every_other() {
        // Four authors take all places.
        let mut jobs = Jobs(Vec::new());
        for job in 0..JOBS {
            jobs.add(job, job % 4, place(job % 4, job % 4));
        }
        for newcomer in 4..JOBS {
            assert!(jobs.drop_for(newcomer, place(newcomer, newcomer)).is_some(), "{newcomer}");
            jobs.add(100 + newcomer, newcomer, place(newcomer, newcomer));
        }
        let authors: BTreeSet<u8> = jobs.0.iter().map(|(author, ..)| *author).collect();
        assert_eq!(authors.len(), usize::from(JOBS), "each author has one job");
        assert_eq!(jobs.drop_for(200, place(200, 200)), None, "nobody has a place to spare");
    }

    #[test]
    fn a_crowd_of_new_authors_at_one_place_leaves_room_to_every_other() {
        let crowd = place(1, 1);
        let mut jobs = Jobs(Vec::new());
        for job in 0..JOBS {
            jobs.add(job, job, crowd);
        }
        assert_eq!(jobs.drop_for(100, crowd), None, "the place has its share");
        // A neighbour of the crowd, others elsewhere, and somebody who has given something.
        let others = [(101, place(1, 2)), (102, place(2, 3)), (103, place(2, 3)), (GIVER, crowd)];
        for (author, place) in others {
            let dropped = jobs.drop_for(author, place).unwrap();
            assert!(dropped < 100, "{dropped} for {author}");
            jobs.add(author, author, place);
        }
    }

    #[test]
    fn authors_who_have_given_something_get_the_places_of_newcomers() {
        let mut jobs = Jobs(Vec::new());
        for job in 0..JOBS {
            jobs.add(job, job, place(job, job));
        }
        assert_eq!(jobs.drop_for(100, place(100, 100)), None);
        assert!(jobs.drop_for(GIVER, place(101, 101)).is_some());
        jobs.add(GIVER, GIVER, place(101, 101));
        assert_eq!(jobs.drop_for(100, place(100, 100)), None);
    }

    #[test]
    fn jobs_of_absent_authors_make_room_first() {
        let now = Instant::now();
        let mut jobs = Jobs(Vec::new());
        let mut add = |job, author, is_author_absent, seconds| {
            let open = jobs.add(job, author, place(author, author));
            open.is_author_absent = is_author_absent;
            open.heard = now + Duration::from_secs(seconds);
        };
        add(1, 1, true, 0);
        add(2, 2, false, 0);
        (3..=5).for_each(|job| add(job, 3, false, 0));
        add(6, 4, true, 2);
        add(7, 4, true, 1);
        add(8, 5, true, 1);
        let newcomer = place(9, 9);
        let mut dropped: Vec<u8> = std::iter::from_fn(|| jobs.drop_for(9, newcomer)).collect();
        dropped[1..3].sort_unstable();
        assert_eq!(dropped, [7, 4, 5, 1, 8, 6]);
        assert_eq!(jobs.0.len(), 2, "authors who are here keep a job");
        let kept = jobs.add(9, 6, place(6, 6));
        kept.is_author_absent = true;
        kept.has_results = true;
        assert_eq!(jobs.drop_for(9, newcomer), None, "the author will want the results");
    }

    /// Jobs that are being fetched, each with its author, the place of the author's node, and the
    /// number of seconds since the announcement.
    type Joining = Vec<(u8, AuthorPlace, u64)>;

    /// Removes the job whose files are given up for another one of `author`. The number of a job is
    /// that of its author. Returns this number. Something has arrived of the job 0.
    fn give_up_for(jobs: &mut Joining, author: u8, place: AuthorPlace) -> Option<u8> {
        // A node that has just started could otherwise not look back.
        let now = Instant::now() + Duration::from_secs(1_000);
        let announced = jobs.iter().map(|(author, place, _)| (*author, *place));
        let loads = loads_of(announced.chain([(author, place)]));
        let expected = jobs.iter().map(|(author, _, seconds)| Expected {
            job: JobId([*author; 32]),
            load: loads[&id(*author)],
            has_begun: *author == 0,
            since: now.checked_sub(Duration::from_secs(*seconds)).unwrap(),
        });
        let expected: Vec<Expected> = expected.collect();
        let given_up = to_give_up(&expected, loads[&id(author)], now)?.0[0];
        jobs.retain(|(author, ..)| *author != given_up);
        Some(given_up)
    }

    #[test]
    fn announcements_without_files_leave_room_to_every_other() {
        let nowhere = AuthorPlace::NOWHERE;
        let honest = place(1, 1);
        let mut jobs: Joining = (1..=JOBS).map(|job| (job, nowhere, 1)).collect();
        assert_eq!(give_up_for(&mut jobs, 100, nowhere), None, "each announcement has some time");
        assert!(give_up_for(&mut jobs, 101, honest).is_some());
        jobs.push((101, honest, 60));
        // The oldest one at the same place gives way, and not the job of somebody else.
        jobs[7].2 = TUNING.joining_for.as_secs();
        let oldest = jobs[7].0;
        assert_eq!(give_up_for(&mut jobs, 100, nowhere), Some(oldest));
    }

    #[test]
    fn a_job_that_arrives_slowly_gives_way_after_those_that_do_not_arrive() {
        let mut jobs: Joining = (0..JOBS).map(|job| (job, place(job, job), 10)).collect();
        jobs[0].2 = 900;
        for newcomer in JOBS..200 {
            assert!(give_up_for(&mut jobs, newcomer, place(newcomer, newcomer)).is_some());
            jobs.push((newcomer, place(newcomer, newcomer), 10));
        }
        assert_eq!(jobs[0].0, 0);
    }
}
