"use strict";

// Sets, deletes and private values, large values, and floods of calls.

const assert = require("node:assert/strict");
const { after, before, describe, test } = require("node:test");
const { promiseHooks } = require("node:v8");
const { WebSocket } = require("ws");
const { KlatchStore, MemoryStore } = require("connect-klatch");
const { KlatchCaches, KlatchError } = require("connect-klatch/cache");
const { DOWN, counted, gate, never, startProcess, stopClock, until } = require("./cache-process.js");
const { mockTimeouts } = require("./fake-nodes.js");
const { login, startNode, startSite } = require("./site.js");
const { Scopes } = require("../lib/cache/scopes.js");
const { grants } = require("../lib/client/grants.js");

const LARGEST = "x".repeat(8 << 20);
const KILOBYTE = "x".repeat(1_024);
const SILENT = { info() {}, warn() {} };

let node;
before(async () => (node = await startNode()));
after(() => node.stop());

const startTwo = (t, options) => Promise.all([startProcess(t, node, options), startProcess(t, node, options)]);
const startQuiet = (t) => startProcess(t, node, {}, { ignoreErrors: true });
const range = (length) => Array.from({ length }, (_, i) => i);

describe("a write", { timeout: 60_000 }, () => {
  test("replaces the value everywhere, also after a miss of another key", async (t) => {
    const [a, b] = await startTwo(t);
    for (const p of [a, b]) await p.cache.get("flag", () => "loaded");
    await a.cache.set("flag", "on");
    await b.cache.set("flag", "off");
    await a.request(async () => {
      assert.equal(await a.cache.get("other"), undefined);
      await a.cache.set("flag", "on");
    });
    for (const p of [a, b])
      assert.deepEqual([await p.cache.get("flag"), await p.cache.get("flag", never)], ["on", "on"]);
  });

  test("keeps numbers, strings and null apart", async (t) => {
    const [a, b] = await startTwo(t);
    for (const value of [0, -7, 2 ** 53 - 1, 2 ** 60, 1.5, "7", "", null, [7]]) {
      await a.cache.set("k", value);
      assert.deepEqual(await b.cache.get("k"), value);
    }
  });

  test("has its own TTL, and the value's tags", async (t) => {
    const [a, b] = await startTwo(t, { tags: (value) => [value] });
    await a.cache.set("short", "cake", { ttl: 0.05 });
    for (const key of ["tea", "cake"]) await a.cache.set(key, key);
    await b.cache.invalidateTag("tea");
    await until(async () => (await b.cache.get("short")) === undefined);
    assert.deepEqual([await b.cache.get("tea"), await b.cache.get("cake")], [undefined, "cake"]);
  });

  test("that nobody awaits keeps its order, and precedes a later read", async (t) => {
    const p = await startProcess(t, node);
    const writes = [p.cache.set("k", 1), p.cache.delete("k"), p.cache.set("k", 2), p.cache.set("k", 3)];
    assert.equal(await p.cache.get("k"), 3);
    assert.deepEqual(await Promise.all(writes), [undefined, true, undefined, undefined]);
  });

  test("is private: a running request sees each change, until it is mostly read", async (t) => {
    const [a, b] = await startTwo(t);
    await a.request(async () => {
      for (const value of range(10)) {
        await b.cache.set("k", value);
        assert.equal(await a.cache.get("k", never), value);
      }
    });
    await b.cache.set("calm", "value");
    await until(async () => {
      const gets = a.calls.get;
      assert.equal(await a.cache.get("calm"), "value");
      return a.calls.get === gets;
    });
    await b.cache.set("calm", "changed");
    assert.equal(await a.cache.get("calm"), "changed");
  });

  test("is not served from another read's private hit", async (t) => {
    const [a, b] = await startTwo(t);
    await b.cache.set("k", "old");
    const [fetched, released] = [gate(), gate()];
    a.hold = (operation) => operation === "get" && (fetched.open(), released);
    await a.request(async () => {
      const early = a.cache.get("k", never);
      await fetched;
      await b.cache.set("k", "new");
      const late = a.cache.get("k", never);
      released.open();
      assert.deepEqual(await Promise.all([early, late]), ["old", "new"]);
    });
  });

  test("delete is true for one caller", async (t) => {
    const processes = await startTwo(t);
    await processes[0].cache.set("code", "123456");
    const results = await Promise.all(range(20).map((i) => processes[i % 2].cache.delete("code")));
    assert.equal(results.filter(Boolean).length, 1);
    assert.equal(await processes[1].cache.get("code"), undefined);
  });

  test("that nobody awaits precedes a later invalidation", async (t) => {
    const [a, b] = await startTwo(t);
    for (const invalidate of [() => a.cache.invalidate("k"), () => a.cache.invalidateAll()]) {
      for (let round = 0; round < 10; round++) {
        await Promise.all([a.cache.set("k", "old"), invalidate()]);
        assert.equal(await b.cache.get("k"), undefined);
      }
    }
  });

  test("that fails is reported, and removes the old value later", async (t) => {
    const [a, b] = await startTwo(t);
    for (const p of [a, b]) await p.cache.get("k", () => "old");
    await b.cache.set("guesses", [1]);
    a.fault = (operation) => ["put", "invalidate"].includes(operation) && DOWN;
    await assert.rejects(a.cache.set("k", "new"), (error) => error instanceof KlatchError && error.status === 503);
    await assert.rejects(a.cache.set("guesses", [1, 2]), { status: 503 });
    assert.equal(await a.cache.get("k", () => "loaded"), "loaded");
    await assert.rejects(a.cache.get("k"), { status: 503 });
    a.fault = () => {};
    await until(async () => (await b.cache.get("k")) === undefined);
    assert.deepEqual([await a.cache.get("guesses"), await b.cache.get("guesses")], [[1], [1]]);
  });

  test("that fails to delete removes a value that its process has not heard of", async (t) => {
    const [a, b] = await startTwo(t);
    await a.cache.get("first");
    await b.cache.set("code", "old");
    a.fault = (operation) => ["put", "invalidate"].includes(operation) && DOWN;
    await assert.rejects(a.cache.delete("code"), { status: 503 });
    a.fault = () => {};
    assert.deepEqual([await a.cache.get("code"), await b.cache.get("code")], [undefined, undefined]);
  });

  test("does not expire without a TTL, unlike a load", async (t) => {
    const p = await startProcess(t, node);
    const minutes = {};
    p.delay = (operation, { items }) => items && (minutes[operation] = items[0].ttlMs / 60_000);
    await p.cache.set("written", 1);
    await p.cache.get("loaded", () => 1);
    assert.deepEqual(minutes, { put: 100 * 365 * 24 * 60, fill: 10 });
  });

  test("that is stale is sent again after a check, five times at most", async (t) => {
    const p = await startProcess(t, node);
    const stale = { status: 200, epoch: 0, items: [{ status: "stale" }] };
    p.fault = (operation) => operation === "put" && p.calls.put <= 4 && stale;
    await p.cache.set("k", "value");
    assert.deepEqual(p.calls, { check: 5, put: 5 });
    assert.equal(await p.cache.get("k"), "value");
    p.fault = (operation) => operation === "put" && stale;
    await assert.rejects(p.cache.set("k", "other"), { status: 503 });
    assert.equal(p.calls.put, 10);
  });

  test("that stays stale fails alone, and spares its batch and the queue", async (t) => {
    const p = await startProcess(t, node);
    const stuck = new Scopes(t.name, "test").ofKey(0);
    p.fault = (operation, body) => {
      if (operation !== "put" || body.items[0].key !== stuck) return undefined;
      return { status: 200, items: body.items.map(({ key }) => ({ status: key === stuck ? "stale" : "stored" })) };
    };
    const released = gate();
    p.hold = (operation) => operation === "put" && released;
    const writes = range(10_000).map((key) => p.cache.set(key, "value"));
    writes[0].catch(released.open);
    const results = await Promise.allSettled(writes);
    assert.equal(results[0].reason.status, 503);
    assert.equal(results.filter(({ reason }) => reason).length, 1);
  });

  for (const [name, problem, failed] of [
    ["whose owner is unavailable fails only its call", { ...DOWN, type: "urn:klatch:error:cache-unavailable" }, 500],
    ["that meets an outage also fails the writes that wait", DOWN, 2_500],
  ]) {
    test(name, async (t) => {
      const p = await startProcess(t, node);
      const first = new Scopes(t.name, "test").ofKey(0);
      p.fault = (operation, body) => operation === "put" && body.items[0].key === first && problem;
      const released = gate();
      p.hold = (operation) => operation === "put" && released;
      const writes = range(10_000).map((key) => p.cache.set(key, "value")); // 16 calls are in flight, and 4 wait
      writes[0].catch(released.open);
      const results = await Promise.allSettled(writes);
      assert.equal(results.filter(({ reason }) => reason).length, failed);
    });
  }

  test("succeeds with a MemoryStore, which keeps nothing", async () => {
    const caches = new KlatchCaches({ application: "test", store: new MemoryStore() });
    const cache = caches.create("test");
    await cache.set("k", 1);
    await caches.middleware()({}, {}, () => cache.get("k").then(() => cache.set("k", 2)));
    assert.deepEqual([await cache.get("k"), await cache.delete("k")], [undefined, false]);
  });
});

