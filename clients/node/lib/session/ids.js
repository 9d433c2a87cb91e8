"use strict";

const { randomBytes } = require("node:crypto");

const MAX_SPARES = 32;

/**
 * Generates session IDs like those of express-session. While a server of the store is down, it avoids the IDs that
 * would be stored there. `genid` is synchronous, so it tests some in advance.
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
