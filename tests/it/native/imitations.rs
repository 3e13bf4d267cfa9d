//! Systems that differ from this one, as `guests/system.c` and mounts imitate them.

use std::fs;

use essaim_test_support::{guest, run, with_path};

use super::hosts::{Part, compile, has_hosts};
use super::pipeline::Pipeline;
use super::{fails, text, with_script};

/// Checks that a step reads, runs and writes its author's files, also under signals, and that WebAssembly runs.
#[track_caller]
fn works(pipeline: &Pipeline) {
    compile("busy", &[], &pipeline.path("busy"));
    fs::write(pipeline.path("in"), "bee\n").unwrap();
    let script = "cat $PWD/in >out; chmod 600 out; ./busy restart";
    let ran = pipeline.run(&["--as-here"], script).well();
    assert_eq!((&ran.stdout[..], &*ran.stderr), (&b"./busy: 0 wrong\n"[..], ""));
    assert_eq!(pipeline.read("out"), "bee\n");
    let mut job = pipeline.command("run");
    assert_eq!(text(run(job.arg(guest("echo")).args([":::", "wasm"]), b"")), "wasm\n");
}

fn works_on(parts: &[Part], systems: &[&str]) {
    if has_hosts() {
        parts.iter().for_each(|part| works(&Pipeline::with_host(*part, systems)));
    }
}

#[test]
fn docker_with_its_default_profile() {
    works_on(&[Part::Login], &["docker"]);
    works_on(&[Part::Login], &["docker", "no-landlock"]);
}

#[test]
fn a_scratch_disk_that_can_have_no_overlay() {
    if has_hosts() {
        let overlay = "mkdir -p low up own; chmod 1777 up; mount -t overlay -o lowerdir=low,upperdir=up,workdir=own none scratch";
        works(&Pipeline::behind(Part::Login, &[], overlay));
    }
}

#[test]
fn rhel_8() {
    works_on(&[Part::Login], &["rhel-8"]);
    works_on(&[Part::Login], &["rhel-8", "no-namespaces"]);
}

#[test]
fn rhel_9_with_a_landlock_that_refuses_scopes() {
    works_on(&[Part::Login, Part::Lender], &["rhel-9"]);
}

#[test]
fn ubuntu_22_04() {
    works_on(&[Part::Login, Part::Lender], &["ubuntu-22.04"]);
    works_on(&[Part::Lender], &["ubuntu-22.04", "no-namespaces"]);
}

#[test]
fn wsl2_which_holds_the_only_listener() {
    works_on(&[Part::Login, Part::Lender], &["wsl2"]);
    works_on(&[Part::Login], &["wsl2", "no-namespaces"]);
}

#[test]
fn a_lender_that_cannot_confine_programs_runs_none() {
    if !has_hosts() {
        return;
    }
    for (system, reason) in [("no-landlock", "Landlock"), ("docker", "container")] {
        let pipeline = Pipeline::with_host(Part::Lender, &[system]);
        fails(&pipeline.run(&["--as-here"], ": >made"), &[reason, "name it with -S"]);
        assert_eq!(pipeline.names(), [""; 0]);
    }
}

#[test]
fn a_host_that_can_show_no_view_gets_no_command_and_is_named_once() {
    if !has_hosts() {
        return;
    }
    let noexec = "mount -t tmpfs -o noexec none scratch";
    for (systems, mounts, reason) in [
        (&["no-namespaces", "no-tracing"][..], "", "to trace a program"),
        (&["no-namespaces"], noexec, "`noexec`"),
    ] {
        let pipeline = Pipeline::behind(Part::Login, systems, mounts);
        let ran = pipeline.run(&["--as-here"], ": >made");
        fails(&ran, &[reason, "hint: "]);
        assert_eq!((ran.stderr.matches(reason).count(), pipeline.names().len()), (1, 0));

        let line = pipeline.world.at(&pipeline.home(), "run");
        let mut line = with_path(line, pipeline.world.dir.path().join("client/bin"));
        line.current_dir(pipeline.path("")).args(["--native", "--as-here", "-S", "1/:,host"]);
        let values = ["1", "2", "3", "4", "5"];
        // The job lasts until the host has answered. Each later line of progress would repeat the reason.
        let script = format!("until grep -qF '{reason}' said; do sleep 0.1; done; echo $1");
        line.stderr(fs::File::create(pipeline.path("said")).unwrap());
        let ran = with_script(&mut line, &script, &values).output().unwrap();
        let said = pipeline.read("said");
        assert_eq!(
            (ran.status.success(), &ran.stdout[..]),
            (true, &b"1\n2\n3\n4\n5\n"[..]),
            "{said}"
        );
        assert_eq!(said.matches(reason).count(), 1, "{said}");
    }
}
