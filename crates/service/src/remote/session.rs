//! One run of `ssh`, from the login to the end of the worker.

use std::env::consts::{ARCH, OS};
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use essaim_jobs::AuthorId;
use essaim_jobs::{NodeId, Version, printable_line};
use essaim_net as net;
use flate2::Compression;
use flate2::write::GzEncoder;
use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::process::{ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::sync::{OnceCell, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::login::Login;
use super::worker::{JOINED, OCCUPIED, Order, READY, probe};
use crate::report::{Error, Reporter, format};

/// Number of logins that are begun at once. sshd refuses some beyond 10 (`MaxStartups`), and all
/// hosts may be behind one gateway.
pub(super) const LOGINS: usize = 8;
/// Time after which a login no longer holds up others. The host may be dead.
const LOGIN_TURN: Duration = Duration::from_secs(5);
/// Timeout for each answer of a host, and for each megabyte of a copy.
const ANSWER: Duration = Duration::from_secs(60);
/// Time in which ssh has to end after its streams have.
const EXIT: Duration = Duration::from_secs(2);
/// Number of bytes that are kept of a line from a host, and of its messages.
const TEXT_BYTES: usize = 1_024;
/// Beginning of the line by which `start.sh` asks for a copy. The host's system follows.
const MISSING: &str = "essaim-missing ";
/// Line by which `start.sh` says that the worker would end with its login.
const MORTAL: &str = "essaim-mortal";
/// Reason for the end of a session about which ssh and the host have said nothing.
const ENDED: &str = "the connection has ended";
/// Maximum number of copies that a host gets in one session: one per folder that `start.sh` tries.
const COPIES: usize = 4;
/// Options of ssh that override the user's settings. Those decide how to reach a host, but what they
/// add to a login is meant for the user's own. scp overrides nearly the same.
const OPTIONS: [&str; 13] = [
    // Nobody could tell which host asks for a password.
    "BatchMode=yes",
    "ConnectTimeout=20",
    "LogLevel=ERROR",
    // The user's later logins would end with a master. One that exists is still used.
    "ControlMaster=no",
    "ClearAllForwardings=yes",
    "ForwardAgent=no",
    "ForwardX11=no",
    "PermitLocalCommand=no",
    // The rest is from OpenSSH 7.6 and 8.7. This pattern replaces the user's, so it must include it.
    "IgnoreUnknown=*",
    "RemoteCommand=none",
    "SessionType=default",
    "StdinNull=no",
    "ForkAfterAuthentication=no",
];

/// Hosts on which workers are started by ssh.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Ssh {
    /// Hosts to log in to.
    pub logins: Vec<Login>,
    /// Options of `essaim join` for the workers.
    pub options: Vec<String>,
    /// Command `essaim` of this machine, which is copied to the hosts that lack it.
    pub command: Option<PathBuf>,
    /// True if the workers are to keep detached jobs after their logins.
    pub is_lasting: bool,
    /// Author whose commands may do on the hosts what a shell could.
    pub author: Option<AuthorId>,
}

/// Reason why a session has ended.
#[derive(Debug)]
pub(super) enum End {
    /// The worker has left, as its options or the host's owner wanted.
    Left,
    /// ssh has not logged in, or the worker has not connected in time. Another try may succeed.
    Unreached(Error),
    Failed(Error),
}

/// All that the sessions of one node have in common.
#[derive(Debug)]
pub(super) struct Sessions {
    net: net::Handle,
    ssh: Ssh,
    reporter: Reporter,
    turns: Semaphore,
    /// The command, packed by gzip.
    packed: OnceCell<Vec<u8>>,
    /// True if a host was [occupied](OCCUPIED).
    pub(super) has_met_occupant: AtomicBool,
}

/// Streams of the script or the worker on a host.
struct Streams {
    from: BufReader<ChildStdout>,
    to: ChildStdin,
    stage: Stage,
    /// True if the host ends all processes of a login with it.
    is_mortal: bool,
    /// Rest of the line by which the host has said that it is [occupied](OCCUPIED).
    occupant: Option<String>,
}

/// Step that a session has reached.
#[derive(Clone, Copy)]
enum Stage {
    Login,
    /// The host has asked for a copy.
    Copy,
    /// The worker has asked for its order.
    Order,
    /// The worker's node has started.
    Connection,
}

impl Sessions {
    pub(super) fn new(net: net::Handle, ssh: Ssh, reporter: Reporter) -> Sessions {
        Sessions {
            net,
            ssh,
            reporter,
            turns: Semaphore::new(LOGINS),
            packed: OnceCell::new(),
            has_met_occupant: AtomicBool::new(false),
        }
    }

    /// Runs a worker on a host until it ends. `on_joined` gets its identity once it is connected.
    pub(super) async fn run(&self, login: &Login, on_joined: impl FnOnce(NodeId)) -> End {
        let turn = self.turns.acquire().await;
        let mut ssh = match self.command(login).spawn() {
            Ok(ssh) => ssh,
            Err(error) => {
                return End::Failed(Error::new(
                    format!("cannot run ssh: {error}"),
                    "install OpenSSH",
                ));
            }
        };
        let (Some(to), Some(from), Some(messages)) =
            (ssh.stdin.take(), ssh.stdout.take(), ssh.stderr.take())
        else {
            unreachable!("all three streams are pipes");
        };
        let messages = tokio::spawn(stderr_tail(messages));
        let mut streams = Streams {
            from: BufReader::new(from),
            to,
            stage: Stage::Login,
            is_mortal: false,
            occupant: None,
        };
        let _ = timeout(LOGIN_TURN, streams.from.fill_buf()).await;
        drop(turn);
        let done = self.converse(login, &mut streams, on_joined).await;
        let stage = streams.stage;
        drop(streams);
        let status = timeout(EXIT, ssh.wait()).await.ok().and_then(Result::ok);
        drop(ssh);
        let said = timeout(EXIT, messages).await.ok().and_then(Result::ok).unwrap_or_default();
        let reason = |otherwise: String| if said.is_empty() { otherwise } else { said };
        match (done, stage) {
            (Ok(Err(refusal)), _) => End::Failed(refusal),
            (Ok(Ok(())), _) if status.is_some_and(|status| status.success()) => End::Left,
            (Ok(Ok(())), _) => End::Failed(Error::new(reason(ENDED.to_owned()), "")),
            (Err(error), Stage::Login) => {
                let hint = format!("`{} true` must work without a question", ssh_line(login));
                End::Unreached(Error::new(reason(error.to_string()), hint))
            }
            (Err(error), Stage::Copy) => {
                let message =
                    format!("no copy of essaim runs there: {}", reason(error.to_string()));
                let hint = "install a package of essaim there; a copy needs gzip, and a folder in \
                            which it can be written and run, such as TMPDIR";
                End::Failed(Error::new(message, hint))
            }
            (Err(error), Stage::Order) => {
                let message = format!("essaim does not start there: {}", reason(error.to_string()));
                let hint = "the options and settings that are passed on must suit that host and its essaim";
                End::Failed(Error::new(message, hint))
            }
            (Err(error), Stage::Connection) => {
                let message = format!("essaim there does not connect: {error}");
                End::Unreached(Error::new(message, "the host or this machine may be overloaded"))
            }
        }
    }

    fn command(&self, login: &Login) -> Command {
        let lines = include_str!("start.sh").lines().map(str::trim);
        let script = lines.filter(|line| !line.starts_with('#')).collect::<Vec<_>>().join(" ");
        let mut ssh = std::process::Command::new("ssh");
        ssh.arg("-T").args(OPTIONS.into_iter().flat_map(|option| ["-o", option]));
        let probe = probe();
        let stay = if self.ssh.is_lasting { "lasting" } else { "passing" };
        let copy = copy_name(self.ssh.command.as_deref());
        ssh.args(login.arguments()).arg(format!("sh -c '{script}' sh {copy} {probe} {stay}"));
        essaim_os::process::apart_from_terminal(&mut ssh);
        let mut ssh = Command::from(ssh);
        ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        ssh
    }

    /// Starts the worker, and carries its connection. The inner error is a reason that this machine
    /// has found, and which the host's messages would not explain.
    async fn converse(
        &self,
        login: &Login,
        streams: &mut Streams,
        on_joined: impl FnOnce(NodeId),
    ) -> io::Result<Result<(), Error>> {
        let mut copies = 0..COPIES;
        while let Some(system) = streams.wait_for(READY).await? {
            streams.stage = Stage::Copy;
            copies.next().ok_or_else(|| io::Error::other("it asks for ever more copies"))?;
            let packed = match self.copy_for(&system).await {
                Ok(packed) => packed,
                Err(refusal) => return Ok(Err(refusal)),
            };
            self.report_copy(login, packed.len() as u64);
            streams.to.write_all(format!("{}\n", packed.len()).as_bytes()).await?;
            for piece in packed.chunks(1 << 20) {
                timeout(ANSWER, streams.to.write_all(piece)).await??;
            }
        }
        if streams.is_mortal {
            let hint = "run `loginctl enable-linger` there, or ask its administrator to";
            return Ok(Err(Error::new("it ends your processes when you log out", hint)));
        }
        streams.stage = Stage::Order;
        let mut options = self.ssh.options.clone();
        if let Some(cores) = login.cores {
            options.retain(|option| !option.starts_with("--cpus="));
            options.push(format!("--cpus={cores}"));
        }
        // If this node opens no port to its network, its workers do not either.
        let is_open = self.net.addresses().iter().any(|at| !net::is_on_loopback(at));
        options.extend((!is_open).then(|| "--listen=/ip4/127.0.0.1/tcp/0".to_owned()));
        let key = self.net.swarm().key_text().unwrap_or_default();
        let order = Order { key, options, host: Some(login.to_string()), author: self.ssh.author };
        streams.to.write_all(order.line().as_bytes()).await?;
        let joined = streams.wait_for(JOINED).await;
        if let Some(process) = &streams.occupant {
            self.has_met_occupant.store(true, Ordering::SeqCst);
            return Ok(Err(occupied(login, process.parse().ok())));
        }
        joined?;
        streams.stage = Stage::Connection;
        self.carry(streams, on_joined).await
    }

    /// Passes the bytes of one connection between this node and the worker.
    async fn carry(
        &self,
        streams: &mut Streams,
        on_joined: impl FnOnce(NodeId),
    ) -> io::Result<Result<(), Error>> {
        let entrance = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let port = Protocol::Tcp(entrance.local_addr()?.port());
        let end = Multiaddr::from(Ipv4Addr::LOCALHOST).with(port);
        let pump = async {
            let (mut socket, _) = entrance.accept().await?;
            socket.set_nodelay(true)?;
            let (mut from_node, mut to_node) = socket.split();
            tokio::select! {
                copied = tokio::io::copy(&mut from_node, &mut streams.to) => copied,
                copied = tokio::io::copy(&mut streams.from, &mut to_node) => copied,
            }
        };
        let mut pump = std::pin::pin!(pump);
        let dialled = self.net.dial_tunnel(end.clone());
        let peer = tokio::select! {
            peer = timeout(ANSWER, dialled) => peer?.map_err(io::Error::other)?,
            ended = &mut pump => return Err(ended.err().unwrap_or(io::ErrorKind::UnexpectedEof.into())),
        };
        on_joined(peer);
        tokio::select! {
            _ = pump => Ok(Ok(())),
            () = self.net.hold(&end) => Ok(Err(Error::new("essaim there no longer answers", ""))),
        }
    }

    /// Tells the user why a host takes time to start.
    fn report_copy(&self, login: &Login, bytes: u64) {
        let size = format::size(bytes);
        self.reporter.report(
            format!("essaim: copying essaim to host {login} ({size})"),
            "host-copying",
            json!({ "host": login.to_string(), "bytes": bytes }),
        );
    }

    /// Returns the packed command for a host whose `uname -sm` prints `system`.
    async fn copy_for(&self, system: &str) -> Result<&[u8], Error> {
        let version = Version::ours();
        let install = |reason: String| {
            let hint = format!("install {version} there, in the PATH or ~/.local/bin");
            Error::new(
                format!("essaim is missing there, or is of another version, and {reason}"),
                hint,
            )
        };
        if !system
            .replace("Darwin", "macos")
            .replace("arm64", "aarch64")
            .eq_ignore_ascii_case(&format!("{OS} {ARCH}"))
        {
            let system = printable_line(system);
            return Err(install(format!("this one, for {OS} {ARCH}, does not run on {system}")));
        }
        let command = self.ssh.command.clone();
        let command =
            command.ok_or_else(|| install("this machine has no command to copy".into()))?;
        let pack = move || {
            let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
            io::copy(&mut File::open(command)?, &mut packed).and_then(|_| packed.finish())
        };
        let packed = self.packed.get_or_try_init(async || spawn_blocking(pack).await?).await;
        packed.map(Vec::as_slice).map_err(|error| install(format!("cannot be read here: {error}")))
    }
}

impl Streams {
    /// Reads up to the line `wanted`, or up to a request for a copy, whose system it returns. Login
    /// scripts may print anything before.
    async fn wait_for(&mut self, wanted: &str) -> io::Result<Option<String>> {
        let search = async {
            loop {
                let mut line = Vec::new();
                let mut from = (&mut self.from).take(TEXT_BYTES as u64);
                if from.read_until(b'\n', &mut line).await? == 0 {
                    return Err(io::Error::other(ENDED));
                }
                let line = String::from_utf8_lossy(&line);
                self.is_mortal |= line.trim_end() == MORTAL;
                if let Some(process) = line.strip_prefix(OCCUPIED) {
                    self.occupant = Some(process.trim_end().to_owned());
                }
                let system = line.trim_end().strip_prefix(MISSING).map(str::to_owned);
                if system.is_some() || line.trim_end() == wanted {
                    return Ok(system);
                }
            }
        };
        timeout(ANSWER, search)
            .await
            .unwrap_or_else(|_| Err(io::Error::other("there is no answer")))
    }
}

/// Returns the beginning of the line with which the user runs a command on a host.
fn ssh_line(login: &Login) -> String {
    let port = login.port.map(|port| format!("-p {port} ")).unwrap_or_default();
    format!("ssh {port}{}", login.destination)
}

/// Returns the error for a host on which the `process` of an earlier version still runs chunks.
fn occupied(login: &Login, process: Option<u32>) -> Error {
    let end = match process {
        Some(process) => format!("`{} kill -9 {process}`", ssh_line(login)),
        None => "ending the process `essaim remote-worker` there".to_owned(),
    };
    let hint = format!(
        "try again when they have ended; {end} frees the results now, and only its running chunks run again"
    );
    Error::new(
        "an earlier version of essaim is still running chunks there, and keeps its results",
        hint,
    )
}

/// Returns the name of the copy on a host. It differs for each build of the command.
fn copy_name(command: Option<&Path>) -> String {
    let about = command.and_then(|command| command.metadata().ok());
    let build = format!("{:?}", about.map(|about| (about.len(), about.modified().ok())));
    let digits = blake3::hash(build.as_bytes()).to_hex();
    format!("essaim-{}-{ARCH}-{}", env!("CARGO_PKG_VERSION"), &digits[..8])
}

/// Reads the messages of ssh and of the host, and returns the last ones as one line.
async fn stderr_tail(mut messages: ChildStderr) -> String {
    let mut last = Vec::new();
    let mut bytes = [0; TEXT_BYTES];
    while let Ok(len @ 1..) = messages.read(&mut bytes).await {
        last.extend_from_slice(&bytes[..len]);
        last.drain(..last.len().saturating_sub(TEXT_BYTES));
    }
    let text = String::from_utf8_lossy(&last);
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    printable_line(&lines[lines.len().saturating_sub(3)..].join("; "))
}
