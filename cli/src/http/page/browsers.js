// The card of the link with which browsers lend their cores, and of these browsers.

import { count, duration, number } from "./format.js";
import { useCommand, useResource } from "./hooks.js";
import { Badge, Card, Problem, Table } from "./parts.js";
import { html, useState } from "./vendor/htm-preact.js";

/**
 * @typedef {{ url: string, seconds_left: number, is_local: boolean, qr_size: number, qr_path: string }} Link
 * @typedef {{ tab: string, name: string, device: string, address: string, cores: number, accepted: number, right: number,
 *   wrong: number, banned: boolean }} Tab
 */

/** Time between two requests for the browsers. */
const REFRESH_MS = 1000;
/** Width of the empty margin that cameras need around a QR code, in squares. */
const MARGIN = 4;

/** @param {Tab} tab */
function state({ banned, cores }) {
  const [tone, label] = banned ? ["bad", "banned"] : cores ? ["good", "lending"] : ["plain", "gone"];
  return html`<${Badge} tone=${tone}>${label}<//>`;
}

/** @type {[string, (tab: Tab) => unknown, string?][]} */
const COLUMNS = [
  ["Browser", (tab) => html`${tab.name}<small>${tab.device} · ${tab.address}</small>`],
  ["State", state, "corner"],
  ["Cores lent", (tab) => number(tab.cores)],
  ["Chunks", (tab) => number(tab.accepted)],
  ["Checks", (tab) => `${number(tab.right)} right${tab.wrong ? `, ${number(tab.wrong)} wrong` : ""}`],
];

/** @param {{ link: Link }} properties */
function Invitation({ link }) {
  const size = link.qr_size + 2 * MARGIN;
  return html`<div class="invitation">
    <svg viewBox="${-MARGIN} ${-MARGIN} ${size} ${size}" role="img" aria-label="QR code of the link"><path d=${link.qr_path} /></svg>
    <div>
      <p>Scan the code, or open this link, and press Start:</p>
      <p><a href=${link.url} target="_blank" rel="noreferrer">${link.url}</a></p>
      <p class="soft">The link ends in ${duration(link.seconds_left)}. ${link.is_local && "Only this machine can open it."}</p>
    </div>
  </div>`;
}

export function Browsers() {
  const { send, failure } = useCommand();
  const [version, setVersion] = useState(0);
  /** @type {{ data?: { link: Link | null, tabs: Tab[] } }} */
  const { data } = useResource("/invitation", /** @type {any} */ ({ everyMs: REFRESH_MS, version }));
  if (!data) return null;
  const change = () => send(data.link ? "DELETE" : "POST", "/invitation").then(() => setVersion(version + 1));
  const button = html`<button class=${data.link ? "danger" : "primary"} onClick=${change}>
    ${data.link ? "Revoke the link" : "Invite browsers"}
  </button>`;
  const cores = data.tabs.reduce((sum, tab) => sum + tab.cores, 0);
  return html`<${Card} title=${cores ? `Browsers lend ${count(cores, "core")}` : "Browsers"} tools=${button}>
    <${Problem} failure=${failure} />
    ${data.link && html`<${Invitation} link=${data.link} />`}
    <p class="soft">
      Any phone or computer that opens the link works on your jobs. Whoever has it can read their programs and inputs.
    </p>
    ${data.tabs.length > 0 && html`<${Table} label="Browsers" columns=${COLUMNS} rows=${data.tabs}
      rowKey=${(/** @type {Tab} */ tab) => tab.tab} />`}
  <//>`;
}
