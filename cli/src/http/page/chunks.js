// The drawer over a job's view, with a list of chunks or with the story of one chunk.

import { firstBytes, request } from "./api.js";
import { Findings } from "./findings.js";
import { NONE, count, machineName, number, runningTime, short, size } from "./format.js";
import { useResource } from "./hooks.js";
import { Badge, Choice, Dialog, Download, Facts, Pending, Printed, Table } from "./parts.js";
import { chunkLink, chunksLink, go, jobLink } from "./route.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "./vendor/htm-preact.js";

/** Number of chunks on one page of the list. */
const PAGE = 50;
/** Time between two requests for chunks of a running job. */
const REFRESH_MS = 2000;
/** Number of bytes that a story shows of the chunk's output. */
const PREVIEW_BYTES = 8192;
/** Number of bytes that a story shows of an output that is not text. */
const HEX_BYTES = 128;
const TONES = { done: "good", failed: "bad", unfinished: "plain" };
const FILTERS = [["", "All"], ["done", "Done"], ["failed", "Failed"], ["unfinished", "Unfinished"]];

/** Drawer with the story of `chunk`. Without a chunk, it lists the chunks that `query` selects. */
export function ChunkDrawer({ job, chunk, query }) {
  const close = () => go(jobLink(job));
  const heading = useRef();
  // The link that has led from the list to a story is gone, so the focus needs a new place.
  useEffect(() => heading.current?.focus(), [chunk]);
  // Anybody can write a link to this page. Only checked values of its address become part of a request.
  const [only, from, to] = [chunk, query.from, query.to].map((text) => (/^\d+$/.test(text) ? Number(text) : null));
  const peer = /^[0-9a-f]{64}$/.test(query.peer) ? query.peer : null;
  const filter = { from, to, peer, state: Object.hasOwn(TONES, query.state) ? query.state : "" };
  const title = only == null ? listTitle(filter) : `Chunk ${number(only)}`;
  return html`<${Dialog} label=${title} kind="drawer" onClose=${close}>
    <div class="card-head"><h2 ref=${heading} tabindex="-1">${title}</h2><button onClick=${close}>Close</button></div>
    ${only == null ? html`<${ChunkList} job=${job} filter=${filter} />` : html`<${Story} job=${job} chunk=${only} />`}
  <//>`;
}

function listTitle({ from, to, peer }) {
  if (from != null && to != null) return `Chunks ${number(from)} to ${number(to - 1)}`;
  return peer ? `Chunks of machine ${short(peer)}` : "Chunks";
}

function ChunkState({ chunk }) {
  return html`<${Badge} tone=${TONES[chunk.state]}>${chunk.state}<//>`;
}

function ChunkList({ job, filter }) {
  const { to, peer, state } = filter;
  const link = chunksLink(job, filter);
  // The API pages only forwards, so the list remembers where its earlier pages begin.
  const [starts, setStarts] = useState([]);
  useLayoutEffect(() => setStarts([]), [link]);
  const from = starts.at(-1) ?? filter.from ?? job.first_chunk;
  const query = new URLSearchParams({ from, limit: PAGE, ...(state && { state }), ...(peer && { peer }) });
  const resource = useResource(`/jobs/${job.job}/chunks?${query}`, { everyMs: job.state === "running" && REFRESH_MS });
  const selected = (chunk) => chunk != null && (to == null || chunk < to);
  const rows = resource.data?.chunks.filter(({ chunk }) => selected(chunk));
  const next = resource.data?.next;
  const columns = [
    ["Chunk", ({ chunk }) => html`<a href=${chunkLink(job, chunk)}>Chunk ${number(chunk)}</a>`],
    ["State", (chunk) => html`<${ChunkState} chunk=${chunk} />`, "left corner"],
    ["Input", ({ input }) => input ?? NONE, "left text"],
    ["Machine", (chunk) => (chunk.peer ? machineName(chunk) : NONE), "left text"],
    ["CPU time", ({ cpu_seconds }) => (cpu_seconds == null ? NONE : runningTime(cpu_seconds))],
  ];
  const choose = (state) => location.replace(chunksLink(job, { ...filter, state }));
  return html`<div class="apart">
      <${Choice} label="State of the chunks" choices=${FILTERS} value=${state} onChange=${choose} />
      <div class="buttons">
        <button aria-disabled=${!starts.length} onClick=${() => setStarts(starts.slice(0, -1))}>Previous</button>
        <button aria-disabled=${!selected(next)} onClick=${() => selected(next) && setStarts([...starts, next])}>Next</button>
      </div>
    </div>
    ${!rows ? html`<${Pending} resource=${resource} />`
      : rows.length ? html`<${Table} label="Chunks" columns=${columns} rows=${rows} rowKey=${({ chunk }) => chunk} />`
      : html`<p class="soft">There are no such chunks.</p>`}`;
}

