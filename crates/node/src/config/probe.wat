;; Grows its memory, adds the square roots of 1 to 100, and prints the whole part of the sum as four bytes.
(module
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (func (export "_start") (local $n i32) (local $sum f64)
    (drop (memory.grow (i32.const 1)))
    (loop $next
      (local.set $n (i32.add (local.get $n) (i32.const 1)))
      (local.set $sum (f64.add (local.get $sum) (f64.sqrt (f64.convert_i32_u (local.get $n)))))
      (br_if $next (i32.lt_u (local.get $n) (i32.const 100))))
    (i32.store (i32.const 65536) (i32.trunc_f64_u (local.get $sum)))
    (i32.store (i32.const 0) (i32.const 65536))
    (i32.store (i32.const 4) (i32.const 4))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))
