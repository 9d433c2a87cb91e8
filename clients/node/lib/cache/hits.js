"use strict";

const { inBackground } = require("../client/context.js");

const MIN_INTERVAL_MS = 1_000;
const MAX_DELAY_MS = 5_000;
const MAX_CACHES = 100; // in one report

/** Counts the hits in this process. A call of `check` reports them, for the console and the metrics. */
class Hits {
  /** @type {Map<string, { hits: number }>} */
  #counters = new Map(); // by the name of the cache
  #nextReport = 0;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  #report;

  /** @param {() => void} report makes a call of `check` in the background */
  constructor(report) {
    this.#report = report;
  }

  /**
   * Returns an object whose `hits` the cache increments.
   *
   * @param {string} name
   */
  counterOf(name) {
    const counter = { hits: 0 };
    this.#counters.set(name, counter);
    return counter;
  }

  /** Returns the hits since the last report, by the name of the cache, or undefined if it is too early for another. */
  take() {
    if (performance.now() < this.#nextReport) return undefined;
    this.#nextReport = performance.now() + MIN_INTERVAL_MS;
    const used = this.#used().slice(0, MAX_CACHES);
    const hits = Object.fromEntries(used.map(([name, counter]) => [name, counter.hits]));
    for (const [, counter] of used) counter.hits = 0;
    return hits;
  }

  /** Makes sure that the next hits are reported, even if other calls carry all checks. */
  reportSoon() {
    this.#timer ??= inBackground(() => setTimeout(() => this.#onTimer(), MAX_DELAY_MS).unref());
  }

  close() {
    this.#report = () => {};
    clearTimeout(this.#timer);
  }

  #onTimer() {
    this.#timer = undefined;
    if (this.#used().length > 0) this.#report();
  }

  #used() {
    return [...this.#counters].filter(([, counter]) => counter.hits > 0);
  }
}

module.exports = { Hits };
