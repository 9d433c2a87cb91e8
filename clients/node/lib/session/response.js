"use strict";

const { STATUS_CODES } = require("node:http");
const { KlatchError } = require("../client/errors.js");
const { guard } = require("./callbacks.js");

// The compression middleware adds `flush`, which must be queued with the writes while the response waits for a save. If
// `flush` ran ahead of a queued write, that write's data would stay in the compressor.
const OUTPUT_METHODS = ["writeHead", "flushHeaders", "write", "flush", "end"];

const HEADER_METHODS = ["writeHead", "setHeader", "appendHeader", "removeHeader"];

// The properties that make a response behave as if its headers had been sent; see sealHeaders.
const HEADERS_SENT = Object.getOwnPropertyDescriptors({
  headersSent: true,
  setHeader: refuseHeader,
  appendHeader: refuseHeader,
  removeHeader: refuseHeader,
});

// The headers that are removed when an error page replaces the route's response. All other headers, such as the CORS
// headers, stay.
const CONTENT_HEADER = /^(content-(?!security)|transfer-encoding|location|set-cookie|etag|last-modified|expires)/;

const EVENT_STREAM = /^text\/event-stream\s*(;|$)/i;
const ATTACHMENT = /^attachment\s*(;|$)/i;

// While the response waits for a save, its writes are queued, and `write` returns false once this many bytes are in the
// queue. A route that gets false waits for "drain". Emitting that event on the response may not reach the route,
// because middleware such as compression moves the listeners to its own stream. So this size is large enough that the
// queued writes fill the buffer of the underlying stream, which later emits "drain" by itself.
const HIGH_WATER_MARK = 64 * 1024;

// After a failed save, the route's output is discarded, and the error handlers respond once the route has called `end`.
// DISCARD_MS limits the wait for that call. DISCARD_LENGTH limits how many bytes the route may write meanwhile before
// `write` returns false.
const DISCARD_MS = 1_000;
const DISCARD_LENGTH = 16 * 1024 * 1024;

/**
 * Wraps the response's output methods, so that the session can be saved before the browser gets the response. The
 * wrappers call `prepare({ status, last, longLived })` before the response starts, and again before it ends (`last`).
 * `longLived` marks an event stream or a download. If `prepare` returns a promise, the response is held: the route's
 * writes are queued until that promise settles. `onEventStream` is called when server-sent events begin.
 *
 * If the promise is rejected, the route's output is discarded, and the application's error handlers respond once the
 * route has called `end`. If the route has not called `end` within a second, the browser gets a plain error instead. A
 * response that has already started is aborted.
 *
 * Returns the function `newReporter`. The store calls it whenever the application passes a callback to the store, as in
 * `req.session.save(callback)`. `newReporter` returns the function to call if that callback throws. That function
 * passes the exception to Express's error handlers, or to `onError` if they can no longer respond.
 */
