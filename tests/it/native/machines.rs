//! Machines on which essaim runs as root and as a plain user, with and without namespaces. If the test is
//! not root itself, it has only the plain user.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::PathBuf;
use std::process::Command;

use essaim_test_support::{Ran, Worker, World, cannot_run, copy_env, essaim, run};

use super::{guest_of, open_folder, private, with_script};

/// Number of the plain user and group, if the test is root.
pub const USER: u32 = 4_242;
/// Script that runs its arguments where no further user namespace can be made.
const NO_NAMESPACES: &str = "echo 0 >/proc/sys/user/max_user_namespaces &&
    exec setpriv --inh-caps=-all --ambient-caps=-all \"$@\"";

/// Machine on which essaim runs in one way.
pub struct Machine {
    pub world: World,
    /// Words before the command `essaim`.
    pub prefix: Vec<String>,
    /// User to whom the files of the machine's owner belong.
    pub owner: u32,
    pub has_namespaces: bool,
}

/// Calls a test for each kind of machine.
pub fn on_each_machine(test: impl Fn(&Machine)) {
    on_machines(false, test);
}

/// Calls a test for each kind of machine, and for those of a plain user with the first version of Landlock.
pub fn on_each_kernel(test: impl Fn(&Machine)) {
    on_machines(true, test);
}

fn on_machines(has_first_landlock: bool, test: impl Fn(&Machine)) {
    let me = fs::metadata("/proc/self").unwrap().uid();
    let words = |text: String| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let user = if me == 0 { USER } else { me };
    let switch = format!("setpriv --reuid={USER} --regid={USER} --clear-groups");
    let plain = if me == 0 { words(switch) } else { Vec::new() };
    let mut bare = plain.clone();
    bare.extend(words(format!("unshare --map-user={user} --map-group={user} --keep-caps sh -c")));
    bare.extend([NO_NAMESPACES, "sh"].map(str::to_owned));
    let mut kinds = vec![(plain, user, true), (bare, user, false)];
    if has_first_landlock {
        let first = |(prefix, owner, has_namespaces): (Vec<String>, _, _)| {
            (
                [prefix, words("env ESSAIM_FIRST_LANDLOCK=1".to_owned())].concat(),
                owner,
                has_namespaces,
            )
        };
        kinds.extend(kinds.clone().into_iter().map(first));
    }
    if me == 0 {
        let weak = words("setpriv --bounding-set=-sys_admin --inh-caps=-sys_admin".to_owned());
        kinds.extend([(Vec::new(), 0, true), (weak, 0, false)]);
    } else {
        cannot_run("as root");
    }
    if !Command::new("unshare").args(["-r", "true"]).status().is_ok_and(|it| it.success()) {
        cannot_run("with user namespaces");
        kinds.retain(|(_, owner, _)| *owner == 0);
    }
    for (prefix, owner, has_namespaces) in kinds {
        eprintln!("user {owner}, namespaces: {has_namespaces}, {:?}", prefix.last());
        let world = private();
        // The plain user may not reach the folder of the command.
        let command = world.dir.path().join("essaim-command");
        if fs::hard_link(essaim(), &command).is_err() {
            run(Command::new("cp").arg(essaim()).arg(&command), b"").well();
        }
        for entry in ["data", "cache", "lab.swarm"].map(|it| world.dir.path().join(it)) {
            let _ = Command::new("chown").args(["-fR", &owner.to_string()]).arg(entry).status();
        }
        test(&Machine { world, prefix, owner, has_namespaces });
    }
}

impl Machine {
    /// Returns the command `essaim VERB` of the machine's owner.
    pub fn command(&self, verb: &str) -> Command {
        let inner = self.world.at(&self.path("owner"), verb);
        let mut command = Command::new("env");
        command.args(&self.prefix).arg(self.path("essaim-command")).args(inner.get_args());
        copy_env(&inner, &mut command);
        command.current_dir(self.world.dir.path());
        command
    }

    /// Returns the command for a native job of the owner on this machine.
    pub fn own_job(&self) -> Command {
        let mut command = self.command("run");
        command.args(["--native", "--cpus", "1"]);
        command
    }

    /// Returns the command by which the machine lends itself to native programs.
    pub fn join(&self, options: &[&str]) -> Command {
        let mut command = self.command("join");
        command.arg("--native").args(options);
        command
    }

    pub fn lend(&self, options: &[&str]) -> Worker {
        Worker::start(self.join(options))
    }

    /// Gives the command of another user folders of its own.
    pub fn as_other_user(&self, mut command: Command) -> Command {
        for name in ["XDG_RUNTIME_DIR", "XDG_DATA_HOME", "XDG_CACHE_HOME", "ESSAIM_SCRATCH"] {
            command.env(name, open_folder(&self.world, &format!("other/{name}")));
        }
        command
    }

    /// Returns the command of another user for a job on the `lender`. It brings no files and no software, and each chunk has a
    /// folder of its own.
    pub fn job(&self, lender: &Worker, options: &[&str]) -> Command {
        let mut command = self.as_other_user(guest_of(&self.world, &[lender]));
        command.arg("--discard").args(options);
        command
    }

    /// Runs a script for `sh` as such a [job](Machine::job).
    pub fn sh(&self, lender: &Worker, script: &str, value: &str) -> Ran {
        run(with_script(&mut self.job(lender, &[]), script, &[value]), b"")
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.world.dir.path().join(name)
    }

    /// Creates a file of the owner that only the confinement protects.
    pub fn own_file(&self, name: &str) -> String {
        let file = open_folder(&self.world, "own").join(name);
        fs::write(&file, "private").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).unwrap();
        chown(&file, Some(self.owner), None).unwrap();
        file.display().to_string()
    }
}
