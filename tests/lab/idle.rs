//! A node with `--when idle` that may use one processor of a large host. The test writes the file
//! `/proc/stat` that the node sees, so the real load of the machine does not matter.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use essaim_test_support::{PATIENCE, Worker, in_shell, run, until_every};
use rustix::thread::sched_getcpu;

use crate::begin;
use crate::namespace::Namespace;

#[test]
fn only_the_load_of_a_nodes_own_processors_counts() {
    let Some(_turn) = begin() else { return };
    let machine = Namespace::new("host");
    let dir = tempfile::tempdir().unwrap();
    let own = sched_getcpu();
    let stat = File::create(dir.path().join("stat")).unwrap();
    // Busy and idle time of each processor.
    let mut times = vec![[0_u64; 2]; own + 8];
    let mut advance = |is_own_busy: bool| {
        for (number, time) in times.iter_mut().enumerate() {
            time[usize::from((number == own) != is_own_busy)] += 5;
        }
        let line = |name: String, [busy, idle]: [u64; 2]| {
            format!("cpu{name} {busy} 0 0 {idle} 0 0 0 0 0 0\n")
        };
        let all = line(" ".to_owned(), [0, 1].map(|kind| times.iter().map(|it| it[kind]).sum()));
        let each = times.iter().enumerate().map(|(number, time)| line(number.to_string(), *time));
        // The text never gets shorter.
        stat.write_all_at((all + &each.collect::<String>()).as_bytes(), 0).unwrap();
    };
    advance(true);
    let mut join = machine.essaim(dir.path(), "join");
    join.args([
        "--public",
        "--when",
        "idle",
        "--on-battery",
        "--no-mdns",
        "--listen",
        "127.0.0.1:0",
    ]);
    let inner = format!(r#"mount --bind "$STAT" /proc/stat && exec taskset -c {own} "$@""#);
    let mut join = in_shell(&format!(r#"exec unshare --mount sh -c '{inner}' sh "$@""#), &join);
    join.env("STAT", dir.path().join("stat"));
    let _node = Worker::start(join);

    for (is_own_busy, lent) in [(true, 0), (false, 1)] {
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| {
                let what = format!("the node lends {lent} of 1 core");
                until_every(Duration::from_millis(500), PATIENCE, &what, || {
                    let status = run(machine.essaim(dir.path(), "status").arg("--json"), b"");
                    status.well().values()[0]["lent"] == lent
                });
            });
            while !waiting.is_finished() {
                advance(is_own_busy);
                std::thread::sleep(Duration::from_millis(50));
            }
        });
    }
}
