// The form that starts a job. Its fields, and the requests that they become, are in draft.js.

import { PROGRAM_ENDINGS, addFiles, draft, shape, sortFiles, submit } from "./draft.js";
import { count, size } from "./format.js";
import { Bar, Card, Choice, Empty, Problem, Prose, Title } from "./parts.js";
import { html, useState } from "./vendor/htm-preact.js";

const SOURCES = [["files", "Files"], ["range", "Range"], ["values", "Values"]];
const TRUST = [
  ["", "As usual in this swarm"],
  ["own", "None: trust all machines"],
  ["audit", "Check some results"],
  ["quorum", "Check all results"],
];
/** Examples that are built into essaim, each with the fields that it needs. */
const EXAMPLES = {
  primes: { source: "range", range: "0..100_000_000", args: "" },
  mandelbrot: { source: "range", range: "0..360", args: "640 360" },
  wordcount: { source: "files", args: "" },
};
/** Number of files up to which a list names each file. */
const LISTED = 8;

export function SubmitView({ node }) {
  const fields = draft.use();
  if (!node.accepts_jobs) {
    return html`<${Title} text="New job" />
      <${Empty} title="This essaim accepts no further jobs">
        <p>It belongs to one run of <code>essaim run</code>. To start jobs here, use <code>essaim serve</code>.</p>
      <//>`;
  }
  const send = (event) => {
    event.preventDefault();
    submit();
  };
  return html`<${Title} text="New job" about="essaim splits the input into chunks, and runs the program once for each chunk." />
    <form onSubmit=${send}>
      <div class="columns"><${Program} fields=${fields} /><${Input} fields=${fields} /></div>
      <${Options} fields=${fields} />
      <${Problem} failure=${fields.failure} />
      <div class="send">
        <button class="primary" aria-disabled=${Boolean(fields.sending)}>Start the job</button>
        ${fields.sending ? html`<${Sending} ...${fields.sending} />` : node.swarm !== "" && !node.private && html`<small>
          This swarm is public. The owners of other machines can read your program and its input.
        </small>`}
      </div>
    </form>`;
}

function Program({ fields: { program } }) {
  return html`<${Card} title="Program">
    <${DropZone} label="Program file" accept=${PROGRAM_ENDINGS.join()} onFiles=${sortFiles}>
      Drop a <code>.wasm</code>, <code>.wat</code> or <code>.py</code> file here
    <//>
    ${program ? html`<${Files} files=${[program]} onChange=${() => draft.update({ program: null })} />`
      : html`<${Field} name="installed" label="Or an installed program" help="\`essaim programs\` lists their names." />
        <div class="buttons examples" role="group" aria-label="Examples">
          <small>Or an example:</small>
          ${Object.entries(EXAMPLES).map(([installed, fields]) => html`<button type="button"
            onClick=${() => draft.update({ installed, ...fields })}>${installed}</button>`)}
        </div>`}
    <${Field} name="args" label="Arguments" placeholder="--seed {}"
      help="The program receives these words. \`{}\` stands for the value or the file of a chunk." />
  <//>`;
}

function Input({ fields }) {
  const { source, inputs } = fields;
  const { table, heading } = shape(fields);
  const choose = (source) => draft.update({ source });
  const tools = html`<${Choice} label="Kind of input" choices=${SOURCES} value=${source} onChange=${choose} />`;
  return html`<${Card} title="Input" tools=${tools}>
    ${source === "files" && html`
      <${DropZone} label="Input files" multiple onFiles=${(files) => addFiles("inputs", files)}>Drop input files here<//>
      <${Files} files=${inputs} onChange=${(inputs) => draft.update({ inputs })} />
      <${Check} name="perFile" label="One chunk per file" help="Otherwise, essaim unpacks the files, and splits them between lines or records." />`}
    ${source === "range" && html`<${Field} name="range" label="Range of integers" placeholder="0..1000"
      help="\`0..1000\` means 0 to 999. The program reads a part of the range, such as \`0..50\`." />`}
    ${source === "values" && html`<${Field} name="values" label="Lists of values" tag="textarea" placeholder="a b c"
      help=${table ? "The program runs once per row. `{1}` stands for its first cell."
        : "Separate values with spaces. With several lines, the program runs once per combination. You can also paste a table."} />
      <${Check} name="table" checked=${table} label="One run per row of a table" help="Cells are separated by TABs, commas or semicolons." />`}
    ${table && html`<${Check} name="heading" checked=${heading} label="The first row has the names of the columns"
      help="An argument such as {city} then stands for the cell in that column." />`}
  <//>`;
}

