"use strict";

const { inBackground } = require("../client/context.js");
const { Batches } = require("./batches.js");

const MAX_CALLS = 4;
const MAX_SCOPES = 1_024; // in one call
const SETTLE_MS = 2_000; // added to an attempt's timeout, since the node waits three seconds for an unreachable peer
const RETRY_MS = 1_000;
const MAX_FAILED = 16_384; // beyond this many failed invalidations, the next one is widened to its whole cache

/** Sends the invalidations of all caches of an application, and retries those that have failed. */
class Invalidations {
  #client;
  #application;
  #checks;
  #failed = new Map(); // by the JSON of a call's further fields, a Map from each scope to a symbol for its last failure
  #timer; // set from the first failure until all retries have succeeded
  #retrying; // the result of retryNow, which concurrent reads share
  #closed = false;
  #batches = new Batches({ calls: MAX_CALLS, items: MAX_SCOPES }, (fields, scopes) => this.#call(fields, scopes));

  /** Without a `client`, all invalidations succeed. */
  constructor(client, application, checks) {
    this.#client = client;
    this.#application = application;
    this.#checks = checks;
  }

  /** Reports whether one of the scopes has an invalidation that no node has acknowledged yet, and that has failed. */
  haveFailed(scopes) {
    return this.#failed.size > 0 && this.#failed.values().some((failed) => scopes.some((scope) => failed.has(scope)));
  }

  /** Invalidates scopes of the cache whose own scope is `all`. It throws if that fails. */
  async invalidate(scopes, all) {
    try {
      await this.#batches.add({}, scopes);
    } catch (error) {
      this.retryLater(scopes, all);
      throw error;
    }
  }

  /**
   * Uses no value with these scopes until they have been invalidated in the background. If that stands in for a write,
   * `fields` has `repeats`; see docs/contributing/cache-protocol.md#invalidations.
   */
  retryLater(scopes, all, fields = {}) {
    if (!this.#client) return;
    if (this.#count() + scopes.length > MAX_FAILED) {
      if (fields.repeats === "set") return; // that is no reason to erase all counters
      [scopes, fields] = [[all], {}];
    }
    const failed = this.#failed.getOrInsert(JSON.stringify(fields), new Map());
    const failure = Symbol("failure");
    for (const scope of scopes) failed.set(scope, failure);
    if (!this.#timer) this.#scheduleRetry();
  }

  /** Sends the invalidations that have failed so far. It throws if they fail again. */
  retryNow() {
    if (this.#failed.size > 0) this.#retrying ??= this.#sendFailed().finally(() => (this.#retrying = undefined));
    return this.#retrying;
  }

  async #sendFailed() {
    for (const [fields, failed] of [...this.#failed]) {
      const batch = new Map(failed);
      await this.#batches.add(JSON.parse(fields), [...batch.keys()]);
      // A scope that has failed again meanwhile stays, because the data may have changed after this retry.
      for (const [scope, failure] of batch) if (failed.get(scope) === failure) failed.delete(scope);
      if (failed.size === 0 && this.#failed.get(fields) === failed) this.#failed.delete(fields);
    }
  }

  /** Stops the retries. */
  close() {
    this.#closed = true;
    clearTimeout(this.#timer);
    if (this.#failed.size === 0) return;
    this.#client.logger.warn(
      `klatch: ${this.#count()} failed invalidations may be lost, so other servers may keep the old values`,
    );
  }

  #count() {
    return this.#failed.values().reduce((sum, failed) => sum + failed.size, 0);
  }

  async #call(fields, scopes) {
    const body = { ...fields, scopes };
    const options = { body, affinity: this.#application, write: false, slack: SETTLE_MS, carrier: this.#checks };
    let response;
    try {
      response = await this.#client?.call("POST", "/v1/application-caches/invalidate", options);
      return [];
    } catch (error) {
      this.#batches.failWaiting(error);
      throw error;
    } finally {
      this.#checks.noteChange(Boolean(response?.check));
    }
  }

  #scheduleRetry() {
    if (!this.#closed) this.#timer = inBackground(() => setTimeout(() => this.#retry(), RETRY_MS).unref());
  }

  async #retry() {
    try {
      while (this.#failed.size > 0 && !this.#closed) await this.retryNow();
      this.#timer = undefined;
    } catch {
      this.#scheduleRetry(); // the callers have had the first error, and the client logs an outage
    }
  }
}

module.exports = { Invalidations, SETTLE_MS };
