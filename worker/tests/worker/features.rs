//! Tests of programs that use more of WebAssembly than the usual compilers' output: exceptions, tail
//! calls, deep recursion, and libraries.

use essaim_jobs::{ExitStatuses, Wasm};
use essaim_worker::{Engine, EngineConfig, Failure, Feature, ProgramError, ProgramSpec};

use crate::guests::{command, engine, job, limits, load, run, start};

/// Program that keeps 100,000 exceptions of 64 bytes each.
const KEEPER: &str = r#"(module (memory (export "memory") 1)
    (tag $large (param i64 i64 i64 i64 i64 i64 i64 i64))
    (table $kept 100000 exnref)
    (func $throw
      (throw $large (i64.const 1) (i64.const 2) (i64.const 3) (i64.const 4)
        (i64.const 5) (i64.const 6) (i64.const 7) (i64.const 8)))
    (func (export "_start") (local $i i32)
      (loop $more
        (table.set $kept (local.get $i)
          (block $caught (result exnref)
            (try_table (catch_all_ref $caught) (call $throw))
            unreachable))
        (local.set $i (i32.add (local.get $i) (i32.const 1)))
        (br_if $more (i32.lt_u (local.get $i) (i32.const 100000))))))"#;

/// Returns the error for a program that is refused without being compiled.
fn refused(module: &str, invoke: Option<&str>) -> ProgramError {
    engine().check(module.as_bytes(), invoke).unwrap_err()
}

#[test]
fn exceptions_count_as_memory_while_they_are_in_use() {
    let keeper = load(KEEPER);
    assert_eq!(run(&keeper, &job(), ""), Ok(vec![]));
    let failure = run(&keeper, &limits(|l| l.memory_bytes = 4 << 20), "").unwrap_err();
    assert_eq!(failure, Failure::OutOfMemory { bytes: 4 << 20, stderr: String::new() });
    let small = EngineConfig { threads: 1, memory_bytes: 4 << 20, ..EngineConfig::default() };
    let keeper = Engine::new(small).unwrap().load(KEEPER.as_bytes()).unwrap();
    assert_eq!(run(&keeper, &job(), ""), Err(Failure::HostMemory { bytes: 4 << 20 }));
}

#[test]
fn an_exception_that_is_not_caught_ends_the_chunk() {
    let throw = r#"(tag $t) (func $launch (throw $t)) (func (export "_start") (call $launch))"#;
    let failure = run(&load(&command("1", throw)), &job(), "").unwrap_err();
    assert!(
        matches!(&failure, Failure::Trap { message, .. } if message.contains("launch")),
        "{failure:?}"
    );
}

#[test]
fn the_old_form_of_exceptions_is_refused_with_its_compiler_flag() {
    let old = r#"(module (tag $t) (func (export "_start") try throw $t catch $t end))"#;
    let error = refused(old, None);
    assert_eq!(error, ProgramError::MissingFeature { feature: Feature::LegacyExceptions });
    assert!(error.hint().contains("-mllvm -wasm-use-legacy-eh=false"), "{}", error.hint());
    assert_eq!(engine().load(old.as_bytes()).unwrap_err(), error);
}

#[test]
fn programs_have_eight_mebibytes_of_stack() {
    let recurse = |depth: u32| {
        load(&command(
            "1",
            &format!(
                r#"(func $deep (param $left i32) (result i32)
                  (if (result i32) (local.get $left)
                    (then (i32.add (i32.const 1) (call $deep (i32.sub (local.get $left) (i32.const 1)))))
                    (else (i32.const 0))))
                (func (export "_start")
                  (if (i32.ne (call $deep (i32.const {depth})) (i32.const {depth})) (then unreachable)))"#
            ),
        ))
    };
    // A call takes at least 16 bytes.
    assert_eq!(run(&recurse(100_000), &job(), ""), Ok(vec![]));
    let failure = run(&recurse(1_000_000), &job(), "").unwrap_err();
    assert!(matches!(failure, Failure::StackOverflow { .. }), "{failure:?}");
}

#[test]
fn a_tail_call_takes_no_stack() {
    let program = r#"(func $long (param $left i32)
          (if (local.get $left)
            (then (return_call $long (i32.sub (local.get $left) (i32.const 1))))))
        (func (export "_start") (call $long (i32.const 10000000)))"#;
    assert_eq!(run(&load(&command("1", program)), &job(), ""), Ok(vec![]));
}

#[test]
fn a_function_of_a_library_runs_after_its_initialization() {
    let library = command(
        "1",
        r#"(global $step (mut i32) (i32.const 0))
        (func (export "_initialize") (global.set $step (i32.const 7)))
        (func (export "tell")
          (i32.store (i32.const 100) (global.get $step))
          (call $print (i32.const 1) (i32.const 100) (i32.const 1)))
        (func (export "status") (result i32) (global.get $step))
        (func (export "add") (param i32 i32) (result i32) (local.get 0))"#,
    );
    let call = |name: &str, ok: &[u8]| {
        let ok = ok.iter().copied().collect();
        let program =
            essaim_jobs::Program::Wasm(Wasm { invoke: Some(name.to_owned()), ..Wasm::default() });
        let job = ProgramSpec { program, ok, ..job() };
        run(&load(&library), &job, "")
    };
    assert_eq!(call("tell", &[]), Ok(vec![7]));
    let failure = Failure::Exit { code: 7, unread: false, stderr: String::new() };
    assert_eq!(call("status", &[]), Err(failure));
    assert_eq!(call("status", &[7]), Ok(vec![]));
    for name in ["add", "memory", "_initialize", "missing"] {
        assert_eq!(call(name, &[]), Err(Failure::NoFunction { name: name.to_owned() }));
        let functions = vec!["tell".to_owned(), "status".to_owned()];
        let error = ProgramError::NoFunction { name: name.to_owned(), functions };
        assert_eq!(refused(&library, Some(name)), error);
        assert_eq!(load(&library).check_function(Some(name)), Err(error));
    }
    assert!(engine().check(library.as_bytes(), Some("tell")).is_ok());
    let info = engine().inspect(library.as_bytes()).unwrap();
    assert_eq!(info.functions, ["tell", "status"]);
    assert!(info.imports.iter().any(|name| name == "fd_write"), "{:?}", info.imports);
    let nothing = engine().inspect(b"(module)").unwrap_err();
    assert_eq!(nothing, refused("(module)", None));
    let failure = run(&load(&library), &job(), "").unwrap_err();
    assert_eq!(failure, Failure::NoFunction { name: "_start".to_owned() });
    assert!(refused(&library, None).hint().contains("--invoke"));
}

#[test]
fn a_listed_exit_status_is_a_success_with_output() {
    let program = load(&start(
        "1",
        "(i32.store (i32.const 100) (i32.const 55))
        (call $print (i32.const 1) (i32.const 100) (i32.const 1))
        (call $proc_exit (i32.const 1))",
    ));
    let failure = run(&program, &job(), "").unwrap_err();
    assert_eq!(failure, Failure::Exit { code: 1, unread: false, stderr: String::new() });
    assert!(failure.hint().contains("--ok 0,1"), "{}", failure.hint());
    let with = |statuses: &[u8]| {
        let ok: ExitStatuses = statuses.iter().copied().collect();
        run(&program, &ProgramSpec { ok, ..job() }, "")
    };
    assert_eq!(with(&[0, 1]), Ok(vec![55]));
    assert_eq!(with(&[2]), Err(failure));
}
