//! Tests of what a terminal shows. Outputs and messages stay on it, progress bars do not, and text
//! from outside cannot control it.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};

use essaim_test_support::{Process, Ran, World, copy_env, guest, in_shell, run};

/// Sequence that writes to the clipboard of many terminals (OSC 52).
const CLIPBOARD: &str = "\x1b]52;c;aGk=\x07";
/// Number of columns of a terminal whose screen a test reads. No message has so many characters.
const COLUMNS: usize = 200;

/// Returns a command that runs another one on a terminal of its own. Its standard output is all
/// that the terminal receives.
pub fn on_terminal(command: &Command) -> Command {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    let words: Vec<_> = words.map(|word| format!("'{}'", word.to_str().unwrap())).collect();
    let mut script = Command::new("script");
    script.args(["--quiet", "--return", "--command", &words.join(" "), "/dev/null"]);
    copy_env(command, &mut script);
    script
}

/// Runs a command to its end on a terminal of its own. The standard output of the result is all
/// that the terminal received.
fn run_on_terminal(command: &Command) -> Ran {
    run(&mut on_terminal(command), b"")
}

/// Returns a command that runs another one on a terminal with [`COLUMNS`] columns and a progress
/// bar.
fn on_wide_terminal(command: &mut Command) -> Command {
    let script = format!("stty cols {COLUMNS} rows 50 && exec \"$@\"");
    on_terminal(&in_shell(&script, command.env("TERM", "xterm")))
}

/// Returns the lines that a terminal with [`COLUMNS`] columns shows after it has received `bytes`.
fn screen(bytes: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(bytes);
    let mut cells = BTreeMap::<(usize, usize), char>::new();
    let mut row = 0;
    let mut column = 0;
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        match char {
            '\r' => column = 0,
            '\n' => row += 1,
            '\x1b' => {
                let mut sequence = String::new();
                while !sequence.ends_with(|char: char| char.is_ascii_alphabetic()) {
                    sequence.push(chars.next().unwrap());
                }
                match sequence.as_str() {
                    "[2K" => cells.retain(|(at, _), _| *at != row),
                    sequence => assert!(sequence.ends_with('m'), "{sequence:?}"),
                }
            }
            char => {
                // A full line is continued below it as soon as another character arrives.
                if column == COLUMNS {
                    row += 1;
                    column = 0;
                }
                cells.insert((row, column), char);
                column += 1;
            }
        }
    }
    let rows = cells.last_key_value().map_or(0, |((row, _), _)| row + 1);
    let line = |row: usize| -> String {
        cells.range((row, 0_usize)..(row + 1, 0)).map(|(_, char)| *char).collect()
    };
    (0..rows).map(|row| line(row).trim_end().to_owned()).collect()
}

fn has_bar(text: &str) -> bool {
    text.contains(['█', '░'])
}

#[cfg(linux)]
#[test]
fn a_terminal_shows_all_of_an_output_and_no_old_progress_bar() {
    let world = World::new("open-line");
    let text = world.file("text", "one\ntwo\nthree").display().to_string();
    // A line of this length is not kept back until it is complete.
    let long = "ab".repeat(32 << 10) + &"cd".repeat(32 << 10);
    for (program, input, output) in [
        ("through", vec![":::", "alpha", "beta"], "alphabeta"),
        ("through", vec![text.as_str()], "one\ntwo\nthree"),
        ("swell", vec![":::", "ab", "cd"], long.as_str()),
    ] {
        let mut command = world.alone("run");
        command.arg(guest(program)).args(input);
        let received = run(&mut on_wide_terminal(&mut command), b"").well().stdout;
        assert!(has_bar(&String::from_utf8_lossy(&received)), "the test needs a progress bar");
        let shown = screen(&received);
        let is_message = |line: &&String| line.starts_with("essaim: ") || line.starts_with("  ");
        let (messages, rest): (Vec<_>, Vec<_>) = shown.iter().partition(is_message);
        assert!(messages.last().unwrap().ends_with("all by this machine"), "{messages:?}");
        let chars: Vec<char> = output.chars().collect();
        let expected: Vec<String> = match output.split_once('\n') {
            Some(_) => output.lines().map(str::to_owned).collect(),
            None => chars.chunks(COLUMNS).map(|row| row.iter().collect()).collect(),
        };
        assert!(rest == expected.iter().collect::<Vec<_>>(), "{shown:?}");
    }
}