function holdResponse(res, prepare, onError, onEventStream) {
  const original = {};
  let started = false;
  let ended = false; // the application has called `end`, though that call may still be queued
  let handovers = 0; // how often an error has been passed to Express's error handlers
  let held = null; // the queued calls of `write`, `end` and so on, while the response waits for a save
  let heldLength = 0;
  let failure = null;
  let onEnd = null; // called at the route's `end`; set only while the route's output is discarded after a failed save
  let source;
  const onPipe = (stream) => (source = stream);
  res.on("pipe", onPipe);

  for (const method of OUTPUT_METHODS) {
    if (!res[method]) continue;
    original[method] = res[method];
    // Assigning this function literal directly would keep the request in memory; see "Garbage collection" in
    // ../index.js.
    const wrapper = (...args) => intercept(method, args);
    res[method] = wrapper;
  }
  return newReporter;

  function newReporter() {
    const handoversAtCall = handovers;
    return (exception) => {
      // Suppose that a route calls `save(callback)`, and another error reaches Express's error handlers before the
      // callback runs. They may still be writing their error page when the callback throws, and must not run a second
      // time. So the exception goes to onError, as it does if the response has ended or is being discarded.
      if (ended || onEnd || res.writableEnded || handovers !== handoversAtCall) onError(exception);
      else if (res.req?.next) handOver(exception);
      else fail(exception, false);
    };
  }

  function handOver(error) {
    handovers++;
    ended = false;
    ignoreSecondResponse(res, onError);
    res.req.next(error);
  }

  function intercept(method, args) {
    if (method === "end") {
      ended = true;
      res.off("pipe", onPipe); // see "Garbage collection" in ../index.js
    }
    // Node's own flushHeaders calls writeHead, but may be delayed until the session is saved. So call writeHead now,
    // because later middleware, such as compression, must see writeHead before the first write.
    if (method === "flushHeaders" && !started && !res.headersSent) res.writeHead(res.statusCode);
    if (failure) {
      if (typeof args.at(-1) === "function") process.nextTick(guard(args.at(-1), onError), failure);
      if (method === "end") onEnd?.();
    } else if (held) {
      // compression 1.7 does not check headersSent, and so calls writeHead again before each held write. Ignore those.
      if (method !== "writeHead") held.push([method, args]);
    } else if (method === "flush") {
      return original.flush.apply(res, args); // it does not start the response
    } else {
      const status = method === "writeHead" ? args[0] : res.statusCode;
      const last = method === "end";
      const kind = !started && !last && longLivedKind(res, method === "writeHead" ? (args[2] ?? args[1]) : null);
      if (kind === "events") onEventStream();
      const pending = (!started || last) && prepare({ status, last, longLived: Boolean(kind) });
      started = true;
      if (!pending) return original[method].apply(res, args);
      hold(pending, method, args).catch(abort);
    }
    if (method !== "write") return res;
    heldLength += args[0].length;
    if (onEnd) return heldLength < DISCARD_LENGTH;
    return !failure && heldLength < HIGH_WATER_MARK;
  }

  /**
   * Closes the connection if sending the queued output, or the error page, has thrown. Without this handler, the
   * exception would be an unhandled rejection, which ends the process.
   */
  function abort(error) {
    failure = error;
    res.destroy();
    onError(error);
  }

  async function hold(pending, method, args) {
    const calls = [];
    const unseal = sealHeaders(res);
    held = calls;
    try {
      try {
        await pending;
      } finally {
        held = null;
        unseal();
      }
      original[method].apply(res, args);
    } catch (error) {
      failure = error;
      return fail(error, await discard([[method, args], ...calls]));
    }
    for (const call of calls) intercept(...call);
    if (heldLength >= HIGH_WATER_MARK && !failure && !res.writableNeedDrain) res.emit("drain");
  }

  /**
   * Discards the route's output for up to a second, and reports whether the route has called `end` in that time. The
   * error page must wait for that call, or it would be mixed with the route's remaining writes.
   */
  async function discard(calls) {
    let timer;
    const complete = new Promise((resolve) => {
      onEnd = () => resolve(true);
      timer = setTimeout(resolve, res.headersSent ? 0 : DISCARD_MS, false);
    });
    const unseal = sealHeaders(res);
    for (const call of calls) intercept(...call);
    res.emit("drain");
    // If the route pipes a stream into the response, that stream may be paused until "drain". Behind the compression
    // middleware, the stream does not get the event above, so resume it directly.
    source?.resume?.();
    return complete.finally(() => {
      clearTimeout(timer);
      onEnd = null;
      unseal();
    });
  }

  function fail(error, complete) {
    failure = error;
    if (res.headersSent) {
      res.destroy();
    } else {
      const { status, headers: errorHeaders } = error instanceof KlatchError ? error : { status: 500 };
      const headers = { "Cache-Control": "no-store", ...errorHeaders };
      for (const name of res.getHeaderNames?.() ?? []) {
        if (CONTENT_HEADER.test(name)) res.removeHeader(name);
      }
      if (complete && res.req?.next) {
        // Remove the wrappers that later middleware, such as compression, has put on the response. That middleware has
        // seen the route end the response, and would drop the error page.
        Object.assign(res, original);
        res.status(status).set(headers);
        return handOver(error);
      }
      const body = `${STATUS_CODES[status]}\n`;
      const content = { "Content-Type": "text/plain", "Content-Length": body.length };
      original.writeHead.call(res, status, STATUS_CODES[status], { ...headers, ...content });
      original.end.call(res, body);
    }
    onError(error);
  }
}

/**
 * Makes the response ignore a route that responds after the error handlers have sent their page. Suppose that a route
 * calls `save` with a callback, and also starts a database query. The callback throws, so the error handlers respond.
 * The query's callback then responds too. Setting its headers would throw, nothing would catch that exception, and the
 * process would end.
 */
function ignoreSecondResponse(res, onError) {
  for (const name of HEADER_METHODS) {
    const method = res[name];
    res[name] = (...args) => (res.headersSent ? res : method.apply(res, args));
  }
  res.on("error", onError); // a second response's `write` or `end` emits "error", which would end the process
}

/** Returns "events", "download" or undefined. `headers` is the argument of `writeHead`, if any. */
function longLivedKind(res, headers) {
  const namesAndValues = flattenHeaders(headers);
  function header(name) {
    const index = namesAndValues.findIndex((item, i) => i % 2 === 0 && String(item).toLowerCase() === name);
    return index < 0 ? res.getHeader(name) : namesAndValues[index + 1];
  }
  if (EVENT_STREAM.test(header("content-type"))) return "events";
  return ATTACHMENT.test(header("content-disposition")) ? "download" : undefined;
}

/** Returns alternating names and values. `writeHead` takes such a list, a list of pairs, or an object. */
function flattenHeaders(headers) {
  if (!headers || typeof headers !== "object") return [];
  if (!Array.isArray(headers)) return Object.entries(headers).flat();
  return Array.isArray(headers[0]) ? headers.flat() : headers;
}

/**
 * Makes a response that waits for a save behave as if its headers had been sent, until the returned function is called.
 * Without this, a route that responds twice, or calls `next` after responding, would change the headers of its first
 * response.
 */
function sealHeaders(res) {
  const { statusCode } = res;
  const previous = Object.keys(HEADERS_SENT).map((name) => [name, Object.getOwnPropertyDescriptor(res, name)]);
  Object.defineProperties(res, HEADERS_SENT);
  return () => {
    res.statusCode = statusCode;
    for (const [name, descriptor] of previous) {
      if (descriptor) Object.defineProperty(res, name, descriptor);
      else delete res[name];
    }
  };
}

function refuseHeader() {
  const error = new Error("Cannot set headers after they are sent to the client");
  throw Object.assign(error, { code: "ERR_HTTP_HEADERS_SENT" });
}

/** Returns the response if there is one and it has not ended, and otherwise undefined. */
function unlessEnded(res) {
  return res?.writableEnded === false ? res : undefined;
}

module.exports = { holdResponse, unlessEnded };
