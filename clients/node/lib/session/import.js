"use strict";

const { promisify } = require("node:util");
const { KlatchError, checkOption } = require("../client/errors.js");
const { toAttributes } = require("./attributes.js");
const { StoredSession, lifetimeOf } = require("./stored-session.js");

const CONCURRENCY = 16;
const SESSIONS_PER_REPORT = 1_000;

const PASS_LIST = "pass importFrom an array of { id, expires } as its second argument";
const NO_USERS = "no imported session has a user, so none can be logged out by user; check the option user";

/** Copies the sessions of another express-session store. index.d.ts documents it as `importFrom`. */
async function importSessions(config, source, sessions) {
  const isRedis = !sessions && typeof source?.prefix === "string" && source.client;
  checkOption(!isRedis || source.client.ttl, "the import needs connect-redis 9, which also reads older sessions");
  const result = { imported: 0, skipped: 0, errors: [] };
  let foundUser = false;

  /**
   * Returns how long a session has left in the old store. Most stores extend a session without updating the date in its
   * cookie. So the cookie's date is used only if neither the caller's list nor Redis has an expiry for the session.
   */
  async function secondsLeft({ id, expires }, session) {
    if (expires !== undefined) return Math.ceil((expires - Date.now()) / 1000);
    const ttl = isRedis ? await source.client.ttl(source.prefix + id) : -1; // -1 stands for a key without an expiry
    if (ttl !== -1) return ttl;
    const { idle } = lifetimeOf(session, config.ttl);
    checkOption(idle > 0, `the old store still serves a session whose cookie.expires has passed; ${PASS_LIST}`);
    return idle;
  }

  async function importSession(entry) {
    const session = await call(source, "get", entry.id);
    if (!session && entry.expires > Date.now()) {
      throw new Error("klatch: the old store does not find a listed session; check the IDs, and that store's options");
    }
    if (!session) return false;
    const idle = await secondsLeft(entry, session);
    if (idle <= 0) return false;
    const attributes = toAttributes(session);
    const user = config.userOf(attributes);
    foundUser ||= Boolean(user);
    await new StoredSession(config.client).create(entry.id, attributes, { idle, user });
    return true;
  }

  const entries = sessions ? checkEntries(sessions) : (await listIds(source)).map((id) => ({ id }));
  const countSession = reportProgress(config.client.logger, entries.length);
  let outage;
  async function work() {
    while (entries.length > 0 && !outage) {
      try {
        if (await importSession(entries.pop())) result.imported++;
        else result.skipped++;
      } catch (error) {
        if (error instanceof KlatchError && error.status === 503) outage = error;
        else if (error.code === "session-exists") result.skipped++;
        else result.errors.push(error);
      }
      countSession();
    }
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
  if (outage) throw outage;
  if (result.errors.length > 0) {
    config.warn(`${result.errors.length} sessions could not be imported; the result's errors have the reasons`);
  }
  if (result.imported > 0 && !foundUser) config.warn(NO_USERS);
  return result;
}

/** Logs the start of an import, and returns a function to call after each session. */
function reportProgress(logger, total) {
  const began = performance.now();
  let done = 0;
  logger.info(`klatch: importing ${total} sessions`);
  return () => {
    done++;
    if (done % SESSIONS_PER_REPORT !== 0) return;
    const secondsEach = (performance.now() - began) / 1000 / done;
    logger.info(`klatch: ${done} of ${total} sessions, about ${Math.ceil((total - done) * secondsEach)} s left`);
  };
}

/**
 * Checks and copies the list of `{ id, expires }` that the application has passed to `importFrom`. The list often comes
 * from a database query. If that query has misnamed the column `expires`, the import must fail, and not skip every
 * session as expired.
 */
function checkEntries(sessions) {
  checkOption(Array.isArray(sessions), "the sessions to import must be an array of { id, expires }");
  return sessions.map(({ id, expires }) => {
    const valid = typeof id === "string" && expires instanceof Date && !Number.isNaN(expires.getTime());
    checkOption(valid, "each session to import needs a string as id, and a valid Date as expires");
    return { id, expires };
  });
}

async function listIds(source) {
  if (source?.ids) return [...(await call(source, "ids"))];
  checkOption(source?.all, `the old store cannot list its sessions; ${PASS_LIST}`);
  const sessions = (await call(source, "all")) ?? [];
  const ids = Array.isArray(sessions) ? sessions.map(({ id }) => id) : Object.keys(sessions);
  checkOption(ids.every(Boolean), `the old store lists its sessions without their IDs; ${PASS_LIST}`);
  return ids;
}

function call(store, method, ...args) {
  return promisify((callback) => void store[method](...args, callback))();
}

module.exports = { importSessions };
