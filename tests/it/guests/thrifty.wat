;; Prints `all` or `cut`, and needs 8 MiB. On an m it asks for 32 MiB more, and on an f it writes a file of 1 MiB in one
;; call; it prints `cut` if it gets less, and goes on. Its fold reads all outputs, and cannot do without 32 MiB more.
(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open"
    (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (memory (export "memory") 128)
  (data (i32.const 64) "all\ncut\n")
  (@custom "essaim" "reduce")
  (func $at (param $start i32) (param $len i32)
    (i32.store (i32.const 0) (local.get $start))
    (i32.store (i32.const 4) (local.get $len)))
  (func $next (result i32)
    (call $at (i32.const 1024) (i32.const 4))
    (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
    (i32.load (i32.const 8)))
  (func $is_refused (result i32) (i32.eq (memory.grow (i32.const 512)) (i32.const -1)))
  (func (export "_start") (local $first i32) (local $is_cut i32)
    (drop (call $next))
    (local.set $first (i32.load8_u (i32.const 1024)))
    ;; The input of the fold begins with the length of an output.
    (if (i32.eq (local.get $first) (i32.const 4))
      (then
        (loop $more (br_if $more (call $next)))
        (if (call $is_refused) (then unreachable))))
    (if (i32.eq (local.get $first) (i32.const 109)) (then (local.set $is_cut (call $is_refused))))
    (if (i32.eq (local.get $first) (i32.const 102))
      (then
        ;; The file is called `f`, and is created with the right to write.
        (if (call $open (i32.const 3) (i32.const 0) (i32.const 1024) (i32.const 1)
          (i32.const 1) (i64.const 64) (i64.const 0) (i32.const 0) (i32.const 12)) (then unreachable))
        (call $at (i32.const 0) (i32.const 1048576))
        (if (call $write (i32.load (i32.const 12)) (i32.const 0) (i32.const 1) (i32.const 8)) (then unreachable))
        (local.set $is_cut (i32.lt_u (i32.load (i32.const 8)) (i32.const 1048576)))))
    (call $at (select (i32.const 68) (i32.const 64) (local.get $is_cut)) (i32.const 4))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))
