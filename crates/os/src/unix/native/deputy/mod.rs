//! Deputy: a thread beside the confined one that makes some system calls for programs, once it knows
//! which file they concern. A filter alone could only refuse these calls for all files.
//!
//! The deputy works with copies of the arguments, and with files that it has opened itself. So a
//! program gains nothing by changing them meanwhile. It passes a call back to the kernel only if
//! Landlock guards this call anyway, or if the call can do no harm.

mod attributes;
mod call;
pub(super) mod cards;
mod datagrams;
mod names;
mod sockets;
pub(super) mod witness;

use std::hash::RandomState;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::PathBuf;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::{fs, io, thread};

use rustix::process::{PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};

use call::{Answer, Call};

use super::filter::{self, Calls};
use super::{deeds, path_of};

pub(super) use attributes::calls as attribute_calls;

/// Facts by which the deputy decides. All paths lead through no links.
pub(super) struct Deputy {
    /// Folders of the chunk.
    pub(super) own: Vec<PathBuf>,
    /// Files and folders that the machine's owner lets programs change.
    pub(super) allowed: Vec<PathBuf>,
    /// Open folder that stands for `/dev/shm`, if no mount does.
    pub(super) memory: Option<OwnedFd>,
    /// True if Landlock lets no file move between folders, as in its first version.
    pub(super) moves: bool,
    /// True if programs get what the libraries for GPUs need: [datagrams], the right error for other [cards], and
    /// seeming success in naming their threads in `/proc`, without which CUDA does not start.
    pub(super) has_gpu: bool,
    pub(super) granted: cards::Granted,
    /// Calls that the deputy refuses in the place of a filter, because programs have a view.
    pub(super) refused: Calls,
    /// Receiver of the deeds of programs, unless they have no view, or a tracer.
    pub(super) witness: Option<witness::Listener>,
    /// Landlock's rules that allow new sockets only where programs may write.
    pub(super) sockets: OwnedFd,
    pub(super) made_sockets: sockets::Made,
    /// Secret by which abstract sockets get names that no other program has.
    pub(super) secret: RandomState,
    /// Calls that the deputy has made, and whose programs have not got the answer.
    pub(super) unanswered: Mutex<Vec<Unanswered>>,
}

/// Call that a signal has interrupted while the deputy made it, as is possible before Linux 5.19. The program makes it again.
pub(super) struct Unanswered {
    call: call::Description,
    result: i64,
}

/// Maximum number of such calls that are remembered.
const UNANSWERED: usize = 64;

/// Kind of place in which programs may change files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writable {
    Own,
    Allowed,
}

/// True if this system lets a deputy work. Confines the calling process.
pub(super) fn is_possible() -> bool {
    // From this level of Yama on, no process may read the memory of its children.
    let yama = fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope");
    let listens = || {
        let listener = filter::listen(Calls::new(), false)
            .map_err(|error| io::Error::other(error.to_string()))?;
        let me = pidfd_open(getpid(), PidfdFlags::empty())?;
        io::Result::Ok(pidfd_getfd(me, listener.as_raw_fd(), PidfdGetfdFlags::empty())?)
    };
    yama.map_or(true, |level| level.trim() < "2") && listens().is_ok()
}

/// Keeps all signals from the calling thread. Its calls can cause one, such as that for a file that is too long.
#[allow(unsafe_code, reason = "there is no safe way to block a signal")]
pub(super) fn block_signals() {
    // SAFETY: the calls write only to the set, which consists of numbers.
    unsafe {
        let mut all: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&raw mut all);
        libc::pthread_sigmask(libc::SIG_BLOCK, &raw const all, std::ptr::null_mut());
    }
}

