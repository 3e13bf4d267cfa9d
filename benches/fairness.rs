//! Benchmark of fairness among authors whose jobs share a worker with two cores. Exits with status
//! 1 if a limit is exceeded.
//!
//! First, two authors submit equal jobs of several hours, and get CPU time for a minute: each must
//! get as much as the other. Prints their ratio, and draws `docs/pictures/fairness.svg`. Then, a
//! job of one minute runs alone, and beside a job of several hours that has begun a minute earlier:
//! that must take at most twice the time.
//!
//! `cargo bench --bench fairness`, or for other durations
//! `cargo bench --bench fairness -- --seconds 20`
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark panics where it fails")]

use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use essaim_test_support::{Process, Worker, World, guest, root, until};

const CORES: u16 = 2;
/// Number of chunks of a job that does not end during the benchmark. Each takes some tens of
/// milliseconds.
const LONG: u32 = 200_000;
/// Time for which both authors' jobs run before the measurement.
const WARM: Duration = Duration::from_secs(5);
/// Time for which the long job runs before the short one. Two jobs that have just begun look the
/// same, and share equally.
const EARLIER: Duration = Duration::from_secs(60);
/// Limits for the CPU time of one author, divided by that of the other.
const EQUAL: RangeInclusive<f64> = 0.9..=1.1;
/// Limit for the time of a job beside a long one, divided by its time alone.
const SLOWER: f64 = 2.0;

/// Time since the start of the measurement, and CPU time that each author has got, in seconds.
type Sample = (f64, [f64; 2]);

/// Job of one author. It is killed when dropped.
struct Job {
    run: Process,
    log: PathBuf,
}

impl Job {
    /// Starts a job with equal chunks. Each job has an author of its own.
    fn start(world: &World, worker: &Worker, name: &str, chunks: u32) -> Job {
        let log = world.dir.path().join(name);
        let mut run = world.alone("run");
        run.args(["--no-cache", "--cpus", "0", "--trust", "own", "--peer", &worker.address]);
        run.arg("--joblog").arg(&log).args(["--block", "1"]).arg(guest("slow"));
        run.arg(format!("0..{chunks}")).stdout(Stdio::null()).stderr(Stdio::null());
        Job { run: Process(run.spawn().unwrap()), log }
    }

    /// Returns the CPU time of all chunks whose results have arrived, in seconds, and their number.
    fn used(&self) -> (f64, u32) {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let seconds = log.lines().skip(1).filter_map(|line| line.split('\t').nth(3)?.parse().ok());
        seconds.fold((0.0, 0), |(sum, count), seconds: f64| (sum + seconds, count + 1))
    }

    fn has_results(&self) -> bool {
        self.used().1 > 0
    }
}

/// Starts a swarm with one worker. Killed authors leave jobs behind, so each measurement has a
/// worker of its own.
fn swarm() -> (World, Worker) {
    let world = World::new("fairness");
    let worker = Worker::with_cores(world.alone("join"), CORES);
    (world, worker)
}

