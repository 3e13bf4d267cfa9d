//! A view that lasts across steps, and that gets and returns long files in parts. A shell says what is right.

use std::fs;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use essaim_test_support::cases::seeds;
use essaim_test_support::{Process, noise, run, with_path};
use fastrand::Rng;

use super::hosts::{Part, has_hosts};
use super::pipeline::Pipeline;
use super::text;

/// Age from which a host keeps the facts about a file.
const SETTLED: Duration = Duration::from_secs(2);

fn on_both(test: impl Fn(&Pipeline)) {
    if has_hosts() {
        for systems in [&[][..], &["no-namespaces"]] {
            test(&Pipeline::with_host(Part::Login, systems));
        }
    }
}

fn by_hand(folder: &Path, script: &str) -> String {
    text(run(Command::new("sh").args(["-c", script]).current_dir(folder), b""))
}

/// Runs a step for which the folder `tools` beside the project is software.
fn with_tools(pipeline: &Pipeline, script: &str) -> String {
    let folders =
        ["../tools/bin", "../client/bin"].map(|name| pipeline.path(name).display().to_string());
    text(run(&mut with_path(pipeline.shell(&["--as-here"], script), folders.join(":").into()), b""))
}

#[test]
fn each_step_sees_the_software_as_it_is_now() {
    const LOOK: &str = "cd ../tools; bin/tool; cat share/table share/link share/absent 2>&1; ls -l --full-time share; cksum share/long";
    let changes = [
        "cp -p share/table old; echo two >share/table; touch -r old share/table",
        "echo x | dd of=share/long bs=1 seek=2500000 conv=notrunc 2>/dev/null",
        "ln -sfn other share/link; echo 'echo new' >>bin/tool",
        "echo here >share/absent; chmod 600 share/table",
    ];
    on_both(|pipeline| {
        let tools = pipeline.path("../tools");
        fs::create_dir_all(tools.join("share")).unwrap();
        fs::write(tools.join("share/long"), noise(3 << 20)).unwrap();
        by_hand(
            &tools,
            "mkdir bin; echo '#!/bin/sh' >bin/tool; chmod +x bin/tool; cd share; echo one >table; echo other >other; ln -s table link",
        );
        let look = || assert_eq!(with_tools(pipeline, LOOK), by_hand(&pipeline.path(""), LOOK));
        for change in changes {
            std::thread::sleep(SETTLED);
            (0..2).for_each(|_| look());
            by_hand(&tools, change);
            look();
        }
    });
}

#[test]
fn a_step_sees_what_a_program_here_has_written_to_software_through_a_mapping() {
    const STORE: &str = "import mmap, sys
file = open('../tools/data', 'r+b')
data = mmap.mmap(file.fileno(), 0)
while byte := sys.stdin.buffer.read(1):
    data[:1] = byte
    print(end='.', flush=True)";
    on_both(|pipeline| {
        fs::create_dir_all(pipeline.path("../tools/bin")).unwrap();
        fs::write(pipeline.path("../tools/data"), "A").unwrap();
        let mut python = Command::new("python3");
        python.args(["-c", STORE]).current_dir(pipeline.path(""));
        let mut python =
            Process(python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        for byte in ["B", "C"] {
            python.0.stdin.as_mut().unwrap().write_all(byte.as_bytes()).unwrap();
            python.0.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
            std::thread::sleep(SETTLED);
            assert_eq!(with_tools(pipeline, "cat ../tools/data"), byte);
        }
    });
}

/// Returns a command that reads or changes a part of the file `long`.
fn deed(rng: &mut Rng) -> String {
    let mut offset =
        || (rng.u64(..6) << 20).saturating_add_signed([0, -1, 1, -5_000, 70_000][rng.usize(..5)]);
    let at = offset();
    let len = offset() % 1_200_000 + 1;
    let write = format!("dd of=long bs=64K oflag=seek_bytes seek={at} conv=notrunc status=none");
    match rng.u8(..12) {
        0..=2 => format!("echo {at} | {write}"),
        3 => format!("yes {at} | head -c {len} | {write}"),
        4 => format!("truncate -s {at} long"),
        5 => format!("echo {at} >>long"),
        6 => format!("tail -c +{at} long | head -c {len} | cksum"),
        7 => format!("fallocate -p -o {at} -l {len} long"),
        8 => format!("fallocate -o {at} -l {len} long"),
        9 => format!(
            "mv long moved; echo {at} | {}; mv moved long",
            write.replace("=long", "=moved")
        ),
        10 => format!("exec 3<>long; echo {at} >&3; rm long; cat <&3 >long"),
        _ => "cp long copy; cksum copy; rm copy".to_owned(),
    }
}

#[test]
fn generated_changes_of_a_long_file_leave_the_bytes_that_they_leave_by_hand() {
    on_both(|pipeline| {
        let twin = pipeline.path("../twin");
        fs::create_dir(&twin).unwrap();
        for seed in seeds(25) {
            let rng = &mut Rng::with_seed(seed);
            let content = noise((4 << 20) + rng.usize(..2) * 12_345);
            let script = Vec::from_iter((0..rng.u8(1..6)).map(|_| deed(rng))).join("; ");
            let files = [pipeline.path("long"), twin.join("long")];
            files.iter().for_each(|file| fs::write(file, &content).unwrap());
            let there = text(pipeline.run(&["--as-here"], &script));
            assert_eq!(there, by_hand(&twin, &script), "seed {seed}: {script}");
            let [there, here] = files.map(|file| fs::read(file).unwrap());
            assert!(there == here, "seed {seed}: {script}");
        }
    });
}

#[test]
fn the_changed_ranges_of_a_long_file_are_kept_if_it_has_changed_here() {
    on_both(|pipeline| {
        let mut content = noise(3 << 20);
        fs::write(pipeline.path("long"), &content).unwrap();
        let script =
            "printf there | flock long dd of=long bs=1 seek=2000000 conv=notrunc status=none; echo written
            until [ -e flag ]; do sleep 0.1; done";
        let mut step = pipeline.shell(&["--as-here"], script);
        let mut step = step
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        step.stdout.as_mut().unwrap().read_exact(&mut [0; 8]).unwrap();
        by_hand(
            &pipeline.path(""),
            "printf here | dd of=long conv=notrunc status=none; echo end >>long; touch flag",
        );
        let ran = step.wait_with_output().unwrap();
        let said = String::from_utf8(ran.stderr).unwrap();
        assert!(!ran.status.success() && said.contains("is kept in"), "{said}");
        content[..4].copy_from_slice(b"here");
        content.extend(b"end\n");
        assert!(fs::read(pipeline.path("long")).unwrap() == content);
        let apply = said.split('`').find(|part| part.starts_with("sh ")).unwrap();
        let held = fs::File::open(pipeline.path("long")).unwrap();
        held.lock().unwrap();
        assert_eq!(run(Command::new("sh").args(["-c", apply]), b"").status, 1);
        drop(held);
        by_hand(&pipeline.path(""), apply);
        let spared = format!(
            "{}.replaced{}",
            &apply["sh ".len()..apply.len() - ".sh".len()],
            pipeline.path("long").display()
        );
        assert!(fs::read(spared).unwrap() == content);
        content[2_000_000..][..5].copy_from_slice(b"there");
        assert!(fs::read(pipeline.path("long")).unwrap() == content);
    });
}
