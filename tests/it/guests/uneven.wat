;; Prints all of its input. Each `x` in it costs a million steps, and a `!` never ends. At a `?`, it exits with 3. With an
;; argument, its start costs 300 million steps.
(module
  (import "wasi_snapshot_preview1" "args_sizes_get" (func $args (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 2)
  (func $spin (param $steps i32)
    (loop $step
      (i32.store (i32.const 16) (local.get $steps))
      (br_if $step (local.tee $steps (i32.sub (local.get $steps) (i32.const 1))))))
  (func (export "_start") (local $left i32) (local $byte i32)
    (drop (call $args (i32.const 20) (i32.const 24)))
    (if (i32.gt_u (i32.load (i32.const 20)) (i32.const 1)) (then (call $spin (i32.const 300000000))))
    (loop $piece
      (i32.store (i32.const 0) (i32.const 64))
      (i32.store (i32.const 4) (i32.const 65536))
      (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
      (if (local.tee $left (i32.load (i32.const 8))) (then
        (i32.store (i32.const 4) (local.get $left))
        (loop $next
          (local.set $byte (i32.load8_u offset=63 (local.get $left)))
          (if (i32.eq (local.get $byte) (i32.const 120)) (then (call $spin (i32.const 1000000))))
          (if (i32.eq (local.get $byte) (i32.const 33)) (then (loop $ever (br $ever))))
          (if (i32.eq (local.get $byte) (i32.const 63)) (then (call $exit (i32.const 3))))
          (br_if $next (local.tee $left (i32.sub (local.get $left) (i32.const 1)))))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))
        (br $piece))))))
