;; Takes 768 MiB of memory, and gives up if it gets less.
(module
  (memory (export "memory") 1)
  (func (export "_start")
    (if (i32.eq (memory.grow (i32.const 12288)) (i32.const -1)) (then unreachable))))
