// The chunk map of a job: a canvas of cells with a legend, which the pointer and the keyboard can explore.

import { STATES, arrange, cellLook, countStates, isSameLook, machineLook, paint } from "./cells.js";
import { machineName, number } from "./format.js";
import { useColours, useWidth } from "./hooks.js";
import { Card, Choice, Pending } from "./parts.js";
import { chunkLink, chunksLink, go } from "./route.js";
import { html, useLayoutEffect, useMemo, useRef, useState } from "./vendor/htm-preact.js";

const COLOURINGS = [["state", "By state"], ["machine", "By machine"]];
/** Width of the tooltip in CSS pixels, as in views.css. */
const TIP_WIDTH = 230;

/** Card with the map of a job. `resource` is the map as `useResource` returns it. */
export function ChunkMap({ job, resource }) {
  const [colouring, setColouring] = useState("state");
  const map = resource.data;
  const shared = { map, ended: !["running", "detached"].includes(job.state), byMachine: colouring === "machine" };
  const tools = html`<div class="buttons">
    <${Choice} label="Colours of the map" choices=${COLOURINGS} value=${colouring} onChange=${setColouring} />
    <a class="button" href=${chunksLink(job)}>List</a>
  </div>`;
  return html`<${Card} title="Chunks" tools=${tools}>
    ${!map ? html`<${Pending} resource=${resource} />` : html`<${Explorer} job=${job} ...${shared} />
      <div class="under-map">
        <${Legend} ...${shared} />
        <small id="map-help">
          ${map.width > 1 ? `A square stands for ${number(map.width)} chunks. ` : "A square is one chunk. "}
          Click one, or use the arrow keys and Enter.
        </small>
      </div>`}
  <//>`;
}

/** Returns the title of a cell, and a sentence about its chunks. */
function describe(map, index, ended) {
  const cell = map.cells[index];
  const first = map.first_chunk + index * map.width;
  const single = cell.chunks === 1;
  const states = Object.entries(countStates(cell, ended)).filter(([, chunks]) => chunks > 0);
  const text = states.map(([state, chunks]) => (single ? "" : `${number(chunks)} `) + STATES[state].label).join(", ");
  const machine = map.peers[cell.holder ?? cell.worker];
  return [
    single ? `Chunk ${number(first)}` : `Chunks ${number(first)} to ${number(first + cell.chunks - 1)}`,
    machine ? `${text}, ${single ? "" : "mostly "}on ${machineName(machine)}` : text,
  ];
}

/** Returns the cell to which a key moves the cursor, or undefined for other keys. */
function moved(key, index, columns, last) {
  const steps = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns, Home: -index, End: last - index };
  if (!Object.hasOwn(steps, key)) return undefined;
  const target = index + steps[key];
  return target < 0 || target > last ? index : target;
}

/** The canvas with its cursor. The cursor is an element above the canvas, so moving it paints no cell. */
function Explorer({ job, map, ended, byMachine }) {
  const [element, width] = useWidth();
  const [hovered, setHovered] = useState(null);
  const [selected, setSelected] = useState(0);
  const [keyboard, setKeyboard] = useState(false);
  // A screen reader gets a cell's description once per key, and not at each change of the cell.
  const [spoken, setSpoken] = useState("");
  const scale = devicePixelRatio;
  const layout = useMemo(() => arrange(map.cells.length, width, scale), [map.cells.length, width, scale]);
  const last = map.cells.length - 1;

  const cellAt = ({ clientX, clientY }) => {
    const { left, top } = element.current.getBoundingClientRect();
    const [column, row] = [clientX - left, clientY - top].map((offset) => Math.floor(offset / layout.pitch));
    const index = row * layout.columns + Math.min(column, layout.columns - 1);
    return index >= 0 && index <= last ? index : null;
  };
  const open = (index) => {
    if (!map.cells[index]) return;
    const [from, { chunks }] = [map.first_chunk + index * map.width, map.cells[index]];
    const state = chunks > 1 && countStates(map.cells[index], ended).failed > 0 ? "failed" : null;
    setSelected(index);
    go(chunks === 1 ? chunkLink(job, from) : chunksLink(job, { from, to: from + chunks, state }));
  };
  const select = (index) => {
    if (!map.cells[index]) return;
    setSelected(index);
    setKeyboard(true);
    setHovered(null);
    setSpoken(describe(map, index, ended).join(": "));
  };
  const press = (event) => {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const target = moved(event.key, selected, layout.columns, last);
    if (target !== undefined) select(target);
    else if (event.key === "Enter" || event.key === " ") open(selected);
    else return;
    event.preventDefault();
  };

  const shown = hovered ?? (keyboard ? selected : null);
  return html`<div class="map" ref=${element} tabindex="0" role="application" aria-label="Map of the chunks"
      aria-describedby="map-help" onKeyDown=${press} onClick=${(event) => open(cellAt(event))}
      onFocus=${(event) => event.target.matches(":focus-visible") && select(selected)} onBlur=${() => setKeyboard(false)}
      onPointerMove=${(event) => setHovered(cellAt(event))} onPointerLeave=${() => setHovered(null)}>
      <${Cells} map=${map} ended=${ended} byMachine=${byMachine} layout=${layout} width=${width} />
      ${map.cells[shown] && html`<${Cursor} index=${shown} layout=${layout} width=${width}
        text=${describe(map, shown, ended)} />`}
    </div>
    <div class="unseen" aria-live="polite">${spoken}</div>`;
}

