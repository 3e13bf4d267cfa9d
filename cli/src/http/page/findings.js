// The node's findings about a job or a chunk, as `essaim explain` prints them.

import { capitalized, count } from "./format.js";
import { Hint, Printed, Prose } from "./parts.js";
import { chunkLink } from "./route.js";
import { html, useState } from "./vendor/htm-preact.js";

/** Number of findings that are shown before a person asks for all. */
const FIRST = 3;

/** List of findings. With `job`, a finding about a chunk links to the story of that chunk. */
export function Findings({ job, findings }) {
  const [all, setAll] = useState(false);
  const shown = all ? findings : findings.slice(0, FIRST);
  const hidden = findings.length - shown.length;
  return html`<ul class="findings">
      ${shown.map(({ line, words, hint, chunk }, index) => html`<li>
        <p><${Prose} text=${capitalized(line)} /></p>
        ${words && html`<${Printed} label="Error message" text=${words} />`}
        ${hint !== shown[index - 1]?.hint && html`<${Hint} text=${hint} />`}
        ${job && chunk != null && html`<a href=${chunkLink(job, chunk)}>Open chunk ${chunk}</a>`}
      </li>`)}
    </ul>
    ${hidden > 0 && html`<button onClick=${() => setAll(true)}>Show ${count(hidden, "more finding")}</button>`}`;
}
