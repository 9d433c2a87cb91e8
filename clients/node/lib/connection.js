"use strict";

const net = require("node:net");
const tls = require("node:tls");

const MAX_HEAD_BYTES = 64 * 1024;
const EMPTY = Buffer.alloc(0);

/**
 * A persistent HTTP/1.1 connection (RFC 9112) with one request at a time. It stands in for node:http, whose client
 * took a quarter of a small application's CPU. It does not keep the process alive while it is idle.
 */
class Connection {
  #socket;
  #pending = null; // the request in flight
  #buffer = EMPTY; // received, but not parsed yet

  constructor(url, ca) {
    const host = url.hostname.replace(/^\[|\]$/g, "");
    const servername = net.isIP(host) ? undefined : host;
    this.#socket =
      url.protocol === "https:"
        ? tls.connect({ host, port: url.port || 443, servername, ca })
        : net.connect({ host, port: url.port || 80 });
    this.#socket.setNoDelay().unref();
    this.#socket.on("data", (data) => this.#receive(data));
    this.#socket.on("error", (error) => this.close(error));
    this.#socket.on("end", () => this.close(new Error("the connection was closed")));
  }

  get closed() {
    return this.#socket.destroyed;
  }

  /** Sends an encoded request, and returns the response's status, header section and body. */
  exchange(request, timeout) {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.close(new Error("no response in time")), timeout);
      this.#pending = { resolve, reject, timer, parser: this.#parseResponse() };
      // The calls of one turn of the event loop leave together, so that the node wakes up once and batches its writes.
      setImmediate(() => this.#socket.write(request));
    });
  }

  close(error) {
    this.#socket.destroy();
    clearTimeout(this.#pending?.timer);
    this.#pending?.reject(error);
  }

  #receive(data) {
    if (!this.#pending) return this.close();
    this.#buffer = this.#buffer.length > 0 ? Buffer.concat([this.#buffer, data]) : data;
    try {
      const { done, value: response } = this.#pending.parser.next();
      if (!done) return;
      clearTimeout(this.#pending.timer);
      this.#pending.resolve(response);
      this.#pending = null;
      // Surplus bytes must never become the response to another visitor's request.
      if (this.#buffer.length > 0 || /^connection:.*close/im.test(response.head)) this.close();
    } catch (error) {
      this.close(error);
    }
  }

  /** Like the generators that it calls, this yields whenever it needs more input. */
  *#parseResponse() {
    const head = yield* this.#readUntil("\r\n\r\n");
    const status = Number(match(head, /^HTTP\/1\.[01] ([2-5]\d\d)/));
    const parts = [];
    if (/^transfer-encoding: *chunked/im.test(head)) {
      let size;
      do {
        size = parseInt(match(yield* this.#readUntil("\r\n"), /^([\da-f]+)/i), 16);
        yield* this.#readBytes(size, parts);
        match(yield* this.#readUntil("\r\n"), /^$/);
      } while (size > 0);
    } else if (status !== 204) {
      yield* this.#readBytes(Number(match(head, /^content-length: *(\d+) *$/im)), parts);
    }
    return { status, head, text: Buffer.concat(parts).toString() };
  }

  *#readUntil(delimiter) {
    for (;;) {
      const end = this.#buffer.indexOf(delimiter);
      if (end >= 0) return this.#take(end + delimiter.length).toString("latin1", 0, end);
      if (this.#buffer.length > MAX_HEAD_BYTES) throw new Error("malformed HTTP response");
      yield;
    }
  }

  *#readBytes(count, parts) {
    while (count > 0) {
      if (this.#buffer.length === 0) yield;
      parts.push(this.#take(count));
      count -= parts.at(-1).length;
    }
  }

  #take(count) {
    const taken = this.#buffer.subarray(0, count);
    this.#buffer = count < this.#buffer.length ? this.#buffer.subarray(count) : EMPTY;
    return taken;
  }
}

function match(text, pattern) {
  const result = pattern.exec(text);
  if (!result) throw new Error("malformed HTTP response");
  return result[1];
}

module.exports = { Connection };
