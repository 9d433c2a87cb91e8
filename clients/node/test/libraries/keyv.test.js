"use strict";

// The adapter under Keyv, cache-manager and NestJS, beside Keyv's adapter for Redis. make test-keyv runs this file, with
// the libraries that the guide installs in bin/keyv-libraries, and with Keyv 5 in bin/keyv.

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { once } = require("node:events");
const { readFileSync } = require("node:fs");
const { createRequire } = require("node:module");
const path = require("node:path");
const { after, afterEach, before, beforeEach, describe, test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { KlatchCaches } = require("connect-klatch/cache");
const { DOWN, gate, startProcess, until } = require("../cache-process.js");
const { BINARY, send, startNode, startRedis } = require("../site.js");

const library = createRequire(path.join(__dirname, "../../../../bin/keyv-libraries/"));
const formerLibrary = createRequire(path.join(__dirname, "../../../../bin/keyv/"));
const { createCache } = library("cache-manager");
const { expect } = library("expect");
const { Keyv } = library("keyv");
const { Keyv: Keyv5 } = formerLibrary("keyv");
const { default: KeyvRedis } = library("@keyv/redis");
const { default: KeyvRedis5 } = formerLibrary("@keyv/redis");
const { default: keyvSuite } = library("@keyv/test-suite");
const nest = { ...library("@nestjs/common"), ...library("@nestjs/core"), ...library("@nestjs/cache-manager") };

let node, redis;
const cleanups = [];
before(async () => ([node, redis] = await Promise.all([startNode("--admin=127.0.0.1:0"), startRedis()])));
after(async () => {
  for (const cleanup of cleanups) await cleanup();
  node.stop();
  redis.stop();
});

// Each connects another server to the shared cache, and returns its adapter and its middleware.
const BACKENDS = {
  klatch() {
    const caches = new KlatchCaches({ application: "shop", nodes: node.url, logger: { info() {}, warn() {} } });
    cleanups.push(() => caches.close());
    return { store: caches.createKeyvStore("default"), middleware: caches.middleware(), caches };
  },
  Redis(Adapter = KeyvRedis) {
    const store = new Adapter({ socket: redis.client.options.socket });
    cleanups.push(() => store.disconnect(true));
    return { store, middleware: (req, res, next) => next() };
  },
};

// Each starts a server that a test may break, and returns its process and an adapter.
const BREAKABLE = {
  async klatch(t) {
    const { url, stop, child } = await startNode();
    const caches = new KlatchCaches({ application: "shop", nodes: url, logger: { info() {}, warn() {} } });
    t.after(() => (caches.close(), stop()));
    return { child, store: caches.createKeyvStore("default") };
  },
  async Redis(t) {
    const { client, stop, child } = await startRedis();
    client.on("error", () => {});
    const store = new KeyvRedis({ socket: client.options.socket }, { throwOnErrors: true });
    await store.getClient();
    store.client.removeAllListeners("error").on("error", () => {}); // a lost connection belongs to no call
    t.after(stop);
    return { child, store };
  },
};

/** Runs the lines with which the guide creates its Keyv. */
function keyvOfTheGuide(caches) {
  const guide = readFileSync(path.join(__dirname, "../../../../docs/frameworks/express.md"), "utf8");
  const setup = /^export const cacheStore[^]*?\n\n/m.exec(guide)[0].replaceAll("export ", "");
  return new Function("Keyv", "caches", `${setup} return keyv;`)(Keyv, caches);
}

/** Starts a NestJS server whose GET /titles/:id is cached by CacheInterceptor, and whose PUT evicts it. */
async function startNest(t, db, stores, middleware) {
  class Titles {
    read(id) {
      db.loads++;
      return db.read?.(id) ?? db[id];
    }
    async write(id, title) {
      db[id] = title;
      await app.get(nest.CACHE_MANAGER).del(`/titles/${id}`);
    }
  }
  nest.Param("id")(Titles.prototype, "read", 0);
  nest.Param("id")(Titles.prototype, "write", 0);
  nest.Param("title")(Titles.prototype, "write", 1);
  const descriptorOf = (method) => Object.getOwnPropertyDescriptor(Titles.prototype, method);
  nest.Get(":id")(Titles.prototype, "read", descriptorOf("read"));
  nest.Put(":id/:title")(Titles.prototype, "write", descriptorOf("write"));
  Reflect.decorate([nest.Controller("titles"), nest.UseInterceptors(nest.CacheInterceptor)], Titles);
  class AppModule {}
  nest.Module({ imports: [nest.CacheModule.register({ stores, ttl: 60_000 })], controllers: [Titles] })(AppModule);

  const app = await nest.NestFactory.create(AppModule, { logger: false, abortOnError: false });
  await app.use(middleware).listen(0, "127.0.0.1");
  t.after(() => app.close());
  const url = `${await app.getUrl()}/titles/`;
  const get = (id) => send(url + id, { agent: false });
  return {
    cache: app.get(nest.CACHE_MANAGER),
    read: async (id) => (await get(id)).body,
    warm: (id) => until(async () => (await get(id)).headers["x-cache"] === "HIT"),
    write: async (id, title) => {
      assert.equal((await send(`${url}${id}/${title}`, { method: "PUT", agent: false })).status, 200);
    },
  };
}

/** Edits a title on each server in turn, while all have it cached. Returns how many reads then got an old one. */
async function countOldTitles(servers, id) {
  let old = 0;
  for (let edit = 0; edit < 10; edit++) {
    const title = `title-${Math.random()}`;
    for (const server of servers) await server.warm(id);
    await servers[edit % servers.length].write(id, title);
    for (const server of servers) old += Number((await server.read(id)) !== title);
  }
  return old;
}

for (const [name, connect] of Object.entries(BACKENDS)) {
  describe(`on ${name}`, { timeout: 120_000 }, () => {
    describe("the suite of Keyv 5", () => {
      const runner = { afterEach, beforeEach, it: (title, run) => test(title, () => run({ expect })) };
      keyvSuite(runner, Keyv5, () => connect(KeyvRedis5).store);
    });

    test("deleteMany tells which keys had a value, and in Keyv 5 whether any had", async () => {
      for (const [Version, Adapter, want] of [
        [Keyv, KeyvRedis, [true, false]],
        [Keyv5, KeyvRedis5, true],
      ]) {
        const keyv = new Version({ store: connect(Adapter).store, namespace: "many" });
        await keyv.set("present", 1);
        assert.deepEqual(await keyv.deleteMany(["present", "absent"]), want);
      }
    });

    test("a revocation and a limit hold through a pause, and every call fails in an outage", async (t) => {
      const { child, store } = await BREAKABLE[name](t);
      const keyv = keyvOfTheGuide({ createKeyvStore: () => store });
      const cache = createCache({ stores: [keyv] });
      await keyv.set("revoked", true);
      await keyv.set("guesses", 5);

      child.kill("SIGSTOP");
      const reads = Promise.all([keyv.get("revoked"), keyv.get("guesses"), keyv.get("absent")]);
      await sleep(1_600); // longer than a read with a load waits
      child.kill("SIGCONT");
      assert.deepEqual(await reads, [true, 5, undefined]);

      child.kill("SIGKILL");
      await once(child, "exit");
      const calls = [keyv.get("revoked"), keyv.has("revoked"), cache.set("k", 1), cache.del("revoked"), cache.clear()];
      const results = await Promise.allSettled(calls);
      assert.deepEqual(
        results.map(({ status }) => status),
        calls.map(() => "rejected"),
      );
    });

    test("a new code is stored after the holder of another library's lock has deleted the old one", async () => {
      const [waiter, holder] = [connect(), connect()];
      const [a, b] = [waiter, holder].map(({ store }) => new Keyv({ store, namespace: "codes" }));
      await Promise.all([b.set("settings", "any"), b.set("code", "old")]);
      const [arrived, released] = [gate(), gate()];
      const request = waiter.middleware({}, {}, async () => {
        assert.equal(await a.get("settings"), "any");
        arrived.open();
        await released;
        assert.equal(await a.get("code"), undefined);
        await a.set("code", "new");
      });
      await arrived;
      await b.delete("code");
      released.open();
      await request;
      assert.equal(await b.get("code"), "new");
    });

    test("a value without a TTL does not expire", async () => {
      await new Keyv({ store: connect().store, namespace: "lasting" }).set("key", "value");
      if (name === "Redis") {
        const [key] = await redis.client.keys("lasting*");
        assert.equal(await redis.client.ttl(key), -1);
      } else {
        const flags = [`--admin=${node.admin}`, "--application=shop", "--cache=default", "--prefix=lasting"];
        const report = execFileSync(BINARY, ["cache", "get", ...flags, "key"], { env: {}, encoding: "utf8" });
        assert.match(report, /does not expire/);
      }
    });

    test(`the iterator ${name === "Redis" ? "lists the keys" : "says why there is none"}`, async () => {
      for (const [Version, Adapter] of [
        [Keyv, KeyvRedis],
        [Keyv5, KeyvRedis5],
      ]) {
        const keyv = new Version({ store: connect(Adapter).store, namespace: `listed-${Version === Keyv}` });
        await keyv.set("key", 1);
        const list = async () => Array.fromAsync(keyv.iterator());
        if (name === "Redis") assert.deepEqual(await list(), [["key", 1]]);
        else await assert.rejects(list, /know only their hashes/);
      }
    });

    test("a value of 1.2 MB is shared, also after a miss", async () => {
      const [a, b] = [connect(), connect()].map(({ store }) => createCache({ stores: [new Keyv({ store })] }));
      const value = "x".repeat(1_200_000);
      await a.wrap("large", () => value);
      assert.ok((await b.get("large")) === value);
    });

    test("cache-manager shares values, TTLs and deletes between servers", async () => {
      const [a, b] = [connect(), connect()].map(({ store }) => createCache({ stores: [new Keyv({ store })] }));
      const product = { id: 7, icon: Buffer.from("icon") };
      await a.wrap("product", () => product, 60_000);
      assert.deepEqual(await b.wrap("product", assert.fail), product);
      assert.ok((await b.ttl("product")) > Date.now());
      await a.mset([
        { key: "one", value: 1 },
        { key: "brief", value: 2, ttl: 1 },
      ]);
      await until(async () => (await b.get("brief")) === undefined);
      await b.mdel(["product"]);
      assert.deepEqual(await a.mget(["one", "product"]), [1, undefined]);
      await b.clear();
      assert.equal(await a.get("one"), undefined);
    });

    test("an edit on one NestJS server shows on the other at once", async (t) => {
      const db = { loads: 0, 1: "first" };
      const servers = [];
      for (const { store, middleware } of [connect(), connect()]) {
        servers.push(await startNest(t, db, [store], middleware));
      }
      await servers[0].warm(1);
      const { loads } = db;
      assert.equal(await servers[1].read(1), "first");
      assert.equal(db.loads, loads);
      assert.equal(await countOldTitles(servers, 1), 0);
    });

    const overtaken = { klatch: "new", Redis: "old" }[name];
    test(`after an edit has overtaken NestJS's load, the title is ${overtaken}`, async (t) => {
      const [begun, edited] = [gate(), gate()];
      const db = { loads: 0, read: () => (begun.open(), edited.then(() => "old")) };
      const { store, middleware } = connect();
      const server = await startNest(t, db, [store], middleware);
      const slow = server.read(2);
      await begun;
      db.read = undefined;
      await server.write(2, "new");
      edited.open();
      assert.equal(await slow, "old");
      if (name === "Redis") await until(() => server.cache.get("/titles/2")); // NestJS responds before its set
      await server.warm(2);
      assert.equal(await server.read(2), overtaken);
    });
  });
}

test("Keyv 6 keeps namespaces apart, and passes its TTL", async () => {
  const [users, again, pages] = ["users", "users", "pages"].map(
    (namespace) => new Keyv({ store: BACKENDS.klatch().store, namespace, checkExpired: false }),
  );
  await Promise.all([users.set("k", "Ann"), pages.set("k", "home"), pages.set("brief", 1, 50)]);
  assert.deepEqual([await again.get("k"), await pages.get("k")], ["Ann", "home"]);
  await until(async () => !(await pages.has("brief")));
  await again.clear();
  assert.deepEqual([await users.get("k"), await pages.delete("k")], [undefined, true]);
});

test("one adapter cannot serve two namespaces", () => {
  for (const Version of [Keyv, Keyv5]) {
    const { store } = BACKENDS.klatch();
    for (let i = 0; i < 2; i++) new Version({ store, namespace: "users" });
    assert.throws(() => new Version({ store, namespace: "pages" }), /users and pages each need/);
  }
});

test("with the guide's setup, no failed call reports success", async (t) => {
  const p = await startProcess(t, node);
  const keyv = keyvOfTheGuide(p.caches);
  const { cache } = await startNest(t, {}, [keyv], p.caches.middleware());
  await cache.set("revoked", true);
  p.fault = () => DOWN;
  const writes = [
    cache.set("k", 1),
    cache.mset([{ key: "m", value: 1 }]),
    cache.del("d"),
    cache.mdel(["e"]),
    cache.clear(),
  ];
  const results = await Promise.allSettled([...writes, keyv.get("revoked"), keyv.has("revoked")]);
  assert.deepEqual(new Set(results.map(({ reason }) => reason?.status)), new Set([503]));
});

test("NestJS serves its pages while klatch is down", async (t) => {
  const p = await startProcess(t, node);
  const db = { loads: 0, 1: "first" };
  const server = await startNest(t, db, [p.caches.createKeyvStore("default")], p.caches.middleware());
  await server.warm(1);
  p.fault = () => DOWN;
  db[1] = "second";
  assert.deepEqual([await server.read(1), await server.read(1)], ["second", "second"]);
});

// The steps of docs/frameworks/express.md. In each rollout, servers of two consecutive steps run side by side.
describe("a rolling deployment from Redis to klatch", { timeout: 120_000 }, () => {
  const writeOnly = (store) => Object.assign(store, { get: async () => undefined, getMany: async () => [] });
  const STEPS = [
    (klatch, redis) => [redis],
    (klatch, redis) => [redis, writeOnly(klatch)],
    (klatch, redis) => [klatch, writeOnly(redis)],
    (klatch) => [klatch],
  ];

  function startAll(t, db) {
    const start = (stores) => {
      const { store, middleware } = BACKENDS.klatch();
      return startNest(t, db, stores(store, BACKENDS.Redis().store), middleware);
    };
    return Promise.all(STEPS.map(start));
  }

  test("shows old titles in one step", async (t) => {
    const servers = await startAll(t, { loads: 0, 3: "first" });
    assert.equal(await countOldTitles([servers[0], servers[3]], 3), 10);
  });

  test("shows none in three steps, with a purge after the first", async (t) => {
    const servers = await startAll(t, { loads: 0, 4: "first", 5: "first" });
    assert.equal(await countOldTitles([servers[0], servers[1]], 4), 0);
    await servers[1].cache.set("/titles/5", "first");
    await servers[0].write(5, "second"); // which klatch does not learn of

    await BACKENDS.klatch().store.clear(); // in place of klatch purge --all
    assert.equal(await servers[2].read(5), "second");
    assert.equal(await countOldTitles([servers[1], servers[2]], 4), 0);
    assert.equal(await countOldTitles([servers[2], servers[3]], 4), 0);
  });

  test("shows none either for code that calls Redis itself", async () => {
    let title = "first";
    const STEPS = [
      { reads: "Redis", evicts: ["Redis"] },
      { reads: "Redis", evicts: ["Redis", "klatch"] },
      { reads: "klatch", evicts: ["Redis", "klatch"] },
      { reads: "klatch", evicts: ["klatch"] },
    ];
    const servers = STEPS.map(({ reads, evicts }) => {
      const titles = BACKENDS.klatch().caches.create("titles");
      async function read() {
        if (reads === "klatch") return titles.get("own", () => title);
        return (await redis.client.get("own")) ?? redis.client.set("own", title).then(() => title);
      }
      return {
        read,
        warm: read,
        async write(id, value) {
          title = value;
          if (evicts.includes("Redis")) await redis.client.del("own");
          if (evicts.includes("klatch")) await titles.invalidate("own");
        },
      };
    });
    for (const step of [1, 2, 3]) assert.equal(await countOldTitles(servers.slice(step - 1, step + 1)), 0);
  });
});
