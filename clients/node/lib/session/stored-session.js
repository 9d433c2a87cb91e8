"use strict";

const { createHash, randomUUID } = require("node:crypto");
const { KlatchError } = require("../client/errors.js");
const { changedNames } = require("./attributes.js");
const { copyJson } = require("./observer.js");
const { isConflict } = require("./races.js");

// What express-session and crypto.randomUUID generate. Any other ID may rely on the cookie's signature to be secret.
const RANDOM_ID = /^((?=.*[a-z])(?=.*[A-Z])[\w-]{32}|[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[\da-f]{4}-[\da-f]{12})$/;

const BOOKKEEPING = ["cookie"];

const LOCK_TTL_MS = 5_000;
const LOCK_RENEWAL_MS = 1_500;
const MAX_LOCK_MS = 300_000;
const HELD_TOO_LONG =
  "the session's lock was released after five minutes; end every response and withLock block, " +
  "and list slow routes in noLockPaths";

const MAX_IDLE_SECONDS = 100 * 365 * 86_400;

/**
 * The attributes that a request has loaded, plus its own saved writes. The node compares them with the stored session
 * to see what other requests have changed. The fields are those of docs/reference/clients.md#saving.
 */
class Snapshot {
  constructor(version, saved, attributes) {
    this.version = version;
    this.saved = saved;
    this.attributes = attributes;
  }
}

/** A session in klatch, as one request last read or wrote it. Its methods are the calls of the HTTP API. */
class StoredSession {
  id; // express-session's; it stays when the session ends, because klatch may know what has replaced it
  publicId;
  version;
  proof; // tells klatch what the request has read, and when
  user = "";
  idle; // the timeout in seconds
  expires; // the cookie's expiry time as the application was given it, or last saved it
  attributes = {}; // as last read or sent, even if that save was dropped
  unsaved = new Set(); // the names that the next save writes, which stay if a save is skipped, is dropped or fails
  conflicted = false; // the last save was dropped or refused
  lockError; // of a save that had lost its lock; later saves of these changes fail too
  replaced = false; // a concurrent login has given the browser a newer cookie
  #state = "missing"; // "stored" once a read or write has succeeded; "ended" once this request has ended the session
  #client;
  #lastAccess;
  #snapshot;
  #lock = {}; // `{ token, renewal, limit, error }`
  #lockedOut = false; // the last write has waited for another request's lock in vain, so the next one does not wait

  constructor(client, id, version) {
    this.#client = client;
    this.id = id;
    this.version = version;
  }

  get exists() {
    return this.#state === "stored";
  }

  /** Whether this request has ended the session. */
  get ended() {
    return this.#state === "ended";
  }

  get hasLock() {
    return Boolean(this.#lock.token);
  }

  /** Returns an instance for another read by the same request. One for the same session shares the lock. */
  fork(id) {
    if (id !== this.id) return new StoredSession(this.#client, id);
    const fork = new StoredSession(this.#client, this.id, this.version);
    fork.#lock = this.#lock;
    return fork;
  }

  /** Reports whether a later read has found the session as it is in this snapshot. */
  hasSnapshot({ user, attributes }) {
    return user === this.user && changedNames(this.#snapshot.attributes, attributes).length === 0;
  }

  /** Returns the attributes as express-session expects them from a store. */
  toSession() {
    const session = copyJson({ cookie: null, ...this.attributes });
    session.cookie = this.toCookie();
    return session;
  }

  /** Returns the JSON of the session's cookie. `issuedAt` is when the browser was sent the cookie, if that is known. */
  toCookie(issuedAt) {
    const cookie = { originalMaxAge: null, expires: null, ...this.attributes.cookie };
    if (Number.isFinite(cookie.originalMaxAge)) {
      const left = issuedAt + cookie.originalMaxAge - Date.now();
      const limit = cookie.originalMaxAge - 1; // so that even an immediate touch changes the date
      this.expires = Date.now() + Math.trunc(Math.min(left > 0 ? left : this.#timeLeft(), limit));
      cookie.expires = new Date(this.expires).toJSON();
    }
    return cookie;
  }

  /** Reads the session, if it exists, and resets its idle timeout. */
  async read() {
    const response = await this.#find("GET", "/v1/session");
    if (response) this.#load(response.proof, response.body);
    if (this.replaced && !this.attributes.cookie) this.#state = "missing"; // a regenerate has left nothing behind
  }

  /** Reads the session like a stock store: the idle timeout keeps running, and a replaced ID has no session. */
  async peek() {
    const response = await this.#find("GET", "/v1/session?passive");
    if (response && !response.body.replaced) this.#load(response.proof, response.body);
    this.replaced = false;
  }

  /** Locks and reads the session. The lock is renewed until it is released. `onError` is told if that takes too long. */
  async lock(onError) {
    const ttl = `${LOCK_TTL_MS}ms`;
    const response = await this.#find("POST", "/v1/session/lock", { body: { ttl } });
    if (!response) return; // a replaced ID may still be readable, but its balance could be spent any number of times
    this.#load(response.proof, response.body.session);
    this.#lock.token = response.body.token;
    this.#lock.renewal = setInterval(() => {
      this.#call("PUT", "/v1/session/lock", { body: { ttl } }).catch(() => {}); // the save reports a lost lock
    }, LOCK_RENEWAL_MS).unref();
    this.#lock.limit = setTimeout(() => this.loseLock(HELD_TOO_LONG, onError), MAX_LOCK_MS).unref();
  }

  /** Releases the lock, if any, of a request that may still be running. Its later saves fail. */
  loseLock(reason, onError) {
    if (!this.hasLock || this.#lock.error) return;
    this.#releaseLock();
    this.#lock.error = new KlatchError(409, "lock-lost", reason);
    this.lockError = this.#lock.error;
    onError(this.#lock.error);
  }

  /** Throws if the lock is known to be lost. */
  checkLock() {
    this.lockError ??= this.#lock.error;
    if (this.lockError) throw this.lockError;
  }

  /** Releases the lock, if any. It never fails, so callers need not wait. */
  async unlock() {
    const release = this.hasLock && !this.#lock.error ? this.#releaseLock() : undefined;
    this.#forgetLock();
    await release;
  }

  /** Resets the idle timeout, and reports whether the ID is still the session's current one. */
  async touch() {
    const response = await this.#find("GET", "/v1/session");
    if (response) this.version = response.body.version;
    return Boolean(response) && !response.body.replaced;
  }

  /**
   * Inserts a session under `id`. It fails with `session-exists` if that ID is taken, or has recently ended. It also
   * fails if a login has replaced this instance's earlier ID, and then the node needs the `report`, as in `save`.
   */
  async create(id, attributes, fields, { report, ...query } = {}) {
    const body = { ...fields, attributes, ...credential(id).field };
    if (this.id) body.snapshot = emptySnapshot(report);
    this.#advance(await this.#write("/v1/sessions", id, attributes, body, query));
  }

  /**
   * Applies a change that results in `attributes`. It fails if the session has ended. `report` has the fields of the
   * snapshot that describe the request, such as `read`. Those in `report.request` are sent even without a conflict.
   */
  async save(attributes, change, report, query) {
    this.#advance(await this.#writeChecked("/v1/session/save", this.id, attributes, change, report, query));
  }

  /** Saves a change that removes the user. If another request is in the way, the node ends the session instead. */
  async unbind(attributes, change, report, query) {
    try {
      await this.save(attributes, { ...change, user: "" }, report, query);
    } catch (error) {
      if (error.problem?.outcome !== "ended") throw error;
      this.markEnded();
    }
  }

  /** Validates a change under the lock. It returns the session's `version`, and the names of the writes to `keep`. */
  async dryRun(change, { request, ...report }) {
    this.checkLock();
    const snapshot = { ...this.#snapshot, ...request, ...report, bookkeeping: BOOKKEEPING, dryRun: true };
    try {
      const response = await this.#call("POST", "/v1/session/save", {
        headers: writeHeaders(),
        body: { ...change, snapshot },
      });
      return response.body;
    } catch (error) {
      this.#noteFailure(error);
      throw error;
    }
  }

  /** Saves a change of only the cookie or the timeout, which depends on nothing that the request has read. */
  async saveBookkeeping(attributes, change, report, query) {
    const snapshot = { ...emptySnapshot(report), bookkeeping: BOOKKEEPING };
    await this.#write("/v1/session/save", this.id, attributes, { ...change, snapshot }, query);
  }

  /** Moves the session to `id`, and releases its lock. */
  async rotate(id, attributes, fields, report, query) {
    const body = { ...fields, attributes, ...credential(id).field };
    this.#advance(
      await this.#writeChecked("/v1/session/rotate", id, attributes, body, report, { ...query, release: true }),
    );
  }

  /** Lets the next save count as the first of a new request, which has the same snapshot. */
  forgetSaves() {
    if (this.#snapshot) this.#snapshot.saved = undefined;
    this.#lockedOut = false;
  }

  /** Ends the session and its lock. */
  async delete() {
    if (this.id) await this.#call("DELETE", "/v1/session", { logout: true });
    this.markEnded();
  }

  markEnded() {
    this.#state = "ended";
    this.#forgetLock();
  }

  /** klatch records an access only once per tenth of the timeout, so a session may have that much longer. */
  #timeLeft() {
    const idle = this.idle * 1000;
    return Math.max(1000, Math.min(idle, Date.parse(this.#lastAccess) + 1.1 * idle - Date.now()));
  }

  async #find(method, path, options) {
    try {
      return await this.#call(method, path, options);
    } catch (error) {
      if (error.code !== "session-gone" && error.code !== "session-replaced") throw error;
      this.replaced = error.code === "session-replaced";
      return null;
    }
  }

  /** Names the snapshot's version, and sends the rest only if another request has interfered. */
  async #writeChecked(path, id, attributes, body, { request, ...report }, query) {
    const write = (snapshot) => this.#write(path, id, attributes, { ...body, snapshot }, query);
    if (!this.exists) return write();
    if (body.user !== "") this.checkLock(); // a logout needs no lock
    const { version, saved } = this.#snapshot;
    try {
      return await write({ version, saved, ...request, bookkeeping: BOOKKEEPING }).catch((error) => {
        if (error.code !== "snapshot-outdated") throw error;
        return write({ ...this.#snapshot, ...request, ...report, bookkeeping: BOOKKEEPING });
      });
    } catch (error) {
      this.#noteFailure(error);
      throw error;
    }
  }

  #noteFailure(error) {
    this.conflicted ||= isConflict(error);
    if (error.code === "lock-lost") this.lockError = error;
  }

  async #write(path, id, attributes, { idle, ...body }, { release, firstVisit, ...query } = {}) {
    if (idle) body.idle = `${Math.min(idle, MAX_IDLE_SECONDS)}s`;
    query.release = release && this.hasLock;
    const search = new URLSearchParams(Object.entries(query).filter(([, value]) => value)).toString();
    const response = await this.#call("POST", search ? `${path}?${search}` : path, {
      headers: writeHeaders(firstVisit),
      body,
      wait: this.#lockedOut ? 0 : undefined,
      affinity: this.exists ? this.id : id,
      logout: body.user === "" || body.logoutOthers,
    }).catch((error) => {
      this.#lockedOut ||= error.code === "session-locked";
      throw error;
    });
    this.#lockedOut = false;
    if (query.release) this.#forgetLock();
    if (response.body.outcome === "dropped") idle = undefined;
    // Like the attributes, the timeout stays as this request knows it, so that it does not undo another's change.
    this.#remember(response.proof, { ...response.body, attributes, idleSeconds: idle ?? this.idle });
    this.id = id;
    return response.body;
  }

  /** Continues from the response to a write. That of a new session has no `snapshot`. */
  #advance({ outcome, version, snapshot = { version, saved: version } }) {
    this.conflicted = outcome === "dropped";
    const attributes = this.conflicted ? this.#snapshot.attributes : this.attributes;
    this.#snapshot = new Snapshot(snapshot.version, snapshot.saved, attributes);
    if (!this.conflicted) this.unsaved.clear();
  }

  #call(method, path, options) {
    const headers = { ...options?.headers, ...(this.id && credential(this.id).header) };
    if (this.version) headers["Klatch-After"] = this.version;
    if (this.proof) headers["Klatch-Proof"] = this.proof;
    if (this.#lock.token) headers["Klatch-Lock"] = this.#lock.token;
    return this.#client.call(method, path, { affinity: this.id, ...options, headers });
  }

  #load(proof, session) {
    this.#remember(proof, session);
    this.#snapshot = new Snapshot(session.version, undefined, session.attributes);
  }

  #remember(proof, session) {
    this.publicId = session.id;
    this.version = session.version;
    this.proof = proof ?? this.proof;
    this.user = session.user;
    this.idle = session.idleSeconds;
    this.attributes = session.attributes;
    this.#state = "stored";
    this.replaced = Boolean(session.replaced);
    this.#lastAccess = session.lastAccess;
  }

  #releaseLock() {
    clearInterval(this.#lock.renewal);
    return this.#call("DELETE", "/v1/session/lock").catch(() => {}); // the lock then expires
  }

  #forgetLock() {
    clearInterval(this.#lock.renewal);
    clearTimeout(this.#lock.limit);
    this.#lock.error = undefined;
    this.#lock.token = undefined;
  }
}

/** Returns the snapshot of a write that depends on no read. It tells the node whether the request is a page. */
function emptySnapshot({ request, status }) {
  return { version: "0", attributes: {}, ...request, status };
}

function writeHeaders(firstVisit) {
  return { "Idempotency-Key": randomUUID(), Prefer: firstVisit ? "return=minimal, first-visit" : "return=minimal" };
}

/** Returns the header and the field that name a session. No other client's cookie can name one with a weak secret. */
function credential(id) {
  if (RANDOM_ID.test(id)) return { header: { "Klatch-Session": id }, field: { secret: id } };
  const hash = createHash("sha256").update(String(id)).digest("base64url");
  return { header: { "Klatch-Weak-Session": hash }, field: { weakSecret: hash } };
}

/** Returns when a session's cookie expires, and the seconds until then. For a cookie without a date, these are `ttl`. */
function lifetimeOf({ cookie }, ttl) {
  const expires = cookie?.expires ? new Date(cookie.expires).getTime() : NaN;
  const idle = Number.isNaN(expires) ? ttl : Math.ceil((expires - Date.now()) / 1000);
  return { expires, idle: Math.min(idle, MAX_IDLE_SECONDS) };
}

module.exports = { StoredSession, credential, lifetimeOf };
