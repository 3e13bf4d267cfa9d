// The card of the people who have asked this machine for work, each with a button that blocks or allows the person.

import { useCommand, useResource } from "./hooks.js";
import { Badge, Card, Problem, Table } from "./parts.js";
import { html, useState } from "./vendor/htm-preact.js";

/**
 * @typedef {{ key: string, label: string, is_blocked: boolean }} Person
 * @typedef {{ people: Person[], engagement: { jobs: Record<string, string[]>, plea: ?{ person: string } } }} Askers
 */

const REFRESH_MS = 2000;

/** Returns the people, the request behind this node's link if it has joined by one, and their card. */
export function usePeople() {
  const { send, failure } = useCommand();
  const [version, setVersion] = useState(0);
  /** @type {{ data?: Askers }} */
  const { data } = useResource("/people", /** @type {any} */ ({ everyMs: REFRESH_MS, version }));
  const { people = [], engagement } = data ?? {};
  const button = (/** @type {Person} */ { key, label, is_blocked }) => {
    const verb = is_blocked ? "Allow" : "Block";
    const change = () => send("POST", `/people/${key}/${verb.toLowerCase()}`).then(() => setVersion(version + 1));
    return html`<button class=${is_blocked ? "" : "danger"} aria-label="${verb} ${label}" onClick=${change}>${verb}</button>`;
  };
  /** @type {[string, (person: Person) => unknown, string?][]} */
  const columns = [
    ["Person", (it) => html`${it.label}<small>${engagement?.jobs[it.label]?.join(", ")}</small>`],
    ["State", (it) => html`<${Badge} tone=${it.is_blocked ? "bad" : "good"}>${it.is_blocked ? "blocked" : "allowed"}<//>`, "corner"],
    ["Change", button],
  ];
  const card = people.length > 0 && html`<${Card} title="People who have asked">
    <${Problem} failure=${failure} />
    <${Table} label="People" columns=${columns} rows=${people} rowKey=${(/** @type {Person} */ it) => it.key} />
    <small>Anybody can choose any name. The digits before it identify a person.</small>
  <//>`;
  return { people, plea: engagement?.plea, card };
}
