"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const { LRUCache } = require("lru-cache");
const { checkOption } = require("../client/errors.js");
const { Entry, open, sizeOf } = require("./entry.js");
const { Flight } = require("./flight.js");
const { encode } = require("./json.js");
const { Lookups } = require("./lookups.js");
const { Misses } = require("./misses.js");
const { unlessOverdue } = require("./overdue.js");
const { Scopes, textOf } = require("./scopes.js");
const { textOfHit, toItem } = require("./values.js");

const MAX_TTL_MS = 100 * 365 * 86_400_000; // stands for a value that does not expire
const LOAD_TTL_MS = 600_000;
const POLL_MS = 100; // the least time between two gets that find all of their keys pending
const PEER_WAIT_MS = 4_000; // the longest that a node waits for an unreachable peer

/** One named cache. index.d.ts documents its options and methods. */
class Cache {
  #name;
  #ttlMs; // undefined unless the application has set one
  #ignoresErrors;
  #tags;
  #scopes;
  #entries; // by the text of the key
  #flights = new Map(); // the latest Flight of each key that has one
  #lookups;
  #counter;
  #requests;
  #checks;
  #owners;
  #invalidations;
  #writes;
  #logger;
  #hasWarned = false; // of a value that is too large to set

  constructor(application, name, parts, { ttl, tags = () => [], maxBytes = 64 << 20, ...unknown } = {}) {
    checkOption(Object.keys(unknown).length === 0, `unknown option ${Object.keys(unknown)}`);
    checkOption(typeof tags === "function", "tags must be a function that returns an array");
    checkOption(Number.isSafeInteger(maxBytes) && maxBytes > 0, "maxBytes must be a positive integer");
    this.#name = name;
    this.#ttlMs = ttl === undefined ? undefined : toMilliseconds(ttl);
    this.#ignoresErrors = parts.ignoreErrors;
    this.#tags = tags;
    this.#scopes = new Scopes(application, name);
    this.#entries = new LRUCache({ maxSize: maxBytes, sizeCalculation: sizeOf });
    this.#counter = parts.checks.hits.counterOf(name);
    this.#requests = parts.requests;
    this.#checks = parts.checks;
    this.#owners = parts.owners;
    this.#invalidations = parts.invalidations;
    this.#writes = parts.writes;
    this.#logger = parts.logger;
    this.#lookups = new Lookups(name, this.#scopes, parts, (...hit) => this.#keepHit(...hit));
  }

  async get(key, load) {
    const id = textOf("key", key);
    checkOption(load === undefined || typeof load === "function", "get needs a function that loads the value");
    const request = this.#requests.current();
    const rides = this.#checks.canRide(request) && this.#needsGet(id);
    const check = rides ? this.#checks.ride(request) : this.#checks.of(request);
    const { firstCheck } = request;
    if (!rides && !(check.ended && firstCheck.ended)) await Promise.all([check.done, firstCheck.done]);
    const hit = this.#hit(id, check);
    if (hit) return open(hit, request);
    if (!load) return this.#lookups.find(id, request, check);
    const loadMany = async () => new Map([[key, await load(key)]]);
    const entries = await this.#read(new Map([[id, key]]), request, check, firstCheck, loadMany);
    return open(entries.get(id), request);
  }

  async getMany(keys, load) {
    checkOption(Array.isArray(keys), "getMany needs an array of keys");
    checkOption(typeof load === "function", "getMany needs a function that loads the values");
    const pairs = keys.map((key) => [textOf("key", key), key]);
    const request = this.#requests.current();
    const rides = pairs.length > 0 && this.#checks.canRide(request) && pairs.every(([id]) => this.#needsGet(id));
    const check = rides ? this.#checks.ride(request) : this.#checks.of(request);
    const { firstCheck } = request;
    if (!rides && !(check.ended && firstCheck.ended)) await Promise.all([check.done, firstCheck.done]);
    const entries = await this.#read(new Map(pairs), request, check, firstCheck, load);
    return new Map(pairs.map(([id, key]) => [key, open(entries.get(id), request)]));
  }

