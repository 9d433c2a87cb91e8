"use strict";

const { Console } = require("node:console");
const { readFileSync } = require("node:fs");
const { validateHeaderValue } = require("node:http");
const { createSecureContext } = require("node:tls");
const { callAdvisory } = require("./advisory.js");
const { ATTEMPT_MS, Call } = require("./call.js");
const { Cluster } = require("./cluster.js");
const { KlatchError, checkOption, detailsOf, isFailure } = require("./errors.js");

// How long a call waits for a session's lock. If a server dies while it holds a lock, that lock expires within this
// time, so the user's next request is delayed, but does not fail.
const LOCK_WAIT_MS = 13_000;
const PARTIAL_MS = 60_000; // how long a partial outage of the store is assumed to last
const RECOVERY_MS = 10_000; // how long no call must have failed before the log says that calls succeed again
const WARNING_PERIOD_MS = 60_000;
const MAX_WARNINGS = 10; // how many conflict warnings are logged in each WARNING_PERIOD_MS

/** Names the method by which a session store lends its Client to the caches. */
const lendClient = Symbol("lendClient");

/** Names the method by which a session store returns the check that the read of a request's session has carried. */
const carriedCheck = Symbol("carriedCheck");

/** A client of the HTTP API, as specified in docs/contributing/clients.md. */
class Client {
  onPartialOutage = () => {}; // called whenever a call fails because a server of the store is down
  carrier; // for the sessions' calls; set by the caches that share this client, once they are in use
  #settings;
  #counters = { calls: 0, retries: 0, failures: 0 };
  #partialUntil = 0;
  #lastFailure; // when a call last failed; undefined again once the recovery has been logged
  #lastWrite = -Infinity; // when a write last succeeded
  #writesFailUntil = 0;
  #warnings = new Set(); // the conflict warnings that have been logged in the current WARNING_PERIOD_MS
  #warningPeriodEnd = 0;

