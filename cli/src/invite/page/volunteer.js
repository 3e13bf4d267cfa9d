// The volunteers' page: who asks and for what, the switch, the job, and what this device has contributed.

import { MEANS, keepAwake } from "./awake.js";
import { Connection } from "./connection.js";
import { Crew } from "./crew.js";
import { chunksWord, element, number, showJob, write } from "./progress.js";
import { VERSION } from "./version.js";

/** Intervals between two updates of the figures, and between two questions about the node's jobs. */
const SHOW_MS = 200;
const ASK_MS = 1000;

/** Messages for the reasons with which the node sends a tab away. @type {Record<string, string>} */
const FAREWELLS = {
  ended: "This invitation has ended. Thank you! You can close this page.",
  full: "There are enough devices at the moment. Try again later.",
  banned: "This device has returned results that differ from the right ones, and gets no more work.",
  replaced: "You have opened this page a second time, and the work goes on there.",
  misbehaved: "The connection has ended after an error. Reload this page.",
};
/** Beginning of the reason for a page with another protocol number. The version of the node follows. */
const OTHER_VERSION = "other-version ";
/** Labels and colours of the states. */
const STATES = {
  working: ["working", "good"],
  loading: ["loading the program", "busy"],
  waiting: ["waiting for work", "busy"],
  connecting: ["connecting", "warn"],
  stopped: ["not running", "plain"],
};
/** Parts of a browser's description, and their names. The first one that occurs counts. */
const BROWSERS = [["Edg", "Edge"], ["Firefox", "Firefox"], ["FxiOS", "Firefox"], ["Chrom", "Chrome"], ["CriOS", "Chrome"], ["Safari", "Safari"]];
const SYSTEMS = [["Android", "Android"], ["iPhone", "iPhone"], ["iPad", "iPad"], ["CrOS", "ChromeOS"], ["Windows", "Windows"], ["Mac", "Mac"], ["Linux", "Linux"]];

/** @param {string[][]} names */
const nameIn = (names) => names.find(([part]) => navigator.userAgent.includes(part))?.[1];

/** Returns the kind of this device. An iPad describes itself as a Mac. */
function device() {
  if (/iPhone|Mobi/.test(navigator.userAgent) && !/iPad/.test(navigator.userAgent)) return "phone";
  return /iPad|Android|Mac/.test(navigator.userAgent) && navigator.maxTouchPoints > 1 ? "tablet" : "computer";
}

/**
 * Returns what this browser has saved about the link, and if this tab was working. A browser may forbid the storage.
 * @returns {{ key?: string, name?: string, isNamed?: boolean, isUntold?: boolean, cores?: string, isOn?: boolean, given?: Crew["given"],
 *   standing?: { chunks: number, number: number } }}
 */
function recall() {
  try {
    return { ...JSON.parse(localStorage.getItem(location.pathname) ?? "{}"), isOn: sessionStorage.getItem(location.pathname) === "true" };
  } catch {
    return {};
  }
}

function remember() {
  const form = { name: element("name").value, isNamed: element("named").checked, cores: element("cores").value };
  const text = JSON.stringify({ ...form, isUntold, key, standing, given: crew.given });
  try {
    sessionStorage.setItem(location.pathname, String(Boolean(connection)));
    // A second tab in which nothing happens must not undo the counts of the one that works.
    if (text !== remembered) localStorage.setItem(location.pathname, text);
    remembered = text;
  } catch {
    // After a reload, this tab is a new volunteer.
  }
}

