"use strict";

const { Socket } = require("node:net");

// A handler that destroys the socket has ended. But the server's timeouts do the same to one that still runs.
const DESTROYED_SOCKET_GRACE_MS = 5_000;

/**
 * Calls `listener` when a request has ended, also if it never calls `res.end`. A browser that disconnects does not end
 * a handler, unless that is piping the response. `isCaller` reports whether the running code belongs to this request.
 */
function onRequestEnd(req, res, isCaller, listener) {
  // A pipelined response that waits for its turn gets no event from its socket. In HTTP/2, requests share the socket.
  const socket = req.httpVersionMajor === 1 && req.socket instanceof Socket ? req.socket : undefined;
  const connection = socket ?? res;
  let closed = false;
  let source;

  function end() {
    connection.off("close", onClose);
    connection.off("newListener", onNewListener);
    listener();
  }

  function onClose() {
    closed = true;
    // A pipeline from a generator or a web stream emits no "pipe". Like any careful writer, it waits for "drain".
    const piping = source ? !source.readableEnded : res.listenerCount("drain") > 0;
    const closedByServer = socket && !socket.readableEnded && !socket.errored;
    if (piping || res.writableEnded) {
      end();
    } else if (closedByServer) {
      setTimeout(end, DESTROYED_SOCKET_GRACE_MS).unref();
    } else if (socket) {
      // After the headers, Express's last error handler only destroys the socket, which by now emits no event.
      beforeDestroy(socket, () => isCaller() && end());
    }
  }

  /** A route that reads from the socket has taken it over, for example with `handleUpgrade` of the package ws. */
  function onNewListener(event) {
    if (event === "data" && isCaller()) end();
  }

  beforeDestroy(res, end);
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

function beforeDestroy(stream, listener) {
  const { destroy } = stream;
  stream.destroy = (...args) => {
    listener();
    return destroy.apply(stream, args);
  };
}

module.exports = { onRequestEnd };
