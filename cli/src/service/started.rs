//! `essaim service` on macOS and Windows. The service always has the account of its user.

use std::fs::{self, File};
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_base::terminal_filter::TerminalFilter;
use essaim_service::Service;
use essaim_service::control::{self, LendingRequest};
use essaim_store::{Home, HomeError};
use serde_json::json;

use super::install::{START, check_swarm, command_line, delete, text, whom, write, write_key};
use super::runner::{Definition, log_of};
use super::starter::Starter;
use super::systemd::Scope;
use crate::args::Join;
use crate::console::{Console, print, print_text};
use crate::fail::Fail;
use crate::node::NodeOptions;
use crate::{lending, stdio};

/// Interval between two looks at the node or its log.
const LOOK: Duration = Duration::from_millis(200);
/// Number of the latest lines of the log that are printed.
const LINES: usize = 100;

/// Service of this user, which may not be installed.
pub struct Started {
    starter: Starter,
    /// File with the [`Definition`].
    file: PathBuf,
}

impl Started {
    pub fn by(starter: Starter) -> Result<Started, Fail> {
        Ok(Started { starter, file: Scope::User.key_file()?.with_extension("json") })
    }

    fn installed(&self) -> Result<Definition, Fail> {
        let none =
            |_| Fail::new("no service is installed", "`essaim service install` installs one");
        Definition::read(&self.file).map_err(none)
    }

    /// Installs or replaces the service, and waits until its node runs. With `only_print`, prints
    /// the starter's description instead.
    pub async fn install(
        &self,
        console: Console,
        options: &NodeOptions,
        join: &Join,
        at_boot: bool,
        only_print: bool,
    ) -> Result<(), Fail> {
        let link = check_swarm(options, join).await?;
        if at_boot && self.starter == Starter::Launchd {
            let hint = "leave out --system: the service then starts when you log in";
            return Err(Fail::new("macOS has no service of the system", hint).wrong_use());
        }
        let own =
            std::env::current_exe().map_err(|error| Fail::of(&error, "install essaim again"))?;
        let entry =
            self.starter.text(&text(own.as_os_str())?, &text(self.file.as_os_str())?, at_boot);
        if only_print {
            return stdio::print(entry.as_bytes());
        } else if at_boot && !essaim_os::confine::is_root() {
            let hint =
                "run this command in a terminal that you have opened with \"Run as administrator\"";
            return Err(Fail::new("only an administrator can start a service at boot", hint));
        }
        self.stop().await?;
        let home = PathBuf::from(text(options.open_home()?.dir().as_os_str())?);
        let (words, variables) = command_line(options, Scope::User, join, &own, &home)?;
        let variables = variables.into_iter().map(|(name, value)| (name.into(), value)).collect();
        let definition = Definition { words, variables, home, at_boot };
        write_key(options, link, Scope::User)?;
        write(&self.file, || fs::write(&self.file, serde_json::to_vec(&definition)?))?;
        let path = self.starter.entry(&self.file)?;
        write(&path, || fs::write(&path, self.starter.encode(&entry)))?;
        if let Err(fail) = self.start(&path, &definition.home).await {
            // The first error is the one that explains the other.
            let _ = self.stop().await;
            return Err(fail);
        }
        let swarm = &options.swarm;
        let unit = path.to_string_lossy();
        let whom = whom(options, &definition.home).await;
        let message = format!(
            "essaim: the service lends this machine's cores to {whom} ({unit})\n  \
             it starts {}; `essaim service uninstall` removes it",
            when(at_boot)
        );
        let fields = json!({ "unit": unit, "swarm": swarm.as_str(), "at_boot": at_boot });
        console.report(message, "service-installed", fields);
        Ok(())
    }

    async fn start(&self, entry: &Path, home: &Path) -> Result<(), Fail> {
        self.starter.start(entry)?;
        let began = Instant::now();
        while Service::connect(home).await.is_none() {
            if began.elapsed() >= START {
                let hint = "`essaim service logs` tells why; then run this command again";
                return Err(Fail::new("the service does not start, and is switched off", hint));
            }
            tokio::time::sleep(LOOK).await;
        }
        Ok(())
    }

    /// Lets the node hand its work back, and removes the service, if there is one. Its log stays.
    async fn stop(&self) -> Result<(), Fail> {
        let Ok(Definition { home, .. }) = self.installed() else { return Ok(()) };
        let began = Instant::now();
        let is_leaving = matches!(control::lending(&home, LendingRequest::Stop).await, Ok(Some(_)));
        let is_used = || matches!(Home::open(&home), Err(HomeError::InUse(_)));
        while is_leaving && began.elapsed() < START && is_used() {
            tokio::time::sleep(LOOK).await;
        }
        self.starter.remove()?;
        delete([self.starter.entry(&self.file)?, Scope::User.key_file()?, self.file.clone()])
    }

    pub async fn uninstall(&self, console: Console) -> Result<(), Fail> {
        self.installed()?;
        self.stop().await?;
        let message = "essaim: removed the service; its home folder stays";
        console.report(message, "service-removed", json!({}));
        Ok(())
    }

    /// Prints the state of the service, and the status of its node.
    pub async fn status(&self, console: Console, options: &NodeOptions) -> Result<(), Fail> {
        let Definition { home, at_boot, .. } = self.installed()?;
        let is_active = Service::connect(&home).await.is_some();
        let state = if is_active { "active" } else { "inactive" };
        let unit = self.starter.entry(&self.file)?.display().to_string();
        if console.is_json() {
            print(json!({ "state": state, "boot": "enabled", "system": at_boot, "unit": unit }))?;
        } else {
            print_text(format!("service {state}, starts {}\n  unit {unit}", when(at_boot)))?;
        }
        if !is_active {
            let hint = "`essaim service logs` tells why; `essaim service install` starts it again";
            return Err(Fail::new("the service does not run", hint));
        }
        let options = NodeOptions { home: Some(home), ..options.clone() };
        lending::send(console, &options, LendingRequest::Status).await
    }

    /// Prints the latest lines of the log, and with `follow` all further ones.
    pub async fn logs(&self, follow: bool) -> Result<(), Fail> {
        let log = log_of(&self.file);
        let mut filter = TerminalFilter::default();
        // A log is replaced soon after its first megabyte.
        let mut new = whole::read(&log, 16 * SHORT_BYTES)
            .or_else(|_| self.installed().map(|_| Vec::new()))?;
        let mut end = new.len() as u64;
        let latest = new.split_inclusive(|byte| *byte == b'\n').rev().take(LINES);
        new.drain(..new.len() - latest.map(<[u8]>::len).sum::<usize>());
        loop {
            stdio::print(filter.filter(&new).as_bytes())?;
            new.clear();
            if !follow {
                return Ok(());
            }
            tokio::time::sleep(LOOK).await;
            let Ok(mut file) = File::open(&log) else { continue };
            // A shorter log is a new one.
            end = file.metadata().map_or(end, |about| if about.len() < end { 0 } else { end });
            let _ =
                file.seek(std::io::SeekFrom::Start(end)).and_then(|_| file.read_to_end(&mut new));
            end += new.len() as u64;
        }
    }
}

fn when(at_boot: bool) -> &'static str {
    if at_boot { "at each boot" } else { "when you log in" }
}
