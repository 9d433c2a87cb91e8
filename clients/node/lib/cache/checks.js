"use strict";

const { setImmediate: nextTurn } = require("node:timers/promises");
const { inBackground } = require("../client/context.js");
const { detailsOf } = require("../client/errors.js");
const { grants } = require("../client/grants.js");
const { Check } = require("./check.js");
const { Hits } = require("./hits.js");
const { unlessOverdue, whenOverdue } = require("./overdue.js");
const { Purges, parseHeader } = require("./purges.js");

// A request may rely on a check for ten times its duration, within these bounds. So a request that polls sees a change
// soon, and spends at most a tenth of its time on checks. A carried check gets the least, since its call may have waited.
const COVER_FACTOR = 10;
const MIN_COVER_MS = 100;
const MAX_COVER_MS = 3_000;

const RECOVERY_MS = 10_000; // how long no check must have failed before the log says that the caches work again

/**
 * Makes the checks of all caches of an application, and decides which of them covers a request. Most checks are carried
 * by calls that the requests make anyway. The others are calls of their own: one is in flight at a time, and the
 * requests that arrive meanwhile share the next one.
 */
class Checks {
  purges; // undefined before the first reply
  hits = new Hits(() => this.#schedule());
  #client;
  #application;
  #serial = 0;
  #expired = 0; // checks up to this serial number cover no request any more
  #known; // a Check that stands for all replies so far, since each of them has gone into `purges`
  #next; // the Check that waits to be sent
  /** @type {{ request: { hasEnded: boolean }, check: InstanceType<typeof Check> }[]} */
  #uses = []; // of checks by web requests and jobs, the oldest first
  #events = 0; // see `moment`
  #refreshes = []; // the callers of `refresh` that wait for the next check
  #sending = false;
  #closed = false;
  #failing = false; // the last check has failed, or is overdue
  #lastFailure; // when a check last failed; undefined again once the recovery has been logged

  /** Without a `client`, all checks fail. */
  constructor(client, application) {
    this.#client = client;
    this.#application = application;
  }

  /** The serial number of the last check that has been sent. */
  get serial() {
    return this.#serial;
  }

  /**
   * A number that grows whenever a request begins, gets a lock or turn, or has changed a cache. A load from an earlier
   * moment may be too old for a read, whichever request's context that read runs in.
   */
  get moment() {
    return this.#events + grants.count;
  }

  /**
   * Prepares for a request's handler. Returns undefined, or a promise for which the handler must wait. `carried` is the
   * check that the request's session has brought, if any.
   *
   * Ann's request has made its check. Somebody invalidates a price, and Bob's request begins. It adds a job to a queue,
   * which runs the job in the context of Ann's request. That job's read looks like Ann's, but must not rely on her
   * check. So either the process learns of the invalidation before Bob's handler runs, or all earlier checks expire.
   * The latter costs nothing while no request is reading, but under load it would make every read wait for a check.
   */
  admit(request, carried) {
    if (carried && carried.purges === this.purges) {
      request.began = carried.serial - 1;
      this.#events++;
      return undefined;
    }
    if (this.#failing || !this.#client || !this.#isAnyReading()) return this.expire();
    const check = this.#newCheck();
    request.check = check;
    return check.admission.then(() => {
      this.#events++;
      if (!check.purges) this.#expired = Math.max(this.#expired, Math.min(check.serial - 1, this.#serial));
    });
  }

  /** Returns a check that covers the request. It may not have ended yet. */
  of(request) {
    if (!this.#covers(request.check)) {
      request.check = this.#knows(request) ? this.#known : this.#newCheck();
      request.unkept = undefined;
    }
    return this.#use(request);
  }

  /** Reports whether the request lacks its first check, and a get could carry it. */
  canRide(request) {
    const { check, firstCheck } = request;
    if (firstCheck) return firstCheck.rides && !firstCheck.ended && check === firstCheck && this.#covers(check);
    return !this.#failing && Boolean(this.purges?.header) && !this.#covers(check) && !this.#knows(request);
  }

  /** Like `of`, if `canRide` is true. The caller must send a get with the check, and then call `conclude`. */
  ride(request) {
    if (!request.firstCheck) {
      request.check = this.#begin(new Check());
      request.check.rides = true;
    }
    return this.#use(request);
  }

  /** Ends a check that rides, with what its get has `carried`, or else with a call of its own. */
  async conclude(check, carried) {
    if (check.ended) return;
    const result = carried ?? this.#newCheck();
    if (!result.ended) await result.done;
    check.end(result.coversUntil, result.purges, result.epoch);
  }

  /** Lets a call carry a check; see Carrier in ../client/grants.js. */
  carry() {
    const { purges } = this;
    const header = purges?.header;
    return header ? { header, purges, check: this.#begin(new Check()) } : undefined;
  }

  /** Applies the header that has come back. Returns the Check, or undefined if the header counts for nothing. */
  receive({ purges, check }, header) {
    const reply = purges === this.purges ? parseHeader(header) : undefined;
    if (!reply) return undefined;
    purges.apply(reply);
    check.end(performance.now() + MIN_COVER_MS, purges, reply.epoch);
    this.#learn(check.serial, check.grants, check.coversUntil);
    this.hits.reportSoon();
    return check;
  }

  /** Records that the call that has got the latest lock or turn has also brought a check from after that grant. */
  noteGrant() {
    const known = this.#known;
    if (known.grants === grants.count - 1) this.#learn(known.serial, grants.count, known.coversUntil);
  }

  /** Makes every request check again before its next read. */
  expire() {
    this.#events++;
    this.#expired = this.#serial;
  }

  /** Makes every request see an invalidation or a write of this process. It `isKnown` if a check has reported it. */
  noteChange(isKnown) {
    if (isKnown) this.#events++;
    else this.expire();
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

  /** Returns the epochs of a get or a fill. A get that no fill follows has no `firstCheck`. */
  position(firstCheck) {
    const { source, epoch } = this.purges ?? {};
    return { source, epoch, since: firstCheck?.purges === this.purges ? firstCheck?.epoch : undefined };
  }

  close() {
    this.#closed = true;
    this.hits.close();
    if (this.#client?.carrier === this) this.#client.carrier = undefined;
  }

  #use(request) {
    request.firstCheck ??= request.check;
    if (request.work && request.used !== request.check) {
      this.#dropEndedUses();
      this.#uses.push({ request, check: request.check });
      request.used = request.check;
    }
    return request.check;
  }

  /** Reports whether a running request would have to check again if the checks expired now. */
  #isAnyReading() {
    this.#dropEndedUses();
    return this.#uses.length > 0;
  }

  #dropEndedUses() {
    const uses = this.#uses;
    while (uses.length > 0 && (uses[0].request.hasEnded || !this.#covers(uses[0].check))) uses.shift();
  }

  #covers(check) {
    if (!check || performance.now() >= check.coversUntil) return false;
    if (check.ended && !check.purges) return true; // a check that has failed allows no hit, so it cannot be too old
    return check.serial > this.#expired && check.grants >= grants.count;
  }

  /** Reports whether the replies so far cover the request, whichever calls they have come with. */
  #knows(request) {
    return this.#known?.serial > request.began && this.#covers(this.#known);
  }

  #learn(serial, grantCount, coversUntil) {
    const { purges } = this;
    const previous = this.#known?.purges === purges ? this.#known : undefined;
    const known = new Check();
    known.serial = Math.max(serial, previous?.serial ?? 0);
    known.grants = Math.max(grantCount, previous?.grants ?? 0);
    known.sentAt = performance.now();
    known.end(Math.min(coversUntil, known.sentAt + MIN_COVER_MS), purges, purges.epoch);
    this.#known = known;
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
    return endAsFailed(this.#begin(new Check()));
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
      this.#apply(check, await this.#call());
      this.#failing = false;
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
    endAsFailed(check);
    // The requests that wait for the next check must not sit through a second timeout.
    if (this.#next && !this.#failing) {
      endAsFailed(this.#begin(this.#next));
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
    const cause = detailsOf(error);
    if (isFirst) this.#client.logger.warn(`klatch: the caches are off, so every read runs its load: ${cause}`);
  }

  async #call() {
    const application = this.#application;
    const body = { application, source: this.purges?.source, epoch: this.purges?.epoch, hits: this.hits.take() };
    const options = { body, affinity: application, write: false, optional: true };
    return (await this.#client.call("POST", "/v1/application-caches/check", options)).body;
  }

  #apply(check, reply) {
    const purges = reply.reset ? new Purges() : this.purges;
    if (!purges || !Number.isSafeInteger(reply.epoch)) throw new Error("the response to a check is malformed");
    purges.apply(reply);
    this.purges = purges;
    const life = COVER_FACTOR * (performance.now() - check.sentAt);
    const coversUntil = check.sentAt + Math.min(Math.max(life, MIN_COVER_MS), MAX_COVER_MS);
    check.end(coversUntil, purges, purges.epoch);
    this.#learn(check.serial, check.grants, coversUntil);
    if (!this.#closed) this.#client.carrier = this;
  }
}

function endAsFailed(check) {
  check.end(check.sentAt + MAX_COVER_MS);
  return check;
}

module.exports = { Checks };
