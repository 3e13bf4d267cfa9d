// The WebSocket to the inviting node. It connects again by itself until the node or the visitor ends it.
// crates/node/src/tabs/messages.rs defines the messages.

/**
 * @typedef {{ type: "job", job: number, program: string, data: string[], entry: string | null, millis: number }} JobOrder
 * @typedef {JobOrder
 *   | { type: "forget", job: number }
 *   | { type: "part", job: number, chunk: number }
 *   | { type: "run", job: number, chunk: number, head: number }
 *   | { type: "drop", job: number, chunk: number }
 *   | { type: "accepted", chunks: number, number: number }
 *   | { type: "alive" }} Order
 * @typedef {{ type: string, job?: number, chunk?: number, len?: number, reason?: string }} Reply
 * @typedef {{ release: string, protocol: string, key: string, name: string, is_named: string, device: string, cores: string }} Hello
 * @typedef {Uint8Array<ArrayBuffer>} Bytes
 *
 * @typedef {object} Listener
 * @property {(order: Order, payload: Bytes) => void} onOrder
 * @property {() => void} onLost Called when all orders so far have become void.
 * @property {(reason: string) => void} onEnd Called when the node has sent this tab away.
 */

/** Interval between two signs of life, and time without one after which the connection counts as dead. */
const ALIVE_MS = 1500;
const SILENCE_MS = 8000;
/** Shortest and longest pause before the next attempt to connect. */
const PAUSE_MS = [250, 5000];

export class Connection {
  /** True if the node has answered on the present connection. */
  isOpen = false;
  /** @type {WebSocket | undefined} */
  #socket;
  #url;
  #listener;
  #pause = PAUSE_MS[0];
  /** Timer for the next attempt, or for the node's silence. */
  #timer = 0;
  #sentAt = 0;
  #events = new AbortController();

  /** @param {Hello} hello @param {Listener} listener */
  constructor(hello, listener) {
    this.#url = new URL(`socket?${new URLSearchParams(hello)}`, location.href).href.replace(/^http/, "ws");
    this.#listener = listener;
    const options = { signal: this.#events.signal };
    const wake = () => this.isOpen || this.#connect();
    // The node gives the chunks of a closed connection to others at once.
    document.addEventListener("freeze", () => this.#disconnect(), options);
    addEventListener("pagehide", () => this.#disconnect(), options);
    for (const name of ["resume", "visibilitychange"]) document.addEventListener(name, wake, options);
    addEventListener("pageshow", wake, options);
    addEventListener("online", () => this.#connect(), options);
    this.#connect();
  }

  /** @param {Reply} reply @param {Uint8Array} payload */
  send(reply, payload = new Uint8Array()) {
    const head = new TextEncoder().encode(JSON.stringify(reply));
    const message = new Uint8Array(4 + head.length + payload.length);
    new DataView(message.buffer).setUint32(0, head.length, true);
    message.set(head, 4);
    message.set(payload, 4 + head.length);
    if (this.isOpen) this.#socket?.send(message);
    this.#sentAt = Date.now();
  }

  /** Connects at once, unless an attempt is under way. */
  retry() {
    if (!this.#socket) this.#connect();
  }

  close() {
    this.#events.abort();
    this.#disconnect();
  }

  #connect() {
    this.#disconnect();
    const socket = (this.#socket = new WebSocket(this.#url));
    socket.binaryType = "arraybuffer";
    socket.onmessage = ({ data }) => this.#receive(data);
    socket.onclose = ({ reason }) => {
      this.#disconnect();
      // Browsers delay a WebSocket after many failed ones, so the page waits until the node is back.
      if (reason === "away") return;
      if (reason && reason !== "lost") return this.#listener.onEnd(reason);
      this.#connectAfter(this.#pause);
      this.#pause = Math.min(2 * this.#pause, PAUSE_MS[1]);
    };
    this.#connectAfter(SILENCE_MS);
  }

  /** @param {number} ms */
  #connectAfter(ms) {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#connect(), ms);
  }

  #disconnect() {
    clearTimeout(this.#timer);
    if (!this.#socket) return;
    this.#socket.onmessage = this.#socket.onclose = null;
    this.#socket.close();
    this.#socket = undefined;
    this.isOpen = false;
    this.#listener.onLost();
  }

  /** @param {ArrayBuffer} message */
  #receive(message) {
    this.isOpen = true;
    this.#pause = PAUSE_MS[0];
    this.#connectAfter(SILENCE_MS);
    // A hidden tab gets messages, but its timers may stand still for a minute.
    if (Math.abs(Date.now() - this.#sentAt) >= ALIVE_MS) this.send({ type: "alive" });
    const length = new DataView(message).getUint32(0, true);
    const order = JSON.parse(new TextDecoder().decode(new Uint8Array(message, 4, length)));
    this.#listener.onOrder(order, new Uint8Array(message, 4 + length));
  }
}
