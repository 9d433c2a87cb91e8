"use strict";

const { KlatchError } = require("../client/errors.js");
const { isModified, toAttributes } = require("./attributes.js");
const { deleteByValue } = require("./cookies.js");
const { droppedError, isDropped, isLostRace } = require("./races.js");
const { holdResponse } = require("./response.js");
const { Progress, ResponseState } = require("./states.js");

/**
 * The response to one request under plain `session({ store })`.
 *
 * express-session saves after it has sent the headers, so the browser would get 200 for a change, a login or a logout
 * that then fails. This class saves the changes first, and holds the response back until the request's calls to the
 * store have ended. Applications often redirect without waiting for `save`. That works on Redis, where one connection
 * keeps the commands in order, but here the browser's next request could overtake the save.
 */
class PlainResponse {
  saving = false; // a save of this class is in flight
  savedAtEnd = false; // this class has saved just before the end, so express-session's `touch` need not call a node
  #req;
  #res;
  #visit;
  #onError;
  #cookieId;
  /** @type {string | undefined} */
  #hiddenId; // `req.sessionID`, while express-session must not see it

  /**
   * @param {{ req: any, res: any, visit: any }} request the store's WebRequest
   * @param {(error: unknown) => void} onError
   */
  constructor({ req, res, visit }, onError) {
    this.#req = req;
    this.#res = res;
    this.#visit = visit;
    this.#onError = onError;
    this.#cookieId = req.sessionID;
  }

