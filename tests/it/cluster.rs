//! Tests of workers that end by themselves, of those in Slurm, and of a worker's history. Scripts stand
//! in for Slurm's commands; `tests/cluster/slurm` has the real ones.

use std::fs;
use std::process::{Command, Stdio};

use essaim_test_support::{
    Worker, World, guest, process, run, script, spawn, tell, until, wait_for, with_path,
};
use serde_json::{Value, json};

/// Returns a command that prints the numbers below `count`, on the peers alone.
fn count(world: &World, peer: &str, count: u32) -> Command {
    let mut command = world.alone("run");
    command.args(["--json", "--cpus", "0", "--retries", "0", "--peer", peer]).arg(guest("slow"));
    command.arg(":::").args((0..count).map(|number| number.to_string()));
    command
}

#[test]
fn a_worker_leaves_when_it_is_idle_or_its_time_is_over() {
    let world = World::new("until");
    let bin = world.dir.path().join("bin");
    script(bin.join("squeue"), "#!/bin/sh\necho 7 0:04");
    for (words, reason) in
        [(&["--idle-exit", "1s"][..], "no work for 1s"), (&["--for", "4s"], "time"), (&[], "time")]
    {
        let mut join = with_path(world.alone("join"), bin.clone());
        if words.is_empty() {
            join.envs([
                ("SLURM_JOB_ID", "7"),
                ("SLURM_CPUS_ON_NODE", "1"),
                ("SLURM_MEM_PER_CPU", "400"),
            ]);
        }
        let (mut child, events) = spawn(join.arg("--json").args(words));
        let joined = wait_for(&events, "joined");
        assert!(
            !words.is_empty() || joined["cpus"] == 1 && joined["memory_bytes"] == 300 << 20,
            "{joined}"
        );
        assert!(wait_for(&events, "leaving")["reason"].as_str().unwrap().contains(reason));
        assert!(child.wait().unwrap().success());
    }
}

#[test]
fn a_task_of_srun_has_its_share_and_the_end_of_its_own_job() {
    let world = World::new("srun");
    let bin = world.dir.path().join("bin");
    // Job 7 is the last task of an array. With a filter or another cluster, squeue does not find it.
    let squeue = "#!/bin/sh\n[ -z \"$SQUEUE_PARTITION$SLURM_CLUSTERS\" ] || exit 0\n\
                  case $* in *%A*) printf '71 0:00\\n7 9:00:00\\n';; *) printf '0:00\\n9:00:00\\n';; esac";
    script(bin.join("squeue"), squeue);
    let join = |job: &str, defaults: &[(&str, &str)]| {
        let mut join = with_path(world.alone("join"), bin.clone());
        join.envs([("SLURM_JOB_ID", job), ("SLURM_CPUS_ON_NODE", "4"), ("SLURM_GTIDS", "0,1,2,3")]);
        join.env("SLURM_MEM_PER_NODE", "1600").envs(defaults.iter().copied());
        run(join.args(["--json", "--idle-exit", "1s"]), b"").well()
    };
    for defaults in [&[][..], &[("SQUEUE_PARTITION", "gpu"), ("SLURM_CLUSTERS", "other")]] {
        let ran = join("7", defaults);
        assert!(
            ran.stderr.contains("no work for 1s") && !ran.stderr.contains("no-end"),
            "{}",
            ran.stderr
        );
        let joined = ran.event("joined");
        assert_eq!((&joined["cpus"], &joined["memory_bytes"]), (&json!(1), &json!(300 << 20)));
    }
    assert!(join("8", &[]).event("no-end")["message"].as_str().unwrap().contains("job 8"));
}

