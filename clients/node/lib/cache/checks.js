"use strict";

const { setImmediate: nextTurn } = require("node:timers/promises");
const { inBackground } = require("../client/context.js");
const { grants } = require("../client/grants.js");
const { unlessOverdue, whenOverdue } = require("./overdue.js");
const { Purges } = require("./purges.js");

// A request may rely on a check for ten times its duration, within these bounds. So a request that polls sees a change
// soon, and spends at most a tenth of its time on checks.
const COVER_FACTOR = 10;
const MIN_COVER_MS = 100;
const MAX_COVER_MS = 3_000;

const ADMISSION_MS = 100; // how long the middleware may hold a request, which perhaps needs no cache
const REPORT_MS = 1_000; // how often a check also reports the local hits, for the console and the metrics
const MAX_REPORTED = 100;
const RECOVERY_MS = 10_000; // how long no check must have failed before the log says that the caches work again

/** One call that asks a node what has been invalidated. It serves the requests that began before it was sent. */
class Check {
  serial = Infinity; // checks are numbered in the order of sending
  sentAt = Infinity;
  grants = Infinity; // their count at the sending
  coversUntil = Infinity;
  ended = false;
  purges; // the Purges that have its reply; undefined if it has failed
  epoch;
  #resolve;
  done = new Promise((resolve) => (this.#resolve = resolve));
  #admission;

  /** Resolves when the check has ended, or when the first request has waited for ADMISSION_MS. */
  get admission() {
    return (this.#admission ??= new Promise((resolve) => {
      const timer = setTimeout(resolve, ADMISSION_MS);
      this.done.then(() => {
        clearTimeout(timer);
        resolve();
      });
    }));
  }

  end(purges) {
    if (this.ended) return;
    const life = purges ? COVER_FACTOR * (performance.now() - this.sentAt) : MAX_COVER_MS;
    this.coversUntil = this.sentAt + Math.min(Math.max(life, MIN_COVER_MS), MAX_COVER_MS);
    this.purges = purges;
    this.epoch = purges?.epoch;
    this.ended = true;
    this.#resolve();
  }
}

/**
 * Makes the checks of all caches of an application. Only one is in flight at a time, so replies cannot overtake each
 * other, and the requests that arrive meanwhile share the next one.
 */
class Checks {
  purges; // undefined before the first reply
  #client;
  #application;
  #serial = 0;
  #expired = 0; // checks up to this serial number cover no request any more
  #next; // the Check that waits to be sent
  #lastUsed; // the check of the latest read in a web request
  #lastAdmitting; // the check for which the middleware has last made a request wait
  #events = 0; // see `moment`
  #refreshes = []; // the callers of `refresh` that wait for the next check
  #sending = false;
  #failing = false; // the last check has failed, or is overdue
  #lastFailure; // when a check last failed; undefined again once the recovery has been logged
  #counters = new Map(); // by the name of the cache
  #nextReport = 0;

  /** Without a `client`, all checks fail. */
  constructor(client, application) {
    this.#client = client;
    this.#application = application;
  }

  /**
   * A number that grows whenever a request begins, gets a lock or turn, or has changed a cache. A load from an earlier
   * moment may be too old for a read, whichever request's context that read runs in.
   */
  get moment() {
    return this.#events + grants.count;
  }