/** Text that this tab has saved last. */
let remembered = "";
const saved = recall();
/** Secret by which the node recognizes this browser when it connects again. */
const key = saved.key ?? crypto.getRandomValues(new Uint32Array(4)).join("-");
const crew = new Crew((reply, payload) => connection?.send(reply, payload));
/** @type {Connection | undefined} */
let connection;
let allowSleep = () => {};
/** Accepted chunks of this tab, and its number among the volunteers. */
let standing = saved.standing ?? { chunks: 0, number: 0 };
/** Reason for which the node has sent this tab away, or an empty text. */
let farewell = "";
let isReachable = true;
/** True while the node may not know the latest choice about the page of thanks. */
let isUntold = saved.isUntold ?? false;
/** Latest attempt to tell it. Each waits for the one before, so that the choices arrive in their order. */
let telling = Promise.resolve();
/** Time at which the link ends, by this device's clock. */
let endsAt = Infinity;
/** Names of the jobs that are open to the link, as one text. It is undefined before the first answer. @type {string | undefined} */
let jobs;

function start() {
  const cores = element("cores").value;
  farewell = "";
  crew.reset(Number(cores));
  const hello = { ...VERSION, key, name: element("name").value, is_named: String(element("named").checked), device: device(), cores };
  connection = new Connection(hello, {
    onOrder: (order, payload) => (order.type === "accepted" ? (standing = order) : crew.follow(order, payload)),
    onLost: () => crew.reset(),
    onEnd: stop,
  });
  allowSleep = keepAwake(document.getElementsByTagName("video")[0], () => crew.state === "working");
}

/** @param {string} reason */
function stop(reason) {
  connection?.close();
  connection = undefined;
  farewell = reason;
  if (reason) element("settings").toggleAttribute("open", true);
  allowSleep();
  show();
}

/** Connects anew with the present settings, unless the tab is stopped. */
function restart() {
  if (!connection) return;
  stop("");
  start();
}

/** Tells the node if the name may appear on the page of thanks, unless it knows. That counts also after Stop. */
function tellConsent() {
  telling = telling.then(async () => {
    if (!isUntold) return;
    const isNamed = element("named").checked;
    const address = `consent?${new URLSearchParams({ key, is_named: String(isNamed) })}`;
    const response = await fetch(address, { method: "PUT", keepalive: true, signal: AbortSignal.timeout?.(10 * ASK_MS) })
      .catch(() => undefined);
    if (response?.ok && isNamed === element("named").checked) isUntold = false;
  });
}

function problem() {
  if (typeof WebAssembly === "undefined") return "This browser cannot run WebAssembly. Try another one.";
  if (isUntold && !element("named").checked && standing.chunks > 0 && (!isReachable || farewell === "ended")) {
    const advice = farewell === "ended" ? "This invitation has ended, so tell" : "Keep this page open until it is back, or tell";
    return `The inviting machine does not know that you want no thanks by name. ${advice} the person who has invited you.`;
  }
  if (farewell.startsWith(OTHER_VERSION)) {
    const ours = `essaim ${VERSION.release} (protocol ${VERSION.protocol})`;
    return `This page is from ${ours}, but the inviting machine now runs ${farewell.slice(OTHER_VERSION.length)}. Reload this page.`;
  }
  if (farewell) return FAREWELLS[farewell] ?? FAREWELLS.misbehaved;
  if (!isReachable && !connection?.isOpen) {
    const advice = connection ? "Keep this page open" : "Press Start, and keep this page open";
    const reason = navigator.onLine ? "The inviting machine is away" : "This device is offline";
    return `${reason} at the moment. ${advice}: it goes on by itself.`;
  }
  return connection && crew.obstacle ? `This browser cannot run the present job: ${crew.obstacle}` : "";
}

function purpose() {
  if (farewell || jobs === undefined || !isReachable) return "";
  if (!connection) return `After Start, your browser computes small chunks of ${jobs || "the next jobs"}.`;
  if (!jobs) return "No job needs you at the moment. Keep this page open for the next one.";
  return element("job").hidden ? `Your browser is computing chunks of ${jobs}.` : "";
}

