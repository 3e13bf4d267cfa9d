use super::*;

const JOBS: [JobId; 2] = [JobId([1; 32]), JobId([2; 32])];
const A: NodeId = NodeId([1; 32]);
const B: NodeId = NodeId([2; 32]);
const NOW: Duration = Duration::ZERO;

/// Placer, with the leases that its jobs would keep. The steps belong to the two jobs in turn.
struct Bench {
    placer: Placer,
    seatings: Seatings,
    crowded: Vec<u32>,
}

fn id(step: u32) -> StepId {
    StepId { job: JOBS[step as usize % 2], chunk: ChunkIndex(step) }
}

fn held(by: &[(NodeId, u64)]) -> Inputs {
    Inputs {
        bytes: by.iter().map(|(_, bytes)| bytes).sum(),
        held: by.iter().copied().collect(),
        only: None,
    }
}

impl Bench {
    fn new(members: &[(NodeId, u16)], steps: &[&[(NodeId, u64)]]) -> Bench {
        let seat = |(node, threads): &(NodeId, u16)| {
            (*node, Seat { threads: *threads, ..Seat::default() })
        };
        let seating = Seating { seats: members.iter().map(seat).collect(), ..Seating::default() };
        let mut placer = Placer::default();
        (0..).zip(steps).for_each(|(step, by)| placer.add(id(step), held(by), NOW));
        Bench {
            placer,
            seatings: JOBS.map(|job| (job, seating.clone())).into(),
            crowded: Vec::new(),
        }
    }

    fn job(&mut self, step: u32) -> &mut Seating {
        self.seatings.get_mut(&id(step).job).unwrap()
    }

    fn end_leases(&mut self, step: u32) {
        self.job(step).seats.values_mut().for_each(|seat| seat.runs.discard(ChunkIndex(step)));
    }

    fn lease(&mut self, step: u32, node: NodeId) {
        self.job(step).seats.get_mut(&node).unwrap().runs.add(ChunkIndex(step));
    }

    fn answer(&mut self, step: u32) {
        self.end_leases(step);
        self.job(step).answered.add(ChunkIndex(step));
    }

    /// Places the steps. Returns those that are sent, each with its node, and with true if it is queued there.
    fn sent(&mut self, now: Duration) -> Vec<(u32, NodeId, bool)> {
        let mut sent = Vec::new();
        for (_, input) in self.placer.place(&self.seatings, now) {
            match input {
                Input::Place { chunk: ChunkIndex(step), node } => {
                    self.end_leases(step);
                    self.lease(step, node);
                    sent.push((step, node, !self.placer.has_thread(id(step), &node)));
                }
                Input::Crowded(chunk) => self.crowded.push(chunk.0),
                other => panic!("{other:?}"),
            }
        }
        sent
    }

    /// Places the steps, and returns those that go to free threads.
    fn begun(&mut self, now: Duration) -> Vec<(u32, NodeId)> {
        let sent = self.sent(now).into_iter();
        sent.filter(|(.., is_queued)| !is_queued).map(|(step, node, _)| (step, node)).collect()
    }
}

#[test]
fn the_steps_of_all_jobs_together_fill_each_machine_once() {
    let mut bench = Bench::new(&[(A, 1), (B, 2)], &[&[][..]; 5]);
    assert_eq!(bench.begun(NOW), [(0, B), (1, A), (2, B)]);
    assert_eq!(bench.sent(NOW), []);
    assert!(!bench.placer.has_thread(id(3), &B));
    bench.answer(0);
    assert_eq!(bench.sent(NOW), []);
    assert!(bench.placer.has_thread(id(3), &B));
}

#[test]
fn a_step_with_all_cores_of_a_machine_runs_there_alone() {
    let mut bench = Bench::new(&[(A, 4)], &[&[], &[]]);
    bench.job(0).seats.get_mut(&A).unwrap().threads = 1;
    assert_eq!(bench.begun(NOW), [(0, A)]);
}

#[test]
fn a_step_goes_to_its_inputs_and_waits_for_them_as_long_as_sending_would_take() {
    let heavy = &[(A, 200_000_000)][..];
    let with = |steps| Bench::new(&[(A, 1), (B, 1)], steps);
    assert_eq!(with(&[&[(B, 5)], &[(A, 9)]]).begun(NOW), [(0, B), (1, A)]);
    let two = [heavy; 2];
    let mut bench = with(&two);
    assert_eq!(bench.begun(NOW), [(0, A)]);
    assert_eq!(bench.begun(Duration::from_millis(1_899)), []);
    assert_eq!(bench.begun(Duration::from_secs(2)), [(1, B)]);
    let three = [heavy; 3];
    assert_eq!(with(&three).begun(NOW), [(0, A), (2, B)], "only one waits per thread");
}

