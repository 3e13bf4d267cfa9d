// State of the node and of its jobs, which the node's event stream keeps up to date.

import { API, TOKEN_KEY, request, token } from "./api.js";
import { Store } from "./store.js";

/** Time between two attempts to reach the node. */
const RETRY_MS = 2000;
/** Interval at which the page shows new figures. Each repaint costs processor time that a job could use. */
const BEAT_MS = 1000;

/**
 * Latest state of the node. `connection` is "connecting", "open", "lost", "no-token" or "wrong-token".
 * `node` is null until the first event has arrived.
 */
export const live = new Store({ connection: "connecting", node: null, jobs: [] });

/** Controller that ends the current connection, or the current attempt to connect. */
let current = new AbortController();

/** Timer that shows the figures which have arrived since the last beat, or null if there are none. */
let beat = null;

/** Returns the time until the next multiple of `ms` on the clock. Updates that wait for it share their repaints. */
export function untilBeat(ms) {
  return ms - (Date.now() % ms);
}

/** Updates the live state. Unless the update is `urgent`, the page shows it at the next beat. */
function change(fields, urgent) {
  if (urgent) return live.update(fields);
  live.value = { ...live.value, ...fields };
  beat ??= setTimeout(() => {
    beat = null;
    live.update({});
  }, untilBeat(BEAT_MS));
}

/** Connects to the node, after closing any earlier connection. Retries until the node answers. */
export async function connect() {
  current.abort();
  const { signal } = (current = new AbortController());
  if (!token()) return live.update({ connection: "no-token", node: null, jobs: [] });
  // Browsers allow six connections per host, so a hidden tab must not occupy one.
  if (document.hidden) return;
  const retry = () => {
    live.update({ connection: "lost" });
    setTimeout(() => signal.aborted || connect(), RETRY_MS);
  };
  try {
    // An EventSource and a download link cannot send the token. They use the cookie of this response.
    await request("POST", "/session", { signal });
    if (!signal.aborted) listen(signal, retry);
  } catch (failure) {
    if (signal.aborted) return;
    if (failure.status === 401) live.update({ connection: "wrong-token", node: null, jobs: [] });
    else retry();
  }
}

function listen(signal, retry) {
  const events = new EventSource(`${API}/events`);
  const on = (name, handle) => events.addEventListener(name, (event) => handle(JSON.parse(event.data)));
  on("state", ({ node, jobs }) => live.update({ connection: "open", node, jobs }));
  on("node", (node) => change({ node }, ["paused", "leaving"].some((field) => node[field] !== live.value.node?.[field])));
  on("job", putJob);
  signal.onabort = () => events.close();
  // The browser's own retries cannot tell a stopped node from a restarted node with a new token.
  events.onerror = () => {
    events.close();
    retry();
  };
}

function putJob(job) {
  const known = live.value.jobs.find((other) => other.job === job.job);
  const jobs = [job, ...live.value.jobs.filter((other) => other.job !== job.job)];
  jobs.sort((a, b) => b.created_ms - a.created_ms || a.job.localeCompare(b.job));
  change({ jobs }, job.state !== known?.state);
}

/** Lists a job that the page has submitted, unless an event has already brought a newer state of the job. */
export function addJob(job) {
  if (!live.value.jobs.some((other) => other.job === job.job)) putJob(job);
}

document.addEventListener("visibilitychange", connect);
// `essaim open` opens a new tab, which saves the new token for all older tabs.
addEventListener("storage", (event) => event.key === TOKEN_KEY && connect());
