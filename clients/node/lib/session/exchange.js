"use strict";

const { Session } = require("express-session");
const onHeaders = require("on-headers");
const { KlatchError } = require("../client/errors.js");
const { changedNames, equal, isModified, toAttributes } = require("./attributes.js");
const { isHttps, restoreCookie } = require("./cookies.js");
const { observe } = require("./observer.js");
const { droppedError, isConflict, isDropped } = require("./races.js");
const { watchRequest } = require("./request-end.js");
const { holdResponse, useDictionaryMode } = require("./response.js");
const { Progress, ResponseState } = require("./states.js");
const { lifetimeOf } = require("./stored-session.js");

// The session cookie is sent again only once this part of its lifetime has passed, and only if klatch has just
// confirmed it. Otherwise it could overwrite the cookie of a concurrent login.
const COOKIE_RENEWAL = 0.01;

// The read has reset the idle timeout. Only a request that takes longer than this does so again.
const TOUCH_AFTER_MS = 1_000;

const LATE_OVERRIDE =
  "a request has avoided lockPaths, because its method changed later; mount method-override before store.middleware";

/**
 * One request in the middleware. It loads or locks the session, saves it before the response starts and again before
 * it ends, and sets the cookies.
 */
class Exchange {
  #config;
  #req;
  #res;
  #visit;
  #upgraded;
  #cookies;
  #began = performance.now();
  #initialId; // of the session with which the request began
  #initialCookie;
  #initialAttributes;
  #unlockedMethod; // with which the request has matched no lock path
  #savedEarly = false; // before the end of a streamed response
  #renewsCookie = false;

  constructor(config, { req, res, visit, upgraded }, cookies) {
    this.#config = config;
    this.#req = req;
    this.#res = res;
    this.#visit = visit;
    this.#upgraded = upgraded;
    this.#cookies = cookies;
  }

