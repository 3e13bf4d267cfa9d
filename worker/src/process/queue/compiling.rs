//! Order in which the programs of a queue are compiled. Compilations count for the authors who need
//! them, like chunks.

use std::fs::File;
use std::time::Duration;

use essaim_wasi::Author;

use super::{Queue, SHUT_OUT, Uncompiled};
use crate::error::ProgramError;
use crate::message::ProgramId;
use crate::process::compile::{Cancel, Terms};

/// Maximum number of programs of other people that are compiled at the same time.
const FOR_OTHERS: usize = 2;

/// Program that is being compiled.
pub(in crate::process) struct Compiling {
    program: ProgramId,
    /// Author for whom the program is compiled. `None` if no job needs the program.
    author: Option<Author>,
    cancel: Cancel,
    /// CPU time that was already charged to the author.
    charged: Duration,
}

/// True if a program is compiled for this node's user.
fn is_own(author: Option<Author>) -> bool {
    author == Some(Author::Own)
}

impl Queue {
    /// Removes and returns the next program to compile. A compilation counts in advance for its
    /// author, so that many new authors with low weights come after one with a high weight. Returns
    /// `None` if all programs must wait for a core or for other authors.
    pub(in crate::process) fn next_program(&mut self) -> Option<(Uncompiled, Terms)> {
        self.uncompiled.retain(|waiting| !waiting.cancel.is_cancelled());
        self.charge_compilers();
        let due = |author| self.shares.due(author);
        let rank = |author: Option<Author>| (!is_own(author), author.map_or(Duration::MAX, due));
        let authors = self.uncompiled.iter().map(|waiting| self.author_of(waiting.program));
        let due = authors.enumerate().filter(|(_, author)| self.may_compile(*author));
        let (next, author) = due.min_by_key(|(_, author)| rank(*author))?;
        let others = self.compiling.iter().filter(|running| !is_own(running.author));
        if !is_own(author) && others.count() >= FOR_OTHERS {
            self.stop_compiling_for(author);
            return None;
        }
        // Other people's programs are compiled on the cores without a chunk, but on one at least.
        let cores = self.cores_for(author);
        let busy =
            self.workers.iter().filter(|worker| worker.may_run() && !worker.window.is_empty());
        let threads =
            if is_own(author) { cores } else { cores.saturating_sub(busy.count()).max(1) };
        let total = self.ready.total();
        let memory_bytes = if is_own(author) { total } else { total / FOR_OTHERS as u64 };
        let next = self.uncompiled.remove(next);
        next.cancel.reset();
        next.cancel.suspend(false);
        let cancel = next.cancel.clone();
        self.compiling.push(Compiling {
            program: next.program,
            author,
            cancel,
            charged: Duration::ZERO,
        });
        Some((next, Terms { threads, memory_bytes, author }))
    }

    /// Suspends the compilers for which no core may work, and resumes the others. A compilation
    /// that began for another author continues if this node's user needs the same program.
    pub(in crate::process) fn suspend_compilers(&self) {
        for running in &self.compiling {
            let authors = [running.author, self.author_of(running.program)];
            running.cancel.suspend(authors.iter().all(|author| self.cores_for(*author) == 0));
        }
    }

    /// Records that a compilation has ended.
    pub(in crate::process) fn end_compiling(&mut self, cancel: &Cancel) {
        self.charge_compilers();
        self.compiling.retain(|running| !running.cancel.is_same(cancel));
    }

    /// Checks that another compiled program fits on the disk, and returns its file. The files of
    /// loaded programs use the disk even if the cache has removed them. Together, they have at most
    /// `most` bytes, but this node's user may exceed that.
    pub(in crate::process) fn check_space(
        &self,
        program: ProgramId,
        file: File,
        most: u64,
    ) -> Result<File, ProgramError> {
        let len = |file: &File| file.metadata().map_or(0, |about| about.len());
        let loaded = self.programs.values().filter_map(|loading| loading.compiled.as_deref());
        let bytes = loaded.map(len).sum::<u64>() + len(&file);
        if bytes <= most || is_own(self.author_of(program)) {
            return Ok(file);
        }
        let message = format!("the compiled programs of all jobs have more than {most} bytes");
        Err(ProgramError::Host { message })
    }

    /// Charges the CPU time that compilers have used since the previous call to their authors.
    fn charge_compilers(&mut self) {
        for number in 0..self.compiling.len() {
            let running = &mut self.compiling[number];
            let used = running.cancel.used();
            let before = std::mem::replace(&mut running.charged, used);
            if let Some(author) = running.author {
                self.charge(author, used.saturating_sub(before));
            }
        }
    }

    /// Ends a compilation if `author` waits for a compiler, and has had far less CPU time than the
    /// author of the compilation. It begins again later, and may then take twice as long. So it
    /// ends at last.
    fn stop_compiling_for(&self, author: Option<Author>) {
        let used = self.used_by(author).saturating_add(SHUT_OUT);
        let may_end = |running: &&Compiling| {
            let least = SHUT_OUT * 2_u32.saturating_pow(running.cancel.stops());
            let is_ahead = used <= self.used_by(running.author);
            !is_own(running.author) && is_ahead && running.charged >= least
        };
        let running = self.compiling.iter().filter(may_end);
        if let Some(first) = running.max_by_key(|running| self.used_by(running.author)) {
            first.cancel.stop();
        }
    }

    /// Returns the weighted CPU time of the author for whom a program is compiled. Programs that no
    /// job needs come last.
    fn used_by(&self, author: Option<Author>) -> Duration {
        author.map_or(Duration::MAX, |author| self.shares.used(author))
    }

    /// Returns the author for whom a program is compiled. This node's user comes first, and then
    /// the author who has had the least CPU time.
    pub(super) fn author_of(&self, program: ProgramId) -> Option<Author> {
        let jobs = self.jobs.values().filter(|(of, _)| *of == program);
        let authors = jobs.map(|(_, spec)| spec.author);
        authors.min_by_key(|author| (*author != Author::Own, self.shares.used(*author)))
    }

    /// True if it is the turn of a program of the author. Each author has at most one program that
    /// is compiled at a time. None is compiled for an author while another one, whose chunks wait,
    /// has had far less CPU time.
    fn may_compile(&self, author: Option<Author>) -> bool {
        let used = self.used_by(author);
        let is_behind =
            |other: Author| other != Author::Own && self.shares.used(other) + SHUT_OUT <= used;
        let has_compiler = self.compiling.iter().any(|running| running.author == author);
        let has_core = self.cores_for(author) > 0;
        has_core && !has_compiler && (is_own(author) || !self.waiting().any(is_behind))
    }
}
