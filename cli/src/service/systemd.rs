//! The two instances of systemd that can run the service, and the places of their files.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use essaim_store::Home;
use etcetera::BaseStrategy;

use super::unit::NAME;
use crate::fail::Fail;

/// Instance of systemd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    User,
    System,
}

impl Scope {
    /// Returns this scope if it has the service, or else that of the system if that has it.
    pub fn installed(self) -> Result<Scope, Fail> {
        let has_unit = |scope: &Scope| scope.unit_file().is_ok_and(|file| file.exists());
        let found = [self, Scope::System].into_iter().find(has_unit);
        found.ok_or_else(|| {
            Fail::new("no service is installed", "`essaim service install` installs one")
        })
    }

    /// Checks that this process can change the services.
    pub fn check(self) -> Result<(), Fail> {
        if self == Scope::System && !essaim_os::confine::is_root() {
            return Err(Fail::new("only root can change the service of the system", "use sudo"));
        }
        self.systemctl(&["show", "--property=Version"]).map(drop).map_err(|error| {
            let hint = match Path::new("/run/systemd/system").exists() {
                true => "log in as this user, not through su or sudo, or use --system as root",
                false => {
                    "this machine runs without systemd: let its init system, or the @reboot \
                          line of a crontab, run `essaim join`"
                }
            };
            Fail::new(error.parts().0, hint)
        })
    }

    pub fn unit_file(self) -> Result<PathBuf, Fail> {
        let folder = match self {
            Scope::System => "/etc/systemd/system".into(),
            Scope::User => {
                let base = etcetera::choose_base_strategy()
                    .map_err(|error| Fail::of(&error, "set HOME"))?;
                base.config_dir().join("systemd/user")
            }
        };
        Ok(folder.join(format!("{NAME}.service")))
    }

    /// Returns the path of the service's copy of the swarm's key.
    pub fn key_file(self) -> Result<PathBuf, Fail> {
        let folder = match self {
            Scope::System => "/etc/essaim".into(),
            Scope::User => Home::root().map_err(|error| Fail::of(&error, "set HOME"))?,
        };
        Ok(folder.join("service.swarm"))
    }

    /// Returns the home folder of the system's service. That of a user's is one of the user's homes.
    pub fn home(self) -> Option<PathBuf> {
        (self == Scope::System).then(|| "/var/lib/essaim/essaim/1".into())
    }

    /// Returns the command by which a person controls the services.
    pub fn systemctl_text(self) -> &'static str {
        if self == Scope::System { "sudo systemctl" } else { "systemctl --user" }
    }

    /// Runs systemctl, and returns what it prints.
    pub fn systemctl(self, words: &[&str]) -> Result<String, Fail> {
        let scope = if self == Scope::System { "--system" } else { "--user" };
        run("systemctl", &[&[scope], words].concat())
    }

    /// Returns a property of the service, such as `ActiveState`.
    pub fn property(self, name: &str) -> Result<String, Fail> {
        let line = self.systemctl(&["show", NAME, &format!("--property={name}")])?;
        Ok(line.trim().split_once('=').unwrap_or_default().1.to_owned())
    }
}

/// Runs a program of the system, and returns what it prints.
pub fn run(program: &str, words: &[&str]) -> Result<String, Fail> {
    let failed = |reason: &dyn std::fmt::Display| {
        Fail::new(
            format!("`{program} {}` has failed: {reason}", words.join(" ")),
            "run it yourself",
        )
    };
    let done = Command::new(program).args(words).stdin(Stdio::null()).output();
    let done = done.map_err(|error| failed(&error))?;
    if !done.status.success() {
        return Err(failed(&String::from_utf8_lossy(&done.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}