#[test]
fn an_old_step_is_not_passed_over_for_ever_by_those_whose_inputs_are_here() {
    for (arrival, first) in [(Duration::from_millis(100), 2), (Duration::from_secs(1), 1)] {
        let mut bench = Bench::new(&[(A, 1), (B, 1)], &[&[(B, 1)]]);
        bench.sent(NOW);
        bench.placer.add(id(1), held(&[(B, 1_000_000)]), NOW);
        bench.placer.add(id(2), held(&[(A, 1_000_000)]), arrival);
        assert_eq!(bench.begun(Duration::from_secs(60)), [(first, A)]);
    }
}

#[test]
fn one_step_is_queued_behind_a_running_one_and_a_free_member_takes_it_over_last() {
    let far = &[(NodeId([9; 32]), 1_000)][..];
    let mut bench = Bench::new(&[(A, 1), (B, 1)], &[far; 4]);
    assert_eq!(bench.sent(NOW), [(0, B, false), (1, A, false)]);
    bench.placer.on_start(id(0), B);
    assert_eq!(bench.sent(NOW), [], "the inputs for A have the line");
    bench.answer(1);
    assert_eq!(bench.sent(NOW), [(2, A, false)]);
    bench.placer.on_start(id(2), A);
    assert_eq!(bench.sent(NOW), [(3, B, true)]);
    bench.placer.add(id(4), Inputs::default(), Duration::from_secs(1));
    bench.answer(2);
    assert_eq!(bench.begun(QUEUED), [(4, A)]);
    bench.answer(4);
    assert_eq!(bench.begun(NOW), [], "it may just have begun");
    assert_eq!(bench.begun(QUEUED), [(3, A)]);
}

#[test]
fn a_step_whose_lease_has_ended_goes_before_younger_ones_unless_its_member_is_back_with_it() {
    for is_back in [false, true] {
        let mut bench = Bench::new(&[(A, 1), (B, 1)], &[&[][..]; 2]);
        assert_eq!(bench.begun(NOW), [(0, B), (1, A)]);
        bench.placer.add(id(2), Inputs::default(), NOW);
        bench.end_leases(0);
        if is_back {
            bench.lease(0, B);
        }
        assert_eq!(bench.begun(NOW), if is_back { vec![] } else { vec![(0, B)] });
    }
}

#[test]
fn a_step_avoids_the_members_at_which_it_has_failed_and_those_that_leave() {
    let mut bench = Bench::new(&[(A, 1), (B, 1)], &[&[(B, 9)], &[(B, 9)]]);
    bench.job(0).seats.get_mut(&B).unwrap().barred.add(ChunkIndex(0));
    bench.job(1).seats.get_mut(&B).unwrap().is_leaving = true;
    assert_eq!(bench.begun(NOW), [(0, A)]);
}

#[test]
fn a_step_that_has_lacked_room_beside_another_waits_for_a_whole_machine() {
    let mut bench = Bench::new(&[(A, 2)], &[&[]]);
    bench.sent(NOW);
    assert_eq!(bench.crowded, [0; 0]);
    bench.placer.add(id(1), Inputs::default(), NOW);
    bench.sent(NOW);
    assert_eq!(bench.crowded, [0, 1]);
    bench.end_leases(0);
    bench.job(0).alone.add(ChunkIndex(0));
    assert_eq!(bench.sent(NOW), []);
    bench.answer(1);
    assert_eq!(bench.sent(NOW), [(0, A, false)]);
}

#[test]
fn a_step_whose_input_is_not_home_runs_only_where_that_was_made() {
    let mut bench = Bench::new(&[(A, 1), (B, 1)], &[&[(A, 9)]]);
    assert_eq!(bench.sent(NOW), [(0, A, false)]);
    bench.placer.add(id(1), Inputs { only: Some(vec![A]), ..held(&[(A, 9)]) }, NOW);
    let later = Duration::from_secs(60);
    assert!(bench.sent(later).iter().all(|(_, node, _)| *node == A));
    assert_eq!(bench.sent(2 * later), []);
    bench.placer.set_inputs(id(1), held(&[(A, 9)]));
    assert_eq!(bench.sent(3 * later), [(1, B, false)]);
}
