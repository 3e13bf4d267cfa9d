// Formats numbers, sizes, durations and names for people, in the same way as the command line.

const INTEGER = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const THREE_DIGITS = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const COMPACT = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const DATE = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", hour: "2-digit", minute: "2-digit" });

/** Text in place of a value that is unknown or does not apply. */
export const NONE = "–";

/** Formats an integer with thousands separators. */
export const number = (n) => INTEGER.format(n);

/** Formats a rate or a ratio with three significant digits. */
export const rounded = (n) => THREE_DIGITS.format(n);

/** Formats a number for the axis of a chart, such as `12K`. */
export const compact = (n) => COMPACT.format(n);

/** Formats a time in milliseconds since 1970, in the browser's time zone. */
export const date = (ms) => DATE.format(ms);

/** Formats a count with its noun, such as `1 chunk` or `1,200 chunks`. */
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

/** Returns the first eight digits of the identifier of a job or a peer. */
export const short = (id) => id.slice(0, 8);

/** Returns the name of a machine, or the start of its identifier if the machine has no name. */
export const machineName = ({ name, peer }) => name || short(peer);

/** Converts the first letter of a message to upper case, unless the message begins with a name such as `a.wasm`. */
export const capitalized = (text) => text.replace(/^[a-z](?=[a-z]*[ ,:])(?!ssaim)/, (letter) => letter.toUpperCase());

/** Formats a share as a percentage. The result is `100 %` only if `part` is the whole. */
export function percent(part, whole) {
  return `${whole ? Math.floor((100 * part) / whole) : 100}\u00a0%`;
}

/** Formats a number of bytes with a binary unit, such as `64.0 KiB`. */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  return `${(bytes / 1024 ** power).toFixed(power ? 1 : 0)}\u00a0${units[power]}`;
}

/** Formats a duration in its two largest units, such as `1h 6m`. */
export function duration(seconds) {
  const all = Math.round(seconds);
  const parts = [[all / 86400, "d"], [(all / 3600) % 24, "h"], [(all / 60) % 60, "m"], [all % 60, "s"]];
  const first = parts.findIndex(([n]) => n >= 1);
  if (first < 0) return "0s";
  return parts.slice(first, first + 2).filter(([n]) => n >= 1).map(([n, unit]) => Math.floor(n) + unit).join("\u00a0");
}

/** Formats a running time with about two significant digits, such as `1.2 s` or `35 ms`. */
export function runningTime(seconds) {
  if (seconds >= 60) return duration(seconds);
  if (seconds >= 1) return `${seconds.toFixed(1)}\u00a0s`;
  if (seconds >= 0.001) return `${(seconds * 1e3).toFixed(seconds >= 0.01 ? 0 : 1)}\u00a0ms`;
  return `${(seconds * 1e6).toFixed(0)}\u00a0µs`;
}
