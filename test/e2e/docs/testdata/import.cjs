// Usage: node import.cjs STORE LOCATION RECIPE. Fills an old store, runs the guide's recipe, and checks the result.
"use strict";

const assert = require("node:assert/strict");
const { randomUUID } = require("node:crypto");
const { promisify } = require("node:util");
const session = require("express-session");
const { KlatchStore } = require("../../../../clients/node");

const HOUR = 3_600_000;
const [name, location, recipe] = process.argv.slice(2);
const ttl = 7200;

// Each returns the variables that its recipe expects.
const stores = {
  async "connect-mongo"() {
    const client = await require("mongodb").MongoClient.connect(location);
    return {
      db: client.db(),
      old: require("connect-mongo").MongoStore.create({ client, ttl, autoRemove: "disabled" }),
    };
  },
  "connect-pg-simple"() {
    const pool = new (require("pg").Pool)({ connectionString: location });
    const Store = require("connect-pg-simple")(session);
    return { pool, old: new Store({ pool, ttl, createTableIfMissing: true }) };
  },
  "session-file-store"() {
    const Store = require("session-file-store")(session);
    return { ttl, promisify, old: new Store({ path: location, ttl }) };
  },
};

function sessionOf(user, maxAge) {
  return { cookie: new session.Cookie({ maxAge }), passport: { user } };
}

async function hoursLeft(id) {
  const url = `${process.env.KLATCH_NODES}/v1/session?passive`;
  const response = await fetch(url, { headers: { "Klatch-Session": id } });
  return response.ok ? Math.round((await response.json()).idleSeconds / 3600) : null;
}

async function main() {
  const variables = { store: new KlatchStore({ application: "shop" }), ...(await stores[name]()) };
  const { store, old } = variables;
  const call = (method, ...args) => promisify(old[method]).apply(old, args);
  const [touched, undated, expired] = [randomUUID(), randomUUID(), randomUUID()];
  await call("set", touched, sessionOf("ann", HOUR));
  await call("touch", touched, sessionOf("ann", 5 * HOUR));
  await call("set", undated, sessionOf("bob", null));
  await call("set", expired, sessionOf("cy", -HOUR));

  const AsyncFunction = main.constructor;
  const run = new AsyncFunction(...Object.keys(variables), `${recipe}\nreturn { imported, errors };`);
  assert.deepEqual(await run(...Object.values(variables)), { imported: 2, errors: [] });
  assert.deepEqual(await Promise.all([touched, undated, expired].map(hoursLeft)), [5, 2, null]);
  assert.equal((await store.get(touched)).passport.user, "ann");
  await store.logoutEverywhere("ann");
  assert.equal(await store.get(touched), null);
}

main().then(() => process.exit());
