"use strict";

const { createHash } = require("node:crypto");
const { promisify } = require("node:util");
const expressSession = require("express-session");
const { lendClient } = require("../client/client.js");
const { KnownUsers } = require("./known-users.js");
const { userName } = require("./users.js");

/** express-session's MemoryStore with the methods that KlatchStore adds, for tests without a node. */
class MemoryStore extends expressSession.MemoryStore {
  #users;
  #generate;

  constructor({ user } = {}) {
    super();
    this.#users = new KnownUsers(user, () => {});
  }

  get generate() {
    return this.#generate;
  }

  /** express-session assigns the function that gives a request a new session. */
  set generate(generate) {
    this.#generate = (req) => {
      generate(req);
      this.#users.inspect(req.session);
    };
  }

  createSession(req, data) {
    this.#users.inspect(super.createSession(req, data));
    return req.session;
  }

  [lendClient]() {
    return undefined; // the caches then call no node either
  }

  middleware(options) {
    return expressSession({ ...options, store: options?.store ?? this });
  }

  async withLock(req, fn) {
    return fn();
  }

  async sessionsOf(user, req) {
    const now = new Date().toJSON();
    const ids = await this.#idsOf(user);
    return ids.map((id) => ({ id: publicId(id), loginTime: now, lastAccess: now, current: id === req?.sessionID }));
  }

  async logoutSession(user, id) {
    const found = (await this.#idsOf(user)).find((candidate) => publicId(candidate) === id);
    if (found) this.destroy(found);
    return Boolean(found);
  }

  async logoutEverywhere(user, req) {
    const ids = await this.#idsOf(user);
    for (const id of ids) this.destroy(id);
    // If the calling request's own session was among those, give the request a new one. If the request kept the old
    // session, setting a flash message would save that session again, and so log its user back in.
    if (req?.session && ids.includes(req.sessionID)) this.generate(req);
  }

  async logoutOthers(req) {
    const previous = req.session;
    const user = this.#users.userOf(JSON.parse(JSON.stringify(previous ?? {})));
    this.#users.check();
    if (!user) return;
    await this.logoutEverywhere(user);
    this.generate(req);
    this.set(req.sessionID, Object.assign(req.session, previous));
  }

  destroy(id, callback) {
    super.destroy(Object.keys(this.sessions).find((candidate) => publicId(candidate) === id) ?? id, callback);
  }

  health() {
    return { available: true, nodes: [], calls: 0, retries: 0, failures: 0 };
  }

  close() {}

  async #idsOf(user) {
    const name = userName(user);
    const sessions = await promisify(this.all).call(this);
    const ids = Object.keys(sessions).filter((id) => this.#users.userOf(sessions[id]) === name);
    this.#users.check();
    return ids;
  }
}

function publicId(id) {
  return createHash("sha256").update(id).digest().toString("base64url", 0, 20);
}

module.exports = { MemoryStore };
