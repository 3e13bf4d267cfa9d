// The job that a person is preparing, and its conversion to requests. The form itself is in submit.js.

import { Failure, request, upload } from "./api.js";
import { addJob, live } from "./live.js";
import { go, jobLink, route } from "./route.js";
import { Store } from "./store.js";

/** Endings of the files that the node can run. */
export const PROGRAM_ENDINGS = [".wasm", ".wat", ".py"];
/** Number of lines beyond which the values are taken for a table, and not for lists to combine. */
const MAX_LISTS = 8;

/**
 * Fields of the form. They outlast a change of the view, so that a job can be run again with a small change.
 * `table` and `heading` are null until the person has decided them. `sending` is null, or `{ sent, total, stop }` during a submission, with sizes in bytes.
 */
export const draft = new Store({
  program: null, installed: "", source: "files", inputs: [], range: "", values: "", table: null, heading: null,
  data: [], args: "",
  perFile: false, keepGoing: false, noCache: false, trust: "", options: "", sending: null, failure: null,
});

/** Adds files to the list `field` of the draft. A file replaces an earlier one with the same name. */
export function addFiles(field, files) {
  const byName = new Map([...draft.value[field], ...files].map((file) => [file.name, file]));
  draft.update({ [field]: [...byName.values()] });
}

/** Takes the first program among the files as the draft's program, and all other files as its input. */
export function sortFiles(files) {
  const program = files.find(({ name }) => PROGRAM_ENDINGS.some((ending) => name.endsWith(ending)));
  const inputs = files.filter((file) => file !== program);
  if (program) draft.update({ program });
  if (inputs.length) draft.update({ source: "files" });
  addFiles("inputs", inputs);
}

/** Lets a person drop files on any view. Without this, the browser would leave the page to show the file. */
export function acceptDrops() {
  const hasFiles = (event) => event.dataTransfer.types.includes("Files");
  addEventListener("dragover", (event) => hasFiles(event) && event.preventDefault());
  addEventListener("drop", (event) => {
    if (!hasFiles(event) || event.defaultPrevented) return;
    event.preventDefault();
    if (!live.value.node?.accepts_jobs) return;
    sortFiles([...event.dataTransfer.files]);
    go("#/new");
  });
}

/** Splits a line into words at spaces. As in a shell, quotes keep a word together. */
function words(line) {
  const quoted = /"([^"]*)"|'([^']*)'/g;
  if (/["']/.test(line.replace(quoted, ""))) {
    throw new Failure(`A quote is not closed in: ${line}`, "Close the quote, or put it between quotes of the other kind.");
  }
  const found = line.match(/(?:"[^"]*"|'[^']*'|[^\s"'])+/g) ?? [];
  return found.map((word) => word.replace(quoted, "$1$2"));
}

/** Tells whether the values are the rows of a table, and whether the first row has names. */
export function shape({ source, values, table, heading }) {
  const lines = values.split("\n").filter((line) => line.trim());
  const isRow = (line) => /[,;]/.test(line) || !/\S\s+\S/.test(line);
  const looksPasted = values.includes("\t") || lines.length > MAX_LISTS || (lines.length > 1 && lines.every(isRow));
  const hasNumber = (line) => line.split(/[\t,;]/).some((cell) => /^\s*[-+]?[\d.]+\s*$/.test(cell));
  return {
    table: source === "values" && (table ?? looksPasted),
    heading: heading ?? (lines.length > 1 && !hasNumber(lines[0]) && hasNumber(lines.at(-1))),
  };
}

/** Returns the part of the request that describes the input, except for uploaded files. */
function typedInput(fields) {
  const { source, inputs, range, values } = fields;
  if (shape(fields).table && values.trim()) return { values: [[values]] };
  const lists = source === "values" ? values.split("\n").map(words).filter((list) => list.length) : [];
  if (source === "files" && inputs.length) return {};
  if (source === "range" && range.trim()) return { range: range.trim() };
  if (lists.length) return { values: lists };
  throw new Failure("The job has no input.", "Add files, a range such as `0..1000`, or values.");
}

function options(fields) {
  const { source, perFile, keepGoing, noCache, trust, options } = fields;
  const { table, heading } = shape(fields);
  const typed = words(options);
  const add = (name, ...value) => (typed.some((word) => word.split("=")[0] === name) ? [] : [name, ...value]);
  return [
    ...(table ? [...add("--csv"), ...add("--header", heading ? ":" : "0")] : []),
    ...(source === "files" && perFile ? ["--per-file"] : []),
    ...(keepGoing ? ["--halt", "never"] : []),
    ...(noCache ? ["--no-cache"] : []),
    ...(trust ? ["--trust", trust] : []),
    ...typed,
  ];
}

/** Checks the fields, uploads their files one after another, and returns the body of the request that starts the job. */
async function prepare(fields, stop) {
  if (!fields.program && !fields.installed.trim()) {
    throw new Failure("The job has no program.", "Choose a `.wasm`, `.wat` or `.py` file, or name an installed program.");
  }
  const body = { ...typedInput(fields), args: words(fields.args), options: options(fields) };
  const lists = [fields.program ? [fields.program] : [], fields.source === "files" ? fields.inputs : [], fields.data];
  const total = lists.flat().reduce((sum, file) => sum + file.size, 0);
  const uploaded = new Map();
  let sent = 0;
  const report = (more) => draft.update({ sending: { sent: sent + more, total, stop } });
  report(0);
  for (const file of lists.flat()) {
    uploaded.set(file, await upload(file, report, stop.signal));
    sent += file.size;
  }
  report(0);
  const [[program], inputs, data] = lists.map((files) => files.map((file) => uploaded.get(file)));
  return { ...body, program: program ?? { name: fields.installed.trim() }, data, ...(inputs.length && { inputs }) };
}

/** Submits the draft, and opens the view of the new job. A failure is saved in the draft. */
export async function submit() {
  if (draft.value.sending) return;
  const stop = new AbortController();
  draft.update({ failure: null });
  try {
    const body = await prepare(draft.value, stop);
    const job = await (await request("POST", "/jobs", { body })).json();
    addJob(job);
    if (route.value.path[0] === "new") go(jobLink(job));
  } catch (failure) {
    if (!stop.signal.aborted) draft.update({ failure });
  }
  draft.update({ sending: null });
}
