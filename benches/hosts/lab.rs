//! Hosts on one machine. Each is a network namespace on a switch without a route out, with its own
//! links, name, boot identifier, folders and CPU quota.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use essaim_test_support::Process;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use tempfile::TempDir;

use crate::cgroups::{Cgroups, Quota};
use crate::line;
use crate::namespace::{Namespace, call};

/// Properties of the network between the hosts.
#[derive(Clone, Copy, Debug)]
pub struct Net {
    pub name: &'static str,
    /// Time that a packet needs from one host to another.
    pub delay: Duration,
    /// Speed of each host's upload in Mbit/s.
    pub up: u32,
    /// Speed of each host's download in Mbit/s.
    pub down: u32,
}

pub const LAN: Net = Net { name: "lan", delay: Duration::ZERO, up: 1_000, down: 1_000 };
pub const HOME: Net = Net { name: "home", delay: Duration::from_millis(30), up: 20, down: 100 };
pub const SLOW: Net = Net { name: "slow", up: 2, down: 2, ..HOME };

/// One simulated machine.
#[derive(Debug)]
pub struct Host {
    pub name: String,
    pub address: String,
    /// Speed of the host as a fraction of a core; 0 if it computes nothing.
    pub share: f64,
    pub folder: PathBuf,
    pub quota: Quota,
    /// Core of an author and its twin. All their threads run there, under their quotas.
    core: Option<usize>,
    processes: Mutex<Vec<Process>>,
    pub namespace: Namespace,
}

/// All hosts and their switch. They are removed when dropped.
#[derive(Debug)]
pub struct Lab {
    pub net: Net,
    /// The author's host, followed by the workers.
    pub hosts: Vec<Host>,
    /// Copy of the author's host without peers. Both use one core at the same time, so a change of
    /// the machine's speed affects them alike.
    pub twin: Option<Host>,
    /// Changes of the hosts' total speed, each with its time.
    changes: Mutex<Vec<(Instant, f64)>>,
    switch: Namespace,
    pub cgroups: Cgroups,
    folder: TempDir,
    /// Cores that this thread could use before.
    cores: CpuSet,
}

impl Lab {
    /// Creates a host for each share of a core.
    pub fn new(net: Net, shares: &[f64], has_twin: bool) -> Lab {
        let cgroups = Cgroups::enter();
        let switch = Namespace::new("switch");
        // The hosts must not wait for one another's writes to a disk.
        let folder = tempfile::tempdir_in("/dev/shm").unwrap();
        switch.ip("link add br0 up type bridge mcast_snooping 0");
        let cores = sched_getaffinity(None).unwrap();
        let core = has_twin.then(|| set_aside(cores));
        let mut lab = Lab {
            net,
            hosts: Vec::new(),
            twin: None,
            changes: Mutex::default(),
            switch,
            cgroups,
            folder,
            cores,
        };
        shares.iter().for_each(|share| lab.add_host(*share));
        if has_twin {
            lab.add_host(shares[0]);
            lab.twin = lab.hosts.pop();
            lab.twin.iter_mut().chain(&mut lab.hosts[..1]).for_each(|host| host.core = core);
        }
        // The kernel's table of neighbours is too small for all pairs of hosts, unless they are fixed.
        let neighbours = lab.hosts.iter().enumerate().map(|(number, host)| {
            format!("neighbour add {} lladdr {} dev eth0\n", host.address, mac(number))
        });
        let neighbours: String = neighbours.collect();
        lab.hosts.iter().for_each(|host| host.namespace.ip(&neighbours));
        lab
    }

    fn add_host(&mut self, share: f64) {
        let number = self.hosts.len();
        let name = format!("host{number}");
        let address = format!("10.77.0.{}", number + 1);
        let namespace = Namespace::new(&name);
        let folder = self.folder().join(&name);
        fs::create_dir(&folder).unwrap();
        let boot = fs::read_to_string("/proc/sys/kernel/random/uuid").unwrap();
        fs::write(folder.join("boot_id"), boot).unwrap();
        let ends = [(&namespace, "eth0"), (&self.switch, name.as_str())];
        if self.net.delay.is_zero() {
            self.switch.connect(&name, &namespace, "eth0");
        } else {
            // A packet passes the lines of two hosts.
            line::connect(ends, self.net.delay / 2);
        }
        self.switch.ip(&format!("link set {name} master br0 up"));
        namespace.ip(&format!(
            "link set eth0 address {} up\naddress add {address}/24 dev eth0",
            mac(number)
        ));
        for ((namespace, device), mbit) in ends.into_iter().zip([self.net.up, self.net.down]) {
            let namespace = namespace.name();
            let burst = (mbit * 500).max(16_000);
            let words = format!(
                "-n {namespace} qdisc add dev {device} root tbf rate {mbit}mbit burst {burst} latency 50ms"
            );
            call("tc", &words.split(' ').collect::<Vec<_>>()).unwrap();
        }
        let quota = self.cgroups.quota(&name, share);
        self.hosts.push(Host {
            name,
            address,
            share,
            folder,
            quota,
            core: None,
            processes: Mutex::default(),
            namespace,
        });
    }

