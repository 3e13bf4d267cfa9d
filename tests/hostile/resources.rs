//! Programs that exceed a limit: time, memory, stack, output, compilation.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use essaim_test_support::until_every;
use essaim_worker::process::ProcessConfig;
use essaim_worker::{Failure, Input, PROGRAM_BYTES, ProgramError, Stretch};

use crate::corpus;
use crate::node::{Node, limits};

#[test]
fn an_endless_loop_is_out_of_time() {
    let mut node = Node::start();
    let failure = node.attack(corpus::SPIN, limits(|l| l.millis = Some(300))).unwrap_err();
    assert!(matches!(failure, Failure::TimedOut { millis: 300, .. }), "{failure:?}");
}

#[test]
fn endless_recursion_is_out_of_stack() {
    let failure = Node::start().attack(corpus::RECURSION, limits(|_| {})).unwrap_err();
    assert!(matches!(failure, Failure::StackOverflow { .. }), "{failure:?}");
}

#[test]
fn allocation_is_limited_by_the_job() {
    let failure =
        Node::start().attack(corpus::HOARD, limits(|l| l.memory_bytes = 64 << 20)).unwrap_err();
    assert!(
        matches!(failure, Failure::OutOfMemory { bytes, .. } if bytes == 64 << 20),
        "{failure:?}"
    );
}

#[test]
fn allocation_is_limited_by_the_machine_whatever_the_job_allows() {
    let ways: [fn(&mut ProcessConfig); 2] =
        [|config| config.memory_bytes = 64 << 20, |config| config.total_bytes = 64 << 20];
    for way in ways {
        let failure = Node::with(way)
            .attack(corpus::HOARD, limits(|l| l.memory_bytes = 3 << 30))
            .unwrap_err();
        assert!(
            matches!(failure, Failure::HostMemory { bytes } if bytes == 64 << 20),
            "{failure:?}"
        );
    }
}

#[test]
fn files_count_for_the_memory_of_the_job_and_of_the_machine() {
    for operation in corpus::FILE_OPERATIONS {
        let program = corpus::files_without_end(operation);
        let failure =
            Node::start().attack(&program, limits(|l| l.memory_bytes = 32 << 20)).unwrap_err();
        assert!(
            matches!(failure, Failure::OutOfMemory { bytes, .. } if bytes == 32 << 20),
            "{failure:?} of {operation}"
        );
        let failure = Node::with(|config| config.memory_bytes = 32 << 20)
            .attack(&program, limits(|l| l.memory_bytes = 3 << 30))
            .unwrap_err();
        assert!(
            matches!(failure, Failure::HostMemory { bytes } if bytes == 32 << 20),
            "{failure:?} of {operation}"
        );
    }
}

#[test]
fn a_hundred_thousand_folders_inside_each_other_need_only_memory() {
    let program = corpus::files_without_end(corpus::DEEP_FOLDERS);
    let failure = Node::start().attack(&program, limits(|l| l.memory_bytes = 128 << 20));
    assert!(
        matches!(failure, Err(Failure::OutOfMemory { bytes, .. }) if bytes == 128 << 20),
        "{failure:?}"
    );
}

#[test]
fn temporary_files_without_end_need_only_time() {
    let mut node = Node::start();
    for operation in corpus::TEMPORARY_FILES {
        let little = limits(|l| (l.memory_bytes, l.millis) = (1 << 20, Some(500)));
        let failure = node.attack(&corpus::files_without_end(operation), little).unwrap_err();
        assert!(
            matches!(failure, Failure::TimedOut { millis: 500, .. }),
            "{failure:?} of {operation}"
        );
    }
}

#[test]
fn a_program_cannot_open_files_without_end() {
    let program = corpus::files_without_end(corpus::OPEN);
    let failure = Node::start().attack(&program, limits(|_| {})).unwrap_err();
    // The error of WASI for too many open files.
    assert!(matches!(failure, Failure::Exit { code: 33, .. }), "{failure:?}");
}

