//! Tests of the open jobs of an author whose members are trusted.

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator_free::seats::{Turn, take_turns};
use coordinator_free::{Config, Input, Load, Member, Message, Output, Tuning, Whereabouts};
use essaim_jobs::{ChunkIndex, ChunkSet, FailureKind, FailureNote, Leaf};

use super::support::{MS, config, drain, idle, node, record, requested, results, right, say};
use super::verification::number_of;

/// Way in which a step reaches a member.
#[derive(Debug, PartialEq)]
enum Way {
    AtOnce,
    InAdvance,
}
use Way::{AtOnce, InAdvance};

fn open_job(number: u8, threads: u16) -> Member {
    let tuning = Tuning { duplicators: 0, ..Tuning::open() };
    Member::new(Config { tuning, bears: u32::MAX, ..config(number, threads, 99) }, Duration::ZERO)
}

/// Open jobs of one author. They are driven as a node does it.
struct Jobs {
    all: Vec<Member>,
    now: Duration,
    asks: u64,
    /// Requests for waiting steps, each with its job and its member.
    recalls: Vec<(usize, u8, u64)>,
}

impl Jobs {
    /// Opens a job per list of threads. The first number is that of the author's node, and the others are those of members.
    fn new(jobs: &[&[u16]]) -> Jobs {
        let open = |threads: &&[u16]| {
            let mut author = open_job(0, threads[0]);
            for (number, threads) in (0..).zip(*threads).skip(1) {
                let record = record(number, 1, ChunkSet::new(), ChunkSet::new(), idle(*threads));
                say(&mut author, MS, number, Message::Report(record));
            }
            author.handle(MS, Input::Turn(Turn::default()));
            author
        };
        Jobs { all: jobs.iter().map(open).collect(), now: MS, asks: 0, recalls: Vec::new() }
    }

    /// Passes an input to a job, and lets all take turns. Returns the job, the step, the node and the way of each step that is given.
    fn handle(&mut self, job: usize, input: Input) -> Vec<(usize, u32, u8, Way)> {
        self.all[job].handle(self.now, input);
        let mut seatings: BTreeMap<_, _> =
            self.all.iter().map(Member::seating).enumerate().collect();
        take_turns(&mut seatings, |job, turn| {
            self.all[job].handle(self.now, Input::Turn(turn));
            self.all[job].seating()
        });
        let mut given = Vec::new();
        for (job, author) in self.all.iter_mut().enumerate() {
            for output in drain(author) {
                let (to, message) = match output {
                    Output::Run(chunks) => {
                        given.extend(chunks.iter().map(|chunk| (job, chunk.0, 0, AtOnce)));
                        continue;
                    }
                    Output::Send { to, message } => (number_of(to), message),
                    _ => continue,
                };
                match message {
                    Message::Assign { ask: 0, chunks } => {
                        given.extend(chunks.iter().map(|chunk| (job, chunk.0, to, AtOnce)));
                    }
                    Message::Assign { ask, chunks } | Message::Grant { ask, chunks } => {
                        given.extend(chunks.iter().map(|chunk| (job, chunk.0, to, InAdvance)));
                        let message = Message::Taken { ask };
                        author.handle(self.now, Input::Message { from: node(to), message });
                    }
                    Message::Split { ask, .. } => self.recalls.push((job, to, ask)),
                    _ => {}
                }
            }
        }
        given
    }

    /// Appends a step of whose inputs the given nodes hold some bytes.
    fn append_at(
        &mut self,
        job: usize,
        held: &[(u8, u64)],
        is_confined: bool,
    ) -> Vec<(usize, u32, u8, Way)> {
        let chunk = ChunkIndex(self.all[job].chunk_count());
        let held = held.iter().map(|(number, bytes)| (node(*number), *bytes)).collect();
        self.all[job].handle(self.now, Input::Located(chunk, Whereabouts { held, is_confined }));
        self.handle(job, Input::Append(chunk))
    }

    fn append(&mut self, job: usize) -> Vec<(usize, u32, u8, Way)> {
        self.append_at(job, &[], false)
    }

    fn say(&mut self, job: usize, from: u8, message: Message) -> Vec<(usize, u32, u8, Way)> {
        self.handle(job, Input::Message { from: node(from), message })
    }

    fn answer(&mut self, job: usize, step: u32, from: u8) -> Vec<(usize, u32, u8, Way)> {
        self.say(job, from, results(from, &ChunkSet::of(ChunkIndex(step)), right))
    }

    /// Lets a member with one thread ask for a step while it runs `running` ones.
    fn ask(&mut self, job: usize, from: u8, running: u32) -> Vec<(usize, u32, u8, Way)> {
        self.asks += 1;
        let load = Load { running, ..idle(1) };
        self.say(job, from, Message::Split { ask: self.asks, taken: None, load })
    }

