//! Hosts for the tests of ssh. A script stands in for `ssh`, and each host is a folder.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use essaim_test_support::{World, essaim, guest, script, until, with_path};

/// Runs the command of `ssh OPTIONS -- HOST COMMAND` in the host's folder, like a talkative shell.
pub const SSH: &str = r#"#!/bin/sh
printf '%s\n' "$*" >>"$HOSTS/words"
while [ "$1" != -- ]; do shift; done
[ -d "$HOSTS/$2" ] || { echo "ssh: connect to host $2 port 22: No route to host" >&2; exit 255; }
printf 'Welcome'
# The worker is no child of the process that essaim ends.
env -i HOME="$HOSTS/$2" TMPDIR="$HOSTS/$2/tmp" PATH="$HOSTS/$2/bin:/usr/bin:/bin" sh -c "$3"
"#;

pub struct Lab(pub World);

impl Lab {
    /// Creates hosts on which essaim is installed.
    pub fn new(hosts: &[&str]) -> Lab {
        let lab = Lab(World::new("ssh"));
        script(lab.path("bin/ssh"), SSH);
        for host in hosts {
            lab.add(host);
            symlink(essaim(), lab.path(&format!("{host}/bin/essaim"))).unwrap();
        }
        lab
    }

    pub fn add(&self, host: &str) {
        for folder in ["bin", "tmp", ".config/essaim"] {
            fs::create_dir_all(self.path(host).join(folder)).unwrap();
        }
        // Only the owner's conditions count there.
        let settings =
            "listen = '192.0.2.1:1'\n[join]\nnice = 0\nssh = 'dead'\nhttp = '192.0.2.1:1'";
        self.0.file(&format!("{host}/.config/essaim/essaim.toml"), settings);
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.dir.path().join(name)
    }

    pub fn verb(&self, verb: &str) -> Command {
        let mut command = with_path(self.0.at(&self.path("author"), verb), self.path("bin"));
        command.env("HOSTS", self.0.dir.path());
        command
    }

    /// Returns a command that prints the numbers below `count`, on the hosts alone.
    pub fn count(&self, hosts: &str, count: u32) -> Command {
        let mut command = self.verb("run");
        command.args(["--json", "--cpus", "0", "-S", hosts]).arg(guest("slow")).arg(":::");
        command.args((0..count).map(|number| number.to_string()));
        command
    }

    /// Returns the processes whose home is that of a host.
    pub fn processes(&self, host: &str) -> Vec<u32> {
        let home = format!("HOME={}\0", self.path(host).display());
        let is_there = |id: &u32| {
            let variables = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
            String::from_utf8_lossy(&variables).contains(&home)
        };
        let ids = fs::read_dir("/proc").unwrap().flatten();
        ids.filter_map(|it| it.file_name().to_str()?.parse().ok()).filter(is_there).collect()
    }

    pub fn is_left_clean(&self, host: &str) {
        until("no process and no file is left on the host", || {
            self.processes(host).is_empty()
                && fs::read_dir(self.path(host).join("tmp")).unwrap().count() == 0
        });
    }
}