  constructor(options) {
    this.#settings = parseOptions(options);
    this.logger = this.#settings.logger;
    this.cluster = new Cluster(this.#settings);
  }

  get inPartialOutage() {
    return performance.now() < this.#partialUntil;
  }

  /**
   * Makes a call: it sends the request, and retries it on any node until it succeeds, is refused, or times out. The
   * request must therefore be idempotent. Returns the response's `proof` and `body`, or throws a KlatchError.
   *
   * Calls with the same `affinity` prefer the same node, which then has the session cached. `wait` is how many
   * milliseconds a lock, save or rotation may wait for the session's lock. A `logout` is attempted even in an outage.
   * A job may log a user out right after its start, so a logout first `identifies` the cluster: it waits for the probes
   * that show whether the nodes share one store. An `advisory` call follows the rules of callAdvisory instead.
   *
   * The other options are for caches. With `write: false`, a POST does not count as a write of a session. An `optional`
   * call has a fallback, so it tries each address at most once. `slack` adds milliseconds to each attempt's timeout.
   * With a `carrier` (see grants.js), the call carries a check. If that succeeds, the response has `check` and `carrier`.
   * A call with a large value should `bypassSocket`, so that the sessions' calls do not wait behind it.
   */
  async call(method, path, options = {}) {
    const { body, affinity = "", wait = LOCK_WAIT_MS, logout = false, carrier, bypassSocket } = options;
    let { headers = {} } = options;
    const { write = method !== "GET", optional = false, slack = 0, identifies = logout } = options;
    // Reject an invalid header here. Inside an attempt, the error would look like a failure of the node.
    for (const name of Object.keys(headers)) validateHeaderValue(name, headers[name]);
    if (identifies && !this.cluster.identified) {
      await this.cluster.untilIdentified(Math.min(ATTEMPT_MS, this.#settings.timeout));
    }
    this.#counters.calls++;
    if (this.cluster.identity.mismatch) this.#counters.failures++;
    this.cluster.identity.check();
    const carried = carrier?.carry();
    if (carried) headers = { ...headers, "Klatch-Cache-Check": carried.header };
    if (options.advisory) {
      return withCheck(await callAdvisory(this.cluster, { method, path, headers }, options), carrier, carried);
    }
    const began = performance.now();
    const mayRetry = () => !write || logout || performance.now() >= this.#writesFailUntil;
    const request = { method, path, headers, body, affinity, wait, logout, optional, slack, bypassSocket };
    const call = new Call(this.cluster, request, this.#settings.timeout, mayRetry);
    try {
      const response = await call.run();
      this.cluster.callSucceeded();
      this.#recordSuccess(write);
      this.#logWarning(response.body?.warning);
      return withCheck(response, carrier, carried);
    } catch (error) {
      this.#logWarning(error.problem?.warning);
      if (isFailure(error)) {
        if (write) this.#recordFailedWrite(call, began);
        this.#recordFailure(error);
      }
      throw error;
    } finally {
      this.#counters.retries += call.retries;
    }
  }

  health() {
    const { available, addresses, identity } = this.cluster;
    const nodes = addresses.map((address) => address.health());
    return { available: available && !identity.mismatch, nodes, ...this.#counters };
  }

  close() {
    this.cluster.close();
  }

  /** Logs a node's description of a conflict, with a rate limit. */
  #logWarning(text) {
    if (typeof text !== "string") return;
    const now = performance.now();
    if (now >= this.#warningPeriodEnd) {
      this.#warnings.clear();
      this.#warningPeriodEnd = now + WARNING_PERIOD_MS;
    }
    if (this.#warnings.has(text) || this.#warnings.size >= MAX_WARNINGS) return;
    this.#warnings.add(text);
    this.logger.warn(`klatch: ${text}`);
  }

  #recordSuccess(write) {
    const now = performance.now();
    if (write) {
      this.#lastWrite = now;
      this.#writesFailUntil = 0;
    }
    if (this.#lastFailure !== undefined && now - this.#lastFailure >= RECOVERY_MS) {
      this.#lastFailure = undefined;
      this.logger.info("klatch: calls succeed again");
    }
  }

  /**
   * If a write has timed out and none has succeeded meanwhile, the store is probably down. Further writes then get only
   * one attempt each, so that requests do not pile up; see docs/contributing/clients.md#failing-fast.
   */
  #recordFailedWrite(call, began) {
    const now = performance.now();
    if (now < this.#writesFailUntil || (call.timedOut && this.#lastWrite < began)) {
      this.#writesFailUntil = now + this.#settings.timeout;
    }
  }

  #recordFailure(error) {
    this.#counters.failures++;
    if (this.#lastFailure === undefined) {
      this.logger.warn(`klatch: calls are failing: ${detailsOf(error)}`);
    }
    this.#lastFailure = performance.now();
    if (error.code === "store-partial") {
      this.#partialUntil = performance.now() + PARTIAL_MS;
      this.onPartialOutage();
    }
  }
}

function withCheck(response, carrier, carried) {
  if (!carried || !response) return response;
  response.check = carrier.receive(carried, response.checkHeader);
  if (response.check) response.carrier = carrier;
  return response;
}

const SWITCHES = { true: true, yes: true, on: true, 1: true, false: false, no: false, off: false, 0: false };

function parseOptions({
  nodes = process.env.KLATCH_NODES || "http://127.0.0.1:7070",
  token = process.env.KLATCH_TOKEN || readToken(process.env.KLATCH_TOKEN_FILE),
  ca = process.env.KLATCH_CA,
  timeout = 10_000,
  discovery = SWITCHES[process.env.KLATCH_DISCOVERY?.trim().toLowerCase() || "true"],
  logger = new Console(process.stderr),
  ...unknown
}) {
  const urls = String(nodes).match(/[^\s,;]+/g) ?? []; // an array's items may be lists too
  checkOption(Object.keys(unknown).length === 0, `unknown option ${Object.keys(unknown)}`);
  checkOption(urls.length > 0 && urls.every(isNodeUrl), "nodes must be URLs, such as http://127.0.0.1:7070");
  checkOption(!token || /^[!-~]+$/.test(token.trim()), "token must be the output of klatch token new");
  checkOption(Number.isFinite(timeout) && timeout > 0, "timeout must be a positive number of milliseconds");
  checkOption(typeof discovery === "boolean", "discovery and KLATCH_DISCOVERY must be true or false");
  checkOption(logger?.info && logger.warn, "logger must have the methods info and warn");
  const pem = ca && readFileSync(ca, "utf8");
  checkOption(!ca || pem.includes("CERTIFICATE-----"), "ca must be the path of a PEM file with certificates, in UTF-8");
  return {
    urls: urls.map((url) => new URL(url)),
    token: token ? token.trim() : undefined,
    secureContext: ca ? createSecureContext({ ca: pem }) : undefined,
    timeout,
    discovery,
    logger,
  };
}

function readToken(file) {
  if (!file) return undefined;
  let token;
  try {
    token = readFileSync(file, "utf8").trim();
  } catch (cause) {
    throw new TypeError(`klatch: KLATCH_TOKEN_FILE: ${cause.message}`, { cause });
  }
  checkOption(token, `KLATCH_TOKEN_FILE: ${file} is empty`);
  checkOption(/^[!-~]+$/.test(token), `KLATCH_TOKEN_FILE: ${file} must hold one token and nothing else, in UTF-8`);
  return token;
}

function isNodeUrl(text) {
  const url = URL.parse(text);
  return url && /^https?:$/.test(url.protocol) && url.href === url.origin + url.pathname;
}

module.exports = { Client, LOCK_WAIT_MS, carriedCheck, lendClient };
