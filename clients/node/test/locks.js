"use strict";

const assert = require("node:assert/strict");
const path = require("node:path");
const { send } = require("./site.js");

const LIBRARY = path.dirname(require.resolve("connect-klatch"));

/** Asks the node whether a session stays locked for `wait`, by trying to lock it. */
async function isLocked(node, id, wait = "50ms") {
  const url = `${node.url}/v1/session/lock`;
  const headers = { "Klatch-Session": id };
  const { status, body } = await send(url, { method: "POST", headers }, JSON.stringify({ wait }));
  if (status === 423) return true;
  assert.ok(status < 300, body);
  await send(url, { method: "DELETE", headers: { ...headers, "Klatch-Lock": JSON.parse(body).token } });
  return false;
}

async function untilUnlocked(node, id) {
  assert.equal(await isLocked(node, id, "20s"), false, "the session stays locked");
}

/**
 * Returns a growing list with a function for each of the library's timeouts of `ms`, which fires only when that is
 * called. Other timeouts are left alone: an earlier test's WebSocket server starts one of 30 seconds as it closes.
 */
function captureTimers(t, ms) {
  const callbacks = [];
  const original = setTimeout;
  t.mock.method(globalThis, "setTimeout", (callback, delay, ...args) => {
    if (delay !== ms || !new Error().stack.includes(LIBRARY)) return original(callback, delay, ...args);
    callbacks.push(callback);
    return original(() => {}, 0);
  });
  return callbacks;
}

module.exports = { captureTimers, isLocked, untilUnlocked };