  /** Returns the Session that klatch has under `id`, or null. A request that has become a WebSocket takes no lock. */
  async load(id) {
    const { stored } = this.#visit;
    stored.id = id;
    if (!this.#upgraded && this.#config.locks(this.#req)) {
      await this.#lock();
    } else {
      this.#unlockedMethod = this.#req.method;
      await stored.read();
    }
    if (!stored.exists) return null;
    this.#visit.adopt(stored);
    const session = new Session(this.#req);
    session.cookie = restoreCookie(stored.toCookie(this.#cookies.issuedAt));
    for (const name of Object.keys(stored.attributes)) {
      if (!(name in session)) session[name] = stored.attributes[name]; // as in express-session, none hides a method
    }
    return observe(session, this.#visit.reads, stored.attributes);
  }

  /**
   * Makes the response save the session and set the cookies. The request must have its session by now. Returns the
   * result of holdResponse.
   */
  start() {
    const { session, sessionID } = this.#req;
    const { exists, attributes } = this.#visit.stored;
    const onError = (error) => this.#config.onError(error, this.#req);
    this.#initialId = sessionID;
    this.#initialCookie = session.cookie.toJSON();
    this.#initialAttributes = exists ? attributes : {};
    this.#visit.response = ResponseState.OPEN;
    useDictionaryMode(this.#res);
    onHeaders(this.#res, () => this.#setCookies(onError));
    return holdResponse(this.#res, (output) => this.#prepareResponse(output), onError);
  }

  async #lock() {
    const req = this.#req;
    const visit = this.#visit;
    const onError = (error) => this.#config.onError(error, req);
    await visit.stored.lock(onError);
    if (!visit.stored.hasLock) return;
    visit.addHolder(this);
    watchRequest(req, this.#res, {
      isCaller: () => this.#config.currentRequest()?.req === req,
      onEnd: () => visit.unlock(this),
      onOverdue: () => visit.expire(this, onError),
    });
  }

  /** Returns a promise if the response has to wait. */
  #prepareResponse({ status, last, longLived }) {
    const visit = this.#visit;
    const release = last || longLived; // a download must not keep the user's next page waiting for the lock
    const overridden = this.#unlockedMethod && this.#unlockedMethod !== this.#req.method;
    if (overridden && this.#config.locks(this.#req)) this.#config.warn(LATE_OVERRIDE);
    try {
      visit.continueAsGuest(this.#req, visit.canSetCookie);
      if (visit.canSetCookie) this.#req.session?.touch();
      if (visit.settled && !this.#nextOperation(last) && !this.#needsRenewal()) {
        if (release) visit.unlock(this);
        return null;
      }
    } catch (error) {
      visit.failure = error; // a value cannot be serialized
    }
    return this.#commit(status, last, release);
  }

  async #commit(status, last, release) {
    const visit = this.#visit;
    let repeats = false; // an explicit save, which has reported success
    try {
      while (visit.pending) await visit.pending;
      if (!this.#destroys(last)) {
        visit.checkDeferred(this.#req.session);
        if (visit.hasFailed(this.#req.session)) {
          if (status < 400 && !isDropped(visit.failure)) throw visit.failure; // the application has ignored it
          return;
        }
      }
      repeats = Boolean(visit.deferred);
      const operation = this.#nextOperation(last);
      if (operation) await this.#perform(operation, status, last, release);
      if (this.#needsRenewal()) {
        this.#renewsCookie = operation === "save" || (await visit.stored.touch().catch(() => false));
      }
    } catch (error) {
      visit.failure = error;
      const started = !visit.canSetCookie;
      // A conflict cuts no stream, unless the stream may have told the user that the session was saved.
      const responseStands = isDropped(error) || (started && isConflict(error) && !repeats);
      if (!responseStands) throw error;
      if (started) this.#config.onError(error, this.#req);
    } finally {
      visit.status = undefined;
      if (release || visit.failure) visit.unlock(this);
      if (visit.failure && !(visit.failure instanceof KlatchError)) await this.#endRegenerated();
    }
  }

  /** Decides like express-session, but leaves out the calls that would change nothing. */
  #nextOperation(last) {
    const { session, sessionID } = this.#req;
    const { resave, saveUninitialized } = this.#config.options;
    const { stored, deferred } = this.#visit;
    if (this.#destroys(last)) return "destroy";
    if (!session || typeof sessionID !== "string" || (stored.ended && stored.id === session.id)) return null;
    if (deferred) return "save";

    const attributes = toAttributes(session, stored.attributes);
    const regenerated = session.id !== this.#initialId;
    if (!this.#isStored()) {
      return regenerated || isModified({}, attributes) || (saveUninitialized && !stored.replaced) ? "save" : null;
    }
    const resaves = resave && !this.#visit.hasReached(Progress.ATTEMPTED);
    const savesCookie = regenerated || this.#savedEarly || resaves;
    if (changedNames(stored.attributes, attributes).some((name) => savesCookie || name !== "cookie")) return "save";
    if (!savesCookie && sessionID !== this.#cookies.id) return null;
    const { idle, expires } = lifetimeOf(session, this.#config.ttl);
    if (idle === stored.idle && performance.now() - this.#began < TOUCH_AFTER_MS) stored.expires = expires;
    else if (expires !== stored.expires) return "touch";
    return null;
  }

  #destroys(last) {
    const { stored, regenerated } = this.#visit;
    return !this.#req.session && stored.exists && (regenerated || (last && this.#config.options.unset === "destroy"));
  }

  async #perform(operation, status, last, release) {
    const { session, sessionID, sessionStore } = this.#req;
    // Not util.promisify, which is slow to call for each request.
    const call = (method, ...args) =>
      new Promise((resolve, reject) => sessionStore[method](...args, (error) => (error ? reject(error) : resolve())));
    if (operation === "destroy") {
      await call("destroy", sessionID);
    } else if (operation === "save") {
      session.cookie.serialize("name", ""); // invalid options must fail the request before anything is saved
      this.#savedEarly = !last;
      if (release) this.#visit.removeHolder(this);
      this.#visit.status = status;
      await call("set", session.id, session);
      if (this.#visit.stored.conflicted && !this.#visit.canSetCookie) this.#config.onError(droppedError(), this.#req);
    } else {
      await call("touch", sessionID, session).catch((error) => {
        if (hasExpired(session.cookie)) throw error; // a logout
        this.#visit.failure = undefined; // a request that only reads must survive an outage of the store
      });
    }
  }

  /** A regenerate may be a logout, so the old session ends even if the new one cannot be serialized. */
  async #endRegenerated() {
    const { failure, regenerated } = this.#visit;
    if (!regenerated || !this.#req.session) return;
    await this.#visit.destroy(this.#req.session.id);
    this.#visit.failure = failure;
  }

  #needsRenewal() {
    const { session, sessionID } = this.#req;
    if (!this.#visit.canSetCookie || !this.#isStored() || sessionID !== this.#cookies.id) return false;
    if (this.#visit.stored.conflicted) return false; // the cookie's options have not been saved
    const written = this.#visit.hasReached(Progress.WRITTEN);
    if (!this.#config.options.rolling && !(written && session.cookie.expires != null)) return false;
    const initial = this.#initialAttributes;
    const { cookie } = toAttributes({ cookie: session.cookie }, initial);
    const interval = (cookie.originalMaxAge || this.#config.ttl * 1000) * COOKIE_RENEWAL;
    return !equal(cookie, initial.cookie) || Math.abs(Date.now() - this.#cookies.issuedAt) > interval;
  }

  #isStored() {
    return this.#visit.stored.exists && this.#visit.stored.id === this.#req.session?.id;
  }

  #setCookies(onError) {
    this.#visit.response = ResponseState.RESPONDED;
    try {
      const lines = this.#cookiesToSet();
      if (lines.length > 0)
        this.#res.setHeader("Set-Cookie", [].concat(this.#res.getHeader("Set-Cookie") ?? [], lines));
    } catch (error) {
      onError(error); // the application has given the cookie an invalid attribute, and the status is already chosen
    }
  }

  /** The session cookie is left out wherever it could overwrite a better one, such as that of a concurrent login. */
  #cookiesToSet() {
    const cookies = this.#cookies;
    const { session, sessionID } = this.#req;
    const { stored, failure } = this.#visit;
    if (isDropped(failure)) return [];
    const isNew = sessionID !== cookies.id;
    const valid = this.#isStored() && !stored.replaced && (isNew || !failure);
    const safe = hasExpired(session?.cookie) || (valid && (isNew || this.#renewsCookie));
    const setsId = safe && this.#optionsCallForCookie(isNew);

    const lines = setsId ? [cookies.setId(session.cookie, sessionID)] : [];
    if (valid && (setsId || (this.#visit.hasReached(Progress.WRITTEN) && !isNew))) {
      lines.push(cookies.setVersion(session.cookie, stored.version, setsId ? Date.now() : cookies.issuedAt));
    } else if (cookies.hasVersion && !stored.exists && !stored.replaced) {
      lines.push(cookies.deleteVersion(this.#initialCookie));
    }
    // A replaced cookie could not start a new session.
    if (this.#visit.hasReached(Progress.ROTATED) && !setsId) lines.push(cookies.deleteId(this.#initialCookie));
    return lines;
  }

  /** Reports whether express-session would send the session cookie. */
  #optionsCallForCookie(isNew) {
    const { session, sessionID } = this.#req;
    const { proxy, rolling, saveUninitialized } = this.#config.options;
    if (typeof sessionID !== "string" || (session.cookie.secure && !isHttps(this.#req, proxy))) return false;
    if (isNew ? saveUninitialized : rolling) return true;
    if (!isNew && session.cookie.expires == null) return false;
    if (session.id !== this.#initialId) return true;
    const attributes = this.#isStored() ? this.#visit.stored.attributes : toAttributes(session);
    return isModified(this.#initialAttributes, attributes);
  }
}

function hasExpired(cookie) {
  return Boolean(cookie?.expires) && cookie.maxAge <= 0;
}

module.exports = { Exchange };
