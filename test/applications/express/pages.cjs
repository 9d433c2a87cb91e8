// The application of the caches' benchmarks, for Express. pages.go describes its routes and its environment.
"use strict";

const { randomBytes } = require("node:crypto");
const express = require("express");

const { ADDRESS, APPLICATION, CACHE, CATALOG, REDIS_URL, SESSIONS } = process.env;
const TTL_SECONDS = 3600;
const MAX_BYTES = 256 << 20;

const app = express();
app.get("/readyz", (req, res) => res.end());

const randomText = (length) => randomBytes(length).toString("hex").slice(0, length);
const sessionStore = SESSIONS ? serveSessions() : undefined;

// Each library returns a function that opens a cache by its name. A cache has the methods of klatch's.
const libraries = {
  klatch() {
    const { KlatchCaches } = require("../../../clients/node/lib/cache");
    const caches = new KlatchCaches({ application: "pages", store: sessionStore });
    app.use(caches.middleware());
    return (name) => caches.create(name, { ttl: TTL_SECONDS, maxBytes: MAX_BYTES });
  },

  redis() {
    const client = connectToRedis();
    return (name) => redisCache(client, name);
  },

  // Redis's client-side caching. node-redis would cache an MGET as a whole, so getMany reads each key by itself.
  tracking() {
    const client = connectToRedis({ RESP: 3, clientSideCache: { ttl: TTL_SECONDS * 1000, maxEntries: 100_000 } });
    return (name) => withGetMany(redisCache(client, name));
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
      invalidate: (key) => texts.delete(key),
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

function connectToRedis(options) {
  const client = require("redis").createClient({ url: REDIS_URL, ...options });
  client.on("error", console.error).connect();
  return client;
}

// Keeps JSON in Redis, without a library in between. A call for many keys is one command or one pipeline.
function redisCache(client, name) {
  const keyOf = (key) => `json:${name}:${key}`; // bentocache has the keys NAME:KEY, on the same server
  const decode = (text) => (text === null ? undefined : JSON.parse(text));
  const set = (target, key, value) => target.setEx(keyOf(key), TTL_SECONDS, JSON.stringify(value));
  const peekMany = async (keys) => (await client.mGet(keys.map(keyOf))).map(decode);
  const deleteMany = (keys) => client.del(keys.map(keyOf));
  function setMany(values) {
    const pipeline = client.multi();
    for (const [key, value] of values) set(pipeline, key, value);
    return pipeline.execAsPipeline();
  }
  async function fill(key, load) {
    const value = await load(key);
    await set(client, key, value);
    return value;
  }
  async function getMany(keys, load) {
    const values = new Map((await peekMany(keys)).map((value, i) => [keys[i], value]));
    const missing = keys.filter((key) => values.get(key) === undefined);
    if (missing.length === 0) return values;
    const loaded = await load(missing);
    await setMany(loaded);
    return new Map([...values, ...loaded]);
  }
  return {
    get: async (key, load) => decode(await client.get(keyOf(key))) ?? fill(key, load),
    getMany,
    invalidate: (keys) => deleteMany([keys].flat()),
    bulk: { peekMany, setMany, deleteMany },
  };
}

// Mounts the sessions' middleware, and returns its store if that is klatch's.
function mountSessions(paths) {
  const options = { secret: "the same on all instances", resave: false, saveUninitialized: false };
  if (SESSIONS === "klatch") {
    const { KlatchStore } = require("../../../clients/node");
    const store = new KlatchStore({ application: APPLICATION || "default" });
    app.use(paths, store.middleware(options));
    return store;
  }
  if (SESSIONS === "redis")
    options.store = new (require("../../../clients/node/test/connect-redis.mjs").RedisStore)({
      client: connectToRedis(),
    });
  app.use(paths, require("express-session")(options));
  return undefined;
}

// Adds the routes that use only a session, and returns the result of mountSessions.
function serveSessions() {
  const store = mountSessions(["/session", "/user"]);
  app.post("/session", ({ session }, res) => {
    for (let i = 0; i < 20; i++) session[`a${i}`] = randomText(100);
    session.counter = 0;
    res.json(session.counter);
  });
  app.use("/session", ({ method, session }, res, next) => {
    if (session.counter === undefined) return res.sendStatus(404);
    if (method === "PUT") session.counter++;
    next();
  });
  app.all("/session", (req, res) => res.json(req.session.counter));
  app.post("/user", (req, res, next) => {
    req.session.regenerate((error) => {
      if (error) return next(error);
      req.session.passport = { user: req.query.name };
      res.end();
    });
  });
  app.get("/user", (req, res) => res.send(req.session.passport?.user));
  app.delete("/user", (req, res, next) => req.session.destroy((error) => (error ? next(error) : res.end())));
  return store;
}

const open = libraries[CACHE]();
const opened = new Map();

function cacheOf({ cache = "products" }) {
  if (!opened.has(cache)) opened.set(cache, open(cache));
  return opened.get(cache);
}

async function page(req, res) {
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
  if (query.invalidate) await cache.invalidate(query.invalidate);
  res.json(versions);
}

app.get("/page", page);
app.all("/session/page", page);

app.delete("/page", async (req, res) => {
  const { query } = req;
  await (query.key ? cacheOf(query).invalidate(query.key) : cacheOf(query).invalidateAll());
  res.end();
});

// klatch's cache combines concurrent calls, so it has no methods of its own for these.
const concurrentCalls = (cache) => ({
  peekMany: (keys) => Promise.all(keys.map((key) => cache.get(key))),
  setMany: (values) => Promise.all(values.map(([key, value]) => cache.set(key, value))),
  deleteMany: (keys) => Promise.all(keys.map((key) => cache.delete(key))),
});

async function call(op, cache, keys, value) {
  const bulk = cache.bulk ?? concurrentCalls(cache);
  const entriesOf = (keys) => keys.map((key) => [key, value]);
  let loads = 0;
  function load(missing) {
    loads += missing.length;
    return new Map(entriesOf(missing));
  }
  switch (op) {
    case "get":
      return (await bulk.peekMany(keys)).filter((found) => found !== undefined).length;
    case "load":
      await (keys.length === 1 ? cache.get(keys[0], loadOneWith(load)) : cache.getMany(keys, load));
      return loads;
    case "set":
      await bulk.setMany(entriesOf(keys));
      break;
    case "delete":
      await bulk.deleteMany(keys);
      break;
    case "invalidate":
      await cache.invalidate(keys);
      break;
  }
  return 0;
}

const textsBySize = {};

app.post("/call", async ({ query }, res) => {
  const keys = Array.from({ length: Number(query.count) }, (_, i) => query.prefix + i);
  textsBySize[query.size] ??= randomText(Number(query.size));
  res.json(await call(query.op, cacheOf(query), keys, textsBySize[query.size]));
});

const { hostname, port } = new URL(`http://${ADDRESS}`);
const server = app.listen(port, hostname);
server.keepAliveTimeout = 0; // closing an idle connection would race with the next request
