"use strict";

const { readFileSync } = require("node:fs");
const http = require("node:http");
const https = require("node:https");
const { setTimeout: sleep } = require("node:timers/promises");
const { urlToHttpOptions } = require("node:url");

const ATTEMPT_MS = 3_000; // for one node to respond
const AVOID_MS = 5_000; // how long a failed node is tried last
const PAUSE_MS = 100; // between rounds of attempts
const IDLE_MS = 30_000; // until an unused connection is closed

/** A failed session operation. Express responds with its `status` and `headers`. */
class KlatchError extends Error {
  name = "KlatchError";

  constructor(status, code, message, options) {
    super(`klatch: ${message}`, options);
    this.status = status;
    this.code = code;
    this.headers = status === 503 ? { "Retry-After": "1" } : {};
  }
}

/** Calls the HTTP API on whichever node responds. */
class Client {
  #nodes;
  #headers;
  #timeout;

  constructor({
    nodes = process.env.KLATCH_NODES || "http://127.0.0.1:7070",
    token = process.env.KLATCH_TOKEN,
    ca = process.env.KLATCH_CA,
    timeout = 10_000,
    ...unknown
  }) {
    const urls = typeof nodes === "string" ? nodes.split(",") : nodes;
    checkOption(Object.keys(unknown).length === 0, `unknown option ${Object.keys(unknown)}`);
    checkOption(urls.length > 0 && urls.every(isHttpUrl), "nodes must be URLs, such as http://127.0.0.1:7070");
    checkOption(!token || /^[!-~]+$/.test(token.trim()), "token must be the output of klatch token new");
    checkOption(Number.isFinite(timeout) && timeout > 0, "timeout must be a positive number of milliseconds");
    this.#nodes = urls.map((url) => new Node(new URL(url), ca ? readFileSync(ca) : undefined));
    this.#headers = token ? { Authorization: `Bearer ${token.trim()}` } : {};
    this.#timeout = timeout;
  }

  /**
   * Sends a request until a node decides it, so the request must be idempotent. Calls with the same `affinity` prefer
   * the same node, which then has the session cached. `wait` is how many milliseconds the node may block on purpose.
   */
  async call(method, path, { headers, body, affinity = "", wait = 0 } = {}) {
    const request = { method, path, headers: { ...this.#headers, ...headers }, body: JSON.stringify(body) };
    const deadline = performance.now() + this.#timeout + wait;
    let refusals = 0;
    for (;;) {
      for (const node of this.#order(affinity)) {
        try {
          return await node.send(request, Math.min(ATTEMPT_MS + wait, deadline - performance.now()));
        } catch (cause) {
          if (cause instanceof KlatchError) throw cause;
          refusals = cause.code === "ECONNREFUSED" ? refusals + 1 : 0;
          if (performance.now() + PAUSE_MS >= deadline || refusals >= 2 * this.#nodes.length) {
            const message = `no node is available: ${node.origin}: ${cause.message || cause.code}`;
            throw new KlatchError(503, "unavailable", message, { cause });
          }
        }
      }
      await sleep(PAUSE_MS);
    }
  }

  #order(affinity) {
    const first = Buffer.from(affinity).reduce((sum, byte) => sum + byte, 0) % this.#nodes.length;
    const nodes = [...this.#nodes.slice(first), ...this.#nodes.slice(0, first)];
    const now = performance.now();
    return nodes.sort((a, b) => (a.avoidUntil > now) - (b.avoidUntil > now));
  }
}

/** One klatch node and the open connections to it. */
class Node {
  avoidUntil = 0;
  #transport;
  #options;
  #prefix;

  constructor(url, ca) {
    const { hostname, port } = urlToHttpOptions(url);
    this.origin = url.origin;
    this.#prefix = url.pathname.replace(/\/$/, "");
    this.#transport = url.protocol === "https:" ? https : http;
    this.#options = { hostname, port, agent: new this.#transport.Agent({ keepAlive: true, timeout: IDLE_MS, ca }) };
  }

  /** Makes one attempt. A KlatchError is the node's decision; after any other error, a retry may succeed. */
  async send(request, timeout) {
    if (this.avoidUntil) this.avoidUntil = performance.now() + AVOID_MS; // one request probes for all
    try {
      const { status, headers, text } = await this.#exchange(request, timeout);
      this.avoidUntil = 0;
      if (status >= 300) throw responseError(status, text);
      return { headers, body: text && JSON.parse(text) };
    } catch (error) {
      if (!(error instanceof KlatchError)) this.avoidUntil = performance.now() + AVOID_MS;
      throw error;
    }
  }

  #exchange({ method, path, headers, body }, timeout) {
    return new Promise((resolve, reject) => {
      const request = this.#transport.request({ ...this.#options, method, path: this.#prefix + path, headers });
      const timer = setTimeout(() => request.destroy(new Error("no response in time")), timeout);
      request.on("close", () => clearTimeout(timer));
      request.on("error", reject);
      request.on("response", (response) => {
        const chunks = [];
        response.on("data", (chunk) => chunks.push(chunk));
        response.on("error", reject);
        response.on("end", () => {
          resolve({ status: response.statusCode, headers: response.headers, text: Buffer.concat(chunks).toString() });
        });
      });
      request.end(body);
    });
  }
}

/** Translates an error response. Its status is not passed on, because a rejected token is not the visitor's fault. */
function responseError(status, text) {
  const problem = text.startsWith("{") ? JSON.parse(text) : {};
  const code = problem.type?.replace("urn:klatch:error:", "") ?? "unexpected-response";
  const message = problem.detail ?? `status ${status}: ${text.slice(0, 100)}`;
  if (code === "session-gone" || code === "session-corrupt") {
    return new KlatchError(409, problem.replaced ? "session-replaced" : "session-gone", message);
  }
  if (code === "session-locked") return new KlatchError(503, code, message);
  if (status === 429 || (status >= 500 && status !== 507)) return new Error(message);
  return new KlatchError(status === 409 || code === "conflict" ? 409 : 500, code, message);
}

function isHttpUrl(url) {
  return URL.canParse(url) && /^https?:$/.test(new URL(url).protocol);
}

function checkOption(valid, message) {
  if (!valid) throw new TypeError(`klatch: ${message}`);
}

module.exports = { Client, KlatchError, checkOption };
