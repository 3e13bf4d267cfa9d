//! Linux network namespaces. Each has its own interfaces, addresses and routes, like a machine.

use std::ffi::OsStr;
use std::fs;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use essaim_test_support::run;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

static NUMBER: AtomicU32 = AtomicU32::new(0);

/// Returns the reason why this machine cannot create network namespaces, or `None` if it can.
pub fn missing() -> Option<String> {
    let trial = format!("essaim-lab-{}-trial", std::process::id());
    let created = call("ip", &["netns", "add", &trial]);
    let _ = call("ip", &["netns", "del", &trial]);
    created.err().map(|reason| format!("no network namespaces (root is needed): {reason}"))
}

/// Runs a program without input. Returns its error message if it fails.
pub fn call(program: &str, args: &[&str]) -> Result<(), String> {
    let output =
        Command::new(program).args(args).output().map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let reason = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(format!("{program} {}: {reason}", args.join(" ")))
}

/// Packets that have passed the interface `eth0` of a namespace so far.
#[derive(Clone, Copy, Debug)]
pub struct Traffic {
    /// Number of packets in both directions together.
    pub packets: u64,
    /// Number of received bytes, with all headers.
    pub received: u64,
    /// Number of sent bytes, with all headers.
    pub sent: u64,
}

/// Network namespace that is removed when dropped.
#[derive(Debug)]
pub struct Namespace(String);

impl Namespace {
    /// Creates a namespace with a loopback interface. Its name ends with `role`.
    pub fn new(role: &str) -> Namespace {
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("essaim-lab-{}-{number}-{role}", std::process::id());
        call("ip", &["netns", "add", &name]).unwrap_or_else(|reason| panic!("{reason}"));
        let namespace = Namespace(name);
        namespace.ip("link set lo up");
        namespace
    }

    /// Returns the name of the namespace.
    pub fn name(&self) -> &str {
        &self.0
    }

    /// Runs commands of the program `ip` in the namespace, one per line.
    #[track_caller]
    pub fn ip(&self, commands: &str) {
        let mut ip = Command::new("ip");
        run(ip.args(["-n", &self.0, "-batch", "-"]), commands.as_bytes()).well();
    }

    /// Adds rules to the packet filter of the namespace, in the language of the program `nft`.
    #[track_caller]
    pub fn nft(&self, rules: &str) {
        run(self.command("nft").args(["-f", "-"]), rules.as_bytes()).well();
    }

    /// Changes a network setting of the namespace. `name` is its path in `/proc/sys/net`.
    pub fn set(&self, name: &str, value: &str) {
        self.run(|| fs::write(Path::new("/proc/sys/net").join(name), value).unwrap());
    }

    /// Connects the interface `own` of this namespace to the interface `its` of another one. Both
    /// are created.
    #[track_caller]
    pub fn connect(&self, own: &str, other: &Namespace, its: &str) {
        let pair = format!("link add {own} type veth peer name {its} netns {}", other.0);
        self.ip(&format!("{pair}\nlink set {own} up"));
        other.ip(&format!("link set {its} up"));
    }

    /// Returns the traffic at the interface `eth0`.
    pub fn traffic(&self) -> Traffic {
        let interfaces = self.run(|| fs::read_to_string("/proc/thread-self/net/dev").unwrap());
        let line = interfaces.lines().find_map(|line| line.trim().strip_prefix("eth0:")).unwrap();
        let counters: Vec<u64> = line.split_whitespace().map(|n| n.parse().unwrap()).collect();
        // Eight counters of each direction: bytes, packets, errors, ...
        Traffic { packets: counters[1] + counters[9], received: counters[0], sent: counters[8] }
    }

    /// Returns a command that runs `program` in the namespace.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.0]).arg(program);
        command
    }

    /// Returns the command `essaim VERB` in the namespace. The node has the data folders of a
    /// machine of its own, in the folder `own`.
    pub fn essaim(&self, own: &Path, verb: &str) -> Command {
        let mut command = self.command(essaim_test_support::essaim());
        command
            .arg(verb)
            .env("XDG_RUNTIME_DIR", own.join("run"))
            .env("XDG_DATA_HOME", own.join("data"))
            .env("XDG_CONFIG_HOME", own.join("config"))
            .env("XDG_CACHE_HOME", own.join("cache"))
            .env_remove("ESSAIM_HOME")
            .env_remove("ESSAIM_SWARM")
            .env_remove("ESSAIM_PUBLIC")
            .env("NO_COLOR", "1")
            .env("TZ", "UTC")
            .stdin(Stdio::null());
        command
    }

    /// Returns a function that moves its thread into the namespace, and then calls `what`. The
    /// thread must end afterwards, as it stays there. Sockets stay in the namespace in which they
    /// were created.
    pub fn inside<T, F: FnOnce() -> T>(&self, what: F) -> impl FnOnce() -> T + use<T, F> {
        let path = format!("/var/run/netns/{}", self.0);
        move || {
            let file = fs::File::open(path).unwrap();
            move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            what()
        }
    }

    /// Calls `what` in the namespace, on a thread of its own, and returns the result.
    pub fn run<T: Send>(&self, what: impl FnOnce() -> T + Send) -> T {
        std::thread::scope(|scope| scope.spawn(self.inside(what)).join().unwrap())
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let _ = call("ip", &["netns", "del", &self.0]);
    }
}