function show() {
  const isRunning = Boolean(connection);
  const hasHelped = standing.chunks > 0;
  const cores = element("cores").value;
  const [label, tone] = STATES[!connection ? "stopped" : connection.isOpen ? crew.state : "connecting"];
  const seconds = Math.round(crew.given.ms / 1000);
  const time = seconds < 120 ? `${seconds} s` : `${number(Math.round(seconds / 60))} min`;
  write("state", label);
  write("before", isRunning ? "You are helping " : hasHelped ? "Thank you for helping " : "");
  write("after", isRunning || hasHelped ? "" : " asks for your computing power");
  write("purpose", purpose());
  write("summary", `Settings: ${cores} ${cores === "1" ? "core" : "cores"}, as “${element("name").value}”`);
  write("chosen", `${cores} of ${element("cores").max}`);
  write("run", number(crew.given.chunks));
  write("run-label", `${chunksWord(crew.given.chunks)} computed`);
  write("accepted", number(standing.chunks));
  write("accepted-label", `${chunksWord(standing.chunks)} accepted`);
  write("others", crew.given.chunks > standing.chunks ? "the rest await a check, or were not first" : "");
  write("number", standing.number ? `as volunteer #${standing.number}` : "");
  write("time", `in ${time} of computing`);
  write("switch", connection ? "Stop" : "Start");
  write("problem", problem());
  element("state").className = `badge ${tone}`;
  element("switch").className = isRunning ? "danger" : "primary";
  element("form").className = isRunning ? "card running" : "card";
  element("work").hidden = !isRunning && !hasHelped;
  element("problem").className = farewell === "ended" || !isReachable ? "card" : "problem";
  element("problem").hidden = !problem();
  element("name").disabled = isRunning;
  element("form").style.display = ["ended", "banned"].includes(farewell) || typeof WebAssembly === "undefined" ? "none" : "";
  remember();
}

/** Asks the node who it is and what it works on, until the link has ended. */
async function ask() {
  const response = await fetch(`about?${new URLSearchParams({ key })}`, { signal: AbortSignal.timeout?.(10 * ASK_MS) })
    .catch(() => undefined);
  /** @type {{ name: string, key: string, about: string, jobs: string[], job?: import("./progress.js").Job,
   *   seconds: number } | undefined} */
  const about = response?.ok ? await response.json().catch(() => undefined) : undefined;
  isReachable = Boolean(about);
  // The picture costs data, so it waits for Start.
  showJob(element("work").hidden ? undefined : about?.job);
  if (about) {
    jobs = [...new Set(about.jobs)].map((name) => `“${name}”`).join(", ");
    endsAt = Date.now() + 1000 * about.seconds;
    connection?.retry();
    tellConsent();
    write("host", about.name || location.hostname);
    write("key", about.key);
    write("about", about.about);
  } else if (response?.status === 404 || Date.now() >= endsAt) {
    stop("ended");
  }
  if (farewell !== "ended") setTimeout(ask, ASK_MS);
}

const cores = Math.min(navigator.hardwareConcurrency || 2, 64);
element("cores").max = String(cores);
// A phone gets hot with all of its cores, and a computer needs one for its user.
element("cores").value = saved.cores ?? String(Math.max(1, device() === "computer" ? cores - 1 : Math.floor(cores / 2)));
element("name").value = saved.name ?? [nameIn(BROWSERS) ?? "Browser", nameIn(SYSTEMS)].filter(Boolean).join(" on ");
element("named").checked = saved.isNamed ?? false;
element("sleep").hidden = Boolean(MEANS);
crew.given = saved.given ?? crew.given;
element("cores").oninput = show;
element("cores").onchange = restart;
element("named").onchange = () => {
  isUntold = true;
  tellConsent();
  restart();
};
element("form").onsubmit = (event) => {
  event.preventDefault();
  if (connection) stop("");
  else start();
  element("settings").toggleAttribute("open", !connection);
  show();
};
// A tab that the browser restores, or that comes back from another page, waits for Start.
const [arrival] = /** @type {PerformanceNavigationTiming[]} */ (performance.getEntriesByType("navigation"));
if (saved.isOn && arrival?.type === "reload") start();
element("settings").toggleAttribute("open", !connection);
setInterval(show, SHOW_MS);
show();
ask();
