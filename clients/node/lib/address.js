"use strict";

const { isIP, isIPv6 } = require("node:net");
const os = require("node:os");
const tls = require("node:tls");
const { buildConnector } = require("undici");
const { problemOf } = require("./errors.js");
const { Pool, TimeoutError, startTimer } = require("./pool.js");

const MAX_CONNECTIONS = 64;
const PROBE_MS = 3_000;
const MAX_PROBE_BYTES = 1 << 20;

// A TCP handshake keeps the process alive in spite of unref, so those of one round of probes end before the next round.
const PROBE_CONNECT_MS = 1_500;

const STATES = ["ready", "unknown", "not-ready", "unreachable"]; // the best first
const REJECTIONS = [401, 403, 421]; // of the token or the host

/** An IP address with a port: what is known about it, and the connections to it. */
class Address {
  state = "unknown";
  cause; // why it is not ready
  suspect = false;
  #verified = false;
  #closed = false;
  #authorization;
  #ordinary;
  #waiters;
  #probes;

  /** `target` is the URL or member that has resolved to `ip`. */
  constructor(target, ip, { token, secureContext }) {
    this.target = target;
    this.learned = target.learned;
    this.id = target.id;
    this.name = target.name;
    this.endpoint = endpointOf(ip, target.port);
    this.local = isLocal(ip);
    this.#authorization = token && `Bearer ${token}`;

    const origin = `${target.protocol}//${target.host}`; // for the Host header only
    const connect = connector(target, ip, secureContext);
    this.#ordinary = new Pool({ origin, connect, size: MAX_CONNECTIONS });
    this.#waiters = new Pool({ origin, connect, size: MAX_CONNECTIONS });
    this.#probes = new Pool({
      origin,
      connect: (options, callback) => limitHandshake(connect(options, callback)),
      size: 1,
      background: true,
      maxResponseSize: MAX_PROBE_BYTES,
    });
  }

  /** Whether the address may get calls, and so the token. */
  get usable() {
    return !this.learned || this.#verified;
  }

  get ready() {
    return this.usable && this.state === "ready";
  }

  /** The part of the ID that all nodes of a cluster share, if it is known. */
  get cluster() {
    return this.id?.match(/^(.*)-/)?.[1];
  }

  /** Orders addresses by health, the best first. */
  get rank() {
    return 2 * STATES.indexOf(this.state) + Number(this.suspect);
  }

  /** Whether a connection is free to wait for a lock. */
  get canWait() {
    return !this.#waiters.full;
  }

  health() {
    const { name = "", endpoint, state, learned, cause = "" } = this;
    return { name, address: endpoint, state, learned, cause: state === "ready" ? "" : cause };
  }

  toString() {
    return this.name ? `${this.name} (${this.endpoint})` : this.endpoint;
  }

  /** Makes one attempt. It throws if the address has failed, so that another address might succeed. */
  async send({ method, path, headers, body }, { timeout, deadline, waiting }) {
    const pool = waiting ? this.#waiters : this.#ordinary;
    headers = { ...headers, Authorization: this.#authorization, "Klatch-Member": this.target.id };
    const request = { method, path: this.target.path + path, headers, body };
    let response;
    try {
      response = await pool.send(request, { timeout, deadline, keep: (received) => !this.#isFailure(received) });
    } catch (error) {
      this.#fail({ distrust: !(error instanceof TimeoutError) });
      throw error;
    }
    if (!this.#isFailure(response)) return response;
    this.#fail({ distrust: REJECTIONS.includes(response.status) });
    throw new Error(problemOf(response).detail);
  }

  /** Updates the state, and verifies a learned address. */
  async probe() {
    try {
      const response = await this.#get("/readyz");
      const { status, body } = response;
      if (status !== 200 && status !== 503) throw new Error(problemOf(response).detail);
      if (this.learned && body?.id !== this.id) throw new Error("it does not respond as the listed node");
      if (!this.usable) await this.members();
      this.#verified = true;
      this.id = textOf(body?.id);
      this.name = textOf(body?.node);
      this.state = status === 200 ? "ready" : "not-ready";
      this.cause = textOf(body?.state) ?? `status ${status}`;
    } catch (error) {
      if (this.#closed) return; // that has ended the probe
      this.state = "unreachable";
      this.cause = error.message;
      this.#fail({ distrust: true });
      this.#waiters.abort(); // to them, a hung node looks like a lock that is still held
    }
    this.suspect = false;
  }

  /** Returns the members that this node lists. */
  async members() {
    const response = await this.#get("/v1/members", { Authorization: this.#authorization });
    if (response.status !== 200 || !Array.isArray(response.body?.members)) throw new Error(problemOf(response).detail);
    return response.body.members;
  }

  close() {
    this.#closed = true;
    for (const pool of [this.#ordinary, this.#waiters, this.#probes]) pool.close();
  }

  #get(path, headers) {
    const request = { method: "GET", path: this.target.path + path, headers };
    return this.#probes.send(request, { timeout: PROBE_MS, keep: ({ status }) => status === 200 });
  }

  #isFailure(response) {
    if (response.status < 300) return response.status !== 204 && !response.body;
    if (response.status < 500) return this.learned && REJECTIONS.includes(response.status);
    const { status, code, clusterWide } = problemOf(response);
    if (clusterWide || status === 501 || status === 507) return false;
    return !["overloaded", "session-corrupt", "store-partial"].includes(code);
  }

  #fail({ distrust }) {
    this.suspect = true;
    if (distrust) this.#verified = false;
    this.#ordinary.closeIdle();
    this.#waiters.closeIdle();
  }
}

/** Returns a connector to `ip` that verifies the target's `serverName`, where undici would take the Host header. */
function connector({ protocol, port, serverName }, ip, secureContext) {
  const checkServerIdentity = (_, certificate) => tls.checkServerIdentity(serverName, certificate);
  // Node.js does not check the name when it resumes a TLS session.
  const connect = buildConnector({ secureContext, checkServerIdentity, maxCachedSessions: 0, timeout: 0 });
  const servername = isIP(serverName) ? undefined : serverName.replace(/\.$/, ""); // SNI forbids a final dot
  return (_, callback) => connect({ protocol, hostname: ip, port, servername }, callback);
}

function limitHandshake(socket) {
  const stop = startTimer(PROBE_CONNECT_MS, () => socket.destroy(new Error("no connection in time")), { ref: false });
  return socket.once("connect", stop);
}

function endpointOf(ip, port) {
  return isIPv6(ip) ? `[${ip}]:${port}` : `${ip}:${port}`;
}

function isLocal(ip) {
  if (ip.startsWith("127.") || ip === "::1") return true;
  try {
    return Object.values(os.networkInterfaces()).some((list) => list.some(({ address }) => address === ip));
  } catch {
    return false; // some sandboxes hide the interfaces
  }
}

function textOf(value) {
  return typeof value === "string" && value ? value : undefined;
}

module.exports = { Address, endpointOf, textOf };
