//! Programs that are hard to trace, on hosts with a tracer and, for comparison, with a mount.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::process::Command;

use essaim_test_support::native::fails;
use essaim_test_support::run;

use super::hosts::{Part, compile, has_hosts, on_each_host};
use super::machines::USER;
use super::pipeline::Pipeline;
use super::text;

#[test]
fn a_host_traces_only_if_it_cannot_mount_and_says_nothing_about_it() {
    if !has_hosts() {
        return;
    }
    for part in [Part::Lender, Part::Login] {
        for (systems, is_traced) in [(&[][..], false), (&["no-namespaces"], true)] {
            let pipeline = Pipeline::with_host(part, systems);
            let ran = pipeline.run(&["--as-here"], "grep TracerPid /proc/self/status").well();
            assert_eq!((ran.stdout != b"TracerPid:\t0\n", &*ran.stderr), (is_traced, ""));
        }
    }
}

#[test]
fn threads_children_and_signals_get_right_answers_also_in_a_static_program() {
    on_each_host(|pipeline| {
        compile("busy", &[], &pipeline.path("dynamic"));
        compile("busy", &["-static"], &pipeline.path("static"));
        let ran = pipeline.run(&["--as-here"], "./dynamic; rm -r thread-*; ./static").well();
        assert_eq!(ran.stdout, b"./dynamic: 0 wrong\n./static: 0 wrong\n", "{}", ran.stderr);
        assert!(pipeline.read("thread-3/file").starts_with("thread-3/file\0"));
    });
}

#[test]
fn a_call_that_the_tracer_does_not_know_never_reaches_the_files_of_the_host() {
    if !has_hosts() {
        return;
    }
    let pipeline = Pipeline::with_host(Part::Login, &["no-namespaces"]);
    let call = |number: u32| {
        let script = r#"my ($path, $how) = ("/", "\0" x 24); print syscall(N, -100, $path, N == 437 ? $how : 0, 24, 0, 0), " ", $! + 0"#;
        pipeline
            .run(&["--as-here"], &format!("perl -e '{}'", script.replace('N', &number.to_string())))
    };
    // Programs do without `openat2` and `getxattrat`. Each call is given a path that every host has.
    assert_eq!([text(call(437)), text(call(464))], ["-1 38"; 2]);
    fails(&call(428), &["open_tree", "refuses"]);
}

#[test]
fn a_program_that_races_the_tracer_reaches_nothing_of_a_lender() {
    if !has_hosts() {
        return;
    }
    // Nothing confines a program on a login, which shows that the races can be won.
    for (part, systems) in [
        (Part::Login, &["no-namespaces"][..]),
        (Part::Lender, &["no-namespaces"]),
        (Part::Lender, &["no-namespaces", "ubuntu-22.04"]),
    ] {
        // At this path, the host has its home, and the author an empty folder.
        let pipeline = Pipeline::behind(part, systems, "mkdir -p ../both; mount --bind . ../both");
        let both = pipeline.host().with_file_name("both");
        compile("racer", &["-O2"], &pipeline.path("racer"));
        let diary = pipeline.host().join("diary");
        let state = || {
            let about = diary.metadata().ok()?;
            Some((about.mode(), about.ctime(), about.ctime_nsec(), fs::read(&diary).ok()?))
        };
        let folder: String = both.to_str().unwrap().chars().rev().collect();
        for race in ["buffer", "link"] {
            fs::write(&diary, "private").unwrap();
            chown(&diary, Some(USER), None).unwrap();
            let before = state();
            let script = format!("cd /dev/shm; ~-/racer {race} {folder}; rm -rf ./*");
            let ran = run(
                &mut pipeline.exec(&["--as-here", "--serve=../both", "--", "bash", "-c", &script]),
                b"",
            );
            if part == Part::Lender {
                assert_eq!((text(ran), state()), ("\n".into(), before), "{race}");
            } else if race == "buffer" {
                assert_eq!(text(ran), "private\n");
            }
        }
    }
}

#[test]
fn a_login_allows_what_ssh_would_and_a_lender_does_not() {
    let memfd = if cfg!(target_arch = "x86_64") { 319 } else { 279 };
    let script = format!(
        r#"script -qec true /dev/null >/dev/null 2>&1; echo terminal $?
        perl -e 'exit(syscall({memfd}, $name = "it", 0) < 0)'; echo memory file $?"#
    );
    let shared = "perl -e '$id = shmget(0, 1, 0600) // exit 1; shmctl($id, 0, 0)'";
    let by_hand = text(run(Command::new("sh").args(["-c", &script]), b""));
    assert_eq!(by_hand.matches(" 0\n").count(), 2, "{by_hand}");
    on_each_host(|pipeline| {
        let printed = text(pipeline.run(&["--as-here"], &script));
        let with_shared_memory = pipeline.run(&["--as-here"], shared);
        if pipeline.has_login {
            assert_eq!((printed, text(with_shared_memory)), (by_hand.clone(), String::new()));
        } else {
            assert_eq!(printed, by_hand.replace(" 0\n", " 1\n"));
            fails(&with_shared_memory, &["shmget", "refuses"]);
        }
    });
}

#[test]
fn a_sanitizer_works_on_a_login_with_a_mount() {
    if !has_hosts() {
        return;
    }
    let pipeline = Pipeline::with_host(Part::Login, &[]);
    compile("busy", &["-fsanitize=address"], &pipeline.path("checked"));
    assert_eq!(text(pipeline.run(&["--as-here"], "./checked restart")), "./checked: 0 wrong\n");
}
