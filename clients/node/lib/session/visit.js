"use strict";

const { KlatchError } = require("../client/errors.js");
const { changedNames, isEmpty, isModified, toAttributes, toWrites } = require("./attributes.js");
const { observerOf } = require("./observer.js");
const { describeRequest } = require("./paths.js");
const { isDropped, isLostRace } = require("./races.js");
const { watchRequest } = require("./request-end.js");
const { Identity, Progress, ResponseState, Visitor } = require("./states.js");
const { StoredSession, lifetimeOf } = require("./stored-session.js");

const MAX_READ_NAMES = 1_000; // a node accepts no more names in a snapshot's `read`

// What a guest's old ID can still read after a login has changed the ID by itself, besides the attributes with "csrf"
// or "xsrf" in their names. The second click on a login button needs those for its CSRF check.
const KEPT_FOR_SECOND_CLICK = ["cookie"];

const FIXATION =
  "a user has logged in without a new session ID, which allows session fixation; call req.session.regenerate first, " +
  "or log in before the response of a request that has store.middleware";
const REUSED_ID =
  "a session with this ID has recently ended; to keep logouts final, the ID is refused for up to eleven minutes; " +
  "generate a new ID, or keep data whose IDs are reused on klatch's Redis port";
const CONNECTION_CLOSED =
  "the session's lock was released 30 seconds after the request's connection had closed; " +
  "end every response, and list slow routes in noLockPaths";
const DROPPED_AFTER_LOGOUT =
  "changes to a session were dropped, because the request has logged it out; call req.session.regenerate first";

/**
 * What one request, socket or background job does with its session. The store passes each operation, such as a save or
 * a `regenerate`, to the caller's Visit, which picks the call to the node. Operations run one at a time, in order.
 */
class Visit {
  #config;

  // The session.
  stored; // the StoredSession, as the request last read or wrote it
  // Which of the session's attributes the application has read. Only store.middleware observes reads, so this field is
  // undefined under plain `session({ store })`.
  reads;
  // Maps a session ID to "issued" if this request has saved a new session under it, or to "replaced" if this request
  // has moved on to another ID with `regenerate`. An ID is "changed" if a login has moved `req.session` itself to a
  // new one; see IdChange.
  #ids = new Map();
  action; // the request's Action, if it may take a turn, and has a session cookie
  changedId; // the ID that the last IdChange has given the session, if any

  // Four independent states of the request. states.js explains their values and transitions.
  response = ResponseState.STOCK;
  #progress = Progress.NONE;
  #visitor = Visitor.GUEST;
  #identity = new Identity();

  // The operations.
  pending = null; // a promise that resolves when all queued operations have ended; null if there are none
  failure; // the error of the last operation, if it has failed
  // Set if the application's `req.session.save` has lost a race, but was told that it succeeded. It is that save's
  // error. Such a "deferred" save is repeated before the response; see `save`.
  deferred;

  #onRegenerate; // set while the save of a logout waits to see if a `regenerate` follows; see #saveUnlessRegenerated

  // The next two fields are arguments of the next save. They are fields, because a save comes through express-session's
  // `save` or `set`, which cannot pass them on.
  status; // the response's HTTP status, for the automatic save before that response; 200 on entering a locked block
  onDryRun; // if set, the node only validates the save, and this function gets the result

  // Several parts of one request can need the session's lock at once: its Exchange if the path is in `lockPaths`, and a
  // Block for each running `withLock`. They share one lock, and this class calls each of them a holder. Once the last
  // holder has been removed, the next write also releases the lock.
  //
  // The Map is undefined until the first holder is added, and no save releases the lock while it is undefined. The
  // reason is that the Visit of a `store.set(id, data)` only borrows the lock of the calling request.
  #holders; // maps each holder to undefined, or to the holder's `onError` once `expire` has been called for it
  #locking; // set while `readLocked` waits for a node; a promise that resolves when that call has ended

  constructor(config, stored) {
    this.#config = config;
    this.stored = stored;
  }

  get canSetCookie() {
    return this.response !== ResponseState.RESPONDED;
  }

