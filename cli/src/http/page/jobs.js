// The list of the node's own jobs.

import { NONE, count, date, duration, number, percent, rounded, runningTime, short } from "./format.js";
import { Badge, Bar, Empty, Table, Title } from "./parts.js";
import { jobLink } from "./route.js";
import { html, useState } from "./vendor/htm-preact.js";

/** Number of jobs that the list shows at first, and adds on request. */
const PAGE = 50;
const TONES = { running: "busy", detached: "warn", done: "good", failed: "bad", cancelled: "plain" };

/** Badge with the state of a job. */
export function JobState({ job }) {
  if (job.state === "done" && job.failed) return html`<${Badge} tone="warn">done with failures<//>`;
  return html`<${Badge} tone=${TONES[job.state]}>${job.state}<//>`;
}

/** Formats the estimated time until a running job ends. */
export function timeLeft(job) {
  return job.eta_seconds == null ? NONE : duration(Math.ceil(job.eta_seconds));
}

/** Formats the time from the start of a job to its end. */
export function timeTaken(job) {
  return job.ended_ms > job.created_ms ? runningTime((job.ended_ms - job.created_ms) / 1000) : NONE;
}

function time(job) {
  if (job.state !== "running") return timeTaken(job);
  return job.eta_seconds == null ? NONE : `${timeLeft(job)} left`;
}

function progress(job) {
  const failed = job.failed ? `, ${number(job.failed)} failed` : "";
  return html`<${Bar} label="Progress of ${job.name}" value=${job.sealed} failed=${job.failed} max=${job.chunks} />
    <small class="apart">
      <span>${number(job.sealed - job.failed)} of ${count(job.chunks, "chunk")}${failed}</span>
      <span>${percent(job.sealed, job.chunks)}</span>
    </small>`;
}

const COLUMNS = [
  ["Job", (job) => html`<a href=${jobLink(job)}>${job.name}</a><small>${short(job.job)} · ${date(job.created_ms)}</small>`],
  ["State", (job) => html`<${JobState} job=${job} />`, "left corner"],
  ["Progress", progress, "left wide"],
  ["Chunks/s", (job) => (job.state === "running" ? rounded(job.rate) : NONE)],
  ["Machines", (job) => (job.state === "running" ? number(job.machines) : NONE)],
  ["Time", time],
];

export function JobsView({ node, jobs }) {
  const [shown, setShown] = useState(PAGE);
  const running = jobs.filter((job) => job.state === "running");
  const rows = [...running, ...jobs.filter((job) => job.state !== "running")].slice(0, shown);
  const about = jobs.length > 0 && `${count(jobs.length, "job")} of yours, ${running.length || "none"} running`;
  return html`<${Title} text="Jobs" about=${about}>
      ${node.accepts_jobs && jobs.length > 0 && html`<a class="button primary" href="#/new">New job</a>`}
    <//>
    ${jobs.length === 0 ? html`<${NoJobs} node=${node} />` : html`<div class="card flush">
      <${Table} label="Jobs" columns=${COLUMNS} rows=${rows} rowKey=${(job) => job.job} />
    </div>`}
    ${jobs.length > shown && html`<button onClick=${() => setShown(shown + PAGE)}>Show older jobs</button>`}`;
}

function NoJobs({ node }) {
  const helps = node.terms.lends && (node.jobs.length > 0 || node.chunks_run > 0);
  return html`<${Empty} title=${helps ? "No jobs of your own" : "No jobs yet"}>
    ${node.terms.lends && html`<p>This machine works on ${count(node.jobs.length, "job")} of other people now.
      ${" "}<a href="#/machine">See what it has done.</a></p>`}
    <p>A job runs one program on many chunks of an input, on all machines of your swarm.</p>
    ${node.accepts_jobs && html`<p>Drop a <code>.wasm</code> or <code>.py</code> file on this page to start one.</p>
      <a class="button primary" href="#/new">Start a job</a>`}
  <//>`;
}
