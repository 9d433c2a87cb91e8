"use strict";

const http = require("node:http");
const https = require("node:https");
const { isIP } = require("node:net");
const tls = require("node:tls");
const { WebSocket } = require("ws");
const { TimeoutError, startTimer } = require("./attempt.js");
const { withTraceContext } = require("./context.js");

const MAX_CALLS = 64; // the limit of attempts in flight, not counting probes and those that wait for a lock
const MAX_BACKGROUND_BYTES = 1 << 20; // limits a probe's response, which may come from some other service
const IDLE_MS = 30_000;
const CLOSE_MS = 1_000; // for a WebSocket's closing handshake

// A dial opens a connection, including its TLS handshake. docs/contributing/clients.md#dials explains these limits.
const MAX_DIALS = 2;
const LONG_DIAL_MS = 10_000;
const SHORT_DIAL_MS = 3_000;
const SLOW_DIAL_MS = 100; // a dial is slow if it takes this much longer than the fastest; the node is then overloaded
const PAUSE_MS = 10_000; // how long a slow dial still counts toward MAX_DIALS after it has ended
const MIN_CALLS = 4; // with fewer attempts in flight than this, PAUSE_MS does not delay a new dial

// A TCP handshake keeps the process alive in spite of unref. So a probe gives up on its handshake before the next round
// of probes begins, or a process whose node is unreachable could never exit.
const BACKGROUND_CONNECT_MS = 1_500;

/** A connection was open, but did not become a WebSocket. `response` is set if there was one. */
class UpgradeError extends Error {
  constructor(message, response) {
    super(message);
    this.response = response;
  }
}

/**
 * The HTTP/1.1 connections to one address, which carry requests or become WebSockets. A stock agent keeps them and
 * resumes their TLS sessions. This class adds the rules in docs/contributing/clients.md#dials.
 */
class Connections {
  #target;
  #origin;
  #secure;
  #agent;
  #headers;
  #onChange;
  #calls = 0;
  #dials = new Map(); // the time limit of each request that is opening a connection or a WebSocket
  #fastestDial = Infinity;
  #pauses = []; // for each of the last slow dials, the time until which it counts toward MAX_DIALS

