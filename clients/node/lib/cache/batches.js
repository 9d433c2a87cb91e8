"use strict";

const MAX_BYTES = 960 << 10; // of the items of one call; a larger item goes alone

/**
 * Combines items into calls, of which only a few are in flight. An item that has to wait joins the next call with the
 * same header. So 20,000 invalidations under `Promise.all` take about twenty calls, and the sessions, which share the
 * connections, do not queue behind them.
 *
 * @template Header, Item, Result
 */
class Batches {
  #options;
  #send;
  #calls = 0;
  /** @type {Map<string, { items: Item[], bytes: number, results: Promise<Result[]> }>} */
  #open = new Map(); // the batches that can still take items, by the JSON of their header
  /** @type {{ resolve: (value?: unknown) => void, reject: (error: unknown) => void }[]} */
  #waiting = []; // the batches that wait for a call to end, the oldest first

  /**
   * `calls` is how many calls may be in flight, and `items` how many items each may have. With `failed`, that is the
   * result of each item of a batch that has failed, and `add` never throws.
   *
   * @param {{ calls: number, items: number, sizeOf?: (item: Item) => number, failed?: Result }} options
   * @param {(header: Header, items: Item[]) => Promise<Result[]>} send makes a call, and returns a result for each item
   */
  constructor(options, send) {
    this.#options = options;
    this.#send = send;
  }

  /**
   * Sends items in calls that have not begun yet, and returns their results.
   *
   * @param {Header} header
   * @param {Item[]} items
   */
  async add(header, items) {
    const group = JSON.stringify(header);
    /** @type {{ results: Promise<Result[]>, start: number, end: number }[]} */
    const parts = []; // where the items are in their batches
    for (const item of items) {
      const batch = this.#batchWithRoom(group, header, this.#options.sizeOf?.(item) ?? 0);
      const end = batch.items.push(item);
      const part = parts.at(-1);
      if (part?.results === batch.results) part.end = end;
      else parts.push({ results: batch.results, start: end - 1, end });
    }
    if (parts.length === 1) return (await parts[0].results).slice(parts[0].start, parts[0].end);
    const results = await Promise.all(parts.map((part) => part.results));
    return parts.flatMap(({ start, end }, i) => results[i].slice(start, end));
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
   * @param {number} bytes are counted as part of the batch
   */
  #batchWithRoom(group, header, bytes) {
    let batch = this.#open.get(group);
    if (!batch || batch.items.length === this.#options.items || batch.bytes + bytes > MAX_BYTES) {
      /** @type {Item[]} */
      const items = [];
      const { failed } = this.#options;
      const results = this.#run(group, header, items);
      batch = { items, bytes: 0, results: failed ? results.catch(() => items.map(() => failed)) : results };
      this.#open.set(group, batch);
    }
    batch.bytes += bytes;
    return batch;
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
    if (this.#calls < this.#options.calls) this.#calls++;
    else await new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }
}

module.exports = { Batches };
