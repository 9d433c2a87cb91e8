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
  #failed = new Map(); // for each scope, a symbol that stands for its last failure
  #timer; // set from the first failure until all retries have succeeded
  #closed = false;
  #batches = new Batches({ calls: MAX_CALLS, items: MAX_SCOPES }, (_, scopes) => this.#call(scopes));

  /** Without a `client`, all invalidations succeed. */
  constructor(client, application, checks) {
    this.#client = client;
    this.#application = application;
    this.#checks = checks;
  }

  /** Reports whether one of the scopes has an invalidation that no node has acknowledged yet, and that has failed. */
  haveFailed(scopes) {
    return this.#failed.size > 0 && scopes.some((scope) => this.#failed.has(scope));
  }

  /** Invalidates scopes of the cache whose own scope is `all`. It throws if that fails. */
  async invalidate(scopes, all) {
    try {
      await this.#batches.add(null, scopes);
    } catch (error) {
      this.retryLater(scopes, all);
      throw error;
    }
  }

  /** Uses no value with these scopes until they have been invalidated in the background. */
  retryLater(scopes, all) {
    if (!this.#client) return;
    const failure = Symbol("failure");
    for (const scope of this.#failed.size + scopes.length > MAX_FAILED ? [all] : scopes) {
      this.#failed.set(scope, failure);
    }
    if (!this.#timer) this.#scheduleRetry();
  }

  /** Stops the retries. */
  close() {
    this.#closed = true;
    clearTimeout(this.#timer);
    if (this.#failed.size === 0) return;
    this.#client.logger.warn(
      `klatch: ${this.#failed.size} failed invalidations may be lost, so other servers may keep the old values`,
    );
  }

  async #call(scopes) {
    const body = { scopes };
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
      while (this.#failed.size > 0 && !this.#closed) {
        const batch = [...this.#failed].slice(0, MAX_SCOPES);
        const scopes = batch.map(([scope]) => scope);
        await this.#batches.add(null, scopes);
        // A scope that has failed again meanwhile stays, because the data may have changed after this retry.
        for (const [scope, failure] of batch) if (this.#failed.get(scope) === failure) this.#failed.delete(scope);
      }
      this.#timer = undefined;
    } catch {
      this.#scheduleRetry(); // the callers have had the first error, and the client logs an outage
    }
  }
}

module.exports = { Invalidations, SETTLE_MS };