#[test]
fn a_worker_is_not_idle_while_a_chunk_runs() {
    let world = World::new("busy");
    let mut author = world.author("run");
    author.args(["--cpus", "0", "--retries", "0", "--timeout", "8s"]).arg(guest("loop"));
    let mut join = world.alone("join");
    let hub = Worker::start(world.at(&world.dir.path().join("hub"), "join"));
    tell(&world, "pause", &world.dir.path().join("hub"));
    let (mut child, events) = spawn(author.args(["--peer", &hub.address, ":::", "1"]));
    wait_for(&events, "submitted");
    join.args(["--idle-exit", "5s", "--peer", &hub.address]);
    let worker = Worker::start(join);
    assert_eq!(worker.event("left")["chunks_failed"], 1, "the chunk has reached its limit there");
    assert_eq!(child.wait().unwrap().code(), Some(1));
}

#[test]
fn no_chunk_fails_if_all_processes_of_a_worker_get_sigterm() {
    let world = World::new("sigterm");
    let worker = Worker::start(world.alone("join"));
    let (mut child, events) = spawn(count(&world, &worker.address, 30).stdout(Stdio::null()));
    until("the job has ended", || {
        // A process that has just been started is not confined yet.
        let is_confined = |id: &u32| {
            fs::read_to_string(format!("/proc/{id}/status"))
                .is_ok_and(|it| it.contains("Seccomp_filters:\t2"))
        };
        let sandboxes = worker.sandboxes().into_iter().map(|(id, _)| id).filter(is_confined);
        sandboxes.for_each(|id| _ = process::signal(id, "TERM"));
        child.try_wait().unwrap().is_some()
    });
    assert_eq!(wait_for(&events, "done")["chunks"], 30);
    assert!(child.wait().unwrap().success());
}

#[test]
fn workers_are_submitted_once_find_the_submitter_and_are_cancelled() {
    let world = World::new("slurm");
    let bin = world.dir.path().join("bin");
    let log = world.dir.path().join("bin/log");
    let sbatch = "#!/bin/sh\nprintf '%s\\n' \"$@\" >>\"$LOG\"\nfor last; do :; done\n\
                  case $* in *wrong*) echo 'sbatch: no such partition' >&2; exit 1; esac\n\
                  echo Welcome; echo '42;lab'; exec sh \"$last\"";
    script(bin.join("sbatch"), sbatch);
    script(bin.join("scancel"), "#!/bin/sh\necho cancelled \"$@\" >>\"$LOG\"");
    let join = |sbatch: &[&str]| {
        let mut join =
            with_path(world.at(&world.dir.path().join("it's 100% here"), "join"), bin.clone());
        join.env("LOG", &log).env("TMPDIR", world.dir.path());
        join.args(["--json", "--slurm", "3", "--cpus", "1", "--"]).args(sbatch);
        join
    };
    let (mut child, events) = spawn(&mut join(&["-p", "two words"]));
    let key = wait_for(&events, "occasion")["file"].as_str().unwrap().to_owned();
    assert_eq!(wait_for(&events, "slurm-submitted")["job"], "42");

    let mut job = Command::new(essaim_test_support::essaim());
    essaim_test_support::copy_env(&world.bare("run"), &mut job);
    job.args(["run", "--json", "--cpus", "0", "--no-mdns", "--swarm", &key, "--home"]);
    job.arg(world.dir.path().join("it's 100% here")).arg(guest("echo")).args([":::", "a"]);
    assert_eq!(run(&mut job, b"").well().stdout, b"a\n");
    assert!(process::signal(child.id(), "INT") && child.wait().unwrap().success());
    let log = fs::read_to_string(&log).unwrap();
    assert!(
        log.contains("-p\ntwo words\n--array=1-3\n")
            && log.ends_with("cancelled --clusters=lab 42\n"),
        "{log}"
    );
    assert!(log.matches("--no-requeue").count() == 1 && !log.contains("essaim1-"), "{log}");
    let refusal = run(&mut join(&["-p", "wrong"]), b"");
    assert!(
        refusal.status == 1 && refusal.stderr.contains("no such partition"),
        "{}",
        refusal.stderr
    );
}

