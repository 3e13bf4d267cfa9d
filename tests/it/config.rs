//! Tests of the settings in `essaim.toml`.

use std::fs;
use std::process::{Command, Output};

use essaim_test_support::{World, copy_env, essaim, guest};

/// Runs `essaim` with the given arguments and with `text` as the user's `essaim.toml`.
fn with(text: &str, arguments: &[&str]) -> Output {
    let world = World::new("config");
    let dir = world.dir.path().join("config/essaim");
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("essaim.toml"), text).unwrap();
    let mut command = Command::new(essaim());
    copy_env(&world.bare("config"), &mut command);
    command.args(arguments);
    command
        .env("ESSAIM_HOME", world.dir.path().join("home"))
        .env("ESSAIM_SWARM", "of-the-environment");
    command.output().unwrap()
}

#[test]
fn every_value_is_shown_with_its_origin() {
    let text = "swarm = 'of-the-file'\npeer = ['10.0.0.7:4000']\ninternet = true\n[join]\ncpus = 3\nmemory = '2GiB'\non-battery = true\nhours = ['mon-fri 19:00-07:00', 'sat-sun 00:00-24:00']\n[run]\ntimeout = '5m'\n";
    let shown = with(text, &["config", "--no-mdns"]);
    assert!(shown.status.success());
    let shown = String::from_utf8(shown.stdout).unwrap();
    for line in [
        "swarm = \"of-the-environment\" # the environment",
        "peer = [\"10.0.0.7:4000\"] # essaim.toml",
        "internet = true # essaim.toml",
        "internet-bootstrap = [] # the default",
        "no-mdns = true # the command line",
        "cpus = 3 # essaim.toml",
        "timeout = \"5m\" # essaim.toml",
        "memory = \"2GiB\" # essaim.toml",
        "memory = \"512MiB\" # the default",
        "on-battery = true # essaim.toml",
        "hours = [\"mon-fri 19:00-07:00\", \"sat-sun 00:00-24:00\"] # essaim.toml",
        "when = \"always\" # the default",
    ] {
        assert!(shown.lines().any(|other| other == line), "no line {line:?} in\n{shown}");
    }
    // The shown settings have the same effect if they are used as settings.
    let again = with(&shown, &["config"]);
    assert!(again.status.success(), "{}", String::from_utf8_lossy(&again.stderr));
}

#[test]
fn a_setting_keeps_its_meaning_under_its_old_name() {
    for name in ["output", "max-output"] {
        let shown = with(&format!("[run]\n{name} = '1KiB'"), &["config"]).stdout;
        let shown = String::from_utf8(shown).unwrap();
        assert!(shown.contains("\nmax-output = \"1KiB\" # essaim.toml"), "{shown}");
        let flood = guest("flood");
        let words =
            ["run", "--no-mdns", "--listen=127.0.0.1:0", flood.to_str().unwrap(), ":::", "a"];
        let stderr = with(&format!("[run]\n{name} = '1KiB'"), &words).stderr;
        let stderr = String::from_utf8(stderr).unwrap();
        assert!(stderr.contains("1024 bytes") && stderr.contains("(--max-output)"), "{stderr}");
    }
}

#[test]
fn a_peer_without_an_address_is_an_error_only_on_the_command_line() {
    let peer = "head-node.invalid:4001";
    // The machine of the setting may be offline.
    assert!(with(&format!("peer = ['{peer}']"), &["config"]).status.success());
    let typed = with("", &["config", "--peer", peer]);
    let stderr = String::from_utf8(typed.stderr).unwrap();
    assert!(typed.status.code() == Some(1) && stderr.contains(peer), "{stderr}");
}

#[test]
fn an_invalid_setting_is_reported_with_the_file() {
    for (text, what, words) in [
        ("cpu = 3", "cpu is no option", ["config"]),
        ("[join]\nwhere = 'here'", "[join] where is no option", ["config"]),
        ("[join]\ncpus = 'many'", "invalid value 'many' for '--cpus <N>'", ["join"]),
        (
            "[join]\nhours = '18-8'",
            "`18-8` is not a range of hours\n  hint: write it as 18:00-08:00",
            ["join"],
        ),
        ("[join]\nmemory = '1k'", "too little memory to run any program\n  hint: ", ["join"]),
        ("[run]\noutput = '1k'\nmax-output = '2k'", "output and max-output differ", ["config"]),
        ("swarm = ", "is not TOML", ["status"]),
    ] {
        let output = with(text, &words);
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{stderr}");
        assert!(stderr.contains(what) && stderr.contains("essaim.toml"), "{stderr}");
    }
}
