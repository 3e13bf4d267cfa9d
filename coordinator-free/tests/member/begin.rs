//! Test that members receive work at once when a job begins, in simulated time.

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator_free::{Config, Input, Member, Output, Tuning};
use essaim_jobs::NodeId;

use crate::support::{config, drain, node, requested};

/// Simulated latency of a message.
const WAY: Duration = Duration::from_millis(1);

/// Returns the member of the job that runs on node `number`. Node 0 is the author's, which lends
/// nothing; all others lend one thread.
fn member(number: u8, now: Duration) -> Member {
    Member::new(config(number, u16::from(number > 0), 400), now)
}

/// Returns the time at which each of `workers` is first given a chunk to run. The workers join at
/// these times, and no chunk ends before `until`.
fn begin(workers: &[Duration], until: Duration) -> Vec<Option<Duration>> {
    let nodes: Vec<NodeId> = (0..=workers.len() as u8).map(node).collect();
    let mut members: Vec<Option<Member>> = vec![Some(member(0, Duration::ZERO))];
    members.resize_with(nodes.len(), || None);
    let mut begun = vec![None; workers.len()];
    let mut under_way: BTreeMap<(Duration, u64), (usize, Input)> = BTreeMap::new();
    let mut now = Duration::ZERO;
    let mut sent = 0;
    while now <= until {
        for (at, comes) in workers.iter().enumerate().filter(|(_, comes)| **comes == now) {
            members[at + 1] = Some(member(at as u8 + 1, *comes));
        }
        while let Some(entry) = under_way.first_entry().filter(|entry| entry.key().0 <= now) {
            let (to, input) = entry.remove();
            members[to].as_mut().unwrap().handle(now, input);
        }
        for at in 0..members.len() {
            let Some(member) = &mut members[at] else { continue };
            if member.deadline().is_some_and(|due| due <= now) {
                member.tick(now);
            }
            while let Some(output) = member.poll() {
                match output {
                    Output::Send { to, message } => {
                        let to = nodes.iter().position(|node| *node == to).unwrap();
                        sent += 1;
                        under_way.insert(
                            (now + WAY, sent),
                            (to, Input::Message { from: nodes[at], message }),
                        );
                    }
                    Output::Run(chunks) => {
                        begun[at - 1].get_or_insert(now);
                        for chunk in chunks.into_iter().take(1) {
                            sent += 1;
                            under_way.insert((now + WAY, sent), (at, Input::Started { chunk }));
                        }
                    }
                    _ => {}
                }
            }
        }
        now += Duration::from_micros(100);
    }
    begun
}

#[test]
fn two_that_join_at_the_same_time_have_work_at_once() {
    // The author answers the first one before it knows the second, and the second before the first
    // holds anything.
    for apart in [0, 100, 500, 1_000, 2_000, 3_000, 5_000, 20_000] {
        let begun = begin(&[Duration::ZERO, Duration::from_micros(apart)], Duration::from_secs(2));
        let latest =
            begun.iter().max().unwrap().filter(|_| begun.iter().all(Option::is_some)).unwrap();
        assert!(latest < Duration::from_millis(100), "{apart} µs apart: {begun:?}");
    }
}

#[test]
fn many_that_join_at_the_same_time_have_work_at_once() {
    let workers: Vec<Duration> = (0..12).map(|nth| Duration::from_micros(nth * 300)).collect();
    let begun = begin(&workers, Duration::from_secs(2));
    assert!(
        begun.iter().all(|at| at.is_some_and(|at| at < Duration::from_millis(200))),
        "{begun:?}"
    );
}

#[test]
fn a_needed_member_asks_for_chunks_before_it_has_heard_from_the_author() {
    let tuning = Tuning { is_needed: true, ..Tuning::default() };
    let mut newcomer = Member::new(Config { tuning, ..config(1, 1, 400) }, Duration::ZERO);
    newcomer.handle(Duration::ZERO, Input::Up(node(0)));
    let outputs = drain(&mut newcomer);
    assert!(requested(&outputs).is_some(), "{outputs:?}");
}
