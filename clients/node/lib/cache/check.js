"use strict";

const ADMISSION_MS = 100; // how long the middleware may hold a request, which perhaps needs no cache

/** One question to a node: what has been invalidated? It serves the requests that began before it was sent. */
class Check {
  serial = Infinity; // checks are numbered in the order of sending
  sentAt = Infinity;
  grants = Infinity; // the count of locks and turns whose previous holders' changes it knows
  coversUntil = Infinity;
  rides = false; // it is a request's first check, and that request's gets carry it
  ended = false;
  /** @type {InstanceType<typeof import("./purges.js").Purges> | undefined} */
  purges; // those that have its reply; undefined if it has failed
  /** @type {number | undefined} */
  epoch;
  /** @type {Promise<void> | undefined} */
  #done;
  /** @type {(() => void) | undefined} */
  #resolve;
  /** @type {Promise<void> | undefined} */
  #admission;

  /** Resolves when the check has ended. */
  get done() {
    return (this.#done ??= this.ended ? Promise.resolve() : new Promise((resolve) => (this.#resolve = resolve)));
  }

  /** Resolves when the check has ended, or when the first request has waited for ADMISSION_MS. */
  get admission() {
    return (this.#admission ??= new Promise((resolve) => {
      const timer = setTimeout(resolve, ADMISSION_MS);
      this.done.then(() => {
        clearTimeout(timer);
        resolve();
      });
    }));
  }

  /**
   * Only the first call counts. Without `purges`, the check has failed.
   *
   * @param {number} coversUntil
   * @param {InstanceType<typeof import("./purges.js").Purges>} [purges]
   * @param {number} [epoch]
   */
  end(coversUntil, purges, epoch) {
    if (this.ended) return;
    this.coversUntil = coversUntil;
    this.purges = purges;
    this.epoch = epoch;
    this.ended = true;
    this.#resolve?.();
  }
}

module.exports = { Check };