function Cursor({ index, layout: { columns, pitch, gap }, width, text: [title, details] }) {
  const [x, y] = [(index % columns) * pitch, Math.floor(index / columns) * pitch];
  const left = Math.max(0, Math.min(x + pitch / 2 - TIP_WIDTH / 2, width - TIP_WIDTH));
  const side = `${pitch - gap}px`;
  return html`<div class="cursor" style=${{ width: side, height: side, transform: `translate(${x}px, ${y}px)` }} />
    <div class="tip" aria-hidden="true" style=${{ transform: `translate(${left}px, calc(${y - 8}px - 100%))` }}>
      <b>${title}</b>${details}
    </div>`;
}

/** Canvas of all cells. After an update of the map, it paints only the cells whose look has changed. */
function Cells({ map, ended, byMachine, layout, width }) {
  const canvas = useRef();
  const colours = useColours();
  const { columns, pitch, gap, scale, height } = layout;
  const painted = useRef([]);
  useLayoutEffect(() => {
    // Setting the size clears the canvas.
    Object.assign(canvas.current, { width: Math.round(width * scale), height: Math.round(height * scale) });
    painted.current = [];
  }, [layout, colours]);
  useLayoutEffect(() => {
    if (!width) return;
    const context = canvas.current.getContext("2d");
    const [step, side] = [pitch, pitch - gap].map((length) => Math.round(length * scale));
    map.cells.forEach((cell, index) => {
      const look = cellLook(cell, ended, byMachine);
      if (isSameLook(look, painted.current[index])) return;
      painted.current[index] = look;
      paint(context, colours, look, (index % columns) * step, Math.floor(index / columns) * step, side);
    });
  }, [map, ended, byMachine, layout, colours]);
  return html`<canvas ref=${canvas} aria-hidden="true" style=${{ height: `${width && height}px` }} />`;
}

/** Small square with a look of the map. */
export function Swatch({ look }) {
  const canvas = useRef();
  const colours = useColours();
  const side = Math.round(14 * devicePixelRatio);
  useLayoutEffect(() => paint(canvas.current.getContext("2d"), colours, look, 0, 0, side), [look, colours, side]);
  return html`<canvas class="swatch" ref=${canvas} width=${side} height=${side} aria-hidden="true" />`;
}

/** Legend of the map, with the exact number of chunks in each state. */
function Legend({ map, ended, byMachine }) {
  const totals = useMemo(() => {
    const whole = { chunks: 0, sealed: 0, given_up: 0, failed: 0, done: 0, running: 0, held: 0 };
    for (const cell of map.cells) {
      for (const field in cell) if (field in whole) whole[field] += cell[field];
    }
    return Object.entries(countStates(whole, ended));
  }, [map, ended]);
  const states = totals.filter(([state, chunks]) => (state === "done" ? !byMachine : chunks > 0));
  const machines = byMachine ? map.peers.map((peer, index) => [machineLook(index), machineName(peer)]) : [];
  const own = machines.filter(([look]) => look !== machineLook(Infinity));
  if (own.length < machines.length) own.push([machineLook(Infinity), "other machines"]);
  return html`<ul class="legend" aria-label="Legend">
    ${own.map(([look, name]) => html`<li><${Swatch} look=${look} />${name}</li>`)}
    ${states.map(([state, chunks]) => html`<li key=${state}>
      <${Swatch} look=${STATES[state].look} /><span><b>${number(chunks)}</b> ${STATES[state].label}</span>
    </li>`)}
  </ul>`;
}