  /** Whether `req.session` has a new ID that the node does not know yet. */
  get regenerated() {
    return Boolean(this.#identity.oldSession);
  }

  /** Whether all operations have ended, and none has left an error for the response to report. */
  get settled() {
    return !this.pending && !this.failure && !this.deferred;
  }

  /**
   * Whether the session has a user of whom the node does not know, as after the application has added the option
   * `user`. No revocation finds such a session, so even a request that only reads must save it.
   */
  get hasUnboundUser() {
    const { exists, replaced, user, attributes } = this.stored;
    if (!exists || replaced || user || this.hasReached(Progress.ATTEMPTED)) return false;
    return Boolean(this.#config.userOf(attributes));
  }

  /** Reports whether the request's saves have got at least as far as `progress`, such as Progress.WRITTEN. */
  hasReached(progress) {
    return this.#progress >= progress;
  }

  /**
   * Waits for the queued operations, and then reads the session `id` into a new StoredSession, as for a reload. `res`
   * is the caller's response, or undefined if the response has ended or the caller is a socket. If `res` is undefined,
   * the read omits the Klatch-Proof of the earlier read, so the node treats it as part of a new request.
   */
  async peek(id, res) {
    await this.pending;
    const stored = this.#fork(id, res);
    if (!(id === this.stored.id && this.regenerated)) await stored.peek();
    return stored;
  }

  /**
   * Reads the latest version of the session, and returns it as a new StoredSession. If the request does not hold the
   * session's lock yet, the same call takes the lock. `res` is the caller's response, or undefined if the response has
   * ended or the caller is a socket.
   *
   * Operations that begin during this call, such as a save, wait until the call has ended. A save that was sent earlier
   * would lack the lock's token, so the node would make that save wait for its own request's lock.
   */
  async readLocked(res, onError) {
    while (this.pending) await this.pending;
    const stored = this.#fork(this.stored.id, res);
    const read = stored.hasLock ? stored.peek() : stored.lock(onError);
    this.#locking = read.catch(() => {});
    try {
      await read;
    } finally {
      this.#locking = undefined;
    }
    this.stored.version = stored.version; // so that no node serves this request an older state from now on
    if (stored.exists) return stored;
    if (stored.replaced) throw new KlatchError(409, "session-replaced", "another request has regenerated the session");
    throw new KlatchError(409, "session-gone", "the session has ended");
  }

  /**
   * Records that one part of this request needs the session's lock, so that no other part releases it. `holder` is that
   * part: the Exchange of a locked path, or the Block of a `withLock` call.
   */
  addHolder(holder) {
    this.#holders ??= new Map();
    this.#holders.set(holder, undefined);
  }

  /**
   * Records that one part of this request no longer needs the session's lock. `holder` is that part: the Exchange of a
   * locked path, or the Block of a `withLock` call. This method calls no node. If no other part needs the lock, the
   * request's next write also releases it, which saves a separate call.
   */
  removeHolder(holder) {
    this.#holders?.delete(holder);
  }

  /**
   * Waits for the queued operations, and then records that `holder`, a locked path's Exchange or a `withLock` Block, no
   * longer needs the session's lock. If no other part of the request needs the lock, this method releases it. The
   * result is undefined, or a promise that is never rejected.
   */
  unlock(holder) {
    if (!this.#holders) return;
    if (this.pending) return this.pending.then(() => this.unlock(holder));
    this.removeHolder(holder);
    return this.#holders.size === 0 ? this.stored.unlock() : this.#loseOverdueLock();
  }

  /**
   * Takes the lock away from a request on a locked path, 30 seconds after the browser has disconnected. `holder` is the
   * request's Exchange, and `onError` gets the error that reports the loss. If a save or a locked block is still
   * running, the request keeps the lock until that save or block has ended.
   */
  async expire(holder, onError) {
    while (this.pending) await this.pending;
    if (this.#holders.has(holder)) this.#holders.set(holder, onError);
    this.#loseOverdueLock();
  }

  /**
   * Makes sure that the request returns its turn, if it has got one, even if its response never starts. A disconnect is
   * not enough for that: after a double click, the first handler may still be charging the card.
   */
  keepTurnUntilEnd(req, res) {
    if (!this.action?.hasTurn) return;
    const onEnd = () => this.returnTurn();
    // A handler that waits for a canceled upload never ends, and the visitor's next attempt would wait for it.
    if (!req.complete) req.once("close", () => req.complete || onEnd());
    watchRequest(req, res, { isCaller: () => this.#config.currentRequest()?.req === req, onEnd, onOverdue: onEnd });
  }

  /** Returns the request's turn, if it still has one after the queued operations. */
  returnTurn() {
    if (!this.action?.hasTurn) return;
    if (this.pending) this.pending.then(() => this.returnTurn());
    else this.action.returnTurn();
  }

  /**
   * Makes `stored`, the result of a later read such as a reload, the request's snapshot. Unsaved changes to the
   * previous snapshot are forgotten.
   */
  adopt(stored) {
    if (stored.id !== this.stored.id) this.stored.unlock();
    this.stored = stored;
    stored.action = this.action;
    if (stored.user) this.#visitor = Visitor.USER;
    this.failure = undefined;
  }

  /**
   * Saves the values that `session` has at the time of this call. `stored` is the StoredSession from which `session`
   * was loaded, or undefined for a new session.
   *
   * A save is `detached` if no response is waiting for it, as on a WebSocket or after the response has ended. The node
   * validates each detached save as if it were the first save of a new request.
   *
   * On Redis, `req.session.save` fails only in an outage, so applications throw its error or ignore it. If a
   * `deferrable` save loses a race outside a lock, this method therefore reports success, and keeps the error in
   * `deferred`. This is called a deferred save. The store repeats it before the response, with the response's status.
   * From that status, the node decides whether the request fails, or is served without its changes.
   *
   * With an `idChange`, a save that logs a user in also gives the session a new ID.
   */
  async save(id, session, stored, { logoutOthers, detached, deferrable, idChange } = {}) {
    const state = this.#capture(session, stored ?? this.stored, detached);
    state.onDryRun = this.onDryRun;
    state.idChange = idChange;
    state.firstVisit = !stored;
    if (state.firstVisit && !this.stored.exists && this.#visitor === Visitor.GUEST) this.#visitor = Visitor.NEW;
    const written = observerOf(session)?.takeWrites() ?? [];
    const isLocked = this.stored.hasLock || this.#holders?.size > 0;
    this.#reach(Progress.ATTEMPTED);
    const write = async () => {
      if (this.#ids.get(id) === "replaced") {
        throw new KlatchError(409, "session-gone", "the session has been regenerated");
      }
      if (stored === this.stored) id = this.#currentId(id);
      if (stored?.id !== id) stored = this.stored;
      if (detached) stored.forgetSaves();
      for (const name of written) stored.unsaved.add(name);
      this.deferred = undefined; // this save includes the changes of any earlier save that has lost a race
      try {
        if (stored.id === id && (stored.exists || stored.ended)) await this.#update(stored, state);
        else await this.#saveUnderNewId(id, state, logoutOthers);
      } catch (error) {
        if (!deferrable || isLocked || !isLostRace(error)) throw error;
        // The request has come with a replaced cookie, and what it writes, such as a CSRF token, belongs to no session.
        if (stored.replaced && isDropped(error)) return;
        this.deferred = error;
      }
    };
    // Passport's `logout` sets `req.user` to null, removes the user from the session, and saves.
    const isPassportLogout = session.req?.user === null && stored === this.stored && stored.user && !state.user;
    if (deferrable && isPassportLogout && !this.pending) this.#saveUnlessRegenerated(write);
    else await this.#enqueue(write);
  }

  /**
   * Queues the save of a logout, whose caller is told at once that it has succeeded. Passport's callback then calls
   * `regenerate`, which deletes the session. That makes the save superfluous, and it would take a whole transaction.
   * After any other callback, `write` runs, and the response waits for it and reports its failure.
   */
  #saveUnlessRegenerated(write) {
    const { promise: regenerates, resolve } = Promise.withResolvers();
    this.#onRegenerate = resolve;
    setImmediate(resolve, false);
    this.#enqueue(async () => ((await regenerates) ? this.#identity.onUserRemoved() : write()));
  }

  /**
   * Throws the error of a deferred save that can no longer be repeated. A deferred save has lost a race but reported
   * success, and is normally repeated before the response. If the request has since unset `req.session` or ended the
   * session, there is nothing left to save, and the lost changes would go unreported.
   */
  checkDeferred(session) {
    if (this.deferred && (!session || this.stored.ended)) throw this.deferred;
  }

  /** Replaces the session `id` with an object that did not come from the store, as in `store.set(id, { cookie })`. */
  async overwrite(id, session, proof) {
    this.stored.proof = proof;
    await this.#saveUnderNewId(id, this.#capture(session, this.stored));
  }

  /** Extends the session until its cookie expires. If the session has ended, it does nothing, and does not fail. */
  touch(session) {
    const lifetime = lifetimeOf(session, this.#config.ttl);
    const report = { request: describeRequest(session.req), status: this.status };
    return this.#enqueue(() => this.#touch(this.stored, { ...lifetime, report }));
  }

  /**
   * Ends the request's session. After a `regenerate` that has not been saved, `id` is the new ID, which the node does
   * not know yet. In that case, this method deletes the session under its old ID.
   */
  destroy(id) {
    return this.#enqueue(async () => {
      if (this.#currentId(id) === this.stored.id || this.regenerated) await this.#delete(this.stored);
      else await new StoredSession(this.#config.client, id).delete();
    });
  }

  /**
   * Gives the request a new, empty session by calling `generate`, and ends the old session. If a save is certain to
   * follow (`willSave`), the old session is left for that save, which ends the old ID and starts the new one in a
   * single rotation. With two separate calls, another request could log out between them, and this request's new
   * session would survive that logout.
   */
  regenerate({ session, sessionID }, generate, willSave) {
    this.#onRegenerate?.(sessionID === this.stored.id);
    return this.#enqueue(async () => {
      // `req.session` has an ID under which this request has neither loaded nor saved a session, so there is nothing to
      // end.
      if (this.stored.exists && this.stored.id !== this.#currentId(sessionID) && !this.regenerated) return generate();
      try {
        if (this.stored.exists && (!willSave || this.#identity.userRemoved)) await this.#delete(this.stored);
      } finally {
        this.#identity.onRegenerated(session ?? {});
        generate();
      }
    });
  }

  /** Records that `logoutEverywhere` or `logoutSession` has ended the request's own session. */
  noteRevocation(session) {
    this.stored.markEnded();
    this.deferred = undefined;
    this.#identity.onRevoked(session && toAttributes(session));
  }

  /**
   * Suppose that a route calls `logoutEverywhere`, and then sets a flash message. The request's own session has ended,
   * so this method moves the values that were set after the logout to a new session without a user. It reports whether
   * it has done so.
   *
   * It is called just before a save, and not at the logout. Until the save, the route may still log the user in again
   * with `keepSessionInfo`, which needs all values of the old session in `req.session`.
   */
  continueAsGuest(req, canSetCookie) {
    const { revokedAttributes } = this.#identity;
    if (!revokedAttributes || !this.stored.ended || req.session?.id !== this.stored.id) return false;
    const current = toAttributes(req.session);
    const names = changedNames(revokedAttributes, current).filter((name) => name !== "cookie");
    const { attributes } = toWrites(names, current);
    if (isEmpty(attributes)) return false;
    if (!canSetCookie || this.#config.userOf(attributes)) {
      this.#config.warn(DROPPED_AFTER_LOGOUT);
      return false;
    }
    this.#identity.onRegenerated(req.session);
    req.sessionStore.generate(req);
    Object.assign(req.session, attributes);
    return true;
  }

  /**
   * Reports whether the last operation has failed, so that the response must not save. There is one exception: if a
   * save was refused with 409 and the request has then removed the user, that logout must still be saved.
   */
  hasFailed(session) {
    if (this.failure?.status !== 409) return Boolean(this.failure);
    const logsOut = session && this.stored.user && !this.#config.userOf(toAttributes(session));
    return !logsOut;
  }

  /** Returns the ID for an operation that has waited in the queue, where an earlier save may have changed the ID. */
  #currentId(id) {
    return this.#ids.get(id) === "changed" ? this.stored.id : id;
  }

  #loseOverdueLock() {
    const [onError] = this.#holders.values();
    if (this.#holders.size === 1 && onError) this.stored.loseLock(CONNECTION_CLOSED, onError);
  }

  #reach(progress) {
    this.#progress = Math.max(this.#progress, progress);
  }

  /**
   * Whether a write must wait until no node can serve the session's earlier state (`?confirm`). That is needed unless
   * the response can still set the version cookie, which makes any node return the write to this browser.
   */
  get #confirm() {
    return this.response !== ResponseState.OPEN;
  }

  /**
   * Returns an empty StoredSession into which this request can read the session again. `res` is the caller's response,
   * or undefined if the response has ended or the caller is a socket.
   *
   * The Klatch-Proof of the request's earlier call tells the node that both calls belong to one request. The new
   * StoredSession gets that proof only if the request has read a user, or has just created the session. Visitor in
   * states.js has the reasons.
   */
  #fork(id, res) {
    const stored = this.stored.fork(id);
    if (id !== this.stored.id || !res) return stored;
    const needsProof = this.#visitor === Visitor.USER || (this.#visitor === Visitor.NEW && !res.headersSent);
    if (needsProof) stored.proof = this.stored.proof;
    return stored;
  }

  /**
   * Copies all that a save needs at the time of its call, because the application may change the session while the save
   * waits for earlier operations.
   */
  #capture(session, stored, detached) {
    const attributes = toAttributes(session, stored.attributes);
    const { userOf, ttl } = this.#config;
    const report = {
      ...reportReads(observerOf(session), stored, detached),
      request: describeRequest(session.req),
      status: detached ? undefined : this.status,
      deferred: this.deferred ? true : undefined,
    };
    return { attributes, report, user: userOf(attributes), cookie: session.cookie, ...lifetimeOf(session, ttl) };
  }

  /**
   * Runs an operation once the earlier ones have ended. An application may call `save` and then `destroy`, for example,
   * without waiting for the first callback.
   */
  #enqueue(operation) {
    const earlier = this.pending ?? this.#locking;
    const result = earlier ? earlier.then(operation) : operation();
    const settle = (error) => {
      this.failure = error;
      if (this.pending === pending) this.pending = null;
    };
    const pending = result.then(() => settle(), settle);
    this.pending = pending;
    return result;
  }

  /** Saves a session under the ID that it already has. With `clear`, its attributes replace all the stored ones. */
  async #update(stored, state, clear = this.regenerated) {
    const { attributes, report, user, idle, expires } = state;
    // If the cookie's expiry date is unchanged, the save is `passive`: it does not reset the idle timeout.
    const passive = expires === stored.expires;
    if (idle <= 0 && !passive) return this.#delete(stored);
    const previousUser = this.#config.userOf(stored.attributes);
    const userChanged = user !== previousUser;
    const endsLogin = userChanged && Boolean(previousUser);
    const binds = user && user !== stored.user;
    const changed = changedNames(stored.attributes, attributes);
    const onlyBookkeeping = !binds && !clear && changed.every((name) => name === "cookie");
    if (onlyBookkeeping && (changed.length === 0 || stored.conflicted)) return this.#touch(stored, state);

    for (const name of changed) stored.unsaved.add(name);
    const names = onlyBookkeeping ? changed : stored.unsaved;
    // Mallory passes his second factor in one tab, while another tab logs Ann in, or logs him out. A merge would leave
    // his `otpOk` to the next user, so a save that removes or replaces the user replaces the whole session. A guest's
    // login merges like any other save.
    const change = clear || endsLogin ? { clear: true, attributes } : toWrites(names, attributes);
    // A save that ends a login replaces the whole session. So report that the request has read every value. The node
    // then counts a conflict if the save overwrites any change of another request.
    if (endsLogin && stored.user) report.listed = "values";
    // If the request has ended its session, and has only deleted attributes since, there is nothing to save.
    if (stored.ended && !change.clear && isEmpty(change.attributes)) return;
    if (state.onDryRun && !change.clear && !binds && !stored.unsaved.has("cookie")) {
      const { version, keep } = await stored.dryRun(change, report);
      return state.onDryRun({ version, keep, attributes });
    }
    if (!passive && idle !== stored.idle) change.idle = idle;
    const query = { passive, confirm: this.#confirm, release: this.#holders?.size === 0 };
    if (binds && userChanged && this.#ids.get(stored.id) !== "issued") {
      const newId = this.canSetCookie && stored === this.stored ? state.idChange?.draw() : undefined;
      if (newId) return this.#logInUnderNewId(newId, state, change, query.release || endsLogin);
      this.#config.warn(FIXATION);
    }
    if (binds) Object.assign(change, { user, keepSecret: true });
    if (endsLogin && !user) {
      this.#identity.onUserRemoved();
      await stored.unbind(attributes, change, report, query);
    } else if (onlyBookkeeping) {
      await stored.saveBookkeeping(attributes, change, report, query);
    } else {
      await stored.save(attributes, change, report, query);
    }
    this.#didWrite(stored, expires);
  }

  /** Saves a login that has not called `regenerate`. The node merges `change` like any save, and moves the session. */
  async #logInUnderNewId(id, { attributes, report, user, expires, idChange }, change, release) {
    const { stored } = this;
    const oldId = stored.id;
    const fields = { idle: stored.idle, ...change, user, automatic: true, csrf: KEPT_FOR_SECOND_CLICK };
    await stored.rotate(id, attributes, fields, report, { confirm: this.#confirm, release });
    this.#ids.set(oldId, "changed").set(id, "issued");
    this.changedId = id;
    idChange.apply(id);
    this.#reach(Progress.ROTATED);
    this.#didWrite(stored, expires);
  }

  /**
   * Saves a session under a new ID. After a `regenerate` or a login, the call to the node is normally a rotation, which
   * also ends the old ID. If there is no old ID to rotate, the call creates a session.
   */
  async #saveUnderNewId(id, state, logoutOthers) {
    const { attributes, user, idle } = state;
    const { stored, regenerated } = this;
    const oldId = stored.id;
    if (regenerated && stored.exists && (idle <= 0 || (stored.user && !user))) await this.#delete(stored);
    if (idle <= 0) return new StoredSession(this.#config.client, id).delete();

    this.#ids.set(id, "issued");
    const rotates = stored.exists ? regenerated : user && oldId && oldId !== id && this.canSetCookie;
    if (rotates) {
      try {
        const fields = this.#rotation(state, logoutOthers);
        // The rotation lacks `clear` only if it is a login that has copied the old session, as Passport does with
        // `keepSessionInfo`. Report that such a login has read all values. The node merges another request's changes
        // into the logged-in session only if the login has not read the changed attributes. So this report prevents
        // such a merge, and the new session gets the values as the login has copied them.
        const report = fields.clear ? state.report : { ...state.report, listed: "values" };
        await stored.rotate(id, attributes, fields, report, { confirm: this.#confirm });
        this.#reach(Progress.ROTATED);
      } catch (error) {
        // Suppose that "log out" is clicked twice, and the first request has already ended the session. The node
        // refuses the second request's rotation. If the new session would be empty, nothing is lost.
        if (error.code === "session-logged-out" && !isModified({}, attributes)) return;
        // Some applications log out with `regenerate`. So the old session must end even if the new one cannot be saved.
        if (!user && error.status !== 409) await this.#delete(stored);
        throw error;
      }
    } else {
      // The browser's cookie may name no session because a login in another tab has just replaced it. The cookie of a
      // new session would then overwrite the login's cookie. So send the old ID too. If a login has replaced that ID,
      // the node refuses the new session.
      const sendsOldId = this.canSetCookie && !regenerated && !stored.exists && oldId !== id;
      await this.#create(id, state, sendsOldId ? oldId : undefined);
    }
    if (regenerated && oldId !== id) this.#ids.set(oldId, "replaced");
    this.#identity.onSavedUnderNewId();
    this.#didWrite(this.stored, state.expires);
  }

  /**
   * Returns the fields for the body of `POST /v1/session/rotate`. They include either `clear` or `delete`, which
   * matters to the visitor's other requests that are still in flight with the old ID. The node refuses all their saves
   * if the rotation has cleared the session. If it has not, the node validates each save, and may accept it.
   *
   * A login that has copied the old session's values, as Passport does with `keepSessionInfo`, uses `delete`, with the
   * old attributes that the new session lacks. Every other rotation uses `clear`.
   */
  #rotation({ attributes, user, idle, cookie }, logoutOthers) {
    if (!user) return { idle, clear: true, login: true };
    const { oldSession } = this.#identity;
    const copied = this.stored.exists && cookie === oldSession.cookie;
    const writtenBefore = observerOf(oldSession)?.written ?? [];
    const names = [...Object.keys(this.stored.attributes), ...writtenBefore, ...this.stored.unsaved];
    const rest = copied ? { delete: toWrites(new Set(names), attributes).delete } : { clear: true };
    return { idle, ...rest, ...(logoutOthers && user === this.stored.user ? {} : { user }), logoutOthers };
  }

  /**
   * Creates a session. If a custom `genid` has returned an ID that is in use, it replaces that session, as on Redis.
   */
  async #create(id, state, oldId) {
    let stored = new StoredSession(this.#config.client, oldId);
    stored.proof = this.stored.proof;
    // A first visit may be a crawler's, so the node shortens its session's idle timeout while space is scarce. A
    // `regenerate` may be a login, so the session that it creates is not marked as a first visit.
    const firstVisit = state.firstVisit && !this.regenerated;
    const options = { confirm: this.#confirm, firstVisit, report: state.report };
    try {
      await stored.create(id, state.attributes, { user: state.user, idle: state.idle }, options);
    } catch (error) {
      if (error.code !== "session-exists") throw error;
      stored = this.stored.fork(id);
      stored.proof = this.stored.proof;
      await stored.peek();
      if (!stored.exists) throw new KlatchError(409, "session-gone", REUSED_ID);
      await this.#update(stored, state, true);
    }
    this.adopt(stored);
  }

  async #touch(stored, { expires, idle, report }) {
    if (expires === stored.expires || stored.ended) return;
    if (idle <= 0) return this.#delete(stored);
    try {
      if (stored.conflicted) {
        // The request's last save has lost a race, so the application may have chosen the new timeout from values that
        // another request has since changed. So only restart the stored timeout. The new timeout is sent with the
        // request's next save, if any, which the node checks for conflicts.
        await stored.touch();
        return;
      }
      await (idle === stored.idle
        ? stored.touch()
        : stored.saveBookkeeping(stored.attributes, { idle }, report, { confirm: true }));
      stored.expires = expires;
    } catch (error) {
      if (error.status !== 409 && !isLostRace(error)) throw error;
    }
  }

  async #delete(stored) {
    await stored.delete();
    this.#identity.onWrittenOrDeleted();
    this.deferred = undefined;
  }

  #didWrite(stored, expires) {
    if (!stored.conflicted) stored.expires = expires;
    this.#identity.onWrittenOrDeleted();
    this.#reach(Progress.WRITTEN);
  }
}

/**
 * Returns the fields of a snapshot that say what the application has read.
 *
 * A WebSocket can keep its session for hours, and a message's handler may use any value that earlier messages have read
 * or written. So each save of a socket (`detached`) reports all those attributes as read. But once another request has
 * changed one of them, every later save would conflict. After one conflict, the socket's next save therefore replaces
 * the whole session, as on Redis.
 */
function reportReads(observer, stored, detached) {
  if (!observer || (detached && stored.conflicted)) return { whole: true };
  const { reads, written } = observer;
  const names = detached ? new Set([...reads.names, ...written]) : reads.names;
  if (names.size > MAX_READ_NAMES) return { listed: "values" };
  return { read: [...names], listed: reads.listed ? "names" : undefined };
}

module.exports = { Visit };
