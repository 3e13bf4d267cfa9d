//! Tests of the messages for wrong arguments and inputs. The `*.trycmd` files beside this file
//! contain them as a person sees them.
//!
//! Text that differs from run to run is written as `[..]`. After a message has changed, run
//! `TRYCMD=overwrite tests/run --test it messages_name` and read the changes.
#![allow(clippy::unwrap_used, reason = "tests")]

#[test]
fn messages_name_the_fault_and_a_remedy() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    std::fs::create_dir_all(dir.path().join("config/essaim")).unwrap();
    // Nodes of these tests must not search the network.
    std::fs::write(
        dir.path().join("config/essaim/essaim.toml"),
        "no-mdns = true\nlisten = [\"127.0.0.1:0\"]\n",
    )
    .unwrap();
    // One topic after another, as only one process at a time can use a home.
    let topics = [
        "verbs",
        "programs",
        "installed",
        "inputs",
        "options",
        "jobs",
        "failures",
        "http",
        "invite",
    ];
    let of_linux: &[&str] = if cfg!(linux) { &["linux", "steps"] } else { &[] };
    for topic in topics.iter().chain(of_linux) {
        trycmd::TestCases::new()
            .register_bin("essaim", essaim_test_support::essaim())
            .env("XDG_RUNTIME_DIR", path("run"))
            .env("XDG_DATA_HOME", path(topic))
            .env("XDG_CONFIG_HOME", path("config"))
            .env("XDG_CACHE_HOME", path("cache"))
            .env("NO_COLOR", "1")
            // A slow machine would add reports of progress.
            .env("ESSAIM_TEST_TIMERS", "Reports.line_every=1h,Reports.alone_after=1h")
            .case(format!("../tests/wrong/{topic}.trycmd"))
            .run();
    }
}
