//! Tests of what workers keep for an absent author: it survives their restart, and the author can
//! ask how far it is.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use essaim_test_support::{
    PATIENCE, Ran, Worker, World, guest, process, run, spawn, submitted, tell, until_every,
    wait_for,
};

const CHUNKS: u64 = 8;

/// Waits for a condition that starts commands, which are too costly to repeat at once.
#[track_caller]
fn until(what: &str, condition: impl FnMut() -> bool) {
    until_every(Duration::from_millis(250), PATIENCE, what, condition);
}

/// Returns the inputs of a job. The odd ones are too long for a message, and so are their outputs.
fn values() -> Vec<String> {
    (0..CHUNKS).map(|n| n.to_string().repeat(20 + 5_000 * (n as usize % 2))).collect()
}

/// Returns the output of the program `echo` for the inputs.
fn whole() -> Vec<u8> {
    values().iter().flat_map(|value| format!("{value}\n").into_bytes()).collect()
}

/// Workers with lasting homes, and an author that knows them all.
struct Crew {
    workers: Vec<Worker>,
    world: World,
}

impl Crew {
    fn new(name: &str, workers: usize) -> Crew {
        let mut crew = Crew { workers: Vec::new(), world: World::new(name) };
        crew.start(workers, &[]);
        crew
    }

    fn home(&self, worker: usize) -> PathBuf {
        self.world.dir.path().join(format!("worker{worker}"))
    }

    /// Kills all workers, and then starts `workers` in their homes, at new addresses.
    fn start(&mut self, workers: usize, options: &[&str]) {
        self.workers.clear();
        for number in 0..workers {
            let mut join = self.knowing_all(self.world.at(&self.home(number), "join"));
            join.args(options);
            self.workers.push(Worker::start(join));
        }
    }

    fn knowing_all(&self, mut command: Command) -> Command {
        command.args(self.workers.iter().flat_map(|worker| ["--peer", &worker.address]));
        command
    }

    fn verb(&self, verb: &str) -> Command {
        self.knowing_all(self.world.author(verb))
    }

    /// Returns the command that runs a test program without cores of the author. Each value is
    /// the content of an input file.
    fn job(&self, options: &[&str], program: &str, values: &[String]) -> Command {
        let mut command = self.verb("run");
        command.args(["--cpus", "0", "--per-file"]).args(options).arg(guest(program));
        for (number, value) in values.iter().enumerate() {
            command.arg(self.world.file(&format!("input{number}"), value));
        }
        command
    }

    /// Submits a job while all workers are paused, and leaves it to them. Returns its identifier.
    fn detach_paused(&self, options: &[&str], program: &str, values: &[String]) -> String {
        self.tell_all("pause");
        let mut command = self.job(options, program, values);
        let (mut author, events) = spawn(command.stdout(Stdio::null()));
        let job = submitted(&events);
        let home = self.world.dir.path().join("author");
        until("the author knows all workers", || self.members(&home) > self.workers.len());
        assert!(process::signal(author.id(), "INT"));
        assert_eq!(author.wait().unwrap().code(), Some(130));
        job
    }

    /// Leaves a job of the program `echo` to the workers, and waits until they have run it.
    fn finished_job(&self, options: &[&str]) -> String {
        let job = self.detach_paused(options, "echo", &values());
        self.tell_all("resume");
        self.have_results(CHUNKS);
        job
    }

    /// Waits until `essaim jobs` shows that `chunks` chunks of the only job are done.
    #[track_caller]
    fn have_results(&self, chunks: u64) {
        until("the workers have the results", || self.listed()["done"] == chunks);
    }

    fn listed(&self) -> Value {
        run(&mut self.verb("jobs"), b"").well().unfinished_jobs().remove(0)
    }

    /// Returns the output of `essaim jobs` for people.
    fn list(&self) -> String {
        let command = self.world.at(&self.world.dir.path().join("author"), "jobs");
        String::from_utf8(run(&mut self.knowing_all(command), b"").well().stdout).unwrap()
    }

    fn attach(&self, job: &str) -> Ran {
        run(self.verb("attach").args(["--cpus", "0", job]), b"").well()
    }

    fn tell_all(&self, verb: &str) -> Vec<Value> {
        (0..self.workers.len()).map(|number| tell(&self.world, verb, &self.home(number))).collect()
    }

