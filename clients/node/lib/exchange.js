"use strict";

const { promisify } = require("node:util");
const { Cookie } = require("express-session");
const { changedNames, equal, isModified, toAttributes } = require("./attributes.js");
const { KlatchError } = require("./errors.js");
const { holdResponse, useDictionaryMode } = require("./response.js");
const { StoredSession, lifetimeOf } = require("./stored-session.js");
const { Visit } = require("./visit.js");

// The session cookie is sent again only once this part of its lifetime has passed, and only if klatch has just
// confirmed it. Otherwise it could overwrite the cookie of a concurrent login.
const COOKIE_RENEWAL = 0.01;

// The read has reset the idle timeout. Only a request that takes longer than this does so again.
const TOUCH_AFTER_MS = 1_000;

/** What the middleware adds to a request: the lock, saving before the headers, and the version cookie. */
class Exchange {
  visit;
  #config;
  #req;
  #res;
  #began = performance.now();
  #browser; // the version, the time and the session ID in the request's cookies
  #initial; // the ID and the cookie of the session with which the request began
  #savedEarly = false; // before the end of a streamed response
  #renewsCookie = false;

  constructor(config, req, res) {
    this.#config = config;
    this.#req = req;
    this.#res = res;
    this.#browser = readVersionCookie(req, config.versionCookie);
    this.visit = new Visit(config, new StoredSession(config.client));
    this.visit.canSetCookie = Boolean(this.response);
  }

  /** The response, unless it is a WebSocket server's stand-in, which never ends. */
  get response() {
    return "destroyed" in this.#res ? this.#res : undefined;
  }

