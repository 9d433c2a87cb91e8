"use strict";

const querystring = require("node:querystring");
const expressSession = require("express-session");
const { toAttributes, toSession } = require("./attributes.js");
const { Client, KlatchError, checkOption } = require("./client.js");
const { Ids } = require("./ids.js");
const { RequestStore, toCallback } = require("./request-store.js");
const { StoredSession } = require("./stored-session.js");

/** An express-session store that keeps sessions in klatch. index.d.ts documents its options and methods. */
class KlatchStore extends expressSession.Store {
  #client;
  #config;
  #ids;
  #sources = new WeakMap(); // the StoredSession behind each result of get

  constructor({ lockPaths = [], user = passportUser, onError = (error) => console.error(error), ...connection } = {}) {
    super();
    checkOption(typeof user === "function" && typeof onError === "function", "user and onError must be functions");
    this.#client = new Client(connection);
    this.#ids = new Ids(this.#client);
    const userOf = (attributes) => userName(user(attributes));
    this.#config = {
      store: this,
      client: this.#client,
      read: this.#get.bind(this),
      sources: this.#sources,
      locks: pathMatcher(lockPaths),
      userOf,
      onError,
    };
  }

  // express-session assigns this when it is given the store directly, which would lose most of the guarantees.
  set generate(_) {
    throw new TypeError("klatch: replace session({ store, ...options }) with store.middleware(options)");
  }

  middleware({ key = "connect.sid", name = key, saveUninitialized = false, store, ...others } = {}) {
    const options = { ...others, name, saveUninitialized, resave: false };
    options.genid ??= () => this.#ids.next();
    expressSession({ ...options, store: new expressSession.Store() }); // reports invalid options now
    const config = { ...this.#config, options, versionCookie: `${name}.v` };
    return (req, res, next) => new RequestStore(config, req, res).handle(next);
  }

  get(id, callback) {
    toCallback(this.#get(id), callback);
  }

  set(id, session, callback) {
    toCallback(this.#set(id, session), callback);
  }

  destroy(id, callback) {
    toCallback(new StoredSession(this.#client, id).delete(), callback);
  }

  // The middleware never calls this, because its read has already reset the idle timeout.
  touch(id, session, callback) {
    toCallback(new StoredSession(this.#client, id).read(), callback);
  }

  createSession(req, data) {
    const session = super.createSession(req, data);
    this.#sources.set(session, this.#sources.get(data));
    return session;
  }

  async sessionsOf(user) {
    const { body } = await this.#client.call("GET", userPath(user), { affinity: String(user) });
    return body.sessions;
  }

  async logoutEverywhere(user) {
    const headers = { "Idempotency-Key": crypto.randomUUID() };
    await this.#client.call("DELETE", userPath(user), { headers, affinity: String(user), logout: true });
  }

  async logoutOthers(req) {
    await req.sessionStore.logoutOthers();
  }

  health() {
    return this.#client.health();
  }

  close() {
    this.#client.close();
  }

  async #get(id, version) {
    const stored = new StoredSession(this.#client, id, version);
    await stored.read();
    if (!stored.exists) return null;
    const session = toSession(stored.attributes);
    this.#sources.set(session, stored);
    return session;
  }

  async #set(id, session) {
    const { userOf } = this.#config;
    let stored = this.#sources.get(session);
    if (stored?.secret !== id) {
      stored = new StoredSession(this.#client, id);
      await stored.read();
    }
    const attributes = toAttributes(session, stored.attributes);
    if (!stored.exists) {
      if (session instanceof expressSession.Session)
        throw new KlatchError(409, "session-gone", "the session has ended");
      return new StoredSession(this.#client).create(id, attributes, userOf(attributes));
    }
    if (userOf(attributes) !== userOf(stored.attributes)) {
      throw new KlatchError(409, "rotation-required", "only a session's own request can change its user");
    }
    return stored.save(attributes);
  }
}

function passportUser({ passport }) {
  return passport?.user?.id ?? passport?.user?._id ?? passport?.user;
}

function userName(user) {
  if (!user && user !== 0) return undefined;
  const valid = typeof user === "string" || typeof user === "number";
  checkOption(valid, "a user must be a string or a number; the option user can select one from the session");
  return String(user);
}

function userPath(user) {
  checkOption(userName(user), "the user is missing");
  return `/v1/users/${encodeURIComponent(user)}/sessions`;
}

/** Returns a test for requests below the paths. It matches every spelling that Express may route to the same handler. */
function pathMatcher(paths) {
  const valid = Array.isArray(paths) && paths.every((path) => typeof path === "string" && /^\/[^*:]*$/.test(path));
  checkOption(valid, 'lockPaths must be path prefixes without patterns, such as ["/cart"]');
  const normalize = (path) => `${querystring.unescape(path)}/`.toLowerCase().replace(/\/+/g, "/");
  const prefixes = paths.map(normalize);
  return (req) => {
    if (prefixes.length === 0) return false;
    const path = normalize((req.baseUrl ?? "") + (req.path ?? req.url.split("?")[0]));
    return prefixes.some((prefix) => path.startsWith(prefix));
  };
}

module.exports = { KlatchError, KlatchStore };
