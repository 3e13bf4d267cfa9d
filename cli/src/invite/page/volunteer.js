// The volunteers' page: who asks and for what, the switch, and what this device has contributed.

import { Connection } from "./connection.js";
import { Crew } from "./crew.js";

/** Intervals between two updates of the figures, and between two questions about the node's jobs. */
const SHOW_MS = 200;
const ASK_MS = 2000;

/** Messages for the reasons with which the node sends a tab away. @type {Record<string, string>} */
const FAREWELLS = {
  ended: "This invitation has ended. Thank you! You can close this page.",
  full: "There are enough devices at the moment. Try again later.",
  banned: "This device has returned results that differ from the right ones, and gets no more work.",
  misbehaved: "The connection has ended after an error. Reload this page.",
};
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

/** @param {string} id */
const element = (id) => /** @type {HTMLInputElement} */ (document.getElementById(id));
/** Sets the text of an element. Screen readers would repeat an unchanged one. @param {string} id @param {string} text */
const write = (id, text) => element(id).textContent === text || (element(id).textContent = text);
/** @param {string[][]} names */
const nameIn = (names) => names.find(([part]) => navigator.userAgent.includes(part))?.[1];

/** Returns the kind of this device. An iPad describes itself as a Mac. */
function device() {
  if (/iPhone|Mobi/.test(navigator.userAgent) && !/iPad/.test(navigator.userAgent)) return "phone";
  return /iPad|Android|Mac/.test(navigator.userAgent) && navigator.maxTouchPoints > 1 ? "tablet" : "computer";
}

/** Secret by which the node recognizes this tab when it connects again. */
const key = crypto.getRandomValues(new Uint32Array(4)).join("-");
const crew = new Crew((reply, payload) => connection?.send(reply, payload));
/** @type {Connection | undefined} */
let connection;
/** @type {WakeLockSentinel | undefined} */
let wakeLock;
let accepted = 0;
/** Reason for which the node has sent this tab away, or an empty text. */
let farewell = "";
let isReachable = true;
/** Time at which the link ends, by this device's clock. */
let endsAt = Infinity;

function start() {
  const cores = element("cores").value;
  farewell = "";
  crew.reset(Number(cores));
  connection = new Connection({ key, name: element("name").value, device: device(), cores }, {
    onOrder: (order, payload) => (order.type === "accepted" ? (accepted = order.chunks) : crew.follow(order, payload)),
    onLost: () => crew.reset(),
    onEnd: stop,
  });
  keepAwake();
}

/** @param {string} reason */
function stop(reason) {
  connection?.close();
  connection = undefined;
  farewell = reason;
  wakeLock?.release();
  show();
}

/** Keeps the screen on while this device works. Browsers allow that only for a page with TLS. */
async function keepAwake() {
  if (connection && !document.hidden) wakeLock = await navigator.wakeLock?.request().catch(() => undefined);
}

function problem() {
  if (typeof WebAssembly === "undefined") return "This browser cannot run WebAssembly. Try another one.";
  if (farewell) return FAREWELLS[farewell] ?? FAREWELLS.misbehaved;
  if (!isReachable && !connection?.isOpen) return "The inviting machine does not answer. The invitation may have ended.";
  return connection && crew.obstacle ? `This browser cannot run the present job: ${crew.obstacle}` : "";
}

function show() {
  const [label, tone] = STATES[!connection ? "stopped" : connection.isOpen ? crew.state : "connecting"];
  const seconds = Math.round(crew.given.ms / 1000);
  const time = seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60).toLocaleString("en")} min`;
  write("state", label);
  write("chosen", `${element("cores").value} of ${element("cores").max}`);
  write("run", crew.given.chunks.toLocaleString("en"));
  write("accepted", accepted.toLocaleString("en"));
  write("time", `in ${time} of computing`);
  write("switch", connection ? "Stop" : "Start");
  write("problem", problem());
  element("state").className = `badge ${tone}`;
  element("switch").className = connection ? "primary danger" : "primary";
  element("problem").className = farewell === "ended" ? "card" : "problem";
  element("problem").hidden = !problem();
  element("name").disabled = Boolean(connection);
  element("form").style.display = ["ended", "banned"].includes(farewell) || typeof WebAssembly === "undefined" ? "none" : "";
}

/** Asks the node who it is and what it works on, until the link has ended. */
async function ask() {
  const response = await fetch("about").catch(() => undefined);
  /** @type {{ name: string | null, jobs: string[], seconds: number } | undefined} */
  const about = response?.ok ? await response.json().catch(() => undefined) : undefined;
  isReachable = Boolean(about);
  if (about) {
    const jobs = [...new Set(about.jobs)].map((name) => `“${name}”`).join(", ");
    endsAt = Date.now() + 1000 * about.seconds;
    write("host", about.name ?? location.hostname);
    write("purpose", jobs ? `Your browser will compute small pieces of ${jobs}.` : "There is no job yet. Your browser will compute small pieces of the next ones.");
  } else if (response?.status === 404 || Date.now() >= endsAt) {
    stop("ended");
  }
  if (farewell === "ended") write("purpose", "");
  else setTimeout(ask, ASK_MS);
}

const cores = Math.min(navigator.hardwareConcurrency || 2, 64);
element("cores").max = String(cores);
// A phone gets hot with all of its cores, and a computer needs one for its user.
element("cores").value = String(Math.max(1, device() === "computer" ? cores - 1 : Math.floor(cores / 2)));
element("name").value = [nameIn(BROWSERS) ?? "Browser", nameIn(SYSTEMS)].filter(Boolean).join(" on ");
element("cores").oninput = show;
element("cores").onchange = () => {
  if (!connection) return;
  stop("");
  start();
};
element("form").onsubmit = (event) => {
  event.preventDefault();
  if (connection) stop("");
  else start();
  show();
};
document.addEventListener("visibilitychange", keepAwake);
setInterval(show, SHOW_MS);
show();
ask();
