"use strict";

const { createHash } = require("node:crypto");
const { Batches } = require("./batches.js");
const { OVERDUE_MS, unlessOverdue } = require("./overdue.js");
const { sizeOfItem, toItem } = require("./values.js");

const MAX_KEYS = 100; // the node's limit
const WAIT_MS = 1_000; // how long a node lets a get wait for another process's load

// The caches share their connections with the sessions, which must not queue behind a flood of misses.
const MAX_CALLS = 8; // of gets, and again of fills
const MAX_WAITING = 16; // the gets that wait for another process's load; they do not count towards MAX_CALLS
const QUEUE_MS = 3_000; // a fill that has waited this long for its turn is skipped

const FAILED = { status: "load", private: true, failed: true };

/** Makes the calls to the owners of keys, through any node. No method throws: without an owner, the caller loads. */
class Owners {
  #client;
  #application;
  #waiting = 0;
  #gets = new Batches({ calls: MAX_CALLS, items: MAX_KEYS }, (header, keys) => this.#sendGets(header, keys));
  #fills = new Batches({ calls: MAX_CALLS, items: MAX_KEYS }, (header, fills) => this.#sendFills(header, fills));

  constructor(client, application) {
    this.#client = client;
    this.#application = application;
  }

  /**
   * Returns an item for each scope in `keys`, whose `status` is "hit", "load" or "pending". `header` has the fields
   * that a get shares with a fill. With `wait`, the node may wait for up to a second for another process's load.
   */
  async get(header, keys, wait) {
    if (!wait || keys.length > MAX_KEYS || this.#waiting >= MAX_WAITING) {
      return Promise.all(keys.map((key) => this.#getOne(header, key)));
    }
    this.#waiting++;
    const items = await this.#callGet({ ...header, keys, wait }, OVERDUE_MS + WAIT_MS);
    this.#waiting--;
    return items ?? keys.map(() => FAILED);
  }

  /**
   * Reports the results of loads in the background, as `{ key, text, tags, ttlMs }`. For a load that has failed, there
   * is only `key`.
   */
  fill(header, results) {
    const queued = performance.now();
    for (const item of results.map(itemOf)) this.#fills.add(header, { item, queued }, sizeOfItem(item));
  }

  async #getOne(header, key) {
    for (;;) {
      const item = await this.#gets.add(header, key).catch(() => FAILED);
      if (!item.mayBeFull) return item;
    }
  }

  async #sendGets(header, keys) {
    const items = await this.#callGet({ ...header, keys }, OVERDUE_MS);
    if (!items) {
      this.#gets.failWaiting();
      return keys.map(() => FAILED);
    }
    // "pending" also stands for a value for which the other hits have left no room.
    const hasHit = items.some(({ status }) => status === "hit");
    for (const item of items) item.mayBeFull = hasHit && item.status === "pending";
    return items;
  }

  async #sendFills(header, fills) {
    const items = fills.filter(({ queued }) => performance.now() - queued < QUEUE_MS).map(({ item }) => item);
    if (items.length > 0) await this.#call("fill", { ...header, items });
    return [];
  }

  async #callGet(body, overdueMs) {
    const reply = await unlessOverdue(this.#call("get", { ...body, version: 2 }), overdueMs);
    return reply?.items?.length === body.keys.length ? reply.items : undefined;
  }

  async #call(operation, body) {
    const application = this.#application;
    const options = { body: { application, ...body }, affinity: application, write: false, optional: true };
    try {
      return (await this.#client.call("POST", `/v1/application-caches/${operation}`, options)).body;
    } catch {
      return undefined; // the client has logged an outage
    }
  }
}

/** Returns the item of a fill. One without a value tells the owner to let the waiting processes load their own. */
function itemOf(result) {
  const { key, text, ttlMs } = result;
  if (text === undefined) return { key };
  return toItem(result) ?? { key, digest: createHash("sha256").update(text).digest("base64"), ttlMs };
}

module.exports = { Owners };
