//! Swarm for a single test. It has a name that no other swarm has, and a temporary folder with the
//! homes of its nodes.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::Value;
use tempfile::TempDir;

use crate::{essaim, run};

/// The swarm of one test, and its temporary folder. In a struct with nodes, it is the last field, so
/// that the folder is removed after the nodes have ended.
#[derive(Debug)]
pub struct World {
    /// Temporary folder of the test, which is removed when the test ends.
    pub dir: TempDir,
    swarm: String,
    homes: AtomicU32,
}

impl World {
    /// Creates the folder of a public swarm whose name begins with `name`.
    #[must_use]
    pub fn new(name: &str) -> World {
        World {
            dir: tempfile::tempdir().unwrap(),
            swarm: format!("{name}-{}", std::process::id()),
            homes: AtomicU32::new(0),
        }
    }

    /// Creates the folder of a private swarm, and its key.
    #[must_use]
    pub fn private() -> World {
        let world = World::new("private");
        let key = run(world.bare("swarm").args(["new", "lab"]), b"").well().stdout;
        let file = world.file("lab.swarm", key);
        world.in_swarm(file.to_str().unwrap())
    }

    /// Selects another swarm for the test's nodes: the name of a public one, or a key file. With
    /// an empty text, they are in no swarm until they are paired.
    #[must_use]
    pub fn in_swarm(mut self, swarm: impl Into<String>) -> World {
        self.swarm = swarm.into();
        self
    }

    /// Returns the command `essaim VERB` for a new node that finds only the peers named in its
    /// arguments.
    pub fn alone(&self, verb: &str) -> Command {
        let mut command = self.near(verb);
        command.arg("--no-mdns");
        command
    }

    /// Returns the command `essaim VERB` for a new node that finds the test's other nodes by
    /// itself.
    pub fn near(&self, verb: &str) -> Command {
        let home =
            self.dir.path().join(format!("home{}", self.homes.fetch_add(1, Ordering::Relaxed)));
        let mut command = self.bare(verb);
        command.arg("--home").arg(home);
        command
    }

    /// Returns the command `essaim VERB` for a node with the given home. The node finds only the
    /// peers that its arguments name.
    pub fn at(&self, home: &Path, verb: &str) -> Command {
        let mut command = self.bare(verb);
        command.arg("--no-mdns").arg("--home").arg(home);
        command
    }

    /// Returns the command `essaim VERB` of the test's author, with messages in JSON. All commands of
    /// the author use the same home folder.
    pub fn author(&self, verb: &str) -> Command {
        let mut command = self.at(&self.dir.path().join("author"), verb);
        command.arg("--json");
        command
    }

    /// Returns the unfinished jobs in a home folder, as `essaim jobs` lists them.
    #[track_caller]
    pub fn jobs(&self, home: &Path) -> Vec<Value> {
        run(self.bare("jobs").arg("--json").arg("--home").arg(home), b"").well().unfinished_jobs()
    }

    /// Returns the command `essaim VERB` for a node on loopback in the test's swarm. The command
    /// names no home. Nodes that lend cores run programs at the priority of the test. With the lowest
    /// priority, a test beside other busy processes would hardly get any time.
    pub fn bare(&self, verb: &str) -> Command {
        let mut command = Command::new(essaim());
        command.arg(verb).args(["--listen", "/ip4/127.0.0.1/tcp/0"]);
        if !self.swarm.is_empty() {
            command.args(["--swarm", &self.swarm]);
        }
        if verb == "join" {
            command.args(["--nice", "0"]);
        }
        command
            .env("XDG_RUNTIME_DIR", self.dir.path())
            .env("XDG_DATA_HOME", self.dir.path().join("data"))
            .env("XDG_CONFIG_HOME", self.dir.path().join("config"))
            .env("XDG_CACHE_HOME", self.dir.path().join("cache"))
            .env("ESSAIM_SCRATCH", self.dir.path())
            .env("ESSAIM_UNCONFINED", "1")
            .env("NO_COLOR", "1");
        // A failure on another machine would name the secrets of whoever runs the tests.
        for (name, _) in std::env::vars_os() {
            let upper = name.to_string_lossy().to_uppercase();
            if ["TOKEN", "SECRET", "PASS", "KEY", "AUTH", "CREDENTIAL"]
                .iter()
                .any(|it| upper.contains(it))
            {
                command.env_remove(name);
            }
        }
        for name in ["ESSAIM_HOME", "ESSAIM_SWARM", "ESSAIM_PUBLIC", "ESSAIM_PYTHON"] {
            command.env_remove(name);
        }
        if self.is_public() {
            command.env("ESSAIM_PUBLIC", "1");
        }
        command.stdin(Stdio::null());
        command
    }

    /// True if the swarm has a name, and no key file.
    fn is_public(&self) -> bool {
        !self.swarm.is_empty() && !Path::new(&self.swarm).is_file()
    }

    /// Returns the name of the swarm.
    #[must_use]
    pub fn swarm(&self) -> &str {
        &self.swarm
    }

    /// Writes a file to the test's temporary folder, and returns its path.
    pub fn file(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.dir.path().join(name);
        std::fs::write(&path, content).unwrap();
        path
    }
}
