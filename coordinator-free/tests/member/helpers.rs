//! Tests of a member whose node has helpers, such as browsers, and withholds their results.

use coordinator_free::helpers::{Action, Dispatch, Helper, Roster, Situation};
use coordinator_free::{Input, Member, Message, Output};
use essaim_jobs::{ChunkIndex, ChunkSet, Trust};

use super::support::{CHUNKS, MS, drain, idle, node, record, results, right, say};
use super::verification::{checking, collected, finish, own_runs, take};

fn tell(member: &mut Member, input: Input) -> Vec<Output> {
    member.handle(MS, input);
    drain(member)
}

#[test]
fn a_withheld_result_makes_room_and_counts_only_when_it_is_finished() {
    let mut author = checking(Trust::Own, 1, 0, CHUNKS);
    let given = own_runs(&tell(&mut author, Input::Helpers(1)));
    assert_eq!((given.len(), author.load().threads, author.own_threads()), (2, 1, 0));
    let outputs = tell(&mut author, Input::Withheld(given[0]));
    assert_eq!((own_runs(&outputs), collected(&outputs)), (vec![ChunkIndex(2)], Vec::new()));
    assert!(author.view().checks.held == 1 && author.held().contains(given[0]));
    let outputs = finish(&mut author, 300 * MS, given[0], right(given[0]));
    assert_eq!((collected(&outputs).len(), author.view().checks.held), (1, 0));
    tell(&mut author, Input::Withheld(given[1]));
    let stops = |output: &Output| matches!(output, Output::Stop(it) if it.contains(&given[1]));
    assert!(tell(&mut author, Input::Cancel).iter().any(stops));
}

#[test]
fn a_check_of_another_member_is_marked_for_the_nodes_own_cores() {
    let mut author = checking(Trust::Audit, 1, 1, CHUNKS);
    let own = own_runs(&drain(&mut author));
    let chunks = take(&mut author, 1, 5);
    let mut outputs = say(&mut author, MS, 1, results(1, &chunks, right));
    outputs.extend(tell(&mut author, Input::Helpers(8)));
    let first = chunks.first().unwrap();
    assert!(own_runs(&outputs).contains(&first) && author.is_deciding(first));
    assert!(!author.is_deciding(own[0]));
    assert!(take(&mut author, 2, 5).iter().all(|leased| author.is_deciding(leased)));
}

#[test]
fn helpers_get_only_what_the_node_could_run_before_the_other_members_end() {
    let mut author = checking(Trust::Audit, 1, 1, CHUNKS);
    assert_eq!(author.room_for_helpers(), u64::MAX);
    for number in 1..=5 {
        let load = record(number, 1, ChunkSet::new(), ChunkSet::new(), idle(2));
        author.handle(MS, Input::Up(node(number)));
        say(&mut author, MS, number, Message::Record(load));
    }
    assert_eq!(author.room_for_helpers(), 5, "a tenth of the chunks, two per core");
}

#[test]
fn a_node_that_stands_still_leaves_its_withheld_chunks_to_others() {
    let mut author = checking(Trust::Own, 1, 1, 2);
    drain(&mut author);
    tell(&mut author, Input::Withheld(ChunkIndex(1)));
    let stops = |output: &Output| matches!(output, Output::Stop(it) if *it == [ChunkIndex(1)]);
    assert!(tell(&mut author, Input::Threads(0)).iter().any(stops));
    assert!(take(&mut author, 1, 5).contains(ChunkIndex(1)));
}

/// Four helpers with one core each.
struct Four;

impl Roster for Four {
    fn numbers(&self) -> impl Iterator<Item = u32> {
        0..4
    }

    fn helper(&self, number: u32) -> Option<Helper> {
        Some(Helper { connection: Some(number.into()), cores: 1, ..Helper::default() })
    }

    fn has_room(&self, _number: u32) -> bool {
        true
    }
}

/// Gives `chunks` short chunks to a node with one core and four helpers. Returns the numbers of chunks at the node and at
/// each helper.
fn shares(chunks: u32) -> (usize, Vec<usize>) {
    let author = checking(Trust::Own, 1, 1, CHUNKS);
    let situation = Situation { now: MS, may_check: true, has_all_inputs: false };
    let mut dispatch = Dispatch::<(), ()>::new([0; 32]);
    let first = ChunkIndex(chunks);
    dispatch.add(&author, first, (), false);
    dispatch.advance(&author, situation, &Four);
    dispatch.on_finished(first, &right(first), 2 * MS, &Four);
    assert!((0..4).all(|helper| dispatch.on_offer_answered(helper, None)));
    dispatch.actions.clear();
    (0..chunks).for_each(|chunk| dispatch.add(&author, ChunkIndex(chunk), (), false));
    dispatch.advance(&author, situation, &Four);
    let here = dispatch.actions.iter().filter(|action| matches!(action, Action::Run(..)));
    (here.count(), dispatch.parts().values().map(|part| part.queue.len()).collect())
}

#[test]
fn no_core_gets_chunks_in_advance_while_another_one_has_fewer() {
    assert_eq!(shares(1), (1, vec![0; 4]));
    assert_eq!(shares(5), (1, vec![1; 4]));
    assert_eq!(shares(10), (2, vec![2; 4]));
}
