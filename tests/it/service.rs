//! Tests of `essaim service` that need no systemd. `tests/cluster/systemd` boots a real one.

use std::fs;
use std::process::Command;

use essaim_test_support::{World, refused, run, script, with_path};

#[test]
fn the_unit_has_the_typed_options_and_whole_paths_but_no_key() {
    let world = World::private();
    let key = fs::read_to_string(world.swarm()).unwrap();
    let world = world.in_swarm("");
    let mut install = world.bare("service");
    install.args(["install", "--print", "--hours", "mon 18:00-20:00", "--on-battery", "--cores=1"]);
    install.args(["--shared-files", "100%", "-vv"]).current_dir(world.dir.path());
    let unit = run(install.env("ESSAIM_SWARM", key.trim()), b"").well().stdout;
    let (unit, dir) = (String::from_utf8(unit).unwrap(), world.dir.path().display());
    let command = unit.lines().find(|line| line.starts_with("ExecStart=")).unwrap();
    for word in [
        "--hours=mon 18:00-20:00",
        "--on-battery",
        "--cpus=1",
        "--verbose",
        "--listen=/ip4/127.0.0.1/tcp/0",
        &format!("--shared-files={dir}/100%%"),
        &format!("--swarm={dir}/data/essaim/service.swarm"),
    ] {
        assert!(command.contains(&format!(" \"{word}\"")), "{word} in {command}");
    }
    assert!(
        !unit.contains("essaim1-") && !unit.contains("--print") && !unit.contains("--nice"),
        "{unit}"
    );
}

#[test]
fn nothing_is_installed_after_a_wrong_use_or_without_systemd() {
    let world = World::new("service").in_swarm("");
    let bin = world.dir.path().join("bin");
    script(bin.join("systemctl"), "#!/bin/sh\necho 'Failed to connect to bus' >&2; exit 1");
    let service = |words: &str| -> Command {
        let mut command = with_path(world.bare("service"), bin.clone());
        command.args(words.split(' '));
        command
    };
    refused(&mut service("install"), 1, &["Failed to connect to bus"]);
    refused(&mut service("install --system"), 2, &["needs its swarm by name", "--swarm public"]);
    refused(&mut service("install --slurm 2"), 2, &["again at each start"]);
    refused(&mut service("install --sshloginfile missing"), 2, &["cannot read hosts"]);
    refused(&mut service("install --ssh n1"), 2, &["needs a private swarm"]);
    assert!(!world.dir.path().join("config/systemd").exists());
}
