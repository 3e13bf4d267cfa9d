// The view for a projector: the link, its volunteers, and the latest job that was open to it, with its growing result.

import { Code, useInvitation } from "./browsers.js";
import { count, number, percent, rounded } from "./format.js";
import { useCommand } from "./hooks.js";
import { timeLeft, timeTaken } from "./jobs.js";
import { Bar, Empty, Problem, Tile, Title } from "./parts.js";
import { Result } from "./result.js";
import { html } from "./vendor/htm-preact.js";

/** Maximum number of the volunteers that are named. */
const NAMED = 48;
/** Sizes of the names, each with the greatest number of volunteers that it has room for. @type {[number, string][]} */
const SIZES = [[10, "few"], [24, "some"], [NAMED, "many"]];

/** @param {{ volunteers: import("./browsers.js").Volunteer[] }} properties */
function Crowd({ volunteers }) {
  const { send, failure } = useCommand();
  const known = volunteers.filter((it) => it.cores || it.chunks);
  // Each keeps its place, so that people find themselves again.
  const named = known.sort((a, b) => Math.sign(b.cores) - Math.sign(a.cores)).slice(0, NAMED).sort((a, b) => a.number - b.number);
  const most = Math.max(1, ...named.map((it) => it.chunks));
  const size = SIZES.find(([limit]) => named.length <= limit)?.[1];
  return html`<${Problem} failure=${failure} /><ul class="crowd ${size}" aria-label="Volunteers, and their accepted chunks">
    ${named.map((it) => html`<li key=${it.number} class=${it.cores ? "" : "gone"} style=${{ "--share": `${(100 * it.chunks) / most}%` }}>
      <small>#${it.number}</small>
      <button dir="auto" title="Hide or show this name"
        onClick=${() => send("POST", `/invitation/volunteers/${it.number}/${it.name ? "hide" : "show"}`)}>${it.name || "(hidden)"}</button>
      ${!it.cores && html`<small>away</small>`}<b>${number(it.chunks)}</b>
    </li>`)}
    ${known.length > NAMED && html`<li>and ${number(known.length - NAMED)} more</li>`}
  </ul>`;
}

/** @param {{ job: import("./result.js").Job }} properties */
function Speed({ job }) {
  const done = job.sealed - job.failed;
  return html`<${Tile} value=${percent(done, job.chunks)} label="of “${job.name}”">${number(done)} of ${count(job.chunks, "chunk")}<//>
    ${job.state === "running" ? html`<${Tile} value=${rounded(job.rate)} label="chunks per second">time left: ${timeLeft(job)}<//>`
      : html`<${Tile} value=${timeTaken(job)} label="from start to end">${job.state}<//>`}`;
}

/** @param {{ jobs: import("./result.js").Job[] }} properties */
export function ProjectorView({ jobs }) {
  const { data, button, failure } = useInvitation();
  if (!data?.link) {
    return html`<${Title} text="Projector" /><${Problem} failure=${failure} />
      ${data && html`<${Empty} title="Let a room compute with you">
        <p>This view shows a code to scan, who helps, and the result. Volunteers can read the programs and inputs of your jobs.</p>
        ${button}
      <//>`}`;
  }
  const { link, volunteers } = data;
  const address = link.short_url ?? link.url;
  // The room must not see the other jobs of this machine.
  const opened = data.jobs.flatMap((id) => jobs.filter((it) => it.job === id));
  const job = opened.find((it) => it.state === "running") ?? opened.at(-1);
  const present = volunteers.filter((it) => it.cores);
  return html`<div class="projector">
    <div class="call">
      <${Title} text="Help ${link.name}" about=${link.about} />
      <${Code} link=${link} />
      <p>Scan the code, or type this address. Then press Start.<b style=${{ "--letters": Math.min(address.length, 34) }}>${address}</b></p>
    </div>
    <div class="stage">
      <div class="tiles">
        <${Tile} value=${number(present.length)} label=${present.length === 1 ? "volunteer" : "volunteers"}>
          with ${count(present.reduce((sum, it) => sum + it.cores, 0), "core")}; the chunks below are of all jobs
        <//>
        ${job ? html`<${Speed} job=${job} />` : html`<${Tile} value="Ready" label="for the first job" />`}
      </div>
      ${job && html`<${Bar} label="Progress" value=${job.sealed} failed=${job.failed} max=${job.chunks} />`}
      <div class="room">${job && html`<${Result} key=${job.job} job=${job} />`}<${Crowd} volunteers=${volunteers} /></div>
    </div>
  </div>`;
}
