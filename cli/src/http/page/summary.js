// Trust, cost and worth of a job in plain sentences. A sentence is left out if the node lacks the numbers for it.

import { capitalized, count, number, percent, rounded, runningTime, size } from "./format.js";
import { Card } from "./parts.js";
import { html } from "./vendor/htm-preact.js";

const RULES = {
  own: "This job accepts the results of all machines without checks.",
  audit: "Some results of other people's machines are computed again, as a check.",
  quorum: "Each result of other people's machines is computed again, as a check.",
};

const sum = (peers, field) => peers.reduce((total, peer) => total + peer[field], 0);

function trust({ trust, copies, checks, bound, peers }) {
  const alone = sum(peers, "sealed") > 0 && peers.every((peer) => peer.here || peer.sealed === 0);
  const hasTabs = peers.some((peer) => peer.tab && peer.sealed > 0);
  const liars = checks.wrong_peers;
  const right = checks.checked === 1 ? "the result was right" : "all results were right";
  const outcome = liars ? `${count(liars, "machine")} returned wrong results` : right;
  // The findings come first, and the rules behind them last.
  return [
    bound?.doubted > 0 && `The output may be wrong: ${count(bound.doubted, "result")} came from a machine that was caught later.`,
    (liars > 0 || (checks.checked > 0 && !bound?.own_runs)) && `${count(checks.checked, "check")} ran, and ${outcome}.`,
    bound && `${capitalized(bound.sentence)}.`,
    copies > 1 ? `A result counts only if ${number(copies)} machines agree on it.` : RULES[trust],
    alone && "All results so far come from this machine.",
    hasTabs && "This machine checks a sample of the volunteers' results.",
    checks.checked === 0 && !alone && !hasTabs && trust !== "own" && "essaim has counted no checks; it never checks your own machines.",
    checks.again > 0 && `${count(checks.again, "chunk")} ran again because of doubts.`,
    checks.held > 0 && `Checks are pending for ${count(checks.held, "result")}.`,
  ];
}

function cost({ cpu_seconds, bytes_in, bytes_out, peers }) {
  const here = sum(peers.filter((peer) => peer.here), "cpu_seconds");
  const helped = peers.some((peer) => !peer.here && peer.sealed > 0);
  const share = here > 0 && helped ? `, ${runningTime(here)} of it on this machine` : "";
  return [
    cpu_seconds > 0 ? `The finished chunks used ${runningTime(cpu_seconds)} of CPU time${share}.` : "No CPU time is recorded.",
    bytes_in + bytes_out > 0 && `This machine sent ${size(bytes_out)} and received ${size(bytes_in)} of messages.`,
  ];
}

function worth({ cpu_seconds, seconds, peers, bottleneck }) {
  const [all, others] = [peers, peers.filter((peer) => !peer.here)].map((some) => sum(some, "sealed"));
  // Cores differ, so their number is no speed-up.
  const cores = cpu_seconds / seconds;
  const busy = cores >= 1.1
    ? `${rounded(Number(cores.toFixed(1)))} cores`
    : `${cores < 0.9 ? "less than" : "about"} one core`;
  const sentences = [
    seconds > 0 && cores > 0
      && `${runningTime(cpu_seconds)} of work took ${runningTime(seconds)}. On average, it kept ${busy} busy.`,
    all > 0 && (others ? `Other machines ran ${percent(others, all)} of the finished chunks.` : "No other machine has helped."),
    bottleneck && `${capitalized(bottleneck)}.`,
  ];
  return sentences.some(Boolean) ? sentences : ["No chunk is finished, so there is nothing to compare."];
}

export function Summary({ activity }) {
  const card = (title, sentences) => html`<${Card} title=${title}><p>${sentences(activity).filter(Boolean).join(" ")}</p><//>`;
  return html`<div class="columns thirds">${card("Trust", trust)}${card("Cost", cost)}${card("Worth", worth)}</div>`;
}
