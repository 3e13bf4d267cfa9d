//! The settings file.

use std::process::Command;

use essaim_test_support::{refused, run};

use essaim_test_support::saved::{Person, forms};

fn with_settings(person: &Person, settings: impl AsRef<[u8]>, line: &str) -> Command {
    let mut command = person.command(line);
    command.env("ESSAIM_CONFIG", person.save("s.toml", settings));
    command
}

#[track_caller]
fn prints(mut command: Command) -> String {
    String::from_utf8(run(&mut command, b"a\nb\nc\n").well().stdout).unwrap()
}

#[test]
fn every_form_of_the_settings_has_the_same_effect() {
    let person = Person::new();
    for form in forms("# Zoë\n[run]\nlines = 2\n") {
        assert_eq!(prints(with_settings(&person, form, "@echo")), "a\nb\n\nc\n\n");
    }
    for (settings, words) in [
        (&b"# Zo\xeb\n"[..], ["s.toml: line 1 is not UTF-8", "save the file as UTF-8"]),
        ("name = “lab”\n".as_bytes(), ["line 1", "straight quotation marks"]),
        (b"\nhome = \"C:\\Users\"\n", ["line 2", "single quotes"]),
    ] {
        refused(&mut with_settings(&person, settings, "@echo"), 2, &words);
    }
}

#[test]
fn a_tilde_in_any_path_of_the_settings_is_the_home_folder() {
    let person = Person::new();
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("table"), "content").unwrap();
    let settings = "home = '~/store'\n[run]\nout = '$HOME/out'\njoblog = '+~/log'\n\
                    data = ['t=~/table']\nout-file = ['~/copy=/out']\n";
    let mut command = person.0.bare("run");
    command
        .envs(["HOME", "USERPROFILE"].map(|name| (name, home.path())))
        .env("ESSAIM_CONFIG", person.save("s.toml", settings));
    command
        .current_dir(person.0.dir.path())
        .arg("--no-mdns")
        .arg(essaim_test_support::guest("copy"));
    run(command.args(["--", "/t", "/out", ":::", "1"]), b"").well();
    assert_eq!(std::fs::read(home.path().join("copy")).unwrap(), b"content");
    for name in ["store", "out", "log"] {
        assert!(home.path().join(name).exists(), "{name}");
    }
}

#[test]
fn the_command_line_wins_over_settings_that_do_not_fit_it() {
    let person = Person::new();
    person.save("file", "1\n2\n");
    for (setting, line, output) in [
        ("lines = 2", "--block 1 @echo", "a\n\nb\n\nc\n\n"),
        ("lines = 2", "@echo ::: x", "x\n"),
        ("lines = 1", "--per-file @echo file", "1\n2\n\n"),
        ("lines = 1", "--block 5 @echo 0..2", "0..2\n"),
        ("block = 1", "--lines 3 @echo", "a\nb\nc\n\n"),
        ("records = 1", "--delimiter b --lines 1 @echo", "a\nb\n\nc\n\n"),
        ("per-file = true", "--lines 1 @echo file", "1\n\n2\n\n"),
        ("per-file = true", "@echo ::: x", "x\n"),
        ("colsep = ','\nmax-args = 2\ncsv = true", "--lines 2 @echo file", "1\n2\n\n"),
        ("null = true\nrange = '0..9'\nfiles-from = 'none'", "--lines 2 @echo file", "1\n2\n\n"),
        ("header = ':'", "@echo ::: x y", "x\ny\n"),
        ("out-csv = true", "-N 2 @echo ::: x y", "x\ty\n"),
        ("results = 'dir'", "--tag @echo ::: x", "x\tx\n"),
    ] {
        let command = with_settings(&person, format!("[run]\n{setting}"), line);
        assert_eq!(prints(command), output, "{setting}; {line}");
    }
    let both = "[run]\nlines = 2\nblock = 1";
    refused(
        &mut with_settings(&person, both, "@echo file"),
        2,
        &["s.toml sets both block and lines"],
    );
    assert_eq!(prints(with_settings(&person, both, "--lines 1 @echo file")), "1\n\n2\n\n");
}
