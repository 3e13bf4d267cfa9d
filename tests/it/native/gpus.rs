//! Tests of GPUs and slots. The devices are plain files.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use essaim_test_support::{Worker, World, cannot_run, run, spawn, submitted, until};

use super::machines::on_each_machine;
use super::{author, fails, logged, open_folder, private, sh, text, with_script};

/// Variable that names the folder with the mock devices.
const MOCK: &str = "ESSAIM_MOCK_DEVICES";

/// Creates the files of NVIDIA's driver for the devices `GPU-{name}0` and so on. As in some machines, the numbers
/// of their files are in the opposite order.
fn mock(world: &World, name: &str, gpus: usize) -> PathBuf {
    let devices = open_folder(world, &format!("{name}/dev"));
    let root = devices.parent().unwrap().to_owned();
    for gpu in 0..gpus {
        let folder = root.join(format!("proc/driver/nvidia/gpus/0000:0{gpu}:00.0"));
        fs::create_dir_all(&folder).unwrap();
        let about = format!(
            "Model: \t\t Mock\nGPU UUID: \t GPU-{name}{gpu}\nDevice Minor: \t {}\n",
            gpus - 1 - gpu
        );
        fs::write(folder.join("information"), about).unwrap();
    }
    for file in (0..gpus).map(|gpu| format!("nvidia{gpu}")).chain(["nvidiactl".into()]) {
        add_device(&devices.join(file));
    }
    root
}

fn add_device(path: &Path) {
    fs::write(path, "").unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o666)).unwrap();
}

#[test]
fn a_chunk_opens_only_its_own_gpus_and_can_start_cuda() {
    if !Path::new("/usr/bin/python3").exists() {
        return cannot_run("with python3");
    }
    // The three calls that CUDA makes at its start.
    let probe = "import os, socket\n\
        s = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET); s.bind(b'\\0cuda-uvmfd-1-2\\0'); s.listen()\n\
        open(f'/proc/{os.getpid()}/task/{os.getpid()}/comm', 'w').write('cuda-EvtHandlr')\n\
        os.memfd_create('cuda')";
    let script = "echo $CUDA_VISIBLE_DEVICES $(for it in 0 1 2 ctl; do (: <>$1/dev/nvidia$it) 2>/dev/null && echo $it; done)
        /usr/bin/python3 -c \"$PROBE\" 2>/dev/null; echo $?";
    on_each_machine(|machine| {
        let root = mock(&machine.world, "a", 3);
        let job = |gpus: &str| {
            let mut command =
                machine.command("run", &["--gpus", gpus, "--env", &format!("PROBE={probe}")]);
            command.env(MOCK, &root).env_remove("ESSAIM_SCRATCH");
            run(with_script(&mut command, script, &[root.to_str().unwrap()]), b"")
        };
        assert_eq!(text(job("0.5")), "GPU-a0 2 ctl\n0\n");
        assert_eq!(text(job("2")), "GPU-a0,GPU-a1 1 2 ctl\n0\n");
        assert_eq!(text(job("0")), "\n1\n");
    });
}

#[test]
fn a_chunk_opens_only_its_own_gpu_of_amd() {
    let world = private();
    let devices = open_folder(&world, "amd/dev/dri");
    let root = world.dir.path().join("amd");
    // The first card is one of Intel.
    for (number, vendor) in [(128, "0x8086"), (129, "0x1002"), (130, "0x1002")] {
        let folder = root.join(format!("sys/class/drm/renderD{number}/device"));
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("vendor"), format!("{vendor}\n")).unwrap();
        fs::write(folder.join("unique_id"), format!("c{number}\n")).unwrap();
        add_device(&devices.join(format!("renderD{number}")));
    }
    add_device(&root.join("dev/kfd"));
    let script = "cd $1/dev; echo $ROCR_VISIBLE_DEVICES $(for it in dri/renderD128 dri/renderD129 dri/renderD130 kfd; do
        (: <>$it) 2>/dev/null && echo $it; done)";
    let mut command = author(&world, &[]);
    command.env(MOCK, &root).args(["--gpus", "1"]);
    let printed = text(run(with_script(&mut command, script, &[root.to_str().unwrap()]), b""));
    assert_eq!(printed, "GPU-c129 dri/renderD129 kfd\n");
}

