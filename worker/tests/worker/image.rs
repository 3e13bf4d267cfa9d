//! Programs that start from a memory image.

use essaim_jobs::MountKind;
use essaim_os::file::AtOffset;
use std::fs::File;
use std::sync::Arc;

use essaim_worker::{DataFile, Failure, ProgramError, ProgramSpec};

use crate::guests::{engine, job, limits, load, run, start};

const PAGE: u64 = 64 << 10;

/// Returns a program with an image. It prints five bytes of each of three pages. It then changes
/// the first and the third page, but not the second: the engine itself clears changed pages.
fn program() -> String {
    let body = "(drop (memory.grow (i32.const 2)))
        (call $print (i32.const 1) (i32.const 1024) (i32.const 5))
        (call $print (i32.const 1) (i32.const 65536) (i32.const 5))
        (call $print (i32.const 1) (i32.const 131072) (i32.const 5))
        (i32.store (i32.const 1024) (i32.const -1))
        (i32.store (i32.const 131072) (i32.const -1))";
    start(r#"(export "essaim_image") 1"#, body)
}

/// Returns an image of two pages and five bytes, and `job` with this image.
fn with_image(job: ProgramSpec) -> (Arc<File>, ProgramSpec) {
    let file = Arc::new(tempfile::tempfile().unwrap());
    file.write_all_at(b"first", 1_024).unwrap();
    file.write_all_at(b"other", PAGE).unwrap();
    file.write_all_at(b"third", 2 * PAGE).unwrap();
    let data = vec![DataFile::of(MountKind::Image, Arc::clone(&file)).unwrap()].into();
    (file, ProgramSpec { data, ..job })
}

#[test]
fn each_chunk_starts_from_the_image_and_leaves_nothing_behind() {
    let program = load(&program());
    let (_, imaged) = with_image(job());
    for _ in 0..20 {
        assert_eq!(run(&program, &imaged, "").unwrap(), b"firstotherthird");
        assert_eq!(run(&program, &job(), "").unwrap(), [0; 15]);
    }
}

#[test]
fn a_program_that_asks_for_no_image_gets_none() {
    let program = load(&program().replace("essaim_image", "other"));
    assert_eq!(run(&program, &with_image(job()).1, "").unwrap(), [0; 15]);
}

#[test]
fn an_image_counts_as_memory() {
    let (_, job) = with_image(limits(|limits| limits.memory_bytes = 2 * PAGE));
    let failure = run(&load(&program()), &job, "");
    assert!(matches!(failure, Err(Failure::OutOfMemory { .. })), "{failure:?}");
}

#[test]
fn an_image_that_has_become_shorter_ends_the_chunk_and_not_the_process() {
    let (file, job) = with_image(job());
    file.set_len(0).unwrap();
    let failure = run(&load(&program()), &job, "");
    assert!(matches!(failure, Err(Failure::Internal { .. })), "{failure:?}");
}

#[test]
fn a_program_with_an_image_has_no_data_of_its_own() {
    let both = r#"(module (memory (export "essaim_image") 1) (func (export "_start"))
        (data (i32.const 0) "data"))"#;
    let errors = [engine().load(both.as_bytes()).err(), engine().inspect(both.as_bytes()).err()];
    for error in errors {
        assert!(
            matches!(&error, Some(ProgramError::Compile { message }) if message.contains("data")),
            "{error:?}"
        );
    }
}
