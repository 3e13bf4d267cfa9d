//! Messages shown by `essaim explain`: why a job is waiting or has failed, and what to do.

use std::time::Duration;

use essaim_jobs::NodeId;
use essaim_node::{Cause, Finding, Worker};

use crate::format::{self, coarse_duration, count, size};
use crate::jobs::remedy;
use crate::peer_label::label_of;

/// Maximum number of peers named in an explanation.
const NAMED_PEERS: usize = 4;

/// Describes in one sentence why a job is waiting or has failed.
pub fn sentence(found: &Finding) -> String {
    let who = peers(found);
    let chunk = chunk(found);
    let number = found.number.unwrap_or(0);
    let place = format!("on {who}");
    let since = found.seconds.map_or_else(String::new, |seconds| format!(" for {}", time(seconds)));
    let errors = if found.words.is_some() { "; its standard error ends with" } else { "" };
    let is_tabs = |peer: &String| NodeId::parse(peer).map(Worker::from) == Some(Worker::Tabs);
    let mut text = match found.cause {
        Cause::LimitReached if found.is_of_fold() => {
            format!("folding the outputs failed: `reduce` reached its limit of {}", limit(found))
        }
        _ if found.is_of_fold() => "folding the outputs failed".to_owned(),
        Cause::NoPeers if number == 0 => {
            "no other machine is connected, and this one lends no cores".to_owned()
        }
        Cause::NoPeers => {
            format!(
                "{} connected, but none lends cores to this job",
                count(number, "other machine")
            )
        }
        Cause::Preparing if found.words.is_some() => format!("{who} is getting ready{since}"),
        Cause::Preparing => {
            format!(
                "{who} has started no chunk{since}; it may be fetching data, compiling, or busy with other jobs"
            )
        }
        Cause::Slowed => format!("other programs slow {who} down"),
        Cause::Paused => format!("{who} is paused by its owner"),
        Cause::OnBattery => format!("{who} is on battery power"),
        Cause::OutsideHours => format!("{who} lends its cores at other hours"),
        Cause::OthersUseIt => format!("other programs use the cores of {who}"),
        Cause::Busy => format!("{who} is busy with other jobs"),
        Cause::ProgramRefused => format!("{who} cannot compile the program"),
        Cause::DataMissing => format!("{who} cannot fetch the program or the data"),
        Cause::DiskFull if found.peers.is_empty() => match found.number {
            Some(free) => format!("the disk of this job's home is full: {} free", size(free)),
            None => "the disk of this job's home is full".to_owned(),
        },
        Cause::DiskFull => format!("the disk of {who} is full"),
        Cause::OtherVersion => format!("{who} runs another version of essaim"),
        Cause::Refuses if found.peers.iter().any(is_tabs) => {
            "volunteers do not take part in the job".to_owned()
        }
        Cause::Refuses => format!("{who} does not take part in the job"),
        Cause::ChunkFails if found.peers.is_empty() => format!("{chunk} failed"),
        Cause::ChunkFails => format!("{chunk} failed {place}"),
        Cause::LimitReached => format!("{chunk} reached its limit of {} {place}", limit(found)),
        Cause::PeerMemory => {
            format!("{chunk} needs more memory than {who} lends: {}", size(number))
        }
        Cause::WaitsForVerifier => {
            format!(
                "{chunk} was run by {who}; {number} machines must agree, and no other one is free"
            )
        }
        Cause::Disagreement => format!("no two of {who} agree on the output of {chunk}"),
        Cause::LongRunning if found.chunk.is_some() => {
            format!("{who} has been running {chunk}{since}")
        }
        Cause::LongRunning => {
            format!("{who} has finished none of its {}{since}", count(number, "chunk"))
        }
        Cause::Running => format!("{who} is running {chunk}"),
        Cause::Queued if found.peers.is_empty() => {
            format!("{chunk} is moving from one machine to another")
        }
        Cause::Queued => {
            format!("{chunk} is queued at {who}, which has {} to run", count(number, "chunk"))
        }
        Cause::HeldBack => {
            format!("{who} has run {chunk}; its result is held back until it is believed")
        }
        Cause::Collecting => format!("{who} has run {chunk}; its output is being sent"),
        Cause::GoesOn => format!("the job makes progress: {} at work", count(number, "machine")),
        Cause::Detached if found.number == Some(0) => {
            "all outputs are on this machine, but they have not been printed".to_owned()
        }
        Cause::Detached => format!("no process on this machine follows the job{since}"),
        Cause::Done if found.chunk.is_some() => format!("{chunk} is done{errors}"),
        Cause::Done => "the job is done".to_owned(),
        Cause::Cancelled => "the author cancelled the job".to_owned(),
        Cause::SomeFailed => {
            format!("the job is done, except for {} that failed", count(number, "chunk"))
        }
        Cause::NotFinished => format!("{chunk} was not finished when the job ended"),
    };
    if let Some(speed) = found.words.as_ref()
        && found.is_of_speed()
    {
        text += &format!("; {speed}");
    }
    if found.passed {
        text += "; it has succeeded on another machine since";
    } else if found.given_up {
        text += "; it is not tried again";
    }
    text
}

