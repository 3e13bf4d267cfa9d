//! Machines that `-S` and `--slf` name, and the number of jobs that each runs at once.

use essaim_base::machine::all_cpus;
use essaim_base::saved::text::read_short;
use essaim_jobs::Diagnostic;
use essaim_os::process::{Resource, limit};
use essaim_service::remote::Login;

use super::amounts::Slots;
use super::options::Options;
use crate::console::Console;
use crate::fail::{Fail, cannot};

/// Maximum length of a file with hosts, in bytes.
const FILE_BYTES: u64 = 1 << 20;
/// Maximum number of the jobs of one machine.
const MOST_SLOTS: usize = 1_024;
/// Number of the files that this process has open for a running job, at most.
const FILES_PER_JOB: u64 = 4;

/// Machine in a list of hosts.
#[derive(Clone, Debug)]
pub struct Host {
    /// Name as the user has written it, without the cores.
    pub name: String,
    /// Login, unless the host is this machine.
    pub login: Option<Login>,
    cores: Option<usize>,
}

impl Host {
    fn parse(word: &str) -> Result<Host, Fail> {
        let counted =
            word.split_once('/').and_then(|(cores, name)| Some((cores.parse().ok()?, name)));
        let name = counted.map_or(word, |(_, name)| name);
        if name == ".." {
            return Err(Fail::new(
                "essaim parallel has no option -S ..",
                "name the file with --slf",
            ));
        }
        let login = (name != ":").then(|| word.parse()).transpose()?;
        Ok(Host { name: name.to_owned(), login, cores: counted.map(|(cores, _)| cores) })
    }
}

/// Returns the hosts of the options.
pub fn read(options: &Options) -> Result<Vec<Host>, Fail> {
    let mut lists = options.logins.clone();
    for file in &options.login_files {
        let hint = "name a text file with one host per line";
        let text =
            read_short(file, FILE_BYTES).map_err(|error| cannot("read", file, error, hint))?;
        lists.extend(text.lines().filter_map(|line| line.split('#').next()).map(str::to_owned));
    }
    let words = lists.iter().flat_map(|list| list.split([',', '\n'])).map(str::trim);
    let hosts: Vec<Host> =
        words.filter(|word| !word.is_empty()).map(Host::parse).collect::<Result<_, _>>()?;
    if hosts.is_empty() && (!options.logins.is_empty() || !options.login_files.is_empty()) {
        return Err(Fail::new("no host is named", "write -S HOST, or -S HOST1,HOST2"));
    }
    Ok(hosts)
}

/// Slots of a run.
#[derive(Clone, Debug, Default)]
pub struct Places {
    /// Number of the jobs that run on this machine at once.
    pub here: usize,
    /// Other hosts, as `essaim exec -S` takes them.
    pub logins: Vec<String>,
    /// Number of all slots. A host whose cores are not known counts like this machine.
    pub expected: usize,
}

impl Places {
    /// Returns the slots that some hosts have with the option `-j`.
    pub fn of(
        console: Console,
        hosts: &[Host],
        slots: Option<Slots>,
        is_on_all: bool,
    ) -> Result<Places, Fail> {
        let own_cores = usize::from(all_cpus());
        let of_cores = |cores| slots.map_or(cores, |slots| slots.of(cores));
        let mut places = Places::default();
        if hosts.is_empty() || is_on_all {
            places.here = of_cores(own_cores);
        }
        for host in hosts.iter().filter(|_| !is_on_all) {
            let count = match (host.cores, slots) {
                _ if host.login.is_none() => {
                    places.here =
                        places.here.saturating_add(of_cores(host.cores.unwrap_or(own_cores)));
                    continue;
                }
                (None, None | Some(Slots::Cores(0) | Slots::Share(100.0))) => None,
                (_, Some(Slots::Exactly(count))) => Some(count),
                (Some(cores), _) if slots != Some(Slots::Most) => Some(of_cores(cores)),
                _ => {
                    let message =
                        format!("essaim parallel has no such option -j for {}", host.name);
                    return Err(Fail::new(
                        message,
                        "give -j a number above 0, or write the host as CORES/HOST",
                    ));
                }
            };
            let count = count.map(|count| count.min(MOST_SLOTS));
            places.expected += count.unwrap_or(own_cores);
            places
                .logins
                .push(count.map_or(host.name.clone(), |count| format!("{count}/{}", host.name)));
        }
        let files = limit(Resource::OpenFiles).unwrap_or(u64::MAX);
        let most = MOST_SLOTS.min((files.saturating_sub(64) / FILES_PER_JOB).max(1) as usize);
        if places.here > most && slots != Some(Slots::Most) {
            let text = Diagnostic::new(
                format!("only {most} jobs run here at once"),
                "raise `ulimit -n` for up to 1024",
            );
            console.warn(&text, "fewer-slots");
        }
        places.here = places.here.min(most);
        places.expected += places.here;
        Ok(places)
    }
}
