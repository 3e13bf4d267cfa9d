;; Prints two numbers of eight bytes. The first letter of its input says what they are:
;; r, a digit: random bytes and the wall clock;  u: bytes of /dev/urandom;  c: the wall clock;  f: the time of a new file;
;; m: the monotonic clock;  d: the time of a new folder. Each other number is 0.
(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "random_get" (func $random (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "clock_time_get" (func $clock (param i32 i64 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_create_directory" (func $mkdir (param i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_filestat_get" (func $stat (param i32 i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open"
    (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 128) "tmp/newdev/urandom")
  (func $at (param $start i32) (param $len i32)
    (i32.store (i32.const 0) (local.get $start))
    (i32.store (i32.const 4) (local.get $len)))
  (func $is (param $letter i32) (result i32) (i32.eq (i32.load8_u (i32.const 1024)) (local.get $letter)))
  (func $check (param $error i32) (if (local.get $error) (then unreachable)))
  (func $time_of_new
    (call $check (call $stat (i32.const 3) (i32.const 0) (i32.const 128) (i32.const 7) (i32.const 256)))
    (i64.store (i32.const 72) (i64.load (i32.const 304))))
  (func (export "_start")
    (call $at (i32.const 1024) (i32.const 1))
    (call $check (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
    (if (i32.or (call $is (i32.const 114)) (i32.le_u (i32.load8_u (i32.const 1024)) (i32.const 57)))
      (then
        (call $check (call $random (i32.const 64) (i32.const 8)))
        (call $check (call $clock (i32.const 0) (i64.const 1) (i32.const 72)))))
    (if (call $is (i32.const 117))
      (then
        (call $check (call $open (i32.const 3) (i32.const 0) (i32.const 135) (i32.const 11)
          (i32.const 0) (i64.const 2) (i64.const 0) (i32.const 0) (i32.const 12)))
        (call $at (i32.const 64) (i32.const 8))
        (call $check (call $read (i32.load (i32.const 12)) (i32.const 0) (i32.const 1) (i32.const 8)))))
    (if (call $is (i32.const 99)) (then (call $check (call $clock (i32.const 0) (i64.const 1) (i32.const 72)))))
    (if (call $is (i32.const 109)) (then (call $check (call $clock (i32.const 1) (i64.const 1) (i32.const 72)))))
    (if (call $is (i32.const 102))
      (then
        (call $check (call $open (i32.const 3) (i32.const 0) (i32.const 128) (i32.const 7)
          (i32.const 1) (i64.const 64) (i64.const 0) (i32.const 0) (i32.const 12)))
        (call $time_of_new)))
    (if (call $is (i32.const 100))
      (then
        (call $check (call $mkdir (i32.const 3) (i32.const 128) (i32.const 7)))
        (call $time_of_new)))
    (call $at (i32.const 64) (i32.const 16))
    (call $check (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))
