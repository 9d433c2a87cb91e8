"use strict";

const timers = require("node:timers/promises");
const { KlatchError, errorOf, problemOf } = require("./errors.js");
const { VALUES_TYPE, packValues } = require("./values.js");

const ATTEMPT_MS = 3_000;
const OPTIONAL_MS = 5_000; // limits an optional call, but leaves it time for a second node after a hung one
const CHECK_PATH = "/v1/application-caches/check";
const FIRST_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 1_000;
const TIMER_ERROR_MS = 2; // how early a timer can fire, because it counts whole milliseconds

/**
 * One call of the API. It makes attempts until one succeeds, or the call must fail; see docs/contributing/clients.md.
 */
class Call {
  retries = 0;
  timedOut = false;
  #cluster;
  #request;
  #mayRetry;
  #began = performance.now();
  #deadline;
  #backoff = FIRST_BACKOFF_MS;
  #tried = new Set();
  #cause; // why the last attempt has failed; undefined before the first failure, and after a 423 (locked)
  #partial; // the `store-partial` error, once a node has failed to reach a server of the store
  #locked; // the error of the last attempt that has found the session locked (423)
  #waitLeft;

  constructor(cluster, request, timeout, mayRetry) {
    this.#cluster = cluster;
    this.#request = request;
    this.#mayRetry = mayRetry;
    this.#deadline = this.#began + (request.optional ? Math.min(timeout, OPTIONAL_MS) : timeout);
    this.#waitLeft = waitingOperation(request) ? request.wait : 0;
  }

  /** Returns the successful response, or throws a KlatchError. */
  async run() {
    for (;;) {
      const address = this.#choose();
      if (address) {
        const response = await this.#attempt(address);
        if (response) return response;
      } else {
        this.#tried.clear();
        await this.#backOff();
      }
    }
  }

  /** Returns the best address that has not been tried, if any. It throws if the call must end. */
  #choose() {
    const address = this.#cluster.candidates(this.#request.affinity).find((other) => !this.#tried.has(other));
    if (this.#partial && !address) throw this.#partial;
    this.timedOut = performance.now() >= this.#deadline;
    if (!this.timedOut && !this.#failsFast(address)) return address;
    // The time ran out while the call was waiting for a lock. Report the lock, and not an outage.
    if (this.timedOut && this.#locked && !this.#cause) throw this.#locked;
    const cause = this.#cause ?? (this.#cluster.problems().join("; ") || "no response in time");
    const details = `no node is available: ${cause}`;
    throw this.#partial ?? new KlatchError(503, "unavailable", "no node is available", { details });
  }

  #failsFast(address) {
    if (this.#cause && this.#request.optional && !address) return true;
    if (this.#cause) return this.#cluster.down || !this.#mayRetry();
    return this.#cluster.down && (!address || (address.state === "unreachable" && !this.#request.logout));
  }

  /** Returns the successful response, or nothing if the call goes on. */
  async #attempt(address) {
    const began = performance.now();
    // An attempt asks the node to wait for the lock only if the previous attempt got 423. After any other failure, the
    // attempt asks for an immediate response, because a hung node looks like one that is waiting for the lock.
    const waiting = Boolean(this.#locked) && !this.#cause && address.canWait;
    const wait = waiting ? Math.min(this.#waitLeft, this.#deadline - began) : 0;
    const request = encode(this.#request, wait);
    if (this.#cause) this.retries++;
    this.#tried.add(address);
    let response;
    try {
      const timeout = ATTEMPT_MS + wait + this.#request.slack;
      const { bypassSocket } = this.#request;
      const options = { timeout, callBegan: this.#began, deadline: this.#deadline, waiting, bypassSocket };
      response = await address.send(request, options);
    } catch (error) {
      if (this.#partial) throw this.#partial;
      if (waiting && performance.now() >= this.#deadline - TIMER_ERROR_MS) throw this.#locked;
      this.#cause = `${address}: ${error.message}`;
      return;
    }
    if (response.status < 300) return response;

    const problem = problemOf(response);
    this.#cause = `${address}: ${problem.detail}`;
    if (problem.clusterWide) throw errorOf(problem);
    if (problem.code === "store-partial" && !this.#partial) {
      // This node cannot reach one server of the store, but another node may. Try one other node, and mark all
      // addresses of this node as tried.
      this.#partial = errorOf(problem);
      for (const other of this.#cluster.addresses) if (other.id && other.id === address.id) this.#tried.add(other);
    } else if (problem.status === 423) {
      this.#tried.delete(address);
      await this.#prepareWait(problem, began);
    } else if (problem.status === 429 || problem.code === "overloaded" || problem.code === "request-running") {
      if (this.#partial) throw this.#partial;
      // A check serves all requests that wait for it, so waiting for the tenant's rate limit costs less than giving up.
      if (problem.status === 429 && this.#request.path === CHECK_PATH) this.#tried.delete(address);
      if (!this.#failsFast(address)) await this.#backOff();
    } else {
      throw errorOf(problem);
    }
  }

  /**
   * Prepares the next attempt after a 423, or throws if the call has waited long enough for the lock. Only attempts
   * that end with 423 use up the waiting time. So if a node fails during the wait, the call can still wait on another.
   */
  async #prepareWait(problem, began) {
    this.#cause = undefined;
    if (performance.now() - began >= this.#waitLeft) throw errorOf(problem);
    if (this.#locked) await this.#backOff();
    else this.#deadline += this.#waitLeft;
    this.#locked = errorOf(problem);
    this.#waitLeft = Math.max(0, this.#waitLeft - (performance.now() - began));
  }

  async #backOff() {
    const pause = Math.min(this.#backoff * (1 - Math.random() / 2), this.#deadline - performance.now());
    this.#backoff = Math.min(2 * this.#backoff, MAX_BACKOFF_MS);
    if (pause > 0) await timers.setTimeout(Math.ceil(pause) + 1); // a timer may fire a millisecond early
  }
}

/** Returns the name of the operation if it is one that waits for the session's lock. */
function waitingOperation({ method, path }) {
  return method === "POST" && /^\/v1\/sessions?\/(?:[^/]+\/)?(lock|save|rotate)(?:$|\?)/.exec(path)?.[1];
}

/** Returns the HTTP request of an attempt that may wait for the session's lock for `ms`. */
function encode({ method, path, headers, body }, ms) {
  const operation = waitingOperation({ method, path });
  if (operation) {
    const duration = ms > 0 ? `${Math.ceil(ms)}ms` : "0s";
    if (operation === "lock") body = { ...body, wait: duration };
    else path += `${path.includes("?") ? "&" : "?"}wait=${duration}`;
  }
  if (!body) return { method, path, headers };
  if (headers["Content-Type"] === VALUES_TYPE) return { method, path, headers, body: packValues(body) };
  return { method, path, headers: { ...headers, "Content-Type": "application/json" }, body: JSON.stringify(body) };
}

module.exports = { ATTEMPT_MS, Call };
