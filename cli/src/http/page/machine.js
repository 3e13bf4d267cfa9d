// The view of this machine: the cores that it lends, its schedule and limits, and the jobs that it works on.

import { DayChart } from "./charts.js";
import { NONE, capitalized, count, duration, number, runningTime, short, size } from "./format.js";
import { useCommand, useResource } from "./hooks.js";
import { Badge, Card, Confirm, Facts, Problem, Prose, Table, Tile, Title } from "./parts.js";
import { usePeople } from "./people.js";
import { html } from "./vendor/htm-preact.js";

/** Reasons for which the node offers fewer cores than it may. */
const REASONS = {
  paused: "You have paused this machine.",
  "on-battery": "This machine is running on battery power.",
  "outside-hours": "The time is outside the schedule.",
  others: "Other programs need the cores.",
};

const JOB_COLUMNS = [
  ["Job", (job) => job.name],
  ["Running", (job) => count(job.running, "chunk")],
  ["Assigned", (job) => count(job.held, "chunk")],
];

const WORK_COLUMNS = [["CPU time", (share) => runningTime(share.cpu_seconds)], ["Chunks", (share) => number(share.chunks)]];

const WORKER_COLUMNS = [
  ["Process", (worker) => worker.process],
  ["Share of a core", (worker) => (worker.cpu_percent == null ? NONE : `${worker.cpu_percent}\u00a0%`)],
  ["Memory", (worker) => size(worker.memory_bytes)],
];

function State({ node }) {
  if (node.leaving) return html`<${Badge} tone="warn">finishing<//>`;
  if (node.paused) return html`<${Badge} tone="warn">paused<//>`;
  if (!node.terms.lends) return html`<${Badge} tone="plain">own jobs only<//>`;
  return node.lent ? html`<${Badge} tone="good">lending<//>` : html`<${Badge} tone="warn">waiting<//>`;
}

export function MachineView({ node }) {
  const { send, failure } = useCommand();
  const work = useResource("/node/work", { everyMs: 2000 }).data;
  const badge = html`<span role="status"><${State} node=${node} /></span>`;
  const running = node.jobs.reduce((sum, job) => sum + job.running, 0);
  const { people, plea, card } = usePeople();
  const use = plea ? "for the author of a link" : node.terms.lends ? "for all jobs of the swarm" : "for your own jobs";
  return html`<${Title} text="This machine" about=${node.name} badge=${badge}>
      <button class=${node.paused ? "primary" : ""} onClick=${() => send("POST", node.paused ? "/node/resume" : "/node/pause")}>
        ${node.paused ? "Resume" : "Pause"}
      </button>
      ${node.accepts_jobs && !node.leaving && html`<${Confirm} label="Finish" question="Finish and stop essaim?"
        yes="Stop essaim" no="Keep it running" onConfirm=${() => send("POST", "/node/finish")}>
        essaim finishes its running chunks, and then exits. This page stops working until you start essaim again.
      <//>`}
    <//>
    <${Problem} failure=${failure} />
    <${Problem} failure=${node.trouble && { message: node.trouble, hint: "Run `essaim doctor` on this machine." }} />
    <div class="tiles">
      <${Tile} value="${number(node.lent)} of ${number(node.cpus)}" label="cores offered">${REASONS[node.why] ?? use}<//>
      <${Tile} value=${number(running)} label="chunks running">of ${count(node.jobs.length, "job")}<//>
      <${Tile} value=${number(node.chunks_run)} label="chunks run">since the start, ${number(node.chunks_failed)} failed<//>
      ${node.terms.lends && work && html`<${Tile} value=${work.cpu_seconds ? runningTime(work.cpu_seconds) : "0 s"} label="CPU time given">
        ${count(work.chunks, "chunk")} in all
      <//>`}
      <${Tile} value=${number(node.connected)} label="${node.connected === 1 ? "machine" : "machines"} connected"><a href="#/peers">Show machines</a><//>
    </div>
    ${work?.chunks > 0 && html`<${History} work=${work} people=${people} />`}
    ${card}
    <div class="columns"><${Terms} node=${node} plea=${plea} /><${Identity} node=${node} /></div>
    <${Card} title="Jobs on this machine">
      ${node.jobs.length ? html`<${Table} label="Jobs on this machine" columns=${JOB_COLUMNS} rows=${node.jobs} />`
        : html`<p class="soft">This machine is not working on any job.</p>`}
    <//>
    ${work?.workers.length > 0 && html`<${Card} title="Sandboxes">
      <${Table} label="Sandboxes" columns=${WORKER_COLUMNS} rows=${work.workers} rowKey=${(worker) => worker.process} />
    <//>`}`;
}

function History({ work, people }) {
  const table = (title, heading, name, rows) => html`<${Card} title=${title}>
    <${Table} label=${title} columns=${[[heading, name], ...WORK_COLUMNS]} rows=${rows} />
  <//>`;
  return html`<${DayChart} work=${work} />
    <div class="columns">
      ${table("Work by person", "Person", (share) => people.find(({ key }) => key === share.name)?.label ?? short(share.name), work.authors)}
      ${table("Work by program", "Program", (share) => share.name, work.programs)}
    </div>`;
}

function Terms({ node: { cpus, terms }, plea }) {
  const rows = [
    ["Works for", plea?.state === "blocked" ? "nobody: you have blocked the author of the link"
      : plea ? `${plea.person || "the author of a link"} alone` : terms.lends ? "everybody in the swarm" : "you alone"],
    ["Hours", terms.hours.length ? terms.hours.map((hours) => html`<div>${hours}</div>`) : "at any time"],
    ["Cores", `at most ${number(cpus)}${terms.only_when_idle ? ", while no other program needs them" : ""}`],
    ["Memory", `at most ${size(terms.memory_bytes)}`],
    ["On battery", terms.on_battery ? "keeps working" : "stops lending"],
    ["Priority", `nice value ${terms.nice}`],
    ["Time per chunk", terms.max_chunk_seconds == null ? "no limit" : `at most ${duration(terms.max_chunk_seconds)}`],
    ["Jobs per person", `at most ${number(terms.max_jobs_per_author)}`],
  ];
  return html`<${Card} title="Schedule and limits">
    <${Facts} rows=${rows} />
    <small>To change these, start essaim with other options. <code>essaim help join</code> lists them.</small>
  <//>`;
}

function Identity({ node }) {
  const rows = [
    ["Swarm", node.swarm ? `${node.swarm} (${node.private ? "private" : "public"})` : "none"],
    ["Reachability", html`<${Prose} text=${capitalized(node.reachable)} />`],
    ["Address", node.address && html`<code>${node.address}</code>`],
    ["Identifier", html`<code>${node.peer}</code>`],
    ["Home folder", html`<code>${node.home}</code>`],
  ];
  return html`<${Card} title="Identity"><${Facts} rows=${rows} /><//>`;
}