#[cfg(linux)]
#[test]
fn ctrl_c_leaves_no_progress_bar_behind() {
    let world = World::new("ctrl-c");
    let mut command = world.alone("run");
    command.args(["--cpus", "1"]).arg(guest("loop")).args([":::", "1"]);
    let mut terminal = on_wide_terminal(&mut command);
    terminal.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut terminal = Process(terminal.spawn().unwrap());
    let mut keys = terminal.stdin.take().unwrap();
    let output = terminal.stdout.take().unwrap();
    let mut output = BufReader::new(output);
    let mut received = Vec::new();
    let mut read_until = |text: &str| {
        while !received.ends_with(text.as_bytes()) {
            let mut byte = [0];
            output.read_exact(&mut byte).unwrap();
            received.extend(byte);
        }
        received.clone()
    };
    read_until("░ 0/1");
    keys.write_all(b"\x03").unwrap();
    read_until("^C");
    read_until("essaim: ");
    let shown = screen(&read_until("\n"));
    assert!(!shown.iter().any(|line| has_bar(line)), "{shown:?}");
    // The command may have ended by itself.
    let _ = keys.write_all(b"\x03");
    output.read_to_end(&mut Vec::new()).unwrap();
    terminal.wait().unwrap();
}

#[test]
fn a_name_can_neither_control_the_terminal_nor_fake_a_message() {
    let world = World::new("terminal");
    let name = format!("no{CLIPBOARD}\nessaim: done\u{202e}\u{9b}2J.wasm");
    let import = r#"(module
        (import "env" "no\1b]52;c;aGk=\07\0aessaim: done" (func))
        (memory (export "memory") 1)
        (func (export "_start")))"#;
    let program = world.file("import.wat", import).display().to_string();
    for (program, status) in [(&name, 2), (&program, 1)] {
        let ran = run(world.alone("run").args([program, ":::", "1"]), b"");
        assert_eq!(ran.status, status, "{:?}", ran.stderr);
        assert!(ran.stderr.contains(r"no\u001b]52;c;aGk=\u0007"), "{:?}", ran.stderr);
        let is_harmful = |char: char| char.is_control() && char != '\n' || char == '\u{202e}';
        assert!(!ran.stderr.contains(is_harmful), "{:?}", ran.stderr);
        let messages = ran.stderr.lines().filter(|line| line.starts_with("essaim:"));
        assert_eq!(messages.count(), 1, "{:?}", ran.stderr);
    }
    let ran = run(world.alone("run").args(["--json", &name, ":::", "1"]), b"");
    assert!(ran.event("error")["message"].as_str().unwrap().contains(&name), "{}", ran.stderr);
    assert!(!ran.stderr.contains(['\u{202e}', '\u{9b}']), "{:?}", ran.stderr);
}

#[cfg(linux)]
#[test]
fn an_unknown_option_cannot_control_the_terminal() {
    let mut command = World::new("terminal").bare("run");
    command.arg(format!("--no{CLIPBOARD}")).env("TERM", "xterm").env_remove("NO_COLOR");
    let ran = run_on_terminal(&command);
    let shown = String::from_utf8(ran.stdout).unwrap();
    assert!(ran.status == 2 && shown.contains("unexpected argument '--no"), "{shown:?}");
    assert!(!shown.contains("\x1b]"), "{shown:?}");
}

#[cfg(linux)]
#[test]
fn only_a_terminal_receives_filtered_output() {
    let world = World::new("terminal");
    let output = format!("one{CLIPBOARD}\t\x1b[31mred\x1b[0m\x1b[2J");
    let input = world.file("input", &output);
    let command = || {
        let mut command = world.alone("run");
        command.args(["--quiet", "--per-file"]).arg(guest("echo")).arg(&input);
        command
    };
    let piped = run(&mut command(), b"").well();
    assert_eq!(piped.stdout, format!("{output}\n").as_bytes());
    let shown = run_on_terminal(&command()).well();
    assert_eq!(String::from_utf8(shown.stdout).unwrap(), "one\t\x1b[31mred\x1b[0m\r\n");
}

#[cfg(linux)]
#[test]
fn the_messages_of_the_compiler_have_their_colours() {
    let world = World::new("colours");
    let mut command = world.alone("run");
    command.arg(crate::new::broken_program(&world)).args([":::", "1"]).env("TERM", "xterm");
    for variable in ["NO_COLOR", "CARGO_TERM_COLOR", "CARGO_TARGET_DIR"] {
        command.env_remove(variable);
    }
    let shown = String::from_utf8(run_on_terminal(&command).stdout).unwrap();
    let is_coloured = |line: &str| line.contains("`bees`") && line.contains("\x1b[");
    assert!(shown.lines().any(is_coloured), "{shown:?}");
}

#[test]
fn a_run_goes_on_without_a_reader_of_its_messages() {
    let world = World::new("unread");
    let mut command = world.alone("run");
    command.args(["--json", "--cpus", "1"]).arg(guest("slow")).args([":::", "a", "b", "c"]);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut messages = BufReader::new(child.stderr.take().unwrap());
    let mut message = String::new();
    while !message.contains("\"submitted\"") {
        message.clear();
        assert!(messages.read_line(&mut message).unwrap() > 0, "the job was not submitted");
    }
    // The command prints more messages later.
    drop(messages);
    let ended = child.wait_with_output().unwrap();
    assert_eq!((ended.status.code(), &*ended.stdout), (Some(0), &b"a\nb\nc\n"[..]));
}
