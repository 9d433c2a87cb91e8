"use strict";

const { Socket } = require("node:net");
const { HANG_UP, watchHangUps } = require("./hang-ups.js");

// How long a request keeps its lock after its connection has closed. After a double click, the browser closes the first
// request's connection, while that handler still runs. The second request waits 13 seconds for the lock. The time here
// is longer than those 13 seconds, so that the second request fails instead of running beside the first.
const CLOSED_GRACE_MS = 30_000;

/**
 * Calls `onEnd` when a request has ended, so that its lock or turn ends too, even if it never calls `res.end`. The
 * request may instead destroy its response or its socket, or fail after its headers.
 *
 * A disconnect of the browser does not end the request, because the handler may still be charging a card. It does end a
 * request whose handler is only piping a stream to the response. After a disconnect, a handler may also return without
 * ending its response, and Express cannot see that. So if the request has not ended 30 seconds after the disconnect,
 * `onOverdue` is called.
 *
 * `isCaller` reports whether the running code belongs to this request.
 */
function watchRequest(req, res, { isCaller, onEnd, onOverdue }) {
  // In HTTP/1, watch the socket, because a pipelined response that waits for its turn gets no "close" event. In HTTP/2,
  // watch the response, because many requests share the socket.
  const socket = req.httpVersionMajor === 1 && req.socket instanceof Socket ? req.socket : undefined;
  const connection = socket ?? res;
  const inExpress = Boolean(req.next);
  let closed = false;
  let source;
  let grace;

  function end() {
    // A listener that stayed on the response would keep the request in memory; see "Garbage collection" in ../index.js.
    res.off("finish", onFinish);
    res.off("pipe", onPipe);
    res.off("newListener", onResponseListener);
    connection.off("close", onClose);
    connection.off("newListener", onNewListener);
    connection.off(HANG_UP, onHangUp);
    clearTimeout(grace);
    onEnd();
  }

  function onFinish() {
    if (res.writableEnded) end(); // HTTP/2 also emits "finish" when the browser cancels
  }

  function onPipe(stream) {
    source = stream;
    if (closed) end();
  }

  function onResponseListener(event) {
    if (closed && event === "drain") end();
  }

  function onClose() {
    closed = true;
    // A pipeline from a generator or a web stream emits no "pipe" event, so recognize it by its listener for "drain".
    const piping = source ? !source.readableEnded : res.listenerCount("drain") > 0;
    if (piping || res.writableEnded) end();
    else grace ??= setTimeout(onOverdue, CLOSED_GRACE_MS).unref();
  }

  /**
   * Treats the request as ended if its route starts to read from the socket. Such a route has taken the socket over,
   * for example with `handleUpgrade` of the package ws, and will never end its response.
   */
  function onNewListener(event) {
    if (event === "data" && isCaller()) end();
  }

  /**
   * Ends the request if it is the one that destroys the socket. A visitor could otherwise shed his lock, by pipelining
   * another request that fails. A route that fails in the callback of a connection pool has lost its asynchronous
   * context. But Express unsets `req.next` once a request has passed all routes and error handlers.
   */
  function onHangUp() {
    const hasFailed = inExpress && !req.next && res.headersSent;
    if (hasFailed || isCaller()) end();
  }

  const { destroy } = res;
  function endAndDestroy(...args) {
    end();
    return destroy.apply(res, args);
  }
  res.destroy = endAndDestroy;
  res.on("finish", onFinish);
  res.on("pipe", onPipe);
  res.on("newListener", onResponseListener);
  connection.on("close", onClose);
  if (socket) {
    watchHangUps(socket);
    socket.on(HANG_UP, onHangUp);
  }
  if (req.headers.upgrade) connection.on("newListener", onNewListener);
  if (res.writableEnded)
    end(); // an earlier middleware has timed out during the wait for the lock or turn
  else if ((socket ?? res.stream ?? res).destroyed) onClose();
}

module.exports = { watchRequest };
