// Runs a program in V8: `node v8.mjs PROGRAM INPUT RUNS`. Prints the outputs of all runs and, on standard error, the seconds
// that each took. The functions of WASI are those that a benchmark loop needs. (Node 20 crashes in its own ones.)
import { readFileSync, writeSync } from "node:fs";

const [path, input, runs] = process.argv.slice(2);
const program = new WebAssembly.Module(readFileSync(path));
let memory, unread;

/** Passes the parts of memory listed at `list` to `use`, and writes the sum of the returned lengths to `sum`. */
function transfer(list, count, sum, use) {
    const view = new DataView(memory.buffer);
    let bytes = 0;
    for (let at = list; at < list + 8 * count; at += 8) {
        bytes += use(new Uint8Array(memory.buffer, view.getUint32(at, true), view.getUint32(at + 4, true)));
    }
    view.setUint32(sum, bytes, true);
    return 0;
}

function read(part) {
    const taken = unread.subarray(0, part.length);
    part.set(taken);
    unread = unread.subarray(taken.length);
    return taken.length;
}

const wasi_snapshot_preview1 = {
    clock_time_get: () => 0,
    environ_get: () => 0,
    environ_sizes_get: (count, size) => transfer(0, 0, count) || transfer(0, 0, size),
    fd_read: (_, list, count, sum) => transfer(list, count, sum, read),
    fd_write: (file, list, count, sum) => transfer(list, count, sum, (part) => writeSync(file, part)),
    proc_exit: (status) => process.exit(status),
    random_get: () => 0,
};

for (let run = 0; run < runs; run++) {
    unread = new TextEncoder().encode(input);
    const began = performance.now();
    const { exports } = new WebAssembly.Instance(program, { wasi_snapshot_preview1 });
    memory = exports.memory;
    exports._start();
    console.error((performance.now() - began) / 1e3);
}
