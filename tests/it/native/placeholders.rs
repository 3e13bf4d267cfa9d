//! Generated test: a placeholder in the value of any option of a job is replaced, or the job is refused.

use std::fs;

use essaim_test_support::cases::seeds;
use essaim_test_support::{Ran, World, guest, root, run};
use fastrand::Rng;

use super::{open_folder, private};

/// Options of the command itself that name files.
const BESIDE_TABLE: [&str; 4] = ["out", "results", "joblog", "data"];
/// Options whose value is a pattern for the input, in which braces are data.
const PATTERNS: [&str; 4] = ["colsep", "delimiter", "recstart", "recend"];
/// Options that must accept each placeholder that stands for one value.
const REPLACING: [&str; 7] = ["env", "in", "out-file", "collect", "return", "log", "trc"];
/// Placeholders, including some that no input can fill.
const PLACEHOLDERS: [&str; 14] = [
    "{}", "{.}", "{/}", "{//}", "{/.}", "{#}", "{%}", "{1}", "{1/.}", "{2}", "{-1}", "{name}",
    "{name/.}", "{typo}",
];

/// Input of a job with one chunk. The first value is the file `dir/bee.txt`.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Input {
    List,
    TwoLists,
    Table,
    File,
    Text,
}

impl Input {
    const ALL: [Input; 5] = [Input::List, Input::TwoLists, Input::Table, Input::File, Input::Text];

    fn words(self) -> &'static [&'static str] {
        match self {
            Input::List => &[":::", "dir/bee.txt"],
            Input::TwoLists => &[":::", "dir/bee.txt", ":::", "second"],
            Input::Table => &["--header", ":", ":::", "name", "dir/bee.txt"],
            Input::File => &["--per-file", "dir/bee.txt"],
            Input::Text => &["dir/bee.txt"],
        }
    }

    /// Returns the text for a placeholder, if it stands for exactly one.
    fn text_for(self, placeholder: &str) -> Option<&'static str> {
        Some(match (placeholder, self) {
            ("{#}" | "{%}", _) => "1",
            (_, Input::Text) => return None,
            ("{1}", _) | ("{name}", Input::Table) => "dir/bee.txt",
            ("{1/.}", _) | ("{name/.}", Input::Table) => "bee",
            ("{2}", Input::TwoLists) => "second",
            (_, Input::TwoLists) => return None,
            ("{}", _) => "dir/bee.txt",
            ("{.}", _) => "dir/bee",
            ("{/}", _) => "bee.txt",
            ("{//}", _) => "dir",
            ("{/.}", _) => "bee",
            _ => return None,
        })
    }
}

/// Returns the names of all rows of the table that take a value.
fn rows() -> Vec<String> {
    let source = fs::read_to_string(root().join("crates/run/src/table.rs")).unwrap();
    let (_, table) = source.split_once("pub static TABLE").unwrap();
    let rows: Vec<_> = table
        .lines()
        .filter_map(|line| line.trim().strip_prefix('"')?.split_once("\": "))
        .collect();
    assert_eq!(
        rows.len(),
        table.matches(" => ").count(),
        "each row has one function that sets its value"
    );
    rows.iter()
        .filter(|(_, rest)| !rest.starts_with("Switch"))
        .map(|(name, _)| (*name).to_owned())
        .collect()
}

/// Job with a placeholder in one option.
#[derive(Debug)]
struct Case<'a> {
    option: &'a str,
    input: Input,
    placeholder: &'static str,
    /// Value of the option, with `@` for the placeholder.
    pattern: &'static str,
    is_native: bool,
}

