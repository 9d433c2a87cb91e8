"use strict";

// Checks that other calls carry: the read of a session, its lock or turn, and a request's first miss or write.

const assert = require("node:assert/strict");
const { describe, test } = require("node:test");
const { KlatchCaches } = require("connect-klatch/cache");
const { Hono } = require("hono");
const { Purges } = require("../lib/cache/purges.js");
const { DOWN, counted, gate, never, slowLoad, startProcess, stopClock, until } = require("./cache-process.js");
const { withControl } = require("./controls.js");
const { mockTimeouts } = require("./fake-nodes.js");
const { set, startNode, startSite } = require("./site.js");

const HEADER = "klatch-cache-check";
const READ = "GET /v1/session";

const { servers } = withControl();
const start = (t, options) => startProcess(t, servers.node, options);
const range = (length) => Array.from({ length }, (_, i) => i);
const loadAs = (value) => (keys) => new Map(keys.map((key) => [key, value]));

/** Stops the clock and the timers, so that a slow machine causes no further check. Returns a function that advances both. */
function stopTime(t) {
  const [advance, tick] = [stopClock(t), mockTimeouts(t)];
  return (ms) => (advance(ms), tick(ms));
}

/** Starts a site whose cache has the value "old" for the keys "k" and 0 to 9, and a visitor with a session. */
async function startShop(t, { place = "after", node = servers.node, ...settings } = {}) {
  const site = await startSite(t, node, { ...settings, [place]: [(...args) => caches.middleware()(...args)] });
  const caches = new KlatchCaches({ application: t.name, store: site.store });
  t.after(() => caches.close());
  const cache = caches.create("test");
  const editor = await startProcess(t, node);
  await editor.cache.getMany(["k", ...range(10)], loadAs("old"));
  await cache.getMany(["k", ...range(10)], never);
  const browser = site.browser();
  await browser.visit(set({ name: "Ann" }));
  const tick = stopTime(t);
  site.calls.length = 0;

  /** Returns what a page reads for "k", after ten hits. */
  async function page(path, method) {
    async function handler(req, res) {
      for (const key of range(10)) await cache.get(key, never);
      res.send(await cache.get("k", () => "new"));
    }
    const { status, body } = await browser.visit(handler, path, method);
    assert.equal(status, 200, body);
    return body;
  }
  const lines = () => site.calls.map(({ line }) => line.replace(/\?passive|(?<= )\/v1\/application-caches\//, ""));
  return { site, cache, editor: editor.cache, browser, page, lines, tick };
}

/** Holds the next response that `matches`, until the test calls `release`. */
function holdNext(target, matches) {
  const [arrived, released] = [gate(), gate()];
  target.hold = (call) => {
    if (!matches(call)) return undefined;
    target.hold = () => {};
    arrived.open();
    return released;
  };
  return { arrived, release: released.open };
}

describe("the read of a session", { timeout: 60_000 }, () => {
  for (const plain of [false, true]) {
    const kind = plain ? "plain" : "middleware";

    test(`spares a page of hits any call of the cache, also beside other pages (${kind})`, async (t) => {
      const { page, lines } = await startShop(t, { plain });
      await Promise.all(range(10).map(async () => [await page(), await page(), await page()]));
      assert.deepEqual(lines(), Array(plain ? 60 : 30).fill(READ)); // express-session also touches each session
    });

    test(`reports an invalidation (${kind})`, async (t) => {
      const { page, lines, editor } = await startShop(t, { plain });
      await editor.invalidate("k");
      assert.equal(await page(), "new");
      assert.deepEqual(lines().slice(0, 2), [READ, "POST get"]);
    });

    test(`with a turn makes no other page check again (${kind})`, async (t) => {
      const { page, lines, browser, cache } = await startShop(t, { plain });
      const finish = await browser.begin(() => cache.get("k", never));
      await page("/", "POST");
      assert.equal((await finish()).status, 200);
      assert.ok(!lines().includes("POST check"), lines());
    });
  }

  test("also serves a middleware that comes before the session's, while no other request is reading", async (t) => {
    const { page, lines } = await startShop(t, { place: "before" });
    assert.equal(await page(), "old");
    assert.deepEqual(lines(), [READ]);
  });

  test("carries nothing until a cache has been used", async (t) => {
    const site = await startSite(t, servers.node, { after: [(...args) => caches.middleware()(...args)] });
    const caches = new KlatchCaches({ application: t.name, store: site.store });
    const browser = site.browser();
    await browser.visit(set({ name: "Ann" }));
    await browser.visit();
    assert.deepEqual(
      site.calls.map(({ headers }) => headers[HEADER]),
      [undefined, undefined],
    );
  });

  for (const header of [undefined, "", "7", "x y", "7 y z=", "1e9 y", "99999999999999999999 y"]) {
    test(`succeeds if its response has ${JSON.stringify(header)} as the check`, async (t) => {
      const { site, page, lines, editor } = await startShop(t);
      await editor.invalidate("k");
      site.hold = (call, { headers }) => (header === undefined ? delete headers[HEADER] : (headers[HEADER] = header));
      assert.equal(await page(), "new");
      assert.deepEqual(lines().slice(0, 3), [READ, "POST check", "POST get"]);
    });
  }

  test("that a later one has overtaken covers its page, and does not move the position back", async (t) => {
    const { site, page, lines, editor } = await startShop(t);
    const { arrived, release } = holdNext(site, () => true);
    const slow = page();
    await arrived;
    await editor.invalidate("k");
    assert.equal(await page(), "new");
    release();
    assert.equal(await slow, "new");
    await page();
    const [first, , last] = site.calls.filter(({ line }) => line === READ).map(({ headers }) => headers[HEADER]);
    assert.equal(parseInt(last), parseInt(first) + 1);
    assert.ok(!lines().includes("POST check"), lines());
  });

  test("that reaches its node last accepts no load from a later read with a lower epoch", async (t) => {
    const { site, cache, browser, editor } = await startShop(t);
    const [sent, released, hasRead, hasBegun] = [gate(), gate(), gate(), gate()];
    site.delay = () => ((site.delay = () => {}), sent.open(), released);
    const slow = slowLoad("old");
    const waiter = browser.visit(async (req, res) => {
      hasBegun.open();
      await slow.begun;
      const read = cache.get("y", () => "new");
      slow.finish();
      res.send(await read);
    });
    await sent;
    const loader = browser.visit(async () => {
      await cache.get("k", never);
      hasRead.open();
      await hasBegun;
      await cache.get("y", slow);
    });
    await hasRead;
    await editor.invalidate("y");
    released.open();
    assert.deepEqual([(await waiter).body, (await loader).status], ["new", 200]);
  });

  test("counts for nothing after a reset", async (t) => {
    const node = { ...servers.node };
    const replaced = await startNode();
    t.after(replaced.stop);
    const { site, cache, browser, editor } = await startShop(t, { node });
    await editor.invalidate("unused"); // the old store's epoch is the higher one
    const { arrived, release } = holdNext(site, () => true);
    const slow = browser.visit(async (req, res) => res.send(await cache.get("k", () => "newest")));
    await arrived;
    node.url = replaced.url;
    assert.equal(await cache.get("k", () => "new"), "new");
    await (await startProcess(t, replaced)).cache.invalidate("k");
    release();
    assert.equal((await slow).body, "newest");
  });

  test("leaves the report of the hits to a check in the background", async (t) => {
    const { site, page, lines, tick } = await startShop(t);
    await page();
    tick(5_000);
    await until(() => lines().includes("POST check"));
    assert.ok(JSON.parse(site.calls.at(-1).body).hits.test >= 11);
  });
});

describe("the wait for a lock or turn brings the previous holder's change", { timeout: 60_000 }, () => {
  for (const [guard, method, path] of [
    ["turn", "POST", "/"],
    ["lockPaths", "GET", "/locked"],
    ["withLock", "GET", "/"],
  ]) {
    test(guard, async (t) => {
      const { site, cache, browser, editor, lines } = await startShop(t, { lockPaths: ["/locked"] });
      const guarded = (fn) => (req) => (guard === "withLock" ? site.store.withLock(req, fn) : fn());
      const [holds, changed] = [gate(), gate()];
      const first = browser.visit(
        guarded(() => (holds.open(), changed)),
        path,
        method,
      );
      await holds;
      let value;
      const second = browser.visit(
        guarded(async () => (value = await cache.get("k", () => "new"))),
        path,
        method,
      );
      await until(() => site.calls.some(({ headers, body }) => headers["klatch-turn"] || /"wait":"[1-9]/.test(body)));
      await editor.invalidate("k");
      changed.open();
      for (const { status, body } of await Promise.all([first, second])) assert.equal(status, 200, body);
      assert.equal(value, "new");
      assert.ok(!lines().includes("POST check"), lines());
    });
  }
});

describe("a request without a session", { timeout: 60_000 }, () => {
  /** Returns a process that has the value "old" for "k", and no recent check, and another one. */
  async function startWarm(t) {
    const [p, editor] = [await start(t), await start(t)];
    await editor.cache.get("k", () => "old");
    await p.cache.get("k", never);
    stopTime(t);
    p.calls = {};
    return { p, editor: editor.cache };
  }

  const FIRST_STEPS = {
    "miss with a load": [(cache) => cache.get("other", () => 1), { get: 1, fill: 1 }],
    "miss without a load": [(cache) => cache.get("other"), { get: 1 }],
    "misses under Promise.all": [(cache) => Promise.all(range(5).map((key) => cache.get(key))), { get: 1 }],
    getMany: [(cache) => cache.getMany(range(5), loadAs(1)), { get: 1, fill: 1 }],
    set: [(cache) => cache.set("other", 1), { put: 1 }],
    delete: [(cache) => cache.delete("other"), { put: 1 }],
    invalidation: [(cache) => cache.invalidate("other"), { invalidate: 1 }],
  };
  for (const [name, [step, calls]] of Object.entries(FIRST_STEPS)) {
    test(`gets its check with its first ${name}`, async (t) => {
      const { p, editor } = await startWarm(t);
      await editor.invalidate("k");
      await p.request(async () => {
        await step(p.cache);
        assert.deepEqual(p.calls, calls);
        assert.equal(await p.cache.get("k"), undefined);
      });
      assert.equal(p.calls.check, undefined);
    });
  }

  test("shares the load of its first miss", async (t) => {
    const { p, editor } = await startWarm(t);
    await editor.invalidate("other"); // after the process's last check
    await p.request(() => p.cache.get("other", () => 1));
    assert.equal(await editor.get("other", never), 1);
  });

  test("checks and asks again if its get cannot carry the check", async (t) => {
    const { p, editor } = await startWarm(t);
    await editor.invalidate("k", ...range(200));
    await p.request(async () => {
      assert.equal(await p.cache.get("other", () => 1), 1);
      assert.deepEqual(p.calls, { get: 2, check: 1, fill: 1 });
      assert.equal(await p.cache.get("k", () => "new"), "new");
    });
  });

  test("has its hits while the get that carries its check is slow", async (t) => {
    const { p } = await startWarm(t);
    t.mock.restoreAll();
    const { arrived, release } = holdNext(p, (operation) => operation === "get");
    await p.request(async () => {
      const miss = p.cache.get("other", () => 1);
      await arrived;
      assert.equal(await p.cache.get("k", never), "old");
      release();
      assert.equal(await miss, 1);
    });
  });

  test("loads in an outage", async (t) => {
    const { p } = await startWarm(t);
    p.fault = () => DOWN;
    assert.deepEqual([await p.cache.get("other", () => 1), await p.cache.get("k", () => 2)], [1, 2]);
  });

  test("keeps nothing that it has built from the older of two overtaking gets", async (t) => {
    const { p, editor } = await startWarm(t);
    await editor.get("y", () => 1);
    const other = p.caches.create("other");
    const { arrived, release } = holdNext(p, (operation) => operation === "get");
    await p.request(async () => {
      const y = p.cache.get("y", never);
      await arrived;
      await editor.invalidate("x", "y");
      await other.get("any");
      release();
      const old = await y;
      assert.equal(await p.cache.get("x", () => old), 1);
    });
    assert.equal(p.calls.check, undefined);
    for (const cache of [p.cache, editor]) assert.equal(await cache.get("x", () => 2), 2);
  });

  test("is not misled by a check that a carried one has overtaken", async (t) => {
    const { p, editor } = await startWarm(t);
    const { arrived, release } = holdNext(p, (operation) => operation === "check");
    const slow = p.cache.get("k", () => "new");
    await arrived;
    await editor.invalidate("k");
    await p.cache.get("other");
    release();
    assert.equal(await slow, "new");
  });

  test("can be a job, whose hits share one check, and whose timers do not", async (t) => {
    const { p, editor } = await startWarm(t);
    const invalidated = gate();
    let later;
    const values = await p.caches.job(async () => {
      later = invalidated.then(() => p.cache.get("k", () => "new"));
      return [await p.cache.get("k", never), await p.cache.get("k", never)];
    });
    assert.deepEqual([values, p.calls], [["old", "old"], { check: 1 }]);
    await editor.invalidate("k");
    invalidated.open();
    assert.equal(await later, "new");
    await assert.rejects(p.caches.job(never), /should have been cached/);
    await assert.rejects(p.caches.job(), /needs a function/);
  });

  test("can be a job that another request starts", async (t) => {
    const { p, editor } = await startWarm(t);
    await p.request(async () => {
      await p.cache.get("k", never);
      await editor.invalidate("k");
      assert.equal(await p.caches.job(() => p.cache.get("k", () => "new")), "new");
    });
  });

  test("keeps the first check and the misses of the request that starts a job", async (t) => {
    const { p, editor } = await startWarm(t);
    await p.request(async () => {
      assert.equal(await p.cache.get("set"), undefined);
      await editor.invalidate("set", "loaded");
      await p.caches.job(async () => {
        await p.cache.set("set", "old");
        await p.cache.get("loaded", () => "old");
      });
    });
    assert.deepEqual([await editor.get("set"), await p.cache.get("loaded", () => "new")], [undefined, "new"]);
  });

  test("lets a delete overtake a set, also if a job has forgotten its miss", async (t) => {
    const { p, editor } = await startWarm(t);
    await p.caches.job(async () => {
      await p.cache.get("first");
      for (let batch = 0; batch < 33; batch++) {
        await Promise.all(Array.from({ length: 1000 }, (_, i) => p.cache.get(`${batch}-${i}`)));
      }
      await editor.invalidate("first");
      await Promise.all([p.cache.set("first", "old"), p.cache.set("unrelated", "new")]);
    });
    assert.deepEqual([await editor.get("first"), await editor.get("unrelated")], [undefined, "new"]);
  });

  test("can come from Hono", async (t) => {
    const { p, editor } = await startWarm(t);
    const load = counted(() => "new");
    const app = new Hono().use((c, next) => p.caches.job(next));
    app.get("/", async (c) => c.json([await p.cache.get("k", load), await p.cache.get("k", load)]));
    const page = async () => (await app.request("/")).json();
    assert.deepEqual([await page(), p.calls], [["old", "old"], { check: 1 }]);
    await editor.invalidate("k");
    assert.deepEqual([await page(), load.count], [["new", "new"], 1]);
  });
});

test("replies leave the same knowledge in any order", () => {
  const replies = [
    { source: "a", epoch: 1, purged: { x: 1 } },
    { source: "b", epoch: 2, purged: { x: 1, y: 2 } },
    { source: "c", epoch: 3, purged: { x: 3, y: 2 } },
  ];
  for (const order of ["012", "021", "102", "120", "201", "210"]) {
    const purges = new Purges();
    purges.apply({ source: "a", epoch: 0, reset: true });
    for (const i of order) purges.apply(replies[i]);
    const survives = (scope, epoch) => purges.advance({ purges, epoch, scopes: [scope] });
    assert.deepEqual(
      [purges.header, survives("x", 2), survives("y", 1), survives("y", 2)],
      ["3 c", false, false, true],
    );
  }
});