  /** Calls `onChange` when `canDial` or `hasRoom` may have changed. */
  constructor(target, endpoint, { token, secureContext }, onChange) {
    this.#target = target;
    this.#origin = `${target.protocol}//${endpoint}`;
    this.#secure = target.protocol === "https:";
    this.#onChange = onChange;
    this.#headers = { Host: target.host };
    if (token) this.#headers.Authorization = `Bearer ${token}`;
    if (target.id) this.#headers["Klatch-Member"] = target.id;

    // Node.js does not check the name when it resumes a TLS session. So no two addresses may share an agent.
    this.#agent = new (this.#secure ? https : http).Agent({
      keepAlive: true,
      timeout: IDLE_MS,
      secureContext,
      servername: isIP(target.serverName) ? "" : target.serverName.replace(/\.$/, ""), // SNI forbids a final dot
      checkServerIdentity: (_, certificate) => tls.checkServerIdentity(target.serverName, certificate),
    });
  }

  get canDial() {
    return this.#dials.size < MAX_DIALS;
  }

  hasRoom({ background, waiting }) {
    if (!background && !waiting && this.#calls >= MAX_CALLS) return false;
    const pauses = background || this.#calls < MIN_CALLS ? [] : this.#pauses.filter((end) => performance.now() < end);
    return this.#dials.size + pauses.length < MAX_DIALS || this.#idle().length > 0;
  }

  send(attempt) {
    const { method, path, headers, body } = attempt.request;
    const ordinary = !attempt.background && !attempt.waiting;
    const req = (this.#secure ? https : http).request(this.#origin, {
      agent: this.#agent,
      method,
      path: this.#target.path + path,
      headers: attempt.anonymous ? { Host: this.#target.host } : { ...withTraceContext(headers), ...this.#headers },
    });
    const began = performance.now();
    if (ordinary) this.#calls++;
    req.on("response", (res) => readResponse(res, attempt));
    req.on("error", (error) => attempt.fail(error));
    req.on("close", () => {
      if (ordinary) this.#calls--;
      setImmediate(this.#onChange); // by then, the agent has the connection back
    });
    if (!req.reusedSocket) {
      this.#beginDial(req, (error) => attempt.fail(error));
      if (attempt.background) req.on("socket", limitTcpHandshake);
      attempt.expect("connection");
    }
    this.#whenConnected(req, () => {
      if (!req.reusedSocket) this.#pauseIfSlow(performance.now() - began);
      // If the attempt has timed out meanwhile, its request is still sent, because the agent keeps a connection only
      // after a response. Until that response, the request goes on counting as a dial, with a dial's time limit.
      if (attempt.ended) return;
      awaitResponse(req, attempt);
      if (this.#dials.delete(req)) this.#onChange();
    });
    if (body) req.setHeader("Content-Length", Buffer.byteLength(body)); // Node.js omits it for DELETE
    req.end(body);
  }

  /** Opens a WebSocket, on an idle connection if there is one. Calls `done(error, ws, connection)` once. */
  upgrade(done) {
    let request, response, timeout;
    let connected = false;
    const ws = new WebSocket(`${this.#origin}${this.#target.path}/v1/socket`, "klatch.v1", {
      agent: this.#agent,
      headers: this.#headers,
      perMessageDeflate: false,
      closeTimeout: CLOSE_MS,
      finishRequest: (req) => (request = req.end()),
    });
    this.#beginDial(request, (error) => (timeout = error));
    this.#whenConnected(request, () => (connected = true));
    request.on("close", () => setImmediate(this.#onChange));
    const fail = (error) => {
      if (response) return done(new UpgradeError(`status ${response.statusCode}`, response));
      // `reached` decides whether to report an UpgradeError, which makes the client fall back on HTTP. A timeout
      // usually means a hung node, where HTTP would not help. But if the upgrade has timed out on a connection that has
      // just served a probe, the cause may be a proxy that ignores upgrades, so HTTP is worth trying.
      const reached = timeout ? request.reusedSocket : connected;
      const cause = timeout ?? error;
      done(reached ? new UpgradeError(cause.message) : cause);
    };
    ws.on("error", fail);
    ws.on("unexpected-response", (_, res) => {
      response = res;
      ws.terminate();
    });
    ws.on("open", () => done(undefined, ws.off("error", fail), request.socket));
  }

  closeIdle() {
    for (const socket of this.#idle()) socket.destroy();
  }

  /** Closes all connections that have not become WebSockets, and ends the dials. */
  destroy() {
    this.#agent.destroy();
  }

  #idle() {
    return Object.values(this.#agent.freeSockets).flatMap((sockets) => sockets.filter((socket) => !socket.destroyed));
  }

  #beginDial(req, onTimeout) {
    const limit = [...this.#dials.values()].includes(LONG_DIAL_MS) ? SHORT_DIAL_MS : LONG_DIAL_MS;
    this.#dials.set(req, limit);
    const expire = () => {
      if (!this.#dials.has(req)) return;
      onTimeout(new TimeoutError("no connection in time"));
      req.destroy(); // pass no error, or the agent would forget the TLS session that later dials resume
    };
    const stopTimer = startTimer(limit, expire, { ref: false });
    req.on("close", () => {
      stopTimer();
      this.#dials.delete(req);
    });
  }

  #pauseIfSlow(took) {
    this.#fastestDial = Math.min(this.#fastestDial, took);
    if (took <= this.#fastestDial + SLOW_DIAL_MS) return;
    this.#pauses = [...this.#pauses, performance.now() + PAUSE_MS].slice(-MAX_DIALS);
  }

  #whenConnected(req, callback) {
    req.on("socket", (socket) => {
      socket.unref(); // only the timers of calls keep the process alive
      if (!req.reusedSocket) socket.once(this.#secure ? "secureConnect" : "connect", callback);
    });
    if (req.reusedSocket) callback();
  }
}

/**
 * Starts the timer for an HTTP request's response. A call that was queued for long may reach its deadline just after it
 * was sent. The call then fails, but aborting the request would close a healthy connection, and cost the node a new
 * handshake. So the request is aborted only after the attempt's full timeout.
 */
function awaitResponse(req, attempt) {
  const due = performance.now() + attempt.timeout;
  const abort = () => req.destroy();
  attempt.expect("response", () => {
    if (attempt.waiting || attempt.deadline >= due) abort();
    else req.on("close", startTimer(Math.max(1, due - performance.now()), abort, { ref: false }));
  });
}

function readResponse(res, attempt) {
  const chunks = [];
  let size = 0;
  res.on("data", (chunk) => {
    chunks.push(chunk);
    size += chunk.length;
    if (attempt.background && size > MAX_BACKGROUND_BYTES) res.destroy(new Error("the response is too large"));
  });
  res.on("error", (error) => attempt.fail(error));
  res.on("end", () => {
    const { statusCode, headers } = res;
    const body = Buffer.concat(chunks);
    attempt.respond(statusCode, headers["klatch-proof"], headers["klatch-turn"], headers["klatch-cache-check"], body);
  });
}

function limitTcpHandshake(socket) {
  const expire = () => socket.destroy(new TimeoutError("no connection in time"));
  const stopTimer = startTimer(BACKGROUND_CONNECT_MS, expire, { ref: false });
  socket.once("connect", stopTimer).once("close", stopTimer);
}

module.exports = { Connections, SHORT_DIAL_MS, UpgradeError };