    /// Returns the number of chunks that the workers have run since their start, once they have no
    /// job and keep no files.
    fn chunks_run_in_the_end(&self) -> u64 {
        let is_idle = |status: &Value| status["jobs"].as_array().unwrap().is_empty();
        until("the workers have no job", || self.tell_all("status").iter().all(is_idle));
        assert!((0..self.workers.len()).all(|number| self.kept(number).is_empty()));
        self.tell_all("status").iter().map(|status| status["chunks_run"].as_u64().unwrap()).sum()
    }

    /// Returns the folders of the jobs that a worker keeps on its disk.
    fn kept(&self, worker: usize) -> Vec<PathBuf> {
        entries(&self.home(worker).join("kept"))
    }

    /// Returns the number of members that the node in a home knows in its only job, including itself.
    fn members(&self, home: &Path) -> usize {
        tell(&self.world, "top", home)["jobs"][0]["members"].as_array().map_or(0, Vec::len)
    }

    /// Returns the time until the first worker gives up its only job, once the author is absent.
    fn seconds_left(&self) -> u64 {
        let left = || self.tell_all("status")[0]["jobs"][0]["forgotten_in_seconds"].as_u64();
        until("the worker has the job of an absent author", || left().is_some());
        left().unwrap()
    }
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn results_survive_a_kill_of_all_workers_and_do_not_run_again() {
    let mut crew = Crew::new("all-killed", 2);
    let job = crew.finished_job(&["--trust", "own"]);
    // Otherwise the first worker to start again may run the chunks of the second one.
    until("both workers have all results", || {
        let has_all = |worker| {
            let files = entries(&crew.kept(worker)[0]).into_iter().flat_map(fs::read);
            let text = String::from_utf8_lossy(&files.flatten().collect::<Vec<_>>()).into_owned();
            values().iter().all(|value| text.contains(&format!("{value}\n")))
        };
        has_all(0) && has_all(1) && crew.listed()["peers"] == 2
    });
    crew.start(2, &[]);
    crew.have_results(CHUNKS);
    let ran = crew.attach(&job);
    assert!(ran.stdout == whole());
    assert_eq!(ran.event("kept")["kept"], CHUNKS);
    assert_eq!(crew.chunks_run_in_the_end(), 0);
}

#[test]
fn restored_results_count_as_runs_where_results_are_checked() {
    let mut crew = Crew::new("restarted", 1);
    let job = crew.finished_job(&[]);
    crew.workers[0].interrupt();
    // A command that lends nothing uses the home in between.
    let mut own = crew.world.at(&crew.home(0), "run");
    run(own.args(["--disk", "1KiB"]).arg(guest("echo")).args([":::", "a"]), b"").well();
    crew.start(1, &[]);
    assert!(crew.attach(&job).stdout == whole());
    assert_eq!(crew.chunks_run_in_the_end(), 0);
}

#[test]
fn an_unfinished_job_goes_on_after_a_kill_of_all_nodes() {
    let mut crew = Crew::new("goes-on", 2);
    let job = crew.detach_paused(&[], "echo", &values());
    crew.start(2, &[]);
    crew.have_results(CHUNKS);
    until("the workers have met", || [0, 1].iter().all(|at| crew.members(&crew.home(*at)) == 2));
    assert!(crew.attach(&job).stdout == whole());
}

#[test]
fn a_job_goes_on_with_its_data_even_if_the_cache_is_gone() {
    let mut crew = Crew::new("kept-data", 1);
    let data = crew.world.file("large", vec![b'x'; 3 << 19]);
    let job = crew.detach_paused(&["--data", data.to_str().unwrap()], "cat", &["large".into()]);
    crew.workers.clear();
    fs::remove_dir_all(crew.home(0).join("blobs-2")).unwrap();
    crew.start(1, &[]);
    crew.have_results(1);
    assert!(crew.attach(&job).stdout == fs::read(data).unwrap());
    assert_eq!(crew.chunks_run_in_the_end(), 1);
}

#[test]
fn collected_outputs_survive_for_an_author_who_has_only_the_key() {
    let mut crew = Crew::new("kept-outputs", 1);
    // The last chunk never ends, and keeps the job open.
    let values = [values(), vec!["x".into()]].concat();
    let mut command = crew.job(&["--trust", "own", "--timeout", "1h"], "stuck", &values);
    let (mut author, events) = spawn(command.stdout(Stdio::null()));
    let job = submitted(&events);
    until("the author has outputs", || crew.listed()["sealed"] == CHUNKS);
    assert!(process::signal(author.id(), "INT"));
    author.wait().unwrap();
    crew.start(1, &[]);
    let mut attach = crew.knowing_all(crew.world.alone("attach"));
    attach.args(["--json", "--cpus", "0", &job, "--key"]);
    let (_author, events) =
        spawn(attach.arg(crew.world.dir.path().join("author/author.key")).stdout(Stdio::null()));
    assert_eq!(wait_for(&events, "attached")["sealed"], CHUNKS);
}

#[test]
fn attach_says_that_results_were_lost() {
    let mut crew = Crew::new("results-lost", 2);
    let job = crew.finished_job(&["--trust", "own"]);
    let peers: Vec<String> = crew.workers.iter().map(|worker| worker.peer.clone()).collect();
    crew.workers.clear();
    fs::write(crew.kept(0)[0].join("job"), "half of a file").unwrap();
    crew.start(1, &[]);
    let ran = crew.attach(&job);
    assert!(ran.stdout == whole());
    let lost = ran.event("results-lost");
    assert_eq!((&lost["kept"], &lost["left"]), (&0.into(), &CHUNKS.into()), "{lost}");
    assert!(lost["forgetful"][0] == peers[0] && lost["silent"][0] == peers[1], "{lost}");
    assert_eq!(crew.chunks_run_in_the_end(), CHUNKS);
}

#[test]
fn a_command_that_continues_its_job_says_that_results_were_lost() {
    let mut crew = Crew::new("continued-lost", 1);
    let options = ["--trust", "own"];
    let mut again = crew.job(&options, "echo", &values());
    let job = crew.finished_job(&options);
    crew.workers.clear();
    let (_author, events) = spawn(again.stdout(Stdio::null()));
    let lost = wait_for(&events, "results-lost");
    assert_eq!((&lost["job"], &lost["left"]), (&job.into(), &CHUNKS.into()), "{lost}");
}

#[test]
fn damaged_outputs_run_again() {
    let mut crew = Crew::new("kept-damaged", 1);
    let job = crew.finished_job(&["--trust", "own"]);
    crew.workers.clear();
    for file in entries(&crew.kept(0)[0]) {
        let mut bytes = fs::read(&file).unwrap();
        // Only the output of chunk 3 ends in this way.
        if let Some(at) = bytes.windows(9).position(|bytes| bytes == b"33333333\n") {
            bytes[at] = b'4';
            fs::write(file, bytes).unwrap();
        }
    }
    crew.start(1, &[]);
    crew.have_results(CHUNKS);
    assert!(crew.attach(&job).stdout == whole());
    assert_eq!(crew.chunks_run_in_the_end(), 1);
}

#[test]
fn a_job_is_restored_only_into_its_swarm_and_is_deleted_when_cancelled() {
    let mut crew = Crew::new("kept-swarm", 1);
    let job = crew.finished_job(&[]);
    crew.workers.clear();
    let other = World::new("kept-other");
    let elsewhere = Worker::start(other.at(&crew.home(0), "join"));
    let mut command = other.alone("run");
    command.args(["--cpus", "0", "--peer", &elsewhere.address]).arg(guest("echo"));
    run(command.args([":::", "a"]), b"").well();
    let jobs = || tell(&other, "status", &crew.home(0))["jobs"].as_array().unwrap().len();
    until("the worker has no job", || jobs() == 0);
    drop(elsewhere);
    crew.start(1, &[]);
    crew.have_results(CHUNKS);
    run(crew.verb("cancel").arg(&job), b"").well();
    assert_eq!(crew.chunks_run_in_the_end(), 0);
}

#[test]
fn a_job_that_the_owner_no_longer_allows_is_deleted() {
    for rule in [["--max-chunk-time", "1s"], ["--disk", "16KiB"]] {
        let mut crew = Crew::new("kept-rules", 1);
        crew.detach_paused(&[], "echo", &values());
        assert_eq!(crew.kept(0).len(), 1);
        crew.start(1, &rule);
        until("the job is deleted", || crew.kept(0).is_empty());
        assert_eq!(crew.chunks_run_in_the_end(), 0, "{rule:?}");
    }
}

#[test]
fn a_restart_does_not_prolong_the_time_for_which_a_job_is_kept() {
    let mut crew = Crew::new("kept-time", 1);
    crew.detach_paused(&["--keep", "1m"], "echo", &values());
    let left =
        || tell(&crew.world, "status", &crew.home(0))["jobs"][0]["forgotten_in_seconds"].as_u64();
    // The status has no time until it shows that the author has left, and none once the job is gone.
    until("some time has passed", || left().map_or(crew.kept(0).is_empty(), |left| left < 55));
    crew.start(1, &[]);
    until_every(Duration::from_secs(2), PATIENCE, "the job is deleted", || {
        let left = crew.tell_all("status")[0]["jobs"][0]["forgotten_in_seconds"].as_u64();
        assert!(left.is_none_or(|left| left < 56), "{left:?}");
        crew.kept(0).is_empty()
    });
}

#[test]
fn collected_results_make_room_for_the_rest_of_a_job() {
    let mut crew = Crew::new("kept-full", 0);
    crew.start(1, &["--disk", "1MiB"]);
    // The outputs have twice the size of the author's share.
    let values: Vec<String> = ('a'..='p').map(String::from).collect();
    let job = crew.detach_paused(&["--trust", "own"], "swell", &values);
    crew.tell_all("resume");
    until("the worker keeps results", || crew.listed()["done"].as_u64() >= Some(4));
    let files = entries(&crew.kept(0)[0]).into_iter().filter_map(|file| file.metadata().ok());
    assert!(files.map(|about| about.len()).sum::<u64>() <= 1 << 19);
    let whole: String = values.iter().map(|value| value.repeat(64 << 10)).collect();
    assert!(crew.attach(&job).stdout == whole.as_bytes());
}

#[test]
fn nothing_is_saved_while_the_author_is_present() {
    let crew = Crew::new("kept-present", 1);
    run(&mut crew.job(&[], "slow", &values()), b"").well();
    assert!(!crew.home(0).join("kept").exists());
}

#[test]
fn the_work_for_a_killed_author_is_listed_and_survives_a_restart() {
    let mut crew = Crew::new("kept-killed", 1);
    crew.tell_all("pause");
    let values: Vec<String> = (0..CHUNKS).map(|n| n.to_string()).collect();
    let (author, events) = spawn(crew.job(&[], "echo", &values).stdout(Stdio::null()));
    let job = submitted(&events);
    let keepers = crew.world.dir.path().join("author/jobs").join(&job).join("keepers");
    until("the author has recorded its worker", || keepers.exists());
    drop(author);
    let before = crew.seconds_left();
    until("the worker answers", || crew.listed()["peers"] == 1);
    let after = crew.tell_all("status")[0]["jobs"][0]["forgotten_in_seconds"].as_u64();
    assert!(after.is_some_and(|after| after <= before), "the author is not back: {after:?}");
    crew.start(1, &[]);
    until("the worker has the job again", || crew.listed()["peers"] == 1);
    assert_eq!(crew.attach(&job).stdout, b"0\n1\n2\n3\n4\n5\n6\n7\n");
}

#[test]
fn jobs_shows_how_far_the_peers_are_and_works_without_them() {
    let mut crew = Crew::new("progress", 1);
    crew.detach_paused(&[], "echo", &values());
    until("nothing is done", || {
        crew.list().contains("0 of 8 chunks done, 0 of them on 1 other machine,")
    });
    crew.tell_all("resume");
    until("all is done", || {
        crew.list().contains("8 of 8 chunks done, 8 of them on 1 other machine,")
    });
    let unknown = "detached  0 of 8 chunks here, no other machine answers for it, submitted";
    assert!(process::signal(crew.workers[0].process(), "STOP"));
    assert!(crew.list().contains(unknown));
    crew.workers.clear();
    let listed = crew.listed();
    assert!(listed["done"] == 0 && listed["peers"] == 0 && listed["sealed"] == 0, "{listed}");
}

#[test]
fn a_restored_result_that_met_a_limit_serves_no_higher_limit() {
    let mut crew = Crew::new("limited", 1);
    let values = ["a".to_owned(), "m".to_owned()];
    let with = |memory| ["--trust", "own", "--no-reduce", "--memory", memory];
    let job = crew.detach_paused(&with("16MiB"), "thrifty", &values);
    crew.tell_all("resume");
    crew.have_results(2);
    crew.start(1, &[]);
    crew.have_results(2);
    assert_eq!(crew.attach(&job).stdout, b"all\ncut\n");
    let ran = run(&mut crew.job(&with("64MiB"), "thrifty", &values), b"").well();
    assert_eq!(String::from_utf8_lossy(&ran.stdout), "all\nall\n");
    assert_eq!(ran.event("done")["reused"], 1);
}
