//! Jobs of a command line, in their order.

use std::collections::VecDeque;

use essaim_base::blob::Blob;

use super::options::{Options, Word};
use super::records::Stream;
use super::template::{Facts, Template};
use crate::fail::Fail;

/// Length that a command with as many values as fit stays below, in bytes. Linux takes twice as much in one argument.
const LINE_BYTES: usize = 64_000;

/// Run of the command.
#[derive(Clone, Debug, Default)]
pub struct Job {
    /// Position among all jobs, from 1 on.
    pub number: u64,
    pub values: Vec<Word>,
    /// Number of the values in a record.
    pub columns: usize,
    /// Standard input, in parts.
    pub input: Vec<Blob>,
    /// With `--onall`, the login that runs all jobs on one host.
    pub visit: Option<Visit>,
}

/// Login on a host.
#[derive(Clone, Debug)]
pub struct Visit {
    pub host: String,
    /// Commands that run there, as the user sees them.
    pub command: Word,
    /// Line for the shell of this machine.
    pub line: Word,
}

/// Divider of records into jobs.
struct Batches {
    records: std::iter::Peekable<Stream<Vec<Word>>>,
    /// Records that have been put back.
    returned: VecDeque<Vec<Word>>,
    command: Template,
    most_records: usize,
    /// Length that a command with several records stays below, in bytes.
    most_bytes: usize,
    /// Number of the slots that are to share the last records.
    sharers: usize,
}

impl Batches {
    fn length(&self, values: &[Word]) -> usize {
        self.command.fill(Facts { values, number: 1, slot: 1, total: 1, slots: 1 }).len()
    }

    fn next(&mut self) -> Result<Option<Vec<Vec<Word>>>, Fail> {
        let mut taken = Vec::new();
        let mut bytes = 0;
        while taken.len() < self.most_records {
            let next = self.returned.pop_front().map(Ok).or_else(|| self.records.next());
            let Some(record) = next.transpose()? else { break };
            if self.most_records > 1 {
                let alone = self.length(&record);
                let further =
                    || self.length(&[&record[..], &record].concat()).saturating_sub(alone);
                bytes += if taken.is_empty() { alone } else { further() };
            }
            if bytes >= self.most_bytes && !taken.is_empty() {
                self.returned.push_front(record);
                break;
            }
            taken.push(record);
        }
        if self.sharers > 1
            && taken.len() > 1
            && self.returned.is_empty()
            && self.records.peek().is_none()
        {
            self.most_records = taken.len().div_ceil(std::mem::take(&mut self.sharers));
            self.returned = taken.split_off(self.most_records).into();
        }
        Ok(Some(taken).filter(|taken| !taken.is_empty()))
    }
}

/// Returns the jobs for some records, which run in a number of slots.
pub fn of_records(
    records: Stream<Vec<Word>>,
    options: &Options,
    command: &Template,
    slots: usize,
) -> Stream<Job> {
    let most = options.max_records.or(options.max_lines);
    let mut batches = Batches {
        records: records.peekable(),
        returned: VecDeque::new(),
        command: command.clone(),
        most_records: most.unwrap_or(if options.fills_lines { usize::MAX } else { 1 }).max(1),
        most_bytes: options.max_chars.unwrap_or(LINE_BYTES).min(2 * LINE_BYTES),
        sharers: if options.spreads { slots } else { 1 },
    };
    let job = move |records: Vec<Vec<Word>>| Job {
        columns: records[0].len(),
        values: if most == Some(0) { Vec::new() } else { records.concat() },
        ..Job::default()
    };
    Box::new(
        std::iter::from_fn(move || batches.next().transpose()).map(move |records| records.map(job)),
    )
}
