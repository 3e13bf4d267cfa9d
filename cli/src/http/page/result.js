// The result of a job: the picture that its chunks draw, or its finished output as an image or a table.

import { firstBytes, request } from "./api.js";
import { Card, Printed } from "./parts.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "./vendor/htm-preact.js";

/**
 * @typedef {{ job: string, name: string, state: string, chunks: number, sealed: number, failed: number, rate: number }} Job
 * @typedef {{ picture?: ImageBitmap, rows?: string[][], text?: string, isCut?: boolean }} Shown
 */

/** Maximum length of an image, and of the text that is read. */
const IMAGE_BYTES = 32 << 20;
const TEXT_BYTES = 16 << 10;
/** Maximum number of the rows of a table. */
const ROWS = 12;
/** A cell with the sign behind it, by the ending of the output's name. @type {Record<string, RegExp>} */
const CELLS = { csv: /(?:"(?<quoted>(?:[^"]|"")*)"|(?<plain>[^,\n]*?))(?<end>,|\r?\n)/gy, tsv: /(?<plain>[^\t\n]*?)(?<end>\t|\r?\n)/gy };

/** @param {Job} job @returns {Promise<Shown | undefined>} */
async function readPreview(job) {
  const bytes = await (await request("GET", `/jobs/${job.job}/preview`)).arrayBuffer();
  if (!bytes.byteLength) return undefined;
  return { picture: await createImageBitmap(new ImageData(new Uint8ClampedArray(bytes, 4), new DataView(bytes).getUint16(0))) };
}

/** @param {Job} job @returns {Promise<Shown | undefined>} */
async function readOutput(job) {
  const response = await request("GET", `/jobs/${job.job}/output`);
  const ending = response.headers.get("content-disposition")?.match(/\.(\w+)"$/)?.[1] ?? "";
  if (["png", "jpg", "gif"].includes(ending)) return { picture: await createImageBitmap(new Blob([await firstBytes(response, IMAGE_BYTES)])) };
  const bytes = await firstBytes(response, TEXT_BYTES);
  const [text, isCut] = [new TextDecoder().decode(bytes, { stream: true }), bytes.length === TEXT_BYTES];
  if (!CELLS[ending]) return ["txt", "json", "jsonl"].includes(ending) ? { text, isCut } : undefined;
  /** @type {string[][]} */
  const rows = [[]];
  for (const { groups = {} } of (isCut || text.endsWith("\n") ? text : `${text}\n`).matchAll(CELLS[ending])) {
    rows.at(-1)?.push(groups.plain ?? groups.quoted.replaceAll('""', '"'));
    if (groups.end.endsWith("\n")) rows.push([]);
  }
  rows.pop();
  return { rows: rows.slice(0, ROWS), isCut: isCut || rows.length > ROWS };
}

/** @param {{ picture: ImageBitmap }} properties */
function Picture({ picture }) {
  const canvas = useRef();
  useLayoutEffect(() => {
    Object.assign(canvas.current, { width: picture.width, height: picture.height }).getContext("2d").drawImage(picture, 0, 0);
    return () => picture.close();
  }, [picture]);
  return html`<canvas ref=${canvas} class="picture" role="img" aria-label="Picture of the result" />`;
}

/** Card with the result of a job, if that can be shown. Each job needs a key. @param {{ job: Job }} properties */
export function Result({ job }) {
  /** @type {[{ shown?: Shown, version?: string }, Function]} */
  const [{ shown, version }, setState] = useState({});
  const wanted = `${job.state} ${job.sealed}`;
  // One request is under way at a time. What has been shown stays if the node or the job's files are gone.
  useEffect(() => {
    if (version === wanted) return;
    const read = readPreview(job).then((it) => it ?? (job.state === "done" && !job.failed ? readOutput(job) : undefined));
    read.catch(() => shown).then((it) => setState({ shown: it, version: wanted }));
  }, [version, version === wanted]);
  if (!shown) return null;
  const { picture, rows, text, isCut } = shown;
  return html`<${Card} title="Result" tools=${isCut && html`<small>The download has the rest.</small>`}>
    ${picture && html`<${Picture} picture=${picture} />`}
    ${text && html`<${Printed} label="Start of the result" text=${text} />`}
    ${rows && html`<div class="sheet" tabindex="0" role="group" aria-label="Start of the result">
      <table><tbody>${rows.map((row) => html`<tr>${row.map((cell) => html`<td>${cell}</td>`)}</tr>`)}</tbody></table>
    </div>`}
  <//>`;
}
