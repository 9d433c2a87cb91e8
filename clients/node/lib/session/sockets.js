"use strict";

const { inBackground } = require("../client/context.js");
const { engineParameters, onHandshake } = require("./engine-io.js");
const { SessionChecks } = require("./session-checks.js");

const CHECK_MS = 5_000;

/**
 * @typedef {import("node:http").IncomingMessage & { upgrade?: boolean, originalUrl?: string }} Request
 * @typedef {{ req: Request, res?: import("node:http").ServerResponse, visit: any }} WebRequest
 */

/** One WebSocket, one stream of server-sent events, or one connection of Socket.IO, which may consist of many requests. */
class Link {
  ended = false;
  user = ""; // the first user that the socket has seen in its session
  /** @type {string | undefined} */
  sid; // Engine.IO's ID, if the connection has begun with long polling
  /** @type {Map<Request, WebRequest | undefined>} */
  open = new Map(); // the requests that carry the socket's messages; the values keep the handshake in memory
  #handshake;

  /** @param {WebRequest} handshake */
  constructor(handshake) {
    // Between two polls, a connection of Socket.IO has no request, and nothing tells the store when it has closed. But
    // Socket.IO keeps the handshake, as `socket.request`, for just as long as the connection.
    this.#handshake = new WeakRef(handshake);
  }

  /** The request whose session the socket uses, or undefined if the socket is gone. */
  get handshake() {
    return this.sid || this.open.size > 0 ? this.#handshake.deref() : undefined;
  }

  /** The StoredSession that the socket uses. A reload or a login on the socket replaces it. */
  get stored() {
    return this.handshake?.visit.stored;
  }

  /** @param {WebRequest} request */
  add({ req, res }) {
    if (this.ended) return refuse(req);
    if (req.socket.destroyed) return;
    const remove = () => {
      this.open.delete(req);
      req.socket.off("close", remove);
    };
    this.open.set(req, this.#handshake.deref());
    req.socket.on("close", remove);
    // After an ordinary response, a load balancer may use the same TCP connection for another visitor.
    if (!req.upgrade) res?.once("finish", remove);
  }

  /** Closes the TCP connections. A close frame would not do, because a thief could ignore it, and go on sending. */
  end() {
    this.ended = true;
    for (const req of this.open.keys()) req.socket.destroy();
  }
}

/** Closes the sockets and event streams whose sessions have ended. It makes calls only while there are some. */
class Sockets {
  /** @type {Set<Link>} */
  #links = new Set();
  /** @type {Map<string, Link>} */
  #bySid = new Map();
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  #checks;
  #closed = false;

  /** @param {import("./session-checks.js").Caller} client */
  constructor(client) {
    this.#checks = new SessionChecks(client);
  }

  /**
   * Watches a request if it opens or continues a socket. For a later request of Socket.IO, it returns the handshake.
   *
   * @param {WebRequest} request
   * @returns {Request | undefined}
   */
  admit(request) {
    const { req, res } = request;
    if (!req.socket?.on) return undefined; // `store.load` makes up a request
    const engine = engineParameters(req.url);
    const known = engine?.sid ? this.#bySid.get(engine.sid) : undefined;
    if (known) {
      known.add(request);
      // A visitor can add his `sid` to the URL of any route. That route must load, lock and save the session as usual.
      const handshake = known.handshake?.req;
      const isForEngine = req.originalUrl === undefined && engineParameters(handshake?.url)?.path === engine?.path;
      return isForEngine ? handshake : undefined;
    }
    if (engine?.sid && engine.transport === "websocket" && req.upgrade) {
      // Engine.IO lets a WebSocket "upgrade" to a second one. A thief could open that one without the stolen cookie.
      refuse(req);
    } else if (asksForWebSocket(req)) {
      this.watchRequest(request);
    } else if (res && engine?.transport === "polling" && !engine.sid) {
      onHandshake(req, res, (sid) => this.#watchPolling(request, sid));
    }
    return undefined;
  }

  /**
   * Watches a request that carries a WebSocket or an event stream.
   *
   * @param {WebRequest} request
   */
  watchRequest(request) {
    if (!request.req.socket?.on) return;
    const link = new Link(request);
    link.add(request);
    this.#watch(link);
  }

  close() {
    this.#closed = true;
    clearTimeout(this.#timer);
  }

  /**
   * @param {WebRequest} handshake
   * @param {string} sid
   */
  #watchPolling(handshake, sid) {
    if (this.#bySid.has(sid)) return;
    const link = new Link(handshake);
    link.sid = sid;
    this.#bySid.set(sid, link);
    this.#watch(link);
  }

  /** @param {Link} link */
  #watch(link) {
    this.#links.add(link);
    if (!this.#timer) this.#schedule();
  }

  #schedule() {
    if (this.#closed) return;
    this.#timer = inBackground(() => setTimeout(() => this.#check(), CHECK_MS).unref());
  }

  async #check() {
    const links = [];
    for (const link of this.#links) {
      const { stored } = link;
      if (!stored) {
        this.#links.delete(link);
        if (link.sid) this.#bySid.delete(link.sid);
      } else if (stored.publicId && !link.ended) {
        link.user ||= stored.user;
        links.push(link);
      }
    }
    await this.#checks.run(links);
    this.#timer = undefined;
    if (this.#links.size > 0) this.#schedule();
  }
}

/**
 * Closes a request's connection, and discards its body. Engine.IO still gets the request, finds it
 * closed, and so ends its own connection.
 *
 * @param {Request} req
 */
function refuse(req) {
  req.socket.destroy();
  req.destroy(new Error("klatch: the socket's session has ended")); // without an error, the body would still be read
}

/** @param {Request} req */
function asksForWebSocket(req) {
  return req.method === "GET" && req.headers?.upgrade?.toLowerCase() === "websocket";
}

module.exports = { Sockets, asksForWebSocket };
