"use strict";

const { LOCK_WAIT_MS } = require("../client/client.js");
const { KlatchError } = require("../client/errors.js");

const TIMED_OUT =
  "another withLock block of this request is still running; if that block waits for this call, " +
  "a callback between the two has lost its asynchronous context, and needs AsyncResource.bind";

/**
 * A queue that runs the locked blocks of one request one at a time. The session's lock cannot keep them apart, because
 * it belongs to the whole request. Each block has a queue of its own for the blocks nested in it. Nested blocks
 * therefore wait for each other, but not for the outer block.
 */
class BlockQueue {
  #parent;
  #last = null; // settles when the queue is empty
  #closed = false;

  constructor(parent) {
    this.#parent = parent;
  }

  /** Calls `task` after the earlier tasks have ended, and passes it the queue for nested tasks. */
  async take(task) {
    // This queue is closed once the block that owns it has ended. A timer that the block has started may still call
    // withLock. That call is no longer nested in the block, so it waits in the outer queue.
    if (this.#closed) return this.#parent.take(task);
    const previous = this.#last;
    const { promise: finished, resolve: finish } = Promise.withResolvers();
    const last = Promise.all([previous, finished]).then(() => {
      if (this.#last === last) this.#last = null;
    });
    this.#last = last;
    try {
      if (previous) await waitFor(previous);
      return await task(new BlockQueue(this));
    } finally {
      finish();
    }
  }

  /** Waits until the queue is empty. Later tasks go to the outer queue. */
  async close() {
    while (this.#last) await this.#last;
    this.#closed = true;
  }
}

function waitFor(earlier) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new KlatchError(503, "session-locked", TIMED_OUT)), LOCK_WAIT_MS);
    earlier.then(() => {
      clearTimeout(timer);
      resolve();
    });
  });
}

module.exports = { BlockQueue };
