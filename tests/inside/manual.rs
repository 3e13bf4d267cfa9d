//! Test of the example of the Rust library in docs/programs.md. `tests/it/readme` checks that the
//! page shows these very lines.

use std::error::Error;
use std::process::Command;

use essaim_test_support::{World, copy_env, root, run};

#[rustfmt::skip]
async fn example() -> Result<(Vec<u64>, Vec<u8>), Box<dyn Error>> {
    use essaim::run::JobSpec;
    use essaim::swarm::{Config, Swarm};

    let swarm = Swarm::join(Config::from_env()?).await?;
    let program = swarm.program("examples/primes").await?;
    let counts: Vec<u64> = swarm.map(&program, [0..1_000, 1_000..2_000]).await?;

    let spec = JobSpec::new("examples/wordcount").inputs(["README.md"]).option("wall", "10m");
    let words: Vec<u8> = swarm.run(spec).await?.output().await?;
    Ok((counts, words))
}

#[test]
fn the_example_of_the_library_counts_primes_and_words() {
    let world = World::new("manual").in_swarm("");
    let printed = world.dir.path().join("printed");
    let mut host = Command::new(std::env::current_exe().unwrap());
    copy_env(&world.bare("run"), &mut host);
    host.args(["--ignored", "--exact", "manual::host_program"]).current_dir(root());
    run(host.env("CARGO_NET_OFFLINE", "true").env("WORDS", &printed), b"").well();
    let mut command = world.alone("run");
    let words = run(command.arg("wordcount").arg(root().join("README.md")), b"").well().stdout;
    assert!(!words.is_empty());
    assert_eq!(std::fs::read(printed).unwrap(), words);
}

/// It has a process of its own, because the user's folders come from the environment.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "the test above starts it"]
async fn host_program() {
    let (counts, words) = example().await.unwrap();
    assert_eq!(counts, [168, 135]);
    std::fs::write(std::env::var_os("WORDS").unwrap(), words).unwrap();
}
