"use strict";

const expressSession = require("express-session");
const { diff, toAttributes, toSession } = require("./attributes.js");
const { KlatchError } = require("./client.js");
const { holdResponse, useDictionaryMode } = require("./response.js");
const { StoredSession } = require("./stored-session.js");

// The session cookie is sent again only once this part of its lifetime has passed, and only if klatch has just
// confirmed it. Otherwise it could overwrite the cookie of a concurrent login.
const COOKIE_RENEWAL = 0.01;

/**
 * The store as one request sees it, in `req.sessionStore`. express-session passes a store nothing but a session ID, so
 * each request has its own, which knows what the request read. Other sessions are left to the shared store.
 */
class RequestStore extends expressSession.Store {
  #config;
  #req;
  #res;
  #stored;
  #cookie; // of the session with which the request began
  #cookieId; // the session ID that the browser sent
  #cookieTime = 0; // when the browser received it
  #cookieOptions; // with which it was sent
  #previous; // the session before it was regenerated, until the new one is saved
  #passportLogin = false;
  #queue = null; // settles when the operations in flight have ended
  #failure; // of the last operation
  #cookiesSent = false;
  #renewsCookie = false;

  constructor(config, req, res) {
    super();
    this.#config = config;
    this.#req = req;
    this.#res = res;
  }

