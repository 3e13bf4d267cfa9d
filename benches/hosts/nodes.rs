//! essaim in the lab. Only the computing threads of its sandboxes are under a host's quota, so that
//! fixed costs have their real size as long as the machine has cores to spare.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::io::BufRead;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::thread::scope;
use std::time::{Duration, Instant, SystemTime};

use essaim_test_support::{essaim, process, root, until};

use crate::cases::Swarm;
use crate::lab::{Host, Lab};
use crate::messages::Messages;
use crate::system::{Ran, System, follow};
use crate::work::Job;

/// Port of the first worker, which all others know if the network has no multicast.
const PORT: u16 = 4_001;
/// Time within which a new thread has its name.
const NAMED: Duration = Duration::from_millis(200);

/// Nodes of one swarm on the hosts of a lab.
pub struct Nodes<'a> {
    lab: &'a Lab,
    job: &'a Job,
    /// Further options of `essaim run`.
    options: &'a [String],
    swarm: Swarm,
    /// Value of the option `--swarm`.
    name: OsString,
    /// Time at which each thread was first seen without a quota.
    seen: Mutex<HashMap<u32, Instant>>,
    /// CPU time in seconds that computing threads had beyond their quotas, before they were found.
    leaked: Mutex<f64>,
}

impl<'a> Nodes<'a> {
    /// Creates the swarm, and has each host compile the program.
    pub fn new(lab: &'a Lab, job: &'a Job, swarm: Swarm, options: &'a [String]) -> Nodes<'a> {
        let mut name = OsString::from("public");
        if matches!(swarm, Swarm::Private | Swarm::Tabs) {
            name = lab.folder().join("lab.swarm").into();
            let key = fs::File::options().write(true).create_new(true).mode(0o600).open(&name);
            let mut new = lab.author().command(essaim());
            new.args(["swarm", "new", "lab"]).stdout(key.unwrap());
            assert!(new.status().unwrap().success());
        }
        for host in lab.hosts.iter().chain(&lab.twin) {
            let mut run = host.command(essaim());
            run.args(["run", "--home"]);
            run.arg(host.folder.join("warm")).arg(&job.words[0]).arg("0..1").args(&job.words[2..]);
            assert!(run.status().unwrap().success(), "see {}", host.log().display());
        }
        let (seen, leaked) = Default::default();
        let nodes = Nodes { lab, job, options, swarm, name, seen, leaked };
        if swarm == Swarm::Tabs {
            fs::write(lab.folder().join("link"), "").unwrap();
            lab.author().start(&mut nodes.node(lab.author(), "serve"));
        }
        nodes
    }

    /// Gives a new link to the browsers, and waits until all of them lend their cores.
    fn invite(&self) {
        let author = self.lab.author();
        let said = |words: &[&str]| {
            author.command(essaim()).args(words).stdout(Stdio::piped()).output().unwrap().stdout
        };
        said(&["invite", "--revoke"]);
        fs::write(self.lab.folder().join("link"), said(&["invite"])).unwrap();
        let tabs = || said(&["peers", "--json", "--within", "1ms"]).lines().count();
        until("the browsers lend their cores", || tabs() == self.lab.workers().len());
    }

    /// Returns the command `essaim VERB` for a host. In a local network, hosts find each other by
    /// multicast DNS.
    fn node(&self, host: &Host, verb: &str) -> Command {
        let mut node = host.command(essaim());
        node.args([verb, "--name", &host.name, "--public", "--swarm"]).arg(&self.name);
        node.args(["--cpus", if host.share > 0.0 { "1" } else { "0" }]);
        if let Some(first) = self.lab.workers().first()
            && !self.lab.net.delay.is_zero()
        {
            let option = if host.name == first.name { "--listen" } else { "--peer" };
            node.args(["--no-mdns", option, &format!("{}:{PORT}", first.address)]);
        }
        node
    }

    /// Runs the job on a host without peers, and returns its end and the CPU time of its results.
    fn run_alone(&self, host: &Host) -> Result<(Instant, f64), String> {
        let mut run = host.command(essaim());
        let log = host.folder.join("joblog");
        run.args(["run", "--no-mdns", "--no-cache", "--cpus", "1", "--public", "--swarm"])
            .arg(&self.name);
        run.arg("--joblog").arg(&log).args(self.options);
        follow(run.args(&self.job.words), drop)?;
        Ok((Instant::now(), rows(&log).iter().map(|(_, _, runtime)| runtime).sum()))
    }

    /// Moves the computing threads of new sandboxes under the quotas of their hosts.
    pub fn slow_down(&self) {
        let (mut seen, now) = (self.seen.lock().unwrap(), Instant::now());
        let threads = self.lab.cgroups.free_threads().into_iter();
        *seen = threads.map(|id| (id, seen.get(&id).copied().unwrap_or(now))).collect();
        for (thread, _) in seen.iter().filter(|(_, since)| now < **since + NAMED) {
            if let Some(host) = self.host_of(*thread).filter(|host| host.quota.add(*thread)) {
                let used = process::thread_cpu_seconds(*thread);
                *self.leaked.lock().unwrap() += used * (1.0 - host.share);
            }
        }
    }

    /// Returns the host of a thread that runs chunks in a sandbox process, or in a browser.
    fn host_of(&self, thread: u32) -> Option<&Host> {
        let read = |file| fs::read_to_string(format!("/proc/{thread}/{file}")).ok();
        let name = read("comm")?;
        let is_sandbox = || read("cmdline").is_some_and(|it| it.contains("sandbox-process\0run\0"));
        let runs =
            name.starts_with("DedicatedWorker") || name.starts_with("essaim-run") && is_sandbox();
        runs.then_some(())?;
        let node = process::parent(thread)?;
        let inode = |path: String| fs::metadata(path).ok().map(|it| it.ino());
        let namespace = inode(format!("/proc/{node}/ns/net"))?;
        let of = |host: &Host| inode(format!("/var/run/netns/{}", host.namespace.name()));
        self.lab.hosts.iter().find(|host| of(host) == Some(namespace))
    }
}

impl System for Nodes<'_> {
    fn start_worker(&self, host: &Host) {
        if self.swarm == Swarm::Tabs {
            let mut python = host.command(root().join("target/page/bin/python"));
            let script = root().join("benches/hosts/tab.py");
            return host.start(python.arg(script).arg(self.lab.folder().join("link")));
        }
        host.start(self.node(host, "join").args(["--nice", "0"]));
    }