  async set(key, value, options = {}) {
    checkOption(options && typeof options === "object", "the options must be an object, such as { ttl: 60 }");
    const { ttl, ...unknown } = options;
    checkOption(Object.keys(unknown).length === 0, `unknown option ${Object.keys(unknown)}`);
    const id = textOf("key", key);
    const ttlMs = ttl === undefined ? (this.#ttlMs ?? MAX_TTL_MS) : toMilliseconds(ttl);
    const scopes = [this.#scopes.all, this.#scopes.ofKey(id), ...this.#tagsOf(value, key)];
    const item = toItem({ key: scopes[1], text: encode(value), tags: scopes.slice(2), ttlMs });
    const request = this.#requests.current();
    const miss = request.misses?.take(scopes, request.firstCheck);
    if (!miss) request.removeRead([scopes[1]]);
    if (!item) {
      this.#warnOfSize();
      await this.delete(key);
      throw new RangeError(this.#tooLarge());
    }
    if (!miss) await this.#write(id, { op: "set" }, item);
    else if (!this.#ignoresErrors) await this.#setAfterMiss(id, item, miss, request);
    else await this.#setQuietly(id, item, miss, request);
  }

  async delete(key) {
    const id = textOf("key", key);
    const scope = this.#scopes.ofKey(id);
    const request = this.#requests.current();
    try {
      return (await this.#write(id, { op: "delete" }, { key: scope })) === "deleted";
    } finally {
      this.#noteChange(request, [scope]);
    }
  }

  async invalidate(...keys) {
    const scopes = keys.flat().map((key) => this.#scopes.ofKey(key));
    await this.#invalidate(scopes, this.#writes.inFlight(scopes));
  }

  async invalidateTag(...tags) {
    await this.#invalidate(this.#scopes.ofTags(tags.flat()), this.#writes.allInFlight());
  }

  async invalidateAll() {
    await this.#invalidate([this.#scopes.all], this.#writes.allInFlight());
  }

  /** `writes` are the earlier ones that nobody may have awaited. One that ran later would bring its value back. */
  async #invalidate(scopes, writes) {
    const request = this.#requests.current();
    try {
      if (writes.length > 0) await Promise.allSettled(writes);
      await this.#invalidations.invalidate(scopes, this.#scopes.all);
    } finally {
      this.#noteChange(request, scopes);
    }
  }

  /** Records that a request has itself deleted or invalidated scopes. */
  #noteChange(request, scopes) {
    request.check = undefined;
    request.removeRead(scopes);
    if (request.firstCheck) (request.misses ??= new Misses()).noteChange(scopes, () => this.#checks.of(request));
  }

  /** Returns the status of a write. One that fails is retried as an invalidation, so that the old value goes. */
  async #write(id, header, item, purges) {
    const repeats = header.op === "delete" ? { repeats: "delete", ...this.#checks.position() } : { repeats: "set" };
    this.#entries.delete(id);
    try {
      return await this.#writes.write({ cache: this.#name, ...header }, { item, purges });
    } catch (error) {
      this.#invalidations.retryLater([item.key], this.#scopes.all, repeats);
      throw error;
    } finally {
      this.#entries.delete(id); // a get may have been in flight
    }
  }

  async #setAfterMiss(id, item, { since, item: { epoch, purges } }, request) {
    if (!since.ended) await since.done;
    const header = { op: "put", afterMiss: true };
    if (since.purges && since.purges === (purges ?? since.purges)) header.since = since.epoch;
    if (purges && (header.since === undefined || (epoch > header.since && request.knowsReads))) {
      item.missed = epoch;
      if (header.since !== undefined) header.read = [...request.read];
    }
    const status = await this.#write(id, header, item, purges ?? since.purges);
    if (status === "dropped")
      request.addRead([item.key]); // an old load, whose parts the next one may use again
    else request.removeRead([item.key]);
  }

  /**
   * Ends a read that neither fails nor waits in an outage. But a node that still replies to checks is only waiting for a
   * peer that hangs, and other servers have the old value until it is done.
   */
  async #setQuietly(id, item, miss, request) {
    const invalidate = () => this.#invalidations.retryLater([item.key], this.#scopes.all);
    const set = async () => {
      if (miss.item.failed && !(await this.#checks.probe())) invalidate();
      else await this.#setAfterMiss(id, item, miss, request).catch(invalidate);
      return true;
    };
    const ended = set();
    if (!(await unlessOverdue(ended)) && (await this.#checks.probe())) await unlessOverdue(ended, PEER_WAIT_MS);
  }

  #tooLarge() {
    return `klatch: a value of over 8 MiB, or with over 256 tags, cannot be set in the cache ${this.#name}`;
  }

  /** Logs even if `set` throws, because Keyv swallows the error. */
  #warnOfSize() {
    if (!this.#hasWarned) this.#logger?.warn(this.#tooLarge());
    this.#hasWarned = true;
  }

  /** Reports whether a read of a key will send a get at once, whatever its check says. */
  #needsGet(id) {
    if (this.#entries.has(id) || this.#flights.has(id)) return false;
    return this.#writes.isIdle || this.#writes.inFlight([this.#scopes.ofKey(id)]).length === 0;
  }

  /** Returns the entry for an owner's item if that is a hit, and keeps it if it may. */
  #keepHit(id, item, keyScopes) {
    const entry = this.#entryOf(item, keyScopes);
    if (entry && this.#isValid(entry)) this.#entries.set(id, entry);
    return entry;
  }

  /** Returns the entry of a key, if a request with this check may use it. */
  #hit(id, check) {
    const entry = check.purges && this.#entries.get(id);
    if (!entry) return undefined;
    if (!this.#isValid(entry) || performance.now() >= entry.expires) {
      this.#entries.delete(id);
      return undefined;
    }
    this.#counter.hits++;
    return entry;
  }

  /**
   * Returns the entry that the request has loaded itself, if it could not be kept and the request has not checked
   * since.
   */
  #unkept(id, request, check) {
    const entry = request.check === check ? request.unkept?.get(this.#scopes.ofKey(id)) : undefined;
    return performance.now() < entry?.expires && this.#isValid(entry) ? entry : undefined;
  }

  /** Reports whether an entry has survived all invalidations that this process knows of. */
  #isValid(entry) {
    return Boolean(this.#checks.purges?.advance(entry)) && !this.#invalidations.haveFailed(entry.scopes);
  }

  /** Reports whether the result of a load could still be valid, given the first check of its request. */
  #mayBeValid(scopes, firstCheck) {
    return this.#isValid({ scopes, purges: firstCheck.purges, epoch: firstCheck.epoch });
  }

  /**
   * Returns a Map with an entry for each key. `keys` is a Map from their texts. `check` and `firstCheck` are those that
   * the request had when the read began.
   */
  async #read(keys, request, check, firstCheck, load) {
    const entries = new Map();
    const { moment } = this.#checks;
    const unshared = new Set(); // the keys for which another request has got a private hit
    for (let firstRound = true; entries.size < keys.size; firstRound = false) {
      const own = [];
      const joined = [];
      const nested = []; // the keys whose own load is reading them, and must not wait for itself
      for (const [id, key] of keys) {
        const entry = entries.get(id) ?? this.#hit(id, check) ?? this.#unkept(id, request, check);
        const flight = unshared.has(id) ? undefined : this.#flights.get(id);
        if (entry) entries.set(id, entry);
        else if (flight?.isLoadingCaller) nested.push(Flight.nestedIn(flight));
        else if (flight && this.#isWorthJoining(flight, check, moment, firstCheck, firstRound)) joined.push(flight);
        else own.push(this.#begin(key, id, firstCheck));
      }
      const steps = joined.map((flight) => flight.wait(firstCheck));
      if (own.length > 0) steps.push(this.#fly(own, check, firstCheck, load));
      if (nested.length > 0) steps.push(this.#run(nested, firstCheck, load));
      if (steps.length > 0) await Promise.all(steps);
      const ownKeys = own.map(({ scopes }) => scopes[1]);
      if (request.work) for (const fill of this.#owners.fillsOf(ownKeys)) request.noteFill(fill);
      else await this.#owners.filling(ownKeys); // a script may exit next

      for (const flight of own.concat(nested)) {
        if (flight.failed) throw flight.error;
        entries.set(flight.id, flight.entry);
        if (check.purges && request.check === check && !flight.private && !this.#isValid(flight.entry)) {
          // An invalidation that has overtaken the load outdates this copy too, since a later request may be reading in
          // this one's context.
          const copy = { ...flight.entry, purges: check.purges, epoch: check.epoch };
          (request.unkept ??= new Map()).set(flight.scopes[1], copy);
        }
      }
      for (const flight of joined) {
        const satisfies = flight.satisfies(check, firstCheck, moment);
        if (satisfies && flight.failed) throw flight.error;
        if (flight.fetched && flight.private) {
          unshared.add(flight.id);
        } else if (flight.entry && (satisfies || (check.purges && this.#isValid(flight.entry)))) {
          entries.set(flight.id, flight.entry);
          this.#counter.hits++;
        }
      }
    }
    return entries;
  }

  /** Decides whether a request waits for another one's flight, instead of starting its own. */
  #isWorthJoining(flight, check, moment, firstCheck, firstRound) {
    if (flight.overdue) return false;
    if (flight.satisfies(check, firstCheck, moment)) return true;
    // The flight is older than the request, so an invalidation may make its result useless. A request that has already
    // waited in vain does not risk that again.
    if (!firstRound) return false;
    if (!flight.firstCheck.ended) return true;
    // If the key is known to be invalidated, a new flight is better, unless its result could not be kept either. That
    // is so in an outage, in which waiting lets the requests share the next load.
    return this.#mayBeValid(flight.scopes, flight.firstCheck) || !this.#mayBeValid(flight.scopes, firstCheck);
  }

  #begin(key, id, firstCheck) {
    const scopes = [this.#scopes.all, this.#scopes.ofKey(id)];
    const flight = new Flight(key, id, scopes, firstCheck, this.#checks.moment, this.#flights.get(id));
    this.#flights.set(id, flight);
    return flight;
  }

  /** Ends each of the flights, with the owner's value or with a load. It does not throw. */
  async #fly(flights, check, firstCheck, load) {
    const loads = [];
    // The first get does not wait. It can then share a call, and no process waits while others wait for its loads.
    for (let wait = false; flights.length > 0; wait = true) {
      const began = performance.now();
      const { pending, missing } = await this.#fetch(flights, check, firstCheck, wait);
      loads.push(this.#load(missing, firstCheck, load));
      const pause = began + POLL_MS - performance.now();
      if (wait && pending.length === flights.length && pause > 0) await sleep(pause);
      flights = pending;
    }
    await Promise.all(loads);
  }

  /** Asks the owners once. Returns the flights that another process is loading, and those that this one must load. */
  async #fetch(flights, check, firstCheck, wait) {
    const keys = flights.map(({ scopes }) => scopes[1]);
    const items = await this.#owners.get(this.#name, keys, check, firstCheck, wait);
    const pending = [];
    const missing = [];
    flights.forEach((flight, i) => {
      const entry = this.#entryOf(items[i], flight.scopes);
      flight.fetched = Boolean(entry);
      flight.undecodable = !entry && items[i].status === "hit";
      flight.private = Boolean(items[i].private);
      if (entry) this.#succeed(flight, entry);
      else if (items[i].status === "pending") pending.push(flight);
      else missing.push(flight);
    });
    return { pending, missing };
  }

  /**
   * Returns the entry for an owner's hit, or undefined if there is none to use. The read that has sent the get may use
   * the entry even if it is outdated on arrival, since it was the key's value during that read.
   */
  #entryOf(item, keyScopes) {
    const text = item.status === "hit" ? textOfHit(item) : undefined;
    if (text === undefined) return undefined;
    const { tags = [], purges, epoch = 0, ttlMs } = item;
    const scopes = [...keyScopes, ...tags];
    if (this.#invalidations.haveFailed(scopes)) return undefined;
    return new Entry(text, scopes, item.private ? undefined : purges, epoch, Math.min(ttlMs, this.#ttlMs ?? ttlMs));
  }

  /** Runs the load function, and ends the flights. */
  async #run(flights, firstCheck, load) {
    try {
      const entries = this.#encode(flights, await Flight.load(flights, load), firstCheck);
      flights.forEach((flight, i) => this.#succeed(flight, entries[i]));
    } catch (error) {
      for (const flight of flights) this.#fail(flight, error);
    }
  }

  /** Like #run, but also reports the results to the owners. */
  async #load(flights, firstCheck, load) {
    if (flights.length === 0) return;
    await this.#run(flights, firstCheck, load);
    // An owner may write a private key without a purge, so it could not tell that a write has overtaken the load.
    const shared = flights.filter((flight) => !flight.private);
    if (shared.length === 0 || firstCheck.purges !== this.#checks.purges) return;
    const ttlMs = this.#ttlMs ?? LOAD_TTL_MS;
    const results = shared.map(({ id, scopes, entry, undecodable }) => {
      const onConflict = undecodable ? undefined : () => this.#entries.peek(id) === entry && this.#entries.delete(id);
      return { key: scopes[1], text: entry?.text, tags: entry?.scopes.slice(2), ttlMs, onConflict };
    });
    await this.#owners.fill(this.#name, firstCheck, results);
  }

  /** Returns the entry of each flight, given the result of the load function. */
  #encode(flights, loaded, firstCheck) {
    checkOption(loaded instanceof Map, "the load function of getMany must return a Map from keys to values");
    const values = new Map([...loaded].map(([key, value]) => [textOf("key", key), value]));
    return flights.map(({ key, id, scopes, private: isPrivate }) => {
      const all = [...scopes, ...this.#tagsOf(values.get(id), key)];
      const purges = isPrivate ? undefined : firstCheck.purges;
      return new Entry(encode(values.get(id)), all, purges, firstCheck.epoch, this.#ttlMs ?? LOAD_TTL_MS);
    });
  }

  /** Returns the scopes of a value's tags. */
  #tagsOf(value, key) {
    const tags = this.#tags(value, key) ?? [];
    checkOption(Array.isArray(tags), "tags must be a function that returns an array");
    return this.#scopes.ofTags(tags);
  }

  #succeed(flight, entry) {
    flight.entry = entry;
    this.#end(flight);
    if (!this.#isValid(entry)) return;
    this.#entries.set(flight.id, entry);
    this.#flights.get(flight.id)?.wake(); // the requests that have given up on this flight can use its value after all
  }

  #fail(flight, error) {
    flight.failed = true;
    flight.error = error;
    this.#end(flight);
  }

  #end(flight) {
    if (this.#flights.get(flight.id) === flight) this.#flights.delete(flight.id);
    flight.wake();
  }
}

function toMilliseconds(ttl) {
  checkOption(typeof ttl === "number" && ttl > 0, "ttl must be a positive number of seconds");
  return Math.min(Math.ceil(1000 * ttl), MAX_TTL_MS);
}

module.exports = { Cache };