    pub fn author(&self) -> &Host {
        &self.hosts[0]
    }

    pub fn workers(&self) -> &[Host] {
        &self.hosts[1..]
    }

    /// Returns a folder that all hosts see.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Cuts a host's power: its programs end, and nobody hears of it.
    pub fn switch_off(&self, host: &Host) {
        self.switch.ip(&format!("link set {} nomaster", host.name));
        host.processes.lock().unwrap().clear();
        self.changes.lock().unwrap().push((Instant::now(), -host.share));
    }

    /// Connects a host to the network again. It runs no programs yet.
    pub fn switch_on(&self, host: &Host) {
        self.switch.ip(&format!("link set {} master br0", host.name));
        self.changes.lock().unwrap().push((Instant::now(), host.share));
    }

    /// Returns the ideal time of a job in seconds. It is the time from `start` until the shares of
    /// the living hosts add up to `work` seconds of CPU time. All hosts live at the start.
    pub fn ideal(&self, start: Instant, mut work: f64) -> f64 {
        let mut speed = self.hosts.iter().map(|host| host.share).sum::<f64>();
        let mut at = start;
        for (time, change) in self.changes.lock().unwrap().iter().filter(|(time, _)| *time > start)
        {
            let done = speed * (*time - at).as_secs_f64();
            if done >= work {
                break;
            }
            work -= done;
            speed += change;
            at = *time;
        }
        (at - start).as_secs_f64() + work / speed
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        sched_setaffinity(None, &self.cores).unwrap();
        // The open files of a delay line would keep its namespaces alive.
        for host in self.hosts.iter().chain(&self.twin) {
            for (namespace, device) in [(&host.namespace, "eth0"), (&self.switch, &host.name)] {
                let _ = call("ip", &["-n", namespace.name(), "link", "delete", device]);
            }
        }
    }
}

impl Host {
    /// Returns a command that runs `program` on the host. Its messages go to the host's log.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let script = r#"echo "$HOST" >/proc/sys/kernel/hostname
            mount --bind "$HOME/boot_id" /proc/sys/kernel/random/boot_id
            exec "$@""#;
        let log = File::options().append(true).create(true).open(self.log()).unwrap();
        let mut command = self.namespace.command("unshare");
        if let Some(core) = self.core {
            let inner = std::mem::replace(&mut command, Command::new("sh"));
            command.args(["-ec", r#"echo $$ >"$0"; exec "$@""#]).arg(self.quota.threads());
            command.args(["taskset", "--cpu-list", &core.to_string()]);
            command.arg(inner.get_program()).args(inner.get_args());
        }
        command.args(["--uts", "sh", "-ec", script, "sh"]).arg(program).env_clear();
        command.envs(std::env::vars().filter(|(name, _)| name == "PATH"));
        command.envs(["HOME", "XDG_RUNTIME_DIR", "TMPDIR"].map(|name| (name, &self.folder)));
        // Ctrl-C is for the benchmark, which then removes the lab.
        command.env("HOST", &self.name).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        command
    }

    /// Starts a command that runs until the host is switched off.
    pub fn start(&self, command: &mut Command) {
        self.processes.lock().unwrap().push(Process(command.spawn().unwrap()));
    }

    /// Returns the file with the messages of the host's programs.
    pub fn log(&self) -> PathBuf {
        self.folder.join("log")
    }
}

/// Returns a core. Keeps this thread, and all that it starts, off that core if there is another.
fn set_aside(mut cores: CpuSet) -> usize {
    let core = (0..CpuSet::MAX_CPU).find(|core| cores.is_set(*core)).unwrap();
    cores.unset(core);
    if cores.count() > 0 {
        sched_setaffinity(None, &cores).unwrap();
    }
    core
}

/// Returns the hardware address of a host.
fn mac(number: usize) -> String {
    format!("02:00:00:00:00:{:02x}", number + 1)
}
