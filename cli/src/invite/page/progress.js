// The job on the volunteers' page: its progress, and its picture or its chunks, with those of this tab marked.
// cli/src/invite/showcase.rs has the other side.

/**
 * @typedef {object} Job
 * @property {string} id
 * @property {string} name
 * @property {number} chunks
 * @property {number} sealed Number of the chunks with a final result, which includes the `failed` ones.
 * @property {number} failed
 * @property {boolean} has_ended
 * @property {number} per_cell Number of chunks per cell. The last cell may have fewer.
 * @property {number[]} cells Number of sealed chunks in each cell.
 * @property {?[number, number]} size Width and height of the picture.
 * @property {{ chunks: number, cells: number[], rectangles: number[][] }} own
 */

/** Mean rate at which the picture of a running job is downloaded at most. A class shares one network. */
const BYTES_PER_MS = 100;
/** Time after which a download of the picture is given up. */
const PATIENCE_MS = 20_000;
/** Width of the flag on a rectangle of this tab, and least height of one that gets an outline, as shares of the picture's width. */
const FLAG = 0.04;
const OUTLINED = 0.03;

/** @param {string} id */
export const element = (id) => /** @type {HTMLInputElement} */ (document.getElementById(id));
/** Sets the text of an element. Screen readers would repeat an unchanged one. @param {string} id @param {string} text */
export const write = (id, text) => element(id).textContent === text || (element(id).textContent = text);
/** @param {number} count */
export const chunksWord = (count) => (count === 1 ? "chunk" : "chunks");
/** @param {number} count */
export const number = (count) => count.toLocaleString("en");

const canvas = document.getElementsByTagName("canvas")[0];
/** Job whose picture the canvas has. */
let drawn = "";
/** Number of the job's sealed chunks that the canvas has at least. */
let since = 0;
let isLoading = false;
let restsUntil = 0;
/** Latest state of the job. @type {Job | undefined} */
let latest;

/** Shows a job. Without one, the last job stays. @param {Job | null | undefined} job */
export function showJob(job) {
  if (!job) {
    // After a restart, the node counts the same chunks in another order.
    since = 0;
    return;
  }
  latest = job;
  const done = job.sealed - job.failed;
  const percent = job.chunks ? Math.floor((100 * done) / job.chunks) : 100;
  const isComplete = done === job.chunks;
  const failures = job.failed ? `, ${number(job.failed)} failed` : "";
  const end = job.has_ended && !isComplete ? ". The job has ended." : "";
  write("title", `“${job.name}”`);
  write("percent", isComplete ? "done" : `${percent}\u00a0%`);
  write("count", `${number(done)} of ${number(job.chunks)} ${chunksWord(job.chunks)}${failures}${end}`);
  write("own", `${number(job.own.chunks)} by you`);
  element("bar").setAttribute("aria-valuenow", String(percent));
  element("filled").style.width = `${percent}%`;
  element("job").hidden = false;
  element("picture").hidden = !job.size;
  element("cells").hidden = Boolean(job.size);
  if (job.size) loadPicture(job, job.size);
  else showCells(job);
}

/** @param {Job} job */
function showCells({ chunks, cells, per_cell: perCell, own }) {
  const marked = new Set(own.cells);
  element("cells").replaceChildren(...cells.map((sealed, at) => {
    const cell = document.createElement("i");
    const isFull = sealed === Math.min(perCell, chunks - at * perCell);
    cell.className = marked.has(at) ? "own" : isFull ? "full" : sealed ? "begun" : "";
    return cell;
  }));
}

/** Downloads the rows that the canvas lacks, and marks the chunks of this tab. @param {Job} job @param {number[]} size */
async function loadPicture(job, [width, height]) {
  if (drawn !== job.id) {
    drawn = job.id;
    since = restsUntil = 0;
    Object.assign(canvas, { width, height });
    element("picture").style.setProperty("--shape", String(width / height));
    element("marks").setAttribute("viewBox", `0 0 ${width} ${height}`);
    mark([], width);
  }
  if (isLoading || since === job.sealed || (!job.has_ended && Date.now() < restsUntil)) return;
  isLoading = true;
  const query = new URLSearchParams({ job: job.id, since: String(since) });
  const bytes = await fetch(`picture?${query}`, { signal: AbortSignal.timeout?.(PATIENCE_MS) })
    .then((response) => (response.status === 200 ? response.arrayBuffer() : undefined))
    .catch(() => undefined);
  isLoading = false;
  if (!bytes || drawn !== job.id) return;
  for (let at = 0; at < bytes.byteLength; at += 2 + 4 * width) {
    const row = new ImageData(new Uint8ClampedArray(bytes, at + 2, 4 * width), width);
    canvas.getContext("2d")?.putImageData(row, 0, new DataView(bytes).getUint16(at));
  }
  mark(job.own.rectangles, width);
  since = job.sealed;
  restsUntil = Date.now() + bytes.byteLength / BYTES_PER_MS;
  // The server may close soon after the end of the job.
  if (latest !== job && latest?.has_ended) showJob(latest);
}

/** Marks rectangles of the picture. An outline would hide a thin one. @param {number[][]} rectangles @param {number} width */
function mark(rectangles, width) {
  const path = (/** @type {number[]} */ [x, y, w, h]) => `M${x} ${y}h${w}v${h}h${-w}z`;
  const flags = rectangles.map(([x, y, w, h]) => [x, y, Math.min(w / 3, FLAG * width), Math.max(h, 1)]);
  const large = rectangles.filter(([, , w, h]) => Math.min(w, h) >= OUTLINED * width);
  element("flags").setAttribute("d", flags.map(path).join(""));
  element("outlines").setAttribute("d", large.map(path).join(""));
}
