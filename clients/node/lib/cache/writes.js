"use strict";

const { randomUUID } = require("node:crypto");
const { KlatchError, isFailure } = require("../client/errors.js");
const { VALUES_TYPE } = require("../client/values.js");
const { Batches } = require("./batches.js");
const { SETTLE_MS } = require("./invalidations.js");
const { MAX_KEYS, isLarge, sizeOfItem } = require("./values.js");

const MAX_CALLS = 16;
const MAX_ROUNDS = 5; // how often a write is sent while its owner finds it stale

/**
 * @typedef {import("./values.js").Item} Item
 * @typedef {{ cache: string, op: "set" | "put" | "delete", afterMiss?: boolean, since?: number, read?: string[] }} Header
 * @typedef {{ item: Item, purges?: object }} Write `purges` is the Purges to which `since` and `missed` belong
 */

/** Sends the sets and deletes of all caches of an application to the keys' owners. */
class Writes {
  #client;
  #application;
  #checks;
  #owners;
  /** @type {Map<string, Promise<string>>} */
  #latest = new Map(); // the last write of each key that has one in flight, by the key's scope
  /** @type {Promise<unknown>} */
  #earlier = Promise.resolve(); // resolves when the writes before the last call of allInFlight have ended
  /** @type {Set<Promise<string>>} */
  #recent = new Set(); // the writes in flight since then
  /** @type {InstanceType<typeof Batches<Header, Write, string>>} */
  #batches = new Batches({ calls: MAX_CALLS, items: MAX_KEYS, sizeOf: ({ item }) => sizeOfItem(item) }, (...batch) =>
    this.#send(...batch),
  );

  /**
   * @param {{ call: Function } | undefined} client without one, all keys are empty, and all writes succeed
   * @param {string} application
   * @param {InstanceType<typeof import("./checks.js").Checks>} checks
   * @param {InstanceType<typeof import("./owners.js").Owners>} owners
   */
  constructor(client, application, checks, owners) {
    this.#client = client;
    this.#application = application;
    this.#checks = checks;
    this.#owners = owners;
  }

  get isIdle() {
    return this.#latest.size === 0;
  }

  /**
   * Returns the status of a write, or throws. The writes of one key run in the order of their calls, as on a connection
   * to Redis, because libraries often do not await them. They also follow the key's fills.
   *
   * @param {Header} header
   * @param {Write} write
   */
  async write(header, write) {
    if (!this.#client) return "missing";
    const { key } = write.item;
    const fills = this.#owners.filling([key]);
    const add = async () => {
      if (fills) await fills;
      const [status] = await this.#batches.add(header, [write]);
      if (status === "stale") throw new KlatchError(503, "unavailable", "others keep invalidating the key of a write");
      return status;
    };
    const status = this.#latest.get(key)?.then(add) ?? add();
    this.#latest.set(key, status);
    this.#recent.add(status);
    try {
      return await status;
    } finally {
      this.#recent.delete(status);
      if (this.#latest.get(key) === status) this.#latest.delete(key);
    }
  }

  /**
   * Returns the last write in flight of each key that has one.
   *
   * @param {string[]} keys their scopes
   */
  inFlight(keys) {
    return keys.flatMap((key) => this.#latest.get(key) ?? []);
  }

  /** Like `inFlight`, for all keys. One promise stands for them, so many calls count each write only once. */
  allInFlight() {
    if (this.isIdle) return [];
    this.#earlier = Promise.allSettled([this.#earlier, ...this.#recent]).then(() => undefined);
    this.#recent.clear();
    return [this.#earlier];
  }

  /**
   * @param {Header} header
   * @param {Write[]} writes
   */
  async #send(header, writes) {
    try {
      return await this.#sendUntilCurrent(header, writes);
    } catch (error) {
      this.#checks.expire();
      if (isOutage(error)) this.#batches.failWaiting(error);
      throw error;
    }
  }

  /**
   * The client's epoch dates a write. If the owner finds it stale, the write may be an old attempt that a paused node
   * has held. Sending it again after a check shows that the caller still waits. A write whose status is still
   * "stale" after the last round has failed, but the others of its batch have not.
   *
   * @param {Header} header
   * @param {Write[]} writes
   */
  async #sendUntilCurrent(header, writes) {
    const id = randomUUID();
    const statuses = new Map();
    let stale = writes;
    let epoch; // of the last attempt, or undefined like that of a client without a position
    for (let round = 0; round < MAX_ROUNDS; round++) {
      if (this.#checks.purges?.epoch === epoch) await this.#checks.refresh();
      epoch = this.#checks.purges.epoch;
      let put = { ...header, id, items: stale.map(({ item }) => item) };
      if (stale.some(({ purges }) => purges && purges !== this.#checks.purges)) {
        // The nodes have forgotten the cache since the miss. Without its epochs, they leave the keys empty.
        put = { ...put, since: undefined, items: put.items.map((item) => ({ ...item, missed: undefined })) };
      }
      const results = await this.#call(put);
      stale.forEach((write, i) => statuses.set(write, results[i].status));
      stale = stale.filter((write) => statuses.get(write) === "stale");
      if (stale.length === 0) break;
    }
    if (stale.length > 0) this.#checks.expire();
    return writes.map((write) => statuses.get(write));
  }

  /**
   * @param {Header & { id: string, items: Item[] }} put
   * @returns {Promise<{ status: string }[]>}
   */
  async #call(put) {
    const application = this.#application;
    const { purges } = this.#checks;
    const body = { application, source: purges.source, epoch: purges.epoch, ...put };
    const headers = { "Content-Type": VALUES_TYPE };
    const transport = { affinity: application, write: false, slack: SETTLE_MS, bypassSocket: isLarge(put.items) };
    const options = { body, headers, carrier: this.#checks, ...transport };
    const reply = (await this.#client?.call("POST", "/v1/application-caches/put", options))?.body;
    if (reply?.items?.length !== put.items.length) {
      throw new KlatchError(500, "unexpected-response", "the response to a put is malformed");
    }
    this.#checks.noteChange(purges === this.#checks.purges && purges.epoch >= (reply.epoch ?? 0));
    return reply.items;
  }
}

/**
 * Reports whether the writes that wait would fail with this error too. After "cache-unavailable" they may succeed,
 * because it concerns only the owners of one call's keys.
 *
 * @param {unknown} error
 */
function isOutage(error) {
  return error instanceof KlatchError && isFailure(error) && error.code !== "cache-unavailable";
}

module.exports = { Writes };
