//! Step for a held process: the reasons against one, its run, and the end that the process then repeats.

use std::ffi::{OsStr, OsString};
use std::io::{self, Read};
use std::path::PathBuf;
use std::time::Duration;

use essaim_base::blob::{Blob, BlobReader};
use essaim_base::terminal_filter::TerminalFilter;
use essaim_jobs::bounds::{NAME_BYTES, PATH_BYTES, cut};
use essaim_jobs::step::{Outlet, PROCESS_END, Process, ProcessEnd, WORDS};
use essaim_jobs::{FailureKind, decode, printable_line};
use essaim_os::native::{Channel, Heritage, OpenFile, Replay};
use essaim_run::{SeriesEnd, SeriesProcess, SeriesStep};
use essaim_store::SealedOutput;
use essaim_view::survey::job_server_files;
use futures::future::{AbortRegistration, Abortable, Aborted};

use crate::fail::Fail;
use crate::others::Others;

/// Variables that no step gets as they are, or that tie it to other processes, as under `fakeroot`.
const BINDING: [&str; 2] = ["LD_PRELOAD", "TMPDIR"];
/// Parts of the paths by which a process names its own open files.
const OWN_FILES: [&str; 3] = ["/dev/fd/", "/proc/self/fd/", "/dev/tty"];
/// Maximum length of an encoded [`ProcessEnd`], in bytes.
const END_BYTES: usize = 64;

/// Reason why a slow program runs here. It completes the words "because it".
pub type Obstacle = &'static str;

const READS_STREAM: Obstacle = "reads a terminal or a pipe";
const HAS_OTHER_FILES: Obstacle = "has further open files";
const TOO_ODD: Obstacle = "has a command line that cannot travel";

/// Step that can stand for a process.
pub struct Order {
    process: SeriesProcess,
    arguments: Vec<String>,
}

fn variable<'a>(heritage: &'a Heritage, name: &str) -> Option<&'a OsStr> {
    heritage.variables.iter().find(|(other, _)| other == name).map(|(_, value)| &**value)
}

/// True if an open file is the log of ctest, which that forgets to close for its tests.
fn is_log_of_ctest(file: &OpenFile) -> bool {
    matches!(&file.channel, Channel::File(Some(path), _) if path.ends_with("Temporary/LastTest.log.tmp"))
}

fn outlet(file: &OpenFile) -> Result<Outlet, Obstacle> {
    match file.channel {
        Channel::Pipe => Ok(Outlet::Pipe),
        Channel::File(..) | Channel::Empty => Ok(Outlet::File),
        Channel::Terminal => Ok(Outlet::Terminal),
        Channel::Other => Err("prints to a device"),
    }
}

fn text(word: &OsStr) -> Result<String, Obstacle> {
    word.to_str().map(str::to_owned).ok_or(TOO_ODD)
}

impl Order {
    /// Describes the step for a process of a build whose command has inherited `usual`. A compiler reads only the files that it
    /// is told to, and does not depend on its parent. A test that ctest itself has started uses none of the further files that
    /// it has inherited.
    pub fn of(
        words: &[OsString],
        heritage: Heritage,
        usual: &Heritage,
        is_compiler: bool,
        is_child_of_ctest: bool,
    ) -> Result<Order, Obstacle> {
        let mut arguments = words.iter().map(|word| text(word)).collect::<Result<Vec<_>, _>>()?;
        if !(1..=WORDS).contains(&arguments.len()) || arguments[0].len() > PATH_BYTES {
            return Err(TOO_ODD);
        }
        let name = arguments.remove(0);
        let [input, output, errors @ OpenFile { number: 2, .. }, further @ ..] =
            &heritage.files[..]
        else {
            return Err("lacks a standard stream");
        };
        let is_usual = |file: &OpenFile| {
            usual.files.iter().any(|own| (own.number, own.identity) == (file.number, file.identity))
        };
        let job_server = job_server_files(&heritage.variables);
        let is_unused = |file: &OpenFile| {
            is_usual(file) || job_server.contains(&file.number) || is_log_of_ctest(file)
        };
        let has_further = !is_child_of_ctest && !further.iter().all(is_unused);
        let names_own =
            arguments.iter().any(|word| OWN_FILES.iter().any(|part| word.contains(part)));
        let is_bound =
            BINDING.iter().any(|name| variable(&heritage, name) != variable(usual, name));
        if names_own || has_further && !is_compiler {
            return Err(HAS_OTHER_FILES);
        } else if heritage.confines != usual.confines || is_bound {
            return Err("has other limits, rights or temporary files than the build");
        }
        let reads_input = !is_compiler
            || arguments.iter().any(|word| word == "-" || word.ends_with("/dev/stdin"));
        let input = match &input.channel {
            _ if !reads_input => None,
            Channel::Empty => None,
            // ctest passes its terminal on to all tests, which run side by side.
            Channel::Terminal if further.iter().any(is_log_of_ctest) => None,
            Channel::File(Some(path), offset) => {
                Some((text(path.as_os_str())?.try_into().map_err(|_| TOO_ODD)?, *offset))
            }
            _ => return Err(READS_STREAM),
        };
        let process = Process {
            file: text(heritage.file.as_os_str())?,
            name,
            input,
            output: outlet(output)?,
            errors: (errors.identity != output.identity).then(|| outlet(errors)).transpose()?,
            stack_bytes: heritage.stack_bytes,
        };
        let Heritage { folder, variables, .. } = heritage;
        Ok(Order { process: SeriesProcess { process, folder, variables }, arguments })
    }

