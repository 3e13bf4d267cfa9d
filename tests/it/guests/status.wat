;; Ends with the exit status in the digit that it reads. Traps on a t, and comes to no end on a z.
(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 1)
  (func (export "_start") (local $first i32)
    (i32.store (i32.const 0) (i32.const 1024))
    (i32.store (i32.const 4) (i32.const 1))
    (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
    (local.set $first (i32.load8_u (i32.const 1024)))
    (if (i32.eq (local.get $first) (i32.const 116)) (then unreachable))
    (loop $ever (br_if $ever (i32.eq (local.get $first) (i32.const 122))))
    (call $exit (i32.sub (local.get $first) (i32.const 48)))))
