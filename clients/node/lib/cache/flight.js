"use strict";

const { AsyncLocalStorage } = require("node:async_hooks");

// A slow load looks like a hung one. So after FIRST_TERM_MS, a waiting request starts another flight. Each further
// term is twice as long, up to MAX_TERM_MS. The owners do the same with their leases.
const FIRST_TERM_MS = 3_000;
const MAX_TERM_MS = 60_000;

const loads = new AsyncLocalStorage(); // the IDs of the calls of load functions in which the running code is

/**
 * One request's attempt to get a key's value, from its owner or from the load function. Other requests can wait for it.
 */
class Flight {
  key; // as the application has passed it
  id; // the text of the key
  scopes; // of the cache and of the key
  firstCheck; // of the request that has started the flight
  moment; // at which it has begun; see Checks.moment

  entry; // set when the flight has succeeded
  fetched = false; // the entry is the owner's, and not the result of a load
  undecodable = false; // the owner has a value that this process cannot use
  private = false; // the owner has said that no process may keep the key's value, or the get has failed
  failed = false;
  error;
  overdue = false;

  #term;
  #began = performance.now();
  #timer;
  #waiters = [];
  #loadId; // set when the load function is called

  /** `previous` is the key's flight that this one replaces, if any. */
  constructor(key, id, scopes, firstCheck, moment, previous) {
    this.key = key;
    this.id = id;
    this.scopes = scopes;
    this.firstCheck = firstCheck;
    this.moment = moment;
    this.#term = previous?.overdue ? Math.min(2 * previous.#term, MAX_TERM_MS) : FIRST_TERM_MS;
  }

  /** Returns a flight for a read from within the load of `outer`. Its result is only for that read. */
  static nestedIn(outer) {
    const flight = new Flight(outer.key, outer.id, outer.scopes, outer.firstCheck, outer.moment);
    flight.private = true;
    return flight;
  }

  /** Calls a load function with the keys of the flights. */
  static load(flights, load) {
    const id = Symbol("load");
    for (const flight of flights) flight.#loadId = id;
    const keys = flights.map(({ key }) => key);
    return loads.run([...(loads.getStore() ?? []), id], load, keys);
  }

  /** Whether the running code belongs to this flight's load function. */
  get isLoadingCaller() {
    return loads.getStore()?.includes(this.#loadId);
  }

  /**
   * Reports whether the result will be new enough for a read with these checks, whatever is invalidated meanwhile. That
   * is so if the flight uses no data from before that read's request began. `moment` is when the read began.
   */
  satisfies(check, firstCheck, moment) {
    const { serial, purges, epoch } = this.firstCheck;
    // A check that was sent earlier may have reached its node later. What the read's request builds gets that epoch.
    const reaches = (other) => !other.purges || (purges === other.purges && epoch >= other.epoch);
    return serial >= check.serial && this.moment >= moment && reaches(check) && reaches(firstCheck);
  }

  /** Resolves at the next `wake`, or when the flight becomes overdue. `firstCheck` is that of the waiting request. */
  wait(firstCheck) {
    this.#timer ??= setTimeout(() => this.#expire(), Math.max(this.#began + this.#term - performance.now(), 0));
    return new Promise((resume) => this.#waiters.push({ serial: firstCheck.serial, resume }));
  }

  /**
   * Resumes the waiting requests, the newest first. If they need another flight, the newest thus starts it, and that
   * flight satisfies all the others.
   */
  wake() {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const { resume } of this.#waiters.splice(0).sort((a, b) => b.serial - a.serial)) resume();
  }

  #expire() {
    this.overdue = true;
    this.wake();
  }
}

module.exports = { Flight };
