"use strict";

const { hash } = require("node:crypto");
const dns = require("node:dns/promises");
const { isIP } = require("node:net");
const { Address, endpointOf, textOf } = require("./address.js");
const { inBackground } = require("./context.js");
const { ClusterIdentity } = require("./identity.js");

const ROUND_MS = 2_000;
// If no probe has had a result for this long, the process has probably been suspended. The cluster may have recovered
// meanwhile, so the failed probes from before no longer make calls fail fast.
const STALE_MS = 10_000;

/**
 * The addresses of a cluster's nodes. Every two seconds, a round in the background resolves host names, probes each
 * address, and asks a node for the list of members; see docs/contributing/clients.md#addresses.
 *
 * A target is a host to resolve, with a port. It comes from a URL in the option `nodes`, or from the list of members.
 */
class Cluster {
  addresses = [];
  identity;
  #settings;
  #configured; // the targets from the option `nodes`
  #learned = []; // the targets from the list of members
  #inFlight = new Set(); // the targets and addresses whose lookup or probe is running
  #checked = new WeakSet(); // the targets and addresses whose first lookup or probe has ended
  #discoveryDue = false;
  #announced = false;
  #waiters = new Set(); // the functions to call once the cluster is `identified`
  #refusalLogged = false;
  #downSince = Infinity;
  #lastResult = -Infinity;
  #timer;
  #closed = false;

  constructor(settings) {
    this.#settings = settings;
    this.identity = new ClusterIdentity(settings.logger);
    this.#configured = settings.urls.map(targetOfUrl);
    inBackground(() => {
      this.#updateAddresses();
      this.refresh();
      this.#schedule();
    });
  }

  get available() {
    return this.addresses.some((address) => address.ready);
  }

  /** Whether no address has been ready for as long as the option `timeout`. Calls then fail fast. */
  get down() {
    const now = performance.now();
    return now - this.#downSince >= this.#settings.timeout && now - this.#lastResult < STALE_MS;
  }

