"use strict";

const { randomBytes } = require("node:crypto");

const MAX_SPARES = 32;

/**
 * Generates session IDs in express-session's format.
 *
 * In a partial outage, one server of the cluster's store is down, and a new session cannot be saved if its ID belongs
 * on that server. `genid` is synchronous, and cannot ask a node which IDs would work. So during such an outage, this
 * class tries to read sessions with random IDs in the background. If a node reports "no such session", that ID's server
 * is up, and the ID is kept as a spare for a new session.
 */
class Ids {
  #client;
  #spares = [];
  #testing = false;

  constructor(client) {
    this.#client = client;
    client.onPartialOutage = () => this.#refill();
  }

  next() {
    if (!this.#client.inPartialOutage) this.#spares = [];
    const id = this.#spares.shift() ?? randomId();
    this.#refill();
    return id;
  }

  async #refill() {
    if (this.#testing || !this.#client.inPartialOutage) return;
    this.#testing = true;
    await Promise.all(Array.from({ length: MAX_SPARES - this.#spares.length }, () => this.#test(randomId())));
    this.#testing = false;
  }

  async #test(id) {
    try {
      await this.#client.call("GET", "/v1/session?passive", { headers: { "Klatch-Session": id }, affinity: id });
    } catch (error) {
      if (error.code === "session-gone") this.#spares.push(id);
    }
  }
}

function randomId() {
  return randomBytes(24).toString("base64url");
}

module.exports = { Ids };
