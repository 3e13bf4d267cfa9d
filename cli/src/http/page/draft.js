// The job that a person is preparing, and its conversion to requests. The form itself is in submit.js.

import { Failure, request, upload } from "./api.js";
import { addJob, live } from "./live.js";
import { go, jobLink, route } from "./route.js";
import { Store } from "./store.js";

/** Endings of the files that the node can run. */
export const PROGRAM_ENDINGS = [".wasm", ".wat", ".py"];
/** Number of lines beyond which the values are taken for a table, and not for lists to combine. */
const MAX_LISTS = 8;

/** Store in which a decision about the first row of the values does not hold for another one. */
class Draft extends Store {
  update(fields) {
    const firstRow = ({ values }) => values.trimStart().split("\n", 1)[0];
    const isOther = "values" in fields && firstRow(fields) !== firstRow(this.value);
    super.update(isOther ? { heading: null, ...fields } : fields);
  }
}

/**
 * Fields of the form. They outlast a change of the view, so that a job can be run again with a small change.
 * `table` and `heading` are null until the person has decided them. `sending` is null, or `{ sent, total, stop }` during a submission, with sizes in bytes.
 */
export const draft = new Draft({
  program: null, installed: "", source: "files", inputs: [], range: "", values: "", table: null, heading: null,
  data: [], args: "",
  perFile: false, keepGoing: false, noCache: false, trust: "", options: "", sending: null, failure: null,
});

/** Warnings about the jobs that this page has started, by their identifiers. */
export const warnings = new Store({});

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

/** Splits a line into values at spaces. Quotes around a whole value keep it together, and all others belong to it. */
function valuesIn(line) {
  const found = [...line.matchAll(/"([^"]*)"(?!\S)|'([^']*)'(?!\S)|\S+/g)];
  return found.map(([word, double, single]) => double ?? single ?? word);
}

/**
 * Tells whether the values are the rows of a table, and whether the first row has names. Unless the person has said so, it
 * has them only if the job uses one. `doubt` is true if it may have them nevertheless.
 */
export function shape({ source, values, table, heading, args, options }) {
  const lines = values.split("\n").filter((line) => line.trim());
  const isRow = (line) => /[,;]/.test(line) || !/\S\s+\S/.test(line);
  const looksPasted = values.includes("\t") || lines.length > MAX_LISTS || (lines.length > 1 && lines.every(isRow));
  const rows = lines.map((line) => line.split(/[\t,;|]/).map((cell) => cell.trim().replace(/^"(.*)"$/, "$1")));
  const [first = [], ...below] = rows.filter((row) => row.some(Boolean));
  const isNumber = (cell) => /^[-+]?[\d.]*\d/.test(cell ?? "") && !Number.isNaN(Number(cell));
  const isUsed = (cell) => cell && !isNumber(cell) && ["}", ".}", "/"].some((end) => `${args} ${options}`.includes(`{${cell}${end}`));
  const hasNumbers = (_, column) => below.length > 0 && below.every((row) => isNumber(row[column]));
  const isTable = source === "values" && (table ?? looksPasted);
  const hasNames = heading ?? first.some(isUsed);
  const isOpen = isTable && heading === null && !hasNames && !options.includes("--header");
  return { table: isTable, heading: hasNames, doubt: isOpen && !first.some(isNumber) && first.some(hasNumbers) };
}

/** Returns the part of the request that describes the input, except for uploaded files. */
function typedInput(fields) {
  const { source, inputs, range, values } = fields;
  if (shape(fields).table && values.trim()) return { values: [[values]] };
  const lists = source === "values" ? values.split("\n").map(valuesIn).filter((list) => list.length) : [];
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
  if (shape(fields).doubt) {
    draft.update({ heading: false });
    const hint = "If it has, tick “The first row has the names of the columns”. If it has values, start the job again.";
    throw new Failure("The first row may have the names of the columns.", hint);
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
    warnings.update({ [job.job]: job.warnings ?? [] });
    addJob(job);
    if (route.value.path[0] === "new") go(jobLink(job));
  } catch (failure) {
    if (!stop.signal.aborted) draft.update({ failure });
  }
  draft.update({ sending: null });
}
