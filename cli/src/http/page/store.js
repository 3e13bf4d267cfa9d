// Shared state that components can subscribe to.

import { useLayoutEffect, useState } from "./vendor/htm-preact.js";

/** Object that several components read. Each update replaces the object, and renders its readers again. */
export class Store {
  #readers = new Set();

  constructor(value) {
    this.value = value;
  }

  /** Replaces the given fields of the stored object. */
  update(fields) {
    this.value = { ...this.value, ...fields };
    for (const reader of this.#readers) reader(this.value);
  }

  /** Returns the stored object, and subscribes the calling component to its updates. This method is a hook. */
  use() {
    const [, reader] = useState(this.value);
    useLayoutEffect(() => {
      this.#readers.add(reader);
      return () => this.#readers.delete(reader);
    }, []);
    return this.value;
  }
}
