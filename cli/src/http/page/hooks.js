// Hooks that connect components to the node and to the browser.

import { request } from "./api.js";
import { live, untilBeat } from "./live.js";
import { useEffect, useLayoutEffect, useRef, useState } from "./vendor/htm-preact.js";

/**
 * Fetches the JSON at `path`, and returns `{ data, failure }`. Both are undefined until the first response arrives.
 *
 * The hook fetches again when `version` changes, and at the interval `everyMs` if that option is set. At most one
 * request is in flight, and an unchanged response renders nothing. If `path` is null, the hook fetches nothing.
 */
export function useResource(path, { everyMs, version } = {}) {
  const [result, setResult] = useState({});
  const visible = useVisible();
  const connected = live.value.connection === "open";
  useEffect(() => {
    if (!path || !visible || !connected) return;
    const stop = new AbortController();
    let timer;
    const load = async () => {
      try {
        const text = await (await request("GET", path, { signal: stop.signal })).text();
        setResult((old) => (old.path === path && old.text === text ? old : { path, text, data: JSON.parse(text) }));
      } catch (failure) {
        if (stop.signal.aborted) return;
        // Without a response, the last data stays on the screen. The page's banner reports a lost connection.
        setResult((old) => (old.path === path && old.data && !failure.status ? old : { path, failure }));
      }
      if (everyMs && !stop.signal.aborted) timer = setTimeout(load, untilBeat(everyMs));
    };
    load();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [path, everyMs, version, visible, connected]);
  return result.path === path ? result : {};
}

/** Returns `{ send, failure }`. `send` sends a request that changes something, and resolves to true on success. */
export function useCommand() {
  const [state, setState] = useState({});
  const send = async (method, path) => {
    // A double click sends one request. Another command must pass, because an event can overtake the last response.
    if (state.pending === path) return false;
    setState({ pending: path });
    const failure = await request(method, path).then(() => null, (failure) => failure);
    setState({ failure });
    return !failure;
  };
  return { send, failure: state.failure };
}

/** Returns the value of `read()`, and renders again when `target` fires the event `name`. */
function useBrowserValue(target, name, read) {
  const [value, setValue] = useState(read);
  useLayoutEffect(() => {
    const changed = () => setValue(read());
    target.addEventListener(name, changed);
    return () => target.removeEventListener(name, changed);
  }, []);
  return value;
}

function useVisible() {
  return useBrowserValue(document, "visibilitychange", () => !document.hidden);
}

const DARK = matchMedia("(prefers-color-scheme: dark)");

/** Returns a function from the name of a CSS colour variable to its value. The function changes with the colour scheme. */
export function useColours() {
  return useBrowserValue(DARK, "change", () => {
    const style = getComputedStyle(document.documentElement);
    const known = {};
    return { of: (name) => (known[name] ??= style.getPropertyValue(`--${name}`).trim()) };
  }).of;
}

/** Returns a reference for an element, and the element's width in pixels. The width is 0 before the first layout. */
export function useWidth() {
  const element = useRef();
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(Math.floor(entry.contentRect.width)));
    observer.observe(element.current);
    return () => observer.disconnect();
  }, []);
  return [element, width];
}

/** Returns true if `value` has not changed for `ms` milliseconds. */
export function useUnchanged(value, ms) {
  const [settled, setSettled] = useState();
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), ms);
    return () => clearTimeout(timer);
  }, [value]);
  return settled === value;
}
