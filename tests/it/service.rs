//! Tests of `essaim service` that need no systemd. `tests/cluster/systemd` boots a real one.

use std::fs;
use std::process::Command;

use essaim_test_support::{World, cannot_run, copy_env, essaim, refused, run, script, with_path};

/// Stands in for systemctl. It runs the unit's command, and knows its process by a file.
const SYSTEMCTL: &str = r#"#!/bin/sh
case $2 in
show) [ -e "$ROOT/node" ] && case $* in *SubState) echo State=running;; *) echo State=active;; esac;;
stop|disable) [ -e "$ROOT/node" ] && kill -9 "$(cat "$ROOT/node")"; rm -f "$ROOT/node";;
restart) eval "$(sed -n 's/^ExecStart=/exec /p' /etc/systemd/system/essaim.service) >/dev/null 2>&1 &"
    echo $! >"$ROOT/node";;
esac
exit 0"#;
/// Stands in for install. It knows no accounts, and saves the time of a real copy.
const INSTALL: &str = r#"#!/bin/sh
if [ "$1" = -d ]; then for last; do :; done; mkdir -p "$last"; else mkdir -p "${5%/*}"; ln -sf "$4" "$5"; fi"#;

#[test]
fn the_unit_has_the_typed_options_and_whole_paths_but_no_key() {
    let world = World::private();
    let key = fs::read_to_string(world.swarm()).unwrap();
    let world = world.in_swarm("");
    let mut install = world.bare("service");
    install.args(["install", "--print", "--hours", "mon 18:00-20:00", "--on-battery", "--cpus=1"]);
    install.args(["--shared-files", "100%", "-vv"]).current_dir(world.dir.path());
    let unit = run(install.env("ESSAIM_SWARM", key.trim()), b"").well().stdout;
    let unit = String::from_utf8(unit).unwrap();
    let dir = world.dir.path().display();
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
fn the_unit_has_the_path_of_the_shell() {
    let world = World::private();
    for scope in [&[][..], &["--system"]] {
        let mut install = world.bare("service");
        install
            .args(["install", "--print"])
            .args(scope)
            .env("PATH", "/my tools/100%:.::bin:/usr/bin");
        let unit = String::from_utf8(run(&mut install, b"").well().stdout).unwrap();
        assert!(unit.contains("\nEnvironment=\"PATH=/my tools/100%%:/usr/bin\"\n"), "{unit}");
    }
}

#[test]
fn the_service_of_the_system_is_installed_with_a_copy_of_the_command_and_removed() {
    if !Command::new("unshare").args(["-rm", "true"]).status().is_ok_and(|it| it.success()) {
        return cannot_run("this machine allows no mount namespace");
    }
    let world = World::private();
    let root = world.dir.path();
    script(root.join("bin/systemctl"), SYSTEMCTL);
    script(root.join("bin/install"), INSTALL);
    for idle in ["id", "chown", "ssh"] {
        script(root.join("bin").join(idle), "#!/bin/sh");
    }
    let mut service = with_path(world.bare("service"), root.join("bin"));
    service.env("ROOT", root).env("ESSAIM", essaim()).env("SWARM", world.swarm());
    let steps = r#"set -e
        for folder in /etc /usr/local /var/lib; do mkdir -p "$ROOT$folder"; mount --bind "$ROOT$folder" $folder; done
        trap 'systemctl --system stop' EXIT
        service() { "$ESSAIM" service "$@" --system --swarm "$SWARM" --no-mdns --listen 127.0.0.1:0; }
        left() { echo "left:" $({ find /usr/local -name 'essaim*'; find /etc -type f; } | sort); }
        service install --cpus 1 --ssh n1 2>&1 | grep -o 'none of your keys'; left
        grep -o '^ExecStart="[^"]*"' /etc/systemd/system/essaim.service
        service status | grep -o 'service active'; service uninstall; left"#;
    let mut shell = Command::new("unshare");
    copy_env(&service, &mut shell);
    let printed = run(shell.args(["-rm", "sh", "-c", steps]), b"").well().stdout;
    assert_eq!(
        String::from_utf8_lossy(&printed).lines().collect::<Vec<_>>(),
        [
            "none of your keys",
            "left: /etc/essaim/service.swarm /etc/systemd/system/essaim.service \
             /usr/local/bin/essaim-service",
            "ExecStart=\"/usr/local/bin/essaim-service\"",
            "service active",
            "left:",
        ]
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
    refused(&mut service("install --public"), 1, &["Failed to connect to bus"]);
    refused(&mut service("install --system"), 2, &["needs its swarm by name", "--public"]);
    refused(&mut service("install --slurm 2"), 2, &["again at each start"]);
    refused(&mut service("install --sshloginfile missing"), 2, &["cannot read hosts"]);
    refused(&mut service("install --ssh n1"), 2, &["needs a private swarm"]);
    assert!(!world.dir.path().join("config/systemd").exists());
}
