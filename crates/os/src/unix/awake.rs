//! Sleep of this machine. A program of the system prevents it while its command `cat` runs, which
//! ends with its input, and so with this process.

use std::io::PipeWriter;
use std::process::{Command, Stdio};

use super::process::apart_from_terminal;

/// Request that keeps this machine from falling asleep by itself, until it is dropped. The screen
/// may turn off.
#[derive(Debug)]
pub struct Awake {
    _input: Option<PipeWriter>,
}

impl Awake {
    /// Makes the request, which `systemd-inhibit --list` shows with `reason`. The system may refuse.
    pub fn new(reason: &str) -> Awake {
        let mut command = Command::new(if cfg!(linux) { "systemd-inhibit" } else { "caffeinate" });
        if cfg!(linux) {
            command.args(["--what=idle:sleep", "--who=essaim", &format!("--why={reason}")]);
        } else {
            command.arg("-i");
        }
        apart_from_terminal(command.arg("cat").stdout(Stdio::null()).stderr(Stdio::null()));
        let start = || {
            let (from, input) = std::io::pipe()?;
            std::thread::Builder::new().spawn(move || command.stdin(from).status()).map(|_| input)
        };
        Awake { _input: start().ok() }
    }
}
