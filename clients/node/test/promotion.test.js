"use strict";

// Guards the rules under "Garbage collection" in lib/index.js. If one is broken, V8 promotes whole requests to its old
// generation, 5 to 13 KB for each request.

const assert = require("node:assert/strict");
const { fork } = require("node:child_process");
const { once } = require("node:events");
const { Agent } = require("node:http");
const path = require("node:path");
const { test } = require("node:test");
const { send, startNode } = require("./site.js");

// With these flags, what V8 does depends on the requests, and not on the machine's speed or memory.
const V8_FLAGS = [
  "--single-threaded", // no compiler or collector races with the requests
  "--min-semi-space-size=16",
  "--max-semi-space-size=16",
  "--initial-old-space-size=512", // no full collection frees what was promoted
  "--no-memory-reducer",
  "--expose-gc",
  "--invocation-count-for-turbofan=1000", // Passport retains each request until it is optimized
  // Optimized code allocates all functions as young objects, which would hide a breach of rule 3 in holdResponse.
  "--turbo-filter=-holdResponse",
  "--no-turbo-inlining",
];

const BROWSERS = 16;
const ROUNDS = 250;
const MAX_BYTES = 1_024;

test("a request with Passport promotes at most 1 KB", async (t) => {
  const node = await startNode();
  t.after(node.stop);
  const app = fork(path.join(__dirname, "promotion-app.js"), {
    execArgv: V8_FLAGS,
    env: { KLATCH_NODES: node.url },
  });
  t.after(() => app.kill());
  const [{ url }] = await once(app, "message");

  const agent = new Agent({ keepAlive: true });
  async function logIn(_, i) {
    const { headers } = await send(`${url}/login/user${i}`, { method: "POST", agent });
    return headers["set-cookie"].map((line) => line.split(";")[0]).join("; ");
  }
  const cookies = await Promise.all(Array.from({ length: BROWSERS }, logIn));

  /** Of ten requests, eight read, one writes, and one writes on a locked path. */
  async function visit(cookie, round) {
    const method = round % 5 === 0 ? "POST" : "GET";
    const route = round % 10 === 0 ? "/locked" : "/";
    const { status, body } = await send(url + route, { method, agent, headers: { cookie } });
    assert.equal(status, 200, body);
  }
  async function measure() {
    for (let round = 0; round < ROUNDS; round++) await Promise.all(cookies.map((cookie) => visit(cookie, round)));
    app.send("report");
    const [report] = await once(app, "message");
    return report;
  }

  // A Map retains requests only once its table is old, as it soon is in a real process. A full collection makes it so.
  // That must come before the warm-up, because it also discards Passport's optimized code.
  await send(`${url}/collect`, { method: "POST", agent });
  await measure(); // warms the application up
  const { collections, promotedBytes } = await measure();
  const perRequest = Math.round(promotedBytes / (ROUNDS * BROWSERS));
  t.diagnostic(`${perRequest} bytes per request, in ${collections.length} collections`);
  assert.deepEqual([...new Set(collections)], ["Scavenge"]);
  assert.ok(perRequest <= MAX_BYTES, `a request has promoted ${perRequest} bytes`);
});
