"use strict";

const { Session } = require("express-session");
const { unobserved } = require("./observer.js");

/**
 * Gives `req.session` a new ID at a login that has not called `regenerate`. With the old ID, an attacker who has
 * planted his cookie in the browser would be logged in too.
 *
 * Unlike `regenerate`, this keeps the object. A route may hold it in a variable, save the login, and then set
 * `needsOtp` through that variable.
 */
class IdChange {
  #req;
  #origin;
  #genid;
  #session;

  /**
   * @param {{ session: object, sessionID: string }} req
   * @param {{ id: string }} origin the Origin of `req.session`
   * @param {(req: any) => string} genid
   */
  constructor(req, origin, genid) {
    this.#req = req;
    this.#origin = origin;
    this.#genid = genid;
    this.#session = unobserved(req.session);
  }

  /** Returns a new ID, or undefined if the application's `genid` insists on the current one. */
  draw() {
    const id = this.#genid(this.#req);
    return id === this.#origin.id ? undefined : id;
  }

  /**
   * Records that a node has moved the session to `id`.
   *
   * @param {string} id
   */
  apply(id) {
    this.#req.sessionID = id;
    this.#session.id = id;
    this.#origin.id = id;
  }
}

/**
 * Returns an empty Session whose ID can change. express-session's constructor makes `id` read-only for good.
 *
 * @param {{ sessionID: string }} req
 */
function newSession(req) {
  return Object.create(Session.prototype, { req: { value: req }, id: { value: req.sessionID, writable: true } });
}

/**
 * Returns a copy of a Session that express-session has built, whose ID can change.
 *
 * @param {{ req: { sessionID: string } }} session
 */
function withChangeableId(session) {
  return Object.assign(newSession(session.req), session);
}

module.exports = { IdChange, newSession, withChangeableId };
