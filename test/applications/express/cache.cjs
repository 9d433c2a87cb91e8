// The handlers below /cache. See ../doc.go for the commands.
"use strict";

const { Router } = require("express");
const { KlatchCaches } = require("../../../clients/node/lib/cache");

const byName = new Map();

const commands = {
  async get(cache, [key], load) {
    return { [key]: await cache.get(key, async () => (await load([key]))[key]) };
  },
  async getMany(cache, keys, load) {
    const values = await cache.getMany(keys, async (missing) => new Map(Object.entries(await load(missing))));
    return Object.fromEntries(values);
  },
  invalidate: (cache, keys) => cache.invalidate(...keys),
  invalidateTag: (cache, [tag]) => cache.invalidateTag(tag),
  invalidateAll: (cache) => cache.invalidateAll(),
  peek: async (cache, [key]) => ({ [key]: await cache.get(key) }),
  async set(cache, [key], load, values) {
    await cache.set(key, values[key]);
    return { [key]: {} };
  },
  delete: async (cache, [key]) => ((await cache.delete(key)) ? { [key]: {} } : {}),
};

// Posts message, and runs commands until the end of the handler or of the load function.
async function runCommands(id, message) {
  const response = await fetch(`${process.env.GATE}/${id}`, { method: "POST", body: JSON.stringify(message) });
  const command = await response.json();
  if (command.op === "return") return command.values;
  if (command.op === "throw") throw new Error(command.args[0]);
  const load = (keys) => runCommands(command.id, { load: keys });
  try {
    message = { values: await commands[command.op](byName.get(command.cache), command.args, load, command.values) };
  } catch (error) {
    message = { error: error.cause ? `${error}: ${error.cause}` : String(error) };
  }
  return runCommands(command.id, message);
}

async function handle(req, res) {
  await runCommands(req.query.id, {});
  res.end();
}

// The caches share the connections of the sessions' store, so that the read of a session carries their check.
module.exports = (store) => {
  const caches = new KlatchCaches({ application: "test", store });
  for (const name of process.env.CACHES.split(","))
    byName.set(name, caches.create(name, { tags: (value) => value.tags }));
  return Router().get("/cache/job", handle).get("/cache/request", caches.middleware(), handle);
};
