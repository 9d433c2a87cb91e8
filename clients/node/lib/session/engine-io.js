"use strict";

// Engine.IO is the protocol below Socket.IO: https://socket.io/docs/v4/engine-io-protocol/
//
// A connection usually begins with long polling. The response to its first request, the handshake, has an ID. All later
// requests name that ID in the parameter `sid`, including the one that upgrades the connection to a WebSocket. The
// application sees only the handshake's session, whatever cookies the later requests have.

const BASE_URL = "http://localhost";
// Spares other requests the parsing of their URL. A parameter's name can spell a letter with a percent sign, and the
// parser drops tabs and line breaks.
const MAY_NAME_TRANSPORT = /transport|%[67]|[\t\n\r]/;
// The start of the open packet. JSONP wraps it in a call, and escapes its quotes. Version 3 puts its length first.
const SID = /^(?:___eio\[\d*\]\(")?(?:\d+:)?0\{\\?"sid\\?":\\?"([^"\\]+)/;

/**
 * Returns the parameters of a request that may be Engine.IO's. It reads them as Engine.IO does, so that no visitor can
 * spell them in a way that only one of the two understands.
 *
 * @param {string | undefined} url
 * @returns {{ path: string, transport: string, sid?: string } | undefined}
 */
function engineParameters(url) {
  if (!url?.includes("?") || !MAY_NAME_TRANSPORT.test(url) || !URL.canParse(url, BASE_URL)) return undefined;
  const { pathname, searchParams } = new URL(url, BASE_URL);
  const { transport, sid } = Object.fromEntries(searchParams);
  return transport ? { path: pathname, transport, sid } : undefined;
}

/**
 * Calls `onSid` with the connection's ID when the response to a handshake is sent.
 *
 * @param {import("node:http").IncomingMessage} req
 * @param {import("node:http").ServerResponse} res
 * @param {(sid: string) => void} onSid
 */
function onHandshake(req, res, onSid) {
  delete req.headers["accept-encoding"]; // the ID could not be read from a compressed response
  const { end } = res;
  /** @param {any} args */
  function readAndEnd(...args) {
    const sid = SID.exec(typeof args[0] === "string" ? args[0] : "")?.[1];
    if (sid) onSid(sid);
    return end.apply(res, args);
  }
  res.end = readAndEnd;
}

module.exports = { engineParameters, onHandshake };
