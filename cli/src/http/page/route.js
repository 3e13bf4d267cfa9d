// The view that the fragment of the address selects, such as `#/jobs/1a2b3c4d/chunks?state=failed`.

import { offerToken } from "./api.js";
import { connect } from "./live.js";
import { Store } from "./store.js";

/** Current route. `path` holds the words between the slashes, and `query` the parameters after them. */
export const route = new Store({ path: [], query: {} });

/** Opens the view with the given fragment. */
export function go(fragment) {
  location.hash = fragment;
}

/** Returns the fragment of a job's view. Twelve digits identify a job, and keep the address short. */
export function jobLink(job) {
  return `#/jobs/${job.job.slice(0, 12)}`;
}

/** Returns the fragment of a chunk's story. */
export function chunkLink(job, chunk) {
  return `${jobLink(job)}/chunks/${chunk}`;
}

/** Returns the fragment of a list of chunks. `filter` may have the fields `from`, `to` (exclusive), `state` and `peer`. */
export function chunksLink(job, filter = {}) {
  const query = new URLSearchParams(Object.entries(filter).filter(([, value]) => value != null && value !== ""));
  return `${jobLink(job)}/chunks${query.size ? `?${query}` : ""}`;
}

/** Connects with the token in the fragment, and removes it from the address bar. Returns true if there was a token. */
function takeToken() {
  const found = location.hash.match(/^#token=(\w+)/);
  if (!found) return false;
  offerToken(found[1]).then(connect);
  history.replaceState(null, "", "#/jobs");
  return true;
}

function readRoute() {
  const [path, query] = location.hash.slice(1).split("?");
  route.update({ path: path.split("/").filter(Boolean), query: Object.fromEntries(new URLSearchParams(query)) });
}

/** Reads the address, connects to the node, and follows all later changes of the address. */
export function start() {
  if (!takeToken()) connect();
  readRoute();
  addEventListener("hashchange", () => {
    takeToken();
    readRoute();
  });
}
