//! launchd and the Task Scheduler, which start `essaim service run` on macOS and on Windows.

use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use essaim_os::private::user_name;

use super::systemd::run;
use super::unit::NAME;
use crate::fail::Fail;

/// Program of the system that starts the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Starter {
    Launchd,
    TaskScheduler,
}

impl Starter {
    /// Returns the path of the starter's own description of the service that `file` describes.
    pub fn entry(self, file: &Path) -> Result<PathBuf, Fail> {
        let home = std::env::home_dir().ok_or_else(|| Fail::new("there is no home", "set HOME"));
        match self {
            Starter::Launchd => Ok(home?.join(format!("Library/LaunchAgents/{NAME}.plist"))),
            Starter::TaskScheduler => Ok(file.with_extension("xml")),
        }
    }

    /// Returns the text of that description, for the command `program`.
    pub fn text(self, program: &str, file: &str, at_boot: bool) -> String {
        match self {
            Starter::Launchd => agent(&escaped(program), &escaped(file)),
            Starter::TaskScheduler => task(&escaped(program), &escaped(file), at_boot),
        }
    }

    /// Returns the content of the file with this text. The Task Scheduler reads only UTF-16.
    pub fn encode(self, text: &str) -> Vec<u8> {
        match self {
            Starter::Launchd => text.into(),
            Starter::TaskScheduler => {
                format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
            }
        }
    }

    /// Registers the service, and starts it.
    pub fn start(self, entry: &Path) -> Result<(), Fail> {
        let entry = entry.to_string_lossy();
        match self {
            Starter::Launchd => bootstrap(&entry),
            Starter::TaskScheduler => {
                run("schtasks", &["/Create", "/F", "/TN", &name(), "/XML", &entry])
                    .and_then(|_| run("schtasks", &["/Run", "/TN", &name()]))
            }
        }
        .map(drop)
    }

    /// Ends the service and withdraws it, if it is registered.
    pub fn remove(self) -> Result<(), Fail> {
        let agent = format!("{}/{NAME}", domain());
        match self {
            Starter::Launchd if run("launchctl", &["print", &agent]).is_ok() => {
                run("launchctl", &["bootout", &agent]).map(drop)
            }
            Starter::TaskScheduler if run("schtasks", &["/Query", "/TN", &name()]).is_ok() => {
                // The task may have ended.
                let _ = run("schtasks", &["/End", "/TN", &name()]);
                run("schtasks", &["/Delete", "/F", "/TN", &name()]).map(drop)
            }
            _ => Ok(()),
        }
    }
}

/// Loads a launch agent. launchd refuses that for some seconds after it has unloaded the agent.
fn bootstrap(entry: &str) -> Result<String, Fail> {
    let load = || run("launchctl", &["bootstrap", &domain(), entry]);
    let again = (0..15).find_map(|_| load().inspect_err(|_| sleep(Duration::from_secs(1))).ok());
    again.map_or_else(load, Ok).map_err(|fail| {
        Fail::new(fail.parts().0, "log in at the screen of this Mac, and run this command again")
    })
}

/// Returns launchd's name for the login session of this user.
fn domain() -> String {
    format!("gui/{}", user_name())
}

/// Returns the name of this user's task. All users' tasks are in one list.
fn name() -> String {
    format!("{NAME}-{}", user_name())
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Returns a launch agent (launchd.plist(5)). Without its process type, macOS would throttle it.
fn agent(program: &str, file: &str) -> String {
    format!(
        r#"<?xml version="1.0" encoding="UTF-8"?>
<plist version="1.0">
<dict>
  <key>Label</key><string>{NAME}</string>
  <key>ProgramArguments</key>
  <array><string>{program}</string><string>service</string><string>run</string><string>{file}</string></array>
  <key>RunAtLoad</key><true/>
  <key>KeepAlive</key><dict><key>SuccessfulExit</key><false/></dict>
  <key>ExitTimeOut</key><integer>60</integer>
  <key>ProcessType</key><string>Interactive</string>
</dict>
</plist>
"#
    )
}

/// Returns a task (Task Scheduler Schema). By default, a task would run only on mains power, for
/// three days, and with a low priority. With the logon type S4U, it needs no session and no password.
fn task(program: &str, file: &str, at_boot: bool) -> String {
    let user = format!("<UserId>{}</UserId>", user_name());
    let (trigger, logon) = match at_boot {
        true => ("<BootTrigger/>".to_owned(), "S4U"),
        false => (format!("<LogonTrigger>{user}</LogonTrigger>"), "InteractiveToken"),
    };
    format!(
        r#"<?xml version="1.0" encoding="UTF-16"?>
<Task version="1.2" xmlns="http://schemas.microsoft.com/windows/2004/02/mit/task">
  <RegistrationInfo><Description>essaim: lends this machine's cores</Description></RegistrationInfo>
  <Triggers>{trigger}</Triggers>
  <Principals>
    <Principal id="Author">{user}<LogonType>{logon}</LogonType><RunLevel>LeastPrivilege</RunLevel></Principal>
  </Principals>
  <Settings>
    <MultipleInstancesPolicy>IgnoreNew</MultipleInstancesPolicy>
    <DisallowStartIfOnBatteries>false</DisallowStartIfOnBatteries>
    <StopIfGoingOnBatteries>false</StopIfGoingOnBatteries>
    <ExecutionTimeLimit>PT0S</ExecutionTimeLimit>
    <Priority>4</Priority>
  </Settings>
  <Actions Context="Author">
    <Exec><Command>"{program}"</Command><Arguments>service run "{file}"</Arguments></Exec>
  </Actions>
</Task>
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_path_becomes_markup() {
        for starter in [Starter::Launchd, Starter::TaskScheduler] {
            let text = starter.text("R&D/essaim", "</x>", false);
            assert!(text.contains("R&amp;D/essaim") && text.contains("&lt;/x&gt;"), "{text}");
        }
    }

    #[test]
    fn a_task_starts_at_logon_or_at_boot() {
        let [logon, boot] = [false, true].map(|it| Starter::TaskScheduler.text("e", "f", it));
        assert!(logon.contains("<LogonTrigger><UserId>") && !logon.contains("S4U"));
        assert!(boot.contains("<BootTrigger/>") && boot.contains("S4U"));
    }
}
