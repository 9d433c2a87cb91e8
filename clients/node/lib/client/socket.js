"use strict";

const { parseJson } = require("./attempt.js");
const { withTraceContext } = require("./context.js");

const MAX_CALLS = 512; // the limit of requests that have no response yet, including canceled ones
const MAX_REQUESTS = 1_024; // the node's own limit; only probes may use the room above MAX_CALLS

const FIRST_WINDOW = 8;
const MAX_WINDOW = 128;
const WINDOW_BYTES = 1 << 20;
const PROMPT_MS = 500; // each response within this time allows one more unread request, up to MAX_WINDOW

const NEWLINE = 0x0a;
const NORMAL_CLOSURE = 1000;

/**
 * An open WebSocket that carries many attempts at a time; see docs/contributing/clients.md#websockets.
 *
 * A node reads a socket in order. If the client kept writing to a node that is behind, each new call would wait in the
 * kernel's buffers behind calls that have timed out, and time out too. So the client limits the number of requests that
 * the node may not have read yet. That limit is the window. A response or pong shows that the node has read all earlier
 * requests, so a slow call leaves the window as soon as a later one has its response.
 */
class Socket {
  silent = false; // whether no response has arrived since the last timeout
  #ws;
  #connection;
  #onChange;
  #inFlight = new Map(); // the attempts without a response, by the ID of their request
  #sent = { id: 0, offset: 0 }; // the last request's ID, and how many bytes have been sent in all
  #read = this.#sent; // `#sent` as of the last request that the node is known to have read
  #pinged; // `#sent` as of the ping that awaits its pong, if there is one
  #window = FIRST_WINDOW;
  #closing = false;

  /** `connection` is the stream below `ws`. Calls `onChange` when `open` or `hasRoom` may have changed. */
  constructor(ws, connection, onChange) {
    this.#ws = ws;
    this.#connection = connection;
    this.#onChange = onChange;
    ws.on("message", (message) => this.#receive(message));
    ws.on("pong", () => this.#receivePong());
    ws.on("error", (error) => this.#abort(error));
    ws.on("close", () => this.#abort(new Error("the connection was closed")));
  }

  get open() {
    return !this.#closing && this.#ws.readyState === this.#ws.OPEN;
  }

  hasRoom({ background }) {
    if (background) return this.#inFlight.size < MAX_REQUESTS;
    return this.#inFlight.size < MAX_CALLS && !this.#windowIsFull();
  }

  send(attempt) {
    const { method, path, headers, body = "" } = attempt.request;
    const id = this.#sent.id + 1;
    const head = JSON.stringify({ id, method, path, headers: withTraceContext(headers) });
    const message = Buffer.from(`${head}\n${body}`);
    this.#sent = { id, offset: this.#sent.offset + message.length, time: performance.now() };
    this.#inFlight.set(id, { attempt, position: this.#sent });
    attempt.expect("response", () => this.#cancel(id));
    this.#write(message);
    this.#pingIfFull();
  }

  /** Closes the socket as soon as its attempts have ended. */
  close() {
    this.#closing = true;
    for (const { attempt } of this.#inFlight.values()) if (!attempt.ended) return;
    this.#ws.close(NORMAL_CLOSURE);
  }

  /**
   * Sends a message. All messages of one turn of the event loop go in one system call, because that call is the most
   * expensive part of sending.
   */
  #write(message) {
    if (!this.#connection.writableCorked) {
      this.#connection.cork();
      setImmediate(() => this.#connection.uncork());
    }
    this.#ws.send(message);
  }

  #cancel(id) {
    this.#write(`${JSON.stringify({ id, cancel: true })}\n`);
    this.silent = true;
    this.#window = 1; // allow only one unread request, as TCP does after a timeout (RFC 5681, section 3.1)
    this.#pingIfFull();
    if (this.#closing) this.close();
  }

  #receive(message) {
    const headLength = message.indexOf(NEWLINE);
    const { id, status, headers } = parseJson(message.toString("utf8", 0, headLength)) ?? {};
    if (!this.#inFlight.has(id) || !Number.isInteger(status)) return this.#abort(new Error("malformed response"));
    const entry = this.#inFlight.get(id);
    const { attempt, position } = entry;
    this.#inFlight.delete(id);
    // The Map's old tables may still have this entry, which must not keep the request in memory. See "Garbage
    // collection" in ../index.js.
    entry.attempt = undefined;
    this.silent = false;
    if (id > this.#read.id) this.#read = position;
    if (this.#window < MAX_WINDOW && performance.now() - position.time < PROMPT_MS) this.#window++;
    const body = message.subarray(headLength + 1);
    attempt.respond(status, headers?.["Klatch-Proof"], headers?.["Klatch-Turn"], headers?.["Klatch-Cache-Check"], body);
    if (this.#closing || headers?.Connection === "close") this.close();
    this.#onChange();
  }

  #windowIsFull() {
    return this.#sent.id - this.#read.id >= this.#window || this.#sent.offset - this.#read.offset >= WINDOW_BYTES;
  }

  #pingIfFull() {
    if (this.#pinged || !this.#windowIsFull()) return;
    this.#pinged = this.#sent;
    this.#ws.ping();
  }

  #receivePong() {
    if (this.#pinged?.id > this.#read.id) this.#read = this.#pinged;
    this.#pinged = undefined;
    this.#pingIfFull();
    this.#onChange();
  }

  #abort(error) {
    this.#ws.terminate();
    for (const { attempt } of this.#inFlight.values()) attempt.fail(error);
    this.#inFlight.clear();
    this.#onChange();
  }
}

module.exports = { Socket };
