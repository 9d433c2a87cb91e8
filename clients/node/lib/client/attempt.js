"use strict";

const GRACE_MS = 250;

/** An attempt got no connection, or no complete response, in time. */
class TimeoutError extends Error {}

/** One request to one address, with its time limits. The first result counts, and later ones are ignored. */
class Attempt {
  response; // a promise of `status`, `proof` and `body`
  ended = false;
  #resolve;
  #reject;
  #stopTimer;
  #withdraw;

  /**
   * A `waiting` attempt may wait for a lock. One in the `background` goes before the calls, and does not keep the
   * process alive. An `anonymous` one needs no token, and so no socket. One that sets `bypassSocket` never takes it.
   */
  constructor(request, { timeout, callBegan, deadline = Infinity, waiting, background, anonymous, bypassSocket }) {
    this.request = request;
    this.waiting = waiting;
    this.background = background;
    this.anonymous = anonymous;
    this.bypassSocket = bypassSocket;
    this.timeout = timeout;
    this.callBegan = callBegan;
    this.deadline = deadline;
    this.response = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  /**
   * Begins to wait for a "connection" or a "response". If the attempt is canceled meanwhile, it calls `withdraw`. Each
   * has the full timeout, or else a slow node would get requests that have no time left, and serve them in vain.
   */
  expect(what, withdraw) {
    const ms = Math.max(1, Math.min(this.timeout, this.deadline - performance.now()));
    const expire = () => this.cancel(new TimeoutError(`no ${what} in time`));
    this.#withdraw = withdraw;
    this.#stopTimer?.();
    this.#stopTimer = startTimer(ms, expire, { ref: !this.background });
  }

  respond(status, proof, text) {
    if (this.ended) return;
    this.#end();
    this.#resolve({ status, proof, body: parseJson(text) });
  }

  fail(error) {
    this.#end();
    this.#reject(error);
  }

  cancel(error) {
    if (this.ended) return;
    this.fail(error);
    this.#withdraw?.();
  }

  #end() {
    this.ended = true;
    this.#stopTimer?.();
  }
}

function parseJson(text) {
  try {
    return text ? JSON.parse(text) : undefined;
  } catch {
    return undefined; // as from a load balancer; the caller reports the status
  }
}

/**
 * Calls `expire` after `ms`, unless the returned function is called first. The last part of the time has its own timer,
 * so that an event loop that was blocked reads its sockets before it blames a node.
 */
function startTimer(ms, expire, { ref }) {
  const grace = Math.min(GRACE_MS, ms / 2);
  let timer;
  function after(delay, callback) {
    timer = setTimeout(callback, Math.ceil(delay));
    if (!ref) timer.unref();
  }
  after(ms - grace, () => after(grace, expire));
  return () => clearTimeout(timer);
}

module.exports = { Attempt, TimeoutError, parseJson, startTimer };
