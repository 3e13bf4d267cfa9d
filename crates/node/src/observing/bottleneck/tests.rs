#![allow(clippy::unwrap_used, reason = "a test may fail")]

use coordinator_free::message::Load;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Ten seconds of a job on this node and eight peers, each with one core. A chunk takes a second.
struct Job {
    /// Number of chunks that each peer has finished.
    each: u32,
    /// Number of seconds for which the peers have chunks.
    supplied: u32,
    megabytes_per_second: f64,
    is_congested: bool,
    is_upload_full: bool,
    chunks: u32,
    /// Number of chunks that each peer reports as running.
    running: u32,
    /// True if the peers have not heard of the job.
    is_withheld: bool,
    /// Number of chunks that this node has run, and the CPU time of each in milliseconds.
    here: (u32, u32),
}

const JOB: Job = Job {
    each: 10,
    supplied: 10,
    megabytes_per_second: 0.0,
    is_congested: false,
    is_upload_full: false,
    chunks: 1_000,
    running: 0,
    is_withheld: false,
    here: (10, 1_000),
};

impl Job {
    fn line(&self, seconds: u32) -> Option<String> {
        let mut usage = Usage::default();
        let mut work = WorkDone::default();
        usage.uninvited = if self.is_withheld { 8 } else { 0 };
        let bytes = |second| (f64::from(second) * self.megabytes_per_second * 1e6) as u64;
        for second in 0..=seconds {
            let member = |number| MemberView {
                node: NodeId([number; 32]),
                load: Load {
                    threads: 1,
                    chunk_micros: 1_000_000,
                    running: self.running,
                    ..Load::default()
                },
                held: u64::from(second <= self.supplied),
                done: 0,
                alive: true,
                silent: Duration::ZERO,
                behind: second * SECOND,
            };
            let members: Vec<MemberView> = (0..=8 - usage.uninvited as u8).map(member).collect();
            usage.sample(
                second * SECOND,
                &members,
                bytes(second),
                self.is_congested,
                self.is_upload_full,
            );
        }
        usage.downloaded = bytes(seconds);
        for number in 0..=8 {
            let chunks = if number == 0 { self.here.0 } else { self.each };
            (0..chunks).for_each(|_| work.add(NodeId([number; 32]), SECOND));
        }
        work.measure(self.here.0, self.here.0 * self.here.1 * SECOND / 1_000);
        usage.bottleneck(&work, self.chunks, 0, 1).map(|it| it.to_string())
    }
}

#[test]
fn the_line_names_the_limit_and_the_gain() {
    let slow = Job { each: 1, megabytes_per_second: 2.4, ..JOB };
    let cores = "the cores limit this job: more machines would help";
    let idle = "other machines are often idle: the job is short, or its chunks are tiny or uneven";
    let line = |name, peers| {
        format!("{name} (2.4 MB/s) limits this job: {peers} of 8 other machines can help")
    };
    let gain =
        |limit: &str, times| format!("{limit}; about {times} times as fast as this machine alone");
    for (job, expected) in [
        (JOB, gain(cores, "9.0")),
        (Job { each: 9, ..slow }, gain(cores, "8.2")),
        (Job { ..slow }, gain(&line("the upload", 1), "1.8")),
        (Job { each: 0, ..slow }, line("the upload", 0)),
        (Job { is_congested: true, each: 3, ..slow }, gain(&line("fetching outputs", 2), "3.4")),
        (
            Job { chunks: 5, each: 0, ..JOB },
            "this job has fewer chunks than there are cores".into(),
        ),
        (
            Job { chunks: 8, supplied: 0, each: 0, ..JOB },
            "this job has fewer chunks than there are cores".into(),
        ),
        (Job { supplied: 2, ..slow }, gain(idle, "1.8")),
        (
            Job { supplied: 0, each: 0, is_upload_full: true, ..JOB },
            "the upload limits this job: 0 of 8 other machines can help".into(),
        ),
    ] {
        assert_eq!(job.line(10), Some(expected));
    }
}

#[test]
fn the_upload_limits_a_job_that_is_withheld_from_its_peers() {
    let job = Job { each: 0, is_withheld: true, is_upload_full: true, ..JOB };
    assert_eq!(job.line(10).unwrap(), "the upload limits this job: 0 of 8 other machines can help");
    assert_eq!(Job { is_upload_full: false, ..job }.line(10), None);
}

#[test]
fn the_speed_of_this_machine_alone_is_not_guessed() {
    let line = |here| Job { here, ..JOB }.line(10).unwrap();
    // Other programs use the core, the chunks mostly wait, or this machine runs none.
    for here in [(2, 1_000), (10, 30), (0, 0)] {
        assert_eq!(line(here), "the cores limit this job: more machines would help");
    }
    assert!(line((80, 110)).ends_with("about 2.0 times as fast as this machine alone"));
}

#[test]
fn nothing_is_said_of_a_young_job() {
    assert_eq!(JOB.line(1), None);
}

#[test]
fn chunks_that_still_run_keep_their_peers_busy() {
    let line = Job { each: 0, running: 1, megabytes_per_second: 2.4, ..JOB }.line(10).unwrap();
    assert!(line.starts_with("the cores limit"), "{line}");
}
