"use strict";

// A read can run its load instead, so it waits only this long for a node. The call itself goes on, since giving it up
// would make the sessions avoid a node that is merely slow.
const OVERDUE_MS = 1_000;
const STEP_MS = 100;

/**
 * Calls `expire` after `ms`, unless the returned function is called first. The time passes in steps, so that an
 * application that blocks its event loop for a second does not take that for an outage, and query its database.
 *
 * @param {() => void} expire
 */
function whenOverdue(expire, ms = OVERDUE_MS) {
  let left = ms;
  const timer = setTimeout(() => {
    left -= STEP_MS;
    if (left > 0) timer.refresh();
    else expire();
  }, STEP_MS);
  return () => clearTimeout(timer);
}

/**
 * Settles like `promise`, or resolves with undefined when that is overdue.
 *
 * @template T
 * @param {Promise<T>} promise
 * @returns {Promise<T | undefined>}
 */
function unlessOverdue(promise, ms = OVERDUE_MS) {
  return new Promise((resolve, reject) => {
    const stop = whenOverdue(() => resolve(undefined), ms);
    promise.then(resolve, reject).then(stop);
  });
}

module.exports = { OVERDUE_MS, unlessOverdue, whenOverdue };
