"use strict";

const { randomUUID } = require("node:crypto");
const { diff } = require("./attributes.js");
const { KlatchError } = require("./client.js");

const SECRET = /^[\w-]{22,128}$/;

const LOCK_TTL_MS = 5_000;
const LOCK_RENEWAL_MS = 1_500;

/** A session in klatch, as one request last read or wrote it. express-session's ID is the session's secret. */
class StoredSession {
  secret; // also if the session has ended, because klatch may know what replaced it
  version;
  attributes = {};
  exists = false;
  missing = false; // the browser's session has ended, as opposed to a read that has failed
  replaced = false; // a concurrent login has given the browser a newer cookie
  written = false;
  #client;
  #proof; // that this request began before such a login
  #seen; // what the request read, for session.conflict=strict
  #lockToken;
  #renewal;

  constructor(client, secret, version) {
    this.#client = client;
    this.secret = SECRET.test(secret) ? secret : undefined;
    this.version = version;
  }

  /** Reads the session, if it exists. */
  async read() {
    const response = await this.#find("GET", "/v1/session");
    if (response) this.#remember(response.proof, response.body);
  }

  /** Continues from a later read. */
  adopt(later) {
    if (later.secret !== this.secret) this.unlock();
    this.secret = later.secret;
    this.#remember(later.#proof, { ...later, seen: later.#seen });
  }

  /** Locks and reads the session. The lock is renewed until it is released, or until `abandoned` returns true. */
  async lock(abandoned) {
    const ttl = `${LOCK_TTL_MS}ms`;
    const response = await this.#find("POST", "/v1/session/lock", { body: { ttl } });
    if (!response) return this.read(); // a replaced session may still be readable
    this.#remember(response.proof, response.body.session);
    this.#lockToken = response.body.token;
    this.#renewal = setInterval(() => {
      if (abandoned()) return clearInterval(this.#renewal);
      this.#call("PUT", "/v1/session/lock", { body: { ttl } }).catch(() => {}); // the save reports a lost lock
    }, LOCK_RENEWAL_MS).unref();
  }

  /** Releases the lock, if any, in the background. */
  unlock() {
    if (this.#lockToken) this.#call("DELETE", "/v1/session/lock").catch(() => {}); // the lock then expires
    this.#forgetLock();
  }

  /** Reports whether the secret is still the session's current one, and catches up with its version. */
  async isCurrent() {
    const response = await this.#find("GET", "/v1/session?passive");
    if (response) this.version = response.body.version;
    return Boolean(response) && !response.body.replaced;
  }

  /** Fails if another request has since removed one of these attributes, or has ended the session. */
  async checkStillSet(names) {
    const wereSet = names.filter((name) => this.attributes[name]);
    if (wereSet.length === 0) return;
    const { body } = await this.#call("GET", "/v1/session?consistency=latest");
    const removed = wereSet.find((name) => !body.attributes[name]);
    if (removed) throw new KlatchError(409, "conflict", `another request has removed ${removed} from the session`);
  }

  /** Inserts a new session. */
  async create(secret, attributes, user) {
    if (this.replaced) throw new KlatchError(409, "session-replaced", "a concurrent login has replaced the session");
    await this.#write("/v1/sessions", { secret, attributes, user, idle: idleTimeout(attributes) }, attributes);
  }

  /** Sends what has changed. It fails if the session has ended. */
  async save(attributes, { release = false } = {}) {
    const change = diff(this.attributes, attributes);
    if (!change) return;
    if (idleTimeout(attributes) !== idleTimeout(this.attributes)) change.idle = idleTimeout(attributes);
    await this.#write("/v1/session/save", { ...change, seen: this.#seen }, attributes, release);
  }

  /** Replaces the secret; with a `user`, that is a login. Concurrent changes survive only with `keep`. */
  async rotate(secret, attributes, { keep, user, logoutOthers }) {
    const change = keep ? { ...diff(this.attributes, attributes) } : { clear: true, attributes };
    // klatch starts an empty session if the old one has ended meanwhile, so a login always sends these two,
    // and requires nothing.
    change.attributes = { ...change.attributes, cookie: attributes.cookie, passport: attributes.passport };
    if (user) delete change.require;
    const body = { ...change, secret, user, logoutOthers, seen: this.#seen, idle: idleTimeout(attributes) };
    await this.#write("/v1/session/rotate", body, attributes, true);
  }

  /** Ends the session and its lock. */
  async delete() {
    if (this.secret) await this.#call("DELETE", "/v1/session", { logout: true });
    this.#forgetLock();
  }

  async #find(method, path, options) {
    if (!this.secret) return null;
    try {
      return await this.#call(method, path, options);
    } catch (error) {
      if (error.code !== "session-gone" && error.code !== "session-replaced") throw error;
      this.replaced = error.code === "session-replaced";
      return null;
    }
  }

  async #write(path, body, attributes, release) {
    const headers = { "Idempotency-Key": randomUUID(), Prefer: "return=minimal" };
    const response = await this.#call("POST", release && this.#lockToken ? `${path}?release` : path, { headers, body });
    if (release) this.#forgetLock();
    this.#remember(response.proof, { ...response.body, attributes });
    this.secret = body.secret ?? this.secret;
    this.written = true;
  }

  #call(method, path, { headers = {}, body, logout = body?.user === "" || body?.logoutOthers } = {}) {
    if (this.secret) headers["Klatch-Session"] = this.secret;
    if (this.version) headers["Klatch-After"] = this.version;
    if (this.#proof) headers["Klatch-Proof"] = this.#proof;
    if (this.#lockToken) headers["Klatch-Lock"] = this.#lockToken;
    const affinity = this.exists ? this.secret : (body?.secret ?? this.secret);
    return this.#client.call(method, path, { headers, body, logout, affinity });
  }

  #remember(proof, { version, attributes, replaced = false, seen }) {
    this.version = version;
    this.attributes = attributes;
    this.exists = true;
    this.replaced = replaced;
    this.#proof = proof;
    this.#seen = seen;
  }

  #forgetLock() {
    clearInterval(this.#renewal);
    this.#lockToken = undefined;
  }
}

function idleTimeout({ cookie }) {
  return cookie?.originalMaxAge ? `${cookie.originalMaxAge / 1000}s` : "default";
}

module.exports = { StoredSession };