    /// Returns a name for people: that of the program, and what it works on.
    pub fn name(&self) -> String {
        let base = |word: &str| word.rsplit('/').next().unwrap_or_default().to_owned();
        let behind = |option| self.arguments.iter().skip_while(|word| *word != option).nth(1);
        let operand = || self.arguments.iter().rfind(|word| !word.starts_with('-'));
        let subject = behind("--crate-name").or(behind("-o")).or_else(operand);
        let words = [Some(&self.process.process.name), subject].into_iter().flatten();
        cut(printable_line(&Vec::from_iter(words.map(|word| base(word))).join(" ")), NAME_BYTES)
    }
}

/// End of the step for a process.
pub enum StepEnd {
    /// The step has ended on a host, or else here, after some processor time. Its changes are made.
    Done { host: Option<String>, cpu: Duration, replay: Replay },
    /// The step has changed nothing. With `is_repeatable`, it has had no other effects either.
    Failed { fail: Fail, is_repeatable: bool },
    /// No machine has run the step.
    Unplaced(Fail),
}

/// Process that is about to be sent.
pub struct Sending {
    pub process: u32,
    pub order: Order,
    /// Further paths that the step may use.
    pub paths: Vec<PathBuf>,
    /// True if the step gives up once it has waited for a machine.
    pub is_impatient: bool,
    pub cancelling: AbortRegistration,
}

impl Sending {
    /// Runs the step, and returns its process with its end.
    pub async fn run(self, others: &Others) -> Result<(u32, StepEnd), Aborted> {
        let Sending { process: number, order, paths: mut values, is_impatient, cancelling } = self;
        let (series, service) = others.connected();
        let name = order.name();
        let Order { process, arguments } = order;
        let outlets = [Some(process.process.output), process.process.errors];
        values.extend([process.folder.clone(), process.process.file.clone().into()]);
        values.extend(process.process.input.iter().map(|(path, _)| path.as_str().into()));
        let step = SeriesStep {
            name,
            arguments,
            values,
            stdin: &mut io::empty(),
            // A parent may read a file as soon as the process has announced it, so all is printed after the commit.
            streams: [Box::new(io::sink()), Box::new(io::sink())],
            is_live: false,
            receipt: None,
            is_impatient,
            process: Some(process),
        };
        let end = match Abortable::new(series.run(service, step), cancelling).await? {
            Ok(SeriesEnd::Exited(machine, _, output)) => match read_end(&output, outlets) {
                Ok((replay, cpu)) => {
                    StepEnd::Done { host: others.host(&machine).map(str::to_owned), cpu, replay }
                }
                Err(error) => {
                    let fail = Fail::new(format!("cannot read its output: {error}"), "build again");
                    StepEnd::Failed { fail, is_repeatable: false }
                }
            },
            Ok(SeriesEnd::Failed(_, note, fail)) => {
                StepEnd::Failed { fail, is_repeatable: note.kind == FailureKind::Limit }
            }
            Ok(SeriesEnd::Unplaced(fail)) | Err(fail) => StepEnd::Unplaced(fail),
        };
        Ok((number, end))
    }
}

/// Reads the end of a step with two `outlets`, and its processor time.
fn read_end(output: &SealedOutput, outlets: [Option<Outlet>; 2]) -> io::Result<(Replay, Duration)> {
    let (status, errors) = output.ending()?.ok_or(io::ErrorKind::InvalidData)?;
    let end = output.entry(PROCESS_END)?.ok_or(io::ErrorKind::InvalidData)?.read(0, END_BYTES)?;
    let ProcessEnd { signal, offset, cpu } = decode(&end, END_BYTES).map_err(io::Error::other)?;
    let streams = [stream(output.printed()?, outlets[0])?, stream(errors, outlets[1])?];
    Ok((Replay { streams, offset, status, signal }, cpu))
}

/// Returns a reader of printed bytes. A terminal gets only text and colours.
fn stream(mut printed: Blob, outlet: Option<Outlet>) -> io::Result<Box<dyn Read>> {
    if outlet == Some(Outlet::Terminal) {
        let mut filter = TerminalFilter::default();
        let mut text = filter.filter(&printed.read(0, Outlet::STREAM_BYTES as usize)?);
        text.push_str(filter.finish());
        printed = Blob::Memory(text.into());
    }
    Ok(Box::new(BlobReader::new([printed])))
}
