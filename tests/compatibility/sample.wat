;; Works for a while, then prints its arguments, each followed by a newline, and its standard input.
;; As `reduce`, it does the same with the frames of all outputs.
(module
  (import "wasi_snapshot_preview1" "args_sizes_get" (func $args_sizes (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "args_get" (func $args (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 2)
  (@custom "essaim" "reduce")
  (func $print (param $len i32)
    (i32.store (i32.const 16) (i32.const 4096))
    (i32.store (i32.const 20) (local.get $len))
    (drop (call $write (i32.const 1) (i32.const 16) (i32.const 1) (i32.const 24))))
  (func (export "_start") (local $n i32) (local $x i32)
    (loop $work
      (local.set $x (i32.add (i32.mul (local.get $x) (i32.const 1664525)) (local.get $n)))
      (br_if $work (i32.lt_u (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 60000000))))
    (i32.store (i32.const 32) (local.get $x))
    (drop (call $args_sizes (i32.const 0) (i32.const 4)))
    (drop (call $args (i32.const 1024) (i32.const 4096)))
    (local.set $n (i32.load (i32.const 4)))
    (loop $next
      (local.set $n (i32.sub (local.get $n) (i32.const 1)))
      (if (i32.eqz (i32.load8_u offset=4096 (local.get $n)))
        (then (i32.store8 offset=4096 (local.get $n) (i32.const 10))))
      (br_if $next (local.get $n)))
    (call $print (i32.load (i32.const 4)))
    (loop $more
      (i32.store (i32.const 8) (i32.const 4096))
      (i32.store (i32.const 12) (i32.const 65536))
      (drop (call $read (i32.const 0) (i32.const 8) (i32.const 1) (i32.const 28)))
      (call $print (i32.load (i32.const 28)))
      (br_if $more (i32.load (i32.const 28))))))
