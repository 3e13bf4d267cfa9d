//! The sections whose commands need ssh hosts. A script stands in for `ssh`, and each host is a folder.
//!
//! ffmpeg, bwa, samtools, make and the C compiler are the real ones. The reader's own programs,
//! `simulate` and `train.py`, are small stand-ins.

use std::fmt::Write;
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::os::unix::fs::symlink;

use essaim_test_support::native::open_folder;
use essaim_test_support::{cannot_run, essaim, process, run, script};

use super::{Machine, README, RECIPES, TUTORIAL, code, elsewhere};

/// Runs the command of `ssh OPTIONS -- HOST COMMAND` in the host's folder.
const SSH: &str = r#"#!/bin/sh
while [ "$1" != -- ]; do shift; done
home=${0%/bin/*}/$2
cd "$home" && env -i HOME="$home" TMPDIR="$home" ESSAIM_SCRATCH="$home" PATH="$home/bin:/usr/bin:/bin" sh -c "$3"
"#;

/// Stand-in for a simulation, which multiplies its arguments.
const SIMULATE: &str = "#!/bin/sh\necho $(($1 * $2))\n";

/// Stand-in for a training, which fits the slope of y = 3x, and saves each epoch.
const TRAIN: &str = r#"
import json, os
epoch, slope = json.load(open("ckpt")) if os.path.exists("ckpt") else (0, 0.0)
while epoch < 50:
    epoch, slope = epoch + 1, slope - 0.05 * sum((slope - 3) * x * x for x in (1, 2))
    with open("ckpt", "w") as file:
        json.dump([epoch, slope], file)
print("trained for", epoch, "epochs")
with open("model.txt", "w") as file:
    file.write(f"{slope:.2f}")
"#;

/// Makefile that knows nothing of essaim.
const MAKEFILE: &str = "answer: main.o six.o\n\t$(CC) -o $@ $^\n";

/// Reader's machine with the hosts `n1` and `n2`. All their processes are killed with it.
struct Lab(Machine);

impl Lab {
    /// Creates the hosts, unless this machine cannot serve files on demand, or lacks one of `tools`.
    fn new(tools: &[&str]) -> Option<Lab> {
        let has_fuse = fs::File::options().write(true).open("/dev/fuse").is_ok();
        if !has_fuse || fs::read_dir("/root").is_err() {
            cannot_run("as root, with /dev/fuse");
            return None;
        }
        let machine = Machine::new();
        for tool in tools {
            if run(&mut machine.shell(&format!("sh -c 'command -v {tool}'")), b"").status != 0 {
                cannot_run(format!("with {tool}"));
                return None;
            }
        }
        machine.sets("");
        let top = open_folder(&machine.world, "");
        script(top.join("bin/ssh"), SSH);
        for host in ["n1", "n2"] {
            fs::create_dir_all(top.join(host).join(".config/essaim")).unwrap();
            let settings = "listen = '127.0.0.1:0'\n[join]\nnice = 0";
            machine.world.file(&format!("{host}/.config/essaim/essaim.toml"), settings);
            fs::create_dir(top.join(host).join("bin")).unwrap();
            symlink(essaim(), top.join(host).join("bin/essaim")).unwrap();
        }
        Some(Lab(machine))
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.folder.join(name), text).unwrap();
    }

    fn prints(&self, line: &str) -> String {
        String::from_utf8(self.0.runs(line).stdout).unwrap()
    }

    /// Runs the lines of a section, and returns what the last one prints. `JOB` is the job that an
    /// earlier line has detached. The hosts run all chunks of an `essaim run` that names them.
    fn follows(&self, page: &str, heading: &str) -> String {
        let mut job = String::new();
        let mut printed = String::new();
        for line in code(page, heading, "sh") {
            let line = if line.contains(" -S ") { elsewhere(&line) } else { line };
            printed = self.prints(&line.replace("JOB", &job));
            if line.contains("--detach") {
                job = printed.trim().to_owned();
            }
        }
        printed
    }

    /// Makes two short films, follows a section, and checks the codec and the size of its results.
    fn converts(&self, page: &str, heading: &str, expected: &str) {
        let films = ["bee", "two bees"];
        for film in films {
            let source = "-f lavfi -i testsrc=duration=0.12:size=32x48 -pix_fmt yuv420p";
            self.0.runs(&format!("ffmpeg -v error {source} -codec mpeg4 '{film}.mov'"));
        }
        self.follows(page, heading);
        for film in films {
            let entries = "-show_entries stream=codec_name,width,height -of csv=p=0";
            let found = self.prints(&format!("ffprobe -v error {entries} '{film}.mp4'"));
            assert_eq!(found.trim(), expected, "{film}");
        }
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let folder = self.0.world.dir.path().to_str().unwrap();
        for entry in fs::read_dir("/proc").unwrap().flatten() {
            let Ok(id) = entry.file_name().to_string_lossy().parse() else { continue };
            let variables = fs::read(entry.path().join("environ")).unwrap_or_default();
            if String::from_utf8_lossy(&variables).contains(folder) {
                process::signal(id, "KILL");
            }
        }
    }
}

#[test]
fn the_tutorial_uses_hosts_and_leaves_a_job_to_them() {
    let Some(lab) = Lab::new(&[]) else { return };
    for heading in ["1.", "2.", "3."] {
        lab.follows(TUTORIAL, heading);
    }
    assert_eq!(lab.prints("cat part-a?.words"), "150000\n".repeat(4));
    assert!(lab.prints("zcat part-a?.gz") == lab.0.read("bees.txt"));
}

#[test]
fn the_one_liner_converts_films() {
    let Some(lab) = Lab::new(&["ffmpeg"]) else { return };
    lab.converts(README, "Your one-liner", "h264,32,48");
}

#[test]
fn films_are_scaled_once() {
    let Some(lab) = Lab::new(&["ffmpeg"]) else { return };
    lab.converts(RECIPES, "Video", "h264,480,720");
    lab.write("bee.mp4", "not converted again");
    lab.follows(RECIPES, "Video");
    assert_eq!(lab.0.read("bee.mp4"), "not converted again");
}

#[test]
fn reads_are_aligned_as_on_one_machine() {
    const READS: usize = 1000;
    const LENGTH: usize = 80;
    let Some(lab) = Lab::new(&["bwa", "samtools"]) else { return };
    let digest = |number: usize| BuildHasherDefault::<DefaultHasher>::new().hash_one(number) as u8;
    let genome: String =
        (0..5000).map(|at| char::from(b"ACGT"[usize::from(digest(at) % 4)])).collect();
    lab.write("ref.fa", &format!(">chr\n{genome}\n"));
    let files = ["liver_R1", "liver_R2", "lung_R1", "lung_R2", "reads"];
    for (number, name) in files.into_iter().enumerate() {
        let mut reads = String::new();
        for read in 0..READS {
            let bases = &genome[300 * number + read..][..LENGTH];
            writeln!(reads, "@r{read}\n{bases}\n+\n{}", "I".repeat(LENGTH)).unwrap();
        }
        lab.write(&format!("{name}.fq"), &reads);
    }
    lab.0.runs("gzip *.fq");

    lab.follows(RECIPES, "Reads");
    for sample in ["liver", "lung"] {
        let align = format!("bwa mem ref.fa {sample}_R1.fq.gz {sample}_R2.fq.gz");
        let expected = lab.prints(&format!("{align} | samtools sort | samtools view"));
        assert_eq!(expected.lines().count(), 2 * READS);
        assert!(lab.prints(&format!("samtools view {sample}.bam")) == expected, "{sample}");
    }
    assert!(lab.0.read("reads.sam") == lab.prints("bwa mem ref.fa - < reads.fq.gz"));
}

#[test]
fn a_sweep_gives_a_table_and_files() {
    let Some(lab) = Lab::new(&[]) else { return };
    script(lab.0.folder.join("simulate"), SIMULATE);
    lab.write("runs.csv", "dose,seed\n2,3\n4,5\n");
    lab.follows(RECIPES, "A sweep");
    assert_eq!(lab.0.read("results.csv"), "dose,seed,result\n2,3,6\n4,5,20\n");
    for dose in [10, 20, 50] {
        for seed in 1..=3 {
            let result = lab.0.read(&format!("dose{dose}-seed{seed}.txt"));
            assert_eq!(result, format!("{}\n", dose * seed));
        }
    }
}

#[test]
fn a_model_is_trained_and_fetched() {
    let Some(lab) = Lab::new(&["/usr/bin/python3"]) else { return };
    // The snapshot of a developer's own Python can have gigabytes.
    symlink("/usr/bin/python3", lab.0.world.dir.path().join("bin/python3")).unwrap();
    lab.write("train.py", TRAIN);
    assert_eq!(lab.follows(RECIPES, "A model"), "trained for 50 epochs\n");
    assert_eq!(lab.0.read("model.txt"), "3.00");
}

#[test]
fn an_unchanged_makefile_builds() {
    assert_eq!(code(README, "An unchanged", "sh"), code(RECIPES, "A build", "sh"));
    let Some(lab) = Lab::new(&["make", "cc"]) else { return };
    lab.write("Makefile", MAKEFILE);
    lab.write("six.c", "int six(void) { return 6; }\n");
    let main =
        "#include <stdio.h>\nint six(void);\nint main(void) { printf(\"%d\", 7 * six()); }\n";
    lab.write("main.c", main);
    lab.follows(RECIPES, "A build");
    assert_eq!(lab.prints("./answer"), "42");
}