describe("a set after a miss", { timeout: 60_000 }, () => {
  const REMOVALS = ["delete", "invalidate", "invalidateTag", "invalidateAll"];
  for (const removal of REMOVALS) {
    test(`is dropped after another process's ${removal}, and stored after its own`, async (t) => {
      const [a, b] = await startTwo(t, { tags: () => ["k"] });
      const setAfter = (...steps) =>
        a.request(async () => {
          for (const step of steps) await step();
          await a.cache.set("k", "value");
        });
      const miss = async () => assert.equal(await a.cache.get("k"), undefined);
      const [own, foreign] = [a, b].map((p) => () => p.cache[removal]("k"));
      for (const [steps, want] of [
        [[miss], "value"],
        [[miss, foreign], undefined],
        [[miss, foreign, miss], undefined],
        [[miss, foreign, () => a.cache.set("k", "old"), miss], undefined],
        [[miss, own], "value"],
        [[() => a.cache.get("other"), own, miss], "value"],
        [[miss, own, () => a.cache.get("other"), foreign], undefined],
      ]) {
        await b.cache.delete("k");
        await setAfter(...steps);
        assert.equal(await b.cache.get("k"), want, steps.join());
      }
    });
  }

  test("is stored after a delete by the previous holder of the session's lock", async (t) => {
    const [a, b] = await startTwo(t);
    await a.request(async () => {
      await a.cache.get("other");
      await b.cache.delete("k");
      grants.count++;
      assert.equal(await a.cache.get("k"), undefined);
      await a.cache.set("k", "new");
    });
    assert.equal(await b.cache.get("k"), "new");
  });

  for (const removal of ["delete", "invalidateTag"]) {
    test(`is stored after an earlier ${removal}, unless that has reached what its request has read`, async (t) => {
      const [a, b] = await startTwo(t, { tags: (_, key) => [key] });
      for (const read of [() => a.cache.get("read"), () => a.cache.get("read", never)]) {
        for (const removed of [["code"], ["read", "code"]]) {
          await Promise.all([b.cache.set("code", "old"), b.cache.set("read", "value")]);
          await a.request(async () => {
            await read();
            for (const key of removed) await b.cache[removal](key);
            assert.equal(await a.cache.get("code"), undefined);
            await a.cache.set("code", "new");
          });
          assert.equal(await b.cache.get("code"), removed.length === 1 ? "new" : undefined);
        }
      }
    });
  }

  for (const failing of ["get", "put"]) {
    test(`is never reached, or fails, if the ${failing} fails`, async (t) => {
      const p = await startProcess(t, node);
      p.fault = (operation) => operation === failing && DOWN;
      const page = p.request(() => p.cache.get("k").then(() => p.cache.set("k", "value")));
      await assert.rejects(page, (error) => error instanceof KlatchError && error.status === 503);
      assert.equal(p.calls.put, failing === "put" ? 1 : undefined);
    });
  }

  test("is stored after a delete that its request has not awaited", async (t) => {
    const [a, b] = await startTwo(t);
    await b.cache.set("k", "old");
    await a.request(async () => {
      await a.cache.get("other");
      const deleted = a.cache.delete("k");
      assert.equal(await a.cache.get("k"), undefined);
      await Promise.all([deleted, a.cache.set("k", "new")]);
    });
    assert.equal(await b.cache.get("k"), "new");
  });

  test("replaces a value that another process has set meanwhile", async (t) => {
    const [a, b] = await startTwo(t);
    await a.request(async () => {
      await a.cache.get("k");
      await b.cache.set("k", "first");
      await a.cache.set("k", "last");
    });
    assert.equal(await b.cache.get("k"), "last");
  });

  for (const failing of ["check", "put"]) {
    test(`with ignoreErrors, becomes an invalidation if the ${failing} fails`, async (t) => {
      const [a, b] = [await startQuiet(t), await startProcess(t, node)];
      a.fault = (operation) => operation === failing && DOWN;
      await a.request(async () => {
        assert.equal(await a.cache.get("k"), undefined);
        await b.cache.set("k", "old");
        await a.cache.set("k", "new");
      });
      assert.equal(a.calls.put, failing === "put" ? 1 : undefined);
      await until(async () => (await b.cache.get("k")) === undefined);
    });
  }

  test("with ignoreErrors, is stored if only its get has failed", async (t) => {
    const [a, b] = [await startQuiet(t), await startProcess(t, node)];
    await b.cache.set("k", "old");
    a.fault = (operation) => operation === "get" && DOWN;
    await a.request(() => a.cache.get("k").then(() => a.cache.set("k", "new")));
    assert.equal(await b.cache.get("k"), "new");
  });

  test("with ignoreErrors, returns while the node hangs", async (t) => {
    const p = await startQuiet(t);
    const released = gate();
    t.after(released.open);
    p.hold = () => p.calls.put > 0 && released;
    await p.request(() => p.cache.get("k").then(() => p.cache.set("k", "value")));
    assert.equal(p.calls.put, 1);
    released.open();
    await until(async () => (await p.cache.get("k")) === "value");
  });
});

