//! Reports of one thread of the pool. They wait for a moment, so that a chunk of some microseconds costs no wake-up.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use essaim_wasi::Progress;

use crate::message::{LOG_EVERY, Report};

/// Unsent reports of one thread in the pool.
pub(crate) struct Outbox {
    report: Box<dyn Fn(Vec<Report>) + Send + Sync>,
    pending: Mutex<Pending>,
    /// Lock of the thread that is sending reports, which must keep their order.
    sending: Mutex<()>,
    /// Progress of the thread's running chunk.
    pub(crate) progress: Progress,
}

#[derive(Default)]
struct Pending {
    reports: Vec<Report>,
    running: Option<Running>,
}

struct Running {
    ticket: u64,
    /// Number of the ticks of the epoch since the start.
    ticks: u64,
    /// Time of the first tick, or of the latest report with logs.
    logged: Option<Instant>,
    /// Memory that the chunk has asked for, in bytes, if that may grow.
    asked: Option<u64>,
}

impl Outbox {
    pub(crate) fn new(report: impl Fn(Vec<Report>) + Send + Sync + 'static) -> Outbox {
        Outbox {
            report: Box::new(report),
            pending: Mutex::default(),
            sending: Mutex::default(),
            progress: Progress::watching(),
        }
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes the start of a chunk, for which `first_memory` is booked if that may grow.
    pub(crate) fn begin(&self, ticket: u64, first_memory: Option<u64>) {
        // The last values of the last chunk may not have been read.
        let _ = (self.progress.take(), self.progress.take_memory());
        self.pending().running =
            Some(Running { ticket, ticks: 0, logged: None, asked: first_memory });
    }

    /// Queues the final report of a chunk, and returns the number of unsent reports.
    pub(crate) fn end(&self, report: Report) -> usize {
        let mut pending = self.pending();
        let last =
            self.progress.with_logs(|logs| logs.finish(matches!(report, Report::Finished { .. })));
        let log = pending.running.take().zip(last).and_then(|(running, (pieces, is_first))| {
            Report::log(running.ticket, pieces, is_first)
        });
        pending.reports.extend(log.into_iter().chain([report]));
        pending.reports.len()
    }

    /// Sends the pending reports while a chunk runs. Called at each tick of the engine's timer.
    pub(crate) fn turn(&self) {
        let mut pending = self.pending();
        if let Pending { reports, running: Some(Running { ticket, ticks, logged, asked }) } =
            &mut *pending
        {
            let ticket = *ticket;
            *ticks += 1;
            // The first tick may follow the start immediately: only the second shows that the chunk is
            // longer than one tick.
            reports.extend((*ticks == 2).then_some(Report::Started { ticket }));
            if *ticks >= 2 {
                reports.extend(
                    self.progress.take().map(|percent| Report::Progress { ticket, percent }),
                );
            }
            reports.extend(Report::needs(ticket, self.progress.take_memory(), asked));
            if logged.get_or_insert_with(Instant::now).elapsed() >= LOG_EVERY {
                *logged = Some(Instant::now());
                if let Some((pieces, is_first)) = self.progress.with_logs(|logs| logs.take()) {
                    reports.extend(Report::log(ticket, pieces, is_first));
                }
            }
        }
        drop(pending);
        // The timer serves all threads, and does not wait for one of them.
        if let Ok(_sending) = self.sending.try_lock() {
            self.flush();
        }
    }

    /// Sends a part of an output at once.
    pub(crate) fn pass(&self, part: Report) {
        let _sending = self.sending.lock();
        self.pending().reports.push(part);
        self.flush();
    }

    pub(crate) fn send(&self) {
        let _sending = self.sending.lock();
        self.flush();
    }

    fn flush(&self) {
        let reports = std::mem::take(&mut self.pending().reports);
        if !reports.is_empty() {
            (self.report)(reports);
        }
    }
}
