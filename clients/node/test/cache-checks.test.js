"use strict";

// Which check a read may rely on: in another request's context, after a lock or turn, and in an outage.

const assert = require("node:assert/strict");
const { EventEmitter } = require("node:events");
const { describe, test } = require("node:test");
const express = require("express");
const fastq = require("fastq");
const Pool = require("pg-pool");
const { DOWN, counted, gate, never, slowLoad, startProcess, stopClock, until } = require("./cache-process.js");
const { withControl } = require("./controls.js");
const { listen, send, set, startSite } = require("./site.js");

const { servers } = withControl();
const start = (t, options) => startProcess(t, servers.node, options);

function onRedis(t) {
  const { client } = servers.redis;
  const cache = {
    async get(key, load) {
      const cached = await client.get(t.name + key);
      if (cached !== null) return JSON.parse(cached);
      const value = await load();
      await client.set(t.name + key, JSON.stringify(value));
      return value;
    },
    invalidate: (key) => client.del(t.name + key),
  };
  return { cache, caches: { middleware: () => (req, res, next) => next() } };
}

const BACKENDS = { klatch: start, Redis: onRedis };

// Each runs one job at a time, and starts a waiting job in the context of the one before.
const RUNNERS = {
  "a job of fastq"() {
    const queue = fastq((job, done) => job().then((result) => done(null, result), done), 1);
    return (job) => new Promise((resolve) => queue.push(job, (error, result) => resolve(error ?? result)));
  },
  "a callback of pg's pool"() {
    class Connection extends EventEmitter {
      _queryable = true;
      connect = (callback) => callback();
    }
    const pool = new Pool({ max: 1, idleTimeoutMillis: 0 }, Connection);
    return (job) =>
      new Promise((resolve) => pool.connect((error, client, release) => resolve(job().finally(() => release()))));
  },
};

describe("a read in another request's context", { timeout: 60_000 }, () => {
  /**
   * Ann's request reads a price in a job, which then goes on. The price changes, and Bob's request begins. Returns what
   * his job reads. `beforeBob` gets the process, and a promise that resolves when his handler has begun.
   */
  async function priceForBob(t, backend, runner, beforeBob) {
    const [server, editor] = [await backend(t), await backend(t)];
    const run = runner();
    const [annHasRead, bobIsQueued, end] = [gate(), gate(), gate()];
    let price = "old";
    const read = () => server.cache.get("price", () => price);
    const app = express().use(server.caches.middleware());
    app.get("/ann", async (req, res) => {
      await run(() => read().then(() => (annHasRead.open(), bobIsQueued)));
      await end;
      res.end();
    });
    app.get("/bob", async (req, res) => {
      const result = run(read);
      bobIsQueued.open();
      res.send(await result);
    });
    const url = await listen(t, app);
    stopClock(t);
    const ann = send(`${url}/ann`);
    await annHasRead;
    price = "new";
    await editor.cache.invalidate("price");
    beforeBob?.(server, bobIsQueued);
    const { body } = await send(`${url}/bob`);
    end.open();
    await ann;
    return body;
  }

  for (const [place, runner] of Object.entries(RUNNERS)) {
    for (const [name, backend] of Object.entries(BACKENDS)) {
      test(`gets the new value in ${place} (${name})`, async (t) => {
        assert.equal(await priceForBob(t, backend, runner), "new");
      });
    }
  }

  test("gets the new value if the middleware has given up on its check", async (t) => {
    const delay = (server, handlerHasBegun) => (server.hold = () => handlerHasBegun);
    assert.equal(await priceForBob(t, start, RUNNERS["a job of fastq"], delay), "new");
  });

  test("gets the new value if the middleware's check has failed", async (t) => {
    const fail = (server) => (server.fault = () => DOWN);
    assert.equal(await priceForBob(t, start, RUNNERS["a job of fastq"], fail), "new");
  });

  for (const state of ["is running", "has ended"]) {
    test(`does not get that request's overtaken load, which ${state}`, async (t) => {
      const [p, editor] = [await start(t), await start(t)];
      stopClock(t);
      await p.request(async () => {
        const slow = slowLoad("old");
        const own = p.cache.get("k", slow);
        await slow.begun;
        await editor.cache.invalidate("k");
        await p.request(async () => {}); // Bob's request, whose job is the next read
        if (state === "has ended") await (slow.finish(), own);
        const job = p.cache.get("k", () => "new");
        slow.finish();
        assert.deepEqual(await Promise.all([own, job]), ["old", "new"]);
      });
    });
  }
});

