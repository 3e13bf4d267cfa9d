//! Terminal that shows a program's output, the messages of this command, and its progress bar.
//!
//! The bar is the last line on the terminal. It disappears while anything else is printed, and as
//! long as the last line of the output is incomplete. A message then begins on a new line.

use std::io::{self, IsTerminal, Write};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use ::console::{Term, colors_enabled_stderr, is_dumb, set_colors_enabled, truncate_str};
use essaim_base::locking::Locking;
use essaim_jobs::printable;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle, TermLike};

use crate::stdio::StdWriter;
use crate::wrapping::wrap;

/// Maximum number of times per second that the progress bar is drawn because of progress.
const BAR_HZ: u8 = 8;
/// Interval between two drawings of the progress bar without progress.
const BAR_INTERVAL: Duration = Duration::from_millis(250);
/// Number of free columns to the right of the progress bar. Ctrl-C makes a terminal print `^C`
/// there. On the next line, it would keep the bar from being removed.
const FREE_COLUMNS: u16 = 4;

/// Progress bar of the running command, if it has one.
static BAR: OnceLock<ProgressBar> = OnceLock::new();

/// True if the last line on the terminal is an incomplete line of output.
static IS_LINE_OPEN: AtomicBool = AtomicBool::new(false);

/// True if the terminal shows a QR code, which further lines would push out.
static HAS_CODE: AtomicBool = AtomicBool::new(false);

/// Text that has been printed last by [`print_prose`] or [`pass_on`].
static LAST_PROSE: Mutex<String> = Mutex::new(String::new());

/// Returns the numbers of rows and of columns, if standard error is a terminal that knows them.
pub fn size() -> Option<(usize, usize)> {
    Term::stderr().size_checked().map(|(rows, columns)| (rows.into(), columns.into()))
}

/// Returns the number of columns that the progress bar has.
pub fn bar_width() -> u16 {
    Term::stderr().size().1.saturating_sub(FREE_COLUMNS).max(FREE_COLUMNS)
}

/// Prints a picture that minor messages will not push out; see [`print_passing`].
pub fn keep_in_view(picture: &str) {
    print_message(picture);
    HAS_CODE.store(true, Relaxed);
}

/// Shows the beginning of a message on the last line, instead of the one before, unless the progress bar is there.
/// Returns false and does nothing if no picture is to stay in view.
pub fn print_passing(message: &str) -> bool {
    if HAS_CODE.load(Relaxed) && BAR.get().is_none() {
        let line = printable(message.lines().next().unwrap_or_default());
        let line = format!("\r\x1b[2K{}", truncate_str(&line, bar_width().into(), "…"));
        IS_LINE_OPEN.store(true, Relaxed);
        let _ = StdWriter::stderr().write_all(line.as_bytes());
    }
    HAS_CODE.load(Relaxed)
}

/// Prints a message for people, as [`print_message`] does. On a terminal, its lines break between words.
pub fn print_prose(message: &str) {
    message.clone_into(&mut LAST_PROSE.locked());
    print_message(&size().map_or_else(
        || message.to_owned(),
        |(_, columns)| wrap(&printable(message), columns, "  "),
    ));
}

/// Prints the messages of another process of essaim as they are.
pub fn pass_on(messages: &str) {
    messages.trim_end().clone_into(&mut LAST_PROSE.locked());
    messages.lines().for_each(print_message);
}

/// True if a message only repeats the last one that has been printed, perhaps behind the name of a step.
pub fn has_just_printed(message: &str) -> bool {
    let printed = LAST_PROSE.locked();
    let last = printed
        .rsplit_once("\nessaim")
        .map_or(printed.strip_prefix("essaim"), |(_, last)| Some(last));
    last.is_some_and(|last| last.starts_with(": ") && message.ends_with(last))
}

/// True if a person can see a question, and type the answer.
pub fn can_ask() -> bool {
    io::stderr().is_terminal() && essaim_os::stdio::is_in_foreground()
}

/// Asks until the answer is yes or no, and returns true for yes. An empty answer is no. Blocks.
pub fn confirm(question: &str) -> bool {
    loop {
        let _ = write!(StdWriter::stderr(), "  {question} [y/N] ");
        IS_LINE_OPEN.store(true, Relaxed);
        let mut answer = String::new();
        // A terminal that is gone gives an empty answer.
        let _ = io::stdin().read_line(&mut answer);
        IS_LINE_OPEN.store(!answer.ends_with('\n'), Relaxed);
        match answer.trim().to_lowercase().as_str() {
            "y" | "yes" => return true,
            "" | "n" | "no" => return false,
            _ => {}
        }
    }
}

/// True if standard error is a terminal on which lines can be removed.
pub fn can_show_bar() -> bool {
    io::stderr().is_terminal() && !is_dumb()
}

