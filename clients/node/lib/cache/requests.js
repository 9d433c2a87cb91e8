"use strict";

const { AsyncLocalStorage } = require("node:async_hooks");

const AFTERMATH_MS = 60_000; // how long the first check of a request counts, once its response has ended

/** The checks of one web request, or of one read outside a request. */
class Request {
  res;
  check; // the latest one, which may not have its reply yet
  // The request may hold values that it has read at any time since its first check, and may use them in a load. So what
  // it loads is no newer than that check.
  firstCheck;
  // The entries that the request has loaded since its latest check, but that are too old for other requests. It is a
  // Map by the scope of the key, or undefined.
  unkept;
  misses; // its Misses, or undefined

  constructor(res) {
    this.res = res;
  }
}

/** Finds the web request of the running code. */
class Requests {
  #context = new AsyncLocalStorage();
  #checks;

  constructor(checks) {
    this.#checks = checks;
  }

  /** The middleware. A WebSocket's messages are not requests, so each of their reads makes its own check. */
  serve(req, res, next) {
    if (req.upgrade || this.#context.getStore()?.res === res) return next();
    const request = new Request(res);
    const admission = this.#checks.admit(request);
    return admission ? admission.then(() => this.#context.run(request, next)) : this.#context.run(request, next);
  }

  /** Returns the calling request, or a new one if there is none. */
  current() {
    const request = this.#context.getStore() ?? new Request();
    if (request.res?.writableEnded || request.res?.destroyed) {
      // The context outlives the request in the timers and connections that the request has created. So the caller may
      // be another request, which needs its own check. But it may also be the handler of a browser that has left, which
      // still holds what it has read. So the first check counts for a while longer.
      request.check = undefined;
      if (performance.now() - request.firstCheck?.sentAt > AFTERMATH_MS) {
        request.firstCheck = undefined;
        request.misses = undefined;
      }
    }
    return request;
  }
}

module.exports = { Requests };
