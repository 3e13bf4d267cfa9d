//! HyperQueue and Dask in the lab. Their servers run on the author's host, and their clock starts
//! when the client is connected. A task passes its items to its host's *core*, a thread of this
//! process. Like the sandbox of essaim, only that thread is under the host's quota.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Instant;

use essaim_test_support::root;

use crate::item;
use crate::lab::{Host, Lab};
use crate::messages::Messages;
use crate::system::{Ran, System, follow};

/// Number of items in a task.
const TASK_ITEMS: u64 = 16;

/// Server and workers of a rival.
pub struct Rival<'a> {
    lab: &'a Lab,
    /// Name of the system, as `rivals.py` knows it.
    name: &'static str,
    items: u64,
}

/// Returns the Python of the environment that `benches/peers/install` creates.
fn python() -> PathBuf {
    let venv = std::env::var_os("ESSAIM_PEERS_VENV").map(PathBuf::from);
    venv.unwrap_or_else(|| root().join("benches/peers/venv")).join("bin/python")
}

/// True if a rival is installed.
pub fn is_installed(name: &str) -> bool {
    let mut import = Command::new(python());
    import.args(["-c", &format!("import {name}")]).stderr(Stdio::null());
    import.status().is_ok_and(|status| status.success())
}

impl<'a> Rival<'a> {
    /// Starts the server, and the cores of the workers.
    pub fn new(lab: &'a Lab, name: &'static str, items: u64) -> Rival<'a> {
        let rival = Rival { lab, name, items };
        lab.author().start(&mut rival.command(lab.author(), "server"));
        lab.workers().iter().for_each(start_core);
        rival
    }

    fn command(&self, host: &Host, role: &str) -> Command {
        let mut command = host.command(python());
        command.arg(root().join("benches/hosts/rivals.py")).args([self.name, role]);
        command.args(["--server", &self.lab.author().address, "--address", &host.address]);
        command.args(["--workers", &self.lab.workers().len().to_string()]);
        command.args(["--items", &self.items.to_string(), "--per-task", &TASK_ITEMS.to_string()]);
        command.arg("--folder").arg(self.lab.folder());
        command.arg("--task").arg(std::env::current_exe().unwrap());
        command
    }
}

impl Drop for Rival<'_> {
    fn drop(&mut self) {
        for host in self.lab.workers() {
            // A core ends at an empty request.
            let _ = UnixStream::connect(host.folder.join("core")).and_then(|mut c| writeln!(c));
        }
    }
}

impl System for Rival<'_> {
    fn start_worker(&self, host: &Host) {
        host.start(&mut self.command(host, "worker"));
    }

    fn run(&self, begin: &mut dyn FnMut()) -> Result<Ran, String> {
        let now = Instant::now();
        let mut ran = Ran {
            ended: now,
            twin: None,
            lines: Vec::new(),
            first: now,
            hosts: Vec::new(),
            work: 0.0,
            work_inside: 0.0,
        };
        follow(&mut self.command(self.lab.author(), "job"), |line| {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["ready"] => begin(),
                ["first"] => ran.first = Instant::now(),
                ["task", host, seconds] => {
                    ran.hosts.push(host.to_owned());
                    ran.work += seconds.parse::<f64>().unwrap();
                    ran.ended = Instant::now();
                }
                _ => ran.lines.push((Instant::now(), line)),
            }
        })?;
        Ok(ran)
    }

    fn messages(&self) -> Option<Messages> {
        None
    }
}

/// Starts a host's core. It answers a line `FROM TO` with the lines of these items, and then with
/// `task HOST SECONDS`.
fn start_core(host: &Host) {
    let listener = UnixListener::bind(host.folder.join("core")).unwrap();
    let name = host.name.clone();
    let quota = host.quota.clone();
    std::thread::spawn(move || {
        let thread = rustix::thread::gettid().as_raw_nonzero().get().cast_unsigned();
        assert!(quota.add(thread));
        for mut client in listener.incoming().map_while(Result::ok) {
            // The task may have been killed.
            let Some(Ok(request)) = BufReader::new(&client).lines().next() else { continue };
            let Some((from, to)) = request.split_once(' ') else { return };
            let before = own_cpu_seconds();
            let items = from.parse().unwrap()..to.parse().unwrap();
            let mut answer: Vec<u8> = items.flat_map(|item| item::compute(item, 0)).collect();
            writeln!(answer, "task {name} {}", own_cpu_seconds() - before).unwrap();
            let _ = client.write_all(&answer);
        }
    });
}

fn own_cpu_seconds() -> f64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// Runs a task of HyperQueue, which is a process: prints the answer of this host's core.
pub fn task(request: &str) {
    let home = PathBuf::from(std::env::var_os("HOME").unwrap());
    let mut core = UnixStream::connect(home.join("core")).unwrap();
    core.write_all(format!("{request}\n").as_bytes()).unwrap();
    std::io::copy(&mut core, &mut std::io::stdout()).unwrap();
}