/// Creates the progress bar of the running command. The bar is shown until it is finished.
pub fn start_bar() -> ProgressBar {
    // The bar would have the colours for standard output, which may be a file.
    set_colors_enabled(colors_enabled_stderr());
    let target = ProgressDrawTarget::term_like_with_hz(Box::new(BarLine::default()), BAR_HZ);
    let bar = ProgressBar::with_draw_target(None, target);
    bar.enable_steady_tick(BAR_INTERVAL);
    // A command has one bar at most.
    let _ = BAR.set(bar.clone());
    bar
}

/// Returns the style of a progress bar with the layout `template`.
pub fn bar_style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}

/// Removes the progress bar, if the command has one.
pub fn remove_bar() {
    if let Some(bar) = BAR.get() {
        bar.finish_and_clear();
    }
}

/// Calls `print` while there is no progress bar on the terminal.
fn without_bar<T>(print: impl FnOnce() -> T) -> T {
    match BAR.get() {
        Some(bar) => bar.suspend(print),
        None => print(),
    }
}

/// Prints a message to standard error, on lines of its own. Text from outside is escaped.
///
/// The message is lost if its reader has closed the pipe, or if the terminal is gone. The job goes
/// on without its messages.
pub fn print_message(message: &str) {
    without_bar(|| {
        let is_line_open = IS_LINE_OPEN.swap(false, Relaxed) && io::stderr().is_terminal();
        let start = if is_line_open { "\n" } else { "" };
        let lines = format!("{start}{}\n", printable(message));
        let _ = StdWriter::stderr().write_all(lines.as_bytes());
    });
}

/// Writer for a program's output to a terminal that may also show messages and the progress bar.
#[derive(Debug)]
pub struct OutputWriter<W>(pub W);

impl<W: Write> Write for OutputWriter<W> {
    fn write(&mut self, output: &[u8]) -> io::Result<usize> {
        without_bar(|| {
            self.0.write_all(output)?;
            if let Some(is_open) = leaves_line_open(output) {
                IS_LINE_OPEN.store(is_open, Relaxed);
            }
            Ok(output.len())
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// True if the last line on the terminal is incomplete after `output`, and false if it is complete.
/// `None` if the output has only sequences that set colours, and changes neither.
fn leaves_line_open(output: &[u8]) -> Option<bool> {
    let last = output.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
    // Each part after the first one begins with a sequence such as `[31m`.
    let mut parts = last.split(|byte| *byte == b'\x1b');
    let has_text = parts.next().is_some_and(|text| !text.is_empty())
        || parts.any(|part| {
            let end = part.iter().position(|byte| *byte == b'm');
            end.is_none_or(|end| end + 1 < part.len())
        });
    if has_text {
        Some(true)
    } else if last.len() < output.len() {
        Some(false)
    } else {
        None
    }
}

/// Line on standard error for the progress bar. A drawing is collected here, and then printed as a
/// whole, unless an incomplete line of output is in its place.
#[derive(Debug, Default)]
struct BarLine(Mutex<String>);

impl BarLine {
    /// Moves the cursor by `n` places. `direction` is the last letter of the control sequence.
    fn move_cursor(&self, n: usize, direction: char) -> io::Result<()> {
        if n == 0 { Ok(()) } else { self.write_str(&format!("\x1b[{n}{direction}")) }
    }
}

impl TermLike for BarLine {
    fn width(&self) -> u16 {
        bar_width()
    }

    fn height(&self) -> u16 {
        Term::stderr().size().0
    }

    fn move_cursor_up(&self, n: usize) -> io::Result<()> {
        self.move_cursor(n, 'A')
    }

    fn move_cursor_down(&self, n: usize) -> io::Result<()> {
        self.move_cursor(n, 'B')
    }

    fn move_cursor_right(&self, n: usize) -> io::Result<()> {
        self.move_cursor(n, 'C')
    }

    fn move_cursor_left(&self, n: usize) -> io::Result<()> {
        self.move_cursor(n, 'D')
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        self.write_str(&format!("{text}\n"))
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push_str(text);
        Ok(())
    }

    fn clear_line(&self) -> io::Result<()> {
        self.write_str("\r\x1b[2K")
    }

    fn flush(&self) -> io::Result<()> {
        let drawing = std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        if drawing.is_empty() || IS_LINE_OPEN.load(Relaxed) {
            return Ok(());
        }
        StdWriter::stderr().write_all(drawing.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_leaves_a_line_open() {
        for (output, is_open) in [
            ("one", Some(true)),
            ("one\n", Some(false)),
            ("one\ntwo", Some(true)),
            ("one\n\x1b[0m", Some(false)),
            ("\x1b[31m\x1b[0m", None),
            ("\x1b[0mhum", Some(true)),
            ("", None),
        ] {
            assert_eq!(leaves_line_open(output.as_bytes()), is_open, "{output:?}");
        }
    }
}