#[test]
fn long_names_and_folders_inside_themselves_are_refused() {
    let mut node = Node::start();
    let long = corpus::call("path_create_directory", "fpl", &"x".repeat(64 << 10));
    // Errors of WASI: the name is too long, the argument is invalid, the folder is not empty.
    assert_eq!(node.attack(&long, limits(|_| {})).unwrap()[0], 37);
    assert_eq!(node.attack(corpus::RENAME_IN_CIRCLES, limits(|_| {})).unwrap(), [28, 55][..]);
}

#[test]
fn a_table_does_not_grow_forever() {
    let failure = Node::start().attack(corpus::TABLES, limits(|_| {})).unwrap_err();
    assert!(matches!(failure, Failure::Trap { .. }), "{failure:?}");
}

#[test]
fn a_large_table_is_refused() {
    let mut node = Node::start();
    let error = node.load(corpus::LARGE_TABLE, limits(|_| {})).unwrap_err();
    assert!(
        matches!(&error, ProgramError::Compile { message } if message.contains("table")),
        "{error:?}"
    );
    node.is_well();
}

#[test]
fn a_file_printed_in_parts_is_complete() {
    let content: Vec<u8> = (0..(3_u32 << 20) + 5).map(|n| (n * 7 + n / 251) as u8).collect();
    let file = tempfile::tempfile().unwrap();
    essaim_os::file::AtOffset::write_all_at(&file, &content, 0).unwrap();
    let file = Arc::new(file);
    let stretch =
        |offset: u64, len: u64| Input::File(Stretch::new(Arc::clone(&file), offset, len, None));
    let mut node = Node::start();
    let through = include_str!("../it/guests/through.wat");
    let job = node.load(through, limits(|_| {})).unwrap();
    assert_eq!(node.run(job, stretch(0, content.len() as u64)).unwrap(), content);
    // The next input is exactly as long as its parts.
    assert_eq!(node.run(job, stretch(3, 2 << 20)).unwrap(), content[3..3 + (2 << 20)]);
    assert_eq!(node.run(job, "short").unwrap(), "short");
    let job = node.load(through, limits(|l| l.output_bytes = 3 << 20)).unwrap();
    let failure = node.run(job, stretch(0, content.len() as u64)).unwrap_err();
    assert!(matches!(failure, Failure::OutputTooLarge { .. }), "{failure:?}");
    // A truncated file is an error, not a shorter input.
    let failure = node.run(job, stretch(content.len() as u64 - 9, 10)).unwrap_err();
    assert!(
        matches!(&failure, Failure::Internal { message } if message.contains("input")),
        "{failure:?}"
    );
    node.is_well();
}

#[test]
fn a_flood_of_output_is_cut_off() {
    let failure =
        Node::start().attack(&corpus::flood(1), limits(|l| l.output_bytes = 1 << 20)).unwrap_err();
    assert!(
        matches!(failure, Failure::OutputTooLarge { bytes, .. } if bytes == 1 << 20),
        "{failure:?}"
    );
}

#[test]
fn a_flood_on_standard_error_uses_only_the_chunks_time() {
    // If all of standard error were kept, the process would exceed its memory before its time.
    let mut node = Node::with(|config| config.memory_bytes = 1 << 20);
    let failure = node.attack(&corpus::flood(2), limits(|l| l.millis = Some(2_000))).unwrap_err();
    assert!(matches!(failure, Failure::TimedOut { .. }), "{failure:?}");
}

#[test]
fn a_huge_program_is_refused() {
    let mut node = Node::start();
    // Pages that are never written take no memory, which other tests of this process measure.
    let mut huge = vec![0; PROGRAM_BYTES as usize + 1];
    huge[..8].copy_from_slice(b"\0asm\x01\0\0\0");
    let error = node.load(huge, limits(|_| {})).unwrap_err();
    assert!(matches!(error, ProgramError::TooLarge { .. }), "{error:?}");
    node.is_well();
}

