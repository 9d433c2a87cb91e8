"use strict";

const { VALUES_TYPE, unpackValues } = require("./values.js");

const GRACE_MS = 250;

/** An attempt got no connection, or no complete response, in time. */
class TimeoutError extends Error {}

/** One request to one address, with its time limits. The first result counts, and later ones are ignored. */
class Attempt {
  response; // a promise of `status`, `proof`, `turn`, `checkHeader` and `body`
  ended = false;
  #resolve;
  #reject;
  #stopTimer;
  #withdraw;

  /**
   * `timeout` limits the wait for a connection, and then again the wait for the response. `callBegan` and `deadline`
   * are the start and the deadline of the call to which this attempt belongs.
   *
   * A `waiting` attempt asks the node to wait for a session's lock or turn. A `background` attempt is a probe or a
   * request for the list of members: it is sent before any calls, and does not keep the process alive. An `anonymous`
   * attempt has no token, so it can go as an HTTP request if there is no WebSocket. With `bypassSocket`, it goes as an
   * HTTP request even if there is a WebSocket.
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
   * Starts the timer for the attempt's next step, which is to get a "connection" or a "response". If the attempt times
   * out or is canceled during that step, it calls `withdraw`.
   *
   * Each step has the full timeout. With one limit for both, a request that has waited long for its connection would be
   * sent with no time left, and an overloaded node would serve it in vain.
   */
  expect(what, withdraw) {
    const ms = Math.max(1, Math.min(this.timeout, this.deadline - performance.now()));
    const expire = () => this.cancel(new TimeoutError(`no ${what} in time`));
    this.#withdraw = withdraw;
    this.#stopTimer?.();
    this.#stopTimer = startTimer(ms, expire, { ref: !this.background });
  }

  respond(status, proof, turn, checkHeader, bytes) {
    if (this.ended) return;
    this.#end();
    const hasValues = status < 300 && this.request.headers?.Accept === VALUES_TYPE;
    const body = hasValues ? unpackValues(bytes) : parseJson(bytes.toString());
    this.#resolve({ status, proof, turn, checkHeader, body, check: undefined, carrier: undefined });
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
    return undefined; // for example a load balancer's error page; the caller reports the status
  }
}

/**
 * Calls `expire` after `ms`, unless the returned function is called first.
 *
 * If the application blocks the event loop, a timer can fire although the response has long been waiting in the socket.
 * So the time is split between two timers, one after the other. The event loop reads its sockets between the two, and
 * so finds such a response before `expire` is called.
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