/// Returns a hint on how to fix a job that is waiting or has failed. The hint of the finding itself
/// precedes the general hint for its cause. `job` is the short identifier of the job.
pub fn hint(found: &Finding, job: &str) -> String {
    if let Some(hint) = &found.hint {
        return hint.clone();
    }
    let hint = match found.cause {
        Cause::NoPeers => {
            "run `essaim join` on another machine, in the same swarm (both with --public, or after \
             `essaim pair`), and name that machine here with --peer ADDR; with --cpus N, or after `essaim resume`, this machine works too; \
             `essaim doctor` checks this machine's network"
        }
        Cause::Preparing => {
            "wait: large data takes time to fetch; --upload on this machine may limit the rate"
        }
        Cause::Slowed => "wait, or add machines",
        Cause::Paused => "run `essaim resume` on that machine",
        Cause::OnBattery => {
            "connect that machine to power, or run `essaim join --on-battery` there"
        }
        Cause::OutsideHours => {
            "change --hours on that machine, or list other machines with `essaim peers`"
        }
        Cause::OthersUseIt => "wait, or run `essaim join --when always` on that machine",
        Cause::Busy => "wait, or list other machines with `essaim peers`",
        Cause::ProgramRefused => {
            "read the message of that machine; another one may be able to: `essaim peers` lists \
             them"
        }
        Cause::DataMissing => {
            "check that this machine can be reached from that one: `essaim doctor` checks this \
             machine"
        }
        Cause::DiskFull if found.peers.is_empty() => {
            &format!("free some disk space, then continue with `essaim attach {job}`")
        }
        Cause::DiskFull => {
            "free some disk space on that machine, or allow more with --disk SIZE there"
        }
        Cause::OtherVersion => "run the same version of essaim on all machines",
        Cause::Refuses => "ask the owner of that machine; `essaim status` there prints more",
        Cause::ChunkFails => "run the program alone on the input of this chunk",
        Cause::LimitReached => "make the chunks smaller (--block), or raise the limit",
        Cause::PeerMemory => {
            "lend more memory on that machine (--memory), or make the chunks smaller (--block)"
        }
        Cause::WaitsForVerifier => {
            "lend the cores of more machines with `essaim join`, or require less with --copies or --trust"
        }
        Cause::HeldBack => {
            "wait: other machines check some results of each one; if all machines are yours, use \
             --trust own"
        }
        Cause::Disagreement => {
            "make sure that the program depends only on its input; if it does, run the job again \
             on other machines"
        }
        Cause::LongRunning => {
            "wait: other machines take over slow chunks; if the program itself is slow, make the \
             chunks smaller (--block), or limit their time with --timeout"
        }
        Cause::Running | Cause::Queued | Cause::Collecting | Cause::GoesOn => {
            "wait, and run `essaim explain` again later"
        }
        Cause::Detached if found.number == Some(0) => {
            &format!("`essaim attach {job}` prints them, `essaim cancel {job}` deletes them")
        }
        Cause::Detached => &format!(
            "`essaim attach {job}` gets the remaining outputs, `essaim cancel {job}` ends the job"
        ),
        Cause::Done if found.chunk.is_some() => "nothing needs to be done",
        Cause::NotFinished => "the next line tells why the job ended",
        Cause::Done | Cause::Cancelled | Cause::SomeFailed => &remedy(found.cause, None),
    };
    hint.to_owned()
}

