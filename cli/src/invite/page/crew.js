// The Web Workers of this tab, one per core, with the jobs and chunks that the node has sent.

/** @import { Bytes, JobOrder, Order, Reply } from "./connection.js" */

/**
 * @typedef {object} Loaded Job as a Web Worker gets it (runner.js).
 * @property {WebAssembly.Module} wasi
 * @property {WebAssembly.Module} program
 * @property {Blob[]} data
 * @property {Bytes} spec
 * @property {string | null} entry Function that runs a chunk, if the program is a library.
 *
 * @typedef {{ order: JobOrder, loaded?: Loaded }} Job
 * @typedef {{ job: number, chunk: number, head: number, parts: Bytes[] }} Task
 *
 * @typedef {object} Core
 * @property {Worker} [worker]
 * @property {Set<number>} jobs Jobs that the Web Worker has.
 * @property {Task} [task] Chunk that the Web Worker runs.
 * @property {boolean} [isWanted] False if the node has withdrawn the chunk.
 * @property {number} [timer] Timer that ends the Web Worker.
 */

/** Length of a part of an output, and maximum length of an output, in bytes. The node has the same. */
const PART_BYTES = 64 << 10;
const OUTPUT_BYTES = 16 << 20;
/** Time for which a withdrawn chunk may go on. A new Web Worker costs about as much. */
const GRACE_MS = 100;
/** Pause after a failed download. */
const RETRY_MS = 1000;

/** Error of a download, after which another attempt is worthwhile. */
class Unreachable extends Error {}

/** @param {string} path @returns {Promise<Blob>} */
async function download(path) {
  const blob = await fetch(path).then((response) => (response.ok ? response.blob() : null)).catch(() => null);
  if (!blob) throw new Unreachable();
  return blob;
}

export class Crew {
  /** Number of chunks that this tab has run, and the time that they took, in milliseconds. */
  given = { chunks: 0, ms: 0 };
  /** Reason why the browser cannot run the latest job, or an empty text. */
  obstacle = "";
  /** @type {Core[]} */
  #cores = [];
  /** @type {Map<number, Job>} */
  #jobs = new Map();
  /** @type {Task[]} */
  #queue = [];
  /** Parts of the input that is arriving. @type {Task | undefined} */
  #arriving;
  /** Programs and data files of the present jobs and the latest one. @type {Map<string, Promise<any>>} */
  #files = new Map();
  #send;

  /** @param {(reply: Reply, payload?: Uint8Array) => void} send */
  constructor(send) {
    this.#send = send;
  }