#[test]
fn a_job_that_is_attached_gets_the_gpus_of_this_machine_again() {
    let world = private();
    let root = mock(&world, "a", 1);
    let folder = open_folder(&world, "shared");
    let script = "cd $1; echo >>log; [ -e go ] || sleep 900; echo $CUDA_VISIBLE_DEVICES";
    let mut command = author(&world, &[]);
    command.env(MOCK, &root).args(["--gpus", "1", "--allow-write"]).arg(&folder);
    let (mut job, events) = spawn(with_script(&mut command, script, &[folder.to_str().unwrap()]));
    let name = submitted(&events);
    until("the chunk runs", || !logged(&folder).is_empty());
    job.kill().and_then(|()| job.wait()).unwrap();
    fs::write(folder.join("go"), "").unwrap();
    let mut attach = world.author("attach");
    attach.env(MOCK, &root).args([&name, "--allow-write"]).arg(&folder);
    assert_eq!(text(run(&mut attach, b"")), "GPU-a0\n");
}

#[test]
fn a_job_that_no_machine_has_the_gpus_for_is_told_so() {
    let world = World::new("no-gpus");
    let root = mock(&world, "a", 2);
    let job = |gpus: &str, visible: &str| {
        let mut command = author(&world, &[]);
        command.env(MOCK, &root).env("CUDA_VISIBLE_DEVICES", visible);
        run(command.args(["--gpus", gpus, "true", ":::", "a"]), b"")
    };
    fails(&job("2", "1"), &["the job has --gpus 2, and it offers 1"]);
    fails(&job("1.5", "0,1"), &["a whole number"]);
}

#[test]
fn no_gpu_is_overbooked_although_a_worker_is_killed() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let start = |(name, gpus)| {
        let mut join = world.alone("join");
        join.args(["--native", "--gpus", "--memory", "4GiB", "--allow-write"]).arg(&folder);
        join.env(MOCK, mock(&world, name, gpus));
        Worker::with_cores(join, 2)
    };
    let mut peers = [("a", 2), ("b", 1)].map(start);
    let values: Vec<String> = (0..500).map(|value| value.to_string()).collect();
    // Each half of a device is a lock, which the system gives up if its process is killed.
    let job = |(gpus, locks)| {
        let script = format!(
            "cd {}; exec 8>$CUDA_VISIBLE_DEVICES.1 9>$CUDA_VISIBLE_DEVICES.2
            {locks} && echo $CUDA_VISIBLE_DEVICES >>log || echo overbooked >>log; sleep 0.01; echo $1",
            folder.display()
        );
        let mut command = world.alone("run");
        command
            .args(["--json", "--native", "--cpus", "0", "--gpus", gpus, "-o"])
            .arg(folder.join(gpus));
        command.args(peers.iter().flat_map(|peer| ["--peer", &peer.address]));
        (spawn(with_script(&mut command, &script, &[]).args(&values)), folder.join(gpus))
    };
    let jobs =
        [("1", "flock -n 8 && flock -n 9"), ("0.5", "{ flock -n 8 || flock -n 9; }")].map(job);
    until("the jobs are under way", || logged(&folder).len() >= 300);
    peers[0].kill();
    for ((mut job, events), output) in jobs {
        assert!(job.wait().unwrap().success(), "{:?}", events.try_iter().collect::<Vec<_>>());
        assert_eq!(fs::read_to_string(output).unwrap(), values.join("\n") + "\n");
    }
    let used = BTreeSet::from_iter(logged(&folder));
    assert_eq!(Vec::from_iter(used), ["GPU-a0", "GPU-a1", "GPU-b0"]);
}

#[test]
fn no_two_running_chunks_have_one_slot() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let mut command = world.author("run");
    command.args(["--native", "--cpus", "2", "--retries", "0", "--allow-write"]).arg(&folder);
    let script = "[ $2 = $ESSAIM_SLOT ] && flock -n $1/$2 sleep 0.1 && echo $2 $3";
    command.args(["sh", "--", "-c", script, "sh"]).arg(&folder).args(["{%}", "{}", ":::"]);
    let printed = text(run(command.args(["{%}"; 12]), b""));
    let mut lines: Vec<&str> = printed.lines().collect();
    lines.sort_unstable();
    lines.dedup();
    assert_eq!(lines, ["1 {%}", "2 {%}"]);
    assert_eq!(text(sh(&world, &[], "echo '\\{%}'", &["a"])), "{%}\n");
}
