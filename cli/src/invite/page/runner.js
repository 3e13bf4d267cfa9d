// Web Worker that runs one chunk at a time. It connects two WebAssembly modules: the program, and essaim's WASI
// (worker/tab/). It only copies bytes between them, so nothing that a program sees is decided here.

/**
 * @typedef {{ wasi: WebAssembly.Module, program: WebAssembly.Module, data: Blob[], spec: Uint8Array, entry: string | null }} Loaded
 * @typedef {Record<string, (...parameters: unknown[]) => number> & { memory: WebAssembly.Memory }} Exports
 */

const PAGE_BYTES = 64 << 10;
/** Data files are read in blocks. At most this number of blocks is kept, the most recently used ones. */
const BLOCK_BYTES = 1 << 20;
const BLOCKS = 96;
/** Exception that ends a program after `proc_exit`, or at a limit. */
const ENDED = Symbol();

/** @type {Map<string, Uint8Array>} */
const blocks = new Map();
/** @type {Map<number, Job>} */
const jobs = new Map();

/** Returns the block of a file that begins at `at`. @param {string} name @param {Blob} file @param {number} at */
function block(name, file, at) {
  const key = `${name} ${at}`;
  const bytes = blocks.get(key) ?? new Uint8Array(new FileReaderSync().readAsArrayBuffer(file.slice(at, at + BLOCK_BYTES)));
  blocks.delete(key);
  blocks.set(key, bytes);
  if (blocks.size > BLOCKS) blocks.delete(blocks.keys().next().value ?? key);
  return bytes;
}

/** Returns a range of a memory. Addresses above 2 GiB arrive as negative numbers.
 * @param {WebAssembly.Memory | undefined} memory @param {number} at @param {number} length */
function range(memory, at, length) {
  return new Uint8Array(memory?.buffer ?? new ArrayBuffer(0), at >>> 0, length >>> 0);
}

class Job {
  /** Instance of essaim's WASI. After an error, its state is unknown, and it is replaced. @type {Exports | undefined} */
  #wasi;
  /** Memory of the running program. @type {WebAssembly.Memory | undefined} */
  #memory;
  /** Message that essaim's WASI is about to read. @type {Uint8Array[]} */
  #message = [];
  /** @type {Uint8Array | undefined} */
  #output;
  #number;
  #loaded;

  /** @param {number} number @param {Loaded} loaded */
  constructor(number, loaded) {
    this.#number = number;
    this.#loaded = loaded;
  }

  /** Runs a chunk, and returns its output or the reason for its failure. @param {number} head @param {Uint8Array[]} parts */
  run(head, parts) {
    try {
      const wasi = this.#wasi ?? this.#open();
      this.#message = parts;
      if (wasi.begin_chunk(parts.reduce((sum, part) => sum + part.length, 0), head)) this.#call(wasi);
      return (wasi.end_chunk() && this.#output) || "the program fails, or meets a limit";
    } catch (error) {
      this.#wasi = undefined;
      return String(error);
    } finally {
      this.#memory = this.#output = undefined;
    }
  }

  /** Runs a new instance of the program to its end. @param {Exports} wasi */
  #call(wasi) {
    /** Error in a function of WASI. The program may have caught it, and gone on. @type {unknown} */
    let broken;
    /** @param {string} name @returns {(...parameters: unknown[]) => number} */
    const connect = (name) => (...parameters) => {
      let result = -1;
      try {
        if (!broken) result = wasi[name](...parameters);
      } catch (error) {
        broken = error;
      }
      if (result < 0) throw ENDED;
      return result;
    };
    const { program } = this.#loaded;
    const functions = WebAssembly.Module.imports(program).map(({ name }) => [name, connect(`wasi_${name}`)]);
    const instance = new WebAssembly.Instance(program, { wasi_snapshot_preview1: Object.fromEntries(functions) });
    const exports = /** @type {Exports} */ (instance.exports);
    if (!exports.essaim_is_faithful(1)) throw new Error("this processor rounds differently");
    this.#memory = exports.memory;
    try {
      if (exports.essaim_image) connect("load_image")();
      const entry = this.#loaded.entry;
      if (entry !== null) exports._initialize?.();
      const status = exports[entry ?? "_start"]();
      if (status) connect("wasi_proc_exit")(status);
    } catch (error) {
      if (error !== ENDED) throw error;
    }
    if (broken) throw broken;
  }

  /** Makes an instance of essaim's WASI, and describes the job to it. */
  #open() {
    const own = (/** @type {number} */ at, /** @type {number} */ length) => range(this.#wasi?.memory, at, length);
    /** @type {Record<string, (...parameters: number[]) => unknown>} */
    const host = {
      memory_pages: () => (this.#memory?.buffer.byteLength ?? 0) / PAGE_BYTES,
      grow_memory: (length) => this.#memory?.grow(Math.max(0, Math.ceil((length - this.#memory.buffer.byteLength) / PAGE_BYTES))),
      read_memory: (at, into, length) => own(into, length).set(range(this.#memory, at, length)),
      write_memory: (at, from, length) => range(this.#memory, at, length).set(own(from, length)),
      read_data: (file, at, into, length) => {
        for (let done = 0; done < length; ) {
          const offset = (at + done) % BLOCK_BYTES;
          const bytes = block(`${this.#number} ${file}`, this.#loaded.data[file], at + done - offset);
          const part = bytes.subarray(offset, offset + length - done);
          if (part.length === 0) throw new Error("a data file is too short");
          own(into + done, part.length).set(part);
          done += part.length;
        }
      },
      read_message: (into) => this.#message.splice(0).reduce((at, part) => (own(at, part.length).set(part), at + part.length), into),
      write_output: (from, length) => (this.#output = own(from, length).slice()),
    };
    // Rust's standard library imports a few functions for the message of a panic.
    const unwanted = () => {
      throw new Error("essaim's WASI has failed");
    };
    const wasi_snapshot_preview1 = new Proxy({}, { get: () => unwanted });
    const { exports } = new WebAssembly.Instance(this.#loaded.wasi, { host, wasi_snapshot_preview1 });
    const wasi = (this.#wasi = /** @type {Exports} */ (exports));
    this.#message = [this.#loaded.spec];
    if (!wasi.open_job(this.#loaded.spec.length)) throw new Error("the data files cannot be read");
    return wasi;
  }
}

/** Runs a chunk. A message without one says that its job has ended.
 * @param {MessageEvent<{ job: number, loaded?: Loaded, head: number, parts?: Uint8Array[] }>} event */
onmessage = ({ data: { job, loaded, head, parts } }) => {
  if (loaded) jobs.set(job, new Job(job, loaded));
  if (!parts) return void jobs.delete(job);
  const output = jobs.get(job)?.run(head, parts) ?? "the job is unknown";
  postMessage(output, typeof output === "string" ? [] : [output.buffer]);
};