function Story({ job, chunk }) {
  const path = `/jobs/${job.job}/chunks/${chunk}`;
  const [finished, setFinished] = useState(null);
  const resource = useResource(path, { everyMs: job.state === "running" && finished !== path && REFRESH_MS });
  const story = resource.data;
  useEffect(() => {
    if (story && story.state !== "unfinished") setFinished(path);
  }, [story]);
  if (!story) return html`<${Pending} resource=${resource} />`;
  const rows = [
    ["State", html`<${ChunkState} chunk=${story} />`],
    ["Input", story.input != null && html`<code>${story.input}</code>`],
    ["Machine", story.peer && machineName(story)],
    ["CPU time", story.cpu_seconds != null && runningTime(story.cpu_seconds)],
    ["Output", story.bytes != null && size(story.bytes)],
  ];
  // For a finished chunk, the finding "done" only repeats the state and the standard error.
  const findings = story.findings.filter(({ cause }) => cause !== "done");
  const file = ({ path: name, bytes }) => html`<li>
    <${Download} path="${path}/output?file=${encodeURIComponent(name)}" name=${name.split("/").at(-1)}>${name}<//>
    <small> ${size(bytes)}</small>
  </li>`;
  return html`<${Facts} rows=${rows} />
    ${findings.length > 0 && html`<h3>What happened</h3><${Findings} key=${path} findings=${findings} />`}
    ${story.stderr && html`<h3>Standard error</h3><${Printed} label="Standard error" text=${story.stderr} />`}
    ${story.logs.map((log) => html`<${Log} log=${log} />`)}
    ${story.state === "done" && html`<${Output} key=${path} path="${path}/output" />`}
    ${story.files.length > 0 && html`<h3>${count(story.files.length, "file")}</h3><ul>${story.files.map(file)}</ul>`}`;
}

/** End of one stream of a chunk that is running or has failed. */
function Log({ log }) {
  const label = `Log of ${log.stream} on ${machineName(log)} (${log.state})`;
  return html`<h3>${label}</h3><${Printed} label=${label} text=${log.text} />`;
}

/** Returns the start of an output as `{ text, note }`. An output that is not text appears as hexadecimal numbers. */
function preview(bytes) {
  try {
    // With `stream`, a character that the limit has cut in two is no error.
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: true });
    const note = bytes.length === PREVIEW_BYTES ? `These are the first ${size(PREVIEW_BYTES)}.` : "";
    if (!text.includes("\0")) return { text, note };
  } catch {
    // The output is not UTF-8.
  }
  const digits = Array.from(bytes.subarray(0, HEX_BYTES), (byte) => byte.toString(16).padStart(2, "0"));
  return { text: digits.join(" "), note: "The output is not text. These are its first bytes." };
}

function Output({ path }) {
  const [resource, setResource] = useState({});
  useEffect(() => {
    const stop = new AbortController();
    request("GET", path, { signal: stop.signal }).then((response) => firstBytes(response, PREVIEW_BYTES)).then(
      (bytes) => setResource({ data: preview(bytes) }),
      (failure) => stop.signal.aborted || setResource({ failure }),
    );
    return () => stop.abort();
  }, []);
  const { data } = resource;
  return html`<h3>Output</h3>
    ${!data ? html`<${Pending} resource=${resource} />`
      : !data.text ? html`<p class="soft">The program has printed nothing.</p>`
      : html`<${Printed} label="Output" text=${data.text} />
        <p class="soft">${data.note} <${Download} path=${path}>Download the chunk's output<//></p>`}`;
}
