"use strict";

const { AsyncLocalStorage } = require("node:async_hooks");
const { randomUUID } = require("node:crypto");
const { inspect } = require("node:util");
const expressSession = require("express-session");
const { Client, carriedCheck, lendClient } = require("../client/client.js");
const { KlatchError, checkOption } = require("../client/errors.js");
const { Action } = require("./action.js");
const { encodeApplication, forApplication } = require("./application.js");
const { Arrivals, arrivals } = require("./arrivals.js");
const { toAttributes } = require("./attributes.js");
const { Block } = require("./block.js");
const { BlockQueue } = require("./block-queue.js");
const { guard } = require("./callbacks.js");
const { Cookies, isInCookiePath } = require("./cookies.js");
const { Exchange } = require("./exchange.js");
const { HiddenProperty } = require("./hidden-property.js");
const { IdChange, withChangeableId } = require("./id-change.js");
const { Ids } = require("./ids.js");
const { importSessions } = require("./import.js");
const { KnownUsers } = require("./known-users.js");
const { Reads, observe, unobserved } = require("./observer.js");
const { lockMatcher } = require("./paths.js");
const { PlainResponse } = require("./plain-response.js");
const { droppedError, isConflict, isLostRace } = require("./races.js");
const { unlessEnded } = require("./response.js");
const { Sockets, asksForWebSocket } = require("./sockets.js");
const { ResponseState } = require("./states.js");
const { StoredSession } = require("./stored-session.js");
const { userName } = require("./users.js");
const { Visit } = require("./visit.js");

const PUBLIC_ID = /^[\w-]{27}$/;
const NO_FASTIFY = "connect-klatch does not support @fastify/session; see klatch's docs/releases/0.2.0.md#removed";
const WRAPPED =
  "another store passes sessions to this one, so saves are not checked, and a slow request can undo a logout; " +
  "give express-session a KlatchStore, or a subclass of it";

/** What the store knows about one HTTP request, or about the handshake of a WebSocket. */
class WebRequest {
  req;
  res; // undefined for a handshake that has no real response
  visit;
  upgraded = false; // the request has become a WebSocket, so its response never ends
  // Returns a function that passes an exception from one of the application's callbacks to Express's error handlers. It
  // is set once the store has wrapped the response's methods; see holdResponse.
  newReporter;
  blocks; // makes the request's locked blocks run one at a time; set at its first call of withLock
  plain; // the PlainResponse, under plain `session({ store })`
  genid; // the option of store.middleware, for the new ID at a login

  constructor(req, res, visit, blocks) {
    this.req = req;
    this.res = res;
    this.visit = visit;
    this.blocks = blocks;
  }
}

/** The handler of a Proxy that runs each method call inside the function `around`. */
class MethodWrapper {
  #around;

  constructor(around) {
    this.#around = around;
  }

  get(target, name) {
    const value = target[name];
    if (typeof value !== "function" || name === "constructor") return value;
    return (...args) => this.#around(() => value.apply(target, args));
  }

  set(target, name, value) {
    return Reflect.set(target, name, value);
  }
}

/**
 * Where a session object came from: its ID, the Visit that handles its saves, and the StoredSession from which it was
 * loaded. A new session has no StoredSession.
 */
class Origin {
  constructor(id, visit, stored) {
    this.id = id;
    this.visit = visit;
    this.stored = stored;
  }
}

/**
 * An express-session store that keeps sessions in klatch. ../index.d.ts documents its options and methods.
 *
 * express-session passes a store only IDs and session objects, but a node must know which request is saving, and what
 * that request has read. A Visit has that information for one request. So for each call, this class finds the calling
 * request, and passes the call to that request's Visit.
 */