/// Measures every second how much CPU time two authors with equal jobs have got. Also returns the
/// mean CPU time of a chunk.
fn compare(seconds: u32) -> (Vec<Sample>, f64) {
    let (world, worker) = swarm();
    let jobs = ["one", "other"].map(|name| Job::start(&world, &worker, name, LONG));
    until("both authors have results", || jobs.iter().all(Job::has_results));
    sleep(WARM);
    let used = || [0, 1].map(|author: usize| jobs[author].used());
    let began = Instant::now();
    let before = used();
    let mut samples = vec![(0.0, [0.0; 2])];
    for second in 1..=seconds {
        let next = began + Duration::from_secs(second.into());
        sleep(next.saturating_duration_since(Instant::now()));
        let now = used();
        let got = [0, 1].map(|author: usize| now[author].0 - before[author].0);
        samples.push((began.elapsed().as_secs_f64(), got));
    }
    let (sum, count) = used().iter().fold((0.0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
    (samples, sum / f64::from(count))
}

/// Returns the wall-clock time of a job in seconds. With `is_contended`, another author has a long
/// job.
fn time(chunks: u32, is_contended: bool) -> f64 {
    let (world, worker) = swarm();
    let long = is_contended.then(|| Job::start(&world, &worker, "long", LONG));
    if let Some(long) = &long {
        until("the long job has results", || long.has_results());
        sleep(EARLIER);
    }
    let began = Instant::now();
    let mut short = Job::start(&world, &worker, "short", chunks);
    assert!(short.run.wait().unwrap().success());
    began.elapsed().as_secs_f64()
}

fn main() -> ExitCode {
    let seconds = std::env::args().skip_while(|word| word != "--seconds").nth(1);
    let seconds: u32 = seconds.map_or(60, |text| text.parse().unwrap());

    let (samples, chunk) = compare(seconds);
    let (_, [one, other]) = samples[samples.len() - 1];
    let ratio = one / other;
    println!("two equal jobs: {one:.1} s and {other:.1} s of CPU time, ratio {ratio:.2}");
    std::fs::write(root().join("docs/pictures/fairness.svg"), draw(&samples)).unwrap();
    println!("drawn: docs/pictures/fairness.svg");

    let chunks = (f64::from(seconds) * f64::from(CORES) / chunk) as u32;
    let [alone, beside] = [false, true].map(|is_contended| time(chunks, is_contended));
    let slower = beside / alone;
    println!("a short job: {alone:.1} s alone, {beside:.1} s beside a long one, ratio {slower:.2}");

    if EQUAL.contains(&ratio) && slower <= SLOWER {
        return ExitCode::SUCCESS;
    }
    println!("not fair: the first ratio must be in {EQUAL:?}, and the second at most {SLOWER}");
    ExitCode::FAILURE
}

/// Draws an SVG chart of the CPU time that each author has got. The horizontal axis is the time.
fn draw(samples: &[Sample]) -> String {
    let left = 64.0;
    let top = 40.0;
    let width = 620.0;
    let height = 260.0;
    let (last, got) = samples[samples.len() - 1];
    let most = got[0].max(got[1]) * 1.1;
    let x = |seconds: f64| left + width * seconds / last;
    let y = |seconds: f64| top + height - height * seconds / most;
    let mut svg = String::from(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 720 380\" width=\"720\" height=\"380\" role=\"img\">\n\
         <title>CPU time of two authors with equal jobs</title>\n\
         <style>text{font:13px sans-serif;fill:#222}.grid{stroke:#ccc}@media(prefers-color-scheme:dark)\
         {text{fill:#ddd}.grid{stroke:#444}}</style>\n\
         <text x=\"374\" y=\"20\" text-anchor=\"middle\" font-weight=\"bold\">CPU time on one machine with two cores, in seconds</text>\n",
    );
    for part in 0..=5 {
        let [time, used] = [last, most].map(|whole| whole * f64::from(part) / 5.0);
        let across = x(time);
        let up = y(used);
        let _ = writeln!(
            svg,
            "<path class=\"grid\" d=\"M{left} {up:.1}h{width}\"/><text x=\"58\" y=\"{:.1}\" text-anchor=\"end\">{used:.0}</text>\
             <text x=\"{across:.1}\" y=\"318\" text-anchor=\"middle\">{time:.0}</text>",
            up + 4.0
        );
    }
    svg.push_str("<text x=\"374\" y=\"338\" text-anchor=\"middle\">seconds</text>\n");
    for (author, (name, colour)) in
        [("one author", "#2b83ba"), ("another author", "#e0600f")].into_iter().enumerate()
    {
        let point = |(time, got): &Sample| format!("{:.1},{:.1}", x(*time), y(got[author]));
        let points: Vec<String> = samples.iter().map(point).collect();
        let points = points.join(" ");
        let at = 70 + 130 * author;
        let _ = writeln!(
            svg,
            "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\" points=\"{points}\"/>\
             <rect x=\"{at}\" y=\"354\" width=\"12\" height=\"12\" fill=\"{colour}\"/><text x=\"{}\" y=\"365\">{name}</text>",
            at + 18
        );
    }
    svg.push_str("</svg>\n");
    svg
}