    /// Lets time pass without a message.
    fn wait_until(&mut self, millis: u32) -> Vec<(usize, u32, u8, Way)> {
        self.now = millis * MS;
        self.handle(0, Input::Up(node(1)))
    }
}

#[test]
fn a_step_goes_to_a_free_thread_without_a_request() {
    let mut jobs = Jobs::new(&[&[1, 2]]);
    assert_eq!(jobs.append(0), [(0, 0, 1, AtOnce)]);
    assert_eq!(jobs.append(0), [(0, 1, 0, AtOnce)]);
    assert_eq!(jobs.append(0), [(0, 2, 1, AtOnce)]);
    assert_eq!(jobs.append(0), []);
    assert_eq!(jobs.answer(0, 0, 1), [(0, 3, 1, AtOnce)]);
}

#[test]
fn the_steps_of_all_jobs_together_fill_each_machine_once() {
    let mut jobs = Jobs::new(&[&[0, 1, 2], &[0, 1, 2]]);
    let given: Vec<_> = [0, 1, 0, 1, 0].into_iter().flat_map(|job| jobs.append(job)).collect();
    assert_eq!(given, [(0, 0, 2, AtOnce), (1, 0, 1, AtOnce), (0, 1, 2, AtOnce)]);
    assert_eq!(jobs.answer(1, 0, 1), [(1, 1, 1, AtOnce)]);
}

#[test]
fn a_job_with_many_steps_leaves_free_threads_to_one_that_has_none() {
    let mut jobs = Jobs::new(&[&[0, 2], &[0, 2]]);
    assert_eq!((0..9).flat_map(|_| jobs.append(0)).count(), 2);
    assert_eq!(jobs.append(1), []);
    assert_eq!(jobs.answer(0, 0, 1), [(1, 0, 1, AtOnce)]);
}

#[test]
fn a_step_with_all_cores_of_a_machine_runs_there_alone() {
    let mut jobs = Jobs::new(&[&[0, 1], &[0, 4]]);
    assert_eq!(jobs.append(0), [(0, 0, 1, AtOnce)]);
    assert_eq!(jobs.append(1), []);
}

#[test]
fn a_step_goes_to_its_inputs_and_waits_for_them_as_long_as_sending_would_take() {
    let heavy = &[(1, 200_000_000)];
    for holder in [1, 2] {
        let mut jobs = Jobs::new(&[&[0, 1, 1]]);
        assert_eq!(jobs.append_at(0, &[(holder, 9)], false), [(0, 0, holder, AtOnce)]);
        assert_eq!(jobs.append_at(0, &[(holder, 9)], false), [(0, 1, 3 - holder, AtOnce)]);
    }
    let mut jobs = Jobs::new(&[&[0, 1, 1]]);
    assert_eq!(jobs.append_at(0, heavy, false), [(0, 0, 1, AtOnce)]);
    assert_eq!(jobs.append_at(0, heavy, false), []);
    assert_eq!(jobs.ask(0, 2, 0), []);
    assert_eq!(jobs.wait_until(1_900), []);
    assert_eq!(jobs.wait_until(2_100), [(0, 1, 2, AtOnce)]);
}

#[test]
fn a_step_whose_input_is_not_home_runs_only_where_that_was_made() {
    let mut jobs = Jobs::new(&[&[0, 1, 1]]);
    assert_eq!(jobs.append_at(0, &[(1, 9)], false), [(0, 0, 1, AtOnce)]);
    assert_eq!(jobs.append_at(0, &[(1, 9)], true), []);
    assert_eq!(jobs.ask(0, 2, 0), []);
    assert_eq!(jobs.wait_until(1_900), []);
    let arrived = Input::Located(ChunkIndex(1), Whereabouts::default());
    assert_eq!(jobs.handle(0, arrived), [(0, 1, 2, AtOnce)]);
}

#[test]
fn one_step_waits_behind_a_running_one_and_is_requested_back_for_a_free_member() {
    let mut jobs = Jobs::new(&[&[0, 1, 1]]);
    assert_eq!(jobs.append_at(0, &[(1, 9)], false), [(0, 0, 1, AtOnce)]);
    assert_eq!(jobs.append(0), [(0, 1, 2, AtOnce)]);
    assert_eq!([jobs.append(0), jobs.append(0)], [[], []]);
    assert_eq!(jobs.ask(0, 1, 1), [(0, 2, 1, InAdvance)]);
    assert_eq!(jobs.ask(0, 1, 1), []);
    assert_eq!(jobs.all[0].seating().seats[&node(1)].queued, ChunkSet::of(ChunkIndex(2)));
    assert_eq!(jobs.answer(0, 1, 2), [(0, 3, 2, AtOnce)]);
    jobs.wait_until(100);
    assert_eq!((jobs.answer(0, 3, 2), jobs.recalls.len()), (vec![], 0));
    jobs.wait_until(200);
    assert_eq!(jobs.ask(0, 2, 0), []);
    jobs.wait_until(300);
    let [(0, 1, ask)] = jobs.recalls[..] else { panic!("{:?}", jobs.recalls) };
    let returned = Message::Grant { ask, chunks: ChunkSet::of(ChunkIndex(2)) };
    assert_eq!(jobs.say(0, 1, returned), [(0, 2, 2, AtOnce)]);
}

