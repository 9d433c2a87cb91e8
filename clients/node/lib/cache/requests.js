"use strict";

const { AsyncLocalStorage } = require("node:async_hooks");
const { Misses } = require("./misses.js");
const { unlessOverdue } = require("./overdue.js");

const AFTERMATH_MS = 60_000; // how long the first check of a request counts, once its response has ended
const MAX_READ = 1_024; // the scopes that a put can list

/** The checks of one web request or job, or of one read outside them. */
class Request {
  work; // the response of a web request, or the Job; undefined for a single read
  began; // the checks with a higher serial number have been sent after the request began
  check; // the latest one, which may not have its reply yet
  used; // the latest check that has covered one of its reads
  // The request may hold values that it has read at any time since its first check, and may use them in a load. So what
  // it loads is no newer than that check.
  firstCheck;
  // The entries that the request has loaded since its latest check, but that are too old for other requests. It is a
  // Map by the scope of the key, or undefined.
  unkept;
  misses; // its Misses, or undefined
  read = new Set(); // the scopes of the values that it has read, from which it may build others

  constructor(began, work) {
    this.began = began;
    this.work = work;
  }

  /** Whether the response or the job has ended. */
  get hasEnded() {
    return Boolean(this.work?.writableEnded || this.work?.destroyed);
  }

  /** Whether `read` has all of those scopes. */
  get knowsReads() {
    return this.read.size <= MAX_READ;
  }

  /** @param {string[]} scopes */
  addRead(scopes) {
    if (this.knowsReads) for (const scope of scopes) this.read.add(scope);
  }

  /**
   * Forgets values that the request has replaced or removed itself.
   *
   * @param {string[]} scopes
   */
  removeRead(scopes) {
    if (this.knowsReads) for (const scope of scopes) this.read.delete(scope);
  }

  /**
   * Makes a job wait for a fill before it ends, since its script may exit next. A web request does not wait.
   *
   * @param {Promise<unknown>} ended never rejects
   */
  noteFill(ended) {
    if (!(this.work instanceof Job)) return;
    const { fills } = this.work;
    fills.add(ended);
    ended.then(() => fills.delete(ended));
  }
}

/** Takes the place of a response, for background work. */
class Job {
  destroyed = false;
  /** @type {Set<Promise<unknown>>} */
  fills = new Set(); // those that the job has begun, and that have not ended
}

/** Finds the web request or job of the running code. */
class Requests {
  #context = new AsyncLocalStorage();
  #checks;
  #carriedFor;

  /** `carriedFor(req)` returns the check that the read of the request's session has carried, if any. */
  constructor(checks, carriedFor) {
    this.#checks = checks;
    this.#carriedFor = carriedFor;
  }

  /** The middleware. A WebSocket's messages are not requests, so each of their reads makes its own check. */
  serve(req, res, next) {
    if (req.upgrade || this.#context.getStore()?.work === res) return next();
    return this.#run(new Request(this.#checks.serial, res), this.#carriedFor(req), next);
  }

  /** A job may use what its caller has read, or set what that has missed. So it continues the calling request. */
  async job(fn) {
    const outer = this.current();
    const request = new Request(this.#checks.serial, new Job());
    outer.misses ??= new Misses();
    request.misses = outer.misses;
    request.read = outer.read;
    request.firstCheck = outer.firstCheck;
    try {
      return await this.#run(request, undefined, fn);
    } finally {
      request.work.destroyed = true;
      outer.firstCheck ??= request.firstCheck;
      if (request.work.fills.size > 0) await unlessOverdue(Promise.all(request.work.fills));
    }
  }

  /** Returns the calling request, or a new one if there is none. */
  current() {
    const request = this.#context.getStore() ?? new Request(this.#checks.serial);
    if (request.hasEnded) {
      // The context outlives the request in the timers and connections that the request has created. So the caller may
      // be another request, which needs its own check. But it may also be the handler of a browser that has left, which
      // still holds what it has read. So the first check counts for a while longer.
      request.began = this.#checks.serial;
      request.check = undefined;
      if (performance.now() - request.firstCheck?.sentAt > AFTERMATH_MS) {
        request.firstCheck = undefined;
        request.misses = undefined;
        request.read = new Set();
      }
    }
    return request;
  }

  #run(request, carried, fn) {
    const admission = this.#checks.admit(request, carried);
    return admission ? admission.then(() => this.#context.run(request, fn)) : this.#context.run(request, fn);
  }
}

module.exports = { Requests };
