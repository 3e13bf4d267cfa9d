// The machines of a job, each with its figures and with a time line of its results (a Gantt chart).

import { machineLook } from "./cells.js";
import { count, duration, machineName, percent, rounded, runningTime } from "./format.js";
import { Swatch } from "./map.js";
import { Card } from "./parts.js";
import { chunksLink } from "./route.js";
import { html } from "./vendor/htm-preact.js";

/** Opacities of a bar, from the slowest to the fastest machine. */
const SHADES = [0.45, 0.65, 0.83, 1];
/** Number of periods on each side over which a rate is averaged. A single period has too few results for a steady rate. */
const NEIGHBOURS = 5;
/** Width of a time line, in the units of its SVG. */
const WIDTH = 1000;

/** Returns the periods in which the machine with the given index has delivered results, with its rate in each. */
function periods(samples, index) {
  const all = samples.slice(1).flatMap((sample, at) => {
    const earlier = samples[at];
    const rate = ((sample.by[index] ?? 0) - (earlier.by[index] ?? 0)) / (sample.seconds - earlier.seconds);
    return rate > 0 && Number.isFinite(rate) ? [{ from: earlier.seconds, to: sample.seconds, rate }] : [];
  });
  return all.map((period, at) => {
    const near = all.slice(Math.max(at - NEIGHBOURS, 0), at + NEIGHBOURS + 1);
    return { ...period, rate: near.reduce((sum, { rate }) => sum + rate, 0) / near.length };
  });
}

/** Card with the machines of a job. Without samples, it has no time lines. */
export function Gantt({ job, peers, samples }) {
  const running = job.state === "running";
  const lines = peers.map((_, index) => periods(samples, index));
  const fastest = Math.max(0, ...lines.map((line) => Math.max(0, ...line.map(({ rate }) => rate))));
  const end = samples.at(-1)?.seconds ?? 0;
  const total = peers.reduce((sum, peer) => sum + peer.sealed, 0);
  const tick = (part) => html`<span>${part && end < 20 ? runningTime(end * part) : duration(end * part)}</span>`;
  const help = end > 0 && html`<small>A bar shows when a machine has delivered results. Stronger colour means faster.</small>`;
  return html`<${Card} title="Machines" tools=${help}>
    ${peers.length === 0 && html`<p class="soft">No machine has finished a chunk${running ? " yet" : ""}.</p>`}
    <ul class="gantt">${peers.map((peer, index) => html`<li key=${peer.peer}>
      <div>
        <div class="machine">
          <${Swatch} look=${machineLook(index)} /><b>${machineName(peer)}</b>
          <small>${peer.here ? "this machine" : running && !peer.alive ? "gone" : ""}</small>
        </div>
        <small>
          <a href=${chunksLink(job, { peer: peer.peer })}>${count(peer.sealed, "chunk")}</a>${figures(peer, total, running)}
        </small>
        ${running && peer.delay && html`<small class="delay">${peer.delay}</small>`}
      </div>
      ${end > 0 && html`<${TimeLine} line=${lines[index]} colour=${machineLook(index).colour} end=${end} fastest=${fastest} />`}
    </li>`)}</ul>
    ${end > 0 && peers.length > 0 && html`<div class="ticks" aria-hidden="true">${[0, 0.25, 0.5, 0.75, 1].map(tick)}</div>`}
  <//>`;
}

function figures(peer, total, running) {
  const parts = [
    total > 0 && percent(peer.sealed, total),
    peer.cores > 0 && count(peer.cores, "core"),
    running && `${rounded(peer.rate)}/s`,
  ];
  return parts.filter(Boolean).map((part) => ` · ${part}`).join("");
}

/** Time line of one machine. All bars of one shade form a single path, which keeps the number of elements small. */
function TimeLine({ line, colour, end, fastest }) {
  const x = (seconds) => ((WIDTH * seconds) / end).toFixed(1);
  const paths = SHADES.map(() => "");
  for (const { from, to, rate } of line) {
    paths[Math.ceil(SHADES.length * (rate / fastest)) - 1] += `M${x(from)} 0H${x(to)}V1H${x(from)}z`;
  }
  const label = line.length ? `Results from ${duration(line[0].from)} to ${duration(line.at(-1).to)}` : "No results";
  return html`<svg viewBox="0 0 ${WIDTH} 1" preserveAspectRatio="none" role="img" aria-label=${label}
    style=${{ fill: `var(--${colour})` }}>
    ${paths.map((path, shade) => html`<path d=${path} fill-opacity=${SHADES[shade]} />`)}
  </svg>`;
}
