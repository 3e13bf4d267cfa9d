// Requests to the node's HTTP API, and the token that authorizes them. The event stream is in live.js.

export const API = "/api/v1";
/** Key of the token in the browser's local storage, which all tabs of this address share. */
export const TOKEN_KEY = "essaim-token";

/** Token for browsers that forbid local storage. It lasts until the page is reloaded. */
let unsavedToken = null;

/** Failure that the page shows to a person. `status` is the HTTP status, or 0 if no response has arrived. */
export class Failure extends Error {
  constructor(message, hint, status = 0) {
    super(message);
    Object.assign(this, { hint, status });
  }
}

/** Returns the token of the node, or null if the page has none. */
export function token() {
  try {
    return unsavedToken ?? localStorage.getItem(TOKEN_KEY);
  } catch {
    return null;
  }
}

/**
 * Saves a token for this tab and all others. It replaces an earlier one only if the node accepts it, because any site can
 * link to the page with a wrong token.
 */
export async function offerToken(text) {
  if (token()) {
    const options = { method: "POST", headers: { Authorization: `Bearer ${text}` } };
    if (!(await fetch(`${API}/session`, options).catch(() => null))?.ok) return;
  }
  try {
    localStorage.setItem(TOKEN_KEY, text);
  } catch {
    unsavedToken = text;
  }
}

function unreachable() {
  return new Failure("essaim does not answer.", "Check that `essaim serve` is still running.");
}

/** Converts the body of an error response to a `Failure`. A proxy may have sent a body that is not JSON. */
function refusal(status, body) {
  try {
    const { message, hint } = JSON.parse(body);
    return new Failure(message, hint, status);
  } catch {
    return new Failure(`essaim has answered with the HTTP status ${status}.`, "Reload this page.", status);
  }
}

/** Sends a request, with `body` as JSON, and returns the response. Throws a `Failure` unless the request succeeds. */
export async function request(method, path, { body, signal } = {}) {
  const headers = { Authorization: `Bearer ${token()}`, ...(body && { "Content-Type": "application/json" }) };
  const options = { method, headers, signal, body: body && JSON.stringify(body), cache: "no-store" };
  const response = await fetch(API + path, options).catch((error) => {
    throw signal?.aborted ? error : unreachable();
  });
  if (!response.ok) throw refusal(response.status, await response.text());
  return response;
}

/** Reads at most `limit` bytes from the start of a response, which can be huge. */
export async function firstBytes(response, limit) {
  const reader = response.body.getReader();
  const bytes = new Uint8Array(limit);
  let length = 0;
  while (length < limit) {
    const { value, done } = await reader.read();
    if (done) return bytes.subarray(0, length);
    const part = value.subarray(0, limit - length);
    bytes.set(part, length);
    length += part.length;
  }
  await reader.cancel();
  return bytes;
}

/** Uploads a file, and returns its name and hash. `onProgress` receives the number of bytes sent so far. */
export function upload(file, onProgress, signal) {
  // `fetch` does not report the progress of an upload.
  const transfer = new XMLHttpRequest();
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    signal.onabort = () => transfer.abort();
    transfer.open("POST", `${API}/files`);
    transfer.setRequestHeader("Authorization", `Bearer ${token()}`);
    transfer.setRequestHeader("Content-Type", "application/octet-stream");
    transfer.upload.onprogress = (event) => onProgress(event.loaded);
    transfer.onabort = () => reject(signal.reason);
    transfer.onerror = () => {
      const hint = "Check that it is a readable file and not a folder, and that `essaim serve` is still running.";
      reject(new Failure(`The upload of ${file.name} has failed.`, hint));
    };
    transfer.onload = () => {
      if (transfer.status === 201) resolve({ name: file.name, hash: JSON.parse(transfer.responseText).hash });
      else reject(refusal(transfer.status, transfer.responseText));
    };
    transfer.send(file);
  });
}
