"use strict";

const { promisify } = require("node:util");
const { toAttributes } = require("./attributes.js");
const { KlatchError, checkOption } = require("./errors.js");
const { StoredSession, lifetimeOf } = require("./stored-session.js");

const CONCURRENCY = 16;

/** Copies the sessions of another express-session store. index.d.ts documents it as `importFrom`. */
async function importSessions(config, source) {
  const isRedis = typeof source?.prefix === "string" && source.client;
  checkOption(!isRedis || source.client.ttl, "the import needs connect-redis 9, which also reads older sessions");
  const result = { imported: 0, skipped: 0, errors: [] };

  async function importSession(id) {
    const session = await call(source, "get", id);
    if (!session) return false;
    // connect-redis extends a session without updating its cookie. -1 stands for a key without an expiry.
    const ttl = isRedis ? await source.client.ttl(source.prefix + id) : -1;
    const idle = ttl === -1 ? lifetimeOf(session, config.ttl).idle : ttl;
    if (idle <= 0) return false;
    const attributes = toAttributes(session);
    await new StoredSession(config.client).create(id, attributes, { idle, user: config.userOf(attributes) });
    return true;
  }

  const ids = await listIds(source);
  let outage;
  async function work() {
    while (ids.length > 0 && !outage) {
      try {
        if (await importSession(ids.pop())) result.imported++;
        else result.skipped++;
      } catch (error) {
        if (error instanceof KlatchError && error.status === 503) outage = error;
        else if (error.code === "session-exists") result.skipped++;
        else result.errors.push(error);
      }
    }
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
  if (outage) throw outage;
  return result;
}

async function listIds(source) {
  if (source?.ids) return [...(await call(source, "ids"))];
  checkOption(source?.all, "the old store must have the method ids or all");
  const sessions = (await call(source, "all")) ?? [];
  const ids = Array.isArray(sessions) ? sessions.map(({ id }) => id) : Object.keys(sessions);
  checkOption(ids.every(Boolean), "the old store lists its sessions without their IDs; give it a method ids(callback)");
  return ids;
}

function call(store, method, ...args) {
  return promisify((callback) => void store[method](...args, callback))();
}

module.exports = { importSessions };