  /**
   * Wraps the response, and returns holdResponse's `newReporter`.
   *
   * @param {(action: () => unknown) => unknown} callAsRequest runs calls of the store as those of this request
   * @param {() => void} onEventStream
   */
  start(callAsRequest, onEventStream) {
    const res = this.#res;
    const { end, writeHead } = res;
    /** @type {(...args: unknown[]) => unknown} */
    const wrappedWriteHead = (...args) => {
      this.#visit.response = ResponseState.RESPONDED;
      this.#deleteReplacedCookie();
      return this.#showingId(this.#maySetCookie(), () => writeHead.apply(res, args));
    };
    /** @type {(...args: unknown[]) => unknown} */
    const wrappedEnd = (...args) => {
      const action = () => end.apply(res, args);
      if (this.#req.session) return this.#showingId(!this.#hasLost(), action);
      return this.#endWithoutSession(() => callAsRequest(action));
    };
    res.writeHead = wrappedWriteHead;
    res.end = wrappedEnd;
    return holdResponse(res, this.#prepare.bind(this), this.#onError, onEventStream);
  }

  /**
   * Runs before the response starts, and before it ends (`last`). The response waits for the returned promise, if any.
   *
   * @param {{ status: number, last: boolean }} output
   */
  #prepare({ status, last }) {
    const visit = this.#visit;
    const started = this.#res.headersSent;
    if (last) visit.status = status;
    try {
      visit.continueAsGuest(this.#req, !started);
      if (visit.settled && !visit.regenerated && !this.#mustSave()) {
        visit.returnTurn();
        return null;
      }
    } catch (error) {
      visit.failure = error; // for example, the session has a value that JSON.stringify rejects
    }
    return this.#commit(status, last, started);
  }

  /**
   * Saves the session while the response waits. If this method throws, an error page replaces the response.
   *
   * @param {number} status
   * @param {boolean} last
   * @param {boolean} started
   */
  async #commit(status, last, started) {
    const visit = this.#visit;
    while (visit.pending) await visit.pending;
    if (visit.action) visit.action.responding = true;
    visit.checkDeferred(this.#req.session);
    const wasTold = Boolean(visit.failure); // the route has got an error, and may be responding with its own page
    // A lost race fails a response that would report success, or that follows a login or an explicit save.
    const raceFails = (!started && status < 400) || visit.regenerated || Boolean(visit.deferred);
    const saved = await this.#saveChanges(status, last);
    await this.#endRegenerated();
    visit.returnTurn();

    const { failure, stored } = visit;
    if (failure && !isLostRace(failure)) {
      if (status < 400 || !wasTold) throw failure;
    } else if (!saved) {
      if (failure && !isDropped(failure) && !started && status < 400) throw failure;
    } else if (raceFails) {
      if (failure && !isDropped(failure)) throw failure;
    } else if ((failure || stored.conflicted) && !stored.replaced) {
      this.#onError(failure ?? droppedError());
    }
  }

  /**
   * Saves the session if it has changed, and reports whether it has tried. An error is left in the Visit's `failure`.
   *
   * @param {number} status
   * @param {boolean} last
   */
  async #saveChanges(status, last) {
    const { session } = this.#req;
    const visit = this.#visit;
    try {
      if (!this.#mustSave()) return false;
      visit.status = status;
      this.saving = true;
      session.touch();
      await new Promise((resolve, reject) => {
        session.save((/** @type {unknown} */ error) => (error ? reject(error) : resolve(undefined)));
      });
      this.savedAtEnd = last; // a stream may run for long, so its `touch` must really reset the idle timeout
    } catch (error) {
      visit.failure = error;
    } finally {
      this.saving = false;
      if (!last) visit.status = undefined;
    }
    return true;
  }

  #mustSave() {
    const { session, sessionID } = this.#req;
    const { stored, regenerated, deferred, failure } = this.#visit;
    // If the node has refused the session's values, as for their size, the route may have removed them since.
    const mayRetry = [400, 413].includes(failure?.problem?.status);
    if (!session || (this.#visit.hasFailed(session) && !mayRetry)) return false;
    if (regenerated || deferred || mayRetry) return true;
    if (typeof sessionID !== "string" || session.id !== sessionID) return false;
    if (stored.id !== sessionID) return isModified({}, toAttributes(session));
    if (!stored.exists) return !stored.ended && isModified({}, toAttributes(session));
    const maxAge = session.cookie?.originalMaxAge;
    const logsOut = typeof maxAge === "number" && maxAge <= 0;
    return (
      logsOut || this.#visit.hasUnboundUser || isModified(stored.attributes, toAttributes(session, stored.attributes))
    );
  }

  /**
   * Ends the old session after a `regenerate` whose new session has not reached a node. Some applications log out with
   * `regenerate`, and the user must not stay logged in.
   */
  async #endRegenerated() {
    const visit = this.#visit;
    const { failure } = visit;
    if (!visit.regenerated || failure instanceof KlatchError) return;
    await visit.destroy(this.#req.sessionID);
    visit.failure = failure;
  }

  /**
   * Ends a response whose request has unset `req.session`. With `unset: "destroy"`, express-session then deletes the
   * session while it writes the response. A store cannot see that option, so it cannot delete the session earlier. The
   * response therefore stays in the connection's buffer, and the connection is closed if the deletion fails.
   *
   * @param {() => unknown} end
   */
  #endWithoutSession(end) {
    const visit = this.#visit;
    if (!visit.stored.exists || visit.failure) return end();
    // The end of the response uncorks it. After res.cork, Node.js 24 would send the last chunk after the final one.
    (this.#res.stream ?? this.#res.socket)?.cork?.();
    const result = end();
    visit.pending?.then(() => visit.failure && this.#res.destroy());
    return result;
  }

  /**
   * Suppose that a route logs Ann in, finds her account blocked, and destroys the new session. express-session then
   * sets no cookie. Her browser would keep the replaced one, with which it can start no session for ten seconds.
   */
  #deleteReplacedCookie() {
    if (this.#req.session || !this.#visit.hasReached(Progress.ROTATED)) return;
    const lines = deleteByValue(this.#req, this.#cookieId, this.#visit.stored.attributes.cookie);
    if (lines.length > 0) this.#res.setHeader("Set-Cookie", [this.#res.getHeader("Set-Cookie") ?? [], lines].flat());
  }

  /** Reports whether another save would be in vain, because one has failed, or the browser's cookie is replaced. */
  #hasLost() {
    const { failure, deferred, stored } = this.#visit;
    return Boolean(failure || deferred || stored.replaced);
  }

  /**
   * After a lost race or a failed save, the session cookie could overwrite that of a concurrent login, or name a
   * session that was never stored. It is still needed if an earlier save has moved the session to a new ID.
   */
  #maySetCookie() {
    const { failure, stored } = this.#visit;
    if (failure && !(failure instanceof KlatchError)) return false; // express-session would throw for the same value
    return stored.id !== this.#cookieId || !(this.#hasLost() || stored.conflicted);
  }

  /**
   * Runs a method of express-session. For a request without an ID, it neither saves nor sets a cookie.
   *
   * @param {boolean} visible whether the method gets to see `req.sessionID`
   * @param {() => unknown} action
   */
  #showingId(visible, action) {
    const req = this.#req;
    const outer = { sessionID: req.sessionID, hiddenId: this.#hiddenId }; // `end` calls `writeHead`
    const id = outer.sessionID ?? outer.hiddenId;
    this.#hiddenId = id;
    req.sessionID = visible ? id : undefined;
    try {
      return action();
    } finally {
      req.sessionID = outer.sessionID;
      this.#hiddenId = outer.hiddenId;
    }
  }
}

module.exports = { PlainResponse };