/// Starts a thread that waits for a listener, and then passes each of its calls to `serve`.
fn start_listening(serve: impl Fn(Call) + Send + 'static) -> io::Result<SyncSender<OwnedFd>> {
    let (sender, listener) = sync_channel(1);
    thread::Builder::new().name("deputy".into()).spawn(move || {
        block_signals();
        let Ok(listener) = listener.recv().map(Arc::new) else { return };
        // Without a listener, the calls fail.
        while let Ok(call) = Call::next(&listener) {
            serve(call);
        }
    })?;
    Ok(sender)
}

impl Deputy {
    /// Returns the calls that the deputy has to make. Those for [attributes](attribute_calls) are among them if a
    /// program `owns_files` of its user.
    pub(super) fn calls(&self, owns_files: bool) -> Result<Calls, seccompiler::Error> {
        let mut calls = names::calls(self)?;
        calls.extend(filter::always(sockets::CALLS));
        calls.extend(if self.has_gpu { datagrams::calls()? } else { Calls::new() });
        calls.extend(if owns_files { attribute_calls()? } else { Calls::new() });
        if self.witness.is_some() {
            calls.extend(deeds::calls()?);
        }
        for (number, rules) in &self.refused {
            calls.entry(*number).or_default().extend(rules.iter().cloned());
        }
        Ok(calls)
    }

    /// Starts the deputy with the rights that the calling thread has now. It waits for the listener of a filter.
    pub(super) fn start(self) -> io::Result<SyncSender<OwnedFd>> {
        let deputy = Arc::new(self);
        start_listening(move |call| deputy.serve(call))
    }

    fn serve(self: &Arc<Deputy>, call: Call) {
        if let Some((name, error)) = deeds::refusal(call.number, call.args) {
            self.witness.iter().for_each(|witness| witness.on_refusal(name));
            call.answer(Answer::Done(Err(io::Error::from_raw_os_error(error))));
            return;
        } else if self.witness.as_ref().is_some_and(|witness| witness.stops(&call)) {
            return;
        } else if sockets::CALLS.contains(&call.number) {
            return self.serve_apart(&call, sockets::make);
        } else if call.number == libc::SYS_sendmsg && datagrams::is_concerned(&call) {
            return self.serve_apart(&call, datagrams::send);
        } else if call.number == libc::SYS_socket {
            call.answer(Answer::Done(datagrams::create(&call)));
            return;
        }
        let mut unanswered = self.unanswered.lock().unwrap_or_else(PoisonError::into_inner);
        let described = names::describe(&call);
        let earlier =
            unanswered.iter().position(|earlier| Some(&earlier.call) == described.as_ref());
        let made = match earlier {
            Some(at) => Some(Ok(unanswered.remove(at).result)),
            None => attributes::make(self, &call).or_else(|| names::make(self, &call)),
        };
        let result = made.as_ref().and_then(|made| made.as_ref().ok().copied());
        if !call.answer(made.map_or(Answer::Pass, Answer::Done))
            && let Some((call, result)) = described.zip(result)
        {
            unanswered.insert(0, Unanswered { call, result });
            unanswered.truncate(UNANSWERED);
        }
    }

    /// Makes a call on a thread of its own, because it can take minutes.
    fn serve_apart(self: &Arc<Deputy>, call: &Call, make: fn(&Deputy, &Call) -> io::Result<i64>) {
        let deputy = Arc::clone(self);
        let copy = call.clone();
        let serve = move || copy.answer(Answer::Done(make(&deputy, &copy)));
        if let Err(error) = thread::Builder::new().spawn(serve) {
            call.answer(Answer::Done(Err(error)));
        }
    }

    /// Returns the kind of the place of an open file or folder, if programs may change it. The nearest folder decides.
    fn place_of(&self, file: &OwnedFd) -> Option<Writable> {
        let path = fs::read_link(path_of(file)).ok()?;
        path.ancestors().find_map(|above| {
            let is_among = |folders: &[PathBuf]| folders.iter().any(|folder| folder == above);
            is_among(&self.own)
                .then_some(Writable::Own)
                .or(is_among(&self.allowed).then_some(Writable::Allowed))
        })
    }
}
