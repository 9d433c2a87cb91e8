"use strict";

const { KlatchError } = require("../client/errors.js");
const { open } = require("./entry.js");
const { Misses } = require("./misses.js");
const { unlessOverdue } = require("./overdue.js");

const MAX_ROUNDS = 5; // of a read whose node does not know this process's position

/**
 * @typedef {InstanceType<typeof import("./entry.js").Entry>} Entry
 * @typedef {InstanceType<typeof import("./check.js").Check>} Check
 * @typedef {{ misses?: InstanceType<typeof Misses>, addRead(scopes: string[]): void }} Request
 * @typedef {{ status?: string, failed?: boolean, tags?: string[], epoch?: number, purges?: object }} Item
 * @typedef {{ request: Request, check: Check, ids: string[], keys: string[] }} Batch `keys` has the scopes of `ids`
 * @typedef {object} Parts
 * @property {InstanceType<typeof import("./checks.js").Checks>} checks
 * @property {InstanceType<typeof import("./owners.js").Owners>} owners
 * @property {InstanceType<typeof import("./invalidations.js").Invalidations>} invalidations
 * @property {InstanceType<typeof import("./writes.js").Writes>} writes
 * @property {boolean} ignoreErrors
 */

/** One cache's reads without a load function. Unless errors are ignored, none takes a failure for a miss. */
class Lookups {
  #name;
  #scopes;
  #parts;
  #keepHit;
  /** @type {(Batch & { entries: Promise<(Entry | undefined)[]> }) | undefined} */
  #open; // the batch that a read can still join

  /**
   * @param {string} name
   * @param {InstanceType<typeof import("./scopes.js").Scopes>} scopes
   * @param {Parts} parts
   * @param {(id: string, item: Item, scopes: string[]) => Entry | undefined} keepHit
   */
  constructor(name, scopes, parts, keepHit) {
    this.#name = name;
    this.#scopes = scopes;
    this.#parts = parts;
    this.#keepHit = keepHit;
  }

  /**
   * Returns the owner's value of a key. The reads that a request begins together take each step together, since promises
   * and timers for each key would take most of their time.
   *
   * @param {string} id
   * @param {Request} request
   * @param {Check} check
   */
  find(id, request, check) {
    const { writes, ignoreErrors } = this.#parts;
    const key = this.#scopes.ofKey(id);
    const [write] = !writes.isIdle && (check.purges || !ignoreErrors) ? writes.inFlight([key]) : [];
    if (write) return this.#findAfter(write, { request, check, ids: [id], keys: [key] });
    const batch =
      this.#open?.request === request && this.#open.check === check ? this.#open : this.#begin(request, check);
    const index = batch.ids.push(id) - 1;
    batch.keys.push(key);
    return batch.entries.then((entries) => entries[index] && open(entries[index], request));
  }

  /**
   * @param {Request} request
   * @param {Check} check
   */
  #begin(request, check) {
    /** @type {Batch} */
    const batch = { request, check, ids: [], keys: [] };
    const entries = Promise.resolve().then(() => {
      if (this.#open === batch) this.#open = undefined;
      return this.#findAll(batch);
    });
    return (this.#open = Object.assign(batch, { entries }));
  }

  /**
   * Like `find`, for a key whose write is in flight.
   *
   * @param {Promise<string>} write
   * @param {Batch} batch
   */
  async #findAfter(write, batch) {
    const ended = await (this.#parts.ignoreErrors ? unlessOverdue(write) : write).catch(() => undefined);
    // A delete that the request has not awaited may just have ended. It must not drop the set after this miss.
    if (ended) batch.check = this.#parts.checks.of(batch.request);
    await batch.check.done;
    const [entry] = await this.#findAll(batch, ended ? undefined : [{ failed: true }]);
    return entry && open(entry, batch.request);
  }

  /**
   * Returns the entry of each key, or undefined after noting its miss.
   *
   * @param {Batch} batch
   * @param {Item[]} [known] takes the place of the first get
   */
  async #findAll({ request, check, ids, keys }, known) {
    /** @type {Item[]} */
    let items = known ?? (await this.#parts.owners.get(this.#name, keys, check));
    const scopes = keys.map((key) => [this.#scopes.all, key]);
    if (!this.#parts.ignoreErrors && !items.every((item, i) => this.#isCertain(item, scopes[i]))) {
      items = await Promise.all(items.map((item, i) => this.#insist(item, scopes[i])));
    }
    return items.map((item, i) => {
      const entry = this.#keepHit(ids[i], item, scopes[i]);
      if (!entry) (request.misses ??= new Misses()).add(keys[i], { check, item });
      return entry;
    });
  }

  /**
   * Reports whether an item is a hit that this process may use, or a miss whose epoch a set can refer to.
   *
   * @param {Item} item
   * @param {string[]} scopes
   */
  #isCertain({ status, tags = [], epoch, purges }, scopes) {
    if (status === "hit") return !this.#parts.invalidations.haveFailed([...scopes, ...tags]);
    return epoch !== undefined && purges === this.#parts.checks.purges;
  }

  /**
   * Repeats a get until its item is certain, or throws.
   *
   * @param {Item} item
   * @param {string[]} scopes
   */
  async #insist(item, scopes) {
    const { checks, invalidations, owners } = this.#parts;
    for (let round = 0; !this.#isCertain(item, scopes); round++) {
      if (round === MAX_ROUNDS) {
        throw new KlatchError(503, "unavailable", "the cache's nodes keep changing, or are older than this client");
      }
      await invalidations.retryNow();
      if (round > 0) await checks.refresh(); // a node has responded, but does not know this process's position
      item = await owners.insist(this.#name, scopes[1]);
    }
    return item;
  }
}

module.exports = { Lookups };