describe("a fill", { timeout: 60_000 }, () => {
  const LATER_CALLS = {
    get: [(cache) => cache.get("k"), "loaded"],
    set: [(cache) => cache.set("k", "written"), "written"],
    delete: [(cache) => cache.delete("k").then(assert.ok), undefined],
  };
  for (const [name, [call, want]] of Object.entries(LATER_CALLS)) {
    test(`does not hold up its read, and precedes a later ${name}`, async (t) => {
      const [a, b] = await startTwo(t, { maxBytes: 1 }); // so that each read asks the owner
      const released = gate();
      const order = [];
      a.delay = async (operation) => {
        if (operation === "fill") await released;
        if (operation !== "check") order.push(operation);
      };
      assert.equal(await a.request(() => a.cache.get("k", () => "loaded")), "loaded");
      const later = call(a.cache);
      await a.cache.invalidate("other");
      await a.cache.invalidate("other");
      released.open();
      assert.equal(await later, name === "get" ? want : undefined);
      assert.deepEqual(order, ["get", "invalidate", "invalidate", "fill", name === "get" ? "get" : "put"]);
      assert.equal(await b.cache.get("k"), want);
    });
  }

  for (const [name, value, run] of [
    ["of an integer", 7, (p, read) => p.request(read)],
    ["outside a request", "value", (p, read) => read()],
  ]) {
    test(`${name} has arrived when its read returns`, async (t) => {
      const [a, b] = await startTwo(t);
      let isFilled = false;
      a.hold = (operation) => (isFilled ||= operation === "fill");
      await run(a, () => a.cache.get("k", () => value));
      assert.deepEqual([isFilled, await b.cache.get("k")], [true, value]);
    });
  }

  test("holds up the end of its job, but neither its read nor another job", async (t) => {
    const [a, b] = await startTwo(t);
    mockTimeouts(t);
    const [read, released] = [gate(), gate()];
    a.delay = (operation) => operation === "fill" && released;
    let hasEnded = false;
    const job = a.caches.job(() => a.cache.get("k", () => "loaded").then(read.open)).then(() => (hasEnded = true));
    await read;
    await a.caches.job(() => a.cache.invalidate("other"));
    assert.equal(hasEnded, false);
    released.open();
    await job;
    assert.equal(await b.cache.get("k"), "loaded");
  });

  test("that hangs lets its job end", async (t) => {
    const p = await startProcess(t, node);
    const released = gate();
    t.after(released.open);
    p.delay = (operation) => operation === "fill" && released;
    assert.equal(await p.caches.job(() => p.cache.get("k", () => "loaded")), "loaded");
    assert.equal(p.calls.fill, 1);
  });

  for (const [cause, operation, fault] of [
    ["a private miss", "get", { status: 200, items: [{ status: "load", private: true }] }],
    ["a failed get", "get", DOWN],
    ["a failed check", "check", DOWN],
  ]) {
    test(`is not sent after ${cause}, and the value is not kept`, async (t) => {
      const p = await startProcess(t, node);
      const advance = stopClock(t);
      await p.request(async () => {
        await p.cache.get("other");
        advance(3_000);
        p.fault = (name) => name === operation && fault;
        assert.equal(await p.cache.get("k", () => 1), 1);
      });
      p.fault = () => {};
      await p.cache.set("other", 1);
      await until(async () => (await p.cache.get("other")) === 1);
      assert.deepEqual([await p.cache.get("k"), p.calls.fill], [undefined, undefined]);
    });
  }

  test("that comes second makes its process take the first one's value", async (t) => {
    const [a, b] = await startTwo(t);
    // As after a lease has run out, both processes are told to load.
    b.fault = (operation) => operation === "get" && b.calls.get === 1 && { status: 200, items: [{ status: "load" }] };
    assert.deepEqual([await a.cache.get("k", () => 1), await b.cache.get("k", () => 2)], [1, 2]);
    for (const p of [a, b]) assert.equal(await p.cache.get("k", never), 1);
  });
});

