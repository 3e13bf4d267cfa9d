// Entry point of the page: the frame around all views, and the screens for a missing token or connection.

import { offerToken } from "./api.js";
import { acceptDrops } from "./draft.js";
import { count } from "./format.js";
import { JobView } from "./job.js";
import { JobsView } from "./jobs.js";
import { connect, live } from "./live.js";
import { MachineView } from "./machine.js";
import { Badge, Empty, Logo, Title } from "./parts.js";
import { PeersView } from "./peers.js";
import { ProjectorView } from "./projector.js";
import { route, start } from "./route.js";
import { StepsView } from "./steps.js";
import { SubmitView } from "./submit.js";
import { html, render } from "./vendor/htm-preact.js";

const TABS = [["jobs", "Jobs"], ["new", "New job"], ["steps", "Steps"], ["peers", "Swarm"], ["projector", "Projector"], ["machine", "This machine"]];

function App() {
  const { connection, node, jobs } = live.use();
  const { path, query } = route.use();
  return html`<header>
      <div class="frame">
        <a class="brand" href="#/jobs"><${Logo} />essaim</a>
        ${node && html`<${Tabs} node=${node} current=${path[0] ?? "jobs"} />`}
        <${Connection} connection=${connection} node=${node} />
      </div>
    </header>
    <main class="frame">
      ${connection === "lost" && html`<${Lost} node=${node} />`}
      ${node ? view(path, query, node, jobs) : html`<${Door} connection=${connection} />`}
    </main>
    ${node && html`<footer class="frame">
      essaim ${node.version} · <a href="/api/openapi.json">HTTP API</a>
    </footer>`}`;
}

function view([section = "jobs", id, ...rest], query, node, jobs) {
  if (section === "peers") return html`<${PeersView} node=${node} />`;
  if (section === "projector") return html`<${ProjectorView} jobs=${jobs} />`;
  if (section === "steps") return html`<${StepsView} />`;
  if (section === "machine") return html`<${MachineView} node=${node} />`;
  if (section === "new") return html`<${SubmitView} node=${node} />`;
  if (section === "jobs" && !id) return html`<${JobsView} node=${node} jobs=${jobs} />`;
  const job = section === "jobs" && jobs.find((job) => job.job.startsWith(id));
  if (job) return html`<${JobView} key=${job.job} node=${node} job=${job} path=${rest} query=${query} />`;
  return html`<${NotFound} />`;
}

function Tabs({ node, current }) {
  const tabs = TABS.filter(([name]) => name !== "new" || node.accepts_jobs);
  return html`<nav aria-label="Views">
    ${tabs.map(([name, label]) => html`<a href="#/${name}" aria-current=${name === current ? "page" : null}>${label}</a>`)}
  </nav>`;
}

function Connection({ connection, node }) {
  if (connection === "lost") return html`<${Badge} tone="bad">disconnected<//>`;
  if (!node) return null;
  const peers = count(node.connected, "other machine");
  return html`<${Badge} tone=${node.paused ? "warn" : "good"}>${node.paused ? "paused" : "online"} · ${peers}<//>`;
}

function Lost({ node }) {
  return html`<div class="problem" role="alert">
    <p><b>essaim does not answer. </b>${node && "The figures below are the last ones that it has sent."}</p>
    <p class="hint">The page retries. If essaim has ended, run <code>essaim serve</code> and <code>essaim open</code>.</p>
  </div>`;
}

/** Screen before the first state of the node has arrived. It asks for a token if the page has no valid one. */
function Door({ connection }) {
  if (!connection.endsWith("token")) return html`<${Title} key="connecting" text="Connecting…" />`;
  const unlock = (event) => {
    event.preventDefault();
    offerToken(event.target.elements.token.value.trim().match(/\w*$/)[0]).then(connect);
  };
  const wrong = connection === "wrong-token";
  return html`<${Title} key="locked" text="This page is locked" />
    <${Empty} title=${wrong ? "The token is wrong, or too old" : "The address has no token"}>
      <p>A secret token keeps other people and web sites away from your jobs. essaim creates a new one at each start.</p>
      <p>Run <code>essaim open</code> in a terminal, or paste the address that <code>essaim serve</code> has printed.</p>
      <form class="unlock" onSubmit=${unlock}>
        <input name="token" type="password" aria-label="Address or token" placeholder="Address or token" required />
        <button class="primary">Unlock</button>
      </form>
    <//>`;
}

function NotFound() {
  return html`<${Title} text="Not found" />
    <${Empty} title="This address names no job on this machine">
      <p>The job may have been removed, or it may belong to another home.</p>
      <a class="button" href="#/jobs">Show all jobs</a>
    <//>`;
}

start();
acceptDrops();
render(html`<${App} />`, document.getElementById("app"));