  /** @returns {"working" | "loading" | "waiting"} */
  get state() {
    if (this.#cores.some((core) => core.task)) return "working";
    return !this.obstacle && [...this.#jobs.values()].some((job) => !job.loaded) ? "loading" : "waiting";
  }

  /** Drops all jobs and Web Workers, and prepares for the given number of cores. @param {number} cores */
  reset(cores = this.#cores.length) {
    this.#cores.forEach((core) => this.#end(core));
    this.#cores = Array.from({ length: cores }, () => ({ jobs: new Set() }));
    this.#jobs.clear();
    this.#queue = [];
    this.#arriving = undefined;
  }

  /** @param {Order} order @param {Bytes} payload */
  follow(order, payload) {
    if (order.type === "job") {
      this.#load(order, payload.slice());
    } else if (order.type === "forget") {
      this.#jobs.delete(order.job);
      this.#withdraw((task) => task.job === order.job);
      for (const core of this.#cores) if (core.jobs.delete(order.job)) core.worker?.postMessage({ job: order.job });
    } else if (order.type === "drop") {
      this.#withdraw((task) => task.job === order.job && task.chunk === order.chunk);
    } else if (order.type === "part" || order.type === "run") {
      const { job, chunk } = order;
      const before = this.#arriving;
      const task = before?.job === job && before.chunk === chunk ? before : { job, chunk, head: 0, parts: [] };
      task.parts.push(payload);
      this.#arriving = order.type === "part" ? task : undefined;
      if (order.type === "run") this.#queue.push({ ...task, head: order.head });
      this.#start();
    }
  }

  /** Downloads and compiles the files of a job, and tells the node. @param {JobOrder} order @param {Bytes} spec */
  async #load(order, spec) {
    /** @type {Job} */
    const job = { order };
    this.#jobs.set(order.job, job);
    this.obstacle = "";
    const used = [...this.#jobs.values()].flatMap(({ order }) => [order.program, ...order.data]);
    const isUsed = (/** @type {string} */ path) => path === "wasi.wasm" || used.some((name) => path.includes(name));
    for (const path of this.#files.keys()) if (!isUsed(path)) this.#files.delete(path);
    while (this.#jobs.get(order.job) === job) {
      try {
        const modules = ["wasi.wasm", `files/${order.program}#program`].map((path) => this.#file(path, true));
        const data = order.data.map((name) => this.#file(`files/${name}`, false));
        const [wasi, program, ...blobs] = await Promise.all([...modules, ...data]);
        job.loaded = { wasi, program, data: blobs, spec, entry: order.entry };
      } catch (error) {
        if (error instanceof Unreachable) {
          await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
          continue;
        }
        this.obstacle = String(error).slice(0, 200);
      }
      const reply = job.loaded ? { type: "ready" } : { type: "unfit", reason: this.obstacle };
      if (this.#jobs.get(order.job) === job) this.#send({ ...reply, job: order.job });
      return;
    }
  }

  /** Returns a file as a module or as a blob. Only a file that has failed is downloaded again.
   * @param {string} path @param {boolean} isModule */
  #file(path, isModule) {
    const compile = async (/** @type {Blob} */ blob) => WebAssembly.compile(await blob.arrayBuffer());
    const file = this.#files.get(path) ?? (isModule ? download(path).then(compile) : download(path));
    this.#files.set(path, file);
    file.catch(() => this.#files.delete(path));
    return file;
  }

  /** Gives waiting chunks to idle cores. */
  #start() {
    for (const core of this.#cores) {
      const task = core.task ? undefined : this.#queue.shift();
      const job = task && this.#jobs.get(task.job);
      if (!task || !job) continue;
      const worker = (core.worker ??= new Worker("runner.js"));
      const began = performance.now();
      worker.onmessage = ({ data }) => this.#finish(core, data, performance.now() - began);
      worker.onerror = () => this.#fail(core, "the browser has ended them");
      core.timer = setTimeout(() => this.#fail(core, "they reach their time limit"), job.order.millis);
      Object.assign(core, { task, isWanted: true });
      const loaded = core.jobs.has(task.job) ? undefined : job.loaded;
      core.jobs.add(task.job);
      worker.postMessage({ job: task.job, loaded, head: task.head, parts: task.parts }, task.parts.map((part) => part.buffer));
    }
  }

  /** Sends the output of a core's chunk, or the reason why it has none.
   * @param {Core} core @param {Bytes | string} output @param {number} ms */
  #finish(core, output, ms) {
    const { task, isWanted } = core;
    clearTimeout(core.timer);
    core.task = undefined;
    this.#start();
    if (!task || !isWanted) return;
    const { job, chunk } = task;
    if (typeof output === "string" || output.length > OUTPUT_BYTES) {
      const reason = typeof output === "string" ? output.slice(0, 200) : "their outputs have more than 16 MiB";
      return this.#send({ type: "failed", job, chunk, reason });
    }
    let at = 0;
    for (; output.length - at > PART_BYTES; at += PART_BYTES) {
      this.#send({ type: "part", job, chunk }, output.subarray(at, at + PART_BYTES));
    }
    this.#send({ type: "done", job, chunk, len: output.length }, output.subarray(at));
    this.given = { chunks: this.given.chunks + 1, ms: this.given.ms + ms };
  }

  /** Ends the Web Worker of a core, whose chunk fails. @param {Core} core @param {string} reason */
  #fail(core, reason) {
    this.#end(core);
    this.#finish(core, reason, 0);
  }

  /** @param {Core} core */
  #end(core) {
    clearTimeout(core.timer);
    if (core.worker) core.worker.onmessage = core.worker.onerror = null;
    core.worker?.terminate();
    core.worker = undefined;
    core.jobs.clear();
  }

  /** Drops chunks that the node no longer needs. @param {(task: Task) => boolean} isMeant */
  #withdraw(isMeant) {
    this.#queue = this.#queue.filter((task) => !isMeant(task));
    if (this.#arriving && isMeant(this.#arriving)) this.#arriving = undefined;
    for (const core of this.#cores.filter((core) => core.isWanted && core.task && isMeant(core.task))) {
      core.isWanted = false;
      clearTimeout(core.timer);
      core.timer = setTimeout(() => this.#fail(core, ""), GRACE_MS);
    }
  }
}
