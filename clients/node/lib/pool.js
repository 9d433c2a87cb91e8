"use strict";

const undici = require("undici");

const IDLE_MS = 30_000;
const GRACE_MS = 250;

/** A request got no complete response in time. */
class TimeoutError extends Error {}

/**
 * A bounded set of connections to one address. Unlike undici's Pool, it can close just its idle connections, and drop a
 * request that is still waiting for one.
 */
class Pool {
  #options;
  #idle = []; // the most recently used last
  #busy = new Set();
  #queue = new Set(); // functions that wait for a connection
  #closed = false;

  /** `connect` is an undici connector. The requests of a `background` pool do not keep the process alive. */
  constructor({ origin, connect, size, background = false, maxResponseSize }) {
    this.#options = { origin, connect, size, background, maxResponseSize };
  }

  get full() {
    return this.#busy.size >= this.#options.size;
  }

  /**
   * Returns the response. Its connection is reused only if `keep(response)` is true.
   *
   * The wait for a connection and the request have `timeout` milliseconds each, up to the `deadline`. If they shared
   * them, a long queue would start requests with no time left, and each of those would cost a connection.
   */
  async send(request, { timeout, deadline = Infinity, keep }) {
    let connection, start, stopTimer;
    let reusable = false;
    try {
      const response = await new Promise((resolve, reject) => {
        const expect = (what) => {
          const ms = Math.max(1, Math.min(timeout, deadline - performance.now()));
          const expire = () => reject(new TimeoutError(`no ${what} in time`));
          stopTimer?.();
          stopTimer = startTimer(ms, expire, { ref: !this.#options.background });
        };
        start = () => {
          expect("response");
          connection = this.#idle.pop() ?? new Connection(this.#options);
          this.#busy.add(connection);
          connection.send(request, resolve, reject);
        };
        if (!this.full) return start();
        expect("free connection");
        this.#queue.add(start);
      });
      reusable = keep(response);
      return response;
    } finally {
      stopTimer();
      if (connection) this.#release(connection, reusable);
      else this.#queue.delete(start);
    }
  }

  closeIdle() {
    for (const connection of this.#idle.splice(0)) connection.close();
  }

  /** Fails the requests in flight. */
  abort() {
    for (const connection of this.#busy) connection.close();
  }

  /** Stops keeping connections. Requests in flight finish, unless they run in the background. */
  close() {
    this.#closed = true;
    this.closeIdle();
    if (this.#options.background) this.abort();
  }

  #release(connection, reusable) {
    this.#busy.delete(connection);
    if (reusable && !this.#closed) this.#idle.push(connection);
    else connection.close();
    const [next] = this.#queue;
    this.#queue.delete(next);
    next?.();
  }
}

/** A connection with one request at a time. It reopens by itself, and never keeps the process alive once it is open. */
class Connection {
  #client;
  #socket;

  constructor({ origin, connect, maxResponseSize }) {
    this.#client = new undici.Client(origin, {
      maxResponseSize,
      keepAliveTimeout: IDLE_MS,
      keepAliveMaxTimeout: IDLE_MS,
      headersTimeout: 0,
      bodyTimeout: 0,
      connect: (options, callback) => {
        const socket = connect(options, callback).unref();
        socket.ref = () => socket; // undici calls this for each request, also for a probe
        this.#socket = socket;
      },
    });
  }

  send(request, resolve, reject) {
    const response = {};
    const chunks = [];
    this.#client.dispatch(request, {
      onRequestStart() {},
      onResponseStart(_, status, headers) {
        response.status = status;
        response.proof = headers["klatch-proof"];
      },
      onResponseData(_, chunk) {
        chunks.push(chunk);
      },
      onResponseEnd() {
        response.body = chunks.length > 0 ? parseJson(Buffer.concat(chunks)) : undefined;
        resolve(response);
      },
      onResponseError: (_, error) => reject(error),
    });
  }

  close() {
    this.#client.destroy(new Error("the connection was closed"), () => {});
    this.#socket?.destroy(); // undici would wait for the handshake
  }
}

function parseJson(bytes) {
  try {
    return JSON.parse(bytes.toString());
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

module.exports = { Pool, TimeoutError, startTimer };
