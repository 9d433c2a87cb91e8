"use strict";

const { subscribe, unsubscribe } = require("node:diagnostics_channel");
const { engineParameters } = require("./engine-io.js");

const REQUEST_START = "http.server.request.start";

/** @typedef {import("node:http").IncomingMessage & { res?: object, session?: object, sessionID?: string }} Request */

/** Names the property in which a store has its Arrivals. */
const arrivals = Symbol("arrivals");

/**
 * Finds the request for which plain `session({ store })` loads a session.
 *
 * A request must ask for its turn with that load, but express-session passes `store.get` only the session's ID. Just
 * before, it assigns `req.sessionStore`. So each request gets a setter for that property, as soon as Node.js announces
 * the request.
 *
 * A request that has not come through node:http, as in AWS Lambda, is not found. It takes no turn, so it gets 409 if it
 * loses a race.
 */
class Arrivals {
  #started = false;
  /** @type {Request | undefined} */
  #latest;

  start() {
    if (!this.#started) subscribe(REQUEST_START, onRequestStart);
    this.#started = true;
  }

  close() {
    if (this.#started) unsubscribe(REQUEST_START, onRequestStart);
    this.#started = false;
  }

  /** @param {Request} req a request to which express-session has just given this store */
  note(req) {
    if (this.#started) this.#latest = req;
  }

  /**
   * Returns the request that is about to load the session `id`, if it may take a turn. Socket.IO's requests take
   * none, because they only carry the messages of a socket.
   *
   * @param {string} id
   */
  take(id) {
    const req = this.#latest;
    this.forget();
    if (!req?.res || req.session || req.sessionID !== id || engineParameters(req.url)?.sid) return undefined;
    return req;
  }

  /** Lets go of the latest request, which loads no session if it has no cookie. */
  forget() {
    this.#latest = undefined;
  }
}

/** @type {PropertyDescriptor} */
const SESSION_STORE = {
  configurable: true,
  set(store) {
    Object.defineProperty(this, "sessionStore", { value: store, configurable: true, enumerable: true, writable: true });
    store?.[arrivals]?.note(this);
  },
};

/** @param {any} message */
function onRequestStart({ request }) {
  if (!request.headers.upgrade) Object.defineProperty(request, "sessionStore", SESSION_STORE);
}

module.exports = { Arrivals, arrivals };
