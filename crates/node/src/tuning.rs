//! Timers of a node. Each node could have its own. Times on which all nodes must agree are in
//! [`wire`](super::wire), and those of a job's state machine in [`coordinator_free::Tuning`].

use std::sync::LazyLock;
use std::time::Duration;

use essaim_base::timers;

/// Intervals and time limits of a node.
pub struct Tuning {
    // The event loop.
    /// Interval between announcements of a node's unfinished jobs and large blobs.
    pub announce_every: Duration,
    /// Interval between searches for workers on the DHT.
    pub find_workers_every: Duration,
    /// Interval between updates of the node's published status.
    pub report_every: Duration,
    /// The same interval while the node only runs the chunks of one job of another person.
    pub calm_report_every: Duration,
    /// Interval between writes of the workers' reputation and work to the disk. They are also
    /// written at the end of each job.
    pub record_every: Duration,
    /// Time after which a leaving node stops, even if some of its chunks are still running.
    pub leave_within: Duration,
    /// Minimum time after which an announcement is forwarded again. Peers repeat the announcement
    /// of an absent author at longer intervals.
    pub forward_again_after: Duration,
    /// Time after which a running chunk is reported as long-running.
    pub long_chunk: Duration,

    // Jobs of this node's user.
    /// Age of a new job at which a node with few connections searches the DHT for workers. A
    /// shorter job would only pay for the search.
    pub search_after: Duration,
    /// Time for which this node's user has had jobs when the node begins to keep the machine awake.
    /// That starts a process, which a shorter job would only pay for.
    pub awake_after: Duration,
    /// Age of a job of this node's user from which on its members are recorded. Shorter jobs are
    /// not worth it.
    pub record_members_after: Duration,
    /// Time limit for fetching a small output from a worker, with all attempts. Large outputs get
    /// more time: 1 s per [`SLOWEST`](essaim_net::SLOWEST) bytes.
    pub collected_within: Duration,
    /// Time limit for a peer's answer to a request to keep blobs.
    pub custody_within: Duration,
    /// Maximum time that a leaving author waits for peers to acknowledge the departure.
    pub farewell_within: Duration,
    /// Time without a new connection after which a survey expects no further peers.
    pub survey_quiet: Duration,
    /// Time without a new connection that ends a survey before the author's return, while a former
    /// member is missing. Its results are reported as lost afterwards.
    pub survey_quiet_before_return: Duration,
    /// Maximum time to wait for the announcement of a job.
    pub announced_within: Duration,
    /// Time to wait for later announcements of a job that was found. A running author announces
    /// each job to its connected peers every two seconds.
    pub announced_again_within: Duration,
    /// Maximum time to wait for the first confirmation that a job has ended.
    pub first_confirmation_within: Duration,
    /// Maximum time to wait for each further confirmation that a job has ended.
    pub next_confirmation_within: Duration,
    /// Duration of a node's ban from new jobs.
    pub distrusted_for: Duration,

    // Jobs of other people.
    /// Time without contact after which an author counts as absent.
    pub absent_after: Duration,
    /// Minimum time that a job is kept for an absent author, whatever the owner has set.
    pub least_kept: Duration,
    /// Age of a job's latest announcement from which on its author counts as absent. The clocks of
    /// two machines may differ by less.
    pub silent_after: Duration,
    /// Time after which a job of which nothing has arrived may give its place to another one.
    /// Within this time, the author's node can connect, and announce the job again.
    pub joining_for: Duration,
    /// Time after which a node tells an author that it is still preparing its work on a job. Most
    /// programs are compiled sooner.
    pub preparing_after: Duration,
    /// Time after which a node repeats an unchanged reason for not working on a job. The first
    /// notice may have been lost.
    pub repeat_notice_after: Duration,
    /// Pause after a failed attempt to save a job.
    pub save_again_after: Duration,

    // Lent cores.
    /// Interval between measurements of the machine's load and power supply, if only idle cores are
    /// lent. The number of cores follows within two measurements.
    pub measure_every: Duration,
    /// Interval between measurements if the load of other programs only affects messages. Each
    /// wakes an idle node up.
    pub measure_seldom_every: Duration,
    /// Time that other programs must be quiet before a node lends more cores.
    pub lend_more_after: Duration,
    /// Minimum interval between queries of the power supply. Some machines take long to answer.
    pub ask_power_every: Duration,

