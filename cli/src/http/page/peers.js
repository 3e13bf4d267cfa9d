// The view of the other machines in the swarm.

import { Browsers } from "./browsers.js";
import { capitalized, count, machineName, number, runningTime, short, size } from "./format.js";
import { useResource } from "./hooks.js";
import { Badge, Empty, Pending, Prose, Table, Title } from "./parts.js";
import { html } from "./vendor/htm-preact.js";

/** Time between two requests for the peers. The node asks each peer, which can take seconds. */
const REFRESH_MS = 10_000;

function credibility(peer) {
  const tone = peer.credibility === "banned" ? "bad" : peer.mine || peer.trusted ? "good" : "plain";
  return html`<${Badge} tone=${tone}>${peer.credibility}<//><small><${Prose} text=${capitalized(peer.why)} /></small>`;
}

const COLUMNS = [
  ["Machine", (peer) => html`${machineName(peer)}<small>${short(peer.peer)} · essaim ${peer.version}</small>`],
  ["Cores lent", (peer) => html`${number(peer.cores)}<small>${number(peer.cores_spare)} free</small>`],
  ["Memory", (peer) => size(peer.memory_bytes)],
  ["Round trip", (peer) => html`${runningTime(peer.rtt_ms / 1000)}<small>${peer.route}</small>`],
  ["Credibility", credibility, "left wide text"],
];

export function PeersView({ node }) {
  const resource = useResource("/peers", { everyMs: REFRESH_MS });
  const peers = resource.data && [...resource.data].sort((a, b) => machineName(a).localeCompare(machineName(b)));
  const cores = peers?.reduce((sum, peer) => sum + peer.cores, 0);
  const swarm = node.private ? "your private swarm" : `the public swarm “${node.swarm}”`;
  const about = peers?.length ? `${count(cores, "core")} on ${count(peers.length, "other machine")}` : "Other machines";
  return html`<${Title} text="Swarm" about=${node.swarm ? `${about} in ${swarm}` : "This machine is in no swarm"} />
    ${!peers ? html`<div class="card"><${Pending} resource=${resource} /></div>`
      : peers.length === 0 ? html`<${NoPeers} node=${node} />`
      : html`<div class="card flush">
        <${Table} label="Machines" columns=${COLUMNS} rows=${peers} rowKey=${(peer) => peer.peer} />
      </div>`}
    <${Browsers} />`;
}

function NoPeers({ node }) {
  return html`<${Empty} title="No other machine lends its cores">
    <p>Your jobs run on this machine alone. To add a machine, run <code>essaim join</code> on it, in the same swarm.</p>
    <p>Machines on the same network find each other after <code>essaim pair</code>, or if both start with <code>--public</code>.</p>
    ${node.address && html`<p>On other networks, add <code>--peer ${node.address}</code>.</p>`}
  <//>`;
}
