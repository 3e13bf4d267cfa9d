//! Tests of GPUs and slots. The devices are plain files, and the commands of the driver are scripts.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;

use essaim_test_support::{
    Ran, Worker, World, cannot_run, copy_env, run, spawn, submitted, until, wait_for,
};

use super::hosts::has_hosts;
use super::machines::on_each_machine;
use super::{author, fails, guest_of, logged, open_folder, private, sh, text, with_script};

/// Variable that names the folder with the mock devices.
const MOCK: &str = "ESSAIM_MOCK_DEVICES";
/// Place of that folder for a [`lender`]. A view has devices only below `/dev`.
const MOUNTED: &str = "/dev/pts";

/// Completes `essaim join --native`, which then offers the GPUs of a mock. Only it has them at [`MOUNTED`], as real devices.
fn lender(join: &Command, root: &Path) -> Command {
    let mount = format!(
        r#"mount -t tmpfs none {MOUNTED}; cp -a "$0/." {MOUNTED}
        for it in $(find {MOUNTED}/dev -type f); do
            mknod $it.new c 1 3; chown --reference $it $it.new; chmod --reference $it $it.new; mv $it.new $it
        done; exec "$@""#
    );
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-ec", &mount]).arg(root);
    command.arg(join.get_program()).args(join.get_args()).arg("--gpus").env(MOCK, MOUNTED);
    copy_env(join, &mut command);
    command
}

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
    let shared = ["nvidiactl", "nvidia-uvm"].map(String::from);
    for file in (0..gpus).map(|gpu| format!("nvidia{gpu}")).chain(shared) {
        add_device(&devices.join(file));
    }
    root
}

/// Creates the files of the kernel for a card of Intel, and for two of AMD: `GPU-c129` and `GPU-c130`.
fn mock_amd(world: &World) -> PathBuf {
    let devices = open_folder(world, "amd/dev/dri");
    let root = world.dir.path().join("amd");
    for (number, vendor) in [(128, "0x8086"), (129, "0x1002"), (130, "0x1002")] {
        let folder = format!("sys/class/drm/renderD{number}/device");
        put(&root, &format!("{folder}/vendor"), &format!("{vendor}\n"));
        put(&root, &format!("{folder}/unique_id"), &format!("c{number}\n"));
        add_device(&devices.join(format!("renderD{number}")));
    }
    add_device(&root.join("dev/kfd"));
    root
}

fn put(root: &Path, path: &str, text: &str) {
    let path = root.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// Adds a command of the driver, which runs in the folder `root`.
fn add_command(root: &Path, name: &str, script: &str) {
    let path = format!("usr/bin/{name}");
    put(root, &path, &format!("#!/bin/sh\ncd {}\n{script}\n", root.display()));
    fs::set_permissions(root.join(path), fs::Permissions::from_mode(0o755)).unwrap();
}

/// Adds an `nvidia-smi` that prints the tables in the files `uuids`, `memory` and `programs`.
fn add_smi(root: &Path) {
    let script = "case $1 in *,uuid) cat uuids;; *,memory.total) cat memory;; *,process_name) cat programs;; esac";
    add_command(root, "nvidia-smi", script);
}

/// Runs a job on this machine, whose chunk prints its GPU. The GPUs of NVIDIA are limited to the `visible` ones.
fn given_gpu(world: &World, root: &Path, visible: Option<&str>) -> Ran {
    let mut command = author(world, &[]);
    command.env(MOCK, root).envs(visible.map(|visible| ("CUDA_VISIBLE_DEVICES", visible)));
    let script = "echo $CUDA_VISIBLE_DEVICES$ROCR_VISIBLE_DEVICES";
    run(with_script(command.args(["--gpus", "1"]), script, &["a"]), b"")
}

/// Returns a swarm in which a job fails at once if this machine cannot run it.
fn alone(name: &str) -> World {
    let world = World::new(name);
    fs::set_permissions(world.dir.path(), fs::Permissions::from_mode(0o1777)).unwrap();
    world
}

fn add_device(path: &Path) {
    fs::write(path, "").unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o666)).unwrap();
}

#[test]
fn a_chunk_opens_only_its_own_gpus_and_can_start_cuda() {
    if !has_hosts() {
        return;
    }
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
        let peer = Worker::start(lender(&machine.join(&[]), &root));
        let job = |gpus: &str| {
            let mut command =
                machine.job(&peer, &["--gpus", gpus, "--env", &format!("PROBE={probe}")]);
            run(with_script(&mut command, script, &[MOUNTED]), b"")
        };
        assert_eq!(text(job("0.5")), "GPU-a0 2 ctl\n0\n");
        assert_eq!(text(job("2")), "GPU-a0,GPU-a1 1 2 ctl\n0\n");
        assert_eq!(text(job("0")), "\n1\n");
    });
}

