"use strict";

const { randomUUID } = require("node:crypto");
const { noteGrant } = require("../client/grants.js");
const { pathOf } = require("./paths.js");

const METHODS = new Set(["POST", "PUT", "PATCH", "DELETE"]);
const MAX_PATH_LENGTH = 200;
const WAIT_MS = 9_000; // a node ends the wait for a turn after eight seconds

/**
 * @typedef {{ status: number, proof?: string, turn?: string, body?: any, carrier?: any }} Response
 * @typedef {{ headers?: Record<string, string>, advisory?: boolean, wait?: number }} CallOptions
 * @typedef {(method: string, path: string, options: CallOptions) => Promise<Response>} Caller
 */

/**
 * A POST, PUT, PATCH or DELETE request, and its turn. The actions of a session take turns, so that two clicks do not
 * both add to the same old cart. The node decides who waits; see docs/contributing/clients.md#turns.
 *
 * A turn is advisory. If a call for it fails, the request goes on, and the node still validates its save.
 */
class Action {
  sessionId; // the ID in the request's cookie; calls with any other ID do not name the action
  responding = false; // the response is about to start, so the next save is the last one that needs the turn
  #name;
  /** @type {string | undefined} */
  #ticket;
  /** @type {Caller | undefined} */
  #callWithCookie;

  /**
   * @param {string} sessionId
   * @param {string} method
   * @param {string} path
   */
  constructor(sessionId, method, path) {
    this.sessionId = sessionId;
    const encoded = path.replace(/[^!-~]+/g, percentEncode).slice(0, MAX_PATH_LENGTH);
    this.#name = `${randomUUID()} ${method} ${encoded || "/"}`;
  }

  /**
   * Returns an Action for a request, or undefined if the request is a page, or has no session cookie.
   *
   * @param {{ method?: string, originalMethod?: string }} req
   * @param {string | undefined} sessionId
   */
  static of(req, sessionId) {
    // method-override may have turned a POST into a GET, or a GET into a DELETE.
    const method = METHODS.has(req.method ?? "") ? req.method : req.originalMethod;
    if (!sessionId || !method || !METHODS.has(method)) return undefined;
    return new Action(sessionId, method, pathOf(req));
  }

  get hasTurn() {
    return this.#ticket !== undefined;
  }

  /**
   * Loads the session, after a wait if another action has the turn.
   *
   * @param {Caller} call must keep to `sessionId`, even if a login gives the session another ID
   * @param {string} path
   */
  async load(call, path) {
    this.#callWithCookie = call;
    const first = await call("GET", path, { headers: { "Klatch-Action": this.#name } });
    if (first.turn !== "busy") {
      this.#ticket = first.turn;
      if (first.turn) noteGrant(first);
      return first;
    }
    const headers = {
      "Klatch-Action": this.#name,
      "Klatch-Turn": "wait",
      ...(first.proof && { "Klatch-Proof": first.proof }),
    };
    const second = await call("GET", path, { headers, advisory: true, wait: WAIT_MS }).catch(() => undefined);
    this.#ticket = second?.turn;
    noteGrant(second);
    return second?.status === 200 ? second : first;
  }

  /**
   * Makes a save, rotation or deletion in the action's name. After an error, the action still has its turn.
   *
   * @param {Caller} call
   * @param {string} method
   * @param {string} path
   * @param {CallOptions} options
   */
  async write(call, method, path, options) {
    /** @type {Record<string, string>} */
    const headers = { ...options.headers, "Klatch-Action": this.#name };
    if (this.#ticket) headers["Klatch-Turn"] = this.responding ? `${this.#ticket};end` : this.#ticket;
    const response = await call(method, path, { ...options, headers });
    if (!response.turn) this.#ticket = undefined;
    return response;
  }

  /** Returns the turn in the background, unless a save has ended it. If that fails, the turn expires by itself. */
  returnTurn() {
    if (!this.#ticket) return;
    const headers = { "Klatch-Action": this.#name, "Klatch-Turn": this.#ticket };
    this.#ticket = undefined;
    this.#callWithCookie?.("DELETE", "/v1/session/turn", { headers, advisory: true }).catch(() => {});
  }
}

/** @param {string} text */
function percentEncode(text) {
  return Buffer.from(text).toString("hex").toUpperCase().replace(/../g, "%$&");
}

module.exports = { Action };
