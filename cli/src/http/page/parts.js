// Small components that several views use. All text becomes text nodes, so no string of a peer or a program is markup.

import { API, request } from "./api.js";
import { capitalized } from "./format.js";
import { html, useLayoutEffect, useRef, useState } from "./vendor/htm-preact.js";

/** Message in which the parts between backticks appear as code, as in the messages of the command line. */
export function Prose({ text }) {
  return text.split(/`([^`\n]+)`/).map((part, index) => (index % 2 ? html`<code>${part}</code>` : part));
}

/** Heading of a view, with the view's buttons as children. It names the tab, and takes the focus for screen readers. */
export function Title({ text, about, badge, children }) {
  const heading = useRef();
  useLayoutEffect(() => {
    document.title = `${text} · essaim`;
  }, [text]);
  useLayoutEffect(() => {
    scrollTo(0, 0);
    heading.current.focus({ preventScroll: true });
  }, []);
  return html`<div class="title">
    <div>
      <div class="name"><h1 ref=${heading} tabindex="-1">${text}</h1>${badge}</div>
      ${about && html`<p class="soft">${about}</p>`}
    </div>
    <div class="buttons">${children}</div>
  </div>`;
}

/** Card with a heading. `tools` appear beside the heading. */
export function Card({ title, tools, children }) {
  return html`<section class="card" aria-label=${title}>
    <div class="card-head"><h2>${title}</h2>${tools}</div>
    ${children}
  </section>`;
}

/** Large figure with a label, and details as children. */
export function Tile({ value, label, children }) {
  return html`<div role="group" aria-label=${label}><b>${value}</b><span>${label}</span><small>${children}</small></div>`;
}

/** Short label for a state. `tone` is "busy", "good", "warn", "bad" or "plain". */
export function Badge({ tone, children }) {
  return html`<span class="badge ${tone}">${children}</span>`;
}

/** Progress bar. The `failed` part of `value` appears in another colour. */
export function Bar({ label, value, failed = 0, max }) {
  const width = (part) => ({ width: `${max ? (100 * part) / max : 0}%` });
  return html`<div class="bar" role="progressbar" aria-label=${label} aria-valuemax=${max} aria-valuenow=${value}>
    <div style=${width(value - failed)} />${failed > 0 && html`<div class="failed" style=${width(failed)} />`}
  </div>`;
}

/** Text that a program has printed. It can take the focus, so that the keyboard can scroll it. */
export function Printed({ label, text }) {
  return html`<pre tabindex="0" role="group" aria-label=${label}>${text}</pre>`;
}

/** Advice on what to do about a problem. */
export function Hint({ text }) {
  return text ? html`<p class="hint"><b>Hint: </b><${Prose} text=${text} /></p>` : null;
}

/** Message and hint of a failed request. Renders nothing without a failure. */
export function Problem({ failure }) {
  if (!failure) return null;
  return html`<div class="problem" role="alert">
    <p><${Prose} text=${capitalized(failure.message)} /></p>
    <${Hint} text=${failure.hint} />
  </div>`;
}

/** Placeholder for a resource of `useResource` that has no data: its failure, or a notice that it is loading. */
export function Pending({ resource: { failure } }) {
  return failure ? html`<${Problem} failure=${failure} />` : html`<p class="soft">Loading…</p>`;
}

/** essaim's logo, a swarm. */
export function Logo() {
  const circles = [[17, 15, 4.6], [7, 8, 3.2], [27, 7, 3.6], [6, 22, 3.6], [28, 22, 3], [17, 3, 2.2], [17, 27.4, 2.4]];
  return html`<svg viewBox="0 0 34 30" aria-hidden="true">
    ${circles.map(([x, y, radius]) => html`<circle cx=${x} cy=${y} r=${radius} />`)}
  </svg>`;
}

/** Card that explains why a view is empty, and what to do next. */
export function Empty({ title, children }) {
  return html`<div class="card empty"><${Logo} /><h2>${title}</h2>${children}</div>`;
}

/** List of terms and their values. `rows` holds pairs; a pair without a value is left out. */
export function Facts({ rows }) {
  const known = rows.filter(([, value]) => value != null && value !== false && value !== "");
  return html`<dl class="facts">${known.map(([term, value]) => html`<div><dt>${term}</dt><dd>${value}</dd></div>`)}</dl>`;
}

/**
 * Table whose rows become blocks on a narrow screen. A column is `[heading, cell, className]`, where `cell` renders
 * the column of one row. The first column names the row, and `rowKey` identifies the row across updates.
 */
export function Table({ label, columns: [[firstHeading, firstCell], ...columns], rows, rowKey }) {
  return html`<table class="stack" aria-label=${label}>
    <thead><tr>
      <th scope="col">${firstHeading}</th>
      ${columns.map(([heading, , className]) => html`<th scope="col" class=${className}>${heading}</th>`)}
    </tr></thead>
    <tbody>${rows.map((row) => html`<tr key=${rowKey?.(row)}>
      <th scope="row">${firstCell(row)}</th>
      ${columns.map(([heading, cell, className]) => html`<td class=${className} data-label=${heading}>${cell(row)}</td>`)}
    </tr>`)}</tbody>
  </table>`;
}

/** Row of radio buttons. `choices` holds pairs of a value and its label. */
export function Choice({ label, choices, value, onChange }) {
  return html`<div class="choice" role="radiogroup" aria-label=${label}>
    ${choices.map(([choice, text]) => html`<label>
      <input type="radio" name=${label} checked=${choice === value} onChange=${() => onChange(choice)} />
      <span>${text}</span>
    </label>`)}
  </div>`;
}

/** Modal dialog that is open while it is rendered. Escape and a click beside the dialog call `onClose`. */
export function Dialog({ label, kind, onClose, children }) {
  const dialog = useRef();
  useLayoutEffect(() => {
    const element = dialog.current;
    element.showModal();
    // Closing returns the focus to the element that has opened the dialog.
    return () => element.close();
  }, []);
  const cancel = (event) => {
    event.preventDefault();
    onClose();
  };
  const click = (event) => event.target === dialog.current && onClose();
  return html`<dialog ref=${dialog} class=${kind} aria-label=${label} onCancel=${cancel} onClick=${click}>
    <div>${children}</div>
  </dialog>`;
}

/** Button for an action that cannot be undone. The children explain the consequences before `onConfirm` is called. */
export function Confirm({ label, question, yes, no, onConfirm, children }) {
  const [asking, setAsking] = useState(false);
  const close = () => setAsking(false);
  const confirm = () => {
    close();
    onConfirm();
  };
  return html`<button class="danger" onClick=${() => setAsking(true)}>${label}</button>
    ${asking && html`<${Dialog} label=${question} kind="question" onClose=${close}>
      <h2>${question}</h2>
      <p>${children}</p>
      <div class="buttons">
        <button onClick=${close}>${no}</button>
        <button class="danger primary" onClick=${confirm}>${yes}</button>
      </div>
    <//>`}`;
}

/** Link that downloads `path` of the API. A browser gives no reason if a download is refused, so the link asks first. */
export function Download({ path, name = "", kind, children }) {
  const [failure, setFailure] = useState();
  const click = async (event) => {
    event.preventDefault();
    try {
      await (await request("GET", path)).body.cancel();
      Object.assign(document.createElement("a"), { href: API + path, download: name }).click();
    } catch (refusal) {
      setFailure(refusal);
    }
  };
  const close = () => setFailure();
  return html`<a class=${kind} href=${API + path} download=${name} onClick=${click}>${children}</a>
    ${failure && html`<${Dialog} label="The download has failed" kind="question" onClose=${close}>
      <h2>The download has failed</h2>
      <${Problem} failure=${failure} />
      <div class="buttons"><button onClick=${close}>Close</button></div>
    <//>`}`;
}