  /** Runs express-session, but saves in its place, because it would send the headers first. */
  handle(next) {
    const { options, client, onError } = this.#config;
    const req = this.#req;
    const res = this.#res;
    useDictionaryMode(res);
    const { end, writeHead } = res;
    res.writeHead = (...args) => {
      this.#adjustCookies();
      return writeHead.apply(res, args);
    };
    const proceed = (error) => {
      if (!error && req.sessionStore === this) {
        this.#stored ??= new StoredSession(client);
        this.#stored.missing = !this.#stored.exists;
        this.#cookie = req.session.cookie;
        holdResponse(res, this.#prepareResponse.bind(this), (error) => onError(error, req));
      }
      next(error);
    };
    expressSession({ store: this, ...options })(req, res, (error) => process.nextTick(proceed, error));
    res.end = end;
  }

  get(id, callback) {
    if (!this.#stored) return toCallback(this.#open(id), callback);
    const read = () => this.#config.read(id, this.#stored.version);
    toCallback(Promise.resolve(this.#queue).then(read), callback);
  }

  /** Only a reload calls this after a later get. Without one, req.session must still be compared with the first read. */
  createSession(req, data) {
    if (req !== this.#req) return this.#config.store.createSession(req, data);
    const source = this.#config.sources.get(data);
    if (source) {
      this.#stored.adopt(source);
      this.#failure = undefined; // the unsaved changes are gone
    }
    return super.createSession(req, data);
  }

  set(id, session, callback) {
    if (session !== this.#req.session) return this.#config.store.set(id, session, callback);
    toCallback(this.#enqueue(this.#save), callback);
  }

  destroy(id, callback) {
    if (id !== this.#req.sessionID) return this.#config.store.destroy(id, callback);
    delete this.#req.session;
    toCallback(this.#enqueue(this.#delete), callback);
  }

  touch(id, session, callback) {
    this.#config.store.touch(id, session, callback);
  }

  /** Leaves the old session to the next save, which shows whether this is a login, unless it is too late for one. */
  regenerate(req, callback) {
    this.#previous = req.session ?? {};
    onAssignment(this.#previous.passport, "user", () => (this.#passportLogin = true));
    this.generate(req);
    toCallback(this.#res.headersSent ? this.#enqueue(this.#delete) : Promise.resolve(), callback);
  }

  logoutOthers() {
    return this.#enqueue(this.#save, { logoutOthers: true });
  }

  /** Runs a method after the earlier ones, since applications do not always wait for the callbacks. */
  #enqueue(method, argument) {
    const run = () => method.call(this, argument);
    const result = this.#queue ? this.#queue.then(run) : run();
    const settle = (error) => {
      this.#failure = error;
      if (this.#queue === queue) this.#queue = null;
    };
    const queue = result.then(() => settle(), settle);
    this.#queue = queue;
    return result;
  }

  async #open(id) {
    const { client, versionCookie, locks } = this.#config;
    this.#cookieId = id;
    const { version, time } = readVersionCookie(this.#req, versionCookie);
    this.#cookieTime = time;
    this.#stored = new StoredSession(client, id, version);
    // WebSocket servers pass a stand-in for the response, which would never release the lock.
    const lock = "destroyed" in this.#res && locks(this.#req);
    await (lock ? this.#stored.lock(() => this.#res.destroyed) : this.#stored.read());
    this.#cookieOptions = this.#stored.attributes.cookie;
    return this.#stored.exists ? toSession(this.#stored.attributes) : null;
  }

  async #save({ release, logoutOthers } = {}) {
    const req = this.#req;
    if (!req.session) return;
    req.session.cookie.serialize("name", ""); // invalid options must throw here, and not again in the error page
    const attributes = toAttributes(req.session, this.#stored.attributes);
    if (attributes.cookie.originalMaxAge === 0) return this.#delete();
    const user = this.#config.userOf(attributes);
    const oldUser = this.#stored.exists ? this.#config.userOf(this.#stored.attributes) : undefined;

    if (this.#isStored()) {
      if (user === oldUser && !(user && logoutOthers)) return this.#stored.save(attributes, { release });
      // A change of user always gets a new ID, even if the application does not ask for one.
      this.#previous = req.session;
      this.generate(req);
      Object.assign(req.session, this.#previous);
    }
    if (user) return this.#login(attributes, user, oldUser, logoutOthers);
    if (this.#previous && !oldUser) {
      // Any value may stand for a user that klatch does not know, so its copy must not survive a logout.
      const copied = (name) =>
        req.session[name] === this.#previous[name] || attributes[name] === this.#stored.attributes[name];
      await this.#stored.checkStillSet(Object.keys(attributes).filter((name) => name !== "cookie" && copied(name)));
    }
    if (this.#previous) await this.#delete();
    // After a logout, the new session waits for the response, because Passport is about to replace it again.
    if (!oldUser && !this.#cookiesSent) await this.#stored.create(req.sessionID, attributes);
  }

  async #login(attributes, user, oldUser, logoutOthers) {
    const { session, sessionID } = this.#req;
    if (this.#cookiesSent) throw new KlatchError(500, "headers-sent", "log in before the response starts");
    const copied = (name) => session[name] !== undefined && session[name] === this.#previous?.[name];
    // Copying the user to a new ID is no login: it neither restarts the absolute timeout nor survives a logout.
    const isLogin = user !== oldUser || this.#passportLogin || !(copied("cookie") || copied("passport"));
    const keep = copied("cookie") && (!oldUser || oldUser === user);
    if (this.#stored.secret) {
      await this.#stored.rotate(sessionID, attributes, { keep, user: isLogin ? user : undefined, logoutOthers });
    } else {
      await this.#stored.create(sessionID, attributes, user);
      if (logoutOthers) await this.#save({ logoutOthers });
    }
    this.#previous = undefined;
    this.#passportLogin = false;
  }

  async #delete() {
    await this.#stored.delete();
    this.#stored = new StoredSession(this.#config.client);
    this.#stored.missing = true;
  }

  /** Returns a promise if the response has to wait. */
  #prepareResponse({ status, last }) {
    try {
      if (!this.#queue && !this.#failure && !this.#needsWrite() && !this.#needsRenewal()) {
        if (last) this.#stored.unlock();
        return null;
      }
    } catch (error) {
      this.#failure = error; // a value cannot be serialized
    }
    return this.#commit(status, last);
  }

  async #commit(status, last) {
    try {
      while (this.#queue) await this.#queue;
      if (this.#failure) {
        const failure = this.#failure;
        if (!this.#req.session && this.#needsWrite()) await this.#delete(); // a logout is always attempted
        if (status < 400) throw failure; // the application has ignored it
        return;
      }
      const writes = this.#needsWrite();
      if (writes) await this.#enqueue(this.#flush, last);
      if (this.#needsRenewal()) this.#renewsCookie = writes || (await this.#stored.isCurrent().catch(() => false));
    } finally {
      if (last || this.#failure) this.#stored.unlock();
      if (this.#failure && !(this.#failure instanceof KlatchError)) {
        // express-session would throw on the same value while the error page is sent.
        super.createSession(this.#req, toSession(this.#stored.attributes));
      }
    }
  }

  async #flush(release) {
    if (!this.#req.session) return this.#delete();
    await this.#save({ release });
    if (!this.#isStored()) await this.#save(); // the first save was a logout
  }

  #needsWrite() {
    const { session } = this.#req;
    const { unset, saveUninitialized } = this.#config.options;
    const stored = this.#stored;
    if (!session) return stored.exists && (unset === "destroy" || Boolean(this.#previous));
    const attributes = toAttributes(session, stored.attributes);
    if (this.#isStored()) return diff(stored.attributes, attributes) !== null;
    const hasValues = Object.keys(attributes).some((name) => name !== "cookie");
    return hasValues || Boolean(this.#previous) || (saveUninitialized && !stored.replaced);
  }

  #needsRenewal() {
    const { written, secret, attributes } = this.#stored;
    const repeatsCookie = this.#isStored() && secret === this.#cookieId && (written || this.#config.options.rolling);
    if (!repeatsCookie || this.#cookiesSent) return false;
    const interval = (attributes.cookie?.originalMaxAge ?? Infinity) * COOKIE_RENEWAL;
    return attributes.cookie !== this.#cookieOptions || Math.abs(Date.now() - this.#cookieTime) > interval;
  }

  #isStored() {
    return this.#stored.exists && this.#stored.secret === this.#req.sessionID;
  }

  #deleteVersionCookie() {
    const { versionCookie } = this.#config;
    if (!readVersionCookie(this.#req, versionCookie).version) return;
    const expired = new expressSession.Cookie({ ...this.#cookie.data, expires: new Date(0) });
    this.#res.appendHeader("Set-Cookie", expired.serialize(versionCookie, ""));
  }

  /** Withdraws the cookie that express-session has set if it could overwrite a better one, and adds the version. */
  #adjustCookies() {
    const { options, versionCookie } = this.#config;
    const { session, sessionID } = this.#req;
    this.#cookiesSent = true;
    if (!this.#stored) return;
    if (this.#stored.missing && !this.#stored.exists && !this.#stored.replaced) this.#deleteVersionCookie();
    if (!session) return;
    const isSessionCookie = (cookie) => cookie.startsWith(`${options.name}=s%3A`);
    const isNew = sessionID !== this.#cookieId;
    const valid = this.#isStored() && !this.#stored.replaced && (isNew || !this.#failure);
    const keep = valid && (isNew || this.#renewsCookie);
    const proposed = [this.#res.getHeader("Set-Cookie") ?? []].flat();
    const cookies = proposed.filter((cookie) => keep || !isSessionCookie(cookie));
    if (keep || (valid && this.#stored.written)) {
      const time = cookies.some(isSessionCookie) ? Date.now() : this.#cookieTime;
      cookies.push(session.cookie.serialize(versionCookie, `${this.#stored.version}.${time}`));
    }
    if (proposed.length > 0 || cookies.length > 0) this.#res.setHeader("Set-Cookie", cookies);
  }
}

/** Returns the version of the browser's last write, and the time when its session cookie was sent. */
function readVersionCookie(req, name) {
  const cookie = req.headers.cookie?.split(/; */).find((pair) => pair.startsWith(`${name}=`));
  const [, version, time = 0] = cookie?.match(/=(\d{1,18})\.(\d{1,15})$/) ?? [];
  return { version, time: Number(time) };
}

/** Reports assignments to a property. With keepSessionInfo, nothing else shows that the same user has logged in again. */
function onAssignment(object, name, listener) {
  let value = object?.[name];
  if (value === undefined) return;
  Object.defineProperty(object, name, {
    get: () => value,
    set(assigned) {
      value = assigned;
      listener();
    },
  });
}

/** Calls back outside the promise chain, which would catch the callback's exceptions. */
function toCallback(promise, callback = () => {}) {
  promise.then(
    (value) => process.nextTick(callback, null, value),
    (error) => process.nextTick(callback, error),
  );
}

module.exports = { RequestStore, toCallback };
