"use strict";

const { readFileSync } = require("node:fs");
const { validateHeaderValue } = require("node:http");
const { setTimeout: sleep } = require("node:timers/promises");
const { Connection } = require("./connection.js");

const ATTEMPT_MS = 3_000; // for one node to respond
const AVOID_MS = 5_000; // how long a failed node is tried last
const PAUSE_MS = 100; // between rounds of attempts
const PARTIAL_MS = 60_000; // how long a partial outage of the store is assumed to last
const IDLE_MS = 30_000; // after which an unused connection is not reused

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
  onPartialOutage = () => {}; // called whenever a call fails because a server of the store is down
  #partialUntil = 0;
  #nodes;
  #authorization;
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
    this.#authorization = token ? `Authorization: Bearer ${token.trim()}\r\n` : "";
    this.#timeout = timeout;
  }

  get inPartialOutage() {
    return performance.now() < this.#partialUntil;
  }

  /**
   * Sends a request until a node decides it, so the request must be idempotent. Calls with the same `affinity` prefer
   * the same node, which then has the session cached. `wait` is how many milliseconds the node may block on purpose.
   */
  async call(method, path, { headers = {}, body, affinity = "", wait = 0 } = {}) {
    const request = this.#encode(method, path, headers, body);
    let deadline = performance.now() + this.#timeout;
    const limit = deadline + wait;
    let refusals = 0;
    let partialFailures = 0;
    for (;;) {
      for (const node of this.#order(affinity)) {
        const began = performance.now();
        try {
          return await node.send(request, Math.min(ATTEMPT_MS + wait, limit - began));
        } catch (cause) {
          if (cause.code === "store-partial") {
            partialFailures++;
            if (partialFailures === 1 && this.#nodes.length > 1) continue; // another node may reach that server
            this.#partialUntil = performance.now() + PARTIAL_MS;
            this.onPartialOutage();
          }
          if (cause instanceof KlatchError) throw cause;
          deadline = Math.min(deadline + performance.now() - began, limit); // the node may have waited that long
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

  #encode(method, path, headers, body) {
    const content = body ? JSON.stringify(body) : "";
    let fields = this.#authorization;
    for (const name of Object.keys(headers)) {
      validateHeaderValue(name, headers[name]);
      fields += `${name}: ${headers[name]}\r\n`;
    }
    if (body) fields += `Content-Type: application/json\r\nContent-Length: ${Buffer.byteLength(content)}\r\n`;
    return { method, path, fields, content };
  }

  #order(affinity) {
    let first = 0;
    for (let i = 0; i < affinity.length; i++) first = (first + affinity.charCodeAt(i)) % this.#nodes.length;
    const nodes = [...this.#nodes.slice(first), ...this.#nodes.slice(0, first)];
    const now = performance.now();
    return nodes.sort((a, b) => (a.avoidUntil > now) - (b.avoidUntil > now));
  }
}

/** One klatch node and the open connections to it. */
class Node {
  avoidUntil = 0;
  #url;
  #ca;
  #idle = []; // connections, the most recently used last

  constructor(url, ca) {
    this.origin = url.origin;
    this.#url = url;
    this.#ca = ca;
  }

  /** Makes one attempt. A KlatchError is the node's decision; after any other error, a retry may succeed. */
  async send({ method, path, fields, content }, timeout) {
    const target = this.#url.pathname.replace(/\/$/, "") + path;
    const request = `${method} ${target} HTTP/1.1\r\nHost: ${this.#url.host}\r\n${fields}\r\n${content}`;
    if (this.avoidUntil) this.avoidUntil = performance.now() + AVOID_MS; // one request probes for all
    try {
      const connection = this.#connect();
      const { status, head, text } = await connection.exchange(request, timeout);
      this.#idle.push({ connection, expires: performance.now() + IDLE_MS });
      this.avoidUntil = 0;
      if (status >= 300) throw responseError(status, text);
      return { proof: /^klatch-proof: *(\S+)/im.exec(head)?.[1], body: text && JSON.parse(text) };
    } catch (error) {
      if (!(error instanceof KlatchError)) this.avoidUntil = performance.now() + AVOID_MS;
      throw error;
    }
  }

  #connect() {
    while (this.#idle[0]?.expires < performance.now()) this.#idle.shift().connection.close();
    while (this.#idle.at(-1)?.connection.closed) this.#idle.pop();
    return this.#idle.pop()?.connection ?? new Connection(this.#url, this.#ca);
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
  if (code === "session-locked" || code === "store-partial") return new KlatchError(503, code, message);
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