describe("a check", { timeout: 60_000 }, () => {
  test("is not made by the middleware while no request is reading", async (t) => {
    const p = await start(t);
    const advance = stopClock(t);
    const goesOnAtOnce = () => p.caches.middleware()({}, {}, () => true) === true;
    assert.ok(goesOnAtOnce());
    await p.request(() => p.cache.get("k", () => 1));
    await p.request(() => p.cache.get("k", never));
    advance(100);
    assert.ok(goesOnAtOnce());
    assert.equal(p.calls.check, 2);
  });

  test("travels with a request's miss, if the earlier requests have ended", async (t) => {
    const p = await start(t);
    stopClock(t);
    await p.request(() => p.cache.get("k", () => 1));
    p.calls = {};
    for (let i = 0; i < 3; i++) await p.request(() => p.cache.get("absent"));
    assert.deepEqual([p.calls.check, p.calls.get], [undefined, 3]);
  });

  test("lets its request load a key once after each of its invalidations", async (t) => {
    const p = await start(t);
    stopClock(t);
    await p.request(async () => {
      for (const value of [1, 2, 3]) {
        assert.equal(await p.cache.get("k", () => value), value);
        assert.equal(await p.cache.get("k", never), value);
        await p.cache.invalidateAll();
      }
    });
  });

  test("of the middleware serves all hits of a page, while other requests begin", async (t) => {
    const p = await start(t);
    stopClock(t);
    await p.request(() => p.cache.get("k", () => 1));
    await p.request(async () => {
      await p.cache.get("k", never);
      for (let i = 0; i < 3; i++) {
        await p.request(async () => {});
        await p.cache.get("k", never);
      }
    });
    assert.equal(p.calls.check, 5); // one for each request
  });

  for (const [duration, life] of [
    [1, 100],
    [50, 500],
    [900, 3_000],
  ]) {
    test(`of ${duration} ms covers its request for ${life} ms`, async (t) => {
      const p = await start(t);
      const advance = stopClock(t);
      p.hold = (operation) => operation === "check" && advance(duration);
      await p.request(async () => {
        await p.cache.get("k", () => 1);
        advance(life - duration - 1);
        await p.cache.get("k", never);
        assert.equal(p.calls.check, 1);
        advance(2);
        await p.cache.get("k", never);
        assert.equal(p.calls.check, 2);
      });
    });
  }

  for (const operation of ["check", "get"]) {
    test(`a read loads its value while its ${operation} still hangs`, async (t) => {
      const p = await start(t);
      await p.cache.get("other", () => 0);
      if (operation === "check") await p.cache.get("k", () => 0); // a miss would carry the check
      stopClock(t);
      const before = p.calls[operation];
      const released = gate();
      t.after(released.open);
      p.hold = (name) => name === operation && released;
      const load = counted(() => "loaded");
      assert.equal(await p.cache.get("k", load), "loaded");
      assert.equal(p.calls[operation], before + 1);
      assert.deepEqual(
        p.lines.filter((line) => /in time/.test(line)),
        [],
        "the read has waited for an attempt's timeout",
      );

      p.hold = () => {};
      released.open();
      await p.cache.invalidate("k");
      await until(async () => (await p.cache.get("other", () => "off")) === 0);
    });
  }

  test("that hangs holds up no request that needs no cache", async (t) => {
    const p = await start(t);
    stopClock(t);
    await p.request(() => p.cache.get("k", () => 1));
    p.hold = () => new Promise(() => {});
    assert.equal(await p.request(async () => "served"), "served");
    assert.ok(!p.lines.some((line) => line.includes("the caches are off")), "it has waited as long as a read");
  });
});

describe("two clicks on two servers spend one cached credit once", { timeout: 60_000 }, () => {
  for (const [name, backend] of Object.entries(BACKENDS)) {
    for (const guard of ["withLock", "turns"]) {
      test(`with ${guard} (${name})`, async (t) => {
        const db = { credits: 1, spent: 0 };
        const [secondHasRead, firstHasBegun] = [gate(), gate()];
        async function startServer(onRead) {
          const { cache, caches } = await backend(t);
          const credits = () => cache.get("credits", () => db.credits);
          const banner = (req, res, next) => credits().then(() => (onRead(req), next()), next);
          const site = await startSite(t, servers.node, { before: [caches.middleware(), banner] });
          async function spend(req) {
            firstHasBegun.open();
            await secondHasRead;
            if ((await credits()) === 0) return;
            db.credits--;
            db.spent++;
            req.session.orders = db.spent;
            await cache.invalidate("credits");
          }
          return { site, click: guard === "turns" ? spend : (req) => site.store.withLock(req, () => spend(req)) };
        }
        const [one, two] = [await startServer(() => {}), await startServer(secondHasRead.open)];
        const browser = one.site.browser();
        await browser.visit(set({ name: "Ann" }));
        const method = guard === "turns" ? "POST" : "GET";
        stopClock(t);
        const first = browser.visit(one.click, `/spend-${name}`, method);
        await firstHasBegun;
        const second = two.site.browser(browser.cookies).visit(two.click, `/spend-${name}`, method);
        for (const { status, body } of await Promise.all([first, second])) assert.equal(status, 200, body);
        assert.deepEqual(db, { credits: 0, spent: 1 });
      });
    }
  }
});