impl Case<'_> {
    fn draw<'a>(option: &'a str, rng: &mut Rng) -> Case<'a> {
        let input = rng.choice(Input::ALL).unwrap();
        // Without a heading, a name in braces is text. So are `{}` and `a{2}` in a variable without values.
        let is_placeholder = |braces: &&str| match input {
            Input::Table => true,
            Input::Text if option == "env" && ["{}", "{1}", "{2}"].contains(braces) => false,
            _ => !braces.contains(char::is_alphabetic),
        };
        let placeholders: Vec<&str> = PLACEHOLDERS.into_iter().filter(is_placeholder).collect();
        let may_be_bare = !REPLACING[1..].contains(&option);
        let patterns = ["@", "x@", "@-y", "new/@.z", "é @", "@+@"];
        Case {
            option,
            input,
            placeholder: rng.choice(placeholders).unwrap(),
            pattern: rng.choice(&patterns[usize::from(!may_be_bare)..]).unwrap(),
            is_native: !may_be_bare || rng.bool(),
        }
    }

    /// Runs the job. Returns true beside the run if the text `filled` has taken effect.
    fn run(&self, world: &World, filled: &str) -> (Ran, bool) {
        let folder = open_folder(world, "work");
        let mut files = vec!["dir/bee.txt", "second"];
        let word = self.pattern.replace('@', self.placeholder);
        // The program writes under both names, so that a literal placeholder causes no failure by itself.
        let write = r#"while read -r name; do mkdir -p "$(dirname "$name")"; : >"$name"; done"#;
        let mut script = format!("{write} <<'END'\n{word}\n{filled}\nEND");
        let value = match self.option {
            "env" => {
                script = "env -0".into();
                format!("V={word}")
            }
            "in" => {
                files.push(filled);
                script = format!("test -f '{filled}' && echo found; true");
                word
            }
            "collect" => {
                script = format!("{write} <<'END'\n{word}/f\n{filled}/f\nEND");
                format!("{word}={word}")
            }
            "out-file" => format!("{word}={word}"),
            _ => word,
        };
        for file in files {
            fs::create_dir_all(folder.join(file).parent().unwrap()).unwrap();
            fs::write(folder.join(file), "line\n").unwrap();
        }
        let mut command = world.author("run");
        command.current_dir(&folder).args(["--cpus", "1", &format!("--{}={value}", self.option)]);
        if self.is_native {
            let program = world.dir.path().join("program");
            essaim_test_support::script(program.clone(), &format!("#!/bin/sh\n{script}\n"));
            command.arg("--native").arg(program);
        } else {
            command.arg(guest("environment"));
        }
        let ran = run(command.args(self.input.words()), b"");
        let output = String::from_utf8_lossy(&ran.stdout);
        let is_replaced = match self.option {
            "env" => output.split('\0').any(|variable| variable == format!("V={filled}")),
            "in" => output == "found\n",
            option => REPLACING.contains(&option) && folder.join(filled).exists(),
        };
        fs::remove_dir_all(folder).unwrap();
        (ran, is_replaced)
    }

    /// Returns a description of the fault, if the job has one.
    fn fault(&self, world: &World) -> Option<String> {
        let text = self.input.text_for(self.placeholder);
        let (ran, is_replaced) =
            self.run(world, &self.pattern.replace('@', text.unwrap_or("none")));
        let must_run = REPLACING.contains(&self.option)
            && text.is_some()
            && self.input != Input::Text
            && self.placeholder != "{%}";
        let is_right = match ran.status {
            0 => is_replaced,
            1 | 2 => !must_run && !ran.stderr.contains(r#""event":"submitted""#),
            _ => false,
        };
        (!is_right).then(|| format!("{self:?} has status {}: {}", ran.status, ran.stderr))
    }
}

#[test]
fn a_generated_placeholder_in_any_option_is_replaced_or_refused() {
    let mut options = rows();
    options.extend(BESIDE_TABLE.map(String::from));
    // Only a second run of a chunk shows its checkpoint. `worker/wasi/src/arguments.rs` tests its path.
    options.retain(|option| !PATTERNS.contains(&option.as_str()) && option != "checkpoint");
    let mut faults = 0;
    for seed in seeds(2) {
        let world = private();
        let mut rng = Rng::with_seed(seed);
        // Most other options refuse all braces at once.
        for option in options.iter().map(String::as_str).chain(REPLACING) {
            if let Some(fault) = Case::draw(option, &mut rng).fault(&world) {
                eprintln!("ESSAIM_SEED={seed}: {fault}");
                faults += 1;
            }
        }
    }
    assert_eq!(faults, 0);
}
