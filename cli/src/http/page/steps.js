// The view of the steps of `essaim exec`: a time line for each machine, and a list of the latest runs.

import { capitalized, count, number, runningTime, size } from "./format.js";
import { useResource } from "./hooks.js";
import { Badge, Card, Empty, Pending, Table, Title } from "./parts.js";
import { html } from "./vendor/htm-preact.js";

/**
 * @typedef {{ name: string, machine: string, placed: number, started: ?number, ran: ?number, ended: ?number,
 *   has_failed: boolean, bytes_in: number, bytes_out: number }} Run
 * @typedef {{ now: number, waiting: number, ended: number, bytes_in: number, bytes_out: number, limit: string,
 *   runs: Run[] }} Timeline
 */

const REFRESH_MS = 1000;
/** Number of the runs in the list. */
const LISTED = 50;
/** Share of a time line from which a bar shows its name. */
const NAMED = 0.05;

/**
 * Returns the times between which a run fetches its inputs, computes, and sends its output.
 * @param {Run} run
 * @param {number} now
 */
function times({ placed, started, ran, ended, bytes_in }, now) {
  const end = ended ?? now;
  return [placed, started ?? (bytes_in ? (ran ?? end) : placed), ran ?? end, end];
}

/**
 * Puts the runs of a machine into as few rows as let none overlap.
 * @param {Run[]} runs
 */
function rowsOf(runs) {
  /** @type {Run[][]} */
  const rows = [];
  for (const run of [...runs].sort((one, other) => one.placed - other.placed)) {
    const free = rows.find((row) => (row.at(-1)?.ended ?? Infinity) <= run.placed);
    if (free) free.push(run);
    else rows.push([run]);
  }
  return rows;
}

/** @param {{ timeline: Timeline }} properties */
function Machines({ timeline: { runs, now } }) {
  const first = Math.min(...runs.map((run) => run.placed));
  const span = Math.max(...runs.map((run) => run.ended ?? now)) - first || 1;
  const bar = (/** @type {Run} */ run) => {
    const [placed, started, ran, ended] = times(run, now);
    const style = { left: `${(100 * (placed - first)) / span}%`, width: `${(100 * (ended - placed)) / span}%` };
    const share = (/** @type {number} */ seconds) => ({ flexGrow: seconds / (ended - placed || 1) });
    return html`<div class="step ${run.has_failed ? "failed" : ""}" style=${style} title=${run.name}>
      <i style=${share(started - placed)} /><b style=${share(ran - started)}>${ran - started > NAMED * span && run.name}</b>
      <i style=${share(ended - ran)} />
    </div>`;
  };
  const machine = (/** @type {string} */ name) => html`<li key=${name}>
    <div class="machine"><b>${name}</b></div>
    <div>${rowsOf(runs.filter((run) => run.machine === name)).map((row) => html`<div class="lane">${row.map(bar)}</div>`)}</div>
  </li>`;
  const ticks = [0, 0.25, 0.5, 0.75, 1].map((part) => html`<span>${part ? runningTime(span * part) : "0 s"}</span>`);
  return html`<${Card} title="Machines" tools=${html`<small>In the pale parts of a bar, files are on their way.</small>`}>
    <ul class="gantt">${[...new Set(runs.map((run) => run.machine))].sort().map(machine)}</ul>
    <div class="ticks" aria-hidden="true">${ticks}</div>
  <//>`;
}

/** @param {Run} run */
function state({ ended, has_failed }) {
  const [tone, text] = ended === null ? ["busy", "running"] : has_failed ? ["bad", "failed"] : ["good", "done"];
  return html`<${Badge} tone=${tone}>${text}<//>`;
}

/** @param {{ timeline: Timeline }} properties */
function Runs({ timeline: { runs, now } }) {
  /** @type {[string, (run: Run) => unknown, string?][]} */
  const columns = [
    ["Step", (run) => run.name],
    ["State", state, "left corner"],
    ["Machine", (run) => run.machine, "left"],
    ["Time", (run) => runningTime((run.ended ?? now) - run.placed)],
    ["Fetched", (run) => size(run.bytes_in)],
    ["Returned", (run) => size(run.bytes_out)],
  ];
  return html`<div class="card flush">
    <${Table} label="Latest steps" columns=${columns} rows=${runs.slice(-LISTED).reverse()} />
  </div>`;
}

export function StepsView() {
  const resource = useResource("/steps", { everyMs: REFRESH_MS });
  /** @type {Timeline | undefined} */
  const timeline = resource.data;
  if (!timeline) return html`<${Title} text="Steps" /><div class="card"><${Pending} resource=${resource} /></div>`;
  const { ended, waiting, bytes_in, bytes_out, limit, runs } = timeline;
  const about = `${count(ended, "step")} ended, ${number(waiting)} waiting · ${size(bytes_in + bytes_out)} moved`;
  return html`<${Title} text="Steps" about=${about} />
    ${limit && html`<div class="card"><p>${capitalized(`limited by ${limit}.`)}</p></div>`}
    ${runs.length > 0 ? html`<${Machines} timeline=${timeline} /><${Runs} timeline=${timeline} />`
      : html`<${Empty} title="No step has run yet">
        <p><code>essaim exec</code> runs one command of a Makefile, a Snakefile or a script on the best machine.</p>
      <//>`}`;
}