#[test]
fn several_short_steps_wait_behind_a_running_one_unless_another_job_has_steps() {
    for (has_rival, expected) in [(false, 4), (true, 1)] {
        let mut jobs = Jobs::new(&[&[0, 1], &[0, 0]]);
        if has_rival {
            jobs.append(1);
        } else {
            jobs.all.pop();
        }
        assert_eq!((0..9).flat_map(|_| jobs.append(0)).count(), 1);
        let load = Load { running: 1, chunk_micros: 50_000, ..idle(1) };
        assert_eq!(jobs.say(0, 1, Message::Split { ask: 1, taken: None, load }).len(), expected);
    }
}

#[test]
fn a_member_asks_for_more_once_its_step_has_begun_and_returns_one_that_waits_behind_it() {
    let mut member = open_job(1, 1);
    let heartbeat = drain(&mut {
        let mut author = Jobs::new(&[&[0, 1]]).all.remove(0);
        author.tick(250 * MS);
        author
    });
    for output in heartbeat {
        if let Output::Send { message: message @ Message::Heartbeat(_), .. } = output {
            member.handle(MS, Input::Message { from: node(0), message });
        }
    }
    let ask = requested(&drain(&mut member)).expect("an idle member asks");
    say(&mut member, MS, 0, Message::Nothing { ask, load: idle(0) });
    let step = |number| ChunkSet::of(ChunkIndex(number));
    assert_eq!(
        requested(&say(&mut member, MS, 0, Message::Assign { ask: 0, chunks: step(0) })),
        None
    );
    // The mean time is short, and the step that runs is not.
    let results = vec![(ChunkIndex(0), right(ChunkIndex(0)))];
    member.handle(2 * MS, Input::Finished { results, cpu_micros: 90_000, wall_micros: 90_000 });
    let ask = requested(&drain(&mut member)).expect("it is idle again");
    say(&mut member, 3 * MS, 0, Message::Grant { ask, chunks: step(1) });
    member.handle(3 * MS, Input::Started { chunk: ChunkIndex(1) });
    member.tick(4 * MS);
    let ask = requested(&drain(&mut member)).expect("the step has begun");
    assert_eq!(
        requested(&say(&mut member, 5 * MS, 0, Message::Grant { ask, chunks: step(2) })),
        None
    );
    let slow = Load { chunk_micros: 9_000_000, ..idle(1) };
    let answer = say(&mut member, 900 * MS, 0, Message::Split { ask: 1, taken: None, load: slow });
    assert_eq!(super::support::granted(&answer), Some((1, step(2))));
}

#[test]
fn a_step_avoids_the_member_at_which_it_has_failed() {
    let mut jobs = Jobs::new(&[&[0, 1, 1]]);
    assert_eq!(jobs.append_at(0, &[(2, 900_000_000)], false), [(0, 0, 2, AtOnce)]);
    let failed = |_| Leaf::Failed(FailureNote::new(FailureKind::Worker, "no", ""));
    let failure = results(2, &ChunkSet::of(ChunkIndex(0)), failed);
    assert_eq!(jobs.say(0, 2, failure), [(0, 0, 1, AtOnce)]);
}

#[test]
fn a_step_that_has_lacked_room_beside_another_waits_for_a_whole_machine() {
    // The other step is of the same job, or of a second one.
    for (other, step) in [(0, 1), (1, 0)] {
        let mut jobs = Jobs::new(&[&[0, 2], &[0, 2]]);
        assert_eq!(jobs.append(0), [(0, 0, 1, AtOnce)]);
        assert_eq!(jobs.append(other), [(other, step, 1, AtOnce)]);
        let full = |_| Leaf::Failed(FailureNote::new(FailureKind::DiskFull, "no room", ""));
        assert_eq!(jobs.say(0, 1, results(1, &ChunkSet::of(ChunkIndex(0)), full)), []);
        assert_eq!(jobs.answer(other, step, 1), [(0, 0, 1, AtOnce)]);
        assert_eq!([jobs.append(other), jobs.ask(other, 1, 1)], [[], []]);
    }
}

#[test]
fn an_author_that_leaves_its_steps_to_others_runs_none() {
    let mut jobs = Jobs::new(&[&[4, 1]]);
    jobs.all[0].leave_to_others();
    assert_eq!([jobs.append(0), jobs.append(0)], [vec![(0, 0, 1, AtOnce)], vec![]]);
    assert_eq!(jobs.handle(0, Input::Threads(8)), []);
}
