//! Start of a sandbox process, whose command line selects its purpose.

use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;

use essaim_jobs::frame;
use essaim_os::channel::to_parent;
use serde::Serialize;

use super::child::{Broken, COMPILE, Message, RUN, compile, run};
use super::native::{Standing, as_here};
use super::protection::{CHECK, Protection};
use crate::engine::Mode;

/// Turns the calling process into a sandbox process, and returns its exit code. The command-line
/// arguments `words` decide if it runs chunks, compiles a program, or checks its protection. Called
/// by the executable of [`Launch`](super::Launch). Standard input is a socket to the node, or the
/// program to compile; standard output is the file of the compiled program. The result of a check
/// goes to standard error.
pub fn sandbox(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    // A panic message has no reader, and a program must not cause many.
    std::panic::set_hook(Box::new(|_| {}));
    essaim_os::process::begin_bare(c"essaim");
    let words: Vec<String> =
        words.into_iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let number = |at: usize| words.get(at).and_then(|word| word.parse::<u64>().ok());
    let mode = words.get(1).and_then(|word| Mode::of_word(word)).unwrap_or_default();
    let nice = number(2).map_or(19, |nice| nice.min(19) as u8);
    match (words.first().map(String::as_str), number(3), number(4), number(5)) {
        (Some(RUN), Some(memory_bytes), file_bytes, _) => {
            end(run(mode, nice, memory_bytes, file_bytes.unwrap_or(0)))
        }
        (Some(as_here::RUN), Some(memory_bytes), _, Some(standing)) => {
            end(as_here::run(nice, memory_bytes, Standing::of_number(standing)))
        }
        (Some(COMPILE), Some(threads), Some(seconds), Some(memory_bytes)) => {
            let done = compile(mode, nice, threads as usize, seconds, memory_bytes);
            let said = write_result(&done);
            if done.is_ok() { said } else { ExitCode::FAILURE }
        }
        (Some(CHECK), ..) => write_result(&Protection::of_this_process()),
        (Some(as_here::CHECK), ..) if let Some(folder) = words.get(1) => {
            write_result(&essaim_os::native::support(folder.as_ref()))
        }
        _ => {
            let _ = writeln!(
                io::stderr(),
                "this is how essaim starts its sandbox; it is of no use to people"
            );
            ExitCode::from(2)
        }
    }
}

/// Returns the exit code of a process that has run chunks, and tells the node if it could not.
fn end(ran: Result<(), Broken>) -> ExitCode {
    let Err(broken) = ran else { return ExitCode::SUCCESS };
    // If the node is gone, the message has no reader.
    let _ = to_parent().and_then(|node| frame::write(&node, &Message::Broken(broken)));
    ExitCode::FAILURE
}

/// Writes the result of a check or a compilation to standard error.
fn write_result(result: &impl Serialize) -> ExitCode {
    let _ = io::stderr().write_all(&postcard::to_vec(result).unwrap_or_default());
    ExitCode::SUCCESS
}