function Options({ fields: { trust, data } }) {
  return html`<${Card} title="Options">
    <div class="columns">
      <div>
        <${Check} name="keepGoing" label="Continue after failures" help="Otherwise, the first failed chunk ends the job." />
        <${Check} name="noCache" label="Run everything again" help="Otherwise, essaim reuses results of earlier jobs." />
        <div class="field">
          <label for="trust">Checks of other machines</label>
          <select id="trust" value=${trust} onChange=${(event) => draft.update({ trust: event.target.value })}>
            ${TRUST.map(([value, label]) => html`<option value=${value}>${label}</option>`)}
          </select>
        </div>
      </div>
      <div>
        <${DropZone} label="Data files" multiple onFiles=${(files) => addFiles("data", files)}>
          Drop data files that every chunk can read
        <//>
        <${Files} files=${data} onChange=${(data) => draft.update({ data })} />
        <${Field} name="options" label="More options" placeholder="--timeout 5m --memory 1GiB"
          help="Options of \`essaim run\` that name no file." />
      </div>
    </div>
  <//>`;
}

/** Text field for the field `name` of the draft. */
function Field({ name, label, help, placeholder, tag = "input" }) {
  return html`<div class="field">
    <label for=${name}>${label}</label>
    <${tag} id=${name} value=${draft.value[name]} placeholder=${placeholder} aria-describedby="${name}-help"
      autocomplete="off" autocapitalize="off" spellcheck=${false}
      onInput=${(event) => draft.update({ [name]: event.target.value })} />
    <small id="${name}-help"><${Prose} text=${help} /></small>
  </div>`;
}

/** Checkbox for the field `name` of the draft. */
function Check({ name, label, help, checked = draft.value[name] }) {
  return html`<label class="check">
    <input type="checkbox" checked=${checked} onChange=${(event) => draft.update({ [name]: event.target.checked })} />
    <span>${label}<small>${help}</small></span>
  </label>`;
}

/** Area that takes dropped files. A click or the keyboard opens the browser's file chooser instead. */
function DropZone({ label, accept, multiple, onFiles, children }) {
  const [over, setOver] = useState(false);
  const drop = (event) => {
    event.preventDefault();
    setOver(false);
    onFiles([...event.dataTransfer.files]);
  };
  const choose = ({ target }) => {
    onFiles([...target.files]);
    // Without this, choosing the same file again would fire no event.
    target.value = "";
  };
  return html`<label class="drop ${over ? "over" : ""}" onDragOver=${() => setOver(true)} onDragLeave=${() => setOver(false)}
    onDrop=${drop}>
    <input class="unseen" type="file" aria-label=${label} accept=${accept} multiple=${multiple} onChange=${choose} />
    <span>${children}</span>
    <small>or click to choose</small>
  </label>`;
}

/** List of chosen files. `onChange` receives the files that remain after a person has removed some. */
function Files({ files, onChange }) {
  if (!files.length) return null;
  const groups = files.length > LISTED ? [[count(files.length, "file"), files]] : files.map((file) => [file.name, [file]]);
  return html`<ul class="files">${groups.map(([name, group]) => html`<li>
    <b>${name}</b>
    <small>${size(group.reduce((sum, file) => sum + file.size, 0))}</small>
    <button type="button" aria-label="Remove ${name}" onClick=${() => onChange(files.filter((file) => !group.includes(file)))}>
      Remove
    </button>
  </li>`)}</ul>`;
}

function Sending({ sent, total, stop }) {
  if (sent >= total) return html`<small role="status">essaim is preparing the job…</small>`;
  return html`<div>
      <${Bar} label="Upload" value=${sent} max=${total} /><small>Uploading: ${size(sent)} of ${size(total)}</small>
    </div>
    <button type="button" onClick=${() => stop.abort()}>Stop the upload</button>`;
}
