"use strict";

// Each `process` of the caches' tests is a KlatchCaches with its own connection to a real node.

const assert = require("node:assert/strict");
const { EventEmitter } = require("node:events");
const { text } = require("node:stream/consumers");
const { setTimeout: sleep } = require("node:timers/promises");
const { KlatchCaches } = require("connect-klatch/cache");
const { listen, send } = require("./site.js");
const { acceptSocket } = require("./sockets.js");

const DOWN = { status: 503, type: "urn:klatch:error:store-unavailable", detail: "down", clusterWide: true };
const NO_SOCKETS = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n";

/**
 * Starts a process of the test's application. A proxy counts its `calls` by operation. `fault(operation, body)` may
 * return a problem to respond with, and `hold(operation, response)` a promise for which the node's response waits. The
 * call itself waits for `delay(operation, body)`. Without `sockets`, the calls are HTTP requests.
 */
async function startProcess(t, node, options, { sockets = true, ignoreErrors = false } = {}) {
  const p = { calls: {}, lines: [], url: node.url, fault() {}, hold() {}, delay() {} };
  async function forward(req, res) {
    if (req.url === "/readyz") return res.end("{}");
    const operation = req.url.split("/").at(-1);
    p.calls[operation] = (p.calls[operation] ?? 0) + 1;
    try {
      const body = await text(req);
      const fields = body && JSON.parse(body.split("\n", 1)[0]); // values may follow the first line
      const fault = p.fault(operation, fields);
      if (fault) return res.writeHead(fault.status).end(JSON.stringify(fault));
      await p.delay(operation, fields);
      const response = await send(p.url + req.url, { method: req.method, headers: req.headers }, body);
      await p.hold(operation, response);
      res.writeHead(response.status, response.headers).end(response.body);
    } catch {
      res.destroy(); // a call in the background has outlived the test
    }
  }
  const nodes = await listen(t, forward, (upgrade) =>
    sockets ? acceptSocket(upgrade, forward) : upgrade.socket.end(NO_SOCKETS),
  );
  const log = (line) => p.lines.push(line);
  p.caches = new KlatchCaches({
    application: t.name,
    nodes,
    discovery: false,
    ignoreErrors,
    logger: { info: log, warn: log },
  });
  t.after(() => p.caches.close());
  p.cache = p.caches.create("test", options);
  p.request = (handler) => {
    const res = Object.assign(new EventEmitter(), { writableEnded: false });
    return p.caches.middleware()({}, res, () => handler(res).finally(() => (res.writableEnded = true)));
  };
  return p;
}

/** Stops the clock by which checks age, so that none expires by itself. Returns a function that advances it. */
function stopClock(t) {
  let now = Math.ceil(performance.now());
  t.mock.method(performance, "now", () => now);
  return (ms) => (now += ms);
}

function gate() {
  let open;
  return Object.assign(new Promise((resolve) => (open = resolve)), { open });
}

/** Returns a load function that reads `value` at once, and returns it when the test calls `finish`. */
function slowLoad(value) {
  const [begun, finished] = [gate(), gate()];
  const load = () => (begun.open(), finished.then(() => value));
  return Object.assign(load, { begun, finish: finished.open });
}

function counted(load) {
  const wrapper = (...args) => (wrapper.count++, load(...args));
  wrapper.count = 0;
  return wrapper;
}

const never = () => assert.fail("the value should have been cached");

async function until(condition) {
  for (let tries = 0; !(await condition()); tries++) {
    assert.ok(tries < 3_000, `still false: ${condition}`);
    await sleep(10);
  }
}

module.exports = { DOWN, counted, gate, never, slowLoad, startProcess, stopClock, until };
