//! Tracer: shows a [`Tree`](crate::viewing::Tree) to a program as its root folder, without namespaces, FUSE or privileges.
//!
//! A filter stops each call that names a path (`SECCOMP_RET_TRACE`). A thread of the program's parent then follows the path in
//! the tree, and either answers the call, or lets it go on with the path at which the file really lies. That guards nothing:
//! another thread of the program can change a path after the tracer has written it. Where a guard is needed, Landlock confines
//! both the program and the tracer.

mod buffer;
mod call;
mod calls;
mod follower;
mod loading;
pub(super) mod observer;
mod session;
mod tracee;

use std::io::{self, PipeWriter, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;

use rustix::fs::{StatVfsMountFlags, statvfs};
use rustix::process::{self as system, DumpableBehavior, Signal, WaitOptions};
use seccompiler::BpfProgram;

use self::session::Session;
use self::tracee::Tracee;
use super::filter::{self, Calls};
use super::running::{End, Running};
use super::{deputy, tree};
use crate::viewing::{Need, Obstacle, TracedRoot};

pub use self::follower::Follower;

/// Handle of the thread that traces the programs of this process, one after another.
#[derive(Debug)]
pub(super) struct Tracer {
    /// The thread takes an order only while it has no program.
    orders: SyncSender<Option<Order>>,
    filters: [BpfProgram; 2],
}

/// Program that is being started.
struct Order {
    root: TracedRoot,
    greeting: Greeting,
    end: Arc<Mutex<Option<End>>>,
    /// Pipe that is closed once `end` is set.
    notice: PipeWriter,
}

/// Connection on which the first process of a program sends its number, and then waits until it is traced.
struct Greeting(UnixStream);

impl Greeting {
    /// Lets the process of a command greet, and then apply some filters.
    #[allow(unsafe_code, reason = "the child has to wait for its tracer")]
    fn of(command: &mut Command, filters: Vec<BpfProgram>) -> io::Result<Greeting> {
        let (greeting, mut tracer) = UnixStream::pair()?;
        let of_tracer = greeting.as_raw_fd();
        // SAFETY: between fork and exec, the closure only makes system calls. It closes the child's copy of a file.
        unsafe {
            command.pre_exec(move || {
                libc::close(of_tracer);
                system::set_dumpable_behavior(DumpableBehavior::Dumpable)?;
                tracer.write_all(&system::getpid().as_raw_pid().to_ne_bytes())?;
                tracer.read_exact(&mut [0])?;
                filters.iter().try_for_each(|one| filter::apply(one))
            });
        }
        Ok(Greeting(greeting))
    }

    /// Waits for the process, and lets it go on once `seize` has succeeded.
    fn answer(mut self, seize: impl FnOnce(Tracee) -> io::Result<()>) -> io::Result<Tracee> {
        let mut number = [0; 4];
        self.0.read_exact(&mut number)?;
        let first = Tracee(i32::from_ne_bytes(number));
        seize(first)?;
        self.0.write_all(&[0]).map(|()| first)
    }
}

/// Returns the reason why no tracer can run programs that lie in the folder `scratch`. Confines the calling process, which
/// must have one thread only.
pub(super) fn obstacle(scratch: &Path) -> Option<Obstacle> {
    if !cfg!(any(target_arch = "x86_64", target_arch = "aarch64")) {
        return Some(Obstacle::Processor);
    } else if statvfs(scratch).is_ok_and(|disk| disk.f_flag.contains(StatVfsMountFlags::NOEXEC)) {
        return Some(Obstacle::NoExec);
    }
    let traces = || {
        let Some(child) = tree::fork()? else {
            loop {
                thread::park();
            }
        };
        let tracee = Tracee(child.as_raw_pid());
        let shared = [0];
        let traced =
            tracee.seize(true).and_then(|()| tracee.read(shared.as_ptr() as u64, &mut [0]));
        system::kill_process(child, Signal::KILL)?;
        system::waitpid(Some(child), WaitOptions::empty())?;
        traced?;
        filter::apply(
            &filter::compile(Calls::new(), seccompiler::SeccompAction::Trace(0))
                .map_err(io::Error::other)?,
        )
    };
    traces().err().map(|_| Obstacle::Tracing)
}

impl Tracer {
    /// Starts the tracer with the rights that the calling thread has now. The deputy gets the calls `of_deputy` from it.
    pub(super) fn start(of_deputy: Calls) -> io::Result<Tracer> {
        let filters = calls::filters(&of_deputy).map_err(io::Error::other)?;
        // The first process of a program is a copy of this one, and so has this memory at the same address.
        let memory = Vec::<u8>::with_capacity(buffer::BYTES as usize);
        let (orders, all) = sync_channel::<Option<Order>>(0);
        thread::Builder::new().name("tracer".into()).spawn(move || {
            deputy::block_signals();
            for order in all.into_iter().flatten() {
                // The program then does not start, and its caller says so.
                let _ = order.follow(memory.as_ptr() as u64, &of_deputy);
            }
        })?;
        Ok(Tracer { orders, filters })
    }

    /// Starts a program that sees `root`. The working folder of the command is a path in there, without links.
    pub(super) fn run(&self, mut command: Command, root: TracedRoot) -> io::Result<Running> {
        let folder = command.get_current_dir().unwrap_or(Path::new("/")).to_owned();
        if root.shown_place(&folder).is_none() {
            root.tree.provide(&folder, Need::Read)?;
        }
        command.current_dir(root.place(&folder));
        let greeting = Greeting::of(&mut command, self.filters.to_vec())?;
        let (ended, notice) = io::pipe()?;
        let end = Arc::default();
        let order = Order { root, greeting, end: Arc::clone(&end), notice };
        self.orders.send(Some(order)).map_err(|_| io::Error::other("its tracer has ended"))?;
        Running::traced(command, end, ended)
    }

    /// Waits until the tracer has seen the end of all processes of the latest program.
    pub(super) fn wait(&self) {
        // A tracer that has ended has no program.
        let _ = self.orders.send(None);
    }
}

impl Order {
    /// Traces the program until its last process has ended. `buffer` is the address of the [buffer] in its first process.
    fn follow(self, buffer: u64, of_deputy: &Calls) -> io::Result<()> {
        let Order { root, greeting, end, notice } = self;
        let first = greeting.answer(|first| Ok(first.seize(true)?))?;
        let mut notice = Some(notice);
        Session::new(&root, first, buffer, of_deputy).run(|now| {
            *end.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = Some(now);
            notice.take();
        });
        Ok(())
    }
}
