"use strict";

const { ATTEMPT_MS } = require("./call.js");

/**
 * Makes a call without which the web request can go on, such as the wait for a turn. Returns the node's response,
 * whatever its status, or undefined if there is none.
 *
 * The node may delay its response for `wait` milliseconds. Such a call shares the limit of the attempts that wait for
 * a lock, and moves to the next node if its own fails. Any other call has one attempt.
 *
 * @param {InstanceType<typeof import("./cluster.js").Cluster>} cluster
 * @param {{ method: string, path: string, headers: object }} request
 * @param {{ affinity?: string, wait?: number }} options
 */
async function callAdvisory(cluster, request, { affinity = "", wait = 0 }) {
  const callBegan = performance.now();
  const timeout = ATTEMPT_MS + wait;
  const options = { timeout, callBegan, deadline: callBegan + timeout, waiting: wait > 0 };
  for (const address of cluster.candidates(affinity)) {
    if (options.waiting && !address.canWait) break;
    try {
      return await address.send(request, options);
    } catch {
      if (performance.now() >= callBegan + wait) break;
    }
  }
  return undefined;
}

module.exports = { callAdvisory };
