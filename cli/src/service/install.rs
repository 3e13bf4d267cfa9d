//! `essaim service install`: writes the unit and the key, and starts the service.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf, absolute};
use std::time::{Duration, Instant};

use essaim_base::private_files;
use essaim_jobs::Diagnostic;
use essaim_node::sandbox::check_public;
use essaim_os::private::user_name;
use essaim_service::Service;
use essaim_store::Home;
use serde_json::json;

use super::systemd::{Scope, run};
use super::unit::{self, NAME};
use crate::args::Join;
use crate::console::Console;
use crate::fail::{Fail, cannot, with_hint};
use crate::invite::volunteer::Held;
use crate::node::{NodeOptions, WAYS};
use crate::{join_messages, stdio};

/// Folders from which the system's service runs the command. Its account may not reach others, and
/// SELinux keeps a command from most others in systemd's own domain, without a network.
const COMMANDS: [&str; 4] = ["/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin"];
/// Place of the service's copy of a command that is in none of [`COMMANDS`].
pub const COPY: &str = "/usr/local/bin/essaim-service";
/// Options that concern this command, or that the unit gets in another form.
const NOT_PASSED: [&str; 8] =
    ["system", "print", "home", "swarm", "public", "json", "quiet", "help"];
/// Options whose values are paths.
const PATHS: [&str; 5] = ["shared-files", "sshloginfile", "allow-read", "allow-write", "scratch"];
/// Environment variables that decide where a user's files are.
const PLACES: [&str; 4] = ["XDG_DATA_HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME", "ESSAIM_CONFIG"];
/// Time in which the node of a new service has to answer.
pub const START: Duration = Duration::from_secs(90);

/// Installs or replaces the service, and waits until its node runs. With `only_print`, prints the
/// unit instead.
pub async fn install(
    console: Console,
    options: &NodeOptions,
    scope: Scope,
    join: &Join,
    only_print: bool,
) -> Result<(), Fail> {
    let is_system = scope == Scope::System;
    if is_system && join.link.is_none() && options.is_offline() {
        // sudo hides the swarm that `essaim pair` has set for the user.
        let hint = "add --swarm ~/.local/share/essaim/default.swarm for the swarm of `essaim pair`, \
                    or --public to lend to everybody";
        return Err(
            Fail::new("the service of the system needs its swarm by name", hint).wrong_use()
        );
    } else if is_system && join.typed.has("home") {
        let message = "the service of the system has its home in /var/lib/essaim";
        return Err(Fail::new(message, "leave out --home and ESSAIM_HOME").wrong_use());
    }
    let link = check_swarm(options, join).await?;
    let own = std::env::current_exe().map_err(|error| Fail::of(&error, "install essaim again"))?;
    let is_copied =
        is_system && !COMMANDS.iter().any(|folder| own.parent() == Some(Path::new(folder)));
    let command = if is_copied { Path::new(COPY) } else { &own };
    let unit_with = |home: &Path| {
        let (words, variables) = command_line(options, scope, join, command, home)?;
        Ok::<_, Fail>(unit::text(is_system, &words, &variables))
    };
    let named = scope.home().or_else(|| options.home.clone());
    let first = || Home::first_default().map_err(with_hint);
    let draft = unit_with(&named.clone().map_or_else(first, Ok)?)?;
    if only_print {
        return stdio::print(draft.as_bytes());
    }
    scope.check()?;
    let file = scope.unit_file()?;
    if file.exists() {
        scope.systemctl(&["stop", NAME])?;
    }
    // The service returns to the same home, in which it has kept the jobs of absent authors.
    let home = match scope.home() {
        Some(home) => home,
        None => options.open_home()?.dir().to_owned(),
    };
    if is_system && run("id", &[NAME]).is_err() {
        let account =
            ["--system", "--user-group", "--home-dir=/var/lib/essaim", "--shell=/bin/false"];
        run("useradd", &[&account[..], &["--no-create-home", NAME]].concat())?;
    }
    if is_system {
        // systemd creates this folder itself only from version 235 on.
        run("install", &["-d", "-m", "700", "-o", NAME, "/var/lib/essaim"])?;
    }
    if is_copied {
        run("install", &["-D", "-m", "755", &own.to_string_lossy(), COPY])?;
    }
    write_key(options, link, scope)?;
    let text = unit_with(&home)?;
    write(&file, || fs::write(&file, text))?;
    for words in [&["daemon-reload"][..], &["enable", NAME], &["restart", NAME]] {
        scope.systemctl(words)?;
    }
    if is_system && !is_copied {
        delete([COPY.into()])?;
    }
    wait_for_node(scope, &home).await?;
    report(console, options, scope, &file, &whom(options, &home).await);
    warn_of_hosts(console, scope, join);
    Ok(())
}

