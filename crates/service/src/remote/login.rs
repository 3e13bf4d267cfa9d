//! Names of hosts for ssh, as GNU parallel writes them.

use std::fmt;
use std::num::NonZeroU16;
use std::path::Path;
use std::str::FromStr;

use essaim_base::saved::text::read_short;
use essaim_jobs::printable_line;

use crate::report::Error;

/// Maximum length of a file with hosts, in bytes.
const FILE_BYTES: u64 = 1 << 20;

/// Host to log in to: `[CORES/][USER@]HOST[:PORT]`. No shell and no option of ssh can hide in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// Host, perhaps with a user, as ssh takes it.
    pub(super) destination: String,
    pub(super) port: Option<NonZeroU16>,
    /// Number of the host's cores to use. `None` means all.
    pub(super) cores: Option<NonZeroU16>,
}

impl Login {
    /// Parses hosts that commas separate. `:` stands for this machine, which needs no login.
    ///
    /// # Errors
    /// Returns an error for the first word that is no host.
    pub fn list(text: &str) -> Result<Vec<Login>, Error> {
        let words = text.split([',', '\n']).map(str::trim).filter(|word| !word.is_empty());
        let words: Vec<&str> = words.collect();
        if words.is_empty() {
            return Err(Error::new("no host is named", "write HOST, or HOST1,HOST2").wrong_use());
        }
        let is_here = |word: &str| word.rsplit('/').next() == Some(":");
        words.into_iter().filter(|word| !is_here(word)).map(str::parse).collect()
    }

    /// Returns the host as it was typed, with its cores.
    #[must_use]
    pub fn with_cores(&self) -> String {
        let cores = self.cores.map(|cores| format!("{cores}/")).unwrap_or_default();
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        // Only brackets tell the colons of an IPv6 address from that of a port.
        format!("{cores}[{}]{port}", self.destination)
    }

    /// Returns the arguments by which ssh finds the host. A command can follow them.
    #[must_use]
    pub fn arguments(&self) -> Vec<String> {
        let port = self.port.iter().flat_map(|port| ["-p".to_owned(), port.to_string()]);
        port.chain(["--".to_owned(), self.destination.clone()]).collect()
    }
}

impl FromStr for Login {
    type Err = Error;

    fn from_str(text: &str) -> Result<Login, Error> {
        parse(text).ok_or_else(|| {
            let hint =
                "write [CORES/][USER@]HOST[:PORT], and put options for ssh into ~/.ssh/config";
            Error::new(format!("`{}` is no host", printable_line(text)), hint).wrong_use()
        })
    }
}

impl fmt::Display for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.destination)?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

fn parse(text: &str) -> Option<Login> {
    let (cores, rest) = match text.split_once('/') {
        Some((cores, rest)) => {
            (Some(cores.parse().ok().filter(|cores: &NonZeroU16| cores.get() <= 1024)?), rest)
        }
        None => (None, text),
    };
    // An IPv6 address has several colons, and brackets if a port follows.
    let (destination, port) = match rest.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => {
            (host, Some(port.parse().ok()?))
        }
        _ => (rest, None),
    };
    let destination = destination.replace(['[', ']'], "");
    let fits = |c: char| c.is_ascii_alphanumeric() || "-_.:%+".contains(c);
    let is_name = |name: &str| !name.is_empty() && !name.starts_with('-') && name.chars().all(fits);
    let is_login = destination.len() <= 255 && destination.split('@').all(is_name);
    is_login.then_some(Login { destination, port, cores })
}

/// Reads a file with one host per line. `#` begins a comment.
///
/// # Errors
/// Returns an error if the file cannot be read, names no host, or has a line that is no host.
pub fn read_logins(file: &Path) -> Result<Vec<Login>, Error> {
    let wrong = |reason: &dyn fmt::Display| {
        let message = format!("cannot read hosts from {}: {reason}", file.display());
        Error::new(message, "name a text file with one host per line").wrong_use()
    };
    let text = read_short(file, FILE_BYTES).map_err(|error| wrong(&error))?;
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
    let lines: Vec<_> = (1..).zip(lines).filter(|(_, line)| !line.trim().is_empty()).collect();
    if lines.is_empty() {
        return Err(wrong(&"it names none"));
    }
    let of_line = |(number, line): (u32, &str)| {
        Login::list(line)
            .map_err(|error| error.in_context(format!("{}, line {number}", file.display())))
    };
    Ok(lines.into_iter().map(of_line).collect::<Result<Vec<_>, _>>()?.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_has_cores_a_user_and_a_port() {
        let parts = |text: &str| {
            let Login { destination, port, cores } = parse(text).unwrap();
            (cores.map_or(0, u16::from), destination, port.map_or(0, u16::from))
        };
        assert_eq!(parts("n-1.lab"), (0, "n-1.lab".into(), 0));
        assert_eq!(parts("4/ada@n1:2222"), (4, "ada@n1".into(), 2222));
        assert_eq!(parts("fe80::1%eth0"), (0, "fe80::1%eth0".into(), 0));
        assert_eq!(parts("ada@[::1]:22"), (0, "ada@::1".into(), 22));
        assert_eq!(Login::list(" a,,:,2/:, b ").unwrap().len(), 2);
    }

    #[test]
    fn no_host_is_an_option_or_a_command() {
        let commands =
            ["-oProxyCommand=x", "a@-o", "[-o]", "a;b", "$(x)", "`x`", "ssh -p 2 a", "a'"];
        for text in commands.into_iter().chain(["0/a", "2000/a", "a:b", "a:0", "a@", "@a", "é"]) {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
