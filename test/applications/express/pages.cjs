// The application of the caches' benchmarks, for Express. pages.go describes its routes and its environment.
"use strict";

const express = require("express");

const { ADDRESS, APPLICATION, CACHE, CATALOG, REDIS_URL, SESSIONS } = process.env;
const TTL_SECONDS = 3600;
const MAX_BYTES = 256 << 20;

const app = express();
app.get("/readyz", (req, res) => res.end());

// Each library returns a function that opens a cache by its name. A cache has the methods of klatch's.
const libraries = {
  klatch() {
    const { KlatchCaches } = require("../../../clients/node/lib/cache");
    const caches = new KlatchCaches({ application: "pages", store: SESSIONS ? serveLogins() : undefined });
    app.use(caches.middleware());
    return (name) => caches.create(name, { ttl: TTL_SECONDS, maxBytes: MAX_BYTES });
  },

  keyv: () => (namespace) => {
    const keyv = require("@keyv/redis").createKeyv(REDIS_URL, { namespace, throwOnErrors: true });
    async function fill(key, load) {
      const value = await load(key);
      await keyv.set(key, value, TTL_SECONDS * 1000);
      return value;
    }
    return {
      get: async (key, load) => (await keyv.get(key)) ?? fill(key, load),
      async getMany(keys, load) {
        const values = new Map();
        for (const [i, value] of (await keyv.getMany(keys)).entries()) {
          values.set(keys[i], value ?? (await fill(keys[i], loadOneWith(load))));
        }
        return values;
      },
      invalidate: (key) => keyv.delete(key),
    };
  },

  bentocache: () => (prefix) => {
    const { BentoCache, bentostore } = require("bentocache");
    const { memoryDriver } = require("bentocache/drivers/memory");
    const { redisBusDriver, redisDriver } = require("bentocache/drivers/redis");
    const { hostname, port } = new URL(REDIS_URL);
    const connection = { host: hostname, port: Number(port) };
    const store = bentostore()
      .useL1Layer(memoryDriver({ maxSize: MAX_BYTES }))
      .useL2Layer(redisDriver({ connection }))
      .useBus(redisBusDriver({ connection }));
    const bento = new BentoCache({ default: "store", stores: { store }, prefix, ttl: TTL_SECONDS * 1000 });
    return withGetMany({
      get: (key, load) => bento.getOrSet({ key, factory: () => load(key) }),
      invalidate: (key) => bento.delete({ key }),
    });
  },

  // Decoding is the least that a cache must do if each caller gets its own object.
  decode: () => () => {
    const texts = new Map();
    return withGetMany({
      async get(key, load) {
        if (!texts.has(key)) texts.set(key, JSON.stringify(await load(key)));
        return JSON.parse(texts.get(key));
      },
    });
  },

  none: () => () => withGetMany({ get: () => ({ version: 0 }) }),
};

const loadOneWith = (loadMany) => async (key) => (await loadMany([key])).get(key);

// Adds getMany to a cache whose library lacks it.
function withGetMany(cache) {
  async function getMany(keys, load) {
    const values = await Promise.all(keys.map((key) => cache.get(key, loadOneWith(load))));
    return new Map(keys.map((key, i) => [key, values[i]]));
  }
  return { ...cache, getMany };
}

// Adds the routes that use a session, and returns their store.
function serveLogins() {
  const { KlatchStore } = require("../../../clients/node");
  const store = new KlatchStore({ application: APPLICATION || "default" });
  app.use("/user", store.middleware({ secret: "the same on all instances", resave: false, saveUninitialized: false }));
  app.post("/user", (req, res, next) => {
    req.session.regenerate((error) => {
      if (error) return next(error);
      req.session.passport = { user: req.query.name };
      res.end();
    });
  });
  app.get("/user", (req, res) => res.send(req.session.passport?.user));
  return store;
}

const open = libraries[CACHE]();
const opened = new Map();

function cacheOf({ cache = "products" }) {
  if (!opened.has(cache)) opened.set(cache, open(cache));
  return opened.get(cache);
}

app.get("/page", async (req, res) => {
  const { query } = req;
  const cache = cacheOf(query);
  const keys = query.keys.split(",");
  async function load(missing) {
    const response = await fetch(`${CATALOG}?${new URLSearchParams({ ...query, keys: missing })}`);
    return new Map(Object.entries(await response.json()));
  }
  const versions = [];
  if (query.many) {
    const values = await cache.getMany(keys, load);
    for (const key of keys) versions.push(values.get(key).version);
  } else {
    const loadOne = loadOneWith(load);
    for (const key of keys) versions.push((await cache.get(key, loadOne)).version);
  }
  res.json(versions);
});

app.delete("/page", async (req, res) => {
  const { query } = req;
  await (query.key ? cacheOf(query).invalidate(query.key) : cacheOf(query).invalidateAll());
  res.end();
});

const { hostname, port } = new URL(`http://${ADDRESS}`);
const server = app.listen(port, hostname);
server.keepAliveTimeout = 0; // closing an idle connection would race with the next request
