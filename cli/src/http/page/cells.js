// Layout and appearance of the chunk map's cells. A cell stands for a range of chunks, so the cost of painting does not
// depend on the size of the job. Each state and each machine has a mark as well as a colour.

/** Smallest and largest distance between two cells, in CSS pixels. */
const PITCH = { least: 8, most: 36 };
/** Height in CSS pixels that the map should not exceed if its cells can shrink. */
const HEIGHT = 280;
/** Number of levels to which a partly finished cell can be filled. */
const LEVELS = 8;

/** Lines of each mark, as `[x1, y1, x2, y2]` in a square with sides of 1. */
const MARKS = {
  cross: [[0.28, 0.28, 0.72, 0.72], [0.72, 0.28, 0.28, 0.72]],
  slash: [[0.7, 0.3, 0.3, 0.7]],
  backslash: [[0.3, 0.3, 0.7, 0.7]],
  dash: [[0.3, 0.5, 0.7, 0.5]],
  pipe: [[0.5, 0.3, 0.5, 0.7]],
  plus: [[0.3, 0.5, 0.7, 0.5], [0.5, 0.3, 0.5, 0.7]],
  corner: [[0.3, 0.3, 0.3, 0.7], [0.3, 0.7, 0.7, 0.7]],
  dot: [[0.46, 0.5, 0.54, 0.5], [0.5, 0.46, 0.5, 0.54]],
  play: [[0.38, 0.3, 0.38, 0.7], [0.38, 0.3, 0.7, 0.5], [0.38, 0.7, 0.7, 0.5]],
};

/**
 * States of a chunk, in the order of the legend. A look has a `colour` (a CSS variable), and optionally a `mark`, a
 * `level` up to which the cell is filled, or an `outline` instead of a filling.
 */
export const STATES = {
  done: { label: "done", look: { colour: "run" } },
  checking: { label: "being checked", look: { colour: "between", mark: "dash" } },
  running: { label: "running", look: { colour: "start", mark: "play" } },
  queued: { label: "queued", look: { colour: "axis", outline: true } },
  waiting: { label: "not started", look: { colour: "track" } },
  unfinished: { label: "unfinished", look: { colour: "track" } },
  retried: { label: "to be retried", look: { colour: "tail", mark: "slash" } },
  failed: { label: "failed", look: { colour: "bad", mark: "cross" } },
};

/** Looks of the machines. All machines after the seventh share the last look. */
const MACHINES = [
  { colour: "c0" },
  { colour: "c2", mark: "dot" },
  { colour: "c5", mark: "pipe" },
  { colour: "c3", mark: "backslash" },
  { colour: "c6", mark: "plus" },
  { colour: "c4", mark: "dash" },
  { colour: "c1", mark: "corner" },
  { colour: "c7", mark: "slash" },
];

/** Returns the look of the machine with the given index in a job's list of peers. */
export function machineLook(index) {
  return MACHINES[Math.min(index, MACHINES.length - 1)];
}

/** Returns the number of a cell's chunks in each state. If the job has ended, no failed chunk is retried. */
export function countStates({ chunks, sealed = 0, given_up = 0, failed = 0, done = 0, running = 0, held = 0 }, ended) {
  const rest = chunks - sealed - failed - done - running - held;
  return {
    done: sealed - given_up,
    checking: done,
    running,
    queued: held,
    waiting: ended ? 0 : rest,
    unfinished: ended ? rest : 0,
    retried: ended ? 0 : failed,
    failed: given_up + (ended ? failed : 0),
  };
}

/** Returns the look of a cell. A single failure outweighs all other chunks of its cell, so that no failure is hidden. */
export function cellLook(cell, ended, byMachine) {
  const counts = countStates(cell, ended);
  if (counts.failed > 0) return STATES.failed.look;
  if (counts.retried > 0) return STATES.retried.look;
  if (counts.running > 0) return STATES.running.look;
  if (counts.done > 0) {
    const look = byMachine ? machineLook(cell.worker ?? Infinity) : STATES.done.look;
    if (counts.done === cell.chunks) return look;
    return { colour: look.colour, level: Math.max(1, Math.floor((LEVELS * counts.done) / cell.chunks)) / LEVELS };
  }
  if (counts.checking > 0) return STATES.checking.look;
  if (counts.queued === 0) return STATES.waiting.look;
  if (byMachine && cell.holder != null) return { colour: machineLook(cell.holder).colour, outline: true };
  return STATES.queued.look;
}

/** True if two looks paint the same pixels. The second look may be undefined. */
export function isSameLook(a, b) {
  return a.colour === b?.colour && a.mark === b.mark && a.level === b.level && a.outline === b.outline;
}

/**
 * Arranges `cells` squares in rows of at most `width` CSS pixels. `pitch` is the side of a square with its gap. It is a
 * whole number of device pixels, of which `scale` make one CSS pixel, so that all squares are sharp and alike.
 */
export function arrange(cells, width, scale) {
  const fitting = Math.floor(Math.sqrt((width * HEIGHT) / Math.max(cells, 1)));
  const pitch = Math.round(Math.min(Math.max(fitting, PITCH.least), PITCH.most) * scale) / scale;
  const columns = Math.max(1, Math.floor(width / pitch));
  const gap = pitch < 12 ? 1 : pitch < 24 ? 2 : 3;
  return { columns, pitch, gap, scale, height: Math.ceil(Math.ceil(cells / columns) * pitch) };
}

/** Paints a look into a square of a canvas, given in device pixels. `colours` resolves the names of colours. */
export function paint(context, colours, { colour, mark, level, outline }, x, y, side) {
  const box = (name, inset, top = 0) => {
    context.fillStyle = colours(name);
    context.beginPath();
    context.roundRect(x + inset, y + inset + top, side - 2 * inset, side - 2 * inset - top, side / 6 - inset / 2);
    context.fill();
  };
  context.clearRect(x, y, side, side);
  context.globalAlpha = outline ? 0.55 : 1;
  box(level ? "track" : colour, 0);
  context.globalAlpha = 1;
  if (level) box(colour, 0, Math.round(side * (1 - level)));
  if (outline) box("card", Math.max(1, Math.round(side / 16)));
  if (!mark) return;
  Object.assign(context, { strokeStyle: colours("card"), lineWidth: Math.max(1, side / 9), lineCap: "round" });
  context.beginPath();
  for (const [x1, y1, x2, y2] of MARKS[mark]) {
    context.moveTo(x + x1 * side, y + y1 * side);
    context.lineTo(x + x2 * side, y + y2 * side);
  }
  context.stroke();
}