    fn run(&self, begin: &mut dyn FnMut()) -> Result<Ran, String> {
        let author = self.lab.author();
        let log = self.lab.folder().join("joblog");
        let mut run = self.node(author, "run");
        run.arg("--no-cache").arg("--joblog").arg(&log).args(self.options);
        if self.swarm == Swarm::Public {
            run.arg("--home").arg(tempfile::tempdir_in(&author.folder).unwrap().keep());
        }
        if self.swarm == Swarm::Tabs {
            self.invite();
        }
        *self.leaked.lock().unwrap() = 0.0;
        let mut lines = Vec::new();
        begin();
        let began = Instant::now();
        let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap();
        let (ended, twin) = scope(|scope| {
            let twin = self.lab.twin.as_ref().map(|twin| scope.spawn(|| self.run_alone(twin)));
            follow(run.args(&self.job.words), |line| lines.push((Instant::now(), line)))?;
            Ok::<_, String>((Instant::now(), twin.map(|twin| twin.join().unwrap()).transpose()?))
        })?;
        let mut hosts = Vec::new();
        let mut work = 0.0;
        let mut first = f64::MAX;
        for (host, start, runtime) in rows(&log) {
            hosts.push(host);
            work += runtime;
            first = first.min(start + runtime - since_1970.as_secs_f64());
        }
        let first = began + Duration::from_secs_f64(first.max(0.0));
        let leaked = *self.leaked.lock().unwrap();
        Ok(Ran { ended, twin, lines, first, hosts, work: work - leaked, work_inside: work })
    }

    fn messages(&self) -> Option<Messages> {
        Messages::of(self.lab.workers())
    }
}

/// Returns the host, the start and the CPU time of each chunk in the file of `--joblog`.
fn rows(log: &Path) -> Vec<(String, f64, f64)> {
    let row = |row: &str| {
        let fields: Vec<&str> = row.split('\t').map(str::trim).collect();
        (fields[1].to_owned(), fields[2].parse().unwrap(), fields[3].parse().unwrap())
    };
    fs::read_to_string(log).unwrap().lines().skip(1).map(row).collect()
}
