// Charts of a job's throughput, and of its spread over machines and cores. uPlot draws them.

import { compact, count, duration, rounded, runningTime } from "./format.js";
import { useColours, useWidth } from "./hooks.js";
import { Card } from "./parts.js";
import { html, useEffect, useRef, useState } from "./vendor/htm-preact.js";
import uPlot from "./vendor/uplot.js";

const HEIGHT = 170;
/** Distances between the ticks of a time axis, in seconds. */
const TIME_STEPS = [0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21600, 86400, 604800];
/** Distances between the ticks of an axis that counts machines or cores. */
const WHOLE_STEPS = [1, 10, 100, 1000, 10000].flatMap((power) => [power, 2 * power, 5 * power]);
/** Shortest period over which a rate is computed. Results arrive in batches, so shorter periods show only noise. */
const SMOOTHING_SECONDS = 3;

const THROUGHPUT = [{ label: "chunks per second", colour: "run", area: true }];
const SPREAD = [{ label: "cores", colour: "c2", area: true }, { label: "machines", colour: "c5", dashed: true }];

/** Returns the rate at the time of each sample, in chunks per second. */
function rates(samples) {
  let start = 0;
  return samples.map(({ seconds, sealed }) => {
    while (seconds - samples[start + 1]?.seconds >= SMOOTHING_SECONDS) start += 1;
    const period = seconds - samples[start].seconds;
    return period > 0 ? Math.max(sealed - samples[start].sealed, 0) / period : 0;
  });
}

/** Both charts of a job. `samples` must not be empty. */
export function Charts({ samples }) {
  const [times, cores, machines] = ["seconds", "cores", "machines"].map((field) => samples.map((sample) => sample[field]));
  const speeds = rates(samples);
  const peak = `At most ${rounded(Math.max(...speeds))} chunks per second`;
  const widest = `At most ${count(Math.max(...cores), "core")} and ${count(Math.max(...machines), "machine")}`;
  return html`<div class="columns">
    <${Chart} title="Throughput" summary=${peak} lines=${THROUGHPUT} data=${[times, speeds]} />
    <${Chart} title="Spread" summary=${widest} lines=${SPREAD} data=${[times, cores, machines]} whole />
  </div>`;
}

/** Number of days in the chart of a machine's work. */
const DAYS = 30;
const DAY_MS = 86_400_000;
const DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", timeZone: "UTC" });

/** Bars with the CPU time that this machine has given on each of the latest days. */
export function DayChart({ work: { today, days } }) {
  const bars = Array.from({ length: DAYS }, (_, at) => {
    const ms = Date.parse(today) - (DAYS - 1 - at) * DAY_MS;
    return { label: DAY.format(ms), cpu_seconds: 0, chunks: 0, ...days.find((day) => Date.parse(day.name) === ms) };
  });
  const [pointed, setPointed] = useState(null);
  const most = Math.max(...bars.map((bar) => bar.cpu_seconds));
  const { label, cpu_seconds, chunks } = bars[pointed ?? DAYS - 1];
  const told = html`<span class="soft">${label}: ${duration(cpu_seconds)}, ${count(chunks, "chunk")}</span>`;
  return html`<${Card} title="CPU time per day" tools=${told}>
    <small>${duration(most)}</small>
    <div class="days" role="img" aria-label="CPU time on each of ${DAYS} days. At most ${duration(most)}."
      onPointerLeave=${() => setPointed(null)}>
      ${bars.map((bar, at) => html`<div onPointerEnter=${() => setPointed(at)}>
        ${bar.chunks > 0 && html`<div style=${{ height: `${(100 * bar.cpu_seconds) / (most || 1)}%` }} />`}
      </div>`)}
    </div>
    <small class="apart"><span>${bars[0].label}</span><span>${bars[DAYS - 1].label}</span></small>
  <//>`;
}

function options(lines, whole, colours, onCursor) {
  const axis = {
    stroke: colours("soft"),
    font: `12px ${getComputedStyle(document.body).fontFamily}`,
    grid: { stroke: colours("grid"), width: 1 },
    ticks: { show: false },
  };
  const time = (seconds) => (seconds % 1 ? `${rounded(seconds)}s` : duration(seconds));
  const series = lines.map(({ colour, area, dashed }) => ({
    stroke: colours(colour),
    // The colours of the theme have six hexadecimal digits. Two more digits make them translucent.
    fill: area ? `${colours(colour)}22` : undefined,
    dash: dashed ? [6, 5] : undefined,
    width: 2,
    points: { show: false },
    paths: whole ? uPlot.paths.stepped({ align: 1 }) : undefined,
  }));
  return {
    height: HEIGHT,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: { x: { time: false }, y: { range: (_, least, most) => [0, most * 1.15 || 1] } },
    axes: [
      { ...axis, grid: { show: false }, size: 26, space: 70, incrs: TIME_STEPS, values: (_, ticks) => ticks.map(time) },
      { ...axis, size: 46, ...(whole && { incrs: WHOLE_STEPS }), values: (_, ticks) => ticks.map(compact) },
    ],
    series: [{}, ...series],
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx)] },
  };
}

/** Card with a chart. `data` holds the times, and then the values of each line. `whole` is true for counts. */
function Chart({ title, summary, lines, data, whole }) {
  const [element, width] = useWidth();
  const colours = useColours();
  const plot = useRef();
  const [pointed, setPointed] = useState(null);
  useEffect(() => {
    if (!width) return;
    const created = new uPlot({ width, ...options(lines, whole, colours, setPointed) }, data, element.current);
    plot.current = created;
    return () => created.destroy();
  }, [width, colours]);
  useEffect(() => plot.current?.setData(data), [data]);
  const at = data[0][pointed] == null ? null : pointed;
  const legend = html`<ul class="legend">
    ${at != null && html`<li>at ${runningTime(data[0][at])}</li>`}
    ${lines.map(({ label, colour, dashed }, index) => html`<li>
      <span class="line ${dashed ? "dashed" : ""}" style=${{ color: `var(--${colour})` }} />
      <span>${at != null && html`<b>${rounded(data[index + 1][at])} </b>`}${label}</span>
    </li>`)}
  </ul>`;
  return html`<${Card} title=${title} tools=${legend}>
    <div class="chart" ref=${element} role="img" aria-label="${title} over time. ${summary}." />
  <//>`;
}
