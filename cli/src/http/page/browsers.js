// The card of the link with which volunteers lend their cores, and of these volunteers.

import { count, duration, number } from "./format.js";
import { useCommand, useResource } from "./hooks.js";
import { Badge, Card, Confirm, Download, Problem, Table } from "./parts.js";
import { html, useState } from "./vendor/htm-preact.js";

/**
 * @typedef {{ url: string, seconds_left: number, is_local: boolean, qr_size: number, qr_path: string, short_url: ?string,
 *   name: string, about: string }} Link
 * @typedef {{ number: number, name: string, cores: number, chunks: number, cpu_seconds: number }} Volunteer
 * @typedef {{ tab: string, name: string, device: string, address: string, cores: number, accepted: number, right: number,
 *   wrong: number, banned: boolean }} Tab
 */

/** Time between two requests for the volunteers. */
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
  ["Volunteer", (tab) => html`<bdi>${tab.name}</bdi><small>${tab.device} · ${tab.address}</small>`],
  ["State", state, "corner"],
  ["Cores lent", (tab) => number(tab.cores)],
  ["Chunks since essaim started", (tab) => number(tab.accepted)],
  ["Checks", (tab) => `${number(tab.right)} right${tab.wrong ? `, ${number(tab.wrong)} wrong` : ""}`],
];

/** @param {{ link: Link }} properties */
export function Code({ link }) {
  const size = link.qr_size + 2 * MARGIN;
  return html`<svg class="code" viewBox="${-MARGIN} ${-MARGIN} ${size} ${size}" role="img" aria-label="QR code of the link">
    <path d=${link.qr_path} />
  </svg>`;
}

/** @param {{ link: Link }} properties */
function Invitation({ link }) {
  return html`<div class="invitation">
    <${Code} link=${link} />
    <div>
      <p>Scan the code, or open this link, and press Start:</p>
      <p><a href=${link.url} target="_blank" rel="noreferrer">${link.url}</a></p>
      <p class="soft">The link ends in ${duration(link.seconds_left)}. ${link.is_local && "Only this machine can open it."}</p>
      <div class="buttons"><a class="button" href="#/projector">Show on a projector</a></div>
    </div>
  </div>`;
}

/** Returns the link and its holders, and the button that makes or revokes the link. */
export function useInvitation() {
  const { send, failure } = useCommand();
  const [version, setVersion] = useState(0);
  /** @type {{ data?: { link: Link | null, tabs: Tab[], volunteers: Volunteer[], jobs: string[], has_thanks: boolean } }} */
  const { data } = useResource("/invitation", /** @type {any} */ ({ everyMs: REFRESH_MS, version }));
  const change = (/** @type {string} */ method) => () => send(method, "/invitation").then(() => setVersion(version + 1));
  // The second click of a double click on the dialog would fall on this button.
  const invite = (/** @type {MouseEvent} */ event) => event.detail < 2 && change("POST")();
  const button = !data?.link ? html`<button class="primary" onClick=${invite}>Invite volunteers</button>`
    : html`<${Confirm} label="Revoke the link" question="Revoke the link?" yes="Revoke it" no="Keep it" onConfirm=${change("DELETE")}>
      All volunteers are sent away, and the link stops working. You can save the page of thanks until you make a new link.
    <//>`;
  return { data, button, failure };
}

export function Browsers() {
  const { data, button, failure } = useInvitation();
  if (!data) return null;
  const cores = data.tabs.reduce((sum, tab) => sum + tab.cores, 0);
  return html`<${Card} title=${cores ? `Volunteers lend ${count(cores, "core")}` : "Volunteers"} tools=${button}>
    <${Problem} failure=${failure} />
    ${data.link && html`<${Invitation} link=${data.link} />`}
    ${data.has_thanks && html`<div class="buttons"><${Download} kind="button" path="/invitation/thanks">Save a page of thanks<//></div>`}
    <p class="soft">
      Any phone or computer that opens the link works on your jobs. Whoever has it can read their programs and inputs.
      Computers in other networks find it after <code>essaim invite --internet</code>, on BitTorrent's public DHT, where
      anybody can see your IP address.
    </p>
    ${data.tabs.length > 0 && html`<${Table} label="Volunteers" columns=${COLUMNS} rows=${data.tabs}
      rowKey=${(/** @type {Tab} */ tab) => tab.tab} />`}
  <//>`;
}
