"use strict";

const { isIPv6 } = require("node:net");
const os = require("node:os");
const { TimeoutError } = require("./attempt.js");
const { inBackground } = require("./context.js");
const { problemOf } = require("./errors.js");
const { Transport } = require("./transport.js");

const PROBE_MS = 3_000;

const STATES = ["ready", "unknown", "not-ready", "unreachable"]; // the best first
const REJECTIONS = [401, 403, 421]; // the node rejects the token or the Host header, or is not the expected node

/** The node has refused a probe because its WebSocket has too many requests in flight. It may well be ready. */
class NoRoomError extends Error {}

/** An IP address with a port: what is known about it, and the connections to it. */
class Address {
  state = "unknown";
  cause; // why the address is not ready
  suspect = false;
  /** @type {{ text: string, hash: string } | undefined} */
  score; // the latest rendezvous hash; see sortAddresses
  #verified = false;
  #closed = false;
  #reconnecting = false;
  #transport;

  /**
   * `target` is the configured URL or listed member whose host has resolved to `ip`. `onRefusal(address, cause)` is
   * called whenever the address refuses a WebSocket.
   */
  constructor(target, ip, settings, onRefusal) {
    this.target = target;
    this.learned = target.learned;
    this.id = target.id;
    this.name = target.name;
    this.endpoint = endpointOf(ip, target.port);
    this.local = isLocal(ip);
    this.#transport = new Transport(target, this.endpoint, settings, (cause) => onRefusal(this, cause));
  }

  /**
   * Whether the address may get calls, which carry the token. A learned address may lead to some other service, so it
   * must be verified first; see docs/contributing/clients.md#trusting-a-learned-address.
   */
  get usable() {
    return !this.learned || this.#verified;
  }

  get ready() {
    return this.usable && this.state === "ready";
  }

  /** Orders addresses by health, the best first. */
  get rank() {
    return 2 * STATES.indexOf(this.state) + Number(this.suspect);
  }

  /** Whether another attempt may wait for a lock. */
  get canWait() {
    return this.#transport.canWait;
  }

  health() {
    const { name = "", endpoint, state, learned, cause = "" } = this;
    return { name, address: endpoint, state, learned, cause: state === "ready" ? "" : cause };
  }

  toString() {
    return this.name ? `${this.name} (${this.endpoint})` : this.endpoint;
  }

  /**
   * Makes one attempt, and returns the response. It throws if there is no response, or if the response shows a fault of
   * this address, so that a retry at another address might succeed.
   */
  async send(request, options) {
    let response;
    try {
      response = await this.#transport.send(request, options);
    } catch (error) {
      this.suspect = true;
      if (!(error instanceof TimeoutError)) this.#distrust();
      throw error;
    }
    if (!this.#isFailure(response)) return response;
    if (REJECTIONS.includes(response.status)) this.#distrust();
    if (!this.learned) {
      this.#transport.closeIdle();
      // Behind a load balancer, a new connection may reach a better node. Reconnect only at the first failure since the
      // last probe, which has reset `suspect`.
      if (!this.suspect) this.#reconnect();
    }
    this.suspect = true;
    throw new Error(problemOf(response).detail);
  }

  /**
   * Sends `GET /readyz`, and updates `state` from the result. A learned address that is not verified yet also gets
   * `GET /v1/members`, to check that its node accepts the token. If the node reports that it is ready, the result is
   * the part of its ID that all nodes of its cluster share.
   */
  async probe() {
    let cluster;
    try {
      const { status, body } = await this.#readiness();
      if (this.#closed) return;
      if (status === 200 && !this.#transport.hasSocket) this.#transport.upgrade();
      if (!this.usable) await this.members();
      this.#verified = true;
      this.id = textOf(body?.id);
      this.name = textOf(body?.node);
      this.state = status === 200 ? "ready" : "not-ready";
      this.cause = textOf(body?.state) ?? `status ${status}`;
      if (status === 200) cluster = this.id?.match(/^(.*)-/)?.[1];
      if (status !== 200 && !this.learned) {
        this.#transport.closeIdle();
        this.#reconnect();
      }
    } catch (error) {
      if (this.#closed) return; // closing the address has canceled the probe
      if (error instanceof NoRoomError) return;
      this.state = "unreachable";
      this.cause = error.message;
      this.#distrust();
      // Attempts that wait for a lock cannot tell a hung node from a lock that is still held. End them, so they retry.
      this.#transport.cancelWaiters(error);
      this.#reconnect();
    }
    this.suspect = false;
    return cluster;
  }

  /** Returns the members that this node lists. */
  async members() {
    const response = await this.#get("/v1/members");
    if (response.status !== 200 || !Array.isArray(response.body?.members)) throw new Error(problemOf(response).detail);
    return response.body.members;
  }

  close() {
    this.#closed = true;
    this.#transport.close();
  }

  /**
   * Probes on a new connection, which a load balancer may pass to another node. That connection replaces the current
   * WebSocket if the new connection's node is ready, or if the WebSocket's node is unreachable. In all other cases, the
   * WebSocket stays, because a node that is slow or not ready can still serve some calls.
   */
  async #reconnect() {
    if (this.#reconnecting || !this.#transport.hasSocket) return;
    this.#reconnecting = true;
    const wasSilent = this.#transport.silent;
    try {
      const { status } = await inBackground(() => this.#readiness({ bypassSocket: true }));
      const resumed = wasSilent && !this.#transport.silent;
      if (!resumed && (status === 200 || this.state === "unreachable")) this.#transport.upgrade();
      else this.#transport.closeIdle();
    } catch {
      this.#transport.closeIdle(); // the next probe reports the cause, and tries again
    }
    this.#reconnecting = false;
  }

  /** Returns the response to GET /readyz. It throws unless that comes from the expected node. */
  async #readiness(options) {
    const response = await this.#get("/readyz", { anonymous: true, ...options });
    if (this.#transport.hasSocket && problemOf(response).code === "overloaded") throw new NoRoomError();
    if (response.status !== 200 && response.status !== 503) throw new Error(problemOf(response).detail);
    if (this.learned && response.body?.id !== this.id) throw new Error("it does not respond as the listed node");
    return response;
  }

  #get(path, options) {
    return this.#transport.send({ method: "GET", path }, { timeout: PROBE_MS, background: true, ...options });
  }

  #isFailure(response) {
    if (response.status < 300) return response.status !== 204 && !response.body;
    if (response.status < 500) return this.learned && REJECTIONS.includes(response.status);
    const { status, code, clusterWide } = problemOf(response);
    if (clusterWide || status === 501 || status === 507) return false;
    return !["overloaded", "session-corrupt", "store-partial"].includes(code);
  }

  /**
   * Called when another process may have taken over the address. If the address is a learned one, it gets no calls
   * until it has been verified again.
   */
  #distrust() {
    this.#verified = false;
    this.#transport.closeIdle();
  }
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