#[test]
fn a_chunk_opens_only_its_own_gpu_of_amd() {
    if !has_hosts() {
        return;
    }
    let world = private();
    let root = mock_amd(&world);
    let script = "cd $1/dev; echo $ROCR_VISIBLE_DEVICES $(for it in dri/renderD128 dri/renderD129 dri/renderD130 kfd; do
        (: <>$it) 2>/dev/null && echo $it; done)";
    let peer = Worker::start(lender(world.alone("join").arg("--native"), &root));
    let mut command = author(&world, &[&peer]);
    let printed = text(run(with_script(command.args(["--gpus", "1"]), script, &[MOUNTED]), b""));
    assert_eq!(printed, "GPU-c129 dri/renderD129 kfd\n");
}

#[test]
fn other_cards_answer_with_an_error_that_rocm_accepts() {
    if !has_hosts() {
        return;
    }
    on_each_machine(|machine| {
        let root = mock_amd(&machine.world);
        let script = "for it in 129 130; do perl -le 'open(F, q(+<), shift) or print $!' $1/dev/dri/renderD$it; echo $it; done";
        let peer = Worker::start(lender(&machine.join(&[]), &root));
        let mut command = machine.job(&peer, &["--gpus", "1"]);
        let ran = run(with_script(&mut command, script, &[MOUNTED]), b"");
        let error = if machine.has_namespaces {
            "No such file or directory"
        } else {
            "Operation not permitted"
        };
        assert_eq!(text(ran), format!("129\n{error}\n130\n"));
    });
}

#[test]
fn the_chunks_of_root_get_the_group_of_their_gpu() {
    if !has_hosts() {
        return;
    }
    let world = private();
    let root = mock_amd(&world);
    let join = |group: u32| {
        for device in ["dev/dri/renderD129", "dev/dri/renderD130", "dev/kfd"] {
            chown(root.join(device), None, Some(group)).unwrap();
            fs::set_permissions(root.join(device), fs::Permissions::from_mode(0o660)).unwrap();
        }
        lender(world.alone("join").arg("--native"), &root)
    };
    let peer = Worker::start(join(993));
    let script = ": <>$1/dev/dri/renderD129 <>$1/dev/kfd; id -u";
    let mut command = author(&world, &[&peer]);
    let ran = run(with_script(command.args(["--gpus", "1"]), script, &[MOUNTED]), b"");
    assert_eq!(text(ran), "65534\n");
    let said = run(join(0).args(["--for", "1s"]), b"").stderr;
    let words = ["chunks may not open", "renderD129", "`render`"];
    assert!(words.iter().all(|word| said.contains(word)), "{said}");
}

#[test]
fn the_processes_of_nccl_pass_files_to_each_other_and_reach_no_other_socket() {
    if !has_hosts() {
        return;
    }
    if !Path::new("/usr/bin/python3").exists() {
        return cannot_run("with python3");
    }
    let probe = "import array, os, socket, sys
def new(): return socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
name = b'\\0tmp/nccl-socket-0-1'.ljust(108, b'\\0')
receiver = new(); receiver.bind(name); receiver.settimeout(60)
if os.fork() == 0:
    pipe, end = os.pipe(); os.write(end, b'memory')
    files = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array('i', [pipe]))]
    new().sendmsg([b'he', b'ad'], files, 0, name); os._exit(0)
data, files, *_ = socket.recv_fds(receiver, 9, 1)
print(data.decode(), os.read(files[0], 9).decode())
left, right = socket.socketpair(); left.sendmsg([b'stream']); print(right.recv(9).decode())
other = sys.argv[1]
eval(os.environ['THEN'])";
    on_each_machine(|machine| {
        let root = mock(&machine.world, "a", 1);
        let folder = open_folder(&machine.world, "shared");
        let path = folder.join("socket");
        let other = UnixDatagram::bind(&path).unwrap();
        other.set_nonblocking(true).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o777)).unwrap();
        let join = machine.join(&["--allow-write", folder.to_str().unwrap()]);
        let peer = Worker::start(lender(&join, &root));
        let job = |gpus: &str, then: &str| {
            let mut command = machine.job(&peer, &["--gpus", gpus]);
            command.env("PROBE", probe).env("THEN", then);
            let script = "/usr/bin/python3 -c \"$PROBE\" $1";
            run(with_script(&mut command, script, &[path.to_str().unwrap()]), b"")
        };
        assert_eq!(text(job("1", "0")), "head memory\nstream\n");
        for send in ["sendmsg([b'x'], [], 0, other)", "sendto(b'x', other)", "connect(other)"] {
            assert_eq!(job("1", &format!("new().{send}")).status, 1, "{send}");
        }
        fails(&job("0", "0"), &["Operation not permitted"]);
        assert!(other.recv(&mut [0]).is_err());
    });
}

