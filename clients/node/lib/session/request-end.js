"use strict";

const { Socket } = require("node:net");

// Longer than the second request of a double click waits for the lock, so that it never runs beside the first.
const CLOSED_GRACE_MS = 30_000;

/**
 * Calls `onEnd` when a request has ended, also if it never calls `res.end`. A closed connection does not end a handler,
 * unless that is piping the response. But the handler may have returned unnoticed, so `onOverdue` is called 30 seconds
 * later. `isCaller` reports whether the running code belongs to this request.
 */
function watchRequest(req, res, { isCaller, onEnd, onOverdue }) {
  // A pipelined response that waits for its turn gets no event from its socket. In HTTP/2, requests share the socket.
  const socket = req.httpVersionMajor === 1 && req.socket instanceof Socket ? req.socket : undefined;
  const connection = socket ?? res;
  let closed = false;
  let source;
  let grace;

  function end() {
    connection.off("close", onClose);
    connection.off("newListener", onNewListener);
    clearTimeout(grace);
    onEnd();
  }

  function onClose() {
    closed = true;
    // A pipeline from a generator or a web stream emits no "pipe". Like any careful writer, it waits for "drain".
    const piping = source ? !source.readableEnded : res.listenerCount("drain") > 0;
    if (piping || res.writableEnded) end();
    else grace ??= setTimeout(onOverdue, CLOSED_GRACE_MS).unref();
  }

  /** A route that reads from the socket has taken it over, for example with `handleUpgrade` of the package ws. */
  function onNewListener(event) {
    if (event === "data" && isCaller()) end();
  }

  const { destroy } = res;
  function endAndDestroy(...args) {
    end();
    return destroy.apply(res, args);
  }
  res.destroy = endAndDestroy;
  res.on("finish", () => res.writableEnded && end()); // HTTP/2 also emits it when the browser cancels
  res.on("pipe", (stream) => {
    source = stream;
    if (closed) end();
  });
  res.on("newListener", (event) => closed && event === "drain" && end());
  connection.on("close", onClose);
  if (req.headers.upgrade) connection.on("newListener", onNewListener);
  if (res.writableEnded)
    end(); // an earlier middleware has timed out during the wait for the lock
  else if ((socket ?? res.stream ?? res).destroyed) onClose();
}

module.exports = { watchRequest };
