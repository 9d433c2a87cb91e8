"use strict";

const { HiddenProperty } = require("./hidden-property.js");

/** The event that a watched socket emits just before the application destroys it. */
const HANG_UP = Symbol("hangUp");

const watched = new HiddenProperty();

/**
 * Makes a socket emit HANG_UP when the application calls `destroy`, as Express does if a route fails after its headers.
 * The event "close" cannot tell that from a disconnect of the browser.
 *
 * Node.js calls `destroy` too, and a visitor can provoke that while a handler runs. So these calls emit nothing:
 *
 * - One with an error that has a code, as after a reset or a malformed request.
 * - One for a timeout.
 * - One while the socket is closing, as after the browser has closed its side. Once the socket has closed, Node.js
 *   leaves it alone, so later calls are the application's again.
 *
 * @param {import("node:net").Socket} socket
 */
function watchHangUps(socket) {
  if (watched.get(socket)) return;
  watched.set(socket, true);
  const { destroy } = socket;
  let closed = socket.closed;
  let timingOut = false;
  socket.on("close", () => (closed = true));
  socket.prependListener("timeout", () => {
    timingOut = true;
    process.nextTick(() => (timingOut = false));
  });

  /** @param {[error?: NodeJS.ErrnoException]} args */
  function emitAndDestroy(...args) {
    const closing = !closed && (socket.destroyed || socket.writableEnded);
    if (!args[0]?.code && !timingOut && !closing) socket.emit(HANG_UP);
    return destroy.apply(socket, args);
  }
  socket.destroy = emitAndDestroy;
}

module.exports = { HANG_UP, watchHangUps };