describe("a large value", { timeout: 60_000 }, () => {
  const connections = {
    async "a WebSocket"(t) {
      const caches = new KlatchCaches({ application: t.name, nodes: node.url, logger: SILENT });
      t.after(() => caches.close());
      return caches.create("test");
    },
    HTTP: async (t) => (await startProcess(t, node, {}, { sockets: false })).cache,
  };
  for (const [name, connect] of Object.entries(connections)) {
    test(`of 8 MiB is shared over ${name}`, async (t) => {
      const [a, b] = [await connect(t), await connect(t)];
      await Promise.all([a.set(0, LARGEST), a.set(1, LARGEST), a.set(2, "small"), a.get(3, () => LARGEST)]);
      const values = await Promise.all([b.get(0), b.get(1), b.get(2), b.get(3, never)]);
      assert.deepEqual(
        values.map((value) => value?.length),
        [LARGEST.length, LARGEST.length, 5, LARGEST.length],
      );
    });
  }

  test("of over 900 KiB does not travel on the sessions' WebSocket", async (t) => {
    const [a, b] = [await connections["a WebSocket"](t), await connections["a WebSocket"](t)];
    await Promise.all([a.get("first"), b.get("first")]);
    const [sent, emitted] = ["send", "emit"].map((method) => t.mock.method(WebSocket.prototype, method).mock);
    const value = KILOBYTE.repeat(1_200);
    await Promise.all([a.set("written", value), a.get("loaded", () => value)]);
    assert.ok((await b.get("written")) === value && (await b.get("loaded", never)) === value);
    const sizes = [...sent.calls, ...emitted.calls].flatMap((call) => call.arguments.map((data) => data?.length ?? 0));
    assert.ok(sizes.length > 0 && Math.max(...sizes) < 1_000, `the messages have ${sizes} bytes`);
  });

  test("beyond that cannot be set, and removes the old one", async (t) => {
    const [a, b] = await startTwo(t);
    await b.cache.set("k", "old");
    const [value, refusal] = [LARGEST + KILOBYTE, { name: "RangeError", message: /over 8 MiB/ }];
    await assert.rejects(a.cache.set("k", value), refusal);
    assert.equal(await b.cache.get("k"), undefined);
    await assert.rejects(
      b.request(() => b.cache.get("k").then(() => b.cache.set("k", value))),
      refusal,
    );
    assert.equal(b.lines.filter((line) => line.includes("over 8 MiB")).length, 1);
  });
});