#[test]
fn neither_an_outer_job_nor_the_users_defaults_reach_the_workers_or_their_end() {
    let world = World::new("outer");
    let bin = world.dir.path().join("bin");
    let log = world.dir.path().join("bin/log");
    let variables = "env | grep -E '^(SLURM|SRUN|SBATCH|SCANCEL)_' | cut -d= -f1 | sort | xargs";
    // The login node kills this sbatch, so the job remains in the queue.
    let sbatch = "for word; do [ \"$word\" != -Q ] || exit; done; echo 42; kill -9 $$";
    script(bin.join("sbatch"), &format!("#!/bin/sh\n{variables} >>\"$LOG\"\n{sbatch}"));
    script(bin.join("scancel"), &format!("#!/bin/sh\n{{ echo \"$@\"; {variables}; }} >>\"$LOG\""));
    let mut join = with_path(world.alone("join"), bin);
    let of_job =
        ["SLURM_JOB_ID", "SLURM_MEM_PER_NODE", "SLURM_STEP_NUM_TASKS", "SRUN_CPUS_PER_TASK"];
    let of_user = ["SBATCH_ACCOUNT", "SCANCEL_STATE", "SLURM_CONF"];
    join.env("LOG", &log)
        .env("LC_ALL", "C")
        .envs(of_job.iter().chain(&of_user).map(|it| (it, "1")));
    let (mut child, events) =
        spawn(join.args(["--json", "--slurm", "2", "--", "-Q", "--array=1-9"]));
    assert!(wait_for(&events, "slurm")["message"].as_str().unwrap().contains("--array"));
    wait_for(&events, "slurm-submitted");
    until("sbatch has ended", || process::children(child.id()).is_empty());
    assert!(process::signal(child.id(), "INT") && child.wait().unwrap().success());
    let log = fs::read_to_string(&log).unwrap();
    let [of_sbatch, "42", of_scancel] = log.lines().collect::<Vec<_>>()[..] else {
        panic!("{log}")
    };
    assert_eq!(of_sbatch, of_user.join(" "));
    assert!(of_scancel.contains("SLURM_CONF") && !of_scancel.contains("SCANCEL"), "{log}");
}

#[test]
fn a_worker_remembers_its_work_across_restarts() {
    let world = World::new("history");
    let home = world.dir.path().join("worker");
    for (chunks, all) in [(3, 3), (2, 5)] {
        let mut worker = Worker::start(world.at(&home, "join"));
        run(&mut count(&world, &worker.address, chunks), b"").well();
        let work = tell(&world, "status", &home)["work"].clone();
        let sum = |list: &Value| {
            list.as_array().unwrap().iter().map(|it| it["chunks"].as_u64().unwrap()).sum::<u64>()
        };
        assert_eq!(
            [&work["days"], &work["authors"], &work["programs"]].map(sum),
            [all; 3],
            "{work}"
        );
        assert_eq!((&work["chunks"], &work["programs"][0]["name"]), (&json!(all), &json!("slow")));
        assert!(work["cpu_seconds"].as_f64() > Some(0.0));
        worker.interrupt();
    }
    let worker = Worker::start(world.at(&home, "join"));
    let mut endless = world.alone("run");
    endless.args(["--cpus", "0", "--peer", &worker.address]).arg(guest("loop")).args([":::", "1"]);
    let _endless = spawn(&mut endless);
    until("a worker uses the processor", || {
        let now = &tell(&world, "status", &home)["work"]["workers"][0];
        now["cpu_percent"].as_u64() > Some(0) && now["memory_bytes"].as_u64() > Some(1 << 20)
    });
    let text = run(world.bare("status").arg("--home").arg(&home), b"").well().stdout;
    let text = String::from_utf8(text).unwrap();
    assert!(text.contains("of CPU time, 5 chunks") && text.contains("of  slow"), "{text}");
}
