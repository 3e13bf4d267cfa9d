// Keeps the screen on while this device works. Only a page with TLS can ask for that. Without it, Chromium keeps the screen
// on for a visible live video, so the page shows its activity as one. Other browsers would need a sound.

/** Interval between two frames of the video, and number of its bars. */
const FRAME_MS = 500;
const BARS = 60;

/** Means by which this browser keeps the screen on, if it has one. */
export const MEANS = navigator.wakeLock ? "lock" : navigator.userAgent.includes("Chrome/") ? "video" : undefined;

/**
 * Keeps the screen on until the returned function is called.
 * @param {HTMLVideoElement} video
 * @param {() => boolean} isWorking
 * @returns {() => void}
 */
export function keepAwake(video, isWorking) {
  return MEANS === "lock" ? lock() : MEANS === "video" ? film(video, isWorking) : () => {};
}

function lock() {
  const request = () => navigator.wakeLock.request().catch(() => undefined);
  let held = request();
  // The lock of a hidden page ends.
  const renew = () => document.hidden || (held = request());
  document.addEventListener("visibilitychange", renew);
  return () => {
    document.removeEventListener("visibilitychange", renew);
    held.then((it) => it?.release());
  };
}

/** @param {HTMLVideoElement} video @param {() => boolean} isWorking */
function film(video, isWorking) {
  const canvas = Object.assign(document.createElement("canvas"), { width: 16 * BARS, height: 64 });
  const pen = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
  let bars = Array(BARS).fill(false);
  const draw = () => {
    const style = getComputedStyle(video);
    bars = [...bars.slice(1), isWorking()];
    pen.fillStyle = style.backgroundColor;
    pen.fillRect(0, 0, canvas.width, canvas.height);
    pen.fillStyle = style.color;
    bars.forEach((isBusy, at) => pen.fillRect(16 * at + 3, isBusy ? 8 : 30, 10, isBusy ? 48 : 4));
    if (video.paused) video.play().catch(() => {});
  };
  Object.assign(video, { srcObject: canvas.captureStream(), hidden: false });
  const timer = setInterval(draw, FRAME_MS);
  draw();
  return () => {
    clearInterval(timer);
    Object.assign(video, { srcObject: null, hidden: true });
  };
}
