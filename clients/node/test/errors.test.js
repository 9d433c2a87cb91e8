"use strict";

// An error handler may send a KlatchError's message, as NestJS 11 does, or the whole error as JSON. Neither may show a
// visitor what the nodes or the network have reported.

const assert = require("node:assert/strict");
const { after, before, describe, test } = require("node:test");
const { KlatchCaches, KlatchError } = require("connect-klatch/cache");
const { startProcess } = require("./cache-process.js");
const { listen, set, startNode, startSite } = require("./site.js");

const ADDRESS = "10.1.2.3:5432";

let node;
before(async () => (node = await startNode()));
after(() => node.stop());

function assertOnlyLogsShow(error, address) {
  assert.ok(error instanceof KlatchError, `got ${error}, want a KlatchError`);
  for (const text of [error.message, JSON.stringify(error)]) assert.ok(!text.includes(address), text);
  for (const text of [error.cause.message, error.stack]) assert.ok(text.includes(address), text);
}

/** Returns the errors of all operations that fail in an outage. */
function cacheErrors(caches) {
  const cache = caches.create("products");
  const keyv = caches.createKeyvStore("keyv");
  const results = [
    cache.set("k", 1),
    cache.delete("k"),
    cache.invalidate("k"),
    cache.invalidateTag("tea"),
    cache.invalidateAll(),
    keyv.set("k", 1),
    keyv.delete("k"),
    keyv.clear(),
  ];
  return Promise.all(results.map((result) => result.catch((error) => error)));
}

test("without a node, a cache's errors have the address only for the log", async (t) => {
  const nodes = await listen(t, (req, res) => res.writeHead(req.url === "/readyz" ? 200 : 502).end("{}"));
  const logger = { info() {}, warn() {} };
  const caches = new KlatchCaches({ application: "shop", nodes, discovery: false, timeout: 500, logger });
  t.after(() => caches.close());
  for (const error of await cacheErrors(caches)) {
    assert.equal(error.message, "klatch: no node is available");
    assertOnlyLogsShow(error, new URL(nodes).host);
  }
});

for (const [status, code, clusterWide] of [
  [503, "store-unavailable", true],
  [503, "store-partial", false],
  [403, "forbidden", false],
]) {
  describe(`the node's detail for ${code} is only for the log`, () => {
    const problem = { status, type: `urn:klatch:error:${code}`, detail: `${ADDRESS} has failed`, clusterWide };

    test("of a cache", async (t) => {
      const p = await startProcess(t, node);
      p.fault = () => problem;
      for (const error of await cacheErrors(p.caches)) assertOnlyLogsShow(error, ADDRESS);
      assert.ok(p.lines.includes(`klatch: calls are failing: ${problem.detail}`), p.lines.join("\n"));
    });

    test("of a session", async (t) => {
      const site = await startSite(t, node);
      site.fault = () => problem;
      let handled;
      site.errorHandler = (error, res) => {
        handled = error;
        res.status(error.statusCode).send(error.message);
      };
      const { body } = await site.browser().visit(set({ cart: 1 }), "/", "POST");
      assert.equal(body, `klatch: the call has failed with ${code}`);
      assertOnlyLogsShow(handled, ADDRESS);
    });
  });
}
