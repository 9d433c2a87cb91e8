"use strict";

const { createHash } = require("node:crypto");
const { KlatchError } = require("../client/errors.js");
const { VALUES_TYPE } = require("../client/values.js");
const { Batches } = require("./batches.js");
const { OVERDUE_MS, unlessOverdue, whenOverdue } = require("./overdue.js");
const { MAX_KEYS, MAX_SOCKET_BYTES, isLarge, sizeOfItem, toItem } = require("./values.js");

const WAIT_MS = 1_000; // how long a node lets a get wait for another process's load
const LARGE_MS = 3_000; // takes the place of OVERDUE_MS for a large value
const RIDE_MS = 200; // how long a check waits for the get that carries it, before it makes a call of its own

// The caches share their connections with the sessions, which must not queue behind a flood of misses.
const MAX_CALLS = 8; // of gets, and again of fills
const MAX_LARGE = 2; // the gets of one large value each
const MAX_WAITING = 16; // the gets that wait for another process's load; they do not count towards MAX_CALLS
const QUEUE_MS = 3_000; // a fill that has waited this long in the queue is skipped

const FAILED = { status: "load", private: true, failed: true };
const UNCHECKED = { again: true }; // the node could not make the check that the get has carried

/** Makes the calls to the owners of keys, through any node. Only `insist` throws: the other callers can load. */
class Owners {
  #client;
  #application;
  #checks;
  #waiting = 0;
  #filling = new Map(); // by the scope of a key, a promise that resolves when its fills have ended
  #gets = new Batches({ calls: MAX_CALLS, items: MAX_KEYS, failed: FAILED }, (...batch) => this.#sendGets(...batch));
  #large = new Batches({ calls: MAX_LARGE, items: 1 }, (header, keys) => this.#sendAlone(this.#large, header, keys));
  #insisted = new Batches({ calls: MAX_CALLS, items: MAX_KEYS }, (...batch) =>
    this.#sendAlone(this.#insisted, ...batch),
  );
  #fills = new Batches({ calls: MAX_CALLS, items: MAX_KEYS, sizeOf: ({ item }) => sizeOfItem(item) }, (...batch) =>
    this.#sendFills(...batch),
  );

  constructor(client, application, checks) {
    this.#client = client;
    this.#application = application;
    this.#checks = checks;
  }

  /**
   * Returns an item for each scope in `keys`, whose `status` is "hit", "load" or "pending". It has the `purges` to
   * which its epoch belongs. If `check` has not ended, the get carries it. A get that no fill follows has no
   * `firstCheck`. With `wait`, the node may wait for up to a second for another process's load.
   */
  async get(cache, keys, check, firstCheck, wait) {
    const stopTimer = check.ended ? undefined : whenOverdue(() => this.#checks.conclude(check), RIDE_MS);
    const fills = this.filling(keys);
    if (fills) await fills;
    let items = await this.#getOnce(cache, keys, check, firstCheck, wait);
    stopTimer?.();
    if (items.some(isOmitted)) {
      const header = { cache, optional: true, ...this.#checks.position(firstCheck) };
      const getLarge = async (key) =>
        (await unlessOverdue(this.#getLarge(header, key), LARGE_MS).catch(() => {})) ?? FAILED;
      items = await Promise.all(items.map((item, i) => (isOmitted(item) ? getLarge(keys[i]) : item)));
    }
    if (!items.some((item) => item.again)) return items;
    const again = keys.filter((_, i) => items[i].again);
    const others = (await this.get(cache, again, check, firstCheck, false)).values();
    return items.map((item) => (item.again ? others.next().value : item));
  }

  /** Like `get`, for one key of a read that has no fallback. It waits for the client's timeout, and then throws. */
  async insist(cache, key) {
    await Promise.all(this.fillsOf([key]));
    for (;;) {
      const { purges } = this.#checks;
      const header = { cache, ...this.#checks.position() };
      const [item] = await this.#insisted.add({ ...header, maxBytes: MAX_SOCKET_BYTES }, [key]);
      if (isOmitted(item)) return this.#getLarge(header, key);
      if (!isLeftOut(item)) return { ...item, purges };
    }
  }

  /**
   * Reports the results of loads, as `{ key, text, tags, ttlMs, onConflict }`. For a load that has failed, there is
   * only `key`. It calls `onConflict` if the owner has another value.
   *
   * It returns undefined, or a promise for which the read must wait: another process may increment an integer next.
   */
  fill(cache, firstCheck, results) {
    const queued = performance.now();
    const fills = results.map((result) => ({ item: itemOf(result), queued, onConflict: result.onConflict }));
    const keys = results.map(({ key }) => key);
    const earlier = new Set(keys.map((key) => this.#filling.get(key)));
    const sent = this.#fills.add({ cache, ...this.#checks.position(firstCheck) }, fills);
    const ended = Promise.all([sent, ...earlier]).then(() => {
      for (const key of keys) if (this.#filling.get(key) === ended) this.#filling.delete(key);
    });
    for (const key of keys) this.#filling.set(key, ended);
    return fills.some(({ item }) => item.integer !== undefined) ? unlessOverdue(ended) : undefined;
  }

  /** Returns a promise that resolves when the fills of these keys have ended or are overdue, if there are any. */
  filling(keys) {
    if (this.#filling.size === 0) return undefined;
    const fills = this.fillsOf(keys);
    return fills.size > 0 ? unlessOverdue(Promise.all(fills)) : undefined;
  }

  /**
   * Returns a promise for each fill of these keys that has not ended.
   *
   * @param {string[]} keys their scopes
   * @returns {Set<Promise<void>>}
   */
  fillsOf(keys) {
    return new Set(keys.flatMap((key) => this.#filling.get(key) ?? []));
  }

  async #getOnce(cache, keys, check, firstCheck, wait) {
    if (check.ended && !check.purges) return keys.map(() => FAILED);
    const { purges } = this.#checks;
    const header = { cache, maxBytes: MAX_SOCKET_BYTES, ...this.#checks.position(firstCheck) };
    let items;
    if (!check.ended) items = await this.#getWithCheck(header, keys, check, firstCheck);
    else if (wait && keys.length <= MAX_KEYS && this.#waiting < MAX_WAITING) items = await this.#wait(header, keys);
    else items = await this.#gets.add(header, keys);
    for (const item of items) if (item.epoch !== undefined) item.purges = purges;
    return items;
  }

  async #getWithCheck(header, keys, check, firstCheck) {
    const items = await this.#gets.add({ ...header, carries: true, sinceCheck: firstCheck && true }, keys);
    await this.#checks.conclude(check, items.find((item) => item.check)?.check);
    return items.map((item) => {
      if (!item.check) return item;
      if (item.check.purges !== check.purges) return UNCHECKED;
      // Each call has carried its own check. What the request builds from its values is no newer than the oldest.
      check.epoch = Math.min(check.epoch, item.check.epoch);
      return item;
    });
  }

  async #wait(header, keys) {
    this.#waiting++;
    const response = await this.#callGet({ ...header, keys, wait: true }, OVERDUE_MS + WAIT_MS);
    this.#waiting--;
    return itemsOf(response, keys) ?? keys.map(() => FAILED);
  }

  async #sendGets({ carries, ...header }, keys) {
    if (carries && !this.#checks.purges.header) return keys.map(() => UNCHECKED);
    const response = await this.#callGet({ ...header, keys }, OVERDUE_MS, carries ? this.#checks : undefined);
    if (carries && response && !response.check) return keys.map(() => UNCHECKED);
    const items = itemsOf(response, keys);
    if (!items) {
      this.#gets.failWaiting();
      return keys.map(() => FAILED);
    }
    for (const item of items) {
      item.again = isLeftOut(item);
      item.check = response.check;
    }
    return items;
  }

  async #getLarge(header, key) {
    const { purges } = this.#checks;
    const [item] = await this.#large.add({ ...header, bypassSocket: true }, [key]);
    return { ...item, purges: header.source === purges?.source ? purges : undefined };
  }

  /** Sends a get that carries no check. If that fails, so do the gets that wait in `batches`. */
  async #sendAlone(batches, { optional = false, bypassSocket, ...header }, keys) {
    try {
      const items = itemsOf(await this.#send("get", { ...header, keys, version: 2 }, { optional, bypassSocket }), keys);
      if (!items) throw new KlatchError(500, "unexpected-response", "the response to a get is malformed");
      return items;
    } catch (error) {
      if (!optional) batches.failWaiting(error);
      throw error;
    }
  }

  async #sendFills(header, all) {
    const fills = all.filter(({ queued }) => performance.now() - queued < QUEUE_MS);
    if (fills.length === 0) return [];
    const items = fills.map(({ item }) => item);
    const response = await this.#call("fill", { ...header, items, version: 2 }, { bypassSocket: isLarge(items) });
    const conflicts = new Set(response?.body?.conflicts);
    for (const { item, onConflict } of fills) if (conflicts.has(item.key)) onConflict?.();
    return [];
  }

  #callGet(body, overdueMs, carrier) {
    return unlessOverdue(this.#call("get", { ...body, version: 2 }, { carrier }), overdueMs);
  }

  #call(operation, fields, options) {
    return this.#send(operation, fields, { ...options, optional: true }).catch(() => {}); // the client logs an outage
  }

  async #send(operation, fields, options) {
    const application = this.#application;
    const body = { application, ...fields };
    const headers = operation === "get" ? { Accept: VALUES_TYPE } : { "Content-Type": VALUES_TYPE };
    const call = { body, headers, affinity: application, write: false, ...options };
    return this.#client.call("POST", `/v1/application-caches/${operation}`, call);
  }
}

function isOmitted({ status }) {
  return status === "omitted";
}

/** Reports whether the other hits of a response have left no room for a value. */
function isLeftOut(item) {
  return item.status === "pending" && Boolean(item.private);
}

function itemsOf(response, keys) {
  const items = response?.body?.items;
  return items?.length === keys.length ? items : undefined;
}

/** Returns the item of a fill. One without a value tells the owner to let the waiting processes load their own. */
function itemOf(result) {
  const { key, text, ttlMs } = result;
  if (text === undefined) return { key };
  return toItem(result) ?? { key, digest: createHash("sha256").update(text).digest("base64"), ttlMs };
}

module.exports = { Owners };
