//! Example of a Rust program that counts the words in many files on a swarm. It prints the twenty
//! most frequent words.
//!
//! ```text
//! cargo run --example words -- README.md ARCHITECTURE.md docs/*.md
//! ```
//!
//! The pipeline prints its progress; Ctrl-C cancels the job on all machines. Its program is
//! examples/wordcount, which counts one file on any machine and adds up all counts on this one.
#![allow(clippy::print_stdout, reason = "printing is the purpose of the program")]

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use essaim::swarm::{Bytes, Config, Error, Swarm};

const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/wordcount");

fn main() -> ExitCode {
    essaim::sandbox::init();
    let files: Vec<PathBuf> = std::env::args_os().skip(1).map(PathBuf::from).collect();
    let Ok(runtime) = tokio::runtime::Runtime::new() else {
        eprintln!("words: cannot start threads");
        return ExitCode::FAILURE;
    };
    match runtime.block_on(words(files)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("words: {}", error.diagnostic());
            ExitCode::FAILURE
        }
    }
}

async fn words(files: Vec<PathBuf>) -> Result<(), Error> {
    let swarm = Swarm::join(Config::from_env()?).await?;
    let done = tokio::select! {
        done = count(&swarm, files) => done,
        // Dropping the job cancels it.
        _ = tokio::signal::ctrl_c() => Err(Error::Cancelled),
    };
    swarm.shutdown().await;
    let table = done?;
    for line in String::from_utf8_lossy(&table).lines().take(20) {
        println!("{line}");
    }
    Ok(())
}

/// Counts the words in `files` on the swarm. Returns one line per word: the word, a TAB and its
/// number of occurrences, the most frequent word first.
async fn count(swarm: &Swarm, files: Vec<PathBuf>) -> Result<Bytes, Error> {
    let program = swarm.program(PROGRAM).await?;
    let mut texts = Vec::with_capacity(files.len());
    for path in files {
        let text = std::fs::read(&path).map_err(|source| Error::Read { path, source })?;
        texts.push(Bytes::from(text));
    }
    let mut counting =
        swarm.map::<_, ()>(&program, texts).timeout(Duration::from_secs(600)).reduce();
    loop {
        tokio::select! {
            table = &mut counting => return table,
            () = tokio::time::sleep(Duration::from_secs(1)) => {
                let progress = counting.progress();
                eprintln!("words: {} of {} files", progress.sealed, progress.chunks);
            }
        }
    }
}