#[test]
fn a_program_that_takes_long_to_compile_is_refused_and_delays_no_other() {
    let mut node = Node::with(|config| config.compile_within = Duration::from_secs(1));
    let error = node.load(corpus::slow_to_compile(400, 400), limits(|_| {})).unwrap_err();
    assert!(
        matches!(&error, ProgramError::Compile { message } if message.contains("1 s on the processor")),
        "{error:?}"
    );
    node.is_well();
}

#[test]
fn deeply_nested_blocks_are_run_or_refused() {
    let mut node = Node::with(|config| config.compile_within = Duration::from_secs(3));
    for depth in [1_000, 30_000, 1_000_000] {
        match node.load(corpus::nested(depth), limits(|_| {})) {
            Ok(job) => assert!(node.run(job, "").unwrap().is_empty()),
            Err(error) => assert!(matches!(error, ProgramError::Compile { .. }), "{error:?}"),
        }
    }
    node.is_well();
}

#[test]
fn deeply_nested_parentheses_are_refused() {
    let mut node = Node::start();
    let text = format!("(module {} {})", "(".repeat(200_000), ")".repeat(200_000));
    let error = node.load(text, limits(|_| {})).unwrap_err();
    assert!(matches!(error, ProgramError::Wat { .. } | ProgramError::Compile { .. }), "{error:?}");
    node.is_well();
}

#[test]
fn a_forgotten_program_leaves_no_process() {
    let mut node = Node::start();
    let job = node.load(include_str!("../it/guests/echo.wat"), limits(|_| {})).unwrap();
    assert_eq!(node.run(job, "x").unwrap(), "x\n");
    assert_eq!(node.processes(), 1);
    node.forget(job);
    let patience = Duration::from_secs(120);
    until_every(
        Duration::from_millis(10),
        patience,
        "the process of a forgotten program ends",
        || node.processes() == 0,
    );
    node.is_well();
}

#[test]
fn chunks_behind_a_killed_chunk_are_run() {
    let mut node = Node::start();
    let job = node.load(corpus::SPIN_OR_ECHO, limits(|l| l.millis = Some(500))).unwrap();
    // Short chunks first, so that the node hands over many chunks at once.
    assert!(
        node.run_all(job, &["a"; 50])
            .iter()
            .all(|ended| ended.as_ref().is_ok_and(|output| output == "a"))
    );
    let ended = node.run_all(job, &["a", "spin", "b", "spin", "c"]);
    let spun = |ended: &Result<_, _>| matches!(ended, Err(Failure::TimedOut { millis: 500, .. }));
    assert!(spun(&ended[1]) && spun(&ended[3]), "{ended:?}");
    assert_eq!(
        [&ended[0], &ended[2], &ended[4]],
        [&Ok("a".into()), &Ok("b".into()), &Ok("c".into())]
    );
    node.is_well();
}

#[test]
fn a_damaged_compiled_program_is_compiled_again() {
    let cache = tempfile::tempdir().unwrap();
    let folder = cache.path().to_owned();
    let run = || {
        let mut node = Node::with(|config| config.cache = folder.clone());
        let job = node.load(include_str!("../it/guests/echo.wat"), limits(|_| {})).unwrap();
        node.run(job, Bytes::from_static(b"hello"))
    };
    assert_eq!(run().unwrap(), "hello\n");
    let compiled = files_below(cache.path());
    assert_eq!(compiled.len(), 1);
    // A disk error, or a crash before the file was written completely.
    let bytes = std::fs::read(&compiled[0]).unwrap();
    std::fs::write(&compiled[0], &bytes[..bytes.len() / 2]).unwrap();
    assert_eq!(run().unwrap(), "hello\n");
    assert_eq!(std::fs::read(&compiled[0]).unwrap().len(), bytes.len());
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}