#[test]
fn a_chunk_gets_no_gpu_that_another_program_uses() {
    let world = private();
    let root = mock(&world, "a", 3);
    add_smi(&root);
    // The first GPU computes, the second has the memory of another container, and the third shows a desktop.
    let memory = "00000000:00:00.0, 300, 24000\n00000000:01:00.0, 9000, 24000\n00000000:02:00.0, 900, 24000\n";
    put(&root, "memory", memory);
    let programs =
        "00000000:00:00.0, python\n00000000:02:00.0, /usr/libexec/gnome-remote-desktop-daemon\n";
    put(&root, "programs", programs);
    assert_eq!(text(given_gpu(&world, &root, None)), "GPU-a2\n");

    let root = mock_amd(&world);
    put(&root, "sys/class/kfd/kfd/topology/nodes/1/properties", "drm_render_minor 129\n");
    put(&root, "sys/class/kfd/kfd/topology/nodes/1/gpu_id", "4711\n");
    put(&root, "sys/class/kfd/kfd/proc/77/vram_4711", "1048576\n");
    put(&root, "sys/class/drm/renderD130/device/mem_info_vram_used", "500000000\n");
    assert_eq!(text(given_gpu(&world, &root, None)), "GPU-c130\n");
}

#[test]
fn a_chunk_waits_until_another_program_has_left_the_gpu_and_its_author_is_told() {
    if !has_hosts() {
        return;
    }
    let world = private();
    let folder = open_folder(&world, "shared");
    let root = mock(&world, "a", 1);
    add_smi(&root);
    put(&root, "programs", "00000000:00:00.0, /home/bob/train\n");
    let mut join = world.alone("join");
    join.args(["--native", "--allow-write"]).arg(&folder);
    let peer = Worker::start(lender(&join, &root));
    let mut command = guest_of(&world, &[&peer]);
    command.args(["--gpus", "1"]);
    let script = "echo $CUDA_VISIBLE_DEVICES >>$1/log";
    let (mut job, _events) = spawn(with_script(&mut command, script, &[folder.to_str().unwrap()]));
    until("the wait is explained", || {
        let said = run(&mut world.author("explain"), b"").stdout;
        String::from_utf8_lossy(&said).contains("waiting for GPUs")
    });
    assert!(logged(&folder).is_empty());
    put(&root, "programs", "");
    assert!(job.wait().unwrap().success());
    assert_eq!(logged(&folder), ["GPU-a0"]);
}

/// Starts two workers with one GPU each. Another program uses that of the first; the second has `GPU-b0`.
fn busy_and_free(world: &World) -> [Worker; 2] {
    [("a", "00000000:00:00.0, train\n"), ("b", "")].map(|(name, programs)| {
        let root = mock(world, name, 1);
        add_smi(&root);
        put(&root, "programs", programs);
        Worker::start(lender(world.alone("join").arg("--native"), &root))
    })
}

#[test]
fn chunks_go_to_the_machine_whose_gpu_is_free() {
    if !has_hosts() {
        return;
    }
    let world = private();
    let [busy, free] = busy_and_free(&world);
    let mut command = author(&world, &[&busy, &free]);
    let script = "sleep 1; echo $CUDA_VISIBLE_DEVICES";
    let ran = run(with_script(command.args(["--gpus", "1"]), script, &["a", "b", "c", "d"]), b"");
    assert_eq!(text(ran), "GPU-b0\n".repeat(4));
}

#[test]
fn a_driver_that_was_never_used_is_prepared() {
    let world = alone("new-driver");
    let root = mock(&world, "a", 2);
    let about = |gpu: u8| format!("proc/driver/nvidia/gpus/0000:0{gpu}:00.0/information");
    put(&root, &about(0), "GPU UUID: \t GPU-????????-????\nDevice Minor: \t 1\n");
    put(&root, &about(1), "Device Minor: \t 0\n");
    put(&root, "uuids", "00000000:00:00.0, GPU-first\n00000000:01:00.0, GPU-second\n");
    add_smi(&root);
    fs::remove_file(root.join("dev/nvidia-uvm")).unwrap();
    fails(&given_gpu(&world, &root, None), &["nvidia-uvm is missing", "nvidia-modprobe -u -c0"]);
    add_command(
        &root,
        "nvidia-modprobe",
        "[ \"$*\" = '-u -c0' ] && cp -p dev/nvidiactl dev/nvidia-uvm",
    );
    assert_eq!(text(given_gpu(&world, &root, None)), "GPU-first\n");
    assert_eq!(text(given_gpu(&world, &root, Some("GPU-sec"))), "GPU-second\n");
}

