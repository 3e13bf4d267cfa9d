;; Prints a line that names all that an earlier chunk has left behind, or `fresh` if there is nothing. Changes all of
;; it for the next chunk. Then counts to the number in its first argument, so that a test has time to swap it out.
(module
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "args_get" (func $args (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_tell" (func $tell (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open"
    (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (memory (export "memory") 6 8)
  (table $table 1024 funcref)
  (global $changed (mut i32) (i32.const 0))
  (global $is_dirty (mut i32) (i32.const 0))
  (data (i32.const 1024) "fresh\nmemory data size table global descriptor file \n")
  (data (i32.const 8192) "data")
  (elem declare func $print)
  (func $print (param $at i32) (param $len i32)
    (i32.store (i32.const 0) (local.get $at))
    (i32.store (i32.const 4) (local.get $len))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8))))
  (func $blame (param $is_dirty i32) (param $word i32) (param $len i32)
    (if (local.get $is_dirty) (then
      (global.set $is_dirty (i32.const 1))
      (call $print (local.get $word) (local.get $len)))))
  (func (export "_start") (local $at i32) (local $found i32) (local $left i64)
    (call $blame (i32.ne (memory.grow (i32.const 2)) (i32.const 6)) (i32.const 1042) (i32.const 5))
    ;; one byte in each page of 4 KiB, also in those that the program has just added
    (local.set $at (i32.const 65536))
    (loop $page
      (local.set $found (i32.or (local.get $found) (i32.load8_u (local.get $at))))
      (i32.store8 (local.get $at) (i32.const 1))
      (br_if $page (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 4096))) (i32.const 524288))))
    (call $blame (local.get $found) (i32.const 1030) (i32.const 7))
    (call $blame (i32.ne (i32.load8_u (i32.const 8192)) (i32.const 100)) (i32.const 1037) (i32.const 5))
    (i32.store8 (i32.const 8192) (i32.const 0))
    (call $blame (i32.eqz (ref.is_null (table.get $table (i32.const 1000)))) (i32.const 1047) (i32.const 6))
    (table.set $table (i32.const 1000) (ref.func $print))
    (call $blame (global.get $changed) (i32.const 1053) (i32.const 7))
    (global.set $changed (i32.const 1))
    ;; The descriptor 4 is closed, and the file `fresh` does not exist. The program creates it, and leaves it open.
    (call $blame (i32.eqz (call $tell (i32.const 4) (i32.const 8))) (i32.const 1060) (i32.const 11))
    (call $blame
      (call $open (i32.const 3) (i32.const 0) (i32.const 1024) (i32.const 5) (i32.const 5)
        (i64.const 66) (i64.const 0) (i32.const 0) (i32.const 8))
      (i32.const 1071) (i32.const 5))
    (if (global.get $is_dirty)
      (then (call $print (i32.const 1076) (i32.const 1)))
      (else (call $print (i32.const 1024) (i32.const 6))))
    (drop (call $args (i32.const 16) (i32.const 2048)))
    (local.set $at (i32.load (i32.const 20)))
    (loop $digit
      (local.set $left (i64.add (i64.mul (local.get $left) (i64.const 10))
        (i64.sub (i64.load8_u (local.get $at)) (i64.const 48))))
      (br_if $digit (i32.load8_u (local.tee $at (i32.add (local.get $at) (i32.const 1))))))
    (loop $count
      (i64.store (i32.const 8) (local.get $left))
      (br_if $count (i64.gt_s (local.tee $left (i64.sub (local.get $left) (i64.const 1))) (i64.const 0))))))