  /** Whether each configured address has been probed, and probed again if the nodes have named a second cluster. */
  get identified() {
    const configured = this.addresses.filter((address) => !address.learned);
    const checked = [...this.#configured, ...configured].every((subject) => this.#checked.has(subject));
    return checked && this.#doubtful().length === 0;
  }

  /** Waits until the cluster is `identified`, but for at most `ms`. */
  async untilIdentified(ms) {
    const { promise: woken, resolve: wake } = Promise.withResolvers();
    const timer = setTimeout(wake, ms);
    this.#waiters.add(wake);
    await woken;
    this.#waiters.delete(wake);
    clearTimeout(timer);
  }

  /**
   * Returns the addresses that a call may try, the best first. Unreachable ones are included only if all are
   * unreachable.
   */
  candidates(key) {
    const usable = this.addresses.filter((address) => address.usable);
    const reachable = usable.filter((address) => address.state !== "unreachable");
    return sortAddresses(reachable.length > 0 ? reachable : usable, key);
  }

  /**
   * Records that a call has succeeded. A node is back, even if no probe has seen it yet, so calls stop failing fast.
   */
  callSucceeded() {
    this.#downSince = Math.max(this.#downSince, performance.now());
  }

  /** Describes each URL that has no ready address. */
  problems() {
    return this.#configured.flatMap((target) => {
      const own = this.addresses.filter((address) => address.target === target);
      if (own.some((address) => address.ready)) return [];
      return `${target.key}: ${own[0]?.cause ?? target.cause ?? "no result yet"}`;
    });
  }

  /** Starts a round of lookups and probes. */
  refresh() {
    this.#discoveryDue = this.#settings.discovery;
    // Do not wait for a probe's result to notice an outage: if a DNS lookup hangs, there is no address to probe.
    this.#trackOutage(performance.now());
    for (const target of [...this.#configured, ...this.#learned]) this.#start(target, this.#resolve);
    for (const address of this.addresses) this.#start(address, this.#probe);
  }

  /** Whether a lookup or probe is in flight. */
  get busy() {
    return this.#inFlight.size > 0;
  }

  close() {
    this.#closed = true;
    clearTimeout(this.#timer);
    for (const address of this.addresses) address.close();
  }

  // Schedules the next round of lookups and probes, at a multiple of ROUND_MS, so that all clients in a process probe
  // at the same time. A lookup or a TCP handshake in flight keeps the process alive. If the clients probed at different
  // times, one of them might always be busy, and the process could never exit.
  #schedule() {
    const now = performance.now();
    const next = (Math.round(now / ROUND_MS) + 1) * ROUND_MS;
    this.#timer = setTimeout(() => {
      this.refresh();
      this.#schedule();
    }, next - now).unref();
  }

  async #start(subject, step) {
    if (this.#closed || this.#inFlight.has(subject)) return;
    this.#inFlight.add(subject);
    // inBackground keeps OpenTelemetry from tracing the lookup or probe. The call in the constructor is not enough for
    // that, because the application may have set up OpenTelemetry after it created this client.
    await inBackground(() => step.call(this, subject));
    this.#inFlight.delete(subject);
    this.#checked.add(subject);
    this.#announce();
    this.#settleDoubts();
  }

  #doubtful() {
    return this.addresses.filter((address) => address.ready && !address.learned && this.identity.isInDoubt(address));
  }

  #settleDoubts() {
    for (const address of this.#doubtful()) this.#start(address, this.#probe);
    if (this.#waiters.size > 0 && this.identified) for (const wake of this.#waiters) wake();
  }

  async #resolve(target) {
    if (isIP(target.hostname)) return;
    try {
      const results = await dns.lookup(target.hostname, { all: true });
      target.ips = new Set(results.map(({ address }) => address));
    } catch (error) {
      target.cause = error.message;
    }
    this.#updateAddresses();
  }

  async #probe(address) {
    const began = performance.now();
    const wasReady = address.state === "ready";
    const endProbe = address.learned ? undefined : this.identity.beginProbe(address);
    const cluster = await address.probe();
    if (this.#closed || !this.addresses.includes(address)) return;
    this.#trackOutage(began);
    if (this.#announced && address.ready !== wasReady) this.#logChange(address);
    endProbe?.(cluster);
    // Each round asks one node for the members. Among the healthiest addresses, it takes the first whose probe has
    // ended, so that a slow node does not delay discovery.
    if (this.#discoveryDue && this.#isBestSource(address)) await this.#discover(address);
  }

  #isBestSource(address) {
    const isBetter = (other) => other.usable && (other.rank - address.rank || other.learned - address.learned) < 0;
    return address.state !== "unreachable" && !this.addresses.some(isBetter);
  }

  async #discover(source) {
    this.#discoveryDue = false;
    try {
      const listed = (await source.members()).flatMap((member) => targetOfMember(member, source.target) ?? []);
      this.#learned = listed.map((target) => this.#learned.find(({ key }) => key === target.key) ?? target);
    } catch {
      // Keep the previous list of members, and let the next probed address ask for a new one. The error is not logged:
      // if the node has rejected the token, the application's next call reports that.
      this.#discoveryDue = true;
      return;
    }
    this.#updateAddresses();
    for (const target of this.#learned) if (!this.#checked.has(target)) this.#start(target, this.#resolve);
  }

  #updateAddresses() {
    if (this.#closed) return;
    const previous = this.addresses;
    this.addresses = [];
    for (const target of [...this.#configured, ...this.#learned]) {
      for (const ip of target.ips) {
        const endpoint = endpointOf(ip, target.port);
        if (target.learned && this.addresses.some((other) => !other.learned && other.endpoint === endpoint)) continue;
        const known = previous.find((address) => address.target === target && address.endpoint === endpoint);
        this.addresses.push(known ?? new Address(target, ip, this.#settings, this.#logRefusal.bind(this)));
      }
    }
    for (const address of previous) if (!this.addresses.includes(address)) address.close();
    for (const address of this.addresses) if (!previous.includes(address)) this.#start(address, this.#probe);
  }

  #trackOutage(began) {
    const now = performance.now();
    if (this.available) this.#downSince = Infinity;
    else if (now - Math.min(began, this.#lastResult) >= STALE_MS) this.#downSince = now;
    else if (this.#downSince === Infinity) this.#downSince = began;
    this.#lastResult = now;
  }

  /** Logs the ready nodes once, when every configured URL and every address has had its first lookup or probe. */
  #announce() {
    if (this.#announced || this.#closed) return;
    if (![...this.#configured, ...this.addresses].every((subject) => this.#checked.has(subject))) return;
    this.#announced = true;
    const ready = this.addresses.filter((address) => address.ready).join(", ");
    const problems = this.problems();
    const line = [`klatch: ready nodes: ${ready || "none"}`, ...problems].join("; ");
    this.#settings.logger[problems.length > 0 ? "warn" : "info"](line);
  }

  #logChange(address) {
    const { logger } = this.#settings;
    if (address.ready) logger.info(`klatch: node ${address} is ready`);
    else logger.warn(`klatch: node ${address} is ${address.state.replace("-", " ")}: ${address.cause}`);
  }

  #logRefusal(address, cause) {
    if (this.#refusalLogged) return;
    this.#refusalLogged = true;
    this.#settings.logger.warn(
      `klatch: ${address} has refused a WebSocket (${cause}), so calls use HTTP requests, which cost more CPU. ` +
        "If it is a proxy, let it pass upgrades to /v1/socket.",
    );
  }
}

/** Returns the target for a URL. `host` is for the Host header, and `serverName` for checking the certificate. */
function targetOfUrl(url) {
  const hostname = url.hostname.replace(/^\[|\]$/g, "");
  const path = url.pathname.replace(/\/+$/, "");
  return {
    key: url.origin + path,
    learned: false,
    protocol: url.protocol,
    hostname,
    port: Number(url.port || (url.protocol === "https:" ? 443 : 80)),
    host: url.host,
    path,
    serverName: hostname,
    ips: new Set(isIP(hostname) ? [hostname] : []),
  };
}

/**
 * Returns the target for a member that the target `source` has listed. For a malformed member it returns undefined, so
 * that one node's wrong setting does not hide the other nodes.
 */
function targetOfMember({ name, id, address, serverName, host }, source) {
  const url = `${source.protocol}//${address}`;
  if (!textOf(id) || !textOf(address) || !URL.canParse(url)) return;
  const target = targetOfUrl(new URL(url));
  host = textOf(host) ?? source.host;
  serverName = textOf(serverName) ?? target.hostname;
  const key = `${id} ${address} ${serverName}`;
  return { ...target, key, learned: true, name: textOf(name), id, host, path: "", serverName };
}

/**
 * Sorts addresses, the best first: by health, then those on this host, then by the rendezvous hash of `key`, and then
 * learned before configured ones. docs/contributing/clients.md#choosing-an-address has the reasons.
 */
function sortAddresses(addresses, key) {
  if (addresses.length < 2) return addresses;
  for (const address of addresses) {
    const text = (address.id ?? address.endpoint) + key;
    // All calls of an application's caches have one key.
    if (address.score?.text !== text) address.score = { text, hash: hash("sha256", text) };
  }
  const byScore = (a, b) => (a.score.hash < b.score.hash) - (a.score.hash > b.score.hash);
  return addresses.sort((a, b) => a.rank - b.rank || b.local - a.local || byScore(a, b) || b.learned - a.learned);
}

module.exports = { Cluster, sortAddresses };