#[test]
fn a_machine_that_offers_no_gpu_says_why() {
    let world = alone("no-offer");
    let root = mock(&world, "a", 2);
    let job = |visible| given_gpu(&world, &root, Some(visible));
    fails(&job("GPU-a"), &["`GPU-a` in CUDA_VISIBLE_DEVICES", "it has GPU-a0, GPU-a1"]);
    fails(&job("MIG-1234"), &["it offers 0: MIG-1234 uses MIG", "-mig 0"]);
    put(&root, "proc/driver/nvidia/capabilities/gpu1/mig/gi0/access", "");
    fails(&job("0"), &["it offers 0: GPU-a0 uses MIG"]);

    let world = private();
    let wsl = open_folder(&world, "wsl");
    put(&wsl, "dev/dxg", "");
    let mut join = world.alone("join");
    join.args(["--native", "--gpus", "--json", "--cpus", "1"]).env(MOCK, wsl);
    let (_worker, events) = spawn(&mut join);
    let offer = wait_for(&events, "gpus").to_string();
    assert!(offer.contains("WSL2") && offer.contains("--allow-write /dev/dxg"), "{offer}");
}

#[test]
fn a_job_that_is_attached_gets_the_gpus_of_this_machine_again() {
    let world = private();
    let root = mock(&world, "a", 1);
    let folder = open_folder(&world, "shared");
    let script = "cd $1; echo >>log; [ -e go ] || sleep 900; echo $CUDA_VISIBLE_DEVICES";
    let mut command = author(&world, &[]);
    command.env(MOCK, &root).args(["--gpus", "1"]);
    let (mut job, events) = spawn(with_script(&mut command, script, &[folder.to_str().unwrap()]));
    let name = submitted(&events);
    until("the chunk runs", || !logged(&folder).is_empty());
    job.kill().and_then(|()| job.wait()).unwrap();
    fs::write(folder.join("go"), "").unwrap();
    let mut attach = world.author("attach");
    attach.env(MOCK, &root).arg(&name);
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
    if !has_hosts() {
        return;
    }
    let world = private();
    let folder = open_folder(&world, "shared");
    let start = |(name, gpus)| {
        let mut join = world.alone("join");
        join.args(["--native", "--memory", "4GiB", "--allow-write"]).arg(&folder);
        Worker::with_cores(lender(&join, &mock(&world, name, gpus)), 2)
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
            .current_dir(open_folder(&world, "work"))
            .args(["--json", "--native", "--no-software", "--cpus", "0", "--gpus", gpus, "-o"])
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
    command.args(["--native", "--cpus", "2", "--retries", "0"]);
    let script = "[ $2 = $ESSAIM_SLOT ] && flock -n $1/$2 sleep 0.1 && echo $2 $3";
    command.args(["sh", "--", "-c", script, "sh"]).arg(&folder).args(["{%}", "{}", ":::"]);
    let printed = text(run(command.args(["{%}"; 12]), b""));
    let mut lines: Vec<&str> = printed.lines().collect();
    lines.sort_unstable();
    lines.dedup();
    assert_eq!(lines, ["1 {%}", "2 {%}"]);
    assert_eq!(text(sh(&world, &[], "echo '\\{%}'", &["a"])), "{%}\n");
}

#[test]
fn steps_go_to_the_machine_whose_gpu_is_free() {
    if !has_hosts() {
        return;
    }
    let world = private();
    let [busy, free] = busy_and_free(&world);
    let home = world.dir.path().join("author");
    let step = |_| {
        let mut exec = world.at(&home, "exec");
        exec.args([
            "-n",
            "--cpus",
            "0",
            "--gpus",
            "1",
            "--peer",
            &busy.address,
            "--peer",
            &free.address,
        ]);
        exec.args(["--", "sh", "-c", "sleep 1; echo $CUDA_VISIBLE_DEVICES"]);
        std::thread::spawn(move || text(run(&mut exec, b"")))
    };
    for step in [0; 3].map(step) {
        assert_eq!(step.join().unwrap(), "GPU-b0\n");
    }
}
