// The view of one job: its figures, its buttons, and the cards that other modules draw.

import { Charts } from "./charts.js";
import { ChunkDrawer } from "./chunks.js";
import { warnings } from "./draft.js";
import { Findings } from "./findings.js";
import { count, date, number, percent, rounded, short } from "./format.js";
import { Gantt } from "./gantt.js";
import { useCommand, useResource, useUnchanged } from "./hooks.js";
import { JobState, timeLeft, timeTaken } from "./jobs.js";
import { ChunkMap } from "./map.js";
import { Card, Confirm, Download, Empty, Pending, Problem, Prose, Tile, Title } from "./parts.js";
import { Result } from "./result.js";
import { chunksLink, go } from "./route.js";
import { Summary } from "./summary.js";
import { html, useMemo, useState } from "./vendor/htm-preact.js";

/** Time between two requests for the map of a running job, and for its activity. benches/page imitates both. */
const REFRESH_MS = { map: 1000, activity: 2000 };
/** Time without a finished chunk after which the page asks the node for the reason. */
const STALLED_MS = 10_000;
/** HTTP status for a job whose files are gone. */
const GONE = 410;

/** View of a job. `path` and `query` are the rest of the route, which may select chunks. */
export function JobView({ node, job, path, query }) {
  const running = job.state === "running";
  // Chunks start without an event, so a running job is polled. Any other job is fetched when it changes.
  const refresh = (everyMs) => (running ? { everyMs } : { version: `${job.state} ${job.sealed} ${job.stored}` });
  const map = useResource(`/jobs/${job.job}/map`, refresh(REFRESH_MS.map));
  const activity = useResource(`/jobs/${job.job}/activity`, refresh(REFRESH_MS.activity));
  const command = useCommand();
  const gone = map.failure?.status === GONE;
  const about = `Job ${short(job.job)} · started ${date(job.created_ms)}`;
  const badge = html`<span role="status"><${JobState} job=${job} /></span>`;
  const history = useMemo(() => activity.data && html`<${History} job=${job} activity=${activity.data} />`, [activity.data]);
  // With its key, the card keeps its picture when it moves to the top.
  const result = map.data && html`<${Result} key="result" job=${job} />`;
  return html`<${Title} text=${job.name} about=${about} badge=${badge}>
      <${Buttons} node=${node} job=${job} activity=${activity.data} send=${command.send} />
    <//>
    <${Problem} failure=${command.failure} />
    ${warnings.use()[job.job]?.map((text) => html`<p class="note" role="status"><${Prose} text=${text} /></p>`)}
    ${job.state === "done" && result}
    <${Figures} job=${job} map=${map.data} activity=${activity.data} gone=${gone} />
    ${job.state === "detached" && html`<p class="note">
      This machine has left the job. Other machines continue it if they can. Attach the job to collect results or cancel it.
    </p>`}
    ${gone ? html`<${Gone} />` : html`<${ChunkMap} job=${job} resource=${map} />`}
    <${Diagnosis} job=${job} />
    ${job.state !== "done" && result}
    ${!gone && (history ?? html`<${Card} title="Machines"><${Pending} resource=${activity} /><//>`)}
    ${path[0] === "chunks" && html`<${ChunkDrawer} job=${job} chunk=${path[1]} query=${query} />`}`;
}

function Buttons({ node, job, activity, send }) {
  const path = `/jobs/${job.job}`;
  const running = job.state === "running";
  const complete = job.state === "done" && !job.failed;
  // The download of a running job would occupy one of the browser's six connections until the job ends.
  const hasOutput = activity?.reduces ? complete && activity.has_program : complete || job.sealed > job.failed;
  const download = activity && !running && hasOutput;
  const removable = !running && job.state !== "detached" && job.stored && node.accepts_jobs;
  const remove = async () => (await send("DELETE", path)) && go("#/jobs");
  return html`
    ${download && html`<${Download} kind="button ${complete ? "primary" : ""}"
      path="${path}/output${complete ? "" : "?partial=true"}">Download ${complete ? "output" : "partial output"}<//>`}
    ${running && html`<button onClick=${() => send("POST", `${path}/detach`)}
      title="Leave the job to the other machines">Detach</button>`}
    ${running && html`<${Confirm} label="Cancel job" question="Cancel this job?" yes="Cancel the job" no="Keep it running"
      onConfirm=${() => send("POST", `${path}/cancel`)}>All machines stop working on it. You cannot continue it later.<//>`}
    ${job.state === "detached" && node.accepts_jobs && html`<button class="primary"
      onClick=${() => send("POST", `${path}/attach`)}>Attach</button>`}
    ${removable && html`<${Confirm} label="Remove" question="Remove this job?"
      yes="Remove the job" no="Keep it" onConfirm=${remove}>
      The job's files are deleted from this machine. The result cache may keep a copy of its outputs.
    <//>`}`;
}

function Figures({ job, map, activity, gone }) {
  const running = job.state === "running";
  const peers = activity?.peers ?? [];
  const cores = activity?.samples.at(-1)?.cores;
  const helpers = peers.filter((peer) => peer.sealed > 0).length;
  const done = job.sealed - job.failed;
  // A chunk whose failure has ended the job has no final result, so only the map counts it.
  const fatal = job.state === "failed" ? (map?.cells ?? []).reduce((sum, cell) => sum + (cell.failed ?? 0), 0) : 0;
  const failed = job.failed + fatal;
  const details = gone ? "in all" : html`<a href=${chunksLink(job, { state: "failed" })}>Show failed chunks</a>`;
  return html`<div class="tiles">
    <${Tile} value=${number(done)} label="${done === 1 ? "chunk" : "chunks"} done">
      of ${number(job.chunks)} · ${percent(done, job.chunks)}
    <//>
    ${running && html`<${Tile} value=${rounded(job.rate)} label="chunks per second">
      ${count(job.machines, "machine")}${cores ? `, ${count(cores, "core")}` : ""}
    <//>`}
    ${running && html`<${Tile} value=${timeLeft(job)} label="time left">
      ${job.eta_seconds == null ? "no estimate yet" : "at the current rate"}
    <//>`}
    ${!running && helpers > 0 && html`<${Tile} value=${number(helpers)} label=${helpers === 1 ? "machine" : "machines"}>
      with finished chunks
    <//>`}
    ${job.ended_ms != null && html`<${Tile} value=${timeTaken(job)} label="from start to end">ended ${date(job.ended_ms)}<//>`}
    ${(failed > 0 || job.state !== "failed") && html`<${Tile} label="${failed === 1 ? "chunk" : "chunks"} failed"
      value=${html`<span class=${failed ? "alarm" : ""}>${number(failed)}</span>`}>
      ${failed ? details : running ? "so far" : "in all"}
    <//>`}
  </div>`;
}

/** Card with the node's explanation of a job. An explanation is costly, so it is fetched only if there is a reason. */
function Diagnosis({ job }) {
  const [requests, setRequests] = useState(0);
  const stalled = useUnchanged(job.sealed, STALLED_MS) && job.state === "running";
  const wanted = requests > 0 || stalled || job.failed > 0 || job.state === "failed";
  const version = `${job.state} ${job.failed > 0} ${stalled} ${requests}`;
  const resource = useResource(wanted ? `/jobs/${job.job}/explain` : null, { version });
  if (!wanted) return null;
  const again = job.state === "running" && html`<button onClick=${() => setRequests(requests + 1)}>Check again</button>`;
  return html`<${Card} title="Diagnosis" tools=${again}>
    ${!resource.data ? html`<${Pending} resource=${resource} />`
      : resource.data.length ? html`<${Findings} job=${job} findings=${resource.data} />`
      : html`<p class="soft">essaim has found no problem. The chunks may just need more time.</p>`}
  <//>`;
}

function History({ job, activity }) {
  // The samples of a job's start and end alone show no course of events.
  const samples = activity.samples.length > 2 ? activity.samples : [];
  return html`<${Gantt} job=${job} peers=${activity.peers} samples=${samples} />
    ${samples.length > 0 && html`<${Charts} samples=${samples} />`}
    <${Summary} activity=${activity} />`;
}

function Gone() {
  return html`<${Empty} title="The files of this job are gone">
    <p>essaim remembers how the job has ended, but not its chunks or their outputs.</p>
  <//>`;
}
