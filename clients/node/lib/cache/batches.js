"use strict";

const MAX_BYTES = 200 << 10; // of the items of one call, as JSON; a larger item goes alone

/**
 * Combines items into calls, of which only a few are in flight. An item that has to wait joins the next call with the
 * same header. So 20,000 invalidations under `Promise.all` take about twenty calls, and the sessions, which share the
 * connections, do not queue behind them.
 *
 * @template Header, Item, Result
 */
class Batches {
  #limits;
  #send;
  #calls = 0;
  /** @type {Map<string, { items: Item[], bytes: number, results: Promise<Result[]> }>} */
  #open = new Map(); // the batches that can still take items, by the JSON of their header
  /** @type {{ resolve: (value?: unknown) => void, reject: (error: unknown) => void }[]} */
  #waiting = []; // the batches that wait for a call to end, the oldest first

  /**
   * @param {{ calls: number, items: number }} limits how many calls may be in flight, and how many items each may have
   * @param {(header: Header, items: Item[]) => Promise<Result[]>} send makes a call, and returns a result for each item
   */
  constructor(limits, send) {
    this.#limits = limits;
    this.#send = send;
  }

  /**
   * Sends an item in a call that has not begun yet, and returns its result.
   *
   * @param {Header} header
   * @param {Item} item
   */
  async add(header, item, bytes = 0) {
    const group = JSON.stringify(header);
    let batch = this.#open.get(group);
    if (!batch || batch.items.length === this.#limits.items || batch.bytes + bytes > MAX_BYTES) {
      /** @type {Item[]} */
      const items = [];
      batch = { items, bytes: 0, results: this.#run(group, header, items) };
      this.#open.set(group, batch);
    }
    batch.bytes += bytes;
    const index = batch.items.push(item) - 1;
    return (await batch.results)[index];
  }

  /**
   * Fails the batches that wait. In an outage, each would otherwise sit through the timeouts of all earlier ones.
   *
   * @param {unknown} error
   */
  failWaiting(error) {
    for (const { reject } of this.#waiting.splice(0)) reject(error);
  }

  /**
   * @param {string} group
   * @param {Header} header
   * @param {Item[]} items
   */
  async #run(group, header, items) {
    try {
      await this.#takeRoom(); // even if there is room, the caller's other items join meanwhile
    } finally {
      if (this.#open.get(group)?.items === items) this.#open.delete(group);
    }
    try {
      return await this.#send(header, items);
    } finally {
      const next = this.#waiting.shift();
      if (next) next.resolve();
      else this.#calls--;
    }
  }

  async #takeRoom() {
    if (this.#calls < this.#limits.calls) this.#calls++;
    else await new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }
}

module.exports = { Batches };
