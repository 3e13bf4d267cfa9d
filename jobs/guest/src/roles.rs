//! Starts a program in the role requested by the node, such as map or reduce. The program reads its
//! role, then a chunk or the outputs of chunks.

use std::env;
use std::io::{self, BufRead, BufReader, Write};

use serde::Serialize;

use crate::failure::Failure;
use crate::job::{Job, read};
use crate::output::{Printed, print, stdout};

/// Size of the input buffer, in bytes.
const BUFFER: usize = 64 << 10;

impl Job {
    /// Runs the function requested by the node, such as map. If a person has started the program,
    /// runs the whole job. Ends the program on failure.
    pub fn run(&self) {
        run_or_exit(|| {
            let role = role()?;
            let (name, run) = match role.as_deref() {
                None => {
                    let input = read(io::stdin().lock())?;
                    let mut out = stdout();
                    self.run_all(input, &mut out)?;
                    return Ok(out.flush()?);
                }
                Some("map") => ("map", Some(&self.map)),
                Some("split") => ("split", self.split.as_ref()),
                Some("combine") => ("combine", self.combine.as_ref()),
                Some("reduce") => ("reduce", self.reduce.as_ref()),
                Some(other) => return Err(Failure::UnknownRole(other.to_owned())),
            };
            let run = run.ok_or(Failure::MissingRole(name))?;
            let mut out = stdout();
            run(Box::new(BufReader::with_capacity(BUFFER, io::stdin())), &mut out)?;
            Ok(out.flush()?)
        });
    }
}

/// Runs `f` on every line of the chunk, and prints each return value as one line. This call is the
/// whole body of `main`.
///
/// A line is passed without its `\n` or `\r\n`. Values are printed as for a map, but text gets a
/// newline, too; `None` and `()` print no line. A line that is not UTF-8 ends the program with
/// status 2. Only one line at a time is held in memory.
///
/// ```no_run
/// // grep
/// essaim_guest::map_lines(|line| line.contains("essaim").then(|| line.to_owned()));
/// ```
pub fn map_lines<O: Serialize>(f: impl FnMut(&str) -> O) {
    run_or_exit(|| match role()?.as_deref() {
        None | Some("map") => each_line(io::stdin().lock(), stdout(), f),
        Some(other) => Err(Failure::UnknownRole(other.to_owned())),
    });
}

/// Returns the role requested by the node, such as `map`. `None` if the program was started by
/// hand.
fn role() -> Result<Option<String>, Failure> {
    match env::var("ESSAIM_ROLE") {
        Ok(role) => Ok(Some(role)),
        Err(env::VarError::NotPresent) => Ok(None),
        Err(env::VarError::NotUnicode(role)) => {
            Err(Failure::UnknownRole(role.to_string_lossy().into_owned()))
        }
    }
}

fn each_line<O: Serialize>(
    mut input: impl BufRead,
    mut out: impl Write,
    mut f: impl FnMut(&str) -> O,
) -> Result<(), Failure> {
    let mut bytes = Vec::new();
    for number in 1.. {
        bytes.clear();
        if input.read_until(b'\n', &mut bytes)? == 0 {
            break;
        }
        let line = match bytes.strip_suffix(b"\n") {
            Some(line) => line.strip_suffix(b"\r").unwrap_or(line),
            None => &bytes,
        };
        let line = std::str::from_utf8(line).map_err(|reason| Failure::Line { number, reason })?;
        if print(&f(line), &mut out)? != Printed::Nothing {
            out.write_all(b"\n")?;
        }
    }
    Ok(out.flush()?)
}

/// Runs the program, and ends it with an error message if it fails.
fn run_or_exit(run: impl FnOnce() -> Result<(), Failure>) {
    if let Err(failure) = run() {
        failure.exit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines<O: Serialize>(input: &[u8], f: impl FnMut(&str) -> O) -> Result<String, Failure> {
        let mut out = Vec::new();
        each_line(input, &mut out, f)?;
        Ok(String::from_utf8(out).expect("text"))
    }

    #[test]
    fn every_line_of_input_gives_at_most_one_line_of_output() {
        let text = b"a\r\n\nb\r";
        assert_eq!(lines(text, str::to_owned).expect("UTF-8"), "a\n\nb\r\n");
        assert_eq!(lines(text, str::len).expect("UTF-8"), "1\n0\n2\n");
        let kept = lines(text, |line| (!line.is_empty()).then(|| line.to_uppercase()));
        assert_eq!(kept.expect("UTF-8"), "A\nB\r\n");
        assert_eq!(lines(text, |_| ()).expect("UTF-8"), "");
        let failure = lines(b"a\n\xff\n", str::len).expect_err("not UTF-8");
        assert!(matches!(failure, Failure::Line { number: 2, .. }), "{failure}");
    }
}
