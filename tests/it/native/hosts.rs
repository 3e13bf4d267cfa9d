//! Other machines of an author, which show its files in each of the two ways. They run as a plain user, who cannot read these
//! files on the disk.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use essaim_test_support::native::private;
use essaim_test_support::{Worker, cannot_run, essaim, root, run, script};

use super::machines::USER;
use super::pipeline::Pipeline;

/// Way in which a machine takes part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Its owner has typed `essaim join --native`.
    Lender,
    /// The author names it with `-S host`.
    Login,
}

/// Compiles a program in `tests/it/guests`.
pub fn compile(name: &str, options: &[&str], to: &Path) {
    let source = root().join(format!("tests/it/guests/{name}.c"));
    run(Command::new("cc").arg(source).args(["-pthread", "-o"]).arg(to).args(options), b"").well();
}

/// True if the test can act as other users, and mount a view.
pub fn has_hosts() -> bool {
    let has_hosts = fs::read_dir("/root").is_ok() && Path::new("/dev/fuse").exists();
    if !has_hosts {
        cannot_run("as root, with /dev/fuse");
    }
    has_hosts
}

/// Calls a test with a lender and with a login, each with a mount and with a tracer.
pub fn on_each_host(test: impl Fn(&Pipeline)) {
    if has_hosts() {
        for part in [Part::Lender, Part::Login] {
            test(&Pipeline::with_host(part, &[]));
            test(&Pipeline::with_host(part, &["no-namespaces"]));
        }
    }
}

impl Pipeline {
    /// Returns an author whose only other machine imitates the `systems` of `guests/system.c`.
    pub fn with_host(part: Part, systems: &[&str]) -> Pipeline {
        Pipeline::behind(part, systems, "")
    }

    /// Works as [`Pipeline::with_host`] does. Root first runs the line `mounts` in the machine's home, in mounts of its own.
    pub fn behind(part: Part, systems: &[&str], mounts: &str) -> Pipeline {
        eprintln!("{part:?} with {systems:?} {mounts}");
        let mut pipeline = Pipeline::in_world(private(), 0, &[]);
        let folder = pipeline.world.dir.path().to_owned();
        let home = pipeline.host();
        for name in ["host/bin", "host/scratch", "host/.config/essaim", "client/bin", "devices"] {
            fs::create_dir_all(folder.join(name)).unwrap();
        }
        fs::copy(pipeline.world.swarm(), home.join("key")).unwrap();
        let settings = "listen = '127.0.0.1:0'\n[join]\nnice = 0";
        fs::write(home.join(".config/essaim/essaim.toml"), settings).unwrap();
        run(Command::new("chown").args(["-R", &USER.to_string()]).arg(&home), b"").well();
        if fs::hard_link(essaim(), home.join("bin/essaim")).is_err() {
            run(Command::new("cp").arg(essaim()).arg(home.join("bin")), b"").well();
        }
        if !systems.is_empty() {
            compile("system", &[], &home.join("bin/system"));
        }
        let systems: String = systems.iter().map(|name| format!("system {name} ")).collect();
        // Without udev, only root may open this machine's own device.
        let fuse = "mount -t tmpfs none ../devices; mknod -m 666 ../devices/fuse c 10 229; mount --bind ../devices/fuse /dev/fuse";
        let enter = format!(
            r#"#!/bin/sh
            cd {home:?}; exec env -i HOME="$PWD" PATH="$PWD/bin:/usr/bin:/bin" ESSAIM_SCRATCH="$PWD/scratch" TMPDIR="$PWD/scratch" \
                unshare --mount sh -ec '{fuse}; {mounts}
                exec {systems}setpriv --reuid={USER} --regid={USER} --clear-groups "$@"' sh "$@""#
        );
        script(folder.join("client/bin/enter"), &enter);
        let ssh = "#!/bin/sh\nwhile [ \"$1\" != -- ]; do shift; done; exec enter sh -c \"$3\"";
        script(folder.join("client/bin/ssh"), ssh);
        fs::set_permissions(pipeline.path(""), fs::Permissions::from_mode(0o700)).unwrap();
        pipeline.has_login = part == Part::Login;
        if part == Part::Lender {
            let mut join = Command::new(folder.join("client/bin/enter"));
            join.args(["essaim", "join", "--native", "--no-mdns", "--swarm", "key"]);
            pipeline.workers.push(Worker::start(join));
        }
        pipeline
    }

    /// Returns the home folder of the other machine.
    pub fn host(&self) -> PathBuf {
        self.world.dir.path().join("host")
    }
}