class KlatchStore extends expressSession.Store {
  #application; // its name, percent-encoded
  #client;
  #config;
  #arrivals = new Arrivals();
  #buildsMiddleware = false; // set while store.middleware calls express-session
  #ids;
  #users;
  #sockets;
  #generate;
  #namedOtherStore = false; // the middleware has been given another store
  #replacedId; // set during the callback of a `get` that has found this ID replaced by a login or a `regenerate`
  #connected = true; // an application can emit "disconnect" to serve its requests without sessions
  #origins = new HiddenProperty(); // the Origin of each session object
  #requests = new HiddenProperty(); // the WebRequest of each `req`
  #earlyVisits = new HiddenProperty(); // the Visit of a `req` whose session plain express-session is loading
  #caller; // the WebRequest whose `req.sessionStore` is being called; set only until that call returns
  // The WebRequest of the running code, for calls that are made on the store itself, and not on `req.sessionStore`. It
  // can be wrong, because a callback from a connection pool can run in another request's context, or in none. So
  // #caller takes precedence.
  #context = new AsyncLocalStorage();

  constructor({
    application,
    lockPaths = [],
    noLockPaths = [],
    user,
    ttl = 86_400,
    onError = (error) => console.error(error),
    ...connection
  } = {}) {
    super();
    checkOption(typeof onError === "function", "onError must be a function");
    checkOption(Number.isInteger(ttl) && ttl > 0, "ttl must be a positive number of seconds");
    const warn = oncePerText((text) => this.#client.logger.warn(`klatch: ${text}`));
    const locks = lockMatcher(lockPaths, noLockPaths);
    this.#users = new KnownUsers(user, warn);
    this.#application = encodeApplication(application);
    this.#client = new Client(connection);
    const client = forApplication(this.#client, this.#application);
    this.#sockets = new Sockets(client);
    this.#ids = new Ids(this.#client);
    this.#config = { client, locks, hasLocks: lockPaths.length > 0, ttl, userOf: this.#users.userOf, warn };
    this.#config.onError = guard(onError, this.#logException);
    this.#config.currentRequest = () => this.#currentRequest();
    this.on("connect", () => (this.#connected = true));
    this.on("disconnect", () => (this.#connected = false));
  }

  [lendClient]() {
    return this.#client;
  }

  [carriedCheck](req) {
    return this.#requests.get(req)?.visit.stored.check;
  }

  get [arrivals]() {
    return this.#arrivals;
  }

  middleware({ store = this, ...given } = {}) {
    const name = given.name || given.key || "connect.sid";
    const genid = given.genid ?? (() => this.#ids.next());
    const stock = this.#newStockMiddleware({ ...given, genid, store });
    if (store !== this) {
      this.#namedOtherStore = true;
      this.#config.warn("the sessions are not in klatch, because the middleware's option store names another store");
      return stock;
    }
    const { resave = true, saveUninitialized = true } = given;
    const options = { ...given, name, resave, saveUninitialized };
    const config = { ...this.#config, options };
    return (req, res, next) => {
      if (req.session || !this.#connected || !isInCookiePath(req, options.cookie)) return next();
      if (!options.secret && !req.secret) return next(new Error("secret option required for sessions"));
      const cookies = new Cookies(req, options);
      const visit = this.#newVisit(cookies.id, cookies.id && cookies.version);
      // For a WebSocket's opening request, Socket.IO and similar servers call the middleware with a fake `res`. A real
      // response has the property `destroyed` in HTTP/1, and `stream` in HTTP/2. The fake one has neither.
      const isRealResponse = "destroyed" in res || "stream" in res;
      const request = new WebRequest(req, isRealResponse ? res : undefined, visit);
      // A request that becomes a WebSocket is exempt from `lockPaths`. Any visitor could send an Upgrade header to get
      // that exemption, so check req.upgrade instead. Node.js sets it only if it has really handed the connection to a
      // WebSocket server.
      request.upgraded = Boolean(req.upgrade) && req.method === "GET";
      request.genid = genid;
      const handshake = this.#sockets.admit(request);
      if (handshake?.session) {
        // Socket.IO's later requests only carry the messages of the handshake's socket. They need no call to a node, so
        // an outage or a lock does not interrupt them.
        const { session, sessionID, sessionStore } = handshake;
        Object.assign(req, { session, sessionID, sessionStore });
        return next();
      }
      if (isRealResponse) return this.#serve(config, request, cookies, next);
      this.#serveHandshake(stock, request, res, next);
    };
  }

  /** Returns express-session's own middleware. Building it also checks the options, and assigns `generate`. */
  #newStockMiddleware(options) {
    this.#buildsMiddleware = true;
    try {
      return expressSession(options);
    } finally {
      this.#buildsMiddleware = false;
    }
  }

  /**
   * Gives a WebSocket's handshake its session. Socket.IO and similar servers pass a fake response, with just enough
   * methods for express-session. Such a response cannot be delayed for a save, and has no end at which to release a
   * lock. So express-session's own middleware (`stock`) loads the session.
   */
  #serveHandshake(stock, request, fakeResponse, next) {
    const { req, visit } = request;
    const proceed = (error) => {
      if (req.session) {
        // express-session has wrapped this session's `save` so that it hashes all values, which would count as reading
        // them all. So replace the session with a copy that lacks the wrapper.
        const origin = this.#origins.get(req.session);
        req.session = new expressSession.Session(req, req.session);
        visit.reads = new Reads();
        this.#track(req, origin);
        // express-session also hashes the values to decide whether to set the cookie. Those reads must not count.
        substituteInWriteHead(req, fakeResponse, "session", unobserved);
        // The cookie of a new session would overwrite that of the login that has just replaced the handshake's cookie.
        if (visit.stored.replaced) substituteInWriteHead(req, fakeResponse, "sessionID", () => undefined);
      }
      process.nextTick(guard(next, this.#newReporter(request)), error);
    };
    visit.response = ResponseState.RESPONDED;
    this.#requests.set(req, request);
    this.#callAs(request, () => stock(req, fakeResponse, proceed));
  }

  /** Gives a request its session, and calls the routes. */
  #serve(config, request, cookies, next) {
    const { req, visit } = request;
    const exchange = new Exchange(config, request, cookies);
    visit.reads = new Reads();
    this.#requests.set(req, request);
    req.sessionStore = this.#viewFor(request);
    req.sessionID = cookies.id;
    const proceed = (error, session) => {
      try {
        if (error && error.code !== "ENOENT") throw error; // in the Store interface, ENOENT means "no session"
        if (!session) {
          this.generate(req);
        } else if (session.req === req) {
          // Exchange.load has already built a Session object for this request, so createSession is not needed.
          req.session = session;
          this.#users.inspect(unobserved(session));
          this.#origins.set(session, new Origin(session.id, visit, visit.stored));
        } else {
          this.createSession(req, session);
        }
        request.newReporter = exchange.start(() => this.#sockets.watchRequest(request));
      } catch (failure) {
        visit.stored.unlock();
        return next(failure);
      }
      this.#context.run(request, next);
    };
    // The read goes through `get`, which a subclass may override, for example to fall back on an older store.
    if (cookies.id) this.#callAs({ exchange }, () => this.get(cookies.id, proceed));
    else proceed();
  }

  get generate() {
    return this.#generate;
  }

  /**
   * express-session assigns `store.generate`, the function that gives a request a new session. This setter wraps that
   * function, so that the store learns which request each new session belongs to.
   */
  set generate(generate) {
    if (!this.#buildsMiddleware) this.#arrivals.start();
    this.#generate = (req) => {
      const { visit } = this.#attach(req);
      if (req.sessionID && req.sessionID === this.#replacedId) visit.stored.replaced = true;
      generate(req);
      this.#track(req, new Origin(req.sessionID, visit));
    };
  }

  createSession(req, data) {
    const { visit } = this.#attach(req);
    super.createSession(req, { ...data });
    if (visit.reads) req.session = withChangeableId(req.session);
    const origin = this.#origins.get(data);
    if (origin?.stored && origin.id === req.sessionID) {
      visit.adopt(origin.stored);
      visit.reads &&= new Reads();
    }
    this.#track(req, new Origin(req.sessionID, visit, visit.stored));
    return req.session;
  }

  get(id, callback) {
    const exchange = this.#caller?.exchange;
    if (exchange) return this.#toCallback(exchange.load(id), callback);
    // express-session does not say which request is reading. If it finds no session, its callback calls `generate` with
    // that request, and so `generate` can note there that the ID was replaced.
    let replaced = false;
    const callBack = (...results) => {
      this.#replacedId = replaced ? id : undefined;
      try {
        return callback(...results);
      } finally {
        this.#replacedId = undefined;
      }
    };
    const read = this.#get(id, this.#caller, () => (replaced = true));
    return this.#toCallback(read, callback && callBack);
  }

  set(id, session, callback) {
    const origin = this.#origins.get(session);
    if (origin?.id !== id) {
      if (isFastifySession(session)) return this.#toCallback(Promise.reject(new TypeError(NO_FASTIFY)), callback);
      if (!this.#generate && session instanceof expressSession.Session) this.#config.warn(WRAPPED);
      const { req, visit } = this.#currentRequest() ?? {};
      const proof = req?.sessionID === id ? visit?.stored.proof : undefined;
      return this.#toCallback(this.#directVisit(id).overwrite(id, session, proof), callback);
    }
    return this.#toCallback(this.#save(origin, session), callback);
  }

  touch(id, session, callback) {
    const { req, res, plain } = this.#requests.get(session?.req) ?? {};
    const isSaved = plain?.savedAtEnd && id === req.sessionID && !res.writableEnded;
    if (isSaved) return this.#toCallback(Promise.resolve(), callback);
    const origin = this.#origins.get(session);
    const isStored = origin?.visit.stored.id === id;
    return this.#toCallback((isStored ? origin.visit : this.#directVisit(id)).touch(session), callback);
  }

  destroy(id, callback) {
    return this.#toCallback(this.#destroyOwn(id) ?? this.#destroy(id), callback);
  }

  clear(callback) {
    return this.#toCallback(this.#clear(), callback);
  }

  regenerate(req, callback) {
    const { res, visit } = this.#attach(req);
    const willSave = res?.headersSent === false;
    this.#toCallback(
      visit.regenerate(req, () => this.generate(req), willSave),
      callback,
    );
  }

  async withLock(req, fn) {
    checkOption(typeof fn === "function", "withLock takes a request and a function");
    const request = this.#requests.get(req);
    checkOption(request?.visit.reads, "withLock needs a request that has got its session from store.middleware");
    const { res, visit } = request;
    const block = new Block(request, {
      onReload: (session, stored) => this.#origins.set(session, new Origin(session.id, visit, stored)),
      onError: (error) => this.#config.onError(error, req),
    });
    const call = async (nested) => {
      try {
        return await this.#context.run(new WebRequest(req, res, visit, nested), fn);
      } finally {
        await nested.close();
      }
    };
    request.blocks ??= new BlockQueue();
    return this.#queueOf(request).take((nested) => block.run(() => call(nested)));
  }

  async sessionsOf(user, req) {
    const { body } = await this.#callUser("GET", user, { identifies: true });
    const currentId = this.#visitOf(req)?.stored.publicId;
    return body.sessions.map(({ id, bound, lastAccess }) => ({
      id,
      loginTime: bound,
      lastAccess,
      current: id === currentId,
    }));
  }

  async logoutSession(user, id) {
    const found = (await this.sessionsOf(user)).some((session) => session.id === id);
    if (!found) return false;
    const { req, visit } = this.#currentRequest() ?? {};
    await (this.#destroyOwn(id) ?? this.#destroyByPublicId(id));
    if (id === visit?.stored.publicId) visit.noteRevocation(req.session);
    return true;
  }

  async logoutEverywhere(user, req = this.#currentRequest()?.req, { also = [] } = {}) {
    checkOption(Array.isArray(also), "also must be an array of applications' names");
    checkOption(!req?.also, "pass { also } as the third argument, after the request or undefined");
    const query = also.map((name) => `also=${encodeApplication(name)}`).join("&");
    const visit = this.#visitOf(req);
    await visit?.pending;
    const stored = visit?.stored;
    const headers = { "Idempotency-Key": randomUUID(), ...(stored?.proof && { "Klatch-Proof": stored.proof }) };
    await this.#callUser("DELETE", user, { headers, logout: true }, query && `?${query}`);
    if (stored?.user === userName(user)) visit.noteRevocation(req.session);
  }

  async logoutOthers(req) {
    const { res, visit } = this.#requests.get(req) ?? {};
    checkOption(visit, "logoutOthers needs a request that express-session has handled");
    const previous = req.session;
    const user = previous && this.#config.userOf(toAttributes(previous));
    this.#users.check();
    if (!user) return;
    if (res?.headersSent) {
      throw new KlatchError(500, "headers-sent", "call logoutOthers before the response starts");
    }
    if (visit.stored.id !== previous.id) await visit.save(previous.id, previous);
    await visit.regenerate(req, () => this.generate(req), true);
    await visit.save(req.sessionID, Object.assign(req.session, previous), undefined, { logoutOthers: true });
  }

  importFrom(source, sessions) {
    return importSessions(this.#config, source, sessions);
  }

  health() {
    return this.#client.health();
  }

  close() {
    this.#context.disable();
    this.#arrivals.close();
    this.#sockets.close();
    this.#client.close();
  }

  async #get(id, request = {}, onReplaced) {
    const { req, res, visit = this.#directVisit(id) } = request;
    const arrival = req ? undefined : this.#arrivals.take(id);
    const peek = () => (arrival ? this.#loadInTurn(arrival, id) : visit.peek(id, unlessEnded(res)));
    // `request.blocks`, the queue of the request's locked blocks, is set by the request's first call of withLock.
    // Without that queue, no block can be running, so read at once.
    let stored = request.blocks ? undefined : await peek();
    // A socket's next message may reload the session while an earlier message is in a locked block. That reload would
    // discard the block's changes, so it waits until the block has ended. If the request's first block began during the
    // read above, the session is read again here.
    if (request.blocks) stored = await this.#queueOf(request).take(peek);
    // `visit.deferred` is set if the route's `req.session.save` has lost a race, but was told that it succeeded. The
    // store repeats that save before the response, from the values in `req.session`. A reload would replace those
    // values, so the repeated save would write nothing and succeed, and the visitor would never learn that his changes
    // are lost. So the reload fails, with the error of the lost save.
    if (visit.deferred && id === req.sessionID && !res.writableEnded) throw visit.deferred;
    if (stored.replaced) onReplaced();
    if (!stored.exists) return null;
    const data = stored.toSession();
    const origin = new Origin(id, new Visit(this.#config, stored), stored);
    this.#origins.set(data, origin);
    return data;
  }

  /** Reads the session of a request under plain `session({ store })`, and takes its turn if it needs one. */
  async #loadInTurn(req, id) {
    const visit = this.#newPlainVisit(req);
    this.#earlyVisits.set(req, visit);
    const stored = visit.stored.fork(id);
    await stored.peek(visit.action);
    visit.keepTurnUntilEnd(req, req.res);
    return stored;
  }

  async #save(origin, session) {
    const { id, visit, stored } = origin;
    const { req, res, upgraded, newReporter, plain, genid } = this.#requests.get(session.req) ?? {};
    // `responding` is true for the automatic save that plain `session({ store })` makes inside `res.end`, after the
    // headers have been sent. express-session passes an error of that save to Express, which can no longer send an
    // error page, and so resets the connection. If that save loses a race, the code below therefore reports success to
    // express-session, and passes the error to onError.
    const responding = visit.status && !visit.reads && !plain?.saving && res?.writableEnded === false;
    // A save is detached if no response waits for it, as on a WebSocket. express-ws never ends its responses, but marks
    // their requests with `ws`.
    const detached = !res || res.writableEnded || upgraded || Boolean(req.ws);
    const isCurrent = !detached && session === req.session;
    if (isCurrent && visit.continueAsGuest(req, !res.headersSent)) return visit.save(req.sessionID, req.session);
    // A save is deferrable if the store can repeat it just before the response. If such a save loses a race, it reports
    // success, and the repetition decides the response. That works only if the store has wrapped the response
    // (`newReporter` is set), and the response is still to come (there is no `status` yet). A route that accepts a
    // WebSocket itself never sends its response.
    const deferrable = isCurrent && !visit.status && Boolean(newReporter) && !asksForWebSocket(req);
    const idChange = isCurrent && stored && genid ? new IdChange(req, origin, genid) : undefined;
    try {
      await visit.save(id, session, stored, { detached, deferrable, idChange });
      if (responding && visit.stored.conflicted) this.#config.onError(droppedError(), req);
    } catch (error) {
      if (detached && isConflict(error)) error.message += "; a socket should reload its session for each message";
      if (!responding || !isLostRace(error)) throw error;
      this.#config.onError(error, req);
    }
  }

  /**
   * Passes the result of `promise` to one of the application's callbacks. Without a callback, it returns the promise,
   * as connect-redis does.
   */
  #toCallback(promise, callback) {
    if (!callback) {
      promise.catch(() => {}); // the caller may ignore it
      return promise;
    }
    const reporter = this.#newReporter(this.#callbackOwner());
    const callBack = (error, ...values) => {
      // Without a request, there is no `reporter`, so an exception in the callback ends the process, as with any store.
      // But a visitor can make a save lose a race, and must not be able to end the process that way. So if the callback
      // is given the error of a lost race, whatever it throws is only logged.
      const report = reporter ?? (isLostRace(error) && this.#logException);
      process.nextTick(report ? guard(callback, report) : callback, error, ...values);
    };
    promise.then((value) => callBack(null, value), callBack);
  }

  /** Returns the WebRequest of the request or socket that is calling, if any, even if its response has ended. */
  #callbackOwner() {
    // express-session's `store.load` makes up a request object, which has no headers. In that case, take the real
    // caller from the asynchronous context.
    const req = this.#caller?.req?.headers ? this.#caller.req : this.#context.getStore()?.req;
    return this.#requests.get(req);
  }

  /**
   * Returns the function to call if one of the request's callbacks throws. That function passes the exception to
   * Express's error handlers. A socket has no error handlers, so its exceptions go to onError.
   */
  #newReporter(request) {
    if (!request) return undefined;
    const { req, upgraded, newReporter } = request;
    if (newReporter && !upgraded && !req.ws) return newReporter();
    return (exception) => this.#config.onError(exception, req);
  }

  #logException = (exception) => this.#client.logger.warn(`klatch: a callback has thrown ${inspect(exception)}`);

  /**
   * If `id` names the calling request's own session, ends the session through that request's Visit, and returns the
   * promise. For any other `id`, this method does nothing, and returns undefined.
   *
   * The Visit's call carries the Klatch-Proof header, which tells the node which request is logging out. The node lets
   * only that request log the user in again, and refuses the logins of the other requests that have read the session.
   */
  #destroyOwn(id) {
    const { req, visit } = this.#currentRequest() ?? {};
    if (!visit || !id) return undefined;
    if (id === visit.stored.publicId) return visit.destroy(visit.stored.id);
    return id === req.sessionID || id === visit.stored.id ? visit.destroy(id) : undefined;
  }

  async #destroy(id) {
    await new StoredSession(this.#config.client, id).delete();
    if (PUBLIC_ID.test(id)) await this.#destroyByPublicId(id);
  }

  /** Each call ends one page of the application's sessions. */
  async #clear() {
    const { req, visit } = this.#currentRequest() ?? {};
    const path = `/v1/applications/${this.#application}/sessions`;
    let next;
    do {
      const query = next ? `?cursor=${encodeURIComponent(next)}` : "";
      ({ next } = (await this.#config.client.call("DELETE", path + query)).body);
    } while (next);
    if (visit?.stored.exists) visit.noteRevocation(req.session);
  }

  #destroyByPublicId(id) {
    return this.#config.client.call("DELETE", `/v1/sessions/${id}?confirm`, { affinity: id, logout: true });
  }

  #callUser(method, user, options, query = "") {
    this.#users.check(this.#namedOtherStore && !this.#generate);
    const name = userName(user);
    return this.#config.client.call(method, `/v1/users/${encodeURIComponent(name)}/sessions${query}`, {
      affinity: name,
      ...options,
    });
  }

  /**
   * Returns the WebRequest for `req`, and creates it on first use. It also replaces `req.sessionStore` with a Proxy
   * that tells the store which request is calling.
   */
  #attach(req) {
    let request = this.#requests.get(req);
    if (!request) {
      request = new WebRequest(req, req.res, this.#earlyVisits.get(req) ?? this.#newPlainVisit(req));
      this.#arrivals.forget();
      this.#requests.set(req, request);
      if (req.res?.headersSent === false) {
        request.plain = new PlainResponse(request, (error) => this.#config.onError(error, req));
        request.newReporter = request.plain.start(
          (action) => this.#callAs(request, action),
          () => this.#sockets.watchRequest(request),
        );
      } else {
        request.visit.response = ResponseState.RESPONDED;
      }
      this.#sockets.admit(request);
      if (this.#config.hasLocks && req.res) this.#config.warn("lockPaths has no effect without store.middleware");
    }
    if (req.sessionStore === this) {
      if (request.res) this.#context.enterWith(request); // express-session is about to call the routes
      req.sessionStore = this.#viewFor(request);
    }
    return request;
  }

  /** Returns a Proxy of this store for `req.sessionStore`. During each of its calls, #caller is the given request. */
  #viewFor(request) {
    return new Proxy(this, new MethodWrapper((call) => this.#callAs(request, call)));
  }

  /**
   * Returns the WebRequest of the request that is calling, if any. A request that is found only through the
   * asynchronous context is ignored once its response has ended. A connection pool can keep that context long
   * afterwards, and run other requests' callbacks in it.
   */
  #currentRequest() {
    const request = this.#context.getStore();
    return this.#caller ?? (request?.res?.writableEnded === false ? request : undefined);
  }

  #callAs(caller, action) {
    const outer = this.#caller;
    this.#caller = caller;
    try {
      return action();
    } finally {
      this.#caller = outer;
    }
  }

  /**
   * Attaches its Origin to a new `req.session`, so that a later save finds the right Visit. Under store.middleware, it
   * also wraps the session in the Proxy that records the application's reads and writes.
   */
  #track(req, origin) {
    const { reads } = origin.visit;
    this.#users.inspect(req.session);
    if (reads) req.session = observe(req.session, reads);
    this.#origins.set(req.session, origin);
  }

  #visitOf(req) {
    return (this.#requests.get(req) ?? this.#origins.get(req?.session))?.visit;
  }

  /**
   * Returns the queue in which a locked block or a reload waits. Code that runs inside a locked block uses
   * that block's own queue, so that it does not wait for the block itself. All other code uses the request's queue.
   */
  #queueOf(request) {
    const current = this.#context.getStore();
    return current?.req === request.req ? current.blocks : request.blocks;
  }

  /**
   * Returns a Visit for a call such as `store.set(id, data)`, which is not about the caller's `req.session` object. If
   * the calling request holds the lock of the session `id`, the new Visit shares that lock. Without the lock's token,
   * the call would wait for its own request to release the lock.
   */
  #directVisit(id) {
    const stored = this.#currentRequest()?.visit?.stored;
    return stored?.hasLock ? new Visit(this.#config, stored.fork(id)) : this.#newVisit(id);
  }

  #newPlainVisit(req) {
    const visit = this.#newVisit(req.sessionID);
    visit.action = Action.of(req, req.sessionID);
    return visit;
  }

  #newVisit(id, version) {
    return new Visit(this.#config, new StoredSession(this.#config.client, id, version));
  }
}

/** Replaces a property of the request while express-session decides on its cookie, which it does in `writeHead`. */
function substituteInWriteHead(req, res, name, substitute) {
  const { writeHead } = res;
  function writeHeadWithSubstitute(...args) {
    const value = req[name];
    req[name] = substitute(value);
    try {
      return writeHead.apply(res, args);
    } finally {
      req[name] = value;
    }
  }
  res.writeHead = writeHeadWithSubstitute;
}

/**
 * Recognizes a session of @fastify/session. Version 11.1 of that package accepts this store, but the store cannot tell
 * from which read a saved session came. So its saves could not be validated, and could undo a logout. They are refused.
 */
function isFastifySession(session) {
  return typeof session?.isModified === "function" && "encryptedSessionId" in session;
}

function oncePerText(log) {
  const logged = new Set();
  return (text) => {
    if (!logged.has(text)) log(text);
    logged.add(text);
  };
}

module.exports = { KlatchStore };
