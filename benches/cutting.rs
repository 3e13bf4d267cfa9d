//! Time and memory for cutting a CSV file into chunks, plain and compressed, beside GNU parallel.
//!
//! Both run a program that does nothing on each chunk of 16 MiB. `parallel --pipe` cuts at any line
//! end, and gets a compressed file from `gzip -dc`. The figures are medians of rounds in which all
//! commands take turns. The memory is the peak of the largest process, as GNU time reports it.
//!
//! `cargo bench --bench cutting`. It needs `parallel`, `gzip`, `time`, and 5 GB on the disk.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark panics where it fails")]

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use essaim_bench::SplitMix64;
use essaim_test_support::{World, guest, in_shell, run};

const ROUNDS: usize = 3;
const MEGABYTES: [u64; 2] = [200, 2_000];

fn main() {
    println!("| file | essaim | parallel | ratio | essaim's memory | parallel's memory |");
    println!("| --- | --- | --- | --- | --- | --- |");
    for megabytes in MEGABYTES {
        let world = World::new("cutting");
        let plain = world.dir.path().join("table.csv");
        write_table(&plain, megabytes * 1_000_000);
        assert!(
            Command::new("gzip").args(["-1", "--keep"]).arg(&plain).status().unwrap().success()
        );
        for (file, kind, reading) in [
            (plain.clone(), "plain", "< \"$0\""),
            (plain.with_extension("csv.gz"), "gzip", "gzip -dc \"$0\" |"),
        ] {
            let mut essaim = world.alone("run");
            essaim.args(["--no-cache", "--block", "16MiB"]).arg(guest("nothing")).arg(&file);
            let mut parallel = Command::new("sh");
            let script =
                format!("{reading} parallel --will-cite --pipe --block 16M 'cat > /dev/null'");
            parallel.args(["-c", &script]).arg(&file);
            let rounds = [(); ROUNDS].map(|()| [measure(&essaim), measure(&parallel)]);
            let [ours, theirs] = [0, 1].map(|system| {
                [0, 1].map(|figure| median(rounds.map(|round| round[system][figure])))
            });
            println!(
                "| {megabytes} MB, {kind} | {:.2} s | {:.2} s | {:.2} | {:.0} MiB | {:.0} MiB |",
                ours[0],
                theirs[0],
                ours[0] / theirs[0],
                ours[1],
                theirs[1]
            );
        }
    }
}

/// Writes a table in which each row has a quoted cell, and every tenth of them a line end.
fn write_table(path: &Path, bytes: u64) {
    let mut file = BufWriter::new(File::create(path).unwrap());
    let mut random = SplitMix64(7);
    let mut written = 0;
    let mut number = 0_u64;
    while written < bytes {
        let x = random.unit();
        let y = random.unit();
        let gap = if number.is_multiple_of(10) { '\n' } else { ' ' };
        let row = format!("{number},\"Lyon,{gap}France\",{x:.6},{y:.6},a note without quotes\n");
        file.write_all(row.as_bytes()).unwrap();
        written += row.len() as u64;
        number += 1;
    }
    file.into_inner().unwrap().sync_all().unwrap();
}

/// Returns the seconds and the mebibytes that a command takes.
fn measure(command: &Command) -> [f64; 2] {
    let began = Instant::now();
    let ran = run(&mut in_shell("exec /usr/bin/time -f %M \"$@\"", command), b"").well();
    let kibibytes: f64 = ran.stderr.lines().last().unwrap().parse().unwrap();
    [began.elapsed().as_secs_f64(), kibibytes / 1_024.0]
}

fn median(mut all: [f64; ROUNDS]) -> f64 {
    all.sort_by(f64::total_cmp);
    all[ROUNDS / 2]
}