/// Checks that the options of a service fit its swarm, and returns its link if it has one.
pub async fn check_swarm(options: &NodeOptions, join: &Join) -> Result<Option<Held>, Fail> {
    let has_hosts = !join.cluster.ssh().hosts()?.is_empty();
    if let Some(link) = &join.link {
        check_public().map_err(with_hint)?;
        Held::read(link).await.map(Some)
    } else if options.swarm.is_private() {
        Ok(None)
    } else if join.native.native {
        Err(crate::native::public_swarm())
    } else if has_hosts {
        let hint = "create one with `essaim swarm new NAME > FILE`, and add --swarm FILE";
        Err(Fail::new("a service with hosts needs a private swarm", hint).wrong_use())
    } else if options.is_offline() {
        Err(Fail::new("the service needs a swarm", WAYS).wrong_use())
    } else {
        check_public().map(|()| None).map_err(with_hint)
    }
}

/// Says to whom the node of a new service in `home` lends its cores. Waits a moment for the author of a link.
pub async fn whom(options: &NodeOptions, home: &Path) -> String {
    let service = Service::connect(home).await;
    let began = Instant::now();
    while let Some(service) = &service
        && let Some(plea) = service.people().await.1.plea
    {
        if !plea.person.is_empty() {
            return format!("one person: {}", join_messages::request(&plea));
        } else if began.elapsed() > join_messages::SEARCH {
            return "the author of the link, whom `essaim service status` names once it is found"
                .to_owned();
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    options.swarm_in_words()
}

/// Returns a path as absolute text.
pub fn text(path: &OsStr) -> Result<String, Fail> {
    let whole = absolute(path).unwrap_or_else(|_| path.into()).into_os_string();
    let hint = "a service takes only names in UTF-8: rename it";
    whole.into_string().map_err(|_| Fail::new(format!("cannot name {}", path.display()), hint))
}

/// Environment variables with their values.
type Variables = Vec<(&'static str, String)>;

/// Returns the words and the environment of a node in `home`.
pub fn command_line(
    options: &NodeOptions,
    scope: Scope,
    join: &Join,
    command: &Path,
    home: &Path,
) -> Result<(Vec<String>, Variables), Fail> {
    let mut typed = join.typed.clone();
    for (name, value) in &mut typed.0 {
        if let Some(path) = value.as_mut()
            && PATHS.contains(&name.as_str())
        {
            *path = text(path)?.into();
        }
    }
    let whom = match options.swarm.is_private() {
        _ if join.link.is_some() => text(scope.key_file()?.as_os_str())?,
        true => format!("--swarm={}", text(scope.key_file()?.as_os_str())?),
        false => format!("--swarm={}", options.swarm),
    };
    let mut words = vec![text(command.as_os_str())?, "join".into(), whom];
    if join.link.is_none() && !options.swarm.is_private() {
        words.push("--public".into());
    }
    words.push(format!("--home={}", text(home.as_os_str())?));
    words.extend(typed.words(|name| !NOT_PASSED.contains(&name)));
    let set = |name| Some((name, std::env::var_os(name).filter(|value| !value.is_empty())?));
    let mut variables: Variables = match scope {
        Scope::System => {
            let state = "/var/lib/essaim";
            let config = "/etc";
            let runtime = "/run/essaim";
            let places = [
                ("XDG_DATA_HOME", state),
                ("XDG_CONFIG_HOME", config),
                ("XDG_RUNTIME_DIR", runtime),
            ];
            places.map(|(name, place)| (name, place.to_owned())).to_vec()
        }
        Scope::User => {
            let known = PLACES.into_iter().filter_map(set);
            known.map(|(name, place)| Ok((name, text(&place)?))).collect::<Result<_, Fail>>()?
        }
    };
    variables.extend(search_path().map(|path| ("PATH", path)));
    Ok((words, variables))
}

/// Returns the `PATH` in which the node finds ssh and native commands, as the user's shell does. The
/// node has another working folder, so relative folders are left out.
fn search_path() -> Option<String> {
    let path = std::env::var_os("PATH")?;
    let folders = std::env::split_paths(&path)
        .filter(|folder| folder.is_absolute() && folder.to_str().is_some());
    std::env::join_paths(folders).ok()?.into_string().ok().filter(|path| !path.is_empty())
}

/// Warns if the service logs in to hosts, but lacks the keys with which this command would.
fn warn_of_hosts(console: Console, scope: Scope, join: &Join) {
    let lack = match scope {
        _ if join.cluster.ssh().is_empty() => return,
        Scope::System => "as the account `essaim`, which has none of your keys",
        Scope::User if std::env::var_os("SSH_AUTH_SOCK").is_none() => return,
        Scope::User => "without the ssh agent of this session",
    };
    let hint = "it needs a key without a passphrase; `essaim service logs` names hosts that fail";
    let message = format!("the service logs in to its hosts {lack}");
    console.warn(&Diagnostic::new(message, hint), "no-agent");
}

/// Gives the service a copy of the swarm's key, so that it stays in that swarm. A link takes its
/// place, because other users can read a unit.
pub fn write_key(options: &NodeOptions, link: Option<Held>, scope: Scope) -> Result<(), Fail> {
    let swarm = options.keys().latest(&options.swarm);
    let file = scope.key_file()?;
    if swarm.is_private() || link.is_some() {
        if scope == Scope::System {
            run("install", &["-d", "-m", "755", "/etc/essaim"])?;
        }
        write(&file, || {
            link.map_or_else(
                || swarm.write(&file),
                |link| private_files::replace(&file, link.text().as_bytes()),
            )
        })?;
        if scope == Scope::System {
            run("chown", &[NAME, &file.to_string_lossy()])?;
        }
    }
    Ok(())
}

/// Creates the folder of a file, and writes the file.
pub fn write(file: &Path, write: impl FnOnce() -> std::io::Result<()>) -> Result<(), Fail> {
    let written = file.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| write());
    let hint = "make the folder writable, and run this command again";
    written.map_err(|error| cannot("write", file, error, hint))
}

/// Deletes files that an installation has written, if they exist.
pub fn delete(files: impl IntoIterator<Item = PathBuf>) -> Result<(), Fail> {
    for file in files {
        if let Err(error) = fs::remove_file(&file)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            return Err(cannot("delete", &file, error, "delete it yourself"));
        }
    }
    Ok(())
}

/// Waits until the node of the service answers. If it fails instead, the service is switched off.
async fn wait_for_node(scope: Scope, home: &Path) -> Result<(), Fail> {
    let began = Instant::now();
    while began.elapsed() < START && scope.property("SubState")? == "running" {
        if Service::connect(home).await.is_some() {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    scope.systemctl(&["disable", "--now", NAME])?;
    let hint = "`essaim service logs` tells why; then run this command again";
    Err(Fail::new("the service does not start, and is switched off", hint))
}

fn report(console: Console, options: &NodeOptions, scope: Scope, file: &Path, whom: &str) {
    let swarm = &options.swarm;
    let user = user_name();
    let mut message =
        format!("essaim: the service lends this machine's cores to {whom} ({})", file.display());
    let linger = || run("loginctl", &["show-user", &user, "--property=Linger"]);
    let at_boot =
        scope == Scope::System || linger().is_ok_and(|answer| answer.trim() == "Linger=yes");
    message += match at_boot {
        true => "\n  it starts at each boot; `essaim service uninstall` removes it",
        false => {
            "\n  it runs only while you are logged in; to keep it running, and to start it at boot:\n    \
             loginctl enable-linger"
        }
    };
    let fields =
        json!({ "unit": file.to_string_lossy(), "swarm": swarm.as_str(), "at_boot": at_boot });
    console.report(message, "service-installed", fields);
}