  /** Runs express-session, but saves in its place, because it would send the headers first. */
  handle(session, next) {
    const req = this.#req;
    const res = this.#res;
    if (!this.response) return session(req, res, (error) => process.nextTick(next, error));
    useDictionaryMode(res);
    const { end, writeHead } = res;
    res.writeHead = (...args) => {
      if (this.#initial) this.#adjustCookies();
      return writeHead.apply(res, args);
    };
    const proceed = (error) => {
      if (error) {
        this.visit.stored.unlock();
      } else if (req.session) {
        const options = this.visit.stored.attributes.cookie;
        this.#initial = { id: req.sessionID, cookie: req.session.cookie.data, options };
        this.visit.confirm = false;
        holdResponse(res, this.#prepareResponse.bind(this), (error) => this.#config.onError(error, req));
      }
      next(error);
    };
    session(req, res, (error) => process.nextTick(proceed, error));
    res.end = end;
  }

  /** Reads the session that the cookie names. */
  async open(id) {
    const stored = new StoredSession(this.#config.client, id, this.#browser.version);
    this.#browser.id = id;
    this.visit.stored = stored;
    if (!this.response) await stored.peek();
    else if (this.#config.locks(this.#req)) await stored.lock(() => this.#res.destroyed);
    else await stored.read();
    return stored;
  }

  get cookieTime() {
    return this.#browser.time;
  }

  /** Returns a promise if the response has to wait. */
  #prepareResponse({ status, last }) {
    const { visit } = this;
    try {
      if (visit.canSetCookie) this.#req.session?.touch();
      if (!visit.pending && !visit.failure && !this.#nextOperation(last) && !this.#needsRenewal()) {
        if (last) visit.stored.unlock();
        return null;
      }
    } catch (error) {
      visit.failure = error; // a value cannot be serialized
    }
    return this.#commit(status, last);
  }

  async #commit(status, last) {
    const { visit } = this;
    try {
      while (visit.pending) await visit.pending;
      if (visit.failure && !this.#destroys(last)) {
        if (status < 400) throw visit.failure; // the application has ignored it
        return;
      }
      const operation = this.#nextOperation(last);
      if (operation) await this.#perform(operation, last);
      if (this.#needsRenewal()) {
        this.#renewsCookie = operation === "save" || (await visit.stored.touch().catch(() => false));
      }
    } catch (error) {
      visit.failure = error;
      throw error;
    } finally {
      if (last || visit.failure) visit.stored.unlock();
      if (visit.failure && !(visit.failure instanceof KlatchError)) await this.#discardChanges();
    }
  }

  /** Decides like express-session, but leaves out the calls that would change nothing. */
  #nextOperation(last) {
    const { session, sessionID } = this.#req;
    const { resave, saveUninitialized } = this.#config.options;
    const { stored, saved } = this.visit;
    if (this.#destroys(last)) return "destroy";
    if (!session || typeof sessionID !== "string" || (stored.ended && stored.id === session.id)) return null;

    const attributes = toAttributes(session, stored.attributes);
    const regenerated = session.id !== this.#initial.id;
    if (!this.#isStored()) {
      return regenerated || isModified({}, attributes) || (saveUninitialized && !stored.replaced) ? "save" : null;
    }
    const savesCookie = regenerated || this.#savedEarly || (resave && !saved);
    if (changedNames(stored.attributes, attributes).some((name) => savesCookie || name !== "cookie")) return "save";
    if (!savesCookie && sessionID !== this.#browser.id) return null;
    const { idle, expires } = lifetimeOf(session, this.#config.ttl);
    if (idle === stored.idle && performance.now() - this.#began < TOUCH_AFTER_MS) stored.expires = expires;
    else if (expires !== stored.expires) return "touch";
    return null;
  }

  #destroys(last) {
    const { stored, regenerated } = this.visit;
    return !this.#req.session && stored.exists && (regenerated || (last && this.#config.options.unset === "destroy"));
  }

  async #perform(operation, last) {
    const { session, sessionID, sessionStore } = this.#req;
    const call = (method, ...args) => promisify(sessionStore[method]).call(sessionStore, ...args);
    if (operation === "destroy") {
      await call("destroy", sessionID);
    } else if (operation === "save") {
      session.cookie.serialize("name", ""); // invalid options must throw here, and not again in the error page
      this.#savedEarly = !last;
      this.visit.release = last;
      await call("set", session.id, session);
    } else {
      await call("touch", sessionID, session).catch((error) => {
        if (session.cookie.expires && session.cookie.maxAge <= 0) throw error; // a logout
        this.visit.failure = undefined; // a request that only reads must survive an outage of the store
      });
    }
  }

  /** express-session would throw on the same value while the error page is sent. */
  async #discardChanges() {
    const { session } = this.#req;
    if (!session) return;
    for (const name of Object.keys(session)) delete session[name];
    const { stored, failure, regenerated } = this.visit;
    if (this.#isStored()) Object.assign(session, stored.toSession());
    session.cookie = new Cookie(this.#initial.cookie);
    if (regenerated) await this.visit.destroy(session.id); // the regenerate may be a logout
    this.visit.failure = failure;
  }

  #needsRenewal() {
    const { session, sessionID } = this.#req;
    if (!this.visit.canSetCookie || !this.#isStored() || sessionID !== this.#browser.id) return false;
    if (!this.#config.options.rolling && !(this.visit.written && session.cookie.expires != null)) return false;
    const { cookie } = toAttributes({ cookie: session.cookie }, { cookie: this.#initial.options });
    const interval = (cookie.originalMaxAge || this.#config.ttl * 1000) * COOKIE_RENEWAL;
    return !equal(cookie, this.#initial.options) || Math.abs(Date.now() - this.#browser.time) > interval;
  }

  #isStored() {
    return this.visit.stored.exists && this.visit.stored.id === this.#req.session?.id;
  }

  /** Withdraws the cookie that express-session has set if it could overwrite a better one, and adds the version. */
  #adjustCookies() {
    const { options, versionCookie } = this.#config;
    const { session, sessionID } = this.#req;
    const { stored, failure, written, rotated } = this.visit;
    this.visit.canSetCookie = false;
    this.visit.confirm = true;

    const isSessionCookie = (cookie) => cookie.startsWith(`${options.name}=s%3A`);
    const deletion = (name) => new Cookie({ ...this.#initial.cookie, expires: new Date(0) }).serialize(name, "");
    const isNew = sessionID !== this.#browser.id;
    const valid = this.#isStored() && !stored.replaced && (isNew || !failure);
    const expired = session?.cookie.expires && session.cookie.maxAge <= 0;
    const keep = expired || (valid && (isNew || this.#renewsCookie));
    const proposed = [this.#res.getHeader("Set-Cookie") ?? []].flat();
    const cookies = proposed.filter((cookie) => keep || !isSessionCookie(cookie));
    const sent = cookies.some(isSessionCookie);
    if (valid && (sent || (written && !isNew))) {
      const time = sent ? Date.now() : this.#browser.time;
      cookies.push(session.cookie.serialize(versionCookie, `${stored.version}.${time}`));
    } else if (this.#browser.hasVersionCookie && !stored.exists && !stored.replaced) {
      cookies.push(deletion(versionCookie));
    }
    if (rotated && !sent) cookies.push(deletion(options.name)); // a replaced cookie could not start a new session
    if (proposed.length > 0 || cookies.length > 0) this.#res.setHeader("Set-Cookie", cookies);
  }
}

/** Returns the version of the browser's last write, and the time when its session cookie was sent. */
function readVersionCookie(req, name) {
  const cookie = req.headers.cookie?.split(/; */).find((pair) => pair.startsWith(`${name}=`));
  const [, version, time = 0] = cookie?.match(/=(\d{1,18})\.(\d{1,15})$/) ?? [];
  return { hasVersionCookie: Boolean(cookie), version, time: Number(time) };
}

module.exports = { Exchange };
