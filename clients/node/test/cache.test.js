"use strict";

// test/applications has the generated history on a cluster.

const assert = require("node:assert/strict");
const { after, before, describe, test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { KlatchStore, MemoryStore } = require("connect-klatch");
const { KlatchCaches, KlatchError } = require("connect-klatch/cache");
const express = require("express");
const { Purges } = require("../lib/cache/purges.js");
const processes = require("./cache-process.js");
const { listen, send, startNode } = require("./site.js");

const { DOWN, counted, gate, never, slowLoad, until } = processes;

let node;
before(async () => (node = await startNode()));
after(() => node.stop());

const startProcess = (t, options) => processes.startProcess(t, node, options);
const startTwo = (t, options) => Promise.all([startProcess(t, options), startProcess(t, options)]);

describe("the cache", { concurrency: 4, timeout: 60_000 }, () => {
  test("a page of hits in several caches makes one call", async (t) => {
    const p = await startProcess(t);
    const other = p.caches.create("other");
    const app = express().use(p.caches.middleware());
    app.get("/", async (req, res) => {
      const values = await Promise.all([1, 2, 3].map((key) => p.cache.get(key, () => key)));
      res.json([...values, await other.get(1, () => "other")]);
    });
    const url = await listen(t, app);
    await send(url);
    await p.cache.invalidate("unused"); // the fills have arrived before it
    p.calls = {};
    assert.equal((await send(url)).body, '[1,2,3,"other"]');
    assert.deepEqual(p.calls, { check: 1 });
  });

  test("a stampede in two processes runs one load", async (t) => {
    const load = counted(() => sleep(200, "value"));
    const reads = (await startTwo(t)).flatMap((p) => Array.from({ length: 50 }, () => p.cache.get("k", load)));
    assert.deepEqual(new Set(await Promise.all(reads)), new Set(["value"]));
    assert.equal(load.count, 1);
  });

  test("each kind of invalidation reaches another process, and spares other values", async (t) => {
    const [a, b] = await startTwo(t, { tags: (value, key) => [`tag-${key}`] });
    await b.caches.create("other").invalidateAll();
    const kinds = { 1: () => b.cache.invalidate("1"), 2: () => b.cache.invalidateTag(["tag-2"]) };
    await a.cache.getMany([1, 2, 3], (keys) => new Map(keys.map((key) => [key, "old"])));
    for (const [key, invalidate] of Object.entries(kinds)) {
      assert.equal(await a.cache.get(Number(key), never), "old");
      await invalidate();
      assert.equal(await a.cache.get(Number(key), () => "new"), "new");
    }
    assert.equal(await b.cache.get(3, never), "old");
    await b.cache.invalidateAll();
    assert.equal(await a.cache.get(3, () => "new"), "new");
  });

  test("a request sees its own invalidation, and checks again after three seconds", async (t) => {
    const [a, b] = await startTwo(t);
    await a.request(async () => {
      await a.cache.getMany(["own", "other"], (keys) => new Map(keys.map((key) => [key, "old"])));
      await a.cache.invalidate("own");
      assert.equal(await a.cache.get("own", () => "new"), "new");
      await b.cache.invalidate("other");
      await sleep(3_010);
      assert.equal(await a.cache.get("other", () => "new"), "new");
    });
  });

  test("a timer does not use the check of the request that has started it", async (t) => {
    const [a, b] = await startTwo(t);
    const invalidated = gate();
    let later;
    await a.request(async () => {
      await a.cache.get("k", () => "old");
      later = invalidated.then(() => a.cache.get("k", () => "new"));
    });
    await b.cache.invalidate("k");
    invalidated.open();
    assert.equal(await later, "new");
  });

  for (const kind of ["invalidate", "invalidateTag", "invalidateAll"]) {
    for (const place of ["its own process", "another process"]) {
      test(`a load that ${kind} has overtaken serves no later request in ${place}`, async (t) => {
        const [a, b] = await startTwo(t, { tags: () => ["k"] });
        const slow = slowLoad("old");
        const first = a.cache.get("k", slow);
        await slow.begun;
        await b.cache[kind]("k");
        const reader = place === "its own process" ? a : b;
        const checks = reader.calls.check ?? 0;
        const second = reader.cache.get("k", () => "new");
        await until(() => reader.calls.check > checks);
        await sleep(50); // lets it join the load, if it wrongly would
        slow.finish();
        assert.deepEqual(await Promise.all([first, second]), ["old", "new"]);
        for (const p of [a, b]) assert.equal(await p.cache.get("k", never), "new");
      });
    }
  }

  test("requests that cannot accept a load share the next one", async (t) => {
    const [a, b] = await startTwo(t, { tags: () => ["tag"] });
    const slow = slowLoad("old");
    const reads = [a.cache.get("k", slow)];
    await slow.begun;
    await b.cache.invalidateTag("tag");
    const load = counted(() => sleep(10, "new"));
    for (let i = 0; i < 10; i++) {
      reads.push(a.cache.get("k", load));
      await a.cache.get("other", () => 0); // so that each read has another check
    }
    slow.finish();
    assert.deepEqual(await Promise.all(reads), ["old", ...Array(10).fill("new")]);
    assert.equal(load.count, 1);
  });

  test("a value that is built from an old one is not kept", async (t) => {
    const [a, b] = await startTwo(t);
    await a.request(async () => {
      const y = await a.cache.get("y", () => "old");
      await b.cache.invalidate("x", "y");
      await a.cache.invalidate("other"); // makes the request check again
      await a.cache.get("x", () => y);
    });
    await until(() => a.calls.fill === 2);
    for (const p of [a, b]) assert.equal(await p.cache.get("x", () => "new"), "new");
  });

  test("nor is it kept if the browser has left meanwhile", async (t) => {
    const [a, b] = await startTwo(t);
    await a.request(async (res) => {
      const y = await a.cache.get("y", () => "old");
      res.destroyed = true;
      await b.cache.invalidate("x", "y");
      await a.cache.get("x", () => y);
    });
    await until(() => a.calls.fill === 2);
    for (const p of [a, b]) assert.equal(await p.cache.get("x", () => "new"), "new");
  });

  test("a check waits for the tenant's rate limit", async (t) => {
    const p = await startProcess(t);
    await p.cache.get("k", () => "cached");
    const checks = p.calls.check;
    p.fault = () => p.calls.check <= checks + 2 && { status: 429, type: "urn:klatch:error:rate-limited" };
    assert.equal(await p.cache.get("k", never), "cached");
  });

  test("an owner's value that arrives after its invalidation is not kept", async (t) => {
    const [a, b] = await startTwo(t);
    await b.cache.get("k", () => "old");
    const [fetched, released] = [gate(), gate()];
    a.hold = (operation) => operation === "get" && (fetched.open(), released);
    const early = a.cache.get("k", () => "new");
    await fetched;
    a.hold = () => {};
    await b.cache.invalidate("k");
    await a.cache.get("other", () => 0); // its check consumes the purge
    released.open();
    await early;
    assert.equal(await a.cache.get("k", () => "new"), "new");
  });

  test("each caller gets its own copy, and null and undefined are values", async (t) => {
    const [a, b] = await startTwo(t);
    const values = [{ list: [1] }, null, undefined, "undefined", "", 0, "grün 🍵 \ud800"];
    for (const [key, value] of values.entries()) {
      const first = await a.cache.get(key, () => value);
      first?.list?.push(2);
      for (const p of [a, a, b, b]) {
        const got = await p.cache.get(key, never);
        assert.deepEqual(got, value);
        got?.list?.push(3);
      }
    }
  });

  test("keys that UTF-8 cannot tell apart have their own values", async (t) => {
    const [a, b] = await startTwo(t);
    const keys = ["\ud800", "\ud801", "\ufffd"];
    for (const [i, key] of keys.entries()) await a.cache.get(key, () => i);
    for (const [i, key] of keys.entries()) assert.equal(await b.cache.get(key, never), i);
  });

  test("getMany loads only what is missing, in any number", async (t) => {
    const [a, b] = await startTwo(t);
    const keys = Array.from({ length: 350 }, (_, i) => i);
    const valueOf = (key) => (key === 5 ? undefined : "x".repeat(3_000) + key);
    const asked = [];
    const load = (missing) => {
      asked.push(...missing);
      return new Map(missing.filter(valueOf).map((key) => [String(key), valueOf(key)]));
    };
    await a.cache.get(7, valueOf);
    const results = await Promise.all([a.cache.getMany(keys, load), b.cache.getMany([...keys].reverse(), load)]);
    for (const result of results) assert.deepEqual(result, new Map(keys.map((key) => [key, valueOf(key)])));
    assert.equal(asked.length, keys.length - 1);
  });

  test("a failed load is not cached, and frees its waiters", async (t) => {
    const [a, b] = await startTwo(t);
    const slow = slowLoad();
    const failing = a.cache.get("k", () => slow().then(() => Promise.reject(new Error("no database"))));
    await slow.begun;
    const waiting = [a, b].map((p) => p.cache.get("k", () => "value"));
    await until(() => b.calls.get > 0);
    slow.finish();
    await assert.rejects(failing, /no database/);
    assert.deepEqual(await Promise.all(waiting), ["value", "value"]);
    assert.ok(b.calls.get <= 2, "the waiter has sat out the lease");
    await assert.rejects(
      a.cache.get("circular", () => process),
      TypeError,
    );
  });

  test("a hung load is taken over, in its own process and in another", async (t) => {
    const [a, b] = await startTwo(t);
    const hung = slowLoad();
    a.cache.getMany([1, 2], hung).catch(() => {});
    await hung.begun;
    assert.deepEqual(await Promise.all([a.cache.get(1, () => "a"), b.cache.get(2, () => "b")]), ["a", "b"]);
  });

  test("a load may read other keys", async (t) => {
    const { cache } = await startProcess(t);
    const fibonacci = (n) =>
      cache.get(n, async () => (n < 2 ? n : (await fibonacci(n - 1)) + (await fibonacci(n - 2))));
    assert.equal(await fibonacci(40), 102_334_155);
  });

  test("a value that is too large to share stays in the process, and is still invalidated", async (t) => {
    const [a, b] = await startTwo(t);
    const large = "x".repeat(9_000_000);
    await a.cache.get("k", () => large);
    assert.equal(await a.cache.get("k", never), large);
    assert.equal(await b.cache.get("k", () => "own"), "own");
    await b.cache.invalidate("k");
    assert.equal(await a.cache.get("k", () => "new"), "new");
  });

  test("nobody waits for another process's load of a value that is known to be too large", async (t) => {
    const [a, b, c] = await Promise.all([startProcess(t), startProcess(t), startProcess(t)]);
    const filled = gate();
    a.hold = (operation) => operation === "fill" && filled.open();
    await a.cache.get("k", () => "x".repeat(9_000_000));
    await filled;
    const slow = slowLoad("slow");
    const loading = b.cache.get("k", slow);
    await slow.begun;
    assert.equal(await c.cache.get("k", () => "own"), "own");
    assert.equal(c.calls.get, 1);
    slow.finish();
    await loading;
  });

  test("values expire everywhere, and the limit in bytes evicts only in the process", async (t) => {
    const [a, b] = await startTwo(t, { ttl: 0.2 });
    await a.cache.get("k", () => "old");
    await b.cache.get("k", () => "old");
    await sleep(250);
    await until(async () => (await b.cache.get("k", () => "new")) === "new");

    const small = a.caches.create("small", { maxBytes: 2_000 });
    for (const key of [1, 2]) await small.get(key, () => "x".repeat(1_000));
    const gets = a.calls.get;
    await small.get(1, never);
    assert.ok(a.calls.get > gets);
  });

  test("applications and caches do not share values", async (t) => {
    const p = await startProcess(t);
    const other = new KlatchCaches({ application: "another", nodes: node.url, logger: { info() {}, warn() {} } });
    t.after(() => other.close());
    for (const [i, cache] of [p.cache, p.caches.create("second"), other.create("test")].entries()) {
      assert.equal(await cache.get("k", () => i), i);
    }
  });

  test("in an outage, reads load and keep nothing, and nobody gets a load from before his request", async (t) => {
    const p = await startProcess(t);
    await p.cache.get("k", () => "cached");
    p.fault = () => DOWN;
    const slow = slowLoad("early");
    const early = p.cache.get("k", slow);
    await slow.begun;
    const load = counted(() => sleep(10, "late"));
    const late = Array.from({ length: 10 }, () => p.cache.get("k", load));
    slow.finish();
    assert.deepEqual(await Promise.all([early, ...late]), ["early", ...Array(10).fill("late")]);
    assert.equal(load.count, 1);
    assert.equal(p.lines.filter((line) => line.includes("the caches are off")).length, 1);

    p.fault = () => {};
    await until(async () => (await p.cache.get("k", () => "loaded")) === "cached");
  });

  test("only the first read of an outage waits for a hung node", async (t) => {
    const p = await startProcess(t);
    p.hold = () => new Promise(() => {});
    assert.equal(await p.cache.get("k", () => 1), 1);
    const checks = p.calls.check;
    for (let i = 0; i < 20; i++) assert.equal(await p.cache.get("k", () => i), i);
    assert.ok(p.calls.check <= checks + 1);
  });

  test("a failed invalidation is reported, takes effect in its process, and is retried", async (t) => {
    const [a, b] = await startTwo(t);
    for (const p of [a, b]) await p.cache.get("k", () => "old");
    a.fault = (operation) => operation === "invalidate" && DOWN;
    await assert.rejects(a.cache.invalidate("k"), (error) => error instanceof KlatchError && error.status === 503);
    assert.equal(await a.cache.get("k", () => "new"), "new");
    a.fault = () => {};
    await until(async () => (await b.cache.get("k", () => "new")) === "new");
    await until(async () => (await a.cache.get("k", () => "not cached yet")) === "new");
  });

  test("a client drops everything when it reaches another store, even one with the same epoch", async (t) => {
    const other = await startNode();
    t.after(other.stop);
    const p = await startProcess(t);
    p.url = other.url;
    await p.cache.get("k", () => "old");
    const replaced = await startNode();
    t.after(replaced.stop);
    p.url = replaced.url;
    assert.equal(await p.cache.get("k", () => "new"), "new");
    assert.equal(await p.cache.get("k", never), "new");
  });

  test("a client that is too far behind asks the owners, and runs no load", async (t) => {
    const own = await startNode(); // the other tests' processes must not fall behind
    t.after(own.stop);
    const [a, b] = await startTwo(t);
    a.url = b.url = own.url;
    await a.cache.getMany(["kept", "purged"], (keys) => new Map(keys.map((key) => [key, "old"])));
    assert.equal(await b.cache.get("kept", never), "old");
    await b.cache.invalidate("purged", ...Array(9_000).keys());
    assert.equal(await a.cache.get("kept", never), "old");
    assert.equal(await a.cache.get("purged", () => "new"), "new");
  });

  test("it shares a store's connections, and needs no node with a MemoryStore", async (t) => {
    const store = new KlatchStore({ application: "test", nodes: node.url, logger: { info() {}, warn() {} } });
    t.after(() => store.close());
    await new KlatchCaches({ application: t.name, store }).create("test").get("k", () => 1);
    assert.ok(store.health().calls >= 2);

    const cache = new KlatchCaches({ application: t.name, store: new MemoryStore() }).create("test");
    for (const value of [1, 2]) assert.equal(await cache.get("k", () => value), value);
    await cache.invalidateAll();
  });

  test("wrong arguments get a specific error", async (t) => {
    const { caches, cache } = await startProcess(t);
    const store = new MemoryStore();
    for (const [call, message] of [
      [() => new KlatchCaches({}), /application must be/],
      [() => new KlatchCaches({ application: "a", store: {} }), /store must be/],
      [() => new KlatchCaches({ application: "a", store, nodes: node.url }), /nodes cannot be combined/],
      [() => caches.create("test"), /already is a cache/],
      [() => caches.create("a\0b"), /control characters/],
      [() => caches.create("a", { ttl: 0 }), /ttl must be/],
      [() => caches.create("a", { maxSize: 1 }), /unknown option maxSize/],
      [() => cache.get(undefined, never), /key must be/],
      [() => cache.get({ id: 1 }, never), /key must be/],
      [() => cache.get("k", "default"), /needs a function/],
      [() => cache.set("k", 1, { ttl: -1 }), /ttl must be/],
      [() => cache.set("k", 1, 60), /options must be/],
      [() => cache.getMany(["k"], () => ["row"]), /must return a Map/],
      [() => cache.get("k", () => /a/), /cannot be of type RegExp/],
      [() => caches.createKeyvStore("keyv", { ttl: 1 }), /unknown option ttl/],
      [() => cache.invalidate(NaN), /key must be/],
    ]) {
      await assert.rejects(async () => call(), { name: "TypeError", message });
    }
  });
});

test("forgetting old generations invalidates only the entries that nobody has read since", () => {
  const purges = new Purges();
  purges.apply({ epoch: 0, reset: true });
  const [used, unused, purged] = ["a", "b", "1"].map((scope) => ({ purges, epoch: 0, scopes: [scope] }));
  for (let epoch = 1; epoch <= 40_000; epoch++) {
    purges.apply({ epoch, purged: { [epoch]: epoch } });
    if (epoch % 10_000 === 0) assert.ok(purges.advance(used));
  }
  assert.deepEqual([unused, purged].map(purges.advance, purges), [false, false]);
});