  /**
   * Prepares for a request's handler. Returns undefined, or a promise for which the handler must wait.
   *
   * Ann's request has made its check. Somebody invalidates a price, and Bob's request begins. It adds a job to a queue,
   * which runs the job in the context of Ann's request. That job's read looks like Ann's, but must not rely on her
   * check. So either the process learns of the invalidation before Bob's handler runs, or all earlier checks expire.
   * The latter costs nothing while no request is reading, but under load it would make every read wait for a check.
   */
  admit(request) {
    if (this.#failing || !this.#client || !this.#covers(this.#lastUsed)) return this.expire();
    const check = this.#newCheck();
    request.check = check;
    this.#lastAdmitting = check;
    return check.admission.then(() => {
      this.#events++;
      if (!check.purges) this.#expired = Math.max(this.#expired, Math.min(check.serial - 1, this.#serial));
    });
  }

  /** Returns a check that covers the request. The caller must await its `done`, unless it has `ended`. */
  of(request) {
    if (!this.#covers(request.check)) {
      const shared = this.#lastAdmitting;
      request.check = shared?.serial > request.check?.serial && this.#covers(shared) ? shared : this.#newCheck();
      request.unkept = undefined;
    }
    request.firstCheck ??= request.check;
    if (request.res) this.#lastUsed = request.check;
    return request.check;
  }

  /** Makes every request check again before its next read, so that it sees an invalidation by this process. */
  expire() {
    this.#events++;
    this.#expired = this.#serial;
  }

  /** Makes every request see a write of this process. `epoch` is from its response, and belongs to `purges`. */
  noteWrite(purges, epoch) {
    if (purges !== this.purges || epoch > purges.epoch) this.expire();
    else this.#events++;
  }

  /** Makes a check for a write, which waits for the reply even in an outage. It throws if the check fails. */
  refresh() {
    return new Promise((resolve, reject) => {
      this.#refreshes.push({ resolve, reject });
      this.#schedule();
    });
  }

  /** Reports whether a node replies to a new check in time. In a known outage, it does not wait. */
  async probe() {
    if (this.#failing || !this.#client) return false;
    const results = await unlessOverdue(Promise.allSettled([this.refresh()]));
    return results?.[0].status === "fulfilled";
  }

  /** Returns an object whose `hits` the cache increments, and which a check reports and resets. */
  counterOf(name) {
    const counter = { hits: 0 };
    this.#counters.set(name, counter);
    return counter;
  }

  #covers(check) {
    if (!check || performance.now() >= check.coversUntil) return false;
    if (check.ended && !check.purges) return true; // a check that has failed allows no hit, so it cannot be too old
    return check.serial > this.#expired && check.grants >= grants.count;
  }

  #schedule() {
    this.#next ??= new Check();
    if (!this.#sending) inBackground(() => this.#sendAll());
  }

  #newCheck() {
    if (this.#client) {
      this.#schedule();
      if (!this.#failing) return this.#next;
    }
    // In an outage, requests run their loads at once. The checks go on without them, until one succeeds.
    const failed = this.#begin(new Check());
    failed.end();
    return failed;
  }

  #begin(check) {
    check.serial = ++this.#serial;
    check.sentAt = performance.now();
    check.grants = grants.count;
    return check;
  }

  async #sendAll() {
    this.#sending = true;
    while (this.#next) {
      await nextTurn(); // lets the other requests of this turn of the event loop join
      const check = this.#begin(this.#next);
      this.#next = undefined;
      await this.#send(check);
    }
    this.#sending = false;
  }

  async #send(check) {
    const refreshes = this.#refreshes.splice(0);
    const stopTimer = whenOverdue(() => this.#fail(check, new Error("a check has got no response for a second")));
    try {
      this.#apply(await this.#call());
      this.#failing = false;
      check.end(this.purges);
      for (const { resolve } of refreshes) resolve();
      this.#logSuccess();
    } catch (error) {
      this.#fail(check, error);
      for (const { reject } of refreshes) reject(error);
    } finally {
      stopTimer();
    }
  }

  #fail(check, error) {
    check.end();
    // The requests that wait for the next check must not sit through a second timeout.
    if (this.#next && !this.#failing) {
      this.#begin(this.#next).end();
      this.#next = this.#refreshes.length > 0 ? new Check() : undefined;
    }
    this.#failing = true;
    this.#logFailure(error);
  }

  #logSuccess() {
    if (this.#lastFailure === undefined || performance.now() - this.#lastFailure < RECOVERY_MS) return;
    this.#lastFailure = undefined;
    this.#client.logger.info("klatch: the caches work again");
  }

  #logFailure(error) {
    const isFirst = this.#lastFailure === undefined;
    this.#lastFailure = performance.now();
    const cause = error.message.replace(/^klatch: /, "");
    if (isFirst) this.#client.logger.warn(`klatch: the caches are off, so every read runs its load: ${cause}`);
  }

  async #call() {
    const application = this.#application;
    const body = { application, source: this.purges?.source, epoch: this.purges?.epoch, hits: this.#takeHits() };
    const options = { body, affinity: application, write: false, optional: true };
    return (await this.#client.call("POST", "/v1/application-caches/check", options)).body;
  }

  #apply(reply) {
    const purges = reply.reset ? new Purges() : this.purges;
    if (!purges || !Number.isSafeInteger(reply.epoch)) throw new Error("the response to a check is malformed");
    purges.apply(reply);
    this.purges = purges;
  }

  #takeHits() {
    if (performance.now() < this.#nextReport) return undefined;
    this.#nextReport = performance.now() + REPORT_MS;
    const used = [...this.#counters].filter(([, counter]) => counter.hits > 0).slice(0, MAX_REPORTED);
    const hits = Object.fromEntries(used.map(([name, counter]) => [name, counter.hits]));
    for (const [, counter] of used) counter.hits = 0;
    return hits;
  }
}

module.exports = { Checks };