/// Lists the names of the peers involved in a job's problem. At most four names are listed, and
/// this machine is called `this machine`.
fn peers(found: &Finding) -> String {
    let name = |at: usize| found.names.get(at).map_or("", String::as_str);
    let label = |(at, peer): (usize, &String)| format!("machine {}", label_of(peer, name(at)));
    let mut names: Vec<String> = found.peers.iter().enumerate().map(label).collect();
    if found.here
        && let Some(first) = names.first_mut()
    {
        *first = "this machine".to_owned();
    }
    if names.len() > NAMED_PEERS {
        let others = names.split_off(NAMED_PEERS - 1).len();
        names.push(count(others as u64, "other"));
    }
    if names.is_empty() { "some machine".to_owned() } else { names.join(", ") }
}

fn chunk(found: &Finding) -> String {
    let name = |number| format::chunk(number, found.input.as_deref());
    found.chunk.map_or_else(|| "a chunk".to_owned(), name)
}

/// Formats the resource limit reached by a chunk, such as `64.0 MiB of memory`.
fn limit(found: &Finding) -> String {
    let number = found.number.unwrap_or(0);
    match found.limit.as_deref() {
        Some("time") => {
            format!("{} (--timeout)", format::exact_duration(Duration::from_millis(number)))
        }
        Some("fuel") => format!("{number} instructions (--fuel)"),
        Some("output") => format!("{} of output", size(number)),
        _ => format!("{} of memory", size(number)),
    }
}

/// Formats a number of seconds as a duration, rounded down to minutes or hours if it is long.
fn time(seconds: u64) -> String {
    let time = Duration::from_secs(seconds);
    if seconds < 60 { format::exact_duration(time) } else { coarse_duration(time) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_names_the_chunk_the_peer_and_the_number() {
        let at = |found: Finding| Finding {
            chunk: Some(7),
            peers: vec!["a1".repeat(32), "b2".repeat(32)],
            ..found
        };
        let found = at(Finding {
            limit: Some("memory".into()),
            number: Some(64 << 20),
            ..Finding::of(Cause::LimitReached)
        });
        assert_eq!(
            sentence(&found),
            "chunk 7 reached its limit of 64.0 MiB of memory on machine a1a1a1a1, machine b2b2b2b2"
        );
        let found =
            at(Finding { seconds: Some(12), here: true, ..Finding::of(Cause::LongRunning) });
        assert_eq!(
            sentence(&found),
            "this machine, machine b2b2b2b2 has been running chunk 7 for 12s"
        );
        let found = Finding {
            input: Some("0.25".into()),
            here: true,
            given_up: true,
            ..at(Finding::of(Cause::ChunkFails))
        };
        assert_eq!(
            sentence(&found),
            "chunk 7 (0.25) failed on this machine, machine b2b2b2b2; it is not tried again"
        );
        let found = Finding { passed: true, ..at(Finding::of(Cause::ChunkFails)) };
        assert_eq!(
            sentence(&found),
            "chunk 7 failed on machine a1a1a1a1, machine b2b2b2b2; it has succeeded on another machine \
             since"
        );
    }

    #[test]
    fn the_hint_of_a_finding_precedes_the_general_hint() {
        let own = Finding { hint: Some("feed the bees".into()), ..Finding::of(Cause::Paused) };
        assert_eq!(hint(&own, "01234567"), "feed the bees");
        assert!(hint(&Finding::of(Cause::Detached), "01234567").contains("attach 01234567"));
    }
}
