//! Author of steps, with its workers.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use essaim_test_support::native::{open_folder, private, worker};
use essaim_test_support::{Process, Ran, Worker, World, copy_env, essaim, process, run, with_path};
use serde_json::Value;

/// Author whose steps run in a folder of their own. The node that they start is killed with it.
pub struct Pipeline {
    pub world: World,
    pub workers: Vec<Worker>,
    /// Folder that steps on all machines can change.
    pub signs: PathBuf,
    /// True if all work goes to the [host](super::hosts) of `-S`.
    pub has_login: bool,
}

impl Pipeline {
    pub fn new(workers: usize) -> Pipeline {
        Pipeline::in_world(private(), workers, &[])
    }

    pub fn in_world(world: World, workers: usize, options: &[&str]) -> Pipeline {
        let signs = open_folder(&world, "signs");
        fs::create_dir(world.dir.path().join("work")).unwrap();
        let options = [options, &["--allow-write", signs.to_str().unwrap()]].concat();
        let workers = (0..workers).map(|_| worker(&world, &options)).collect();
        Pipeline { workers, world, signs, has_login: false }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.world.dir.path().join("work").join(name)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub fn names(&self) -> Vec<String> {
        let names = fs::read_dir(self.path(""))
            .unwrap()
            .map(|it| it.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = names.collect();
        names.sort();
        names
    }

    pub fn home(&self) -> PathBuf {
        self.world.dir.path().join("author")
    }

    /// Returns `essaim VERB` in the working folder. If there are other machines, they get all work.
    pub fn command(&self, verb: &str) -> Command {
        let mut command = self.world.at(&self.home(), verb);
        let is_alone = self.workers.is_empty() && !self.has_login;
        command.current_dir(self.path("")).args(["--cpus", if is_alone { "1" } else { "0" }]);
        command.args(self.workers.iter().flat_map(|worker| ["--peer", &worker.address]));
        if self.has_login {
            command = with_path(command, self.world.dir.path().join("client/bin"));
            command.args(["-S", "2/host"]);
        }
        command
    }

    /// Returns the command for a job whose chunks run as here.
    pub fn job(&self, options: &[&str]) -> Command {
        let mut command = self.command("run");
        command.args(["--native", "--as-here"]).args(options);
        command
    }

    /// Returns `essaim parallel` for the [host](super::hosts) of `-S`. This machine runs only the jobs that are dropped.
    pub fn parallel(&self, slots: u32) -> Command {
        let mut command = Command::new(essaim());
        copy_env(&self.world.bare("parallel"), &mut command);
        command.args(["--no-mdns", "--listen", "127.0.0.1:0", "--home"]).arg(self.home());
        command.args(["parallel", "-S", &format!("{slots}/host")]).current_dir(self.path(""));
        with_path(command, self.world.dir.path().join("client/bin"))
    }

    pub fn exec(&self, words: &[&str]) -> Command {
        let mut command = self.command("exec");
        command.args(["--env", &format!("SIGNS={}", self.signs.display())]).args(words);
        command
    }

    pub fn shell(&self, words: &[&str], script: &str) -> Command {
        self.exec(&[words, &["--", "sh", "-c", script]].concat())
    }

    pub fn run(&self, words: &[&str], script: &str) -> Ran {
        run(&mut self.shell(words, script), b"")
    }

    /// Starts a step, and returns it with its first line.
    pub fn start(&self, words: &[&str], script: &str) -> (Process, String) {
        let mut step = Process(self.shell(words, script).stdout(Stdio::piped()).spawn().unwrap());
        let mut line = String::new();
        BufReader::new(step.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        (step, line)
    }

    pub fn timeline(&self) -> Value {
        let top = run(self.world.at(&self.home(), "top").arg("--json"), b"").well();
        serde_json::from_slice::<Value>(&top.stdout).unwrap()["nodes"][0]["steps"].take()
    }

    /// Returns the processes that are nodes for these steps.
    pub fn nodes(&self) -> Vec<u32> {
        let is_node = |id: &u32| {
            let words = fs::read_to_string(format!("/proc/{id}/cmdline")).unwrap_or_default();
            words.contains("--node=") && words.contains(self.home().to_str().unwrap())
        };
        let ids = fs::read_dir("/proc")
            .unwrap()
            .filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
        ids.filter(is_node).collect()
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        self.nodes().into_iter().for_each(|node| _ = process::signal(node, "KILL"));
    }
}