    // Programs and outputs.
    /// Time after which an unused compiled program is removed from the cache.
    pub program_kept_for: Duration,
    /// Pause between attempts to store an output while the disk is full.
    pub disk_pause: Duration,
    /// Maximum time that a chunk waits for disk space. Then the chunk fails, so that another member
    /// runs it.
    pub disk_patience: Duration,

    // Fetching of blobs.
    /// Pause after the first failed attempt to fetch a blob. The pause doubles after each further
    /// one.
    pub fetch_pause: Duration,
    /// Maximum pause between attempts to fetch a blob.
    pub longest_fetch_pause: Duration,
    /// Interval between checks for new nodes that may have a blob.
    pub refresh_holders_every: Duration,
    /// Maximum time after which a download proposes the exchange of a blob to the same nodes again.
    pub propose_again_after: Duration,
    /// Time after which a download fails if no new piece of the blob arrives. The download of a
    /// patient source goes on.
    pub download_patience: Duration,
    /// Time without a piece after which a download turns from the other holders of a blob to its author.
    pub holder_patience: Duration,
    /// Shortest interval between DHT queries for nodes that have a blob. A download
    /// queries the DHT if no piece arrives or too few holders are known. The interval doubles after
    /// each query.
    pub seek_holders_first: Duration,
    /// Longest interval between those queries.
    pub seek_holders_longest: Duration,
    /// Time without a new piece after which a download also uses nodes behind relays.
    pub relayed_after: Duration,
    /// Interval after which new peers are asked for blobs, too.
    pub ask_new_peers_every: Duration,
}

/// Timers with which all nodes run.
pub static TUNING: LazyLock<Tuning> = timers!(Tuning {
    announce_every: Duration::from_secs(2),
    find_workers_every: Duration::from_secs(15),
    report_every: Duration::from_millis(100),
    calm_report_every: Duration::from_secs(1),
    record_every: Duration::from_secs(30),
    leave_within: Duration::from_secs(10),
    forward_again_after: Duration::from_secs(3),
    long_chunk: Duration::from_secs(5),
    search_after: Duration::from_millis(100),
    awake_after: Duration::from_secs(5),
    record_members_after: Duration::from_secs(2),
    collected_within: Duration::from_secs(60),
    custody_within: Duration::from_secs(120),
    farewell_within: Duration::from_secs(5),
    survey_quiet: Duration::from_secs(1),
    survey_quiet_before_return: Duration::from_secs(4),
    announced_within: Duration::from_secs(20),
    announced_again_within: Duration::from_secs(3),
    first_confirmation_within: Duration::from_secs(5),
    next_confirmation_within: Duration::from_secs(1),
    distrusted_for: Duration::from_secs(30 * 24 * 3_600),
    absent_after: Duration::from_secs(6),
    least_kept: crate::wire::LEAST_KEPT,
    silent_after: Duration::from_secs(60),
    joining_for: Duration::from_secs(5),
    preparing_after: Duration::from_secs(1),
    repeat_notice_after: Duration::from_secs(30),
    save_again_after: Duration::from_secs(2),
    measure_every: Duration::from_millis(300),
    measure_seldom_every: Duration::from_secs(3),
    lend_more_after: Duration::from_secs(10),
    ask_power_every: Duration::from_secs(2),
    program_kept_for: Duration::from_secs(10),
    disk_pause: Duration::from_millis(500),
    disk_patience: Duration::from_secs(10),
    fetch_pause: Duration::from_millis(200),
    longest_fetch_pause: Duration::from_secs(5),
    refresh_holders_every: Duration::from_secs(1),
    propose_again_after: Duration::from_secs(60),
    download_patience: Duration::from_secs(60),
    holder_patience: Duration::from_secs(5),
    seek_holders_first: Duration::from_secs(3),
    seek_holders_longest: Duration::from_secs(60),
    relayed_after: Duration::from_secs(1),
    ask_new_peers_every: Duration::from_secs(1),
});