describe("under Promise.all", { timeout: 120_000 }, () => {
  const KEYS = range(Number(process.env.KLATCH_TEST_KEYS ?? 20_000));

  for (const [operation, calls, call] of [
    ["invalidate", 4, (cache, key) => cache.invalidate(key)],
    ["get", 8, (cache, key) => cache.get(key, () => "value")],
    ["put", 16, (cache, key) => cache.set(key, "value")],
  ]) {
    test(`a login does not wait for ${KEYS.length} keys of ${operation}`, async (t) => {
      const site = await startSite(t, node);
      const caches = new KlatchCaches({ application: t.name, store: site.store });
      t.after(() => caches.close());
      const cache = caches.create("test");
      await cache.get("first");
      site.calls.length = 0;
      mockTimeouts(t);
      stopClock(t);
      const sent = () => site.calls.filter(({ line }) => line.endsWith(operation)).length;
      const released = gate();
      site.hold = ({ line }) => line.endsWith(operation) && released;
      const all = Promise.all(KEYS.map((key) => call(cache, key)));
      await until(() => sent() === calls);
      const browser = site.browser();
      await browser.visit(login("ann"));
      assert.deepEqual([await browser.values(), sent()], [{ user: "ann" }, calls]);
      released.open();
      await all;
      assert.equal(sent(), Math.ceil(KEYS.length / (operation === "invalidate" ? 1_024 : 500)));
    });
  }

  for (const [name, operation, call] of [
    ["getMany", "get", (store, cache, keys) => cache.getMany(keys, () => new Map())],
    ["Keyv's getMany", "get", (store, cache, keys) => store.getMany(keys)],
    ["Keyv's setMany", "put", (store, cache, keys) => store.setMany(keys.map((key) => ({ key, value: KILOBYTE })))],
    ["Keyv's deleteMany", "put", (store, cache, keys) => store.deleteMany(keys)],
  ]) {
    test(`${name} of 1,000 keys takes one round trip`, async (t) => {
      const p = await startProcess(t, node);
      await p.cache.get("first");
      p.calls = {};
      mockTimeouts(t);
      p.hold = () => until(() => p.calls[operation] >= 2);
      await call(p.caches.createKeyvStore("keyv"), p.cache, range(1_000));
      assert.deepEqual([p.calls[operation], p.calls.check], [2, undefined]);
    });
  }

  test("invalidating tags while as many writes are in flight takes linear work", async (t) => {
    const p = await startProcess(t, node, { tags: (value) => [value] });
    await p.cache.get("first");
    async function countPromises(size) {
      let count = 0;
      const stop = promiseHooks.onInit(() => count++);
      const writes = range(size).map((key) => p.cache.set(key, key));
      await Promise.all([...writes, ...range(size).map((tag) => p.cache.invalidateTag(tag))]).finally(stop);
      return count;
    }
    const [few, many] = [await countPromises(200), await countPromises(2_000)];
    assert.ok(many < 15 * few, `200 tags have made ${few} promises, and 2,000 have made ${many}`);
  });

  test("the last of many invalidations reaches another process", async (t) => {
    const [a, b] = await startTwo(t);
    await b.cache.get(KEYS.at(-1), () => "old");
    await Promise.all(KEYS.map((key) => a.cache.invalidate(key)));
    assert.equal(await b.cache.get(KEYS.at(-1), () => "new"), "new");
  });

  test("20,000 invalidations fail together in an outage", async (t) => {
    const p = await startProcess(t, node);
    p.fault = () => DOWN;
    const results = await Promise.allSettled(KEYS.map((key) => p.cache.invalidate(key)));
    assert.ok(results.every(({ reason }) => reason?.status === 503));
    assert.ok(p.calls.invalidate < 20, "each batch has made its own attempt");
  });

  test("misses, sets and deletes share their calls", async (t) => {
    const store = new KlatchStore({ application: "test", nodes: node.url, logger: SILENT });
    t.after(() => store.close());
    const cache = new KlatchCaches({ application: t.name, store }).create("test");
    const keys = range(2_000);
    const load = counted((key) => key);
    assert.deepEqual(await Promise.all(keys.map((key) => cache.get(key, load))), keys);
    await Promise.all(keys.map((key) => cache.set(key, key + 1)));
    assert.deepEqual(
      await Promise.all(keys.map((key) => cache.get(key))),
      keys.map((key) => key + 1),
    );
    assert.ok((await Promise.all(keys.map((key) => cache.delete(key)))).every(Boolean));
    assert.equal(load.count, keys.length);
    assert.ok(store.health().calls < 150, `${store.health().calls} calls`);
  });
});
