"use strict";

const { STATUS_CODES } = require("node:http");
const { KlatchError } = require("../client/errors.js");
const { guard } = require("./callbacks.js");

// The compression middleware adds `flush`. If that overtook a held write, the write would stay in the compressor.
const OUTPUT_METHODS = ["writeHead", "flushHeaders", "write", "flush", "end"];

const HEADER_METHODS = ["writeHead", "setHeader", "appendHeader", "removeHeader"];

// What differs in a response whose headers have been sent.
const HEADERS_SENT = Object.getOwnPropertyDescriptors({
  headersSent: true,
  setHeader: refuseHeader,
  appendHeader: refuseHeader,
  removeHeader: refuseHeader,
});

// The headers that an error must not inherit from the response that it replaces. Others, such as those of CORS, stay.
const CONTENT_HEADER = /^(content-(?!security)|transfer-encoding|location|set-cookie|etag|last-modified|expires)/;

const EVENT_STREAM = /^text\/event-stream\s*(;|$)/i;
const ATTACHMENT = /^attachment\s*(;|$)/i;

// Held writes report backpressure only from this size on, at which the stream below will do so too and emit "drain".
// Emitting it here is not enough, because middleware such as compression moves the listeners to its own stream.
const HIGH_WATER_MARK = 64 * 1024;

// How long a route may go on streaming after its save has failed, and how much, for the error handlers to respond.
const DISCARD_MS = 1_000;
const DISCARD_LENGTH = 16 * 1024 * 1024;

/**
 * Calls `prepare({ status, last, longLived })` before the response starts and before it ends, and holds the output back
 * while the promise that it may return is pending. If that is rejected, the application's error handlers respond
 * instead, once the route has ended its output. A plain error replaces an endless stream, and one that has started is
 * aborted.
 *
 * Returns `newReporter`, to be called when the application passes the store a callback. Its result takes an exception
 * of that callback to the error handlers, or to `onError` if it is too late for them.
 */
function holdResponse(res, prepare, onError) {
  const original = {};
  let started = false;
  let ended = false; // the application has called `end`, which may be held
  let handovers = 0; // how often the error handlers have been given the response
  let held = null; // the calls that wait
  let heldLength = 0;
  let failure = null;
  let onEnd = null; // set while the route's output is discarded
  let source;
  res.on("pipe", (stream) => (source = stream));

  for (const method of OUTPUT_METHODS) {
    if (!res[method]) continue;
    original[method] = res[method];
    const wrapper = (...args) => intercept(method, args); // see "Garbage collection" in ../index.js
    res[method] = wrapper;
  }
  return newReporter;

  function newReporter() {
    const handoversAtCall = handovers;
    return (exception) => {
      // Error handlers that have taken over since the call may still be responding, and must not run twice.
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
    if (method === "end") ended = true;
    // Node's flushHeaders begins with this call. Later middleware, such as compression, must see it before any write.
    if (method === "flushHeaders" && !started && !res.headersSent) res.writeHead(res.statusCode);
    if (failure) {
      if (typeof args.at(-1) === "function") process.nextTick(guard(args.at(-1), onError), failure);
      if (method === "end") onEnd?.();
    } else if (held) {
      // Middleware that does not consult headersSent, such as compression 1.7, calls writeHead before each held write.
      if (method !== "writeHead") held.push([method, args]);
    } else if (method === "flush") {
      return original.flush.apply(res, args); // it does not start the response
    } else {
      const status = method === "writeHead" ? args[0] : res.statusCode;
      const last = method === "end";
      const longLived = !started && !last && isLongLived(res, method === "writeHead" ? (args[2] ?? args[1]) : null);
      const pending = (!started || last) && prepare({ status, last, longLived });
      started = true;
      if (!pending) return original[method].apply(res, args);
      hold(pending, method, args).catch(abort);
    }
    if (method !== "write") return res;
    heldLength += args[0].length;
    if (onEnd) return heldLength < DISCARD_LENGTH;
    return !failure && heldLength < HIGH_WATER_MARK;
  }

  /** Gives up on a response that throws when it is sent. An unhandled rejection would end the process. */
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

  /** Drops the route's output, and reports whether it has ended. Until then, it would mix with an error page. */
  async function discard(calls) {
    let timer;
    const complete = new Promise((resolve) => {
      onEnd = () => resolve(true);
      timer = setTimeout(resolve, res.headersSent ? 0 : DISCARD_MS, false);
    });
    const unseal = sealHeaders(res);
    for (const call of calls) intercept(...call);
    res.emit("drain");
    source?.resume?.(); // compression has moved its listener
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
        Object.assign(res, original); // later middleware has already seen the response end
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
 * Keeps a route from throwing if it responds after the error handlers have. A route may call `save` with a callback that
 * throws, and send its response from a database's callback, where the exception would end the process.
 */
function ignoreSecondResponse(res, onError) {
  for (const name of HEADER_METHODS) {
    const method = res[name];
    res[name] = (...args) => (res.headersSent ? res : method.apply(res, args));
  }
  res.on("error", onError); // for a write after the end
}

/** Reports whether a response is an event stream or a download. `headers` is the argument of `writeHead`, if any. */
function isLongLived(res, headers) {
  const namesAndValues = flattenHeaders(headers);
  function header(name) {
    const index = namesAndValues.findIndex((item, i) => i % 2 === 0 && String(item).toLowerCase() === name);
    return index < 0 ? res.getHeader(name) : namesAndValues[index + 1];
  }
  return EVENT_STREAM.test(header("content-type")) || ATTACHMENT.test(header("content-disposition"));
}

/** Returns alternating names and values. `writeHead` takes such a list, a list of pairs, or an object. */
function flattenHeaders(headers) {
  if (!headers || typeof headers !== "object") return [];
  if (!Array.isArray(headers)) return Object.entries(headers).flat();
  return Array.isArray(headers[0]) ? headers.flat() : headers;
}

/**
 * Makes a held response behave as if its headers had been sent, until the returned function is called. Otherwise a
 * route that responds twice, or calls `next` after responding, would change the headers of its first response.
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

/**
 * Makes V8 keep the response's properties in a dictionary. Express has replaced its prototype, after which each added
 * property, such as the wrappers above, would create a new hidden class. That took an eighth of a request's CPU.
 */
function useDictionaryMode(res) {
  const { sendDate } = res;
  delete res.sendDate;
  res.sendDate = sendDate;
}

/** Returns the response if there is one and it has not ended, and otherwise undefined. */
function unlessEnded(res) {
  return res?.writableEnded === false ? res : undefined;
}

module.exports = { holdResponse, unlessEnded, useDictionaryMode };
